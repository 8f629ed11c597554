//! Progress and time to completion of a migration; no estimate is given where none is reliable.
//!
//! The forecast simulates the rest of the migration: it sends the remainder at the link's rate,
//! lets the guest dirty memory according to its curve, and applies the real convergence rule.

use crate::convergence::{self, Decision, Reason, Situation};
use crate::dirtying::DirtyCurve;

/// Rounds that a forecast looks ahead: the rule gives up after fewer.
const FORECAST_ROUNDS_MAX: usize = 400;
/// Part of the first pass that must have been sent before a rate is trusted.
const TRUST_PART: f64 = 0.02;

/// Measurements of a migration at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Stats<'a> {
    /// Bytes of pages that had to be sent so far, pages dirtied again counted again.
    pub planned_bytes: f64,
    /// How many of them are applied at the target.
    pub done_bytes: f64,
    /// Bytes still to send for pages that are dirty, missing or in flight, without the pages that
    /// cost nothing.
    pub left_bytes: f64,
    /// On the wire, averaged over seconds.
    pub send_bytes_per_second: Option<f64>,
    /// Time since the dirty set was last cleared; writes since then are not counted yet.
    pub dirtying_ms: f64,
    /// The guest's dirtying curve.
    pub curve: &'a DirtyCurve,
    /// State after the last round; the forecast supplies its own rates and remainder.
    pub situation: Situation,
    /// Pre-copy has ended: only the remainder counts.
    pub decided: bool,
    /// Sending is paused on request.
    pub paused: bool,
    /// Every byte has been transferred.
    pub ended: bool,
}

/// Predicted outcome of a migration if link and guest stay as they are.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Forecast {
    /// No reliable prediction is possible.
    Unknown,
    /// Memory is transferred in `eta_ms`, including a last pass of `last_pass_ms` in the blackout.
    Ends { eta_ms: f64, last_pass_ms: f64, post_copy: bool },
    /// The migration will fail for this reason; a switchover would take at least `last_pass_ms`.
    GivenUp { reason: Reason, last_pass_ms: f64 },
}

impl Forecast {
    /// Stable name for records and users.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Ends { post_copy: false, .. } => "ends",
            Self::Ends { post_copy: true, .. } => "ends-by-post-copy",
            Self::GivenUp { reason: Reason::Deadline, .. } => "past-deadline",
            Self::GivenUp { .. } => "not-converging",
        }
    }

    /// Milliseconds until memory is transferred; `None` if unknown or never.
    pub fn eta_ms(&self) -> Option<f64> {
        match self {
            Self::Ends { eta_ms, .. } => Some(*eta_ms),
            Self::Unknown | Self::GivenUp { .. } => None,
        }
    }

    /// Duration of the last pass, or its lower bound.
    pub fn last_pass_ms(&self) -> Option<f64> {
        match self {
            Self::Ends { last_pass_ms, .. } | Self::GivenUp { last_pass_ms, .. } => {
                Some(*last_pass_ms)
            }
            Self::Unknown => None,
        }
    }
}

/// Simulates the rest of the migration.
pub fn outlook(stats: &Stats<'_>) -> Forecast {
    let ends = |eta_ms| Forecast::Ends { eta_ms, last_pass_ms: 0.0, post_copy: false };
    if stats.ended {
        return ends(0.0);
    }
    let known = stats.send_bytes_per_second.filter(|rate| *rate > 0.0);
    let Some(rate) = known.filter(|_| !stats.paused) else { return Forecast::Unknown };
    if stats.decided {
        return ends(stats.left_bytes / rate * 1e3);
    }
    if stats.done_bytes < stats.planned_bytes * TRUST_PART {
        return Forecast::Unknown;
    }
    forecast(stats, rate)
}

fn forecast(stats: &Stats<'_>, rate: f64) -> Forecast {
    let mut next = Situation { send_bytes_per_second: Some(rate), ..stats.situation };
    let (mut left, mut dirtying_ms) = (stats.left_bytes, stats.dirtying_ms);
    let mut total_ms = 0.0;
    let mut shortest_ms = f64::INFINITY;
    for _ in 0..FORECAST_ROUNDS_MAX {
        let round_ms = left / rate * 1e3;
        total_ms += round_ms;
        dirtying_ms += round_ms;
        left = stats.curve.after(dirtying_ms / 1e3);
        next.rounds_sent += 1;
        next.elapsed_ms += round_ms;
        next.remaining_bytes = left;
        next.dirty_bytes_per_second = stats.curve.rate();
        let pass_ms = left / rate * 1e3;
        shortest_ms = shortest_ms.min(pass_ms);
        match convergence::decide(&next) {
            Decision::SwitchOver { .. } => {
                return Forecast::Ends {
                    eta_ms: total_ms + pass_ms, last_pass_ms: pass_ms, post_copy: false,
                };
            }
            Decision::PostCopy { .. } => {
                return Forecast::Ends {
                    eta_ms: total_ms + pass_ms, last_pass_ms: 0.0, post_copy: true,
                };
            }
            Decision::GiveUp { reason } => {
                return Forecast::GivenUp { reason, last_pass_ms: shortest_ms };
            }
            Decision::NextRound { .. } => {}
        }
        next.trend = next.trend.after(left);
        dirtying_ms = 0.0;
    }
    Forecast::GivenUp { reason: Reason::NotConverging, last_pass_ms: shortest_ms }
}

/// Percent that never falls, and reaches 100 only at the end.
#[derive(Clone, Copy, Debug, Default)]
pub struct Percent {
    highest: f64,
}

impl Percent {
    /// Updates the percentage: elapsed time over elapsed plus remaining time, or the fraction of
    /// bytes while there is no estimate.
    pub fn update(&mut self, stats: &Stats<'_>, outlook: &Forecast, elapsed_ms: f64) -> f64 {
        let bytes_share = if stats.planned_bytes > 0.0 {
            stats.done_bytes / stats.planned_bytes
        } else {
            0.0
        };
        let share = match outlook.eta_ms() {
            Some(left) if elapsed_ms + left > 0.0 => elapsed_ms / (elapsed_ms + left),
            _ => bytes_share,
        };
        let percent = if stats.ended { 100.0 } else { (share * 100.0).clamp(0.0, 99.0) };
        self.highest = self.highest.max(percent);
        self.highest
    }
}

#[cfg(test)]
mod tests;
