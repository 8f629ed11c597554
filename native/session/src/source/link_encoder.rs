//! Chooses how the bytes of one lane are encoded, by what the lane measures of its link.

use std::time::{Duration, Instant};

use novacron_core::PAGE_BYTES;
use novacron_core::coding::Coding;
use novacron_delta::{Choice, Codec, Encoder, Prefix, Reason, Sent};
use novacron_transport::{LaneWriter, PathCounters};

use crate::image_check::thread_cpu_time;

/// Codecs are tried on a part of a batch, if it has so many pages: fewer say nothing.
const TRIAL_PAGES_MIN: usize = 32;
const TRIAL_PART: usize = 4;

/// The kernel counts a link's busy time in steps of 4 ms.
const LINK_LOOK_MIN: Duration = Duration::from_millis(40);
/// A link that has something to carry for less of the time is not what a lane waits for.
const BUSY_PART_MIN: f64 = 0.8;
/// A lane that waits so much of its time for a limit would be sooner over with shorter pages.
const LIMITED_PART_MIN: f64 = 0.1;
/// A path on which packets wait this long is full, whatever else the kernel says: it blames the
/// peer whenever all of a connection's window lies in the path's queue.
const QUEUED_MIN: Duration = Duration::from_millis(5);

/// A link that has been busy is called free after a third of that time, and after this at most: a
/// codec that falls behind for a moment is no reason to send pages as they are.
const TRUST_PART: u32 = 3;
const TRUST_MAX: Duration = Duration::from_secs(1);

/// What a source may do to its pages, and to what its disks' mirrors write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Encoding {
    /// They go as they are: what every target understands.
    #[default]
    Off,
    /// Whatever is soonest over.
    Auto,
    Always(Codec),
}

/// Whether the link is what a lane waits for. The lane itself can't tell: it waits just so for a
/// target, or for cores, that have no time for what has come, and shorter pages would only cost
/// those more.
struct LinkLook {
    began: Instant,
    /// Counter of the link's busy time as it was then.
    busy: Option<Duration>,
    /// How long the lane has waited for a limit that it was given since.
    limited: Duration,
    /// At the last look it would have carried more than it was given.
    is_free: bool,
    /// How long it may yet look free without being called so.
    trust: Duration,
}

impl LinkLook {
    fn new(busy: Option<Duration>) -> Self {
        let (limited, trust) = (Duration::ZERO, Duration::ZERO);
        Self { began: Instant::now(), busy, limited, is_free: false, trust }
    }

    fn restart(&mut self, busy: Option<Duration>) {
        (self.began, self.busy, self.limited) = (Instant::now(), busy, Duration::ZERO);
    }

    /// Looks again if it is time, and says whether it was.
    fn renew(&mut self, link: LinkCounters) -> bool {
        let (took, busy) = (self.began.elapsed(), link.link_was_busy);
        if took < LINK_LOOK_MIN {
            return false;
        }
        let is_busy = busy.zip(self.busy).is_none_or(|(now, before)| {
            now.saturating_sub(before) >= took.mul_f64(BUSY_PART_MIN)
        });
        let is_limited = self.limited >= took.mul_f64(LIMITED_PART_MIN);
        self.trust = if is_busy || is_limited || link.queued >= QUEUED_MIN {
            (self.trust + took / TRUST_PART).min(TRUST_MAX)
        } else {
            self.trust.saturating_sub(took)
        };
        self.is_free = self.trust.is_zero();
        self.restart(busy);
        true
    }
}

/// What is known of a lane's link, since the lane began.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LinkCounters {
    /// How long writes have waited for room.
    pub(crate) waited: Duration,
    /// How long the link has had something to carry; `None` where nobody knows.
    pub(crate) link_was_busy: Option<Duration>,
    /// Bytes that the target has applied.
    pub(crate) carried: u64,
    /// How long packets have lately waited on the path.
    pub(crate) queued: Duration,
}

impl LinkCounters {
    pub(crate) fn of(writer: &LaneWriter, path: Option<PathCounters>, carried: u64) -> Self {
        let PathCounters { round_trip, shortest_round_trip, .. } = path.unwrap_or_default();
        let queued = round_trip.saturating_sub(shortest_round_trip);
        Self { waited: writer.waited(), link_was_busy: writer.link_was_busy(), carried, queued }
    }
}

/// The choice of one lane, and what it goes by.
pub(crate) struct LinkEncoder {
    choice: Choice,
    encoder: Encoder,
    /// For the next batch alone.
    pub(super) prefix: Prefix,
    /// Of the last batch.
    codec: Codec,
    /// The choice decides, and learns from what it did.
    is_choosing: bool,
    /// Since `began`.
    sent: Sent,
    began: Instant,
    /// Counters as they were then.
    before: LinkCounters,
    look: LinkLook,
}

impl Default for LinkEncoder {
    fn default() -> Self {
        Self {
            choice: Choice::default(),
            encoder: Encoder::default(),
            prefix: Prefix::default(),
            codec: Codec::None,
            is_choosing: false,
            sent: Sent::default(),
            began: Instant::now(),
            before: LinkCounters::default(),
            look: LinkLook::new(None),
        }
    }
}

impl LinkEncoder {
    /// The lane had nothing to do until now.
    pub(crate) fn begin(&mut self, link: LinkCounters) {
        self.choice.begin();
        self.look.restart(link.link_was_busy);
        self.restart(link);
    }

