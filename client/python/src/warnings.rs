//! Keeps the warnings of the Rust client until Python fetches them, because this module never calls Python code.

use std::sync::Mutex;

use log::{Level, LevelFilter, Log, Metadata, Record};
use pyo3::pyfunction;

/// The most warnings that wait. A client has one for each site and cause.
const WARNINGS_MAX: usize = 64;

/// It is never waited for, because a fork may copy it while another thread has locked it.
static WARNINGS: Warnings = Warnings(Mutex::new(Vec::new()));

struct Warnings(Mutex<Vec<String>>);

impl Log for Warnings {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.level() <= Level::Warn && metadata.target() == "rondo"
    }

    fn log(&self, record: &Record<'_>) {
        if let Ok(mut warnings) = self.0.try_lock()
            && self.enabled(record.metadata())
            && warnings.len() < WARNINGS_MAX
        {
            warnings.push(record.args().to_string());
        }
    }

    fn flush(&self) {}
}

/// Begins to keep warnings. Further calls change nothing.
pub fn keep() {
    if log::set_logger(&WARNINGS).is_ok() {
        log::set_max_level(LevelFilter::Warn);
    }
}

/// Returns the warnings since the last call.
#[pyfunction]
pub fn take_warnings() -> Vec<String> {
    WARNINGS.0.try_lock().map(|mut warnings| core::mem::take(&mut *warnings)).unwrap_or_default()
}
