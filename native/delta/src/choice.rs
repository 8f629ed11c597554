//! Codec selection from the measurements of a link's recent batches.
//!
//! A lane reads, hashes and encodes a batch while the link still carries the previous one. A byte
//! of guest memory therefore costs the longer of two times: its CPU time, or the link time of its
//! encoded size. The codec with the lowest cost wins, the lightest among equals. Data queued for
//! the link is slack that the next batches may spend on the CPU. The link's rate is visible only
//! while it is the bottleneck; until then no codec is tried and the lightest allowed one is used.
//!
//! Lanes that share a link and cores choose together, as one average lane. Separate choices would
//! diverge: an uncompressed lane takes the link from the other, which then takes the cores from the
//! first.

use crate::{Codec, TRIED_MAX, Trial};

/// Measurements count for about so long: links and memory change within seconds.
const MEMORY_NANOS: f64 = 250e6;
/// What is known of the link weighs as much as so many bytes that arrive. The target answers a MiB
/// at a time: one answer in one short batch would look like a link many times as fast.
const KNOWN_BYTES: f64 = 3e6;
/// But as no more time than this: a new connection shows a small part of its rate at first.
const KNOWN_NANOS_MAX: f64 = 300e6;
/// Until it has carried so much, or for so long, the slowest codecs are not risked on it.
const OPENED_BYTES: f64 = 2e6;
const OPENED_NANOS: f64 = 1e9;
/// The time that the backlog takes on the link is spread over so many bytes of pages, or over those
/// that go while a codec is new.
const HORIZON_BYTES: f64 = 12e6;
/// The less of these two is kept in hand: pages and cores are uneven, and a connection that runs
/// dry loses its part of the link to others.
const RESERVE_NANOS: f64 = 100e6;
const RESERVE_BYTES: f64 = 1e6;
/// A lane that waits for less than this part of its time is not held up by the link.
const WAITING_PART_MIN: f64 = 0.03;
/// Before anything is known it takes more: new connections stumble.
const FIRST_WAITING_PART_MIN: f64 = 0.2;
/// A lane that finds a backlog for less than this part of its time is not held up by the link.
const BACKLOG_PART_MIN: f64 = 0.5;
/// A link that no longer holds the lane up is taken to be faster and faster, until something
/// lighter is tried on it. That takes as long as the lane has waited, times this: one late wake-up
/// is forgotten at once, and a link that was seen to be slow is not tried again and again.
const DOUBT_FACTOR: f64 = 4.0;
const DOUBT_NANOS_MIN: f64 = 1e6;
/// Most that counts of it: a link that has become much faster is found out in some seconds.
const WAITED_NANOS_MAX: f64 = 0.4e9;
/// Waits count so many times: it takes longer to make up for one than to cause it.
const WAITED_FACTOR: f64 = 8.0;
/// A shaped link may let so much pass at once, however slow it is.
const BURST_ALLOWED_BYTES: f64 = 256.0 * 1024.0;
/// Trying may take this part of the time.
const TRIAL_PART_MAX: f64 = 0.01;
/// Weight of the newest trial: on some pages the lightest codec does as well as any.
const TRIAL_WEIGHT: f64 = 0.15;
/// A link that is taken to be so many times as fast as what it is given is not known any more.
const FORGOTTEN_FACTOR: f64 = 8.0;
/// Another codec has to save this part of the time, or much more where the present one is new:
/// statistics that are as good as equal would make the choice flap.
const GAIN_PART_MIN: f64 = 0.04;
const EARLY_GAIN_PART_MIN: f64 = 0.4;
const NEW_NANOS: f64 = 150e6;
/// Time between two guesses that the link might carry something lighter.
const GUESS_EVERY_NANOS: f64 = 50e6;
/// While the lane waits a lighter one may take this much more and is still taken: CPU time is the
/// guests' as well.
const EASE_PART_MAX: f64 = 0.015;
/// A codec that takes less than this part of the time stays over pages that it can't shrink: it
/// costs little there, and the next ones that it can would go as they are until the next trial.
const CHEAP_PART_MAX: f64 = 0.25;
/// While the lane does not wait, the link's rate is a guess: a lighter one has to promise this.
const GUESSED_GAIN_PART_MIN: f64 = 0.1;
/// A codec is kept for so many batches, or so long, before it is judged.
const BATCHES_MIN: u32 = 3;
const JUDGED_AFTER_NANOS: f64 = 15e6;
/// Pages differ: only so many bytes of them say what the memory is like.
const SETTLED_BYTES: f64 = 8e6;
/// Pages of which more is left by every codec are called incompressible.
const SHRUNK_PART_MAX: f64 = 0.9;
/// No codec does better: keeps statistics finite.
const PART_MIN: f64 = 1e-4;
const NANOS_MIN: f64 = 1e-3;

