use super::*;
use proptest::prelude::*;

const PAGE_BYTES: f64 = 1_048_576.0;
/// A trial is made on a quarter of a batch.
const TRIAL: f64 = PAGE_BYTES / 4.0;

/// Of Linux's `tcp_wmem`, as far as it fills.
const BUFFER_MIN: f64 = 0.2e6;
const BUFFER_MAX: f64 = 3e6;

/// (nanoseconds, part that is left) for a byte of a page, for each codec but `None`.
type Data = [(f64, f64); COUNT - 1];

/// Medians of the benchmark `codec`.
const GUEST: Data =
    [(1.6, 0.45), (2.0, 0.36), (2.8, 0.33), (5.6, 0.25), (13.0, 0.237), (34.0, 0.227)];
/// Made up: far shorter, and not at all.
const TEXT: Data =
    [(0.5, 0.09), (0.7, 0.05), (0.9, 0.045), (2.5, 0.04), (7.0, 0.035), (20.0, 0.034)];
const RANDOM: Data = [(0.4, 1.0), (0.7, 1.0), (0.9, 1.0), (1.8, 1.0), (4.0, 1.0), (9.0, 1.0)];

/// A lane with the link below it: a buffer that empties at a rate, and that the kernel makes larger
/// as it sees more of the link.
struct Road {
    /// Bytes a nanosecond.
    link: f64,
    carried: f64,
    queued: f64,
    /// What reading, hashing and sealing take for a byte.
    work: f64,
    nanos: f64,
    seed: u64,
}

impl Road {
    fn new(bytes_per_second: f64, seed: u64) -> Self {
        let link = bytes_per_second / 1e9;
        Self { link, carried: 0.0, queued: 0.0, work: 0.9, nanos: 0.0, seed }
    }

    /// Up to `part` more or less: timers and data are never even.
    fn noise(&mut self, part: f64) -> f64 {
        self.seed = self.seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        1.0 + part * ((self.seed >> 33) as f64 / (1_u64 << 30) as f64 - 1.0)
    }

    /// Returns what the link has carried in that time.
    fn pass(&mut self, nanos: f64) -> f64 {
        self.nanos += nanos;
        let applied = self.queued.min(nanos * self.link);
        self.queued -= applied;
        applied
    }

    fn send(&mut self, codec: Codec, data: &Data) -> Sent {
        let (hard, slow) = (self.noise(0.3), self.noise(0.3));
        let (nanos, part) = match codec {
            Codec::None => (0.0, 1.0),
            other => data[other as usize - 1],
        };
        let part = if part < 1.0 { part * hard } else { 1.0 };
        let (encode, work) = (nanos * slow * PAGE_BYTES, self.work * PAGE_BYTES);
        let wire = part.min(1.0) * PAGE_BYTES;
        let mut applied = self.pass(encode + work);
        let buffer = (BUFFER_MIN + self.carried - self.queued).min(BUFFER_MAX);
        let wait = ((self.queued + wire - buffer) / self.link).max(0.0);
        self.queued += wire;
        applied += self.pass(wait);
        self.carried += wire;
        Sent {
            page_bytes: PAGE_BYTES as u64,
            wire_bytes: wire as u64,
            applied_bytes: applied as u64,
            backlog_bytes: (self.queued - wire) as u64,
            encode_nanos: encode as u64,
            wait_nanos: wait as u64,
            total_nanos: (encode + work + wait) as u64,
        }
    }

    /// When the last byte is over.
    fn end(&self) -> f64 {
        self.nanos + self.queued / self.link
    }
}

/// Sends with the choice; returns how often it changed.
fn send_chosen(road: &mut Road, choice: &mut Choice, data: &Data, batches: usize) -> usize {
    let mut changes = 0;
    for _ in 0..batches {
        let before = choice.codec();
        while let Some(codec) = choice.trial() {
            let (nanos, part) = data[codec as usize - 1];
            road.pass(nanos * TRIAL);
            choice.tried(codec, TRIAL as u64, (part * TRIAL) as u64, (nanos * TRIAL) as u64);
        }
        let sent = road.send(choice.codec(), data);
        choice.sent(&sent);
        changes += usize::from(choice.codec() != before);
    }
    changes
}

