//! Finds a lane's number of connections and its congestion control by trials.
//!
//! Pure: rates in, a setting out. One rate cannot show whether each connection is limited or the
//! link is full. While the path is the bottleneck, the tuner therefore changes one thing briefly
//! (twice the connections, half of them, the other congestion control) and keeps the change if it
//! pays. Where the cores are the limit, more connections carry no more either.

use crate::PathKind;
use std::time::Duration;

/// Fewer connections have to carry so much of what more of them did.
const NARROWER_PART_MIN: f64 = 0.96;
/// If they carry less than this of it later on, the link has changed.
const CHANGED_PART: f64 = 0.9;
/// A second connection has to carry nearly as much as the first. A smaller gain may be what it
/// takes away from others on a full link: a third beside one equal job, 0.6 beside three.
const SECOND_GAIN_MIN: f64 = 1.8;
/// One trial measures a gain of 2 as anything from 1.75 to 2.1, and a miss leaves the lane with one
/// connection for a whole rest. From this gain on, the trial is repeated and the mean decides.
const SECOND_GAIN_NEAR: f64 = 1.5;
const SECOND_TRIALS_MAX: usize = 3;
/// Any other change has to gain more than rates wobble.
const GAIN_MIN: f64 = 1.1;
/// Connections need some round trips to find their rate, which is then measured over others.
const SETTLING_TRIPS: u32 = 10;
const MEASURING_TRIPS: u32 = 20;
const SETTLING_MIN: Duration = Duration::from_millis(500);
const MEASURING_MIN: Duration = Duration::from_secs(1);
/// A trial that carries less than this part is given up after a quarter of the time.
const HOPELESS_PART: f64 = 0.7;
/// Part of its samples at which a lane has to have waited for the link: else that is not what holds
/// it up.
const WAITING_PART_MIN: f64 = 0.6;
/// After a trial that failed: it costs a second or two of the link, which a long move pays seldom,
/// for the rest doubles each time.
const REST: Duration = Duration::from_secs(30);
/// Round trips before more connections are first tried: on a long path new ones overrun the queue
/// while they find their rate, which a short move should not pay for.
const FIRST_REST_TRIPS: u32 = 400;

/// How many connections lanes begin with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    /// One.
    Narrow,
    /// The maximum, where loss is likely to limit each connection: such connections are slow to
    /// find their rate, and a migration would be half over before trials found their number.
    Wide,
}

/// One sample of a link's lanes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sample {
    /// Time since the first sample.
    pub(super) at: Duration,
    /// Bytes that have arrived since then, of all lanes.
    pub(super) arrived_bytes: u64,
    /// Some lane has more to send than the link takes.
    pub(super) is_waiting: bool,
    /// Packets wait on the path. Where none do, the link is not full and fewer would carry less.
    pub(super) has_queue: bool,
    pub(super) round_trip: Duration,
    /// Connections that a lane may have.
    pub(super) width_max: usize,
    /// The other congestion control may be tried.
    pub(super) may_swap: bool,
}

/// Looks since the last change.
#[derive(Clone, Copy, Debug, Default)]
struct Window {
    began: Duration,
    /// When the connections had settled, and what had arrived by then.
    settled: Option<(Duration, u64)>,
    looks: u32,
    waiting_looks: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    Swap,
    Wider,
    Narrower,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Keep,
    Repeat,
    Reject,
}

#[derive(Clone, Copy, Debug)]
struct Setting {
    width: usize,
    is_swapped: bool,
}

/// When a change is tried next, and how long it rests after that.
#[derive(Clone, Copy, Debug)]
struct Backoff {
    due: Duration,
    rest: Duration,
}

#[derive(Clone, Debug)]
pub(super) struct Tuner {
    pub(super) start: Start,
    setting: Setting,
    /// What is changed for the present window alone, and the setting to go back to.
    trial: Option<(Change, Setting)>,
    /// Bytes a second before the last trial.
    before: f64,
    /// Of the trials of a second connection that have not led to a decision yet.
    second_gains: Vec<f64>,
    window: Window,
    /// By `Change`.
    backoffs: [Backoff; 3],
}

