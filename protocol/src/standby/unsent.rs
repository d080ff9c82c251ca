//! Decides which writes of a former primary `rondo standby rejoin` saves, and in which directory.
//!
//! A value is dropped only if the new primary holds it, or holds a version vector that covers it. Neither the absence
//! of a key nor the time that the standby has claimed proves anything: that claim omits writes that a sloppy quorum has
//! acknowledged, and depends on clocks. Times only choose the directory of a value that is saved in any case.
//!
//! A write goes to `missing` or `deleted` only if the former primary had seen all that the new one holds of its key.

use super::compare::{lacks, live_values};
use super::parting::shared_until;
use crate::causality::{Ballot, Hlc};
use crate::limits::{CLOCK_SKEW_MAX, REQUEST_TIMEOUT_MAX};
use crate::object::{ConflictPolicy, EncodedObject};
use crate::planted::{Planted, is_planted};
use crate::register::{RegisterRecord, Verdict};
use crate::topology::Topology;
use crate::topology::history::SiteHistory;
use crate::view::Keyspace;

/// The state, at the new primary, of a write that the former one has.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum UnsentKind {
    /// The new primary lacks the value, and cannot have deleted it.
    Missing,
    /// Both sites have written the key, and the new primary lacks the value of the former one.
    Conflict,
    /// The new primary lacks the value, and has deleted the key or may have.
    Doubtful,
    /// The new primary has a later write, which may not have seen this value.
    Replaced,
    /// The new primary has a later write, and the value is older than the time up to which its copy was complete.
    Copied,
    /// The new primary lacks the delete.
    Deleted,
    /// The former primary has deleted a key that the new one has written since. Or it has no trace of the key, and may
    /// have purged its tombstone.
    DoubtfulDelete,
}

/// The facts about both clusters by which the keys of one keyspace are judged.
#[derive(Clone, Copy, Debug)]
pub struct UnsentRules {
    policy: ConflictPolicy,
    /// True if the new primary has another keyspace of this name, because one of the clusters has created it again.
    is_recreated: bool,
    /// The times up to which each cluster may have purged tombstones. A tombstone is later than the value it replaces.
    former_horizon: Hlc,
    primary_horizon: Hlc,
    /// The former primary has seen each write of the new one up to the first time, and none after the second.
    shared_until: Hlc,
    apart_from: Hlc,
    /// Each write with an earlier time had ended before the time up to which the new primary's copy was complete.
    copied_before: Hlc,
    /// A time that the clocks of both clusters have reached.
    now: Hlc,
}

impl UnsentKind {
    pub const ALL: [UnsentKind; 7] = [
        UnsentKind::Missing,
        UnsentKind::Conflict,
        UnsentKind::Doubtful,
        UnsentKind::Replaced,
        UnsentKind::Copied,
        UnsentKind::Deleted,
        UnsentKind::DoubtfulDelete,
    ];

    pub fn directory(self) -> &'static str {
        match self {
            UnsentKind::Missing => "missing",
            UnsentKind::Conflict => "conflicts",
            UnsentKind::Doubtful => "doubtful",
            UnsentKind::Replaced => "replaced",
            UnsentKind::Copied => "copied",
            UnsentKind::Deleted => "deleted",
            UnsentKind::DoubtfulDelete => "doubtful-deletes",
        }
    }

    pub fn is_delete(self) -> bool {
        match self {
            UnsentKind::Missing
            | UnsentKind::Conflict
            | UnsentKind::Doubtful
            | UnsentKind::Replaced
            | UnsentKind::Copied => false,
            UnsentKind::Deleted | UnsentKind::DoubtfulDelete => true,
        }
    }

    /// The harm that applying a file of this kind can do.
    pub fn warning(self) -> Option<&'static str> {
        match self {
            UnsentKind::Missing | UnsentKind::Deleted => None,
            UnsentKind::Conflict => {
                Some("both sites have written them: an import would replace the new primary's values")
            }
            UnsentKind::Doubtful => Some("the new primary may have deleted them: an import would bring them back"),
            UnsentKind::Replaced => Some("the new primary has later writes: an import would undo those"),
            UnsentKind::Copied => Some("the new primary had them, and has replaced them since"),
            UnsentKind::DoubtfulDelete => {
                Some("this cluster may have never had them, or the new primary has written them since")
            }
        }
    }
}

/// The time of the last write of an object, as its context states it.
pub fn version_time(object: &EncodedObject) -> Hlc {
    RegisterRecord::of(object)
        .map_or_else(|| object.latest(), |record| last_write(record.written, record.accepted).dot.hlc)
}

