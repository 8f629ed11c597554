//! Handle of a source session.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use napi::bindgen_prelude::Object;
use napi::{Env, Result};
use napi_derive::napi;
use novacron_session::{
    Codec, ConvergenceAnswer, Encoding, FabricView, Failure, FinishMode, FinishedMemory, PathMode,
    PathView, SourceOptions, SourceSession, SourceSnapshot, TargetKnows,
};
use novacron_transport::SwitchedLink;

use crate::check::{NativeChecked, NativePlanted, injected_faults, verification_mode};
use crate::convert::{
    NativeDigest, NativeDiskEndpoint, NativeFailure, closed, digest_hex, invalid, millis, providers,
    small, timeout, to_error, whole,
};
use crate::promise::promise;
use crate::route::{NativeRoute, link};

/// Options of a source; see `SourceOptions` in runners/data-plane/sessions.ts.
#[napi(object, use_nullable = true)]
pub struct NativeSourceOptions {
    pub migration: String,
    pub epoch: f64,
    pub route: NativeRoute,
    pub lane_count: f64,
    pub memory_path: String,
    pub memory_bytes: f64,
    pub vmm_pid: f64,
    pub device_state_socket: String,
    pub disk_sockets: Vec<String>,
    pub base_images: Vec<Option<String>>,
    pub socket_uid: Option<f64>,
    pub bandwidth_bytes_per_second: f64,
    pub downtime_budget_ms: f64,
    pub post_copy: bool,
    pub balloon: bool,
    pub deadline_ms: f64,
    pub offers_pages: bool,
    pub rdma: Option<String>,
    pub exactness: String,
    pub path_mode: Option<String>,
    pub planted: Option<NativePlanted>,
}

#[napi(object, use_nullable = true)]
pub struct NativeDecision {
    pub decision: String,
    pub cause: String,
    pub reason: String,
}

#[napi(object, use_nullable = true)]
pub struct NativeFinishedMemory {
    pub digest: String,
    pub missing_digest: String,
    pub missing_page_count: f64,
    pub io_sequence: Vec<f64>,
    pub last_pass_pages: f64,
    pub scan_ms: f64,
    pub send_ms: f64,
    pub holes_ms: f64,
}

/// The codec in use; see contracts/migration/compression.ts.
#[napi(object, use_nullable = true)]
pub struct NativeEncoding {
    pub codec: String,
    pub reason: String,
    pub ratio: f64,
}

/// See `LinkConnections` in contracts/migration/link-connections.ts.
#[napi(object, use_nullable = true)]
pub struct NativeConnections {
    pub count: f64,
    pub reason: String,
}

/// See `RdmaReport` in contracts/migration/rdma.ts.
#[napi(object, use_nullable = true)]
pub struct NativeRdma {
    pub network: String,
    pub bytes: f64,
    pub problem: Option<String>,
}

impl From<FabricView> for NativeRdma {
    fn from(view: FabricView) -> Self {
        let network = view.provider.name().into();
        Self { network, bytes: view.bytes as f64, problem: view.problem }
    }
}

/// See `PathReport` in contracts/migration/path-mode.ts.
#[napi(object, use_nullable = true)]
pub struct NativePath {
    pub mode: String,
    pub is_fixed: bool,
    pub round_trip_ms: f64,
    pub jitter_ms: f64,
    pub lost_part: f64,
    pub bytes_per_second: Option<f64>,
    pub share_bytes_per_second: Option<f64>,
    pub change_count: f64,
    pub ledger_answer_ms_max: f64,
}

impl From<PathView> for NativePath {
    fn from(path: PathView) -> Self {
        Self {
            mode: path.mode.name().into(),
            is_fixed: path.is_fixed,
            round_trip_ms: path.round_trip_ms,
            jitter_ms: path.jitter_ms,
            lost_part: path.lost_part,
            bytes_per_second: path.bytes_per_second.map(f64::round),
            share_bytes_per_second: path.share_bytes_per_second.map(|rate| rate as f64),
            change_count: f64::from(path.changes),
            ledger_answer_ms_max: path.mode.rules().ledger_answer_ms_max,
        }
    }
}

