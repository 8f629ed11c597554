//! Maps a post-copy guest's present pages before their first access. While pages are missing the
//! kernel maps none by itself and each first access waits for this process, which would stall a
//! guest that has just started.
//!
//! It never allocates a page: holes stay holes and missing pages are left alone. It runs only in
//! post-copy: in a pre-copy it added more downtime (6 ms on two cores) than it saved the guest.

use novacron_core::CHUNK_PAGES;

use crate::failure::Failure;
use crate::memory::page_bits::PageBits;
use crate::target::Shared;
use crate::target::faults::{Active, faults_are_on, marks_of_held};

/// Maps every present page, until fault handling ends. Pages that it fails to map are mapped on
/// their first fault.
pub(crate) fn run(shared: &Shared, active: &Active) -> Result<(), Failure> {
    let marks = marks_of_held(shared);
    let data = PageBits::new(shared.memory.length());
    data.insert_data(&shared.memory)?;
    for chunk in 0..shared.missing.chunks() {
        let held = data.get(chunk).difference(&shared.missing.get(chunk));
        for (first, count) in held.runs() {
            if !faults_are_on(shared) {
                return Ok(());
            }
            let first = (chunk * CHUNK_PAGES + first) as u64;
            for (_, address, length) in active.mapping.spans(first, count as u64) {
                active.userfault.map_present(address, length, marks)?;
            }
        }
    }
    Ok(())
}
