//! What a member remembers about a rolling restart. It is a state machine without I/O.

use std::time::Duration;

use super::limits::RESERVED_FOR;

/// All times are those since the start of the process.
#[derive(Default)]
pub(super) struct RestartMarks {
    is_due: bool,
    pub(super) is_unfinished: bool,
    /// When the member was reserved, and the installation that it checked then.
    reserved: Option<(Duration, u64)>,
    pub(super) is_stopping: bool,
}

impl RestartMarks {
    /// A process that a step has started knows that the restart is unfinished, even if it is the only member.
    pub(super) fn new(is_restarted: bool) -> RestartMarks {
        RestartMarks { is_unfinished: is_restarted, ..RestartMarks::default() }
    }

    pub(super) fn begin(&mut self) {
        self.is_due = true;
    }

    /// `is_changed` is true if the member has another installation than the one that it runs.
    pub(super) fn is_due(&self, is_changed: bool) -> bool {
        self.is_due || is_changed
    }

    pub(super) fn reserve(&mut self, now: Duration, installation: u64) {
        self.reserved = Some((now, installation));
    }

    pub(super) fn release(&mut self) {
        self.reserved = None;
    }

    /// The installation for which the member is reserved.
    pub(super) fn reservation(&self, now: Duration) -> Option<u64> {
        self.reserved.filter(|(at, _)| now.saturating_sub(*at) < RESERVED_FOR).map(|(_, installation)| installation)
    }

    /// Returns true if the member must begin to stop, and false if it has begun already.
    pub(super) fn stop(&mut self, now: Duration) -> Result<bool, String> {
        self.reservation(now).ok_or("its reservation has ended")?;
        Ok(!std::mem::replace(&mut self.is_stopping, true))
    }
}
