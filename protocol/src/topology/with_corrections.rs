//! Adds and removes the corrections of the time in a topology. `time_corrections.rs` has their invariants.

use std::sync::Arc;

use super::time_corrections::{DecidedCorrection, TimeCorrections};
use super::{ChangeError, Sweeps, Topology};
use crate::causality::Hlc;
use crate::limits::TIME_CORRECTIONS_MAX;
use crate::object::TimeCorrection;

impl Topology {
    /// Adds a correction for the versions after `time`, of which `latest` is the last that is known.
    pub(super) fn correct_time(&mut self, time: Hlc, latest: Hlc) -> Result<(), ChangeError> {
        let time = Hlc::from_millis(time.millis());
        // It would skip all objects up to the horizon that it has copied.
        if time < self.sweeps.horizon.time
            && let Some(standby) = self.site.enrolled().next()
        {
            return Err(ChangeError::StandbyHasFutureSweeps { address: standby.address.clone() });
        }
        let correction = TimeCorrection { time, latest, ballot_epoch: self.site.ballot_epoch(self.epoch) };
        let known = self.options.time_corrections.get_or_insert_default();
        // A repeated request must not add a second correction with the same mark.
        if known.iter().any(|known| known.correction.time == time) {
            return Ok(());
        }
        if TIME_CORRECTIONS_MAX <= known.len() {
            return Err(ChangeError::TooMany {
                what: "corrections of the time that await a sweep",
                max: TIME_CORRECTIONS_MAX,
            });
        }
        known.push(DecidedCorrection { epoch: self.epoch, correction });
        let Sweeps { latest, swept, horizon } = &mut self.sweeps;
        [latest, swept, horizon].into_iter().for_each(|sweep| sweep.time = sweep.time.min(time));
        self.retain_freed_names(|freed| freed <= time);
        Ok(())
    }

    /// The time that all new versions and sweeps must pass; 0 without a correction.
    pub(super) fn correction_mark(&self) -> Hlc {
        self.options.time_corrections.iter().flatten().last().map_or(Hlc(0), |last| last.correction.mark())
    }

    /// Removes the corrections that have had their two sweeps, and all of a standby.
    pub(super) fn remove_spent_corrections(&mut self) {
        let is_needed = |known: &DecidedCorrection| self.sweeps.swept.epoch < known.epoch && self.site.link().is_none();
        let needed: Vec<_> = self.options.time_corrections.take().into_iter().flatten().filter(is_needed).collect();
        self.options.time_corrections = Some(needed).filter(|needed| !needed.is_empty());
    }

    pub(super) fn time_corrections(&self) -> Option<Arc<TimeCorrections>> {
        TimeCorrections::new(self.options.time_corrections.as_ref()?, self.sweeps.latest.epoch).map(Arc::new)
    }
}
