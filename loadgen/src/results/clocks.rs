//! Compares the clocks of two load generators through the clock of a server that both have read.

use core::time::Duration;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// By the name of the server.
#[derive(Default, Debug, Serialize, Deserialize)]
pub(crate) struct ServerClocks(pub(crate) BTreeMap<String, ClockReading>);

/// The server's clock minus the generator's is between these milliseconds.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct ClockReading {
    least: i64,
    most: i64,
}

impl ClockReading {
    /// The server's `clock` is rounded down to milliseconds.
    pub(crate) fn between(asked_at: Duration, clock: Duration, answered_at: Duration) -> ClockReading {
        let [asked_at, clock, answered_at] = [asked_at, clock, answered_at].map(|time| time.as_millis() as i64);
        ClockReading { least: clock - answered_at - 1, most: clock - asked_at + 1 }
    }
}

impl ServerClocks {
    /// The seconds by which the generator of `other` is behind for certain; `None` without a common server. The server
    /// with the smallest difference counts, because another one may have restarted between the readings.
    pub(crate) fn lead_over(&self, other: &ServerClocks) -> Option<f64> {
        let leads = self.0.iter().filter_map(|(name, ours)| {
            let theirs = other.0.get(name)?;
            Some(
                theirs
                    .least
                    .saturating_sub(ours.most)
                    .max(0)
                    .saturating_add(theirs.most.saturating_sub(ours.least).min(0)),
            )
        });
        leads.min_by_key(|millis| millis.unsigned_abs()).map(|millis| millis as f64 / 1e3)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn clocks(readings: &[(&str, i64, i64)]) -> ServerClocks {
        ServerClocks(
            readings.iter().map(|&(name, least, most)| (name.to_owned(), ClockReading { least, most })).collect(),
        )
    }

    #[test]
    fn neither_a_slow_reading_nor_a_restart_is_a_wrong_clock() {
        let ours = clocks(&[("a", 100, 110), ("b", 500, 510)]);
        assert_eq!(ours.lead_over(&clocks(&[("a", -900, 105)])), Some(0.0));
        assert_eq!(ours.lead_over(&clocks(&[("a", -90_000, -89_000), ("b", 505, 515)])), Some(0.0));
        assert_eq!(ours.lead_over(&clocks(&[("a", 8110, 8120)])), Some(8.0));
        assert_eq!(ours.lead_over(&clocks(&[("a", -7910, -7900)])), Some(-8.0));
        assert_eq!(ours.lead_over(&clocks(&[("c", 0, 0)])), None);
    }
}
