//! Keeps the outcomes of clients' changes that no longer fit in a register's record, so that retries can still be
//! recognized.
//!
//! A record remembers the outcomes of only a few clients. If more clients use the key, the outcome of a client's last
//! change is often evicted before its next change arrives. A coordinator can keep the evicted outcomes in memory as
//! long as it makes all writes to the register itself.

use std::collections::BTreeMap;

use super::record::Remembered;
use crate::causality::Ballot;
use crate::limits::REGISTER_OLDER_MAX;

/// An in-memory extension of a register's retry-detection list: the results of client writes that were evicted from
/// that list. A coordinator keeps it until another coordinator writes the register.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OlderOutcomes {
    /// No outcome with a ballot above this one has been lost. Each is either in `outcomes` or still stored in the
    /// register.
    since: Ballot,
    /// The evicted outcomes, by client id.
    outcomes: BTreeMap<u64, Remembered>,
}

impl OlderOutcomes {
    /// Creates an empty set, which will collect the write outcomes evicted from a register. `forgotten` is the highest
    /// ballot among the outcomes evicted so far.
    pub fn since(forgotten: Ballot) -> OlderOutcomes {
        OlderOutcomes { since: forgotten, outcomes: BTreeMap::new() }
    }

    /// True if no write outcome with a ballot above `seen` has been lost. Each is then in this set or still stored in
    /// the register.
    pub(super) fn reach(&self, seen: Ballot) -> bool {
        self.since <= seen
    }

    pub(super) fn find(&self, client: u64) -> Option<Remembered> {
        self.outcomes.get(&client).copied()
    }

    /// Adds an outcome that was evicted from the record. If the set grows too large, its older half is dropped.
    pub(super) fn add(&mut self, outcome: Remembered) {
        self.outcomes.insert(outcome.client, outcome);
        if REGISTER_OLDER_MAX < self.outcomes.len() {
            let mut ballots: Vec<Ballot> = self.outcomes.values().map(|outcome| outcome.ballot).collect();
            let (_, median, _) = ballots.select_nth_unstable(REGISTER_OLDER_MAX / 2);
            self.since = self.since.max(*median);
            self.outcomes.retain(|_, outcome| self.since < outcome.ballot);
        }
    }

    /// The bytes that the outcomes take in memory.
    pub fn bytes(&self) -> usize {
        self.outcomes.len() * size_of::<(u64, Remembered)>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::{Dot, Hlc};
    use crate::limits::REGISTER_CLIENTS_MAX;
    use crate::message::request::{Action, Change, Condition};
    use crate::register::{RegisterRecord, Rejection, Version};

    /// Adds 1 under the next ballot, for a client that has seen nothing of the register. Returns the sum.
    fn add(
        record: &mut RegisterRecord,
        older: &mut OlderOutcomes,
        (client, number): (u64, u64),
    ) -> Result<i64, Rejection> {
        let (condition, action) = (Condition::Always, Action::Add(1));
        let change = Change { client, number, since: 0, context: Default::default(), condition, action };
        record.accepted = Ballot { epoch: 1, dot: Dot { hlc: Hlc(record.accepted.dot.hlc.0 + 1), ..Dot::default() } };
        record.make_knowing(older, (record.accepted, Version::default()), &change, None).map(|made| made.sum)
    }

    #[test]
    fn a_coordinator_knows_the_changes_of_more_clients_than_the_record() {
        let (mut record, mut older) = (RegisterRecord::default(), OlderOutcomes::since(Ballot::default()));
        let clients = 10 * REGISTER_CLIENTS_MAX as u64;
        for number in 1..4 {
            for client in 0..clients {
                let sum = Ok((client + 1 + (number - 1) * clients) as i64);
                assert_eq!(add(&mut record, &mut older, (client, number)), sum);
                assert_eq!(add(&mut record, &mut older, (client, number)), sum, "it is made once");
            }
        }
        assert_eq!(add(&mut record, &mut older, (0, 3)), Ok(2 * clients as i64 + 1), "the record has forgotten it");
        assert_eq!(add(&mut record, &mut older, (0, 2)), Err(Rejection::GoneOn));
        let mut another = OlderOutcomes::since(record.forgotten);
        assert_eq!(add(&mut record, &mut another, (0, 3)), Err(Rejection::NotRemembered));
    }

    #[test]
    fn what_a_coordinator_has_no_room_for_may_have_been_made() {
        let (mut record, mut older) = (RegisterRecord::default(), OlderOutcomes::since(Ballot::default()));
        for client in 0..2 * REGISTER_OLDER_MAX as u64 {
            let added = add(&mut record, &mut older, (client, 1));
            assert!(added.is_ok() || added == Err(Rejection::NotRemembered), "{added:?}");
            assert!(older.outcomes.len() <= REGISTER_OLDER_MAX);
        }
        assert_eq!(add(&mut record, &mut older, (0, 1)), Err(Rejection::NotRemembered));
    }
}
