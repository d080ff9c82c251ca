//! Bounds the foreign keys that the catalogue's last report may have counted.
//!
//! A report lags behind the store. It still counts a former copy for some time after repair has removed it, so the
//! current measure of repair is too low for it. The bound is the highest measure since a moment that the report covers.

use rondo_protocol::repair::ForeignKeys;
use rondo_storage::Lsn;

#[derive(Debug, Default)]
pub(super) struct CountedForeign {
    /// `None` until a report covers a moment at which the measure was known.
    bound: Option<ForeignKeys>,
    /// The last record at a later moment, and the highest measure since then.
    mark: Option<(Lsn, ForeignKeys)>,
}

impl CountedForeign {
    pub(super) fn bound(&self) -> Option<ForeignKeys> {
        self.bound
    }

    pub(super) fn observe(&mut self, current: ForeignKeys) {
        let marked = self.mark.as_mut().map(|(_, highest)| highest);
        marked.into_iter().chain(&mut self.bound).for_each(|highest| *highest = highest.zip(current, u64::max));
    }

    /// Notes that a job for a report begins, when the store's last record is `last`.
    pub(super) fn on_job(&mut self, last: Lsn, current: Option<ForeignKeys>) {
        self.mark = self.mark.or(current.map(|current| (last, current)));
    }

    /// Notes that the job has counted all records up to `upto`, and all drops before it began.
    pub(super) fn on_report(&mut self, upto: Lsn) {
        self.bound = self.mark.take_if(|(lsn, _)| *lsn <= upto).map(|(_, highest)| highest).or(self.bound);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_former_copy_counts_until_a_report_covers_its_removal() {
        let (none, former) = (ForeignKeys::default(), ForeignKeys { groups: 5, former_groups: 5, bytes: 5 });
        let mut counted = CountedForeign::default();
        let mut report = |current, last, upto| {
            counted.observe(current);
            counted.on_job(Lsn(last), Some(current));
            counted.on_report(Lsn(upto));
            counted.bound()
        };
        assert_eq!([report(none, 10, 0), report(none, 10, 10)], [None, Some(none)]);
        assert_eq!([report(former, 10, 10), report(none, 90, 10), report(none, 95, 89)], [Some(former); 3]);
        assert_eq!(report(none, 99, 90), Some(none));
    }
}
