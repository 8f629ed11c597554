//! An object store behind blocking calls, each with a deadline and a failure code. Only `replace`
//! overwrites an object, so the store may be write-once.

mod backend;
mod bandwidth;
mod control;
mod deadline;
mod deletion;
pub(crate) mod fuzz;
mod listing;
mod object_lock;
mod past;
mod probes;
mod provider;
mod versions;

use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::{Duration, Instant};

use futures_util::TryStreamExt;
use object_store::{
    Error as StoreError, GetOptions, GetResult, GetResultPayload, ObjectMeta, ObjectStore,
    PutMode, PutPayload,
};
use tokio::runtime::{Builder, Runtime};

pub(crate) use self::backend::Access;
use self::backend::Backend;
use self::bandwidth::Limiter;
use self::deadline::Link;
pub(crate) use self::deletion::is_allowed;
use self::past::{Past, PastBucket};
use crate::error::{Context, Error, INVALID, REFUSED, Result, UNREACHABLE, fail};
use crate::threads::lock;

/// The object that makes a store a repository.
pub(crate) const MARKER: &str = "novacron-repository";
/// How long a patient process repeats a request.
const RETRY_TIME: Duration = Duration::from_mins(5);

#[derive(Clone)]
pub(crate) struct Listed {
    /// The last segment of the path.
    pub(crate) name: String,
    pub(crate) path: String,
    pub(crate) bytes: u64,
    pub(crate) stored_at_ms: u64,
}

pub(crate) struct Store {
    url: String,
    backend: Mutex<Arc<Backend>>,
    runtime: Runtime,
    link: Link,
    limiter: Option<Limiter>,
    past: Option<Past>,
    /// That of the last request that ended.
    failure: Mutex<Option<Error>>,
    is_patient: AtomicBool,
    /// The marker of a directory. An unmounted directory must look unreachable, not empty.
    mounted: Option<PathBuf>,
    pub(crate) uploaded_bytes: AtomicU64,
    pub(crate) downloaded_bytes: AtomicU64,
}

fn listed(meta: &ObjectMeta) -> Listed {
    Listed {
        name: meta.location.filename().unwrap_or_default().into(),
        path: meta.location.to_string(),
        bytes: meta.size,
        stored_at_ms: meta.last_modified.timestamp_millis() as u64,
    }
}

fn mentions(cause: &StoreError, texts: &[&str]) -> bool {
    let message = cause.to_string();
    texts.iter().any(|text| message.contains(text))
}

/// A failed request for a token has its status only as text.
fn is_denial(cause: &StoreError) -> bool {
    matches!(cause, StoreError::PermissionDenied { .. } | StoreError::Unauthenticated { .. })
        || mentions(cause, &["code: 401 ", "code: 403 "])
}

/// The client could not form the request, which it also reports only as text.
fn is_malformed(cause: &StoreError) -> bool {
    mentions(cause, &[
        "HTTP error: Invalid URI", "HTTP error: Invalid Header Value",
        "HTTP error: failed to parse header value",
    ])
}

/// Adds a piece of an answer, whose body may be longer than its headers say.
fn append(body: &mut Vec<u8>, piece: &[u8], bytes_max: usize) -> object_store::Result<()> {
    if body.len() + piece.len() > bytes_max {
        let source = format!("the answer is longer than {bytes_max} bytes").into();
        return Err(StoreError::Generic { store: "limit", source });
    }
    body.extend_from_slice(piece);
    Ok(())
}

impl Store {
    /// `create` accepts a directory that is no repository yet.
    pub(crate) fn open(access: &Access, create: bool) -> Result<Self> {
        let directory = access.url.strip_prefix("file://");
        if create && let Some(place) = directory {
            std::fs::create_dir_all(place).context(REFUSED, place)?;
        }
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        Ok(Self {
            url: access.url.clone(),
            backend: Mutex::new(Arc::new(Backend::new(access)?)),
            runtime: runtime.context("host/exhausted", "threads")?,
            link: Link::default(),
            limiter: access.upload_limit.clone().map(Limiter::new),
            past: access.as_of_ms.map(Past::new),
            failure: Mutex::default(),
            is_patient: AtomicBool::new(false),
            mounted: directory.filter(|_| !create).map(|place| PathBuf::from(place).join(MARKER)),
            uploaded_bytes: AtomicU64::new(0),
            downloaded_bytes: AtomicU64::new(0),
        })
    }

