//! Chooses a lane's codec from the lane's measurements of its link.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use novacron_core::PAGE_BYTES;
use novacron_core::coding::Coding;
use novacron_delta::{Choice, Codec, Encoder, Prefix, Reason, Sent};
use novacron_transport::{LaneWriter, PathCounters};

use crate::completion::lock;
use crate::memory::verification::thread_cpu_time;

/// Codecs are tried on a part of a batch, if it has so many pages: fewer say nothing.
const TRIAL_PAGES_MIN: usize = 32;
const TRIAL_PART: usize = 4;

/// The kernel counts a link's busy time in steps of 4 ms.
const LINK_SAMPLE_MIN: Duration = Duration::from_millis(40);
/// A link that has something to carry for less of the time is not what a lane waits for.
const BUSY_PART_MIN: f64 = 0.8;
/// A lane that waits so much of its time for a limit would be sooner over with shorter pages.
const LIMITED_PART_MIN: f64 = 0.1;

/// A link that has been busy is called free after a third of that time, and after this at most: a
/// codec that falls behind for a moment is no reason to send pages as they are.
const TRUST_PART: u32 = 3;
const TRUST_MAX: Duration = Duration::from_secs(1);

/// Compression setting for a source's pages and disk mirror data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Encoding {
    /// No compression, which every target supports.
    #[default]
    Off,
    /// The codec that transfers fastest.
    Auto,
    Always(Codec),
}

/// Whether the link is what a lane waits for. The lane itself can't tell: it waits just so for a
/// target, or for cores, that have no time for what has come, and shorter pages would only cost
/// those more.
struct LinkSample {
    began: Instant,
    /// Counter of the link's busy time as it was then.
    busy: Option<Duration>,
    /// How long the lane has waited for a limit that it was given since.
    limited: Duration,
    /// How long it may yet look free without being called so.
    trust: Duration,
}

impl LinkSample {
    fn new(busy: Option<Duration>) -> Self {
        let (limited, trust) = (Duration::ZERO, Duration::ZERO);
        Self { began: Instant::now(), busy, limited, trust }
    }

    /// Whether it would carry more than it is given, as far as anybody knows.
    fn is_free(&self) -> bool {
        self.trust.is_zero()
    }

    fn restart(&mut self, busy: Option<Duration>) {
        (self.began, self.busy, self.limited) = (Instant::now(), busy, Duration::ZERO);
    }

    /// Looks again if it is time.
    fn renew(&mut self, link: LinkCounters) {
        let (took, busy) = (self.began.elapsed(), link.link_was_busy);
        if took < LINK_SAMPLE_MIN {
            return;
        }
        let is_busy = busy.zip(self.busy).is_none_or(|(now, before)| {
            now.saturating_sub(before) >= took.mul_f64(BUSY_PART_MIN)
        });
        let is_limited = self.limited >= took.mul_f64(LIMITED_PART_MIN);
        self.trust = if is_busy || is_limited {
            (self.trust + took / TRUST_PART).min(TRUST_MAX)
        } else {
            self.trust.saturating_sub(took)
        };
        self.restart(busy);
    }
}

/// Link counters of a lane, since it was opened.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LinkCounters {
    /// How long writes have waited for room.
    pub(crate) waited: Duration,
    /// Time during which the link had data to carry; `None` if unknown.
    pub(crate) link_was_busy: Option<Duration>,
    /// Bytes that the target has applied.
    pub(crate) carried: u64,
    /// Bytes queued and not yet sent.
    pub(crate) unsent: u64,
}

impl LinkCounters {
    pub(crate) fn of(writer: &LaneWriter, path: Option<PathCounters>, carried: u64) -> Self {
        let unsent = path.map_or(0, |path| path.unsent_bytes);
        Self { waited: writer.waited(), link_was_busy: writer.link_was_busy(), carried, unsent }
    }
}

/// One lane's share of the codec selection, with its measurements.
pub(crate) struct LinkEncoder {
    choice: Arc<Mutex<Choice>>,
    encoder: Encoder,
    /// For the next batch alone.
    pub(crate) prefix: Prefix,
    /// Of the last batch.
    codec: Codec,
    /// The choice decides, and learns from what it did.
    is_choosing: bool,
    /// Since `began`.
    sent: Sent,
    began: Instant,
    /// Counters as they were then.
    before: LinkCounters,
    look: LinkSample,
}

impl LinkEncoder {
    pub(crate) fn new(choice: Arc<Mutex<Choice>>) -> Self {
        Self {
            choice,
            encoder: Encoder::default(),
            prefix: Prefix::default(),
            codec: Codec::None,
            is_choosing: false,
            sent: Sent::default(),
            began: Instant::now(),
            before: LinkCounters::default(),
            look: LinkSample::new(None),
        }
    }

    /// Notes that the lane was idle until now.
    pub(crate) fn begin(&mut self, link: LinkCounters) {
        lock(&self.choice).begin();
        self.look.restart(link.link_was_busy);
        self.restart(link);
    }

    fn restart(&mut self, link: LinkCounters) {
        self.before = link;
        self.sent = Sent::default();
        self.began = Instant::now();
    }

    /// True if output should be batched rather than written at once: short frames are, unless the
    /// link would idle.
    pub(crate) fn gathers(&self) -> bool {
        self.codec == Codec::None
    }