/// So much of a burst says nothing about the link, unless it has to be waited for.
const BURST_BYTES: f64 = 4e6;

/// Reason why a codec is in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The codec was configured, or the peer supports no other.
    Fixed,
    /// The link's rate is not known yet.
    Measuring,
    /// The link carries pages faster than they could be encoded.
    FastLink,
    /// The link is slow enough for compression to save time.
    SlowLink,
    /// The link is slow, but these pages do not compress.
    Incompressible,
    /// No lighter codec is allowed, because of the path mode or because the target has most pages.
    Lightest,
}

impl Reason {
    /// Stable name for records and users.
    pub fn name(self) -> &'static str {
        match self {
            Self::Fixed => "fixed",
            Self::Measuring => "measuring",
            Self::FastLink => "fast-link",
            Self::SlowLink => "slow-link",
            Self::Incompressible => "incompressible",
            Self::Lightest => "lightest-allowed",
        }
    }
}

/// A lane's measurements of one batch; times in nanoseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Sent {
    /// Uncompressed size of the pages.
    pub page_bytes: u64,
    /// Bytes written to the link for them.
    pub wire_bytes: u64,
    /// Bytes of any batch that the target applied meanwhile. Accepted bytes alone would hide a slow
    /// link behind its buffers.
    pub applied_bytes: u64,
    /// Bytes of earlier batches still queued for the link.
    pub backlog_bytes: u64,
    pub encode_nanos: u64,
    /// Time spent waiting for the link, a limit or the target.
    pub wait_nanos: u64,
    /// Total time from reading the pages on, including waiting and encoding.
    pub total_nanos: u64,
}

impl Sent {
    /// What it adds to the average of so many lanes.
    fn part_of(&self, lanes: u64) -> Self {
        Self {
            page_bytes: self.page_bytes / lanes,
            wire_bytes: self.wire_bytes / lanes,
            applied_bytes: self.applied_bytes / lanes,
            backlog_bytes: self.backlog_bytes,
            encode_nanos: self.encode_nanos / lanes,
            wait_nanos: self.wait_nanos / lanes,
            total_nanos: self.total_nanos / lanes,
        }
    }

    fn backlog_nanos(&self) -> f64 {
        if self.backlog_bytes > 0 { self.total_nanos as f64 } else { 0.0 }
    }
}

/// Sums over the last batches, older ones with less weight.
#[derive(Clone, Copy, Debug, Default)]
struct Recent {
    page: f64,
    wire: f64,
    applied: f64,
    encode: f64,
    wait: f64,
    /// Time of the batches that found a backlog.
    backlog: f64,
    total: f64,
    /// `total` without the first batch of all: nothing could be applied before it was sent.
    applying: f64,
    batches: u32,
}

impl Recent {
    fn add(&mut self, sent: &Sent, is_first: bool) {
        let fade = (-(sent.total_nanos as f64) / MEMORY_NANOS).exp();
        self.page = self.page * fade + sent.page_bytes as f64;
        self.wire = self.wire * fade + sent.wire_bytes as f64;
        self.applied = self.applied * fade + sent.applied_bytes as f64;
        self.encode = self.encode * fade + sent.encode_nanos as f64;
        self.wait = self.wait * fade + sent.wait_nanos as f64;
        self.backlog = self.backlog * fade + sent.backlog_nanos();
        self.total = self.total * fade + sent.total_nanos as f64;
        self.applying *= fade;
        if !is_first {
            self.applying += sent.total_nanos as f64;
        }
        self.batches = self.batches.saturating_add(1);
    }

    /// Whether the lane waited for the link.
    fn waits(&self) -> bool {
        self.wait > self.total * WAITING_PART_MIN
    }