    fn restart(&mut self, link: LinkCounters) {
        self.before = link;
        self.sent = Sent::default();
        self.began = Instant::now();
    }

    /// Whether what is sent now is better gathered than written at once: short frames are, unless
    /// the link is kept waiting for them.
    pub(crate) fn gathers(&self) -> bool {
        self.codec == Codec::None
    }

    /// Whether the link has carried less than this for some looks in a row.
    pub(crate) fn is_slower_than(&self, bytes_per_second: f64) -> bool {
        let rate = self.choice.link_bytes_per_second();
        self.look.trust > LINK_LOOK_MIN && rate.is_some_and(|rate| rate < bytes_per_second)
    }

    /// Waits for room that the link has not left yet.
    pub(crate) fn waiting<T>(&mut self, wait: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let outcome = wait();
        self.has_waited(began.elapsed());
        outcome
    }

    /// Waits for a limit that the lane was given: as good as a link that is no faster.
    pub(crate) fn limited<T>(&mut self, wait: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let outcome = self.waiting(wait);
        self.look.limited += began.elapsed();
        outcome
    }

    /// The lane has waited so long, for the link as far as that was busy.
    pub(crate) fn has_waited(&mut self, time: Duration) {
        self.sent.wait_nanos += time.as_nanos() as u64;
    }

    /// How to encode these bytes, and why; codecs may be tried on some of them.
    pub(crate) fn choose(
        &mut self,
        wanted: Encoding,
        range: (Codec, Codec),
        bytes: &[u8],
        tries: bool,
    ) -> (Codec, Reason) {
        self.prefix.clear();
        let (codec, reason) = match wanted {
            Encoding::Off => (Codec::None, Reason::Fixed),
            Encoding::Always(codec) => (codec, Reason::Fixed),
            Encoding::Auto => {
                self.choice.keep_within(range);
                if tries {
                    self.run_trials(bytes);
                }
                (self.choice.codec(), self.choice.reason())
            }
        };
        if codec != self.codec {
            // What the one before has gathered would be taken for this one's.
            self.sent = Sent::default();
            self.began = Instant::now();
        }
        (self.codec, self.is_choosing) = (codec, wanted == Encoding::Auto);
        // The heaviest take milliseconds for any batch, and a guest may be waiting for this one.
        let is_hurried = self.is_choosing && (!tries || bytes.len() < TRIAL_PAGES_MIN * PAGE_BYTES);
        (if is_hurried { codec.min(Codec::Zstd3Long) } else { codec }, reason)
    }

    /// The bytes encoded; `None` where they stay as they are.
    pub(crate) fn encode(&mut self, codec: Codec, bytes: &[u8]) -> Option<(Coding, &[u8])> {
        self.encoder.encode_after(&self.prefix, codec, bytes)
    }

    /// So many bytes have become so many on the link.
    pub(crate) fn encoded(&mut self, took: Duration, plain_bytes: usize, wire_bytes: usize) {
        self.sent.encode_nanos += took.as_nanos() as u64;
        self.sent.page_bytes += plain_bytes as u64;
        self.sent.wire_bytes += wire_bytes as u64;
    }

    /// Everything that was encoded is handed to the link.
    pub(crate) fn written(&mut self, link: LinkCounters) {
        let since = |now: Duration, before| now.saturating_sub(before).as_nanos() as u64;
        self.sent.wait_nanos += since(link.waited, self.before.waited);
        self.sent.applied_bytes = link.carried.saturating_sub(self.before.carried);
        self.sent.total_nanos = self.began.elapsed().as_nanos() as u64;
        let is_new = self.look.renew(link);
        let is_free = self.look.is_free && self.choice.reason() != Reason::Measuring;
        if self.is_choosing && !is_free {
            self.choice.sent(&self.sent);
        } else if self.is_choosing && is_new {
            self.choice.leave_alone();
        }
        self.restart(link);
    }

    /// Tries codecs on some of the bytes; none of that counts as sending.
    fn run_trials(&mut self, bytes: &[u8]) {
        let count = bytes.len() / PAGE_BYTES;
        if count < TRIAL_PAGES_MIN {
            return;
        }
        let sample = &bytes[..count / TRIAL_PART * PAGE_BYTES];
        while let Some(codec) = self.choice.trial() {
            let (began, worked) = (Instant::now(), thread_cpu_time());
            let encoded = self.encoder.encode(codec, sample).map_or(sample.len(), <[u8]>::len);
            // One wait for a core would rule out all heavier codecs for seconds.
            let took = thread_cpu_time().saturating_sub(worked);
            self.choice.tried(codec, sample.len() as u64, encoded as u64, took.as_nanos() as u64);
            self.began += began.elapsed();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_with_a_queue_is_not_free_although_the_kernel_blames_the_peer() {
        for (queued_ms, is_free) in [(0, true), (40, false)] {
            let (link_was_busy, queued) = (Some(Duration::ZERO), Duration::from_millis(queued_ms));
            let mut look = LinkLook::new(link_was_busy);
            std::thread::sleep(LINK_LOOK_MIN);
            assert!(look.renew(LinkCounters { link_was_busy, queued, ..LinkCounters::default() }));
            assert_eq!(look.is_free, is_free);
        }
    }
}
