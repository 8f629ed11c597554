//! The indexes of a full 2 TiB disk after months of random 4 KiB writes, 1 % a day, for
//! `npm run bench -- repository`. The parts that they name are not written.

use std::sync::Arc;

use super::builder::{IndexBuilder, Parts};
use crate::branch::Branch;
use crate::error::Result;
use crate::format::object::Body;
use crate::format::part::{Location, Part};
use crate::format::{Format, Head, Salt, random_name, random_salt};
use crate::log::plain_name;
use crate::repository::Repository;

const DISK_BLOCKS: u64 = 1 << 29;
const PART_BLOCKS: u32 = 2048;
/// Objects of the log that are listed, but are not in the newest point's chain.
const OTHER_OBJECTS: u64 = 3400;

/// The parts that one pass has packed.
#[derive(Clone, Default)]
struct Stream {
    salt: Salt,
    slots_left: u32,
}

impl Stream {
    fn next_slot(&mut self, branch: &Branch, parts: &mut Parts) -> (Salt, u32) {
        if self.slots_left == 0 {
            *self = Self { salt: random_salt(), slots_left: PART_BLOCKS };
            let bytes = (8 << 20) + u64::from(self.salt as u16);
            let part = Part {
                salt: self.salt,
                key_id: branch.repository.keys.current,
                location: Location::File(branch.merge_prefix()),
                block_count: PART_BLOCKS,
                digests_at: bytes - 20_000,
                table_at: bytes - 3000,
                bytes,
                is_scattered: true,
            };
            parts.insert(self.salt, Arc::new(part));
        }
        self.slots_left -= 1;
        (self.salt, PART_BLOCKS - 1 - self.slots_left)
    }
}

/// One block in `spacing` comes from one of `hour_count` passes. A full index takes the others from
/// the first copy.
fn index(branch: &Branch, (spacing, hour_count): (u64, usize), is_full: bool) -> Result<Vec<u8>> {
    let mut index = IndexBuilder::new(branch.repository, branch.merge_prefix());
    let (mut parts, mut first_copy) = (Parts::new(), Stream::default());
    let (mut hours, mut random) = (vec![Stream::default(); hour_count], random_salt() | 1);
    let mut at = 0;
    loop {
        random = random.wrapping_mul(0xda94_2042_e4dd_58b5);
        let written = at + (random >> 96) as u64 % (2 * spacing - 1);
        if written >= DISK_BLOCKS {
            return index.finish(&parts);
        }
        for block in (at..written).take_while(|_| is_full) {
            index.push("root", (block..block + 1, Some(first_copy.next_slot(branch, &mut parts))))?;
        }
        first_copy.next_slot(branch, &mut parts);
        let source = hours[(random >> 64) as usize % hour_count].next_slot(branch, &mut parts);
        index.push("root", (written..written + 1, Some(source)))?;
        at = written + 1;
    }
}

#[test]
#[ignore = "not a test: `npm run bench -- repository` runs it"]
fn indexes_of_two_tebibytes() -> Result<()> {
    let access = std::env::var("SYNTHETIC_REPOSITORY").expect("the benchmark names a directory");
    let access = serde_json::from_str(&access).expect("a RepositoryAccess");
    let repository = &*Box::leak(Box::new(Repository::open(&access, Some(Format::V2))?.0));
    let branch = Branch::new(repository, "db", "main")?;
    (1..=OTHER_OBJECTS).try_for_each(|other| repository.store.put(&branch.path(other), "other"))?;
    let (full, day, hour, minute) = ((5, 1440), (100, 24), (2400, 1), (144_000, 1));
    let chain = [vec![full], vec![day; 33], vec![hour; 23], vec![minute; 59]].concat();
    let (mut head, mut base) = (Head { id: random_name(), ..Head::default() }, "full".to_owned());
    for (sequence, writes) in (OTHER_OBJECTS + 1..).zip(chain) {
        let path = format!("{}/{}-{base}-0-1", branch.folder("log"), plain_name(sequence));
        let body = Body { index: index(&branch, writes, writes == full)?, inline: Vec::new() };
        repository.store.put(&path, repository.sealed(&path, &head, &body)?)?;
        (head, base) = (head.next(), sequence.to_string());
    }
    Ok(())
}