    /// Whether it did, or buffers did for it.
    fn is_held_up(&self) -> bool {
        self.waits() || self.backlog > self.total * BACKLOG_PART_MIN
    }
}

/// What a codec does to this guest's pages.
#[derive(Clone, Copy, Debug)]
struct Cost {
    /// Nanoseconds for a byte of a page.
    nanos: f64,
    /// Encoded bytes for a byte of a page.
    part: f64,
}

const COUNT: usize = Codec::ALL.len();

/// Codec selection shared by the lanes of one link.
#[derive(Clone, Debug)]
pub struct Choice {
    lanes: u64,
    codec: Codec,
    reason: Reason,
    /// The lightest and the heaviest that may be taken.
    range: (Codec, Codec),
    /// From trials, which all codecs make on the same pages.
    costs: [Option<Cost>; COUNT],
    /// The present pages against those of the trials: what is hard for one codec is for all.
    harder: f64,
    slower: f64,
    recent: Recent,
    /// The codec was taken because the link might carry it.
    is_guess: bool,
    /// How long the codec has been in use.
    held_nanos: f64,
    /// Nanoseconds that a byte of a page takes now, and those of the CPU beside encoding it.
    pace: f64,
    work: f64,
    /// Bytes a nanosecond; unknown until the lane had to wait for it.
    link: Option<f64>,
    /// How long the lane has waited for it, by the factor above.
    waited_nanos: f64,
    /// Bytes that wait for the link.
    backlog: f64,
    /// From 1 on the connections have found their rate.
    opened: f64,
    /// Bytes that were sent since the link was idle, and whether the lane has waited since.
    burst: f64,
    has_waited: bool,
    /// The next codec of a row of trials.
    trial: Option<usize>,
    /// Rows on pages that shrink, of which `costs` are the mean.
    rows: u8,
    /// Time that has to pass before the next row.
    owed_nanos: f64,
}

impl Choice {
    /// Starts with a light codec, which costs a fast link some milliseconds and saves a slow one a
    /// second.
    pub fn new(lane_count: usize) -> Self {
        let mut costs = [None; COUNT];
        costs[Codec::None as usize] = Some(Cost { nanos: 0.0, part: 1.0 });
        Self {
            lanes: lane_count.max(1) as u64,
            codec: Codec::Zstd1,
            reason: Reason::Measuring,
            range: (Codec::None, Codec::Brotli),
            costs,
            harder: 1.0,
            slower: 1.0,
            recent: Recent::default(),
            is_guess: false,
            held_nanos: 0.0,
            pace: f64::INFINITY,
            work: 0.0,
            link: None,
            waited_nanos: 0.0,
            backlog: 0.0,
            opened: 0.0,
            burst: 0.0,
            has_waited: false,
            trial: None,
            rows: 0,
            owed_nanos: 0.0,
        }
    }

    /// Codec for the next batch.
    pub fn codec(&self) -> Codec {
        self.codec
    }

    /// Reason for the current codec.
    pub fn reason(&self) -> Reason {
        self.reason
    }

    /// Link rate per lane; `None` until the link has been the bottleneck.
    pub fn link_bytes_per_second(&self) -> Option<f64> {
        self.link.map(|link| link * 1e9)
    }

    /// Restricts future choices to this inclusive range of codecs.
    pub fn keep_within(&mut self, range: (Codec, Codec)) {
        self.range = range;
        self.take(self.codec, self.reason);
    }

    /// Returns a codec to try now on some of the pending pages; the caller must then call `tried`.
    pub fn trial(&mut self) -> Option<Codec> {
        if self.trial.is_none() && self.link.is_some() && self.owed_nanos <= 0.0 {
            self.trial = Some(Codec::None as usize + 1);
        }
        self.trial.map(|index| Codec::ALL[index])
    }

