//! `vms/VM/maintenance/`: what one pass leaves for the next, and for the VM's host. Losing any of
//! it loses no point.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::timeline::Notes;
use crate::error::{DAMAGED, Result};
use crate::format::object::Body;
use crate::format::{Salt, parse_salt, salt_text};
use crate::log::plain_name;
use crate::repository::{Repository, checked};
use crate::store::Listed;

const STATE: &str = "state.";
const DAMAGE: &str = "damaged.";

/// A lasting fact about a branch.
#[derive(Clone, Copy)]
pub(crate) enum Mark {
    /// Its points may state their own age. Hosts may not write marks, so that none can expire a
    /// history with forged times.
    Copy,
    /// Later passes finish its deletion, which locks or a crash may hold up.
    Deleted,
}

impl Mark {
    fn name(self, branch: &str) -> String {
        match self {
            Self::Copy => format!("copy.{branch}"),
            Self::Deleted => format!("deleted.{branch}"),
        }
    }
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct State {
    pub(super) branches: BTreeMap<String, Notes>,
    pub(super) swept_at_ms: u64,
    /// Of the last sweep.
    pub(super) repacked_bytes: u64,
    pub(super) verified_at_ms: Option<u64>,
    /// Verification goes round the salts; this is the upper half of the next one.
    pub(super) verified_until: u64,
    /// What the last sweep has found.
    pub(super) damaged: Vec<String>,
    /// The damage that has stopped the last pass.
    pub(super) failure: Option<String>,
}

/// A listing of the folder.
#[derive(Clone)]
pub(crate) struct Folder {
    pub(super) repository: &'static Repository,
    path: String,
    objects: Vec<Listed>,
}

impl Folder {
    pub(crate) fn read(repository: &'static Repository, vm: &str) -> Result<Self> {
        let path = format!("vms/{}/maintenance", checked(vm)?);
        Self { repository, path, objects: Vec::new() }.reread()
    }

    pub(super) fn reread(&self) -> Result<Self> {
        Ok(Self { objects: self.repository.store.list(&self.path, None)?, ..self.clone() })
    }

    pub(super) fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.path)
    }

    /// The objects whose names begin with `prefix`, each with the rest of its name.
    pub(super) fn named(&self, prefix: &str) -> impl Iterator<Item = (&str, &Listed)> {
        self.objects.iter().filter_map(move |one| Some((one.name.strip_prefix(prefix)?, one)))
    }

    fn last_state(&self) -> Option<(u64, &Listed)> {
        self.named(STATE).filter_map(|(number, one)| Some((number.parse().ok()?, one))).last()
    }

    pub(crate) fn maintained_at_ms(&self) -> Option<u64> {
        self.last_state().map(|(_, object)| object.stored_at_ms)
    }

    pub(super) fn state(&self) -> Result<State> {
        let Some((_, object)) = self.last_state() else { return Ok(State::default()) };
        match self.repository.document(&object.path) {
            Err(error) if error.code == DAMAGED => Ok(State::default()),
            outcome => outcome,
        }
    }

    pub(super) fn save(&self, state: &State) -> Result<()> {
        let number = self.last_state().map_or(1, |(number, _)| number.saturating_add(1));
        let path = self.path(&format!("{STATE}{}", plain_name(number)));
        let store = &self.repository.store;
        store.create(&path, self.repository.sealed(&path, state, &Body::default())?)?;
        store.delete_leftovers(self.named(STATE).map(|(_, one)| one.clone()).collect())
    }

    /// The parts that are known to be damaged, each with the time of its report.
    pub(crate) fn damaged_parts(&self) -> BTreeMap<Salt, u64> {
        let reports = self.named(DAMAGE);
        reports.filter_map(|(salt, one)| Some((parse_salt(salt)?, one.stored_at_ms))).collect()
    }

    pub(crate) fn mark(&self, branch: &str, mark: Mark) -> Result<()> {
        if self.has_mark(branch, mark) {
            return Ok(());
        }
        self.repository.store.put(&self.path(&mark.name(branch)), "mark")
    }

    pub(super) fn has_mark(&self, branch: &str, mark: Mark) -> bool {
        self.named(&mark.name(branch)).any(|(rest, _)| rest.is_empty())
    }

    pub(super) fn report_damage<'a>(&self, parts: impl Iterator<Item = &'a Salt>) -> Result<()> {
        let (store, known) = (&self.repository.store, self.damaged_parts());
        for salt in parts.filter(|salt| !known.contains_key(salt)) {
            store.put(&self.path(&format!("{DAMAGE}{}", salt_text(*salt))), "damaged")?;
        }
        Ok(())
    }

    /// Ends the reports of all parts but these.
    pub(super) fn retain_damage(&self, parts: &BTreeMap<Salt, String>) -> Result<()> {
        let is_over = |salt: &str| parse_salt(salt).is_none_or(|salt| !parts.contains_key(&salt));
        let over = self.named(DAMAGE).filter(|(salt, _)| is_over(salt));
        self.repository.store.delete_leftovers(over.map(|(_, one)| one.clone()).collect())
    }
}