impl Tuner {
    pub(super) fn new(start: Start) -> Self {
        let width = if start == Start::Wide { usize::MAX } else { 1 };
        Self {
            start,
            setting: Setting { width, is_swapped: false },
            trial: None,
            before: 0.0,
            second_gains: Vec::new(),
            window: Window::default(),
            backoffs: [Duration::ZERO, Duration::ZERO, REST].map(|due| Backoff { due, rest: REST }),
        }
    }

    /// Connections of a lane that could have `most`.
    pub(super) fn width(&self, most: usize) -> usize {
        self.setting.width.min(most)
    }

    /// Whether lanes are to have the other congestion control than they began with.
    pub(super) fn is_swapped(&self) -> bool {
        self.setting.is_swapped
    }

    /// Why lanes that began narrow have the connections that they have.
    pub(super) fn finding(&self) -> Option<PathKind> {
        let proven = self.trial.map_or(self.setting, |(_, before)| before);
        (proven.width > 1).then_some(PathKind::FlowLimited).or(self.trial.map(|_| PathKind::Trial))
    }

    /// Discards measurements from before this moment, which belong to another setting.
    pub(super) fn settle_from(&mut self, at: Duration) {
        self.window = Window { began: at, ..Window::default() };
    }

    pub(super) fn observe(&mut self, sample: Sample) {
        let window = &mut self.window;
        window.looks += 1;
        window.waiting_looks += u32::from(sample.is_waiting);
        let settling = SETTLING_MIN.max(sample.round_trip * SETTLING_TRIPS);
        let measuring = MEASURING_MIN.max(sample.round_trip * MEASURING_TRIPS);
        match window.settled {
            None if sample.at >= window.began + settling => {
                window.settled = Some((sample.at, sample.arrived_bytes));
            }
            Some((from, bytes)) if sample.at >= from + measuring / 4 => {
                let seconds = sample.at.saturating_sub(from).as_secs_f64();
                let rate = (sample.arrived_bytes - bytes) as f64 / seconds;
                let is_hopeless = self.trial.is_some() && rate < self.before * HOPELESS_PART;
                if !is_hopeless && sample.at < from + measuring {
                    return;
                }
                let is_held_up =
                    f64::from(window.waiting_looks) >= f64::from(window.looks) * WAITING_PART_MIN;
                self.settle_from(sample.at);
                self.judge(rate, is_held_up, sample);
            }
            _ => {}
        }
    }

    fn judge(&mut self, mut rate: f64, is_held_up: bool, sample: Sample) {
        if let Some((change, before)) = self.trial.take() {
            let gain = rate / self.before;
            let verdict = match change {
                Change::Wider if before.width == 1 => self.judge_second(gain),
                Change::Wider | Change::Swap if gain >= GAIN_MIN => Verdict::Keep,
                Change::Narrower if gain >= NARROWER_PART_MIN => Verdict::Keep,
                _ => Verdict::Reject,
            };
            if verdict == Verdict::Reject {
                self.back_off(change, sample.at);
            }
            if verdict != Verdict::Keep {
                self.setting = before;
                return;
            }
            let opposite = match change {
                Change::Swap => Change::Swap,
                Change::Wider => Change::Narrower,
                Change::Narrower => Change::Wider,
            };
            self.backoffs[opposite as usize].due = sample.at + REST;
            // Small losses of several halvings must not add up.
            rate = rate.max(self.before);
        }
        if !is_held_up {
            return;
        }
        let was_narrowed = self.start == Start::Wide && self.setting.width < sample.width_max;
        if was_narrowed && rate < self.before * CHANGED_PART {
            self.setting.width = usize::MAX;
            self.back_off(Change::Narrower, sample.at);
        } else {
            self.begin_trial(rate, sample);
        }
    }

    fn judge_second(&mut self, gain: f64) -> Verdict {
        let mut gains = std::mem::take(&mut self.second_gains);
        gains.push(gain);
        let mean = gains.iter().sum::<f64>() / gains.len() as f64;
        if mean >= SECOND_GAIN_MIN {
            Verdict::Keep
        } else if mean >= SECOND_GAIN_NEAR && gains.len() < SECOND_TRIALS_MAX {
            self.second_gains = gains;
            Verdict::Repeat
        } else {
            Verdict::Reject
        }
    }

    fn back_off(&mut self, change: Change, now: Duration) {
        let backoff = &mut self.backoffs[change as usize];
        *backoff = Backoff { due: now + backoff.rest, rest: backoff.rest * 2 };
    }