/// The ballot of a register's value. Without a value it is that of the last change, which is not before the delete.
pub fn last_write(written: Ballot, accepted: Ballot) -> Ballot {
    if written == Ballot::default() { accepted } else { written }
}

impl Topology {
    /// The keyspaces that `rejoin` compares and follows, given this cluster's `history`. Empty for all.
    pub fn rejoined_keyspaces(&self, history: &SiteHistory) -> Vec<String> {
        let followed = self.site.link().map_or(&history.followed, |link| &link.keyspaces);
        followed.clone()
    }
}

impl UnsentRules {
    /// The rules for `keyspace` of the cluster `former`. `history` is that of `primary`.
    pub fn of(
        keyspace: &Keyspace,
        former: &Topology,
        (primary, history): (&Topology, &SiteHistory),
        now: Hlc,
    ) -> UnsentRules {
        let name = &keyspace.name;
        let id_there = primary.site.keyspace_id_of(name);
        let promotion = primary.site.promotion.filter(|promotion| promotion.former == former.cluster_id);
        let shared_until = shared_until(former, primary, history);
        let apart_from = primary.site.writes_from.max(history.latest().began).max(former.site.writes_from);
        let mut primary_horizon = primary.sweeps.horizon.time;
        // A copy lacks the tombstones that its source had purged. An incomplete one lacks values of any age as well.
        if promotion.is_none_or(|promotion| promotion.as_of != Hlc(0)) {
            let is_undated = history.copied_from == Hlc(0) && promotion.is_none();
            let copied_from = if is_undated { primary.site.writes_from } else { history.copied_from };
            primary_horizon = primary_horizon.max(copied_from);
        }
        // A dropped keyspace leaves no tombstones.
        if primary.keyspace(name).is_none() {
            primary_horizon = primary_horizon.max(promotion.map_or(apart_from, |promotion| promotion.as_of));
        }
        UnsentRules {
            policy: keyspace.policy,
            is_recreated: primary.keyspace(name).is_some()
                && (id_there.is_none() || id_there != former.site.keyspace_id_of(name)),
            former_horizon: former.sweeps.horizon.time,
            primary_horizon,
            shared_until,
            apart_from,
            copied_before: promotion.map_or(Hlc(0), |it| it.as_of.minus(REQUEST_TIMEOUT_MAX + CLOCK_SKEW_MAX)),
            now,
        }
    }

    /// Judges a key of which the former primary holds `own`, and the new one `held`. `None` if nothing is to be saved.
    pub fn judge(&self, own: Option<&EncodedObject>, held: Option<&EncodedObject>) -> Option<UnsentKind> {
        let UnsentRules { policy, now, .. } = *self;
        // Another keyspace may have another policy, and has seen none of these writes.
        let held = held.filter(|_| !self.is_recreated);
        if is_planted(Planted::RejoinTrustsAbsence) && held.is_none() {
            return None;
        }
        let Some(own) = own else {
            let copy = held.filter(|held| held.latest() <= self.apart_from)?;
            let may_be_purged = live_values(copy, now).any(|value| value.dot.hlc <= self.former_horizon);
            return may_be_purged.then_some(UnsentKind::DoubtfulDelete);
        };
        let has_value = live_values(own, now).next().is_some();
        let written = held.and_then(|held| self.written_register(held));
        let is_later =
            |written| RegisterRecord::of(own).is_some_and(|own| written < last_write(own.written, own.accepted));
        let differs = held.is_some_and(|held| !live_values(own, now).eq(live_values(held, now)));
        if !(lacks(held, own, policy, now) || differs && written.is_some_and(is_later)) {
            // Only siblings tell whether the later write has seen this one.
            let is_copied = version_time(own) < self.copied_before;
            let kind = if is_copied { UnsentKind::Copied } else { UnsentKind::Replaced };
            return (has_value && differs && policy != ConflictPolicy::Siblings).then_some(kind);
        }
        // Applying `missing` and `deleted` must undo no write of the new primary.
        let is_written_there = match written {
            Some(written) => !is_later(written) || version_time(own) < written.dot.hlc,
            None => held.is_some_and(|held| self.has_unseen_write(own, held)),
        };
        Some(match has_value {
            false if is_written_there => UnsentKind::DoubtfulDelete,
            false => UnsentKind::Deleted,
            true if written.is_none() && self.may_have_deleted(own, held) => UnsentKind::Doubtful,
            true if is_written_there => UnsentKind::Conflict,
            true => UnsentKind::Missing,
        })
    }

