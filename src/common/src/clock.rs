//! The wall clock, for the times in reports and records.

use std::time::{SystemTime, UNIX_EPOCH};

/// The wall-clock time in milliseconds since 1970.
pub fn unix_millis() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}
