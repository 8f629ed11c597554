//! Convergence rule: a pure function that decides from the rounds' measurements when pre-copy ends.
//!
//! The rule aims below the downtime budget: while rounds clearly shorten the last pass, they are
//! cheaper than downtime. Once they stop shrinking, the budget decides, preferably at a quiet
//! moment. Guests may write in waves, so each round is compared with the best one so far.
//! On a long or slow path rounds are not cheap, so they end once the budget is met.

/// A last pass this short is not worth another round: stopping and starting a VM takes as long.
pub const AIM_MS: f64 = 3.0;
/// A round is flat unless it leaves less than this fraction of the smallest remainder so far.
pub const FLAT_RATIO: f64 = 0.8;
/// Flat rounds before the budget decides; one may be chance, two are a trend.
pub const FLAT_ROUNDS_MIN: u32 = 2;
/// Flat rounds spent waiting for a moment as quiet as the best one, which may never come again.
pub const LULL_ROUNDS_MAX: u32 = 8;
/// A round is slow if it leaves less than the one before, but more than this fraction of it.
pub const SLOW_RATIO: f64 = 0.75;
/// After this many slow rounds in a row, post-copy begins if as many again would not suffice.
pub const SLOW_ROUNDS: u32 = 3;
/// Flat rounds after which a migration that may not use post-copy fails.
pub const FLAT_ROUNDS_MAX: u32 = 64;
/// Minimum time before such a migration fails, because the guest may still become quieter.
pub const GIVE_UP_AFTER_MS: f64 = 30_000.0;
/// A path is long if its round trips add this much to the blackout.
const LONG_PATH_MS: f64 = 10.0;
/// A path is slow if it carries less guest memory than this.
const SLOW_PATH_BYTES_PER_SECOND: f64 = 40e6;
/// Budget that an early end leaves unused, because `fixed_downtime_ms` is only a lower bound.
const RESERVE_MS: f64 = 40.0;

/// Trend of the bytes that remain after each round.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Trend {
    /// Smallest remainder after a round, in bytes, as of its last clear decrease.
    pub least_bytes: f64,
    /// Rounds since then.
    pub flat_rounds: u32,
    /// Remainder after the last round.
    pub last_bytes: f64,
    /// Slow rounds in a row.
    pub slow_rounds: u32,
}

impl Trend {
    /// Before any round.
    pub const UNKNOWN: Self = Self {
        least_bytes: f64::INFINITY, flat_rounds: 0, last_bytes: f64::INFINITY, slow_rounds: 0,
    };

    /// Returns the trend after one more round. The minimum only falls, by a clear fraction each
    /// time, so no guest can reset the count of flat rounds for ever.
    #[must_use]
    pub fn after(self, remaining_bytes: f64) -> Self {
        let is_slow = (SLOW_RATIO..1.0).contains(&(remaining_bytes / self.last_bytes));
        let slow_rounds = if is_slow { self.slow_rounds + 1 } else { 0 };
        let next = Self { last_bytes: remaining_bytes, slow_rounds, ..self };
        if remaining_bytes < self.least_bytes * FLAT_RATIO {
            Self { least_bytes: remaining_bytes, flat_rounds: 0, ..next }
        } else {
            Self { flat_rounds: self.flat_rounds + 1, ..next }
        }
    }

    /// Whether a round that left this much was about as good as the best one.
    fn is_lull(self, remaining_bytes: f64) -> bool {
        remaining_bytes * FLAT_RATIO <= self.least_bytes
    }
}

/// Input of the convergence rule, taken after a round once the next dirty set is counted.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Situation {
    /// Rounds that were sent, round 0 included.
    pub rounds_sent: u32,
    /// Bytes that are dirty or in flight.
    pub remaining_bytes: f64,
    /// Trend of the earlier rounds.
    pub trend: Trend,
    /// Link throughput; `None` while unknown.
    pub send_bytes_per_second: Option<f64>,
    /// Guest write rate, counting distinct pages.
    pub dirty_bytes_per_second: f64,
    /// Budget of the whole blackout.
    pub downtime_budget_ms: f64,
    /// Blackout time apart from the last pass.
    pub fixed_downtime_ms: f64,
    /// What the path's round trips add to that. It never prevents a switchover.
    pub path_ms: f64,
    /// True if the migration may use post-copy.
    pub post_copy_allowed: bool,
    /// Flat rounds required before post-copy; see `path_mode`.
    pub post_copy_after_rounds: u32,
    /// An operator has requested post-copy now.
    pub post_copy_requested: bool,
    /// Since round 0 began.
    pub elapsed_ms: f64,
    pub deadline_ms: f64,
}

