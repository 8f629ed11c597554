//! Arguments and results of memory and disk verification.

use napi::Result;
use napi_derive::napi;
use novacron_session::{
    Checked, CheckedMemory, ComparedDisks, InjectedFaults, MARK_BYTES, Repair, RepairBlock, Skipped,
    VerificationMode,
};

use crate::convert::{invalid, whole};

/// Result of verifying one image; see runners/data-plane/sessions.ts.
#[napi(object, use_nullable = true)]
pub struct NativeChecked {
    pub page_count: f64,
    pub wrong_page_count: f64,
    pub wall_ms: f64,
    pub cpu_ms: f64,
}

#[napi(object, use_nullable = true)]
pub struct NativeCheckedMemory {
    pub source: NativeChecked,
    pub target: NativeChecked,
    pub written_page_count: f64,
    pub wrong_page_count: f64,
}

#[napi(object, use_nullable = true)]
pub struct NativeRepair {
    pub repaired_page_count: f64,
    pub written_page_count: f64,
}

/// Result of verifying all disks, both sides together.
#[napi(object, use_nullable = true)]
pub struct NativeComparedDisks {
    pub block_count: f64,
    pub differing_block_count: f64,
    pub wall_ms: f64,
    pub cpu_ms: f64,
}

/// A file with the correct content of a block that needs repair.
#[napi(object, use_nullable = true)]
pub struct NativeRightBlock {
    pub disk: f64,
    pub offset: f64,
    pub path: String,
}

/// An injected fault, for tests. Needs a build with the Cargo feature `fault-injection`.
#[napi(object, use_nullable = true)]
pub struct NativePlanted {
    /// read, skipped, received, decoded, stored or block.
    pub fault: String,
    /// Page number for read, decoded and stored; block number for block.
    pub page: Option<f64>,
    /// For skipped: 16 bytes in hex that every skipped page contains.
    pub mark: Option<String>,
}

impl From<Checked> for NativeChecked {
    fn from(checked: Checked) -> Self {
        Self {
            page_count: checked.pages as f64,
            wrong_page_count: checked.wrong as f64,
            wall_ms: checked.wall_micros as f64 / 1e3,
            cpu_ms: checked.cpu_micros as f64 / 1e3,
        }
    }
}

impl From<CheckedMemory> for NativeCheckedMemory {
    fn from(checked: CheckedMemory) -> Self {
        Self {
            source: checked.source.into(),
            target: checked.target.into(),
            written_page_count: checked.written_pages as f64,
            wrong_page_count: checked.wrong_pages as f64,
        }
    }
}

impl From<ComparedDisks> for NativeComparedDisks {
    fn from(ComparedDisks { source, target }: ComparedDisks) -> Self {
        Self {
            block_count: target.pages as f64,
            differing_block_count: target.wrong as f64,
            wall_ms: source.wall_micros.max(target.wall_micros) as f64 / 1e3,
            cpu_ms: (source.cpu_micros as f64 + target.cpu_micros as f64) / 1e3,
        }
    }
}

impl From<RepairBlock> for NativeRightBlock {
    fn from(block: RepairBlock) -> Self {
        Self {
            disk: block.disk as f64,
            offset: block.offset as f64,
            path: block.path.display().to_string(),
        }
    }
}

impl From<Repair> for NativeRepair {
    fn from(repair: Repair) -> Self {
        Self {
            repaired_page_count: repair.repaired_pages as f64,
            written_page_count: repair.written_pages as f64,
        }
    }
}

pub(crate) fn verification_mode(text: &str) -> Result<VerificationMode> {
    match text {
        "before-resume" => Ok(VerificationMode::BeforeResume),
        "after-resume" => Ok(VerificationMode::AfterResume),
        "off" => Ok(VerificationMode::Off),
        _ => Err(invalid("exactness must be before-resume, after-resume or off")),
    }
}

pub(crate) fn injected_faults(planted: Option<NativePlanted>) -> Result<InjectedFaults> {
    let Some(planted) = planted else { return Ok(InjectedFaults::default()) };
    let none = InjectedFaults::default();
    let page = planted.page.map(|page| whole(page, "page")).transpose()?;
    Ok(match planted.fault.as_str() {
        "read" => InjectedFaults { read: page, ..none },
        "received" => InjectedFaults { received: true, ..none },
        "decoded" => InjectedFaults { decoded: page, ..none },
        "block" => InjectedFaults { block: page, ..none },
        "stored" => InjectedFaults { stored: page, ..none },
        "skipped" => InjectedFaults { skipped: Some(skipped(page, planted.mark)?), ..none },
        _ => return Err(invalid("unknown injected fault")),
    })
}

fn skipped(page: Option<u64>, mark: Option<String>) -> Result<Skipped> {
    let Some(mark) = mark else {
        return page.map(Skipped::Page).ok_or_else(|| invalid("skipped needs a page or a mark"));
    };
    let number = u128::from_str_radix(&mark, 16).ok().filter(|_| mark.len() == MARK_BYTES * 2);
    number.map(|number| Skipped::Marked(number.to_be_bytes()))
        .ok_or_else(|| invalid("the mark must be 16 bytes in hex"))
}