#[napi(object, use_nullable = true)]
pub struct NativeSourceSnapshot {
    pub state: String,
    pub paused: bool,
    pub round: f64,
    pub bytes_planned: f64,
    pub bytes_done: f64,
    pub bytes_on_wire: f64,
    pub bytes_resent: f64,
    pub pages_sent: f64,
    pub zero_pages: f64,
    pub bytes_held: f64,
    pub dirty_bytes_per_second: f64,
    pub send_bytes_per_second: f64,
    pub percent: f64,
    pub eta_ms: Option<f64>,
    pub outlook: String,
    pub bytes_left: f64,
    pub estimated_downtime_ms: Option<f64>,
    pub convergence: String,
    pub lanes_connected: f64,
    pub connections: Option<NativeConnections>,
    pub lane_reconnects: f64,
    pub device_state_bytes: f64,
    pub disk_bytes: f64,
    pub disk_held_bytes: f64,
    pub has_lost_disk_lane: bool,
    pub disks_await_target: bool,
    pub blank_disks: Vec<bool>,
    pub io_sequence: Vec<f64>,
    pub missing_pages: f64,
    pub post_copy_faults: f64,
    pub disk_digests: Vec<String>,
    pub pages_compared: f64,
    pub encoding: Option<NativeEncoding>,
    pub path: Option<NativePath>,
    pub rdma: Option<NativeRdma>,
    pub failure: Option<NativeFailure>,
}

impl From<SourceSnapshot> for NativeSourceSnapshot {
    fn from(view: SourceSnapshot) -> Self {
        Self {
            state: view.state.into(),
            paused: view.paused,
            round: f64::from(view.round),
            bytes_planned: view.planned_bytes as f64,
            bytes_done: view.done_bytes as f64,
            bytes_on_wire: view.wire_bytes as f64,
            bytes_resent: view.resent_bytes as f64,
            pages_sent: view.sent_pages as f64,
            zero_pages: view.zero_pages as f64,
            bytes_held: view.held_bytes as f64,
            dirty_bytes_per_second: view.dirty_bytes_per_second.round(),
            send_bytes_per_second: view.send_bytes_per_second.round(),
            percent: view.percent,
            eta_ms: view.eta_ms,
            outlook: view.outlook.into(),
            bytes_left: view.left_bytes as f64,
            estimated_downtime_ms: view.estimated_downtime_ms,
            convergence: view.convergence.into(),
            lanes_connected: view.lanes_connected as f64,
            connections: view.connections.map(|(count, reason)| NativeConnections {
                count: count as f64,
                reason: reason.into(),
            }),
            lane_reconnects: view.lane_reconnects as f64,
            device_state_bytes: view.device_bytes as f64,
            disk_bytes: view.disk_bytes as f64,
            disk_held_bytes: view.disk_held_bytes as f64,
            has_lost_disk_lane: view.has_lost_disk_lane,
            disks_await_target: view.disks_await_target,
            blank_disks: view.blank_disks,
            io_sequence: view.io_sequence.into_iter().map(|count| count as f64).collect(),
            missing_pages: view.missing_pages as f64,
            post_copy_faults: view.faults as f64,
            disk_digests: view.disk_digests.into_iter().map(digest_hex).collect(),
            pages_compared: view.compared_pages as f64,
            encoding: view.encoding.map(|(codec, reason)| NativeEncoding {
                codec: codec.into(),
                reason: reason.into(),
                ratio: view.encoding_ratio,
            }),
            path: view.path.map(NativePath::from),
            rdma: view.fabric.map(NativeRdma::from),
            failure: view.failure.map(NativeFailure::from),
        }
    }
}

impl From<FinishedMemory> for NativeFinishedMemory {
    fn from(record: FinishedMemory) -> Self {
        Self {
            digest: digest_hex(record.digest),
            missing_digest: record.missing_digest,
            missing_page_count: record.missing_pages as f64,
            io_sequence: record.io_sequence.into_iter().map(|count| count as f64).collect(),
            last_pass_pages: record.last_pass_pages as f64,
            scan_ms: record.scan_ms,
            send_ms: record.send_ms,
            holes_ms: record.holes_ms,
        }
    }
}

