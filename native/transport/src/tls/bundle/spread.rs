//! Tunes all bundles of one connector to the same setting, because they share a link.

use super::outbox::{Outbox, start};
use super::tuner::{Sample, Start, Tuner};
use super::{Framing, lock};
use crate::PathKind;
use crate::tls::congestion::Control;
use novacron_core::path_mode::{PathMode, Rules};
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::{Duration, Instant};

const POLL_EVERY: Duration = Duration::from_millis(200);
/// Connections that are opened at one look: half of what a listener takes at once.
const JOINS_MAX: usize = 64;
/// For lanes that begin with all connections that they may have, whether those are needed or not.
const CAUTIOUS_RULES: Rules = PathMode::Internet.rules();

/// A connector's registry of its bundles.
#[derive(Debug, Default)]
pub(in crate::tls) struct Spread(Mutex<Watched>);

#[derive(Debug, Default)]
struct Watched {
    lanes: Vec<Weak<Outbox>>,
    rules: Option<Rules>,
    /// A thread looks after them.
    has_thread: bool,
}

impl Watched {
    fn forget_closed(&mut self) {
        self.lanes.retain(|lane| lane.upgrade().is_some_and(|lane| lane.is_open()));
    }
}

impl Spread {
    /// A lane whose path is not known to need more keeps its one connection until `follow`.
    pub(super) fn add(self: &Arc<Self>, outbox: &Arc<Outbox>) {
        let mut watched = lock(&self.0);
        watched.forget_closed();
        watched.lanes.push(Arc::downgrade(outbox));
        if outbox.framing == Framing::Always {
            self.begin_watch(&mut watched);
        }
    }

    /// Lets the lanes find their setting within these rules.
    pub(super) fn follow(self: &Arc<Self>, rules: Rules) {
        let mut watched = lock(&self.0);
        watched.rules = Some(rules);
        self.begin_watch(&mut watched);
    }

    /// Without a thread the lanes stay as they are.
    fn begin_watch(self: &Arc<Self>, watched: &mut Watched) {
        if !watched.has_thread && !watched.lanes.is_empty() {
            let spread = Arc::clone(self);
            watched.has_thread = start("lane-tuner", move || spread.watch()).is_ok();
        }
    }

    /// Those that still send; `None` ends the watch when there are none.
    fn lanes(&self) -> Option<Vec<Arc<Outbox>>> {
        let mut watched = lock(&self.0);
        watched.forget_closed();
        watched.has_thread = !watched.lanes.is_empty();
        watched.has_thread.then(|| watched.lanes.iter().filter_map(Weak::upgrade).collect())
    }

    fn watch(&self) {
        let (began, mut tuner) = (Instant::now(), Tuner::new(Start::Narrow));
        let mut sample = Sample::default();
        while let Some(mut lanes) = self.lanes() {
            let is_wide = lanes.iter().any(|lane| lane.framing == Framing::Always);
            let start = if is_wide { Start::Wide } else { Start::Narrow };
            if tuner.start != start {
                tuner = Tuner::new(start);
            }
            let rules = lock(&self.0).rules.filter(|_| !is_wide).unwrap_or(CAUTIOUS_RULES);
            let progress: Vec<_> = lanes.iter().map(|lane| lane.sample(POLL_EVERY)).collect();
            // One that never has more to send than one connection takes needs no others.
            lanes.retain(|lane| lane.has_waited());
            let part_of = |all: usize| (all / lanes.len().max(1)).max(1);
            sample.at = began.elapsed();
            sample.arrived_bytes += progress.iter().map(|lane| lane.arrived_bytes).sum::<u64>();
            sample.is_waiting = progress.iter().any(|lane| lane.is_waiting);
            sample.has_queue = progress.iter().any(|lane| lane.is_waiting && lane.has_queue);
            sample.round_trip =
                progress.iter().map(|lane| lane.round_trip).max().unwrap_or_default();
            sample.width_max = part_of(rules.connections_max);
            sample.may_swap = !rules.by_rate && lanes.iter().all(|lane| lane.control.is_some());
            tuner.observe(sample);
            for lane in &lanes {
                if !lane.set_width(tuner.width(sample.width_max), part_of(JOINS_MAX)) {
                    tuner.settle_from(sample.at);
                }
                let faster = choose_control(lane, tuner.is_swapped(), rules);
                lane.set_finding(tuner.finding().or(faster));
            }
            drop(lanes);
            thread::sleep(POLL_EVERY);
        }
    }
}

/// Sets the congestion control of a lane; answers it if it was measured to be the faster one.
fn choose_control(lane: &Outbox, is_swapped: bool, rules: Rules) -> Option<PathKind> {
    let (control, finding) = match lane.control? {
        _ if rules.by_rate => (Control::Bbr, None),
        first if !is_swapped => (first, None),
        Control::Bbr => (Control::Cubic, Some(PathKind::FasterWithCubic)),
        Control::Cubic => (Control::Bbr, Some(PathKind::FasterWithBbr)),
    };
    if lane.set_control(control) { finding } else { None }
}