/// The best that one codec for all of it can do.
fn oracle(bytes_per_second: f64, data: &Data, batches: usize, seed: u64) -> (Codec, f64) {
    let times = Codec::ALL.map(|codec| {
        let mut road = Road::new(bytes_per_second, seed);
        (0..batches).for_each(|_| { road.send(codec, data); });
        (codec, road.end())
    });
    times.into_iter().min_by(|one, other| one.1.total_cmp(&other.1)).expect("codecs")
}

const UNLIMITED: f64 = 5e9;
/// Half of a guest of 2 GiB.
const BATCHES: usize = 1024;
const RATES: [f64; 16] = [
    0.5e6, 1e6, 2.5e6, 5e6, 12.5e6, 25e6, 40e6, 60e6, 90e6, 125e6, 180e6, 250e6, 400e6, 700e6,
    1.2e9, UNLIMITED,
];

#[test]
fn it_takes_little_longer_than_the_best_codec_on_every_link() {
    let mut worst: f64 = 0.0;
    for (name, data) in [("guest", GUEST), ("text", TEXT), ("random", RANDOM)] {
        for (rate, seed) in RATES.into_iter().flat_map(|rate| [(rate, 1), (rate, 2), (rate, 3)]) {
            let (best, least) = oracle(rate, &data, BATCHES, seed);
            let (mut road, mut choice) = (Road::new(rate, seed), Choice::new(1));
            let changes = send_chosen(&mut road, &mut choice, &data, BATCHES);
            let regret = road.end() / least - 1.0;
            let case = format!(
                "{name}, {:.1} MB/s, seed {seed}: {} is best, {} chosen last ({}); {:.1} % longer, \
                 {changes} changes",
                rate / 1e6, best.name(), choice.codec().name(), choice.reason().name(),
                regret * 100.0,
            );
            println!("{case}");
            let allowed = if rate == UNLIMITED { 0.03 } else { 0.05 };
            assert!(regret <= allowed, "{case}");
            assert!(changes as f64 <= 10.0 + 45.0 * road.end() / 1e9, "{case}");
            worst = worst.max(regret);
        }
    }
    println!("at worst {:.1} % longer", worst * 100.0);
}

#[test]
fn it_follows_the_link_and_the_data() {
    let parts = [
        (12.5e6, GUEST), (UNLIMITED, GUEST), (12.5e6, RANDOM), (12.5e6, GUEST), (125e6, GUEST),
        (25e6, TEXT), (1.2e9, RANDOM),
    ];
    for seed in 1..=5 {
        let (mut road, mut choice, mut least) = (Road::new(1.0, seed), Choice::new(1), 0.0);
        for (rate, data) in parts {
            road.link = rate / 1e9;
            least += oracle(rate, &data, BATCHES, seed).1;
            send_chosen(&mut road, &mut choice, &data, BATCHES);
        }
        let regret = road.end() / least - 1.0;
        println!("seed {seed}: {:.1} % longer than the best codec of each part", regret * 100.0);
        assert!(regret <= 0.05, "seed {seed}: {regret}");
    }
}

/// Rounds of a guest that writes little, and the last pass, are over before a link shows its rate.
#[test]
fn short_bursts_go_with_what_the_long_one_taught() {
    for (rate, batches) in [(UNLIMITED, 2), (1.2e9, 3), (12.5e6, 1), (60e6, 2)] {
        let (mut road, mut choice) = (Road::new(rate, 7), Choice::new(1));
        send_chosen(&mut road, &mut choice, &GUEST, BATCHES);
        let learnt = choice.codec().min(Codec::QUICK_MAX);
        for _ in 0..500 {
            road.queued = 0.0;
            choice.begin();
            send_chosen(&mut road, &mut choice, &GUEST, batches);
        }
        assert_eq!(choice.codec(), learnt, "{rate}");
    }
}