impl From<ConvergenceAnswer> for NativeDecision {
    fn from(answer: ConvergenceAnswer) -> Self {
        Self {
            decision: answer.decision.name().into(),
            cause: answer.decision.reason().name().into(),
            reason: answer.reason,
        }
    }
}

/// Optional capabilities that the target has agreed to; see sessions.ts.
#[napi(object, use_nullable = true)]
#[allow(clippy::struct_excessive_bools, reason = "independent facts, in every combination")]
pub struct NativeTargetKnows {
    pub short_lists: bool,
    pub list_filler: bool,
    pub packed_disks: bool,
    pub renewable_disks: bool,
    pub prefixes: bool,
    pub filler: bool,
}

/// The ledger's record of a last pass whose missing pages are still to be served.
#[napi(object, use_nullable = true)]
pub struct NativeFrozenRecord {
    pub digest: String,
    pub missing_digest: String,
    pub missing_page_count: f64,
}

/// Statistics of the stream engine; see contracts/migration/engine.ts.
#[napi(object, use_nullable = true)]
pub struct NativeStreamFigures {
    pub stream_bytes: f64,
    pub encoded_bytes: f64,
    pub opaque: Option<String>,
}

/// A source session.
#[napi]
pub struct NativeSource {
    session: Mutex<Option<Arc<SourceSession>>>,
    link: Arc<SwitchedLink>,
}

#[napi]
impl NativeSource {
    #[napi(factory)]
    pub fn open(options: NativeSourceOptions) -> Result<Self> {
        Self::hold(options, SourceSession::open)
    }

    /// Takes over the post-copy of a runner that died after the switchover.
    #[napi(factory)]
    pub fn resume(options: NativeSourceOptions, record: NativeFrozenRecord) -> Result<Self> {
        let digest = u128::from_str_radix(&record.digest, 16)
            .map_err(|_| invalid("the digest of the record is malformed"))?;
        let record = FinishedMemory {
            digest,
            missing_digest: record.missing_digest,
            missing_pages: whole(record.missing_page_count, "missingPageCount")?,
            ..FinishedMemory::default()
        };
        Self::hold(options, |options| SourceSession::resume(options, record))
    }

    fn hold(
        options: NativeSourceOptions,
        open: impl FnOnce(SourceOptions) -> std::result::Result<SourceSession, Failure>,
    ) -> Result<Self> {
        let link = Arc::new(SwitchedLink::new(link(&options.route)?));
        let session = open(to_options(options, link.clone())?).map_err(|why| to_error(&why))?;
        Ok(Self { session: Mutex::new(Some(Arc::new(session))), link })
    }

    /// As in sessions.ts.
    #[napi]
    pub fn reroute(&self, route: NativeRoute) -> Result<()> {
        self.link.switch_to(link(&route)?);
        self.cut_lanes()
    }

    fn session(&self) -> Result<Arc<SourceSession>> {
        let session = self.session.lock().unwrap_or_else(PoisonError::into_inner);
        session.clone().ok_or_else(closed)
    }

    #[napi]
    pub fn agree(&self, target: NativeTargetKnows) -> Result<()> {
        self.session()?.agree(TargetKnows {
            short_lists: target.short_lists,
            list_padding: target.list_filler,
            packed_disks: target.packed_disks,
            renewable_disks: target.renewable_disks,
            prefixes: target.prefixes,
            padding: target.filler,
        });
        Ok(())
    }

    #[napi]
    pub fn open_ahead(&self) -> Result<()> {
        self.session()?.open_ahead();
        Ok(())
    }