    fn backend(&self) -> Arc<Backend> {
        lock(&self.backend).clone()
    }

    /// Whether it shows the bucket as it was at an earlier time.
    pub(crate) fn is_read_only(&self) -> bool {
        self.past.is_some()
    }

    fn check_writable(&self) -> Result<()> {
        if !self.is_read_only() {
            return Ok(());
        }
        let advice = "use `novacron restore --as`, and protect the VM in another repository";
        fail(REFUSED, format!("{} is read-only as of an earlier time; {advice}", self.url))
    }

    /// `None` if this store shows the present.
    fn in_past<T>(&self, read: impl FnOnce(PastBucket) -> T) -> Option<T> {
        let (past, backend) = (self.past.as_ref()?, self.backend());
        Some(read(PastBucket { store: self, bucket: backend.bucket.as_ref()?, past }))
    }

    /// Waits until the bandwidth limit allows another point. Hold no lock that a heartbeat needs.
    pub(crate) fn pace(&self) -> Result<()> {
        self.limiter.as_ref().map_or(Ok(()), Limiter::settle)
    }

    /// Makes later requests outlast an outage of some minutes, for work that is costly to repeat.
    pub(crate) fn be_patient(&self) {
        self.is_patient.store(true, Relaxed);
    }

    /// Repeats `attempt` while the store is unreachable, if this process is patient.
    pub(crate) fn retrying<T>(&self, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
        let (began, mut pause) = (Instant::now(), Duration::from_millis(500));
        loop {
            let may_repeat = self.is_patient.load(Relaxed) && began.elapsed() < RETRY_TIME;
            match attempt() {
                Err(error) if error.code == UNREACHABLE && may_repeat => sleep(pause),
                outcome => return outcome,
            }
            pause = (2 * pause).min(Duration::from_secs(15));
        }
    }

    /// Whether each write carries a checksum, which the store compares.
    pub(crate) fn checks_uploads(&self) -> bool {
        self.url.starts_with("s3://")
    }

    fn check_mounted(&self) -> Result<()> {
        let Some(marker) = &self.mounted else { return Ok(()) };
        marker.metadata().map(drop).context(UNREACHABLE, marker.display())
    }

    /// `None` if the object is missing, or exists where the request demands that it does not.
    fn run_once<T>(
        &self,
        request: impl AsyncFnOnce(&dyn ObjectStore) -> object_store::Result<T>,
    ) -> Result<Option<T>> {
        let backend = self.backend();
        let outcome = self.check_mounted().and_then(|()| {
            let answer = self.runtime.block_on(request(&*backend.objects));
            self.check_mounted().and(self.coded(answer))
        });
        let hidden = |one: &Error| Error::new(one.code, backend.access.hide_secrets(&one.detail));
        *lock(&self.failure) = outcome.as_ref().err().map(hidden);
        outcome
    }

    fn coded<T>(&self, answer: object_store::Result<T>) -> Result<Option<T>> {
        match answer {
            Ok(value) => Ok(Some(value)),
            Err(StoreError::NotFound { .. } | StoreError::AlreadyExists { .. }) => Ok(None),
            Err(cause) if is_denial(&cause) => {
                fail(REFUSED, format!("{} denies access: {cause}", self.url))
            }
            Err(cause) if is_malformed(&cause) => {
                let advice = "look for spaces and line breaks in its address, region and keys";
                fail(INVALID, format!("{}: {cause}; {advice}", self.url))
            }
            Err(StoreError::Generic { source, .. }) => Err(source).context(UNREACHABLE, &self.url),
            Err(cause) => Err(cause).context(UNREACHABLE, &self.url),
        }
    }

    fn run<T>(
        &self,
        request: impl Copy + AsyncFn(&dyn ObjectStore) -> object_store::Result<T>,
    ) -> Result<Option<T>> {
        self.retrying(|| self.run_once(request))
    }

    fn no_bucket(&self) -> Error {
        Error::new(REFUSED, format!("the bucket of {} does not exist", self.url))
    }

    /// False if the name is taken.
    fn write(&self, path: &str, body: &PutPayload, mode: &PutMode) -> Result<bool> {
        let (bytes, location) = (body.content_length() as u64, path.into());
        self.limiter.as_ref().map_or(Ok(()), |limiter| limiter.admit(path, bytes))?;
        let is_written = self.run(async |objects| {
            self.uploaded_bytes.fetch_add(bytes, Relaxed);
            let request = objects.put_opts(&location, body.clone(), mode.clone().into());
            match self.link.wait(bytes, request).await {
                Err(StoreError::AlreadyExists { .. }) => Ok(false),
                outcome => outcome.map(|_| true),
            }
        })?;
        is_written.ok_or_else(|| self.no_bucket())
    }

