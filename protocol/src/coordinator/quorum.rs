//! Counts the answers to a request against its required quorum.
//!
//! A replica counts once, however often it answers. An answer after a failure still counts.

use crate::ring::replica_set::ReplicaSet;

/// Tracks which nodes have answered a request, and whether they form a quorum. Nodes are identified by their index in
/// the preference list. In a sloppy quorum, a fallback node counts like a replica once it has been asked.
///
/// During a ring change, the quorum must be reached both in the current ring and in the next one. One answer can count
/// in both.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Quorum {
    ring: Side,
    /// The quorum requirement in the target ring of a ring change. Equal to `ring` if no change is in progress.
    next: Side,
    fallbacks: ReplicaSet,
    answered: ReplicaSet,
    failed: ReplicaSet,
}

/// The quorum requirement for a key in one ring layout: its replicas, and how many of them must answer. A ring change
/// has two layouts, the current and the next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Side {
    pub replicas: ReplicaSet,
    /// How many of `replicas` must answer.
    pub required: u8,
}

impl Quorum {
    /// Creates a quorum, with no answers yet, that must be reached both in the current `ring` and in the `next` one.
    ///
    /// # Panics
    /// Panics unless 1 <= `required` <= `replicas` <= 16 holds for both rings. Requests that violate this are refused
    /// earlier.
    pub fn joint(ring: Side, next: Side) -> Quorum {
        for Side { replicas, required } in [ring, next] {
            let replicas = replicas.count();
            assert!(1 <= required, "a quorum of nobody");
            assert!(required <= replicas, "a quorum of {required} among {replicas}");
            assert!(usize::from(replicas) <= crate::limits::REPLICAS_MAX, "{replicas} replicas");
        }
        let nobody = ReplicaSet::NONE;
        Quorum { ring, next, fallbacks: nobody, answered: nobody, failed: nobody }
    }

    /// Adds a fallback node to the quorum, so that its answer counts. `place` is its index in the preference list.
    pub fn add_fallback(&mut self, place: usize) {
        assert!(!self.replicas().has(place), "place {place} is a replica's");
        self.fallbacks.set(place);
    }

    /// Records that the node at index `place` of the preference list has answered. This overrides an earlier failure of
    /// that node.
    pub fn record_answer(&mut self, place: usize) {
        self.answered.set(place);
        self.failed.clear(place);
    }

    /// Records that the node at index `place` of the preference list has failed, unless it has already answered.
    pub fn record_failure(&mut self, place: usize) {
        if !self.answered.has(place) {
            self.failed.set(place);
        }
    }

    /// Records that the nodes in `places` are asked again, so that their earlier failures do not count.
    pub fn ask_again(&mut self, places: ReplicaSet) {
        self.failed = self.failed.without(places);
    }

    #[inline]
    pub fn is_reached(&self) -> bool {
        self.suffice(self.answered)
    }

    /// True if the replicas' answers alone reach the quorum, without counting fallback nodes.
    pub fn is_strict(&self) -> bool {
        self.replicas_suffice(self.answered)
    }

    /// True if the replicas among `answers` would form the quorum.
    pub fn replicas_suffice(&self, answers: ReplicaSet) -> bool {
        [self.ring, self.next].iter().all(|side| side.required <= answers.and(side.replicas).count())
    }

    /// The nodes that were asked and have not failed.
    #[inline]
    pub fn hoped(&self) -> ReplicaSet {
        self.asked().without(self.failed)
    }

    /// Can the nodes that were asked and have not failed still make up the quorum?
    #[inline]
    pub fn can_still_be_reached(&self) -> bool {
        self.missing() == 0
    }

    /// How many more nodes must be asked before the quorum can be reached.
    #[inline]
    pub fn missing(&self) -> u8 {
        self.lacking(self.hoped())
    }

    /// How many more answers are required.
    pub fn outstanding(&self) -> u8 {
        self.lacking(self.answered)
    }

    /// True if answers from the nodes in `answers` would form the quorum.
    #[inline]
    pub fn suffice(&self, answers: ReplicaSet) -> bool {
        self.lacking(answers) == 0
    }

    /// Returns the replicas from which more answers could help, given the nodes in `answers`. These are all replicas of
    /// each ring that still lacks its quorum, including those already in `answers`. During a ring change there are two
    /// rings, the current and the next.
    pub fn wanted(&self, answers: ReplicaSet) -> ReplicaSet {
        let wanted = |side: Side| if self.lacks(side, answers) == 0 { ReplicaSet::NONE } else { side.replicas };
        wanted(self.ring).or(wanted(self.next))
    }

    #[inline]
    fn lacking(&self, answers: ReplicaSet) -> u8 {
        let lacking = self.lacks(self.ring, answers);
        if self.ring == self.next { lacking } else { lacking.max(self.lacks(self.next, answers)) }
    }

    #[inline]
    fn lacks(&self, side: Side, answers: ReplicaSet) -> u8 {
        // Skip the counting if all replicas of this ring have answered.
        if answers.and(side.replicas) == side.replicas {
            return 0;
        }
        side.required.saturating_sub(answers.and(side.replicas.or(self.fallbacks)).count())
    }

