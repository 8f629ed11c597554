//! The stored format; docs/reference/repository-format.md describes it.

pub(crate) mod fuzz;
pub(crate) mod keyring;
pub(crate) mod keys;
pub(crate) mod object;
pub(crate) mod part;
pub(crate) mod shares;

use std::collections::BTreeMap;
use std::fmt::Display;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use self::keys::KeyId;
use crate::error::{Context, DAMAGED, Error, Result, fail};

pub(crate) const BLOCK: u64 = 4096;
pub(crate) const BLOCK_BYTES: usize = BLOCK as usize;
/// 16 times the largest disk of a VM. A pass takes time even for the holes of a volume.
pub(crate) const VOLUME_BYTES_MAX: u64 = 256 << 40;
/// A writer holds a side file in memory.
pub(crate) const FILE_BYTES_MAX: u64 = 64 << 30;

/// Identifies an object, a part or a file of index pages, and selects its cipher key.
pub(crate) type Salt = u128;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Format {
    V1 = 1,
    V2 = 2,
}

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

impl Manifest {
    fn check_sizes(&self, path: &str) -> Result<()> {
        let disks = self.disks.values().map(|bytes| ("a disk", *bytes, VOLUME_BYTES_MAX));
        let files = self.files.values().map(|file| ("a side file", file.0, FILE_BYTES_MAX));
        disks.chain(files).try_for_each(|(what, bytes, max)| {
            check_size(DAMAGED, format_args!("{what} of {path}"), bytes, max)
        })
    }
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
    /// The newest point needs no part that was reported as damaged up to this time.
    #[serde(default)]
    pub(crate) repaired_until_ms: u64,
    /// The key of the object that this head was read from.
    #[serde(skip)]
    pub(crate) key_id: KeyId,
}

impl Head {
    /// The head of a heartbeat that follows this one.
    pub(crate) fn next(&self) -> Self {
        Self { id: random_name(), base_id: Some(self.id.clone()), ..self.clone() }
    }
}

pub(crate) fn file_volume(name: &str) -> String {
    format!("file/{name}")
}

pub(crate) fn random_salt() -> Salt {
    let mut bytes = [0; size_of::<Salt>()];
    aws_lc_rs::rand::fill(&mut bytes).expect("the kernel gives random bytes");
    Salt::from_be_bytes(bytes)
}

pub(crate) fn salt_text(salt: Salt) -> String {
    format!("{salt:032x}")
}

pub(crate) fn parse_salt(text: &str) -> Option<Salt> {
    Salt::from_str_radix(text, 16).ok().filter(|salt| salt_text(*salt) == text)
}

pub(crate) fn random_name() -> String {
    salt_text(random_salt())
}

pub(crate) fn corrupt(path: &str) -> Error {
    Error::new(DAMAGED, format!("{path} is corrupt"))
}

pub(crate) fn check_size<N: Copy + Display + Ord>(
    code: &'static str,
    subject: impl Display,
    bytes: N,
    bytes_max: N,
) -> Result<()> {
    if bytes <= bytes_max {
        return Ok(());
    }
    fail(code, format!("{subject} has {bytes} bytes; the limit is {bytes_max}"))
}

/// Postcard stores no names, so the order of fields and variants is part of the format.
pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_extend(value, Vec::new()).expect("all lengths are known")
}

pub(crate) fn decode<T: DeserializeOwned>(path: &str, bytes: &[u8]) -> Result<T> {
    postcard::from_bytes(bytes).context(DAMAGED, path)
}