    /// Creates an object under a name that nobody else uses.
    pub(crate) fn put(&self, path: &str, body: impl Into<PutPayload>) -> Result<()> {
        let body = body.into();
        self.retrying(|| {
            if self.create(path, body.clone())? {
                return Ok(());
            }
            match self.describe(path)? {
                // After a lost answer, the retry finds its own object.
                Some(found) if found.bytes == body.content_length() as u64 => Ok(()),
                Some(_) => fail(REFUSED, format!("{path} exists with other content")),
                // S3 also refuses a name while an earlier request for it is still in flight.
                None => fail(UNREACHABLE, format!("{path} was refused, but does not exist")),
            }
        })
    }

    /// False if the name is taken, perhaps by a retry of this very call.
    pub(crate) fn create(&self, path: &str, body: impl Into<PutPayload>) -> Result<bool> {
        self.check_writable()?;
        let exists = || matches!(self.describe(path), Ok(Some(_)));
        match self.write(path, &body.into(), &PutMode::Create) {
            // A store may look at an object's lock before it looks at the condition.
            Err(error) if error.code == REFUSED && exists() => Ok(false),
            outcome => outcome,
        }
    }

    /// Overwrites an object. A write-once store answers `REFUSED`.
    pub(crate) fn replace(&self, path: &str, body: impl Into<PutPayload>) -> Result<()> {
        self.check_writable()?;
        if self.write(path, &body.into(), &PutMode::Overwrite)? {
            return Ok(());
        }
        fail(REFUSED, format!("{} does not allow replacing {path}", self.url))
    }

    /// The part of `range` that the object has; `None` if there is no such object.
    pub(crate) fn get(&self, path: &str, range: Range<u64>) -> Result<Option<(Vec<u8>, Listed)>> {
        match self.in_past(|past| past.find(path)).transpose()? {
            None => self.get_version(path, None, range),
            Some(None) => Ok(None),
            Some(Some(version)) => self.get_version(path, version.id.as_deref(), range),
        }
    }

    fn get_version(
        &self,
        path: &str,
        id: Option<&str>,
        range: Range<u64>,
    ) -> Result<Option<(Vec<u8>, Listed)>> {
        let location = path.into();
        let options = GetOptions::new().with_range(Some(range.clone())).with_version(id);
        self.retrying(|| {
            let found = self.run_once(async |objects| {
                let answer = self.link.wait(0, objects.get_opts(&location, options.clone())).await?;
                let object = Listed { path: path.into(), ..listed(&answer.meta) };
                Ok((self.download(answer).await?, object))
            });
            // Stores report a range past the end of a truncated object like any other failure.
            let is_cut = |cause: &Error| cause.detail.to_lowercase().contains("range");
            if found.as_ref().is_err_and(is_cut)
                && let Some(object) = self.describe_version(path, id)?
                && object.bytes <= range.start
            {
                return Ok(Some((Vec::new(), object)));
            }
            found
        })
    }

    async fn download(&self, answer: GetResult) -> object_store::Result<Vec<u8>> {
        let (length, mut bytes) = (answer.range.end - answer.range.start, Vec::new());
        if let GetResultPayload::Stream(mut pieces) = answer.payload {
            bytes.reserve_exact(length as usize);
            while let Some(piece) = self.link.wait(0, pieces.try_next()).await? {
                self.link.note_progress();
                append(&mut bytes, &piece, length as usize)?;
            }
        } else {
            bytes = self.link.wait(length, answer.bytes()).await?.into();
        }
        self.downloaded_bytes.fetch_add(bytes.len() as u64, Relaxed);
        Ok(bytes)
    }

    fn describe(&self, path: &str) -> Result<Option<Listed>> {
        self.describe_version(path, None)
    }

    fn describe_version(&self, path: &str, id: Option<&str>) -> Result<Option<Listed>> {
        let found = self.run(async |objects| {
            let options = GetOptions::new().with_head(true).with_version(id);
            self.link.wait(0, objects.get_opts(&path.into(), options)).await
        })?;
        Ok(found.map(|answer| Listed { path: path.into(), ..listed(&answer.meta) }))
    }
}
