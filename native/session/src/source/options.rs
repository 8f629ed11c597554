//! Configuration of a source session.

use std::path::PathBuf;
use std::sync::Arc;

use novacron_core::path_mode::PathMode;
use novacron_core::{LANE_COUNT_MAX, MEMORY_BYTES_MAX, PAGE_BYTES};
use novacron_fabric::Provider;
use novacron_transport::Link;

use crate::failure::{Failure, FailureCode};
use crate::injected_faults::InjectedFaults;
use crate::memory::verification::VerificationMode;

/// Parameters of one migration attempt at the source.
#[derive(Clone)]
pub struct SourceOptions {
    pub migration: String,
    pub epoch: u64,
    pub link: Arc<dyn Link>,
    pub lane_count: u16,
    pub memory_path: PathBuf,
    pub memory_bytes: u64,
    pub vmm_pid: i32,
    pub device_state_socket: PathBuf,
    pub disk_sockets: Vec<PathBuf>,
    /// Each disk's base image, if this host has it.
    pub base_images: Vec<Option<PathBuf>>,
    /// Owner of the sockets; `None` leaves them to this process.
    pub socket_uid: Option<u32>,
    /// 0 = no limit.
    pub bandwidth_bytes_per_second: u64,
    pub downtime_budget_ms: f64,
    pub post_copy: bool,
    /// Pages may become holes without being written: they are looked for in the last pass.
    pub balloon: bool,
    pub deadline_ms: f64,
    /// Offer pages for deduplication against other VMs' memory at the target.
    pub offers_pages: bool,
    /// Send first-round pages by RDMA, over the first of these network types that both hosts have
    /// and the target allows. NOT encrypted.
    pub rdma: Option<&'static [Provider]>,
    pub verification: VerificationMode,
    /// Fixed path mode; `None` selects it by measurement.
    pub path_mode: Option<PathMode>,
    /// Empty except in tests.
    pub injected: InjectedFaults,
}

impl SourceOptions {
    /// Validates the options.
    pub(super) fn check(&self) -> Result<(), Failure> {
        let invalid = |what: &str| Err(Failure::new(FailureCode::InputInvalid, what));
        if !(1..=LANE_COUNT_MAX).contains(&self.lane_count) {
            return invalid("the number of lanes is out of range");
        }
        let bytes = self.memory_bytes;
        if bytes == 0 || bytes > MEMORY_BYTES_MAX || !bytes.is_multiple_of(PAGE_BYTES as u64) {
            return invalid("the memory size is out of range");
        }
        if self.migration.is_empty()
            || self.migration.len() > novacron_core::hello::MIGRATION_BYTES_MAX
            || self.disk_sockets.len() > usize::from(novacron_core::hello::DISK_COUNT_MAX)
        {
            return invalid("the migration id or the number of disks is out of range");
        }
        self.injected.check_available()
    }
}