    /// Records the result of a trial.
    pub fn tried(&mut self, codec: Codec, page_bytes: u64, encoded_bytes: u64, nanos: u64) {
        let (page, nanos) = (page_bytes as f64, nanos as f64);
        let found = Trial { codec, nanos: nanos / page, part: encoded_bytes as f64 / page };
        // Pages that nothing shrinks make all codecs look alike, also for those that follow them.
        let shrinks = found.part < SHRUNK_PART_MAX;
        if !shrinks && self.codec == Codec::None && codec == TRIED_MAX {
            self.rows = 0;
        }
        let is_telling = shrinks || self.codec == Codec::None || self.rows == 0;
        let weight = TRIAL_WEIGHT.max(1.0 / (f64::from(self.rows) + 1.0));
        for Trial { codec, nanos, part } in found.with_untried().filter(|_| is_telling) {
            let cost = self.costs[codec as usize].get_or_insert(Cost { nanos, part });
            let before = *cost;
            cost.nanos += (nanos - cost.nanos) * weight;
            cost.part += (part - cost.part) * weight;
            if codec == self.codec {
                // What is known of it from many batches stays as it is.
                self.harder *= before.part / cost.part.max(PART_MIN);
                self.slower *= before.nanos / cost.nanos.max(NANOS_MIN);
            }
        }
        self.owed_nanos = self.owed_nanos.max(0.0) + nanos / TRIAL_PART_MAX;
        self.trial = (codec < TRIED_MAX).then_some(codec as usize + 1);
        if self.trial.is_none() {
            self.rows = self.rows.saturating_add(shrinks.into());
            self.decide();
        }
    }

    /// Notes that the link was idle: the first bytes sent only fill its empty buffers.
    pub fn begin(&mut self) {
        (self.burst, self.backlog, self.has_waited) = (0.0, 0.0, false);
        self.take(self.codec.min(Codec::QUICK_MAX), self.reason);
    }

    /// Records the measurements of a lane's last batch, which was sent with `codec()`.
    pub fn sent(&mut self, sent: &Sent) {
        let sent = &sent.part_of(self.lanes);
        if sent.page_bytes == 0 || sent.total_nanos == 0 {
            return;
        }
        self.has_waited |= sent.wait_nanos as f64 > sent.total_nanos as f64 * WAITING_PART_MIN;
        let is_filling = !self.has_waited && self.burst < BURST_BYTES;
        self.burst += sent.wire_bytes as f64;
        self.backlog += (sent.backlog_bytes as f64 - self.backlog) / self.lanes as f64;
        self.opened +=
            (sent.applied_bytes as f64 / OPENED_BYTES).max(sent.total_nanos as f64 / OPENED_NANOS);
        if is_filling && self.reason != Reason::Measuring {
            return self.learn_cost(sent);
        }
        let total = sent.total_nanos as f64;
        self.recent.add(sent, self.pace.is_infinite());
        self.owed_nanos -= total;
        self.held_nanos += total;
        self.learn_cost(sent);
        let recent = &self.recent;
        self.pace = recent.total / recent.page;
        self.work = (recent.total - recent.wait - recent.encode).max(0.0) / recent.page;
        let rate = match self.link {
            None => recent.applied / recent.applying.max(1.0),
            Some(link) => {
                let known_nanos = (KNOWN_BYTES / link).min(KNOWN_NANOS_MAX);
                (recent.applied + link * known_nanos) / (recent.applying + known_nanos)
            }
        };
        let held_up = match self.link {
            None => {
                let is_filled = recent.wire > BURST_BYTES && recent.applied < recent.wire / 2.0;
                recent.wait > recent.total * FIRST_WAITING_PART_MIN || is_filled
            }
            Some(_) => recent.is_held_up(),
        };
        if held_up && recent.applying > 0.0 && rate > 0.0 {
            self.link = Some(rate);
            let waited = sent.wait_nanos as f64 * WAITED_FACTOR + sent.backlog_nanos();
            self.waited_nanos = (self.waited_nanos + waited).min(WAITED_NANOS_MAX);
        } else if let Some(link) = self.link {
            let doubt = total / (self.waited_nanos * DOUBT_FACTOR).max(DOUBT_NANOS_MIN);
            let guess = (link * (1.0 + doubt)).max(rate);
            let is_forgotten = self.codec == self.range.0
                && guess * recent.total > recent.wire * FORGOTTEN_FACTOR;
            self.link = (!is_forgotten).then_some(guess);
        }
        let judged = match self.reason {
            // Buffers would take megabytes as they are before a slow link made anybody wait.
            Reason::Measuring => {
                let earlier = recent.wire - sent.wire_bytes as f64;
                let allowed = BURST_ALLOWED_BYTES / self.lanes as f64;
                self.link.is_some() || recent.applied > allowed.max(earlier / 2.0)
            }
            _ => recent.batches >= BATCHES_MIN || recent.total > JUDGED_AFTER_NANOS,
        };
        if judged {
            self.decide();
        }
    }

