//! The envelope of log objects and documents: a header, a head, an index and an inline part.

use novacron_disk::protocol::be32;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::keys::{Cipher, KeyId, Keys, expand};
use super::{Format, Head, Salt, check_size, corrupt, parse_salt, random_salt, salt_text};
use crate::error::{Context, DAMAGED, INVALID, Result};

const MAGIC: &[u8] = b"NCRP";
const SALT_AT: usize = 8;
const LENGTHS_AT: usize = 40;
/// The header of format 1 ends here.
const KEY_ID_AT: usize = 48;
const HEAD_SECTION: u64 = u64::MAX;
const INDEX_SECTION: u64 = u64::MAX - 1;
const EMPTY_V1_INDEX: &[u8] = br#"{"parts":[],"volumes":{}}"#;

/// What follows the head. The default changes no block.
#[derive(Default)]
pub(crate) struct Body {
    pub(crate) index: Vec<u8>,
    pub(crate) inline: Vec<u8>,
}

/// An index of format 1 and the state of maintenance have no largest size, so above 16 MiB a
/// section is bounded by its stored size.
pub(super) fn section_bytes_max(stored_bytes: usize) -> usize {
    (stored_bytes * 1024).max(16 << 20)
}

/// Fails rather than make an object that is too large to be read.
pub(crate) fn seal_object(
    (keys, key_id): (&Keys, KeyId),
    path: &str,
    head: &impl Serialize,
    body: &Body,
) -> Result<Vec<u8>> {
    let (salt, format) = (random_salt(), key_id.format());
    let cipher = keys.cipher(key_id, path, salt)?;
    let seal = |section, plain: &[u8]| {
        let sealed = cipher.seal(section, path, plain);
        let max = section_bytes_max(sealed.len());
        check_size(INVALID, format_args!("a section of {path}"), plain.len(), max).map(|()| sealed)
    };
    let head = seal(HEAD_SECTION, &serde_json::to_vec(head).expect("plain data"))?;
    let needs_json = format == Format::V1 && body.index.is_empty();
    let index = if needs_json { EMPTY_V1_INDEX } else { &body.index };
    let index = seal(INDEX_SECTION, index)?;
    let [version, head_bytes, index_bytes, key_id] =
        [format as u32, head.len() as u32, index.len() as u32, key_id.0].map(u32::to_be_bytes);
    let key_id: &[u8] = if format == Format::V1 { &[] } else { &key_id };
    let header = [MAGIC, &version, salt_text(salt).as_bytes(), &head_bytes, &index_bytes].concat();
    Ok([&header, key_id, &head, &index, &body.inline].concat())
}

pub(crate) struct Header {
    pub(crate) salt: Salt,
    pub(crate) key_id: KeyId,
    cipher: Cipher,
    head_at: usize,
    pub(crate) index_at: usize,
    pub(crate) inline_at: usize,
}

impl Header {
    pub(crate) fn parse(keys: &Keys, path: &str, bytes: &[u8]) -> Result<Self> {
        if bytes.len() < KEY_ID_AT + 4 || !bytes.starts_with(MAGIC) {
            return Err(corrupt(path));
        }
        let (key_id, head_at) = match be32(bytes, MAGIC.len()) {
            1 => (KeyId::default(), KEY_ID_AT),
            2 => (KeyId(be32(bytes, KEY_ID_AT)), KEY_ID_AT + 4),
            _ => return Err(corrupt(path)),
        };
        let salt = str::from_utf8(&bytes[SALT_AT..LENGTHS_AT]).ok().and_then(parse_salt);
        let salt = salt.ok_or_else(|| corrupt(path))?;
        let index_at = head_at + be32(bytes, LENGTHS_AT) as usize;
        let inline_at = index_at + be32(bytes, LENGTHS_AT + 4) as usize;
        let cipher = keys.cipher(key_id, path, salt)?;
        Ok(Self { salt, key_id, cipher, head_at, index_at, inline_at })
    }

    fn open(&self, section: u64, path: &str, sealed: Option<&[u8]>) -> Result<Vec<u8>> {
        let sealed = sealed.ok_or_else(|| corrupt(path))?;
        let packed = self.cipher.decrypt(section, path, sealed).ok_or_else(|| corrupt(path))?;
        expand(path, &packed, section_bytes_max(sealed.len()))
    }

    pub(crate) fn document<T: DeserializeOwned>(&self, path: &str, bytes: &[u8]) -> Result<T> {
        let json = self.open(HEAD_SECTION, path, bytes.get(self.head_at..self.index_at))?;
        serde_json::from_slice(&json).context(DAMAGED, path)
    }

    pub(crate) fn head(&self, path: &str, bytes: &[u8]) -> Result<Head> {
        let head = Head { key_id: self.key_id, ..self.document(path, bytes)? };
        head.point.iter().try_for_each(|point| point.check_sizes(path))?;
        Ok(head)
    }

    pub(crate) fn index(&self, path: &str, bytes: &[u8]) -> Result<Vec<u8>> {
        self.open(INDEX_SECTION, path, bytes.get(self.index_at..self.inline_at))
    }
}
