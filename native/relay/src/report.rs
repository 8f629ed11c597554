//! User output: a line when QEMU may start, statistics during the migration, and the result.

use std::io::{Write, stdout};
use std::time::{Duration, Instant};

use serde_json::json;

use crate::Stats;
use crate::channels::{Channel, Channels};
use crate::window::Window;

const REPORT_EVERY: Duration = Duration::from_secs(1);
/// The guest may be paused for its last pages, and only a broken connection makes QEMU resume it,
/// so a longer wait would only add downtime.
const STILL_MAX: Duration = Duration::from_secs(15);

pub(crate) struct Report {
    began: Instant,
    json: bool,
}

impl Report {
    pub(crate) fn new(json: bool) -> Self {
        Self { began: Instant::now(), json }
    }

    pub(crate) fn ready(&self, what: &str) {
        self.log("ready", what);
    }

    fn log(&self, message: &str, what: &str) {
        if self.json {
            print(&json!({ "msg": message, "what": what }).to_string());
        } else {
            print(&format!("{message}: {what}"));
        }
    }

    fn log_progress(&self, what: &str, channels: &[Channel], bytes_under_way: u64) {
        let sum = |part: fn(&Stats) -> u64| -> u64 {
            channels.iter().map(|channel| part(&channel.stats)).sum()
        };
        let (stream, lane) = (sum(|one| one.stream_bytes), sum(|one| one.lane_bytes));
        if !self.json {
            let share = 100.0 * lane as f64 / stream.max(1) as f64;
            let (stream, lane) = (stream as f64 / 1e6, lane as f64 / 1e6);
            let channels = channels.len();
            return print(&format!(
                "{what}: {stream:.1} MB in {lane:.1} MB ({share:.0} %), {channels} channels"
            ));
        }
        let line = json!({
            "msg": what, "elapsedMs": self.began.elapsed().as_millis() as u64,
            "channels": channels.len(), "streamBytes": stream, "laneBytes": lane,
            "bytesUnderWay": bytes_under_way, "otherBytes": sum(|one| one.other_bytes),
            "newPages": sum(|one| one.new_pages), "changedPages": sum(|one| one.changed_pages),
            "knownPages": sum(|one| one.known_pages), "zeroPages": sum(|one| one.zero_pages),
        });
        print(&line.to_string());
    }

    /// Says which channels went as they were, in part or whole.
    fn report_opaque(&self, channels: &[Channel]) {
        for (number, channel) in channels.iter().enumerate() {
            if let Some(why) = channel.lost {
                self.log("note", &format!("channel {number} was partly not recognised: {why}"));
            }
        }
    }
}

/// Ignores write errors: the migration continues if the reader has gone.
fn print(line: &str) {
    let _ = writeln!(stdout(), "{line}");
}

/// Reports progress until all channels have ended.
pub(crate) fn follow(
    report: &Report,
    channels: &Channels,
    window: Option<&Window>,
) -> Result<(), String> {
    loop {
        let ended = channels.wait(REPORT_EVERY);
        let (all, under_way) = (channels.all(), window.map_or(0, Window::bytes));
        if let Some(ended) = ended {
            report.report_opaque(&all);
            report.log_progress(if ended.is_ok() { "ended" } else { "failed" }, &all, under_way);
            return ended;
        }
        if !all.is_empty() {
            report.log_progress("under way", &all, under_way);
        }
        if window.is_some_and(|window| window.is_stalled(STILL_MAX)) {
            channels.fail("the other end has accepted no data for 15 s".to_owned());
        }
    }
}