    /// True if `held` may have a write that the former primary had not seen when it wrote `own`.
    fn has_unseen_write(&self, own: &EncodedObject, held: &EncodedObject) -> bool {
        let has_concurrent_value = || live_values(held, self.now).any(|value| !own.seen().covers(value.dot));
        self.shared_until < held.touched()
            || version_time(own) < version_time(held)
            || self.policy == ConflictPolicy::Siblings && has_concurrent_value()
    }

    /// The ballot under which a register that the new primary has not written got its state. A read, or a change whose
    /// condition fails, raises the register's ballot there without writing it.
    fn written_register(&self, held: &EncodedObject) -> Option<Ballot> {
        let record = RegisterRecord::of(held)?;
        let is_own = |ballot: Ballot| self.shared_until < ballot.dot.hlc;
        if record.value.is_some() {
            return Some(record.written).filter(|written| !is_own(*written));
        }
        // Only the memory of its clients' changes tells whether a register without a value was deleted.
        let changes = record.remembered.iter().filter(|change| change.verdict != Verdict::Conflict);
        let last = changes.map(|change| change.ballot).chain([record.forgotten]).max()?;
        let has_only_failed = record.remembered.iter().any(|change| change.ballot == record.accepted);
        (has_only_failed && !is_own(last)).then_some(last)
    }

