//! Handles of the lane listener and of a target session.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use napi::bindgen_prelude::Object;
use napi::{Env, Result};
use napi_derive::napi;
use novacron_session::{
    BlockStore, Failure, LaneListener, MemoryRecord, PageGroup, TargetOptions, TargetSession,
    TargetSnapshot,
};
use novacron_transport::tls::{Acceptor, AcceptorOptions, RevokedSerials};

use crate::check::{
    NativeCheckedMemory, NativeComparedDisks, NativePlanted, NativeRepair, NativeRightBlock,
    injected_faults, verification_mode,
};
use crate::convert::{
    NativeDigest, NativeDiskEndpoint, NativeFailure, NativeTls, closed, credentials, digest_hex,
    format_address, invalid, providers, small, timeout, to_error, whole,
};
use crate::promise::promise;

type Outcome<T> = std::result::Result<T, Failure>;

#[napi(object, use_nullable = true)]
pub struct NativeListenerOptions {
    pub address: String,
    pub port: f64,
    pub tls: NativeTls,
    pub quic_control_socket: Option<String>,
}

/// See `PageGroup` in runners/data-plane/sessions.ts.
#[napi(object, use_nullable = true)]
pub struct NativePageGroup {
    pub name: String,
    pub memory_paths: Vec<String>,
}

/// Options of a target; see `TargetOptions` in runners/data-plane/sessions.ts.
#[napi(object, use_nullable = true)]
pub struct NativeTargetOptions {
    pub migration: String,
    pub epoch: f64,
    pub source_identity: String,
    pub memory_path: String,
    pub memory_bytes: f64,
    pub vmm_pid: f64,
    pub device_state_socket: String,
    pub disks: Vec<NativeDiskEndpoint>,
    pub base_images: Vec<Option<String>>,
    pub post_copy_allowed: bool,
    pub balloon: bool,
    pub adopted: bool,
    pub page_group: Option<NativePageGroup>,
    pub rdma: Option<String>,
    pub exactness: String,
    pub planted: Option<NativePlanted>,
}

#[napi(object, use_nullable = true)]
pub struct NativeMemoryRecord {
    pub digest: String,
    pub missing_digest: String,
    pub missing_page_count: f64,
    pub io_sequence: Vec<f64>,
}

#[napi(object, use_nullable = true)]
pub struct NativeStalls {
    pub count: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub longest_ms: f64,
}

#[napi(object, use_nullable = true)]
pub struct NativeTargetSnapshot {
    pub state: String,
    pub lanes_connected: f64,
    pub pages_received: f64,
    pub bytes_on_wire: f64,
    pub device_state_bytes: f64,
    pub io_sequence: Vec<f64>,
    pub missing_pages: f64,
    pub post_copy_faults: f64,
    pub stalls: Option<NativeStalls>,
    pub disk_digests: Vec<String>,
    pub pages_compared: f64,
    pub failure: Option<NativeFailure>,
}

impl From<MemoryRecord> for NativeMemoryRecord {
    fn from(record: MemoryRecord) -> Self {
        Self {
            digest: digest_hex(record.digest),
            missing_digest: record.missing_digest,
            missing_page_count: record.missing_pages as f64,
            io_sequence: record.io_sequence.into_iter().map(|count| count as f64).collect(),
        }
    }
}

impl From<TargetSnapshot> for NativeTargetSnapshot {
    fn from(view: TargetSnapshot) -> Self {
        Self {
            state: view.state.into(),
            lanes_connected: view.lanes_connected as f64,
            pages_received: view.received_pages as f64,
            bytes_on_wire: view.wire_bytes as f64,
            device_state_bytes: view.device_bytes as f64,
            io_sequence: view.io_sequence.into_iter().map(|count| count as f64).collect(),
            missing_pages: view.missing_pages as f64,
            stalls: view.stalls.map(|stalls| {
                let [p50_ms, p99_ms, longest_ms] = [stalls.p50, stalls.p99, stalls.longest]
                    .map(|time| time.as_micros() as f64 / 1e3);
                NativeStalls { count: stalls.count as f64, p50_ms, p99_ms, longest_ms }
            }),
            post_copy_faults: view.faults as f64,
            disk_digests: view.disk_digests.into_iter().map(digest_hex).collect(),
            pages_compared: view.compared_pages as f64,
            failure: view.failure.map(NativeFailure::from),
        }
    }
}

/// A listener for lanes.
#[napi]
pub struct NativeListener {
    listener: Mutex<Option<LaneListener>>,
    port: u16,
    revoked: RevokedSerials,
}