    #[napi(ts_return_type = "Promise<void>")]
    pub fn connect<'env>(&self, env: &'env Env) -> Result<Object<'env>> {
        let session = self.session()?;
        promise(env, |settle| {
            session.connect().on_ready(settle);
            Ok(())
        })
    }

    #[napi]
    pub fn carry_stream(&self) -> Result<()> {
        self.session().map(|session| session.carry_stream())
    }

    #[napi]
    pub fn stream_figures(&self) -> Result<NativeStreamFigures> {
        let view = self.session()?.stream_view().unwrap_or_default();
        let (stream_bytes, encoded_bytes) = (view.stream_bytes as f64, view.encoded_bytes as f64);
        Ok(NativeStreamFigures { stream_bytes, encoded_bytes, opaque: view.opaque.map(Into::into) })
    }

    #[napi]
    pub fn start_pre_copy(&self) -> Result<()> {
        self.session()?.start_pre_copy().map_err(|failure| to_error(&failure))
    }

    #[napi(ts_return_type = "Promise<NativeDecision>")]
    pub fn wait_converged<'env>(&self, env: &'env Env) -> Result<Object<'env>> {
        let session = self.session()?;
        promise::<NativeDecision>(env, |settle| {
            session.converged().on_ready(|answer| settle(answer.map(NativeDecision::from)));
            Ok(())
        })
    }

    #[napi(ts_return_type = "Promise<void>")]
    pub fn open_up<'env>(&self, env: &'env Env) -> Result<Object<'env>> {
        let session = self.session()?;
        promise(env, |settle| {
            session.warm_up().on_ready(settle);
            Ok(())
        })
    }

    #[napi(ts_return_type = "Promise<NativeFinishedMemory>")]
    pub fn finish_memory<'env>(&self, env: &'env Env, post_copy: bool) -> Result<Object<'env>> {
        let session = self.session()?;
        let mode = if post_copy { FinishMode::PostCopy } else { FinishMode::PreCopy };
        promise::<NativeFinishedMemory>(env, |settle| {
            let answer = session.finish_memory(mode).map_err(|failure| to_error(&failure))?;
            answer.on_ready(|answer| settle(answer.map(NativeFinishedMemory::from)));
            Ok(())
        })
    }

    #[napi(ts_return_type = "Promise<NativeDigest>")]
    pub fn serve_post_copy<'env>(&self, env: &'env Env) -> Result<Object<'env>> {
        let session = self.session()?;
        promise::<NativeDigest>(env, |settle| {
            let to_digest = |digest| NativeDigest { digest: digest_hex(digest) };
            session.serve_post_copy().on_ready(move |answer| settle(answer.map(to_digest)));
            Ok(())
        })
    }

    #[napi(ts_return_type = "Promise<NativeChecked>")]
    pub fn check_image<'env>(&self, env: &'env Env) -> Result<Object<'env>> {
        let session = self.session()?;
        promise::<NativeChecked>(env, |settle| {
            session.check_image().on_ready(|answer| settle(answer.map(NativeChecked::from)));
            Ok(())
        })
    }

    /// As in sessions.ts.
    #[napi(ts_return_type = "Promise<void>")]
    pub fn check_disks<'env>(
        &self,
        env: &'env Env,
        images: Vec<NativeDiskEndpoint>,
    ) -> Result<Object<'env>> {
        let session = self.session()?;
        promise::<()>(env, |settle| {
            let images = images.into_iter().map(Into::into).collect();
            session.check_disks(images).on_ready(|answer| settle(answer.map(drop)));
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

    #[napi]
    pub fn set_bandwidth(&self, bytes_per_second: f64) -> Result<()> {
        self.session()?.set_bandwidth(whole(bytes_per_second, "bandwidthBytesPerSecond")?);
        Ok(())
    }

    #[napi]
    pub fn set_share(&self, percent: f64) -> Result<()> {
        if !(1.0..100.0).contains(&percent) {
            return Err(invalid("sharePercent must be 1 to 99"));
        }
        self.session()?.set_share(percent / 100.0);
        Ok(())
    }

    #[napi]
    pub fn set_disks_free(&self, free: bool) -> Result<()> {
        self.session()?.set_disks_free(free);
        Ok(())
    }

    #[napi]
    pub fn set_downtime_budget(&self, budget_ms: f64) -> Result<()> {
        self.session()?.set_downtime_budget(millis(budget_ms, "downtimeBudgetMs")?);
        Ok(())
    }

    /// Moves the deadline to `remainingMs` from now, or from the start of pre-copy if that is still
    /// to come.
    #[napi]
    pub fn set_deadline(&self, remaining_ms: f64) -> Result<()> {
        self.session()?.set_deadline(millis(remaining_ms, "remainingMs")?);
        Ok(())
    }

    /// `auto` or a codec name; every target supports `none`.
    #[napi]
    pub fn set_encoding(&self, encoding: String) -> Result<()> {
        let fixed = || Codec::from_name(&encoding).map(Encoding::Always);
        let wanted = if encoding == "auto" { Some(Encoding::Auto) } else { fixed() };
        self.session()?.set_encoding(wanted.ok_or_else(|| invalid("there is no such codec"))?);
        Ok(())
    }

    #[napi]
    pub fn set_paused(&self, paused: bool) -> Result<()> {
        self.session()?.set_paused(paused);
        Ok(())
    }

    #[napi]
    pub fn post_copy_now(&self) -> Result<()> {
        self.session()?.post_copy_now().map_err(|failure| to_error(&failure))
    }

    #[napi]
    pub fn snapshot(&self) -> Result<NativeSourceSnapshot> {
        Ok(self.session()?.snapshot().into())
    }

    /// Cuts every lane as a broken link would; for tests.
    #[napi]
    pub fn cut_lanes(&self) -> Result<()> {
        self.session()?.cut_lanes();
        Ok(())
    }

    /// Resolves when tracking is off; `snapshot` still works afterwards.
    #[napi(ts_return_type = "Promise<void>")]
    pub fn abort<'env>(&self, env: &'env Env) -> Result<Object<'env>> {
        let session = self.session()?;
        promise::<()>(env, |settle| {
            session.end(move || settle(Ok::<(), Failure>(())));
            Ok(())
        })
    }

    /// As abort, and the handle is closed at once. Repeating it resolves.
    #[napi(ts_return_type = "Promise<void>")]
    pub fn close<'env>(&self, env: &'env Env) -> Result<Object<'env>> {
        let session = self.session.lock().unwrap_or_else(PoisonError::into_inner).take();
        promise::<()>(env, |settle| {
            match session {
                Some(session) => session.end(move || settle(Ok(()))),
                None => settle(Ok(())),
            }
            Ok(())
        })
    }
}

