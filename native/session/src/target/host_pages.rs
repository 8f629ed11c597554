//! Deduplication index: locates pages on this host that an incoming VM may share. It covers the
//! memory files of the other VMs in its group: running, incoming and retained ones.
//!
//! The index holds only hints, 8 bytes a page, in one table for all migrations of the runner. The
//! files keep changing, so the caller must verify each page that it copies. Each group has its own
//! key, so a lookup never finds another group's page.

use std::collections::HashMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use novacron_core::digest::{DigestKey, PageHasher};
use novacron_core::{CHUNK_BYTES, PAGE_BYTES};
use novacron_delta::{FILES_MAX, Place, Places};
use novacron_guest_memory::{ChunkBuffer, MemoryFile, is_zero_page};

use crate::completion::lock;
use crate::failure::{Failure, FailureCode};
use crate::random_key::fresh_key;
use crate::target::Shared;

/// Room for the pages of 32 GiB of data; the kernel gives only what is used of it.
const PLACES_BYTES_MAX: usize = 64 << 20;
/// A source waits so long while files are looked at; the next move goes on where this one stopped.
const LEARNING_MAX: Duration = Duration::from_secs(2);
/// What was learned of a running VM counts so long: most of what guests have in common stays.
const LEARNED_FOR: Duration = Duration::from_mins(10);

/// VMs that may be deduplicated against each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PageGroup {
    pub name: String,
    /// Memory files of the group's other VMs on this host, and the base images of the VM's disks.
    pub files: Vec<PathBuf>,
}

/// One index for all migrations to a runner.
#[derive(Default)]
pub(crate) struct HostPages {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    keys: HashMap<String, DigestKey>,
    files: Vec<KnownFile>,
    places: Option<Places>,
}

struct KnownFile {
    /// Of the file, which may be renamed, and of the group: an image may serve several.
    identity: (u64, u64, DigestKey),
    path: PathBuf,
    /// The migration that brings it.
    session: Weak<Shared>,
    learned_bytes: u64,
    learned_at: Option<Instant>,
}

/// A memory file that a place names.
pub(crate) struct OpenFile {
    pub(crate) memory: MemoryFile,
    pub(crate) session: Option<Arc<Shared>>,
}

impl HostPages {
    /// Returns a group's hasher, which is stable while this runner runs.
    pub(crate) fn hasher(&self, group: &PageGroup) -> PageHasher {
        let mut state = lock(&self.state);
        PageHasher::new(*state.keys.entry(group.name.clone()).or_insert_with(fresh_key))
    }

    /// Registers a file that a session fills and returns its number; pages offered to it are known
    /// to arrive there.
    pub(crate) fn enter(&self, session: &Arc<Shared>, key: DigestKey) -> Result<u16, Failure> {
        let mut state = lock(&self.state);
        let number = state.number_of(&session.options.memory_path, key)?;
        let file = &mut state.files[usize::from(number)];
        (file.session, file.learned_at) = (Arc::downgrade(session), Some(Instant::now()));
        Ok(number)
    }

    pub(crate) fn find(&self, digests: &[u64]) -> Vec<Option<Place>> {
        let state = lock(&self.state);
        let find = |digest: &u64| state.places.as_ref().and_then(|places| places.get(*digest));
        digests.iter().map(find).collect()
    }

    pub(crate) fn put(&self, found: impl Iterator<Item = (u64, Place)>) {
        let mut state = lock(&self.state);
        let places = state.places.get_or_insert_with(|| Places::new(PLACES_BYTES_MAX));
        found.for_each(|(digest, place)| places.put(digest, place));
    }

    /// Opens a file for brief use: a lasting descriptor would pin the memory of a VM that has left.
    pub(crate) fn open(&self, number: u16) -> Option<OpenFile> {
        let (path, session) = {
            let state = lock(&self.state);
            let file = state.files.get(usize::from(number))?;
            (file.path.clone(), file.session.upgrade())
        };
        let memory = open_memory(&path).ok()?;
        Some(OpenFile { memory, session })
    }

    /// Indexes the group's files for a limited time: those that no migration has reported, and
    /// those indexed long ago. Unreadable files are skipped.
    pub(crate) fn learn(&self, group: &PageGroup, ended: &dyn Fn() -> bool) {
        let (hasher, until) = (self.hasher(group), Instant::now() + LEARNING_MAX);
        let is_over = || ended() || Instant::now() > until;
        for path in &group.files {
            if is_over() {
                return;
            }
            let _ = self.learn_file(path, &hasher, &is_over);
        }
    }

    fn learn_file(
        &self,
        path: &Path,
        hasher: &PageHasher,
        is_over: &dyn Fn() -> bool,
    ) -> Result<(), Failure> {
        let (number, mut offset) = {
            let mut state = lock(&self.state);
            let number = state.number_of(path, hasher.key())?;
            let file = &mut state.files[usize::from(number)];
            if file.learned_at.is_some_and(|at| at.elapsed() < LEARNED_FOR) {
                return Ok(());
            }
            (number, file.learned_bytes)
        };
        let memory = open_memory(path)?;
        let mut extents = Vec::new();
        memory.data_extents(|first, length| extents.push((first, first + length)))?;
        let mut bytes = ChunkBuffer::default();
        for (first, end) in extents {
            offset = offset.max(first);
            while offset < end && !is_over() {
                let part = &mut bytes[..CHUNK_BYTES.min((end - offset) as usize)];
                memory.read(part, offset)?;
                let first_page = offset / PAGE_BYTES as u64;
                let pages = part.as_chunks::<PAGE_BYTES>().0.iter().zip(first_page..);
                let with_data = pages.filter(|(page, _)| !is_zero_page(page));
                let found: Vec<_> = with_data
                    .map(|(bytes, page)| (hasher.content(bytes), Place { file: number, page }))
                    .collect();
                self.put(found.into_iter());
                offset += part.len() as u64;
            }
        }
        let mut state = lock(&self.state);
        if let Some(file) = state.files.get_mut(usize::from(number)) {
            let is_done = !is_over();
            file.learned_bytes = if is_done { 0 } else { offset };
            file.learned_at = is_done.then(Instant::now);
        }
        Ok(())
    }
}

impl State {
    /// When there are too many files everything is forgotten: numbers that somebody still holds
    /// lead him to pages that he does not want.
    fn number_of(&mut self, path: &Path, key: DigestKey) -> Result<u16, Failure> {
        let meta = fs::symlink_metadata(path).map_err(|error| unreadable(&error))?;
        let identity = (meta.dev(), meta.ino(), key);
        if let Some(number) = self.files.iter().position(|file| file.identity == identity) {
            path.clone_into(&mut self.files[number].path);
            return Ok(number as u16);
        }
        if self.files.len() == FILES_MAX {
            self.files.clear();
            self.places = None;
        }
        self.files.push(KnownFile {
            identity,
            path: path.to_owned(),
            session: Weak::new(),
            learned_bytes: 0,
            learned_at: None,
        });
        Ok((self.files.len() - 1) as u16)
    }
}

fn open_memory(path: &Path) -> Result<MemoryFile, Failure> {
    let length = fs::symlink_metadata(path).map_err(|error| unreadable(&error))?.len();
    Ok(MemoryFile::open_source(path, length)?)
}

fn unreadable(error: &std::io::Error) -> Failure {
    Failure::new(FailureCode::EngineFailed, format!("another VM's memory file: {error}"))
}