#[napi]
impl NativeListener {
    #[napi(factory)]
    pub fn open(options: NativeListenerOptions) -> Result<Self> {
        let address = format_address(&options.address, options.port)?;
        let credentials = credentials(&options.tls)?;
        let control = options.quic_control_socket.map(PathBuf::from);
        let taken = AcceptorOptions { quic: control.is_some(), ..AcceptorOptions::default() };
        let acceptor = Acceptor::bind(address, &credentials, taken)
            .map_err(|error| invalid(&error.to_string()))?;
        let port = acceptor.address().port();
        let listener = LaneListener::with_control(Arc::new(acceptor), control)
            .map_err(|failure| to_error(&failure))?;
        let revoked = credentials.revoked().clone();
        Ok(Self { listener: Mutex::new(Some(listener)), port, revoked })
    }

    /// Replaces the list of revoked certificate serials.
    #[napi]
    pub fn revoke(&self, serials: Vec<String>) -> Result<()> {
        self.revoked.replace(&serials.join("\n")).map_err(|error| invalid(&error.to_string()))
    }

    #[napi(getter)]
    pub fn port(&self) -> f64 {
        f64::from(self.port)
    }

    #[napi]
    pub fn expect(&self, options: NativeTargetOptions) -> Result<NativeTarget> {
        self.register(options, LaneListener::expect)
    }

    /// Takes over the post-copy of a runner that died.
    #[napi]
    pub fn resume(&self, options: NativeTargetOptions) -> Result<NativeTarget> {
        self.register(options, LaneListener::resume)
    }

    fn register(
        &self,
        options: NativeTargetOptions,
        open: impl FnOnce(&LaneListener, TargetOptions) -> Outcome<TargetSession>,
    ) -> Result<NativeTarget> {
        let source = options
            .source_identity
            .parse()
            .map_err(|()| invalid("the source's identity is malformed"))?;
        let to_group = |group: NativePageGroup| PageGroup {
            name: group.name,
            files: group.memory_paths.into_iter().map(PathBuf::from).collect(),
        };
        let options = TargetOptions {
            migration: options.migration,
            epoch: whole(options.epoch, "epoch")?,
            source,
            memory_path: PathBuf::from(options.memory_path),
            memory_bytes: whole(options.memory_bytes, "memoryBytes")?,
            vmm_pid: small(options.vmm_pid, "vmmPid")?,
            device_state_socket: PathBuf::from(options.device_state_socket),
            disks: options.disks.into_iter().map(Into::into).collect(),
            base_images: options.base_images.into_iter().map(|path| path.map(Into::into)).collect(),
            post_copy_allowed: options.post_copy_allowed,
            balloon: options.balloon,
            adopted: options.adopted,
            page_group: options.page_group.map(to_group),
            rdma: providers(options.rdma)?,
            verification: verification_mode(&options.exactness)?,
            injected: injected_faults(options.planted)?,
        };
        let listener = self.listener.lock().unwrap_or_else(PoisonError::into_inner);
        let session = open(listener.as_ref().ok_or_else(closed)?, options);
        let session = session.map_err(|failure| to_error(&failure))?;
        Ok(NativeTarget { session: Mutex::new(Some(Arc::new(session))) })
    }

    /// Repeating it does nothing.
    #[napi]
    pub fn close(&self) {
        self.listener.lock().unwrap_or_else(PoisonError::into_inner).take();
    }
}

/// A target session.
#[napi]
pub struct NativeTarget {
    session: Mutex<Option<Arc<TargetSession>>>,
}

#[napi]
impl NativeTarget {
    fn session(&self) -> Result<Arc<TargetSession>> {
        let session = self.session.lock().unwrap_or_else(PoisonError::into_inner);
        session.clone().ok_or_else(closed)
    }