fn to_options(options: NativeSourceOptions, link: Arc<SwitchedLink>) -> Result<SourceOptions> {
    let socket_uid = options.socket_uid.map(|uid| small(uid, "socketUid")).transpose()?;
    Ok(SourceOptions {
        migration: options.migration,
        epoch: whole(options.epoch, "epoch")?,
        link,
        lane_count: small(options.lane_count, "laneCount")?,
        memory_path: PathBuf::from(options.memory_path),
        memory_bytes: whole(options.memory_bytes, "memoryBytes")?,
        vmm_pid: small(options.vmm_pid, "vmmPid")?,
        device_state_socket: PathBuf::from(options.device_state_socket),
        base_images: options.base_images.into_iter().map(|path| path.map(Into::into)).collect(),
        disk_sockets: options.disk_sockets.into_iter().map(PathBuf::from).collect(),
        socket_uid,
        bandwidth_bytes_per_second: whole(
            options.bandwidth_bytes_per_second,
            "bandwidthBytesPerSecond",
        )?,
        downtime_budget_ms: millis(options.downtime_budget_ms, "downtimeBudgetMs")?,
        post_copy: options.post_copy,
        balloon: options.balloon,
        deadline_ms: millis(options.deadline_ms, "deadlineMs")?,
        offers_pages: options.offers_pages,
        rdma: providers(options.rdma)?,
        verification: verification_mode(&options.exactness)?,
        path_mode: options.path_mode.map(|name| path_mode(&name)).transpose()?,
        injected: injected_faults(options.planted)?,
    })
}

fn path_mode(name: &str) -> Result<PathMode> {
    PathMode::from_name(name).ok_or_else(|| invalid("unknown path mode"))
}
