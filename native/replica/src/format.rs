//! The stored format, version 1; docs/operations/repository.md describes it.
//!
//! ```text
//! object   "NCRP" | version | salt | head bytes | index bytes | head | index | inline part
//! part     frame ... | table
//! ```

use std::collections::BTreeMap;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use novacron_disk::protocol::be32;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::error::{Context, DAMAGED, Error, KEY, Result};

pub(crate) const VERSION: u32 = 1;
pub(crate) const BLOCK: u64 = 4096;
pub(crate) const BLOCK_BYTES: usize = BLOCK as usize;
/// Small, so that a read of one block fetches few others.
pub(crate) const FRAME_BLOCKS: usize = 16;
const SALT_BYTES: usize = 32;
pub(crate) const HEADER_BYTES: usize = 16 + SALT_BYTES;
/// Section numbers; frames count from 0.
pub(crate) const HEAD: u64 = u64::MAX;
pub(crate) const INDEX: u64 = u64::MAX - 1;
pub(crate) const TABLE: u64 = u64::MAX - 2;

#[derive(Clone, Deserialize, Serialize, PartialEq)]
pub(crate) struct PointId {
    pub(crate) vm: String,
    pub(crate) branch: String,
    pub(crate) sequence: u64,
}

#[derive(Clone, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Manifest {
    /// Of the object that introduced the point; later heartbeats repeat the manifest.
    pub(crate) sequence: u64,
    pub(crate) epoch: u64,
    pub(crate) description: Map<String, Value>,
    pub(crate) disks: BTreeMap<String, u64>,
    /// Size and hash of each side file.
    pub(crate) files: BTreeMap<String, (u64, String)>,
    pub(crate) changed_bytes: u64,
}

/// The state of a branch at one sequence number.
#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Head {
    /// Random; a merged object has that of the last object in its range.
    pub(crate) id: String,
    /// The state that the index applies to; `None` for empty disks.
    pub(crate) base_id: Option<String>,
    pub(crate) epoch: u64,
    pub(crate) details: Option<Value>,
    pub(crate) parent: Option<PointId>,
    pub(crate) salvage: bool,
    pub(crate) created_at_ms: u64,
    /// Sequence number of the branch's first own point.
    pub(crate) first_point: Option<u64>,
    pub(crate) point: Option<Manifest>,
    pub(crate) seal: Option<Value>,
}

impl Head {
    /// The head of a heartbeat that follows this one.
    pub(crate) fn next(&self) -> Self {
        Self { id: random_name(), base_id: Some(self.id.clone()), ..self.clone() }
    }
}

/// Blocks in frames, followed by a table of the frames' lengths and the blocks' digests.
#[derive(Clone, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Part {
    pub(crate) salt: String,
    /// Name in the branch's data folder; `None` if the part follows the index.
    pub(crate) name: Option<String>,
    pub(crate) block_count: u32,
    pub(crate) table_at: u64,
    pub(crate) table_bytes: u64,
}

/// Part and position in it of a run's first block; `None` for zeros.
pub(crate) type Source = Option<(u32, u32)>;

#[derive(Default, Deserialize, Serialize)]
pub(crate) struct Index {
    pub(crate) parts: Vec<Part>,
    /// First block, block count and source of each run, by disk or `file/NAME`.
    pub(crate) volumes: BTreeMap<String, Vec<(u64, u64, Source)>>,
}

pub(crate) fn file_volume(name: &str) -> String {
    format!("file/{name}")
}

pub(crate) fn random_name() -> String {
    let mut bytes = [0; SALT_BYTES / 2];
    aws_lc_rs::rand::fill(&mut bytes).expect("the kernel gives random bytes");
    format!("{:032x}", u128::from_be_bytes(bytes))
}

pub(crate) struct Keys {
    cipher: [u8; 32],
    digest: [u8; 32],
    /// Stored in the clear, to tell a wrong key from damage.
    pub(crate) check: String,
}