    /// Compares what the present codec does with what it did in trials.
    fn learn_cost(&mut self, sent: &Sent) {
        if self.codec == Codec::None {
            return;
        }
        let page = sent.page_bytes as f64;
        let part = (sent.wire_bytes as f64 / page).min(1.0);
        let nanos = sent.encode_nanos as f64 / page;
        let cost = self.costs[self.codec as usize].get_or_insert(Cost { nanos, part });
        let weight = page / (page + SETTLED_BYTES);
        self.harder += (part / cost.part.max(PART_MIN) - self.harder) * weight;
        // The encoder gives up early on pages that do not compress.
        if part < 1.0 {
            self.slower += (nanos / cost.nanos.max(NANOS_MIN) - self.slower) * weight;
        }
    }

    /// Nanoseconds for a byte of guest memory.
    fn nanos_with(&self, codec: Codec, link: f64) -> Option<f64> {
        let cost = self.costs[codec as usize]?;
        let part = if codec == Codec::None { 1.0 } else { (cost.part * self.harder).min(1.0) };
        let spare_nanos = self.backlog / link - RESERVE_NANOS.min(RESERVE_BYTES / link);
        // Only full buffers are spent on a heavier codec: it saves less than a lighter one would
        // lose in making up for that.
        let may_spend = codec <= self.codec || self.recent.waits();
        let spare_nanos = if may_spend { spare_nanos } else { spare_nanos.min(0.0) };
        let in_hand = spare_nanos / HORIZON_BYTES.max(NEW_NANOS / self.pace);
        Some((self.work + cost.nanos * self.slower - in_hand).max(part / link))
    }

    fn decide(&mut self) {
        let Some(link) = self.link else { return self.take(Codec::None, Reason::FastLink) };
        let Some(now) = self.nanos_with(self.codec, link) else { return };
        let is_known = self.recent.is_held_up();
        let is_cheap = self.recent.encode < self.recent.total * CHEAP_PART_MAX;
        let eases = is_known && !is_cheap;
        let lighter = if eases { 1.0 + EASE_PART_MAX } else { 1.0 - GUESSED_GAIN_PART_MIN };
        let held_min = match (is_known, self.is_guess) {
            // A wrong guess is taken back at once.
            (true, true) => 0.0,
            (true, false) => NEW_NANOS,
            (false, _) => GUESS_EVERY_NANOS,
        };
        let is_new = self.held_nanos < held_min && self.reason != Reason::Measuring;
        let (mut best, mut least) = (self.codec, now);
        let heaviest = if self.opened < 1.0 { Codec::QUICK_MAX } else { Codec::Brotli };
        for &codec in &Codec::ALL[self.range.0 as usize..=self.range.1.min(heaviest) as usize] {
            let Some(nanos) = self.nanos_with(codec, link) else { continue };
            let factor = if codec < best { lighter } else { 1.0 - GAIN_PART_MIN };
            if nanos < least * factor {
                (best, least) = (codec, nanos);
            }
        }
        if is_new && least > now * (1.0 - EARLY_GAIN_PART_MIN) {
            best = self.codec;
        }
        let shrinks = |cost: &Cost| cost.part * self.harder < SHRUNK_PART_MAX;
        let mut tried = self.costs[1..].iter().flatten();
        let reason = if best != Codec::None {
            Reason::SlowLink
        } else if tried.clone().next().is_some() && !tried.any(shrinks) {
            Reason::Incompressible
        } else {
            Reason::FastLink
        };
        if best != self.codec {
            self.is_guess = !is_known;
        }
        self.take(best, reason);
    }

    fn take(&mut self, codec: Codec, reason: Reason) {
        let is_raised = codec < self.range.0 && reason != Reason::Measuring;
        let reason = if is_raised { Reason::Lightest } else { reason };
        let codec = codec.clamp(self.range.0, self.range.1);
        if codec != self.codec {
            self.recent = Recent::default();
            self.held_nanos = 0.0;
        }
        (self.codec, self.reason) = (codec, reason);
    }
}

#[cfg(test)]
mod tests;