    /// Has every node that was asked answered or failed?
    #[inline]
    pub fn is_complete(&self) -> bool {
        self.answered.or(self.failed) == self.asked()
    }

    fn asked(&self) -> ReplicaSet {
        self.replicas().or(self.fallbacks)
    }

    /// The union of the replicas in the current ring and in the next ring.
    #[inline]
    pub fn replicas(&self) -> ReplicaSet {
        self.ring.replicas.or(self.next.replicas)
    }

    /// The nodes that have answered.
    #[inline]
    pub fn answers(&self) -> ReplicaSet {
        self.answered
    }

    pub fn has_answered(&self, place: usize) -> bool {
        self.answered.has(place)
    }

    /// The nodes in `asked` that have neither answered nor failed.
    pub fn silent(&self, asked: ReplicaSet) -> ReplicaSet {
        let mut silent = asked.without(self.failed());
        asked.places().filter(|place| self.has_answered(*place)).for_each(|place| silent.clear(place));
        silent
    }

    /// The number of answers so far. It includes fallback nodes, but not nodes that become replicas only after a ring
    /// change.
    #[inline]
    pub fn answered(&self) -> u8 {
        self.answered.and(self.ring.replicas.or(self.fallbacks)).count()
    }

    /// The number of answers required in the current ring (R or W).
    pub fn required(&self) -> u8 {
        self.ring.required
    }

    /// The number of replicas in the current ring (N).
    pub fn copies(&self) -> u8 {
        self.ring.replicas.count()
    }

    /// True if one answer is enough for the quorum, and no ring change affects it.
    pub fn is_of_one(&self) -> bool {
        self.ring.required == 1 && self.ring == self.next
    }

    /// Nodes that failed and have not answered since.
    pub fn failed(&self) -> ReplicaSet {
        self.failed
    }

    pub fn fallbacks(&self) -> ReplicaSet {
        self.fallbacks
    }

    /// Returns a quorum with the same replicas and requirements, for a new request. It has no answers, failures or
    /// fallback nodes yet.
    pub fn anew(&self) -> Quorum {
        Quorum::joint(self.ring, self.next)
    }

    /// Discards all answers except those of the nodes in `kept`.
    pub fn recount(&mut self, kept: ReplicaSet) {
        self.answered = self.answered.and(kept);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quorum(required: u8, replicas: u8) -> Quorum {
        let side = Side { replicas: ReplicaSet::first(replicas), required };
        Quorum::joint(side, side)
    }

    #[test]
    fn one_replica_counts_once_however_often_it_answers() {
        let mut quorum = self::quorum(2, 3);
        quorum.record_answer(0);
        quorum.record_answer(0);
        assert!(!quorum.is_reached());
        quorum.record_answer(2);
        assert!(quorum.is_reached());
    }

    #[test]
    fn hope_ends_when_too_many_have_failed_and_returns_with_a_late_answer() {
        let mut quorum = self::quorum(2, 3);
        quorum.record_failure(0);
        assert!(quorum.can_still_be_reached());
        quorum.record_failure(1);
        assert!(!quorum.can_still_be_reached());
        quorum.record_answer(1);
        assert!(quorum.can_still_be_reached());
    }

    #[test]
    fn a_failure_after_an_answer_takes_nothing_back() {
        let mut quorum = self::quorum(1, 1);
        quorum.record_answer(0);
        quorum.record_failure(0);
        assert!(quorum.is_reached() && quorum.can_still_be_reached());
    }

    #[test]
    fn a_fallback_stands_in_and_makes_no_strict_quorum() {
        let mut quorum = self::quorum(2, 3);
        quorum.record_failure(0);
        quorum.record_failure(1);
        assert!(!quorum.can_still_be_reached());
        quorum.add_fallback(4);
        quorum.record_answer(2);
        assert!(quorum.can_still_be_reached() && !quorum.is_complete());
        quorum.record_answer(4);
        assert!(quorum.is_reached() && quorum.is_complete() && !quorum.is_strict());
    }

    #[test]
    fn while_the_ring_changes_a_quorum_is_reached_in_both_rings() {
        let side = |places: [usize; 3]| {
            let mut replicas = ReplicaSet::NONE;
            places.into_iter().for_each(|place| replicas.set(place));
            Side { replicas, required: 2 }
        };
        // Position 2 leaves the replicas, and position 3 joins them.
        let mut quorum = Quorum::joint(side([0, 1, 2]), side([0, 1, 3]));
        quorum.record_answer(0);
        quorum.record_answer(2);
        assert!(!quorum.is_reached() && !quorum.is_strict());
        assert_eq!(quorum.wanted(quorum.answered), side([0, 1, 3]).replicas);
        quorum.record_failure(1);
        assert!(quorum.can_still_be_reached());
        quorum.record_answer(3);
        assert!(quorum.is_reached() && quorum.is_strict() && quorum.is_complete());
    }

    #[test]
    fn a_recount_keeps_only_the_answers_that_still_stand() {
        let mut quorum = self::quorum(2, 3);
        quorum.record_answer(0);
        quorum.record_answer(1);
        quorum.recount(ReplicaSet::first(1));
        assert_eq!(quorum.answered(), 1);
    }
}
