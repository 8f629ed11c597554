//! Deletions, which a store may refuse: the credentials lack the right, or the object is locked.

use object_store::{Error as StoreError, ObjectStoreExt};
use tokio::time::timeout;

use super::deadline::{ANSWER, no_answer};
use super::{Listed, Store, mentions};
use crate::error::{REFUSED, Result};
use crate::threads::{REQUESTS, parallel};

/// `object_store` has only text for these: a key's result in a batch of S3 or Azure, and a file
/// system's EPERM, EACCES and EROFS.
const REFUSALS: [&str; 8] = [
    "code: AccessDenied", "code: ObjectLocked", "WORM protected", "code: 403", "code: 409",
    "os error 1)", "os error 13)", "os error 30)",
];

/// False if the store refused the request.
pub(crate) fn is_allowed(outcome: Result<()>) -> Result<bool> {
    match outcome {
        Err(error) if error.code == REFUSED => Ok(false),
        other => other.map(|()| true),
    }
}

impl Store {
    /// Fails with `REFUSED` if the object is locked, or these credentials may not delete it.
    pub(crate) fn delete(&self, path: &str) -> Result<()> {
        self.retrying(|| self.delete_at_once(path))
    }

    /// Ends within 15 s, even in a patient process or on a busy link. Pins rely on that.
    pub(crate) fn delete_at_once(&self, path: &str) -> Result<()> {
        self.check_writable()?;
        self.run_once(async |objects| match timeout(ANSWER, objects.delete(&path.into())).await {
            Ok(Err(cause)) if mentions(&cause, &REFUSALS) => {
                Err(StoreError::PermissionDenied { path: path.into(), source: cause.into() })
            }
            Ok(outcome) => outcome,
            Err(_) => Err(no_answer(ANSWER)),
        })
        .map(drop)
    }

    /// Begins with the oldest, whose locks end first, and stops when a whole batch is refused.
    pub(crate) fn delete_leftovers(&self, mut objects: Vec<Listed>) -> Result<()> {
        objects.sort_by_key(|one| one.stored_at_ms);
        let (oldest, others) = objects.split_at(objects.len().min(2));
        for batch in [oldest].into_iter().chain(others.chunks(REQUESTS)) {
            let outcomes = parallel(batch, REQUESTS, |one| is_allowed(self.delete(&one.path)))?;
            if !outcomes.contains(&true) {
                break;
            }
        }
        Ok(())
    }
}