    #[napi(ts_return_type = "Promise<NativeMemoryRecord>")]
    pub fn wait_memory_in<'env>(&self, env: &'env Env) -> Result<Object<'env>> {
        let session = self.session()?;
        promise::<NativeMemoryRecord>(env, |settle| {
            session.memory_in().on_ready(|answer| settle(answer.map(NativeMemoryRecord::from)));
            Ok(())
        })
    }

    #[napi(ts_return_type = "Promise<void>")]
    pub fn flush_disks<'env>(&self, env: &'env Env) -> Result<Object<'env>> {
        let session = self.session()?;
        promise::<()>(env, |settle| {
            session.flush_disks(settle);
            Ok(())
        })
    }

    /// As in sessions.ts.
    #[napi(ts_return_type = "Promise<void>")]
    pub fn raise_disks<'env>(
        &self,
        env: &'env Env,
        epoch: f64,
        timeout_ms: f64,
    ) -> Result<Object<'env>> {
        let session = self.session()?;
        let (epoch, timeout) = (whole(epoch, "epoch")?, timeout(timeout_ms, "timeoutMs")?);
        promise(env, |settle| {
            session.raise_disks(epoch, timeout, settle);
            Ok(())
        })
    }

    #[napi(ts_return_type = "Promise<NativeDigest>")]
    pub fn wait_whole<'env>(&self, env: &'env Env) -> Result<Object<'env>> {
        let session = self.session()?;
        promise::<NativeDigest>(env, |settle| {
            let to_digest = |digest| NativeDigest { digest: digest_hex(digest) };
            session.whole().on_ready(move |answer| settle(answer.map(to_digest)));
            Ok(())
        })
    }

    #[napi]
    pub fn expect_stream(&self) -> Result<()> {
        self.session().map(|session| session.expect_stream())
    }

    #[napi]
    pub fn begin_check(&self) -> Result<()> {
        self.session()?.begin_check();
        Ok(())
    }

    #[napi(ts_return_type = "Promise<NativeCheckedMemory>")]
    pub fn wait_checked<'env>(&self, env: &'env Env) -> Result<Object<'env>> {
        let session = self.session()?;
        promise::<NativeCheckedMemory>(env, |settle| {
            session.checked().on_ready(|answer| settle(answer.map(NativeCheckedMemory::from)));
            Ok(())
        })
    }

    #[napi(ts_return_type = "Promise<NativeRepair>")]
    pub fn repair<'env>(&self, env: &'env Env) -> Result<Object<'env>> {
        let session = self.session()?;
        promise::<NativeRepair>(env, |settle| {
            session.repair(|answer| settle(answer.map(NativeRepair::from)));
            Ok(())
        })
    }

    #[napi(ts_return_type = "Promise<NativeComparedDisks>")]
    pub fn compared_disks<'env>(&self, env: &'env Env) -> Result<Object<'env>> {
        let session = self.session()?;
        promise::<NativeComparedDisks>(env, |settle| {
            session.compared_disks()
                .on_ready(|answer| settle(answer.map(NativeComparedDisks::from)));
            Ok(())
        })
    }

    #[napi(ts_return_type = "Promise<number>")]
    pub fn wrong_blocks<'env>(&self, env: &'env Env) -> Result<Object<'env>> {
        let session = self.session()?;
        promise::<f64>(env, |settle| {
            session.wrong_blocks(|answer| settle(answer.map(|count| count as f64)));
            Ok(())
        })
    }

    #[napi(ts_return_type = "Promise<Array<NativeRightBlock>>")]
    pub fn fetch_blocks<'env>(
        &self,
        env: &'env Env,
        directory: String,
        uid: f64,
    ) -> Result<Object<'env>> {
        let session = self.session()?;
        let store = BlockStore { directory: PathBuf::from(directory), uid: small(uid, "uid")? };
        promise::<Vec<NativeRightBlock>>(env, |settle| {
            session.fetch_blocks(store, |answer| {
                settle(answer.map(|blocks| blocks.into_iter().map(Into::into).collect()));
            });
            Ok(())
        })
    }

    #[napi(ts_return_type = "Promise<number>")]
    pub fn blocks_left<'env>(&self, env: &'env Env) -> Result<Object<'env>> {
        let session = self.session()?;
        promise::<f64>(env, |settle| {
            session.blocks_left(|answer| settle(answer.map(|count| count as f64)));
            Ok(())
        })
    }

    #[napi(ts_return_type = "Promise<void>")]
    pub fn end_check<'env>(&self, env: &'env Env) -> Result<Object<'env>> {
        let session = self.session()?;
        promise::<()>(env, |settle| {
            session.end_check(settle);
            Ok(())
        })
    }

    #[napi]
    pub fn snapshot(&self) -> Result<NativeTargetSnapshot> {
        Ok(self.session()?.snapshot().into())
    }

    /// Cuts every lane as a broken link would; for tests.
    #[napi]
    pub fn cut_lanes(&self) -> Result<()> {
        self.session()?.cut_lanes();
        Ok(())
    }

    /// Repeating it does nothing.
    #[napi]
    pub fn close(&self) {
        if let Some(session) = self.session.lock().unwrap_or_else(PoisonError::into_inner).take() {
            session.end();
        }
    }
}