impl Keys {
    pub(crate) fn new(hex: &str) -> Result<Self> {
        let key = blake3::Hash::from_hex(hex).map_err(|_| Error::new(KEY, "not 64 hex digits"))?;
        let derive = |purpose| blake3::derive_key(purpose, key.as_bytes());
        Ok(Self {
            cipher: derive("novacron repository 1 cipher"),
            digest: derive("novacron repository 1 digest"),
            check: blake3::Hash::from(derive("novacron repository 1 check")).to_string(),
        })
    }

    /// 0 for a block of zeros, and only for that.
    pub(crate) fn digest(&self, block: &[u8]) -> u64 {
        if block == [0; BLOCK_BYTES] {
            return 0;
        }
        let hash = blake3::keyed_hash(&self.digest, block);
        novacron_disk::protocol::be64(hash.as_bytes(), 0).max(1)
    }

    pub(crate) fn cipher(&self, salt: &[u8]) -> Cipher {
        let key = blake3::keyed_hash(&self.cipher, salt);
        Cipher(LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key.as_bytes()).expect("32 bytes")))
    }

    pub(crate) fn object(&self, path: &str, head: &Head, index: &Index, inline: &[u8]) -> Vec<u8> {
        let salt = random_name();
        let cipher = self.cipher(salt.as_bytes());
        let head = cipher.seal(HEAD, path, &serde_json::to_vec(head).expect("keys are strings"));
        let index = cipher.seal(INDEX, path, &serde_json::to_vec(index).expect("keys are strings"));
        let [version, head_bytes, index_bytes] =
            [VERSION, head.len() as u32, index.len() as u32].map(u32::to_be_bytes);
        [b"NCRP", &version, salt.as_bytes(), &head_bytes, &index_bytes, &head, &index, inline]
            .concat()
    }

    /// The cipher of an object, and the offsets at which its head and its index end.
    pub(crate) fn header(&self, path: &str, bytes: &[u8]) -> Result<(Cipher, usize, usize)> {
        if bytes.len() < HEADER_BYTES || !bytes.starts_with(b"NCRP") || be32(bytes, 4) != VERSION {
            return Err(corrupt(path));
        }
        let head_end = HEADER_BYTES + be32(bytes, HEADER_BYTES - 8) as usize;
        let index_end = head_end + be32(bytes, HEADER_BYTES - 4) as usize;
        Ok((self.cipher(&bytes[8..8 + SALT_BYTES]), head_end, index_end))
    }
}

pub(crate) fn corrupt(path: &str) -> Error {
    Error::new(DAMAGED, format!("{path} is corrupt"))
}

/// zstd, then AES-256-GCM under the key of one object or part. The section number is the nonce.
pub(crate) struct Cipher(LessSafeKey);

fn nonce(section: u64) -> Nonce {
    let mut bytes = [0; 12];
    bytes[4..].copy_from_slice(&section.to_be_bytes());
    Nonce::assume_unique_for_key(bytes)
}

impl Cipher {
    pub(crate) fn seal(&self, section: u64, name: &str, plain: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(zstd_safe::compress_bound(plain.len()));
        zstd_safe::compress(&mut bytes, plain, 1).expect("the buffer has the bound's size");
        self.0.seal_in_place_append_tag(nonce(section), Aad::from(name), &mut bytes).expect("fits");
        bytes
    }

    pub(crate) fn open(&self, section: u64, name: &str, sealed: &[u8]) -> Option<Vec<u8>> {
        let mut bytes = sealed.to_vec();
        let packed = self.0.open_in_place(nonce(section), Aad::from(name), &mut bytes).ok()?;
        let length = zstd_safe::get_frame_content_size(packed).ok()??;
        let mut plain = Vec::with_capacity(length as usize);
        zstd_safe::decompress(&mut plain, packed).ok()?;
        Some(plain)
    }

    pub(crate) fn json<T: DeserializeOwned>(
        &self,
        section: u64,
        path: &str,
        sealed: Option<&[u8]>,
    ) -> Result<T> {
        let plain = sealed.and_then(|bytes| self.open(section, path, bytes));
        serde_json::from_slice(&plain.ok_or_else(|| corrupt(path))?).context(DAMAGED, path)
    }
}