#[test]
fn a_link_that_never_holds_up_costs_no_trials() {
    let (mut road, mut choice) = (Road::new(UNLIMITED, 4), Choice::new(1));
    for _ in 0..BATCHES {
        assert_eq!(choice.trial(), None);
        let sent = road.send(choice.codec(), &GUEST);
        choice.sent(&Sent { wait_nanos: 0, ..sent });
    }
    assert_eq!((choice.codec(), choice.reason()), (Codec::None, Reason::FastLink));
}

#[test]
fn one_answer_right_after_another_codec_was_taken_is_not_the_rate_of_the_link() {
    let (mut road, mut choice) = (Road::new(6e6, 1), Choice::new(1));
    send_chosen(&mut road, &mut choice, &GUEST, 100);
    choice.keep_within((Codec::None, Codec::Zstd3));
    let sent = road.send(choice.codec(), &GUEST);
    choice.sent(&Sent { applied_bytes: 1 << 20, wait_nanos: 0, total_nanos: 20_000_000, ..sent });
    let rate = choice.link_bytes_per_second().expect("known");
    assert!(rate < 9e6, "{rate}");
}

#[test]
fn buffers_of_a_slow_link_are_not_filled_with_whole_pages() {
    let (mut road, mut choice) = (Road::new(6e6, 1), Choice::new(1));
    // As large from the beginning as they get.
    road.carried = BUFFER_MAX;
    for batch in 0..50 {
        send_chosen(&mut road, &mut choice, &GUEST, 1);
        assert_ne!(choice.codec(), Codec::None, "after batch {batch}");
    }
}

#[test]
fn one_trial_on_odd_pages_does_not_throw_the_codec_over() {
    let (mut road, mut choice) = (Road::new(12.5e6, 1), Choice::new(1));
    send_chosen(&mut road, &mut choice, &GUEST, 300);
    while choice.trial().is_none() {
        choice.sent(&road.send(choice.codec(), &GUEST));
    }
    while let Some(codec) = choice.trial() {
        let nanos = GUEST[codec as usize - 1].0 * TRIAL;
        // The lightest is the best on them.
        let part = if codec == Codec::Lz4 { 0.3 } else { 0.4 };
        choice.tried(codec, TRIAL as u64, (part * TRIAL) as u64, nanos as u64);
    }
    assert!(choice.codec().takes_prefix(), "{:?}", choice.codec());
}

#[test]
fn a_connection_that_is_still_opening_up_is_not_taken_for_a_slow_link() {
    let (mut road, mut choice) = (Road::new(1e6, 1), Choice::new(1));
    for batch in 0..6 {
        send_chosen(&mut road, &mut choice, &GUEST, 1);
        assert!(choice.codec() <= Codec::QUICK_MAX, "after batch {batch}");
        road.link *= 2.0;
    }
}

proptest! {
    #[test]
    fn no_inputs_confuse_it(
        steps in proptest::collection::vec((any::<[u32; 7]>(), 0_u32..32), 0..200),
    ) {
        let mut choice = Choice::new(1);
        for (stats @ [page, wire, _, _, encode, ..], shift) in steps {
            for row in 0..=COUNT {
                let Some(codec) = choice.trial() else { break };
                prop_assert!(row < COUNT, "a row of trials ends");
                choice.tried(codec, 1 + u64::from(page >> shift), wire.into(), encode.into());
            }
            let [page_bytes, wire_bytes, applied_bytes, backlog_bytes, times @ ..] =
                stats.map(|figure| u64::from(figure >> shift));
            let [encode_nanos, wait_nanos, total_nanos] = times;
            choice.sent(&Sent {
                page_bytes, wire_bytes, applied_bytes, backlog_bytes, encode_nanos, wait_nanos,
                total_nanos,
            });
        }
        prop_assert!(choice.pace > 0.0 && choice.work >= 0.0);
        prop_assert!(choice.link.is_none_or(|link| link > 0.0));
    }
}