    /// True if the link has carried less than this rate for several samples in a row.
    pub(crate) fn is_slower_than(&self, bytes_per_second: f64) -> bool {
        let rate = lock(&self.choice).link_bytes_per_second();
        self.look.trust > LINK_SAMPLE_MIN && rate.is_some_and(|rate| rate < bytes_per_second)
    }

    /// Runs a wait for room on the link, and counts its time.
    pub(crate) fn waiting<T>(&mut self, wait: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let outcome = wait();
        self.has_waited(began.elapsed());
        outcome
    }

    /// Runs a wait for a configured limit, which counts as a link of that speed.
    pub(crate) fn limited<T>(&mut self, wait: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let outcome = self.waiting(wait);
        self.look.limited += began.elapsed();
        outcome
    }

    /// Records a wait, attributed to the link as far as that was busy.
    pub(crate) fn has_waited(&mut self, time: Duration) {
        self.sent.wait_nanos += time.as_nanos() as u64;
    }

    /// Returns the codec for these bytes and the reason; may try codecs on some of them.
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
                let shared = self.choice.clone();
                let mut choice = lock(&shared);
                choice.keep_within(range);
                // A guest may be waiting for a short batch, too.
                if tries && bytes.len() >= TRIAL_PAGES_MIN * PAGE_BYTES {
                    self.run_trials(&mut choice, bytes);
                    (choice.codec(), choice.reason())
                } else {
                    (choice.codec().min(Codec::QUICK_MAX), choice.reason())
                }
            }
        };
        if codec != self.codec {
            // What the one before has gathered would be taken for this one's.
            self.sent = Sent::default();
            self.began = Instant::now();
        }
        (self.codec, self.is_choosing) = (codec, wanted == Encoding::Auto);
        (codec, reason)
    }

    /// Returns the encoded bytes; `None` if they are sent uncompressed.
    pub(crate) fn encode(&mut self, codec: Codec, bytes: &[u8]) -> Option<(Coding, &[u8])> {
        self.encoder.encode_after(&self.prefix, codec, bytes)
    }

    /// Records the plain and encoded size of a batch.
    pub(crate) fn encoded(&mut self, took: Duration, plain_bytes: usize, wire_bytes: usize) {
        self.sent.encode_nanos += took.as_nanos() as u64;
        self.sent.page_bytes += plain_bytes as u64;
        self.sent.wire_bytes += wire_bytes as u64;
    }

    /// Notes that all encoded data has been written to the link.
    pub(crate) fn written(&mut self, link: LinkCounters) {
        let since = |now: Duration, before| now.saturating_sub(before).as_nanos() as u64;
        self.sent.wait_nanos += since(link.waited, self.before.waited);
        self.sent.applied_bytes = link.carried.saturating_sub(self.before.carried);
        self.sent.total_nanos = self.began.elapsed().as_nanos() as u64;
        self.look.renew(link);
        let mut choice = lock(&self.choice);
        if self.is_choosing && choice.codec() == self.codec {
            let backlog_bytes = link.unsent.saturating_sub(self.sent.wire_bytes);
            choice.sent(&if self.look.is_free() {
                Sent { wait_nanos: 0, ..self.sent }
            } else {
                Sent { backlog_bytes, ..self.sent }
            });
        }
        drop(choice);
        self.restart(link);
    }

    /// Tries codecs on some of the bytes; none of that counts as sending.
    fn run_trials(&mut self, choice: &mut Choice, bytes: &[u8]) {
        let sample = &bytes[..bytes.len() / PAGE_BYTES / TRIAL_PART * PAGE_BYTES];
        while let Some(codec) = choice.trial() {
            let (began, worked) = (Instant::now(), thread_cpu_time());
            let encoded = self.encoder.encode(codec, sample).map_or(sample.len(), <[u8]>::len);
            // One wait for a core would rule out all heavier codecs for seconds.
            let took = thread_cpu_time().saturating_sub(worked);
            choice.tried(codec, sample.len() as u64, encoded as u64, took.as_nanos() as u64);
            self.began += began.elapsed();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Longer than any test, so that no result depends on how long a batch really took.
    const DAY: Duration = Duration::from_hours(24);
    static BATCH: [u8; 64 * PAGE_BYTES] = [7; 64 * PAGE_BYTES];

    /// Sends batches that all wait for room, while the link is busy for `busy` of each.
    fn after_waits(busy: Duration) -> ((Codec, Reason), Option<f64>) {
        let choice = Arc::new(Mutex::new(Choice::new(1)));
        let mut lane = LinkEncoder::new(choice.clone());
        let mut link = LinkCounters { link_was_busy: Some(Duration::ZERO), ..Default::default() };
        lane.begin(link);
        for _ in 0..8 {
            lane.choose(Encoding::Auto, (Codec::None, Codec::Brotli), &BATCH, false);
            lane.encoded(Duration::ZERO, BATCH.len(), BATCH.len());
            std::thread::sleep(LINK_SAMPLE_MIN);
            link.waited += DAY;
            link.carried += BATCH.len() as u64;
            link.link_was_busy = link.link_was_busy.map(|before| before + busy);
            lane.written(link);
        }
        let choice = lock(&choice);
        ((choice.codec(), choice.reason()), choice.link_bytes_per_second())
    }

    #[test]
    fn waits_beside_an_idle_link_do_not_start_compression() {
        assert_eq!(after_waits(Duration::ZERO), ((Codec::None, Reason::FastLink), None));
    }

    #[test]
    fn waits_for_a_busy_link_show_its_rate() {
        assert!(after_waits(DAY).1.is_some());
    }
}