/// Reason for a `Decision`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The last pass would be no longer than `AIM_MS`.
    MetAim,
    /// What is left fits the budget, on a path where more rounds would take long.
    MetBudget,
    /// Rounds no longer shrink, and what is left fits the budget.
    FlatWithinBudget,
    /// Rounds no longer shrink, and what is left does not fit the budget.
    FlatAboveBudget,
    /// Rounds still shrink.
    Shrinking,
    /// Rounds shrink so slowly that the budget is far away.
    ShrinkingSlowly,
    /// Rounds no longer shrink, but a quieter moment that fits the budget may come again.
    AwaitingLull,
    /// No rate is known yet.
    Measuring,
    /// Post-copy was requested.
    Requested,
    /// The deadline has passed.
    Deadline,
    /// The guest has written faster than the link carries for too long.
    NotConverging,
}

impl Reason {
    /// Stable name for records and logs.
    pub fn name(self) -> &'static str {
        match self {
            Self::MetAim => "met-aim",
            Self::MetBudget => "met-budget",
            Self::FlatWithinBudget => "flat-within-budget",
            Self::FlatAboveBudget => "flat-above-budget",
            Self::Shrinking => "shrinking",
            Self::ShrinkingSlowly => "shrinking-slowly",
            Self::AwaitingLull => "awaiting-lull",
            Self::Measuring => "measuring",
            Self::Requested => "requested",
            Self::Deadline => "deadline",
            Self::NotConverging => "not-converging",
        }
    }
}

/// Next step of the migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    SwitchOver { reason: Reason },
    NextRound { reason: Reason },
    PostCopy { reason: Reason },
    GiveUp { reason: Reason },
}

impl Decision {
    /// Stable name for records and logs.
    pub fn name(self) -> &'static str {
        match self {
            Self::SwitchOver { .. } => "switch-over",
            Self::NextRound { .. } => "next-round",
            Self::PostCopy { .. } => "post-copy",
            Self::GiveUp { .. } => "give-up",
        }
    }

    /// The reason for this decision.
    pub fn reason(self) -> Reason {
        match self {
            Self::SwitchOver { reason }
            | Self::NextRound { reason }
            | Self::PostCopy { reason }
            | Self::GiveUp { reason } => reason,
        }
    }
}

/// The blackout that would follow from switching over now; `None` without a rate.
pub fn estimated_downtime_ms(situation: &Situation) -> Option<f64> {
    let rate = situation.send_bytes_per_second.filter(|rate| *rate > 0.0)?;
    Some(situation.remaining_bytes / rate * 1e3 + situation.fixed_downtime_ms)
}