    /// Of the first change that is possible and due, if there is one.
    fn begin_trial(&mut self, rate: f64, sample: Sample) {
        let (before, width) = (self.setting, self.width(sample.width_max));
        let may_narrow = width > 1 && sample.has_queue;
        let may_widen =
            width < sample.width_max && sample.at >= sample.round_trip * FIRST_REST_TRIPS;
        let changes = [
            (Change::Wider, may_widen, Setting { width: width * 2, ..before }),
            (Change::Swap, sample.may_swap, Setting { is_swapped: !before.is_swapped, ..before }),
            (Change::Narrower, may_narrow, Setting { width: width / 2, ..before }),
        ];
        let is_due = |change: Change| rate > 0.0 && sample.at >= self.backoffs[change as usize].due;
        let next = changes.into_iter().find(|&(change, may, _)| may && is_due(change));
        if let Some((change, _, setting)) = next {
            (self.trial, self.setting, self.before) = (Some((change, before)), setting, rate);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EVERY: Duration = Duration::from_millis(250);
    const LINK: f64 = 12.5e6;
    const MOST: usize = 8;

    /// Two lanes that always have something to send.
    #[derive(Clone)]
    struct Job {
        tuner: Tuner,
        sample: Sample,
    }

    impl Job {
        fn new(start: Start, round_trip: Duration, width_max: usize) -> Self {
            let sample = Sample { is_waiting: true, round_trip, width_max, ..Sample::default() };
            Self { tuner: Tuner::new(start), sample }
        }

        fn far() -> Self {
            Self::new(Start::Wide, Duration::from_millis(100), MOST)
        }

        fn near() -> Self {
            Self::new(Start::Narrow, Duration::from_micros(200), 256)
        }

        fn width(&self) -> usize {
            self.tuner.width(self.sample.width_max)
        }

        fn carry(&mut self, rate: f64) {
            self.sample.at += EVERY;
            self.sample.has_queue = rate > 0.99 * LINK;
            self.sample.arrived_bytes += (rate * EVERY.as_secs_f64()) as u64;
            self.tuner.observe(self.sample);
        }

        /// Of the link, so far.
        fn part(&self) -> f64 {
            self.sample.arrived_bytes as f64 / self.sample.at.as_secs_f64() / LINK
        }
    }

    /// Jobs on one link that leaves a connection `each`; on a long path more or less.
    fn play(jobs: &mut [Job], each: f64, seconds: u32) {
        let mut noise = 0x9E37_79B9_7F4A_7C15_u64;
        let mut wobble = |job: &Job| {
            noise ^= noise << 13;
            noise ^= noise >> 7;
            noise ^= noise << 17;
            let spread = if job.tuner.start == Start::Wide { 0.6 } else { 0.1 };
            1.0 + spread * ((noise >> 11) as f64 / (1_u64 << 53) as f64 - 0.5)
        };
        for _ in 0..seconds * 4 {
            let wanted = |job: &Job| (0..job.width() * 2).map(|_| each * wobble(job)).sum();
            let wants: Vec<f64> = jobs.iter().map(wanted).collect();
            let part = (LINK / wants.iter().sum::<f64>()).min(1.0);
            jobs.iter_mut().zip(wants).for_each(|(job, wanted)| job.carry(wanted * part));
        }
    }

    fn alone(mut job: Job, each: f64, seconds: u32) -> Job {
        play(std::slice::from_mut(&mut job), each, seconds);
        job
    }

    #[test]
    fn where_loss_holds_each_back_all_are_used() {
        for seconds in [20, 300] {
            // 7 of 100 Mbit/s each: sixteen of them fill the link.
            let job = alone(Job::far(), 0.875e6, seconds);
            assert_eq!(job.width(), MOST);
            assert!(job.part() > 0.95, "{:.3} of the link in {seconds} s", job.part());
        }
    }

    #[test]
    fn fewer_are_not_tried_on_a_link_that_is_not_full() {
        let mut job = Job::far();
        for _ in 0..400 {
            job.carry(0.8 * LINK);
            assert_eq!(job.width(), MOST);
        }
    }

    #[test]
    fn a_link_that_is_full_with_fewer_gets_fewer() {
        for (each, expected) in [(50e6, 1), (10e6, 1), (4e6, 2), (1.9e6, 4)] {
            let job = alone(Job::far(), each, 120);
            assert_eq!(job.width(), expected, "connections, where {each} B/s go over one");
            assert!(job.part() > 0.95, "{:.3} of the link", job.part());
        }
    }

    #[test]
    fn a_limit_on_each_connection_is_met_with_as_many_as_fill_the_link() {
        for (needed, expected) in [(1.0, 1), (7.0, 4), (50.0, 32), (500.0, 256), (5000.0, 256)] {
            let job = alone(Job::near(), LINK / needed, 20);
            assert_eq!(job.width(), expected, "a lane, where {needed} fill the link");
            assert_eq!(job.tuner.finding(), (expected > 1).then_some(PathKind::FlowLimited));
            assert_eq!(alone(job, LINK, 45).width(), 1, "after the limit has gone");
        }
    }

    #[test]
    fn what_is_gained_at_the_cost_of_other_jobs_is_given_back() {
        for others in 1..=3 {
            // They have made their trials, and rest while the new one makes its own.
            let mut jobs = vec![alone(Job::near(), LINK, 5); others];
            jobs.push(Job::near());
            play(&mut jobs, LINK, 20);
            assert!(jobs.iter().all(|job| job.width() == 1), "beside {others}");
        }
    }

    /// How many trials of a second connection run in 25 s if they gain `gains` in turn, and whether
    /// it is kept.
    fn try_second(gains: &[f64]) -> (usize, bool) {
        let (mut job, mut trials, mut width) = (Job::near(), 0, 1);
        job.sample.width_max = 2;
        for _ in 0..100 {
            trials += usize::from(job.width() > width);
            width = job.width();
            job.carry(LINK / 8.0 * if width > 1 { gains[trials - 1] } else { 1.0 });
        }
        (trials, job.tuner.finding() == Some(PathKind::FlowLimited))
    }

    #[test]
    fn a_second_connection_that_nearly_pays_is_tried_again_at_once() {
        for gains in [&[1.799, 1.9][..], &[1.55, 1.95, 1.95]] {
            assert_eq!(try_second(gains), (gains.len(), true), "with gains of {gains:?}");
        }
    }

    #[test]
    fn one_lucky_repetition_does_not_keep_a_second_connection() {
        for gains in [[1.6, 1.6, 1.6], [1.6, 1.9, 1.6], [1.6, 1.6, 2.0]] {
            assert_eq!(try_second(&gains), (3, false), "with gains of {gains:?}");
        }
    }

    #[test]
    fn a_second_connection_that_clearly_does_not_pay_is_not_tried_again_soon() {
        for gains in [&[1.0][..], &[1.34], &[1.7, 1.0]] {
            assert_eq!(try_second(gains), (gains.len(), false), "with gains of {gains:?}");
        }
    }

    #[test]
    fn the_other_congestion_control_is_kept_where_it_is_allowed_and_faster() {
        for (may_swap, gain, is_kept) in
            [(true, 1.3, true), (true, 1.03, false), (true, 0.5, false), (false, 1.3, false)]
        {
            let mut job = Job::near();
            job.sample.may_swap = may_swap;
            for _ in 0..80 {
                job.carry(if job.tuner.is_swapped() { LINK * gain } else { LINK });
            }
            assert_eq!(job.tuner.is_swapped(), is_kept, "with a gain of {gain}");
        }
    }

    #[test]
    fn equal_jobs_share_a_link() {
        for each in [0.5e6, 2e6, 10e6] {
            let mut jobs = [Job::far(), Job::far()];
            play(&mut jobs, each, 300);
            let [one, other] = jobs.map(|job| job.part());
            let jain = (one + other).powi(2) / (2.0 * (one * one + other * other));
            assert!(jain >= 0.9, "{jain:.2} of {one} and {other}");
        }
    }

    #[test]
    fn a_link_that_gets_worse_gets_all_again() {
        let job = alone(Job::far(), 10e6, 90);
        assert_eq!(job.width(), 1);
        assert_eq!(alone(job, 0.875e6, 10).width(), MOST);
    }

    #[test]
    fn lanes_that_do_not_wait_for_the_link_say_nothing_about_it() {
        for (mut job, width) in [(Job::far(), MOST), (Job::near(), 1)] {
            job.sample.is_waiting = false;
            for _ in 0..400 {
                job.carry(1e3);
                assert_eq!(job.width(), width);
            }
        }
    }
}