    /// True if the new primary, which lacks a value of `own`, has deleted the key or may have.
    fn may_have_deleted(&self, own: &EncodedObject, held: Option<&EncodedObject>) -> bool {
        let mut old = live_values(own, self.now).filter(|value| value.dot.hlc <= self.primary_horizon);
        match held {
            None => self.is_recreated || old.next().is_some(),
            Some(held) if held.is_deleted() && self.shared_until < held.touched() => true,
            // A key that is written again after a purge has a new version vector.
            Some(held) => self.policy == ConflictPolicy::Siblings && old.any(|value| !held.seen().covers(value.dot)),
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;

    use super::*;
    use crate::causality::{ActorId, Dot};
    use crate::object::SiblingKind;
    use crate::register::record::Remembered;

    /// The promotion was at second 1,000, and nothing is purged.
    fn rules(policy: ConflictPolicy) -> UnsentRules {
        let (former_horizon, primary_horizon) = (Hlc(0), Hlc(0));
        UnsentRules {
            policy,
            is_recreated: false,
            former_horizon,
            primary_horizon,
            shared_until: second(1000),
            apart_from: second(1000),
            copied_before: Hlc(0),
            now: second(9000),
        }
    }

    fn second(number: u64) -> Hlc {
        Hlc::from_millis(1000 * number)
    }

    /// A write at the second `at`, by a client that has read `seen`. Each write has its own actor.
    fn write(seen: Option<&EncodedObject>, at: u64, kind: SiblingKind<'_>) -> EncodedObject {
        let dot = Dot { hlc: second(at), actor: ActorId::from_u64(at) };
        let context = seen.map(EncodedObject::seen).unwrap_or_default();
        let put = EncodedObject::put(seen, ConflictPolicy::Siblings, dot, &context, kind, &mut BytesMut::new());
        put.expect("it is small").object
    }

    fn value(at: u64) -> EncodedObject {
        write(None, at, SiblingKind::Value(b"value"))
    }

    fn tombstone(at: u64) -> EncodedObject {
        write(None, at, SiblingKind::Tombstone)
    }

    const POLICIES: [ConflictPolicy; 2] = [ConflictPolicy::Lww, ConflictPolicy::Siblings];

    #[test]
    fn an_absent_value_is_saved_at_any_age_and_is_doubtful_once_its_tombstone_could_be_purged() {
        for policy in POLICIES {
            let swept = UnsentRules { primary_horizon: second(500), ..rules(policy) };
            assert_eq!(rules(policy).judge(Some(&value(1)), None), Some(UnsentKind::Missing));
            assert_eq!(swept.judge(Some(&value(501)), None), Some(UnsentKind::Missing));
            assert_eq!(swept.judge(Some(&value(500)), None), Some(UnsentKind::Doubtful));
            assert_eq!(swept.judge(Some(&value(1)), Some(&value(1))), None);
        }
    }

    #[test]
    fn a_later_write_proves_nothing_unless_it_has_seen_the_value() {
        let (own, [lww, siblings]) = (value(1), POLICIES.map(rules));
        for kind in [SiblingKind::Value(b"later"), SiblingKind::Tombstone] {
            assert_eq!(lww.judge(Some(&own), Some(&write(None, 2000, kind))), Some(UnsentKind::Replaced));
            assert_eq!(siblings.judge(Some(&own), Some(&write(Some(&own), 2000, kind))), None);
        }
    }

    #[test]
    fn a_key_that_the_new_primary_has_deleted_is_never_missing() {
        for policy in POLICIES {
            assert_eq!(rules(policy).judge(Some(&value(3000)), Some(&tombstone(2000))), Some(UnsentKind::Doubtful));
            let recreated = UnsentRules { is_recreated: true, ..rules(policy) };
            assert_eq!(recreated.judge(Some(&value(1)), Some(&value(2000))), Some(UnsentKind::Doubtful));
            let copied = tombstone(1);
            assert_eq!(rules(policy).judge(Some(&value(2)), Some(&copied)), Some(UnsentKind::Missing));
        }
        let swept = UnsentRules { primary_horizon: second(1500), ..rules(ConflictPolicy::Siblings) };
        assert_eq!(swept.judge(Some(&value(1)), Some(&value(2000))), Some(UnsentKind::Doubtful));
    }

    #[test]
    fn a_key_that_both_sites_have_written_is_neither_missing_nor_deleted() {
        for policy in POLICIES {
            assert_eq!(rules(policy).judge(Some(&value(3000)), Some(&value(2000))), Some(UnsentKind::Conflict));
            let replacing = write(Some(&value(1)), 3000, SiblingKind::Value(b"later"));
            assert_eq!(rules(policy).judge(Some(&replacing), Some(&value(1))), Some(UnsentKind::Missing));
        }
        let [lww, siblings] = POLICIES.map(rules);
        assert_eq!(siblings.judge(Some(&value(999)), Some(&value(2000))), Some(UnsentKind::Conflict));
        assert_eq!(siblings.judge(Some(&value(3000)), Some(&value(1))), Some(UnsentKind::Conflict), "it is unseen");
        assert_eq!(lww.judge(Some(&tombstone(3000)), Some(&value(2000))), Some(UnsentKind::DoubtfulDelete));
    }

    #[test]
    fn a_replaced_value_from_before_the_end_of_the_copy_is_kept_apart() {
        let rules = UnsentRules { copied_before: second(900), ..rules(ConflictPolicy::Lww) };
        let judged = [899, 900].map(|at| rules.judge(Some(&value(at)), Some(&value(2000))));
        assert_eq!(judged, [Some(UnsentKind::Copied), Some(UnsentKind::Replaced)]);
    }

    #[test]
    fn a_change_that_the_new_primary_has_refused_is_no_later_write() {
        let ballot = |at| Ballot { epoch: at / 1000, dot: Dot { hlc: second(at), actor: ActorId::from_u64(at) } };
        let register = |written: Option<u64>, accepted, verdict| {
            let remembered = vec![Remembered { client: 1, number: 1, ballot: ballot(accepted), verdict, sum: 0 }];
            let (value, written) = (written.map(|at| at.to_string().into()), written.map(ballot).unwrap_or_default());
            let record =
                RegisterRecord { value, written, accepted: ballot(accepted), remembered, ..Default::default() };
            record.encode()
        };
        let judge = |own: &EncodedObject, held| rules(ConflictPolicy::Register).judge(Some(own), Some(&held));
        let (paid, deleted) = (register(Some(900), 900, Verdict::Done), register(None, 900, Verdict::Done));
        assert_eq!(judge(&paid, register(Some(1), 2000, Verdict::Conflict)), Some(UnsentKind::Missing));
        assert_eq!(judge(&paid, register(None, 2000, Verdict::Conflict)), Some(UnsentKind::Missing));
        assert_eq!(judge(&deleted, register(Some(1), 2000, Verdict::Conflict)), Some(UnsentKind::Deleted));
        assert_eq!(judge(&paid, register(Some(900), 2000, Verdict::Conflict)), None);
        assert_eq!(judge(&paid, register(Some(2000), 2000, Verdict::Done)), Some(UnsentKind::Replaced));
        assert_eq!(judge(&paid, register(None, 2000, Verdict::Done)), Some(UnsentKind::Replaced));
    }

    #[test]
    fn only_a_tombstone_proves_a_delete() {
        for policy in POLICIES {
            let (copy, swept) = (value(1), UnsentRules { former_horizon: second(5000), ..rules(policy) });
            let deleted = write(Some(&copy), 2, SiblingKind::Tombstone);
            assert_eq!(swept.judge(Some(&deleted), Some(&copy)), Some(UnsentKind::Deleted));
            assert_eq!(swept.judge(Some(&deleted), None), None);
            assert_eq!(swept.judge(None, Some(&copy)), Some(UnsentKind::DoubtfulDelete));
            assert_eq!(swept.judge(None, Some(&value(2000))), None, "the new primary has written it");
            assert_eq!(rules(policy).judge(None, Some(&copy)), None, "no tombstone was purged");
        }
    }
}