/// Decides after a round.
pub fn decide(situation: &Situation) -> Decision {
    let has_sent = situation.rounds_sent > 0;
    if situation.post_copy_requested && situation.post_copy_allowed && has_sent {
        return Decision::PostCopy { reason: Reason::Requested };
    }
    let late = situation.elapsed_ms >= situation.deadline_ms;
    let rate = situation.send_bytes_per_second.filter(|rate| *rate > 0.0 && has_sent);
    let Some(rate) = rate else {
        return if late { at_deadline(situation) } else {
            Decision::NextRound { reason: Reason::Measuring }
        };
    };
    let left = situation.remaining_bytes;
    let pass_ms = |bytes: f64| bytes / rate * 1e3;
    let fits = |bytes| pass_ms(bytes) + situation.fixed_downtime_ms <= situation.downtime_budget_ms;
    if fits(left) && pass_ms(left) <= AIM_MS {
        return Decision::SwitchOver { reason: Reason::MetAim };
    }
    if fits(left) && ends_early(situation, rate, pass_ms(left)) {
        return Decision::SwitchOver { reason: Reason::MetBudget };
    }
    if late {
        return if fits(left) { Decision::SwitchOver { reason: Reason::FlatWithinBudget } } else {
            at_deadline(situation)
        };
    }
    let trend = situation.trend.after(left);
    let left_later = left * (left / situation.trend.last_bytes).powi(SLOW_ROUNDS as i32);
    let gains_little = trend.slow_rounds >= SLOW_ROUNDS && !fits(left_later);
    if situation.post_copy_allowed && gains_little && !fits(trend.least_bytes) {
        return Decision::PostCopy { reason: Reason::ShrinkingSlowly };
    }
    if trend.flat_rounds < FLAT_ROUNDS_MIN {
        return Decision::NextRound { reason: Reason::Shrinking };
    }
    let waits = trend.flat_rounds < LULL_ROUNDS_MAX && !trend.is_lull(left);
    if waits && fits(trend.least_bytes) {
        return Decision::NextRound { reason: Reason::AwaitingLull };
    }
    if fits(left) {
        return Decision::SwitchOver { reason: Reason::FlatWithinBudget };
    }
    if situation.post_copy_allowed && trend.flat_rounds >= situation.post_copy_after_rounds {
        return Decision::PostCopy { reason: Reason::FlatAboveBudget };
    }
    if trend.flat_rounds >= FLAT_ROUNDS_MAX && situation.elapsed_ms >= GIVE_UP_AFTER_MS {
        return Decision::GiveUp { reason: Reason::NotConverging };
    }
    Decision::NextRound { reason: Reason::FlatAboveBudget }
}

/// Whether a long or slow path should stop at a last pass that fits. Where the path itself uses
/// up the budget, it stops once the pass is small beside the path's own delay.
fn ends_early(situation: &Situation, rate: f64, pass_ms: f64) -> bool {
    let Situation { downtime_budget_ms, fixed_downtime_ms, path_ms, .. } = *situation;
    let room_ms = downtime_budget_ms - fixed_downtime_ms - path_ms;
    let pass_ms_max = if room_ms < RESERVE_MS / 2.0 { path_ms / 2.0 } else { room_ms - RESERVE_MS };
    // The first round's rate is that of idle memory, which often compresses far better.
    situation.rounds_sent > 1
        && (path_ms >= LONG_PATH_MS || rate < SLOW_PATH_BYTES_PER_SECOND)
        && pass_ms <= pass_ms_max
}

