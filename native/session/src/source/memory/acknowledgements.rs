//! Receives the target's acknowledgements of a memory lane, on a separate thread.

use novacron_core::frame::Frame;

use crate::failure::{Failure, FailureCode};
use crate::link::frames::FrameReader;
use crate::source::Shared;
use crate::source::memory::flight::Flight;

/// Takes the target's acknowledgements until the lane ends.
pub(crate) fn receive(shared: &Shared, flight: &Flight, mut frames: FrameReader) {
    frames.wait_for_ever();
    loop {
        match frames.next() {
            Ok((applied, Frame::Applied)) => {
                flight.applied(applied, |sent| shared.note_applied(sent));
            }
            Ok((_, Frame::Refused { .. })) if shared.target_runs() => break,
            Ok((_, Frame::Refused { reason })) => {
                shared.fail(shared.refusal(reason));
                break;
            }
            Ok(_) => {
                let detail = "an unexpected frame came back";
                shared.fail(Failure::new(FailureCode::LinkRefused, detail));
                break;
            }
            Err(_) => break,
        }
    }
    flight.set_broken();
    shared.orders.poke();
}