fn at_deadline(situation: &Situation) -> Decision {
    if situation.post_copy_allowed && situation.rounds_sent > 0 {
        return Decision::PostCopy { reason: Reason::Deadline };
    }
    Decision::GiveUp { reason: Reason::Deadline }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const CALM: Situation = Situation {
        rounds_sent: 3,
        remaining_bytes: 1e6,
        trend: Trend { least_bytes: 10e6, ..Trend::UNKNOWN },
        send_bytes_per_second: Some(1e9),
        dirty_bytes_per_second: 1e6,
        downtime_budget_ms: 100.0,
        fixed_downtime_ms: 5.0,
        path_ms: 0.0,
        post_copy_allowed: false,
        post_copy_after_rounds: FLAT_ROUNDS_MIN,
        post_copy_requested: false,
        elapsed_ms: 500.0,
        deadline_ms: 60_000.0,
    };

    #[test]
    fn table_of_decisions() {
        let flat_at = |bytes, flat_rounds| Situation {
            remaining_bytes: bytes,
            trend: Trend { least_bytes: bytes, flat_rounds, ..Trend::UNKNOWN },
            ..CALM
        };
        let (flat, above) = (flat_at(50e6, 1), flat_at(500e6, 1));
        let consent = Situation { post_copy_allowed: true, ..above };
        let patient = Situation { post_copy_after_rounds: 3, ..consent };
        let third = Situation { trend: Trend { flat_rounds: 2, ..patient.trend }, ..patient };
        let hopeless = Situation { elapsed_ms: 31_000.0, ..flat_at(500e6, 63) };
        let late = Situation { elapsed_ms: 60_000.0, ..above };
        let late_and_short = Situation { elapsed_ms: 60_000.0, ..flat_at(50e6, 0) };
        let next = |reason| Decision::NextRound { reason };
        let switch_over = |reason| Decision::SwitchOver { reason };
        let post_copy = |reason| Decision::PostCopy { reason };
        let cases = [
            (CALM, switch_over(Reason::MetAim)),
            (Situation { remaining_bytes: 5e6, ..CALM }, next(Reason::Shrinking)),
            (Situation { send_bytes_per_second: None, ..CALM }, next(Reason::Measuring)),
            (flat, switch_over(Reason::FlatWithinBudget)),
            (flat_at(50e6, 0), next(Reason::Shrinking)),
            (above, next(Reason::FlatAboveBudget)),
            (consent, post_copy(Reason::FlatAboveBudget)),
            (patient, next(Reason::FlatAboveBudget)),
            (third, post_copy(Reason::FlatAboveBudget)),
            (hopeless, Decision::GiveUp { reason: Reason::NotConverging }),
            (late, Decision::GiveUp { reason: Reason::Deadline }),
            (Situation { post_copy_allowed: true, ..late }, post_copy(Reason::Deadline)),
            (late_and_short, switch_over(Reason::FlatWithinBudget)),
            (Situation { post_copy_requested: true, ..consent }, post_copy(Reason::Requested)),
            (Situation { post_copy_requested: true, ..CALM }, switch_over(Reason::MetAim)),
        ];
        for (situation, expected) in cases {
            assert_eq!(decide(&situation), expected, "{situation:?}");
        }
    }

    /// Plays rounds that leave these MB, over and over, at 1 GB/s. Returns the round that ended
    /// them, how, and what was left.
    fn play(series: &[f64], base: &Situation) -> (usize, Decision, f64) {
        let mut situation = Situation { trend: Trend::UNKNOWN, ..*base };
        for (round, left) in series.iter().cycle().take(1_000).enumerate() {
            situation.remaining_bytes = left * 1e6;
            situation.elapsed_ms += left;
            let decision = decide(&situation);
            if !matches!(decision, Decision::NextRound { .. }) {
                return (round, decision, *left);
            }
            situation.trend = situation.trend.after(situation.remaining_bytes);
        }
        panic!("{series:?} never ends");
    }

    #[test]
    fn writes_that_come_in_waves_end_the_rounds_at_a_quiet_moment() {
        let switch_over = Decision::SwitchOver { reason: Reason::FlatWithinBudget };
        // The budget leaves 95 MB; in the later ones only a quiet moment fits it.
        let cases: [(&[f64], usize, f64); 8] = [
            (&[40.0, 20.0], 3, 20.0),
            (&[20.0, 40.0], 2, 20.0),
            (&[40.0, 40.0, 20.0], 5, 20.0),
            (&[30.0, 80.0, 50.0, 60.0], 4, 30.0),
            (&[20.0, 30.0, 45.0, 65.0, 90.0], 5, 20.0),
            (&[200.0, 90.0], 3, 90.0),
            (&[300.0, 250.0, 200.0, 50.0], 7, 50.0),
            (&[400.0, 25.0, 300.0, 28.0, 500.0, 24.0], 3, 28.0),
        ];
        for (series, round, left) in cases {
            for post_copy_allowed in [false, true] {
                let base = Situation { post_copy_allowed, ..CALM };
                assert_eq!(play(series, &base), (round, switch_over, left), "{series:?}");
            }
        }
    }

    #[test]
    fn rounds_that_gain_little_end_in_post_copy_only_with_consent_and_far_from_the_budget() {
        let shrinking = |first: f64, ratio: f64| -> Vec<f64> {
            (0..60).map(|round| first * ratio.powi(round)).collect()
        };
        let consent = Situation { post_copy_allowed: true, ..CALM };
        let (round, decision, _) = play(&shrinking(1_600.0, 0.85), &consent);
        assert_eq!((round, decision.reason()), (3, Reason::ShrinkingSlowly));
        for (series, base) in [
            (shrinking(1_600.0, 0.85), CALM),
            (shrinking(1_600.0, 0.7), consent),
            (shrinking(200.0, 0.85), consent),
        ] {
            assert_eq!(play(&series, &base).1.name(), "switch-over");
        }
    }

    #[test]
    fn only_a_long_or_slow_path_stops_at_the_budget() {
        let passes_ms = [800.0, 200.0, 90.0, 50.0, 30.0, 10.0, 2.0];
        for (rate, path_ms, downtime_budget_ms, round, reason) in [
            (1e9, 0.2, 300.0, 6, Reason::MetAim),
            (125e6, 1.0, 100.0, 6, Reason::MetAim),
            (20e6, 0.2, 100.0, 3, Reason::MetBudget),
            (1e9, 50.0, 300.0, 1, Reason::MetBudget),
            (1e9, 70.0, 300.0, 2, Reason::MetBudget),
            (20e6, 60.0, 100.0, 6, Reason::MetAim),
            (20e6, 80.0, 100.0, 4, Reason::MetBudget),
            (20e6, 600.0, 100.0, 2, Reason::MetBudget),
        ] {
            let base =
                Situation { send_bytes_per_second: Some(rate), path_ms, downtime_budget_ms, ..CALM };
            let (last, decision, _) = play(&passes_ms.map(|ms| ms * rate / 1e9), &base);
            assert_eq!((last, decision), (round, Decision::SwitchOver { reason }), "{base:?}");
        }
    }

    #[test]
    fn the_rate_of_the_first_round_ends_nothing_early() {
        let slow = Situation { send_bytes_per_second: Some(30e6), ..CALM };
        let after = |rounds_sent| decide(&Situation { rounds_sent, ..slow }).reason();
        assert_eq!([after(1), after(2)], [Reason::Shrinking, Reason::MetBudget]);
    }

    #[test]
    fn a_quiet_moment_that_does_not_come_again_is_not_waited_for() {
        let mut once = vec![80.0; 100];
        once[0] = 20.0;
        let (round, decision, _) = play(&once, &CALM);
        assert_eq!(decision, Decision::SwitchOver { reason: Reason::FlatWithinBudget });
        assert_eq!(round, LULL_ROUNDS_MAX as usize);
        let waves = [400.0, 200.0];
        let consent = Situation { post_copy_allowed: true, ..CALM };
        let post_copy = Decision::PostCopy { reason: Reason::FlatAboveBudget };
        assert_eq!(play(&waves, &consent), (3, post_copy, 200.0));
        let given_up = Decision::GiveUp { reason: Reason::NotConverging };
        assert_eq!(play(&waves, &CALM).1, given_up);
    }

    proptest! {
        #[test]
        fn whatever_a_guest_leaves_its_rounds_end(
            series in proptest::collection::vec(4.0..95.0_f64, 1..12),
        ) {
            let (round, decision, _) = play(&series, &CALM);
            prop_assert_eq!(decision.name(), "switch-over");
            // The least can't fall clearly more than 15 times between 95 MB and 4.
            prop_assert!(round <= 16 * LULL_ROUNDS_MAX as usize);
        }

        #[test]
        fn never_above_budget_and_never_without_consent(
            rounds_sent in 0_u32..10, remaining_bytes in 0.0..1e10_f64,
            least_bytes in 0.0..1e10_f64, flat_rounds in 0_u32..80,
            rate in proptest::option::of(0.0..1e10_f64), budget in 0.0..1e4_f64,
            allowed in any::<bool>(), requested in any::<bool>(), elapsed_ms in 0.0..1e5_f64,
        ) {
            let situation = Situation {
                rounds_sent, remaining_bytes,
                trend: Trend { least_bytes, flat_rounds, ..Trend::UNKNOWN },
                send_bytes_per_second: rate, downtime_budget_ms: budget,
                post_copy_allowed: allowed, post_copy_requested: requested, elapsed_ms, ..CALM
            };
            match decide(&situation) {
                Decision::SwitchOver { .. } => {
                    prop_assert!(estimated_downtime_ms(&situation).is_some_and(|ms| ms <= budget));
                }
                Decision::PostCopy { .. } => prop_assert!(allowed && rounds_sent > 0),
                Decision::GiveUp { .. } => prop_assert!(elapsed_ms >= GIVE_UP_AFTER_MS),
                Decision::NextRound { .. } => prop_assert!(elapsed_ms < situation.deadline_ms),
            }
        }
    }
}
