//! Tests of the checkers: each must reject a minimal history that violates its guarantee, and accept the corrected one.

use core::time::Duration;

use bytes::BytesMut;

use rondo_protocol::causality::{ActorId, Dot, Hlc, Incarnation, VersionVector};
use rondo_protocol::node::{NodeId, PeerShard, ShardIndex};
use rondo_protocol::now::Instant;
use rondo_protocol::object::{EncodedObject, SiblingKind};
use rondo_protocol::wire::reply::Receipt;

use super::dots::Dots;
use super::losses::{KeyLoss, Losses};
use super::{Copy, Evidence, Violation, check};
use crate::fault::Seat;
use crate::history::{History, Key, Kind, OpId, Operation, Outcome};

const LWW: Key = Key { lww: true, number: 0 };
const SIBLINGS: Key = Key { lww: false, number: 0 };
const PLACE: PeerShard = PeerShard { node: NodeId(1), shard: ShardIndex(0) };
const ACTOR: ActorId = ActorId { node: NodeId(1), incarnation: Incarnation(1) };
const ALL: u8 = 3;
const QUORUM: u8 = 2;

/// The deadline of all operations.
const PATIENCE: Instant = Instant(1000);
/// The time at which all faults count as healed.
const HEALED: Instant = Instant(100);

/// Builds a history: the operations and their outcomes, the dots and the final copies.
#[derive(Default)]
struct HistoryBuilder {
    history: History,
    dots: Dots,
    copies: Vec<Copy>,
    losses: Losses,
    /// The TTL of subsequent operations.
    ttl: Option<Duration>,
    /// Whether subsequent operations use a sloppy quorum.
    is_sloppy: bool,
    time: u64,
}

impl HistoryBuilder {
    fn begin(&mut self, key: Key, kind: Kind, required: u8, context: VersionVector) -> OpId {
        self.time += 1;
        self.history.begin(Operation {
            is_cut_off: false,
            client: 0,
            key,
            kind,
            until: PATIENCE,
            required,
            replicas: ALL,
            is_sloppy: self.is_sloppy,
            ttl: self.ttl,
            context,
            started: Instant(self.time),
            ended: None,
            outcome: Outcome::Pending,
        })
    }

    fn end(&mut self, id: OpId, outcome: Outcome) {
        self.time += 1;
        self.history.end(id, Instant(self.time), outcome);
    }

    /// Records a put that its coordinator logs at `millis` on top of `before`, acknowledged by `required` replicas.
    fn put(
        &mut self,
        key: Key,
        required: u8,
        millis: u64,
        before: Option<&EncodedObject>,
        seen: VersionVector,
    ) -> EncodedObject {
        let id = self.begin(key, Kind::Put { value_bytes: 16 }, required, seen.clone());
        let object = object(key, millis, before, &seen, &History::value_of(id, 16));
        self.dots.observe(&self.history, Instant(self.time), PLACE, &[ACTOR], key, &object).expect("an honest dot");
        self.end(id, Outcome::Written { seen: object.seen_by_writer(), receipt: receipt(required) });
        object
    }

    fn read(&mut self, key: Key, required: u8, writers: &[usize], seen: VersionVector) {
        let id = self.begin(key, Kind::Get, required, VersionVector::default());
        let writers = writers.iter().copied().map(OpId).collect();
        self.end(id, Outcome::Read { writers, seen, receipt: receipt(required) });
    }

    /// Records the final copies of three replicas.
    fn copies(&mut self, key: Key, objects: [Option<&EncodedObject>; 3]) {
        let copies = objects.into_iter().enumerate();
        let copy = |(seat, object): (usize, Option<&EncodedObject>)| Copy {
            node: Seat(seat),
            is_replica: true,
            is_in_sync: true,
            key,
            object: object.cloned(),
        };
        self.copies.extend(copies.map(copy));
    }

    /// Records that a node loses its copy of `key`, while other replicas hold `elsewhere`.
    fn lose(&mut self, node: usize, key: Key, held: VersionVector, elsewhere: &[VersionVector]) {
        let loss = KeyLoss { node: Seat(node), origin: Seat(node), key, held, elsewhere: elsewhere.to_vec() };
        self.losses.record_and_excuse(loss, &self.history, &self.dots);
    }

    fn verdict(&self) -> Result<(), Violation> {
        let verdict = check(&Evidence {
            history: &self.history,
            dots: &self.dots,
            copies: &self.copies,
            is_upgraded: true,
            has_sloppy_keyspaces: true,
            is_connected: false,
            ring_changes: &[],
            horizons: &[],
            is_swept: false,
            losses: &self.losses,
            healed_at: HEALED,
            clocks_agree: true,
            clock_difference: Duration::from_nanos(2),
        });
        verdict.map(drop)
    }

    fn is_caught_by(&self, checker: &str) {
        let verdict = self.verdict();
        assert!(verdict.as_ref().is_err_and(|violation| violation.checker == checker), "{verdict:?}");
    }
}

/// The object that results from putting `value` on top of `before` at `millis`.
fn object(key: Key, millis: u64, before: Option<&EncodedObject>, seen: &VersionVector, value: &[u8]) -> EncodedObject {
    let (dot, kind) = (Dot { hlc: Hlc::from_millis(millis), actor: ACTOR }, SiblingKind::Value(value));
    let outcome = EncodedObject::put(before, key.policy(), dot, seen, kind, &mut BytesMut::new());
    outcome.expect("a small object").object
}

fn receipt(required: u8) -> Receipt {
    Receipt { epoch: 1, coordinator: NodeId(1), replicas: ALL, required, answered: required, strict: true }
}

fn nothing() -> VersionVector {
    VersionVector::default()
}

#[test]
fn a_quorum_read_that_misses_a_quorum_write_is_a_loss() {
    for key in [LWW, SIBLINGS] {
        let mut told = HistoryBuilder::default();
        let object = told.put(key, QUORUM, 5, None, nothing());
        told.copies(key, [Some(&object); 3]);
        told.read(key, QUORUM, &[0], object.seen());
        assert_eq!(told.verdict(), Ok(()));
        told.read(key, 1, &[], nothing());
        assert_eq!(told.verdict(), Ok(()), "one replica may have missed it");
        told.read(key, QUORUM, &[], nothing());
        told.is_caught_by("acknowledged");
    }
}

#[test]
fn a_read_of_healed_replicas_that_misses_any_write_is_a_loss() {
    let mut told = HistoryBuilder::default();
    let object = told.put(LWW, 1, 5, None, nothing());
    told.copies(LWW, [Some(&object); 3]);
    told.time = HEALED.0;
    told.read(LWW, 1, &[0], object.seen());
    assert_eq!(told.verdict(), Ok(()));
    told.read(LWW, 1, &[], nothing());
    told.is_caught_by("acknowledged");
}

/// A write of [`LWW`] that `required` nodes have acknowledged, and that a read after healing misses.
fn missed_write(required: u8) -> (HistoryBuilder, VersionVector) {
    let mut told = HistoryBuilder::default();
    let object = told.put(LWW, required, 5, None, nothing());
    told.time = HEALED.0;
    told.read(LWW, ALL, &[], nothing());
    (told, object.seen())
}

#[test]
fn a_quorum_write_is_excused_only_by_simultaneous_losses_of_nodes_that_held_it() {
    let (mut told, seen) = missed_write(QUORUM);
    told.lose(0, LWW, seen.clone(), &[]);
    told.losses.close(|_, _| true);
    // After the repair: another node, the same one again, another key, and a node that lacked the write.
    told.lose(1, LWW, seen.clone(), &[]);
    told.lose(1, LWW, seen.clone(), &[]);
    told.lose(2, SIBLINGS, seen.clone(), &[]);
    told.lose(2, LWW, nothing(), &[]);
    told.is_caught_by("acknowledged");
    told.lose(0, LWW, seen, &[]);
    assert_eq!(told.verdict(), Ok(()), "both copies are gone, and neither is repaired");
}

#[test]
fn a_write_to_one_replica_is_excused_only_with_its_last_copy() {
    let (mut told, seen) = missed_write(1);
    told.lose(0, LWW, seen.clone(), core::slice::from_ref(&seen));
    told.is_caught_by("acknowledged");
    told.losses.close(|_, _| true);
    told.lose(1, LWW, seen, &[nothing()]);
    assert_eq!(told.verdict(), Ok(()));
}

#[test]
fn a_loss_is_survivable_if_a_majority_has_acknowledged_each_write_or_another_replica_has_it() {
    for (required, is_elsewhere, is_survivable) in [(QUORUM, false, true), (1, true, true), (1, false, false)] {
        let (told, held) = missed_write(required);
        let elsewhere = vec![if is_elsewhere { held.clone() } else { nothing() }];
        let loss = KeyLoss { node: Seat(0), origin: Seat(0), key: LWW, held, elsewhere };
        assert_eq!(loss.is_survivable(&told.history, &told.dots), is_survivable, "W = {required}");
    }
}

#[test]
fn a_reply_with_fewer_answers_than_were_required_is_a_lie() {
    let mut told = HistoryBuilder::default();
    let object = told.put(LWW, 1, 5, None, nothing());
    told.copies(LWW, [Some(&object); 3]);
    let id = told.begin(LWW, Kind::Get, QUORUM, nothing());
    told.end(id, Outcome::Read { writers: vec![OpId(0)], seen: object.seen(), receipt: receipt(1) });
    told.is_caught_by("acknowledged");
}

#[test]
fn a_sibling_that_nobody_replaced_must_be_shown() {
    let mut told = HistoryBuilder::default();
    let apple = told.put(SIBLINGS, ALL, 5, None, nothing());
    let both = told.put(SIBLINGS, ALL, 6, Some(&apple), nothing());
    told.copies(SIBLINGS, [Some(&both), Some(&both), Some(&both)]);
    told.read(SIBLINGS, ALL, &[0, 1], both.seen());
    assert_eq!(told.verdict(), Ok(()));
    told.read(SIBLINGS, ALL, &[1], both.seen());
    told.is_caught_by("siblings");
}

#[test]
fn a_sibling_that_was_replaced_must_not_be_shown() {
    let mut told = HistoryBuilder::default();
    let apple = told.put(SIBLINGS, ALL, 5, None, nothing());
    let pear = told.put(SIBLINGS, ALL, 6, Some(&apple), apple.seen());
    told.copies(SIBLINGS, [Some(&pear), Some(&pear), Some(&pear)]);
    told.read(SIBLINGS, ALL, &[1], pear.seen());
    assert_eq!(told.verdict(), Ok(()));
    told.read(SIBLINGS, ALL, &[0, 1], pear.seen());
    told.is_caught_by("siblings");
}

#[test]
fn a_last_write_that_shows_another_value_than_its_dots_is_caught() {
    let mut told = HistoryBuilder::default();
    let first = told.put(LWW, ALL, 5, None, nothing());
    let second = told.put(LWW, ALL, 6, Some(&first), nothing());
    told.copies(LWW, [Some(&second), Some(&second), Some(&second)]);
    told.read(LWW, ALL, &[1], second.seen());
    assert_eq!(told.verdict(), Ok(()));
    told.read(LWW, ALL, &[0], second.seen());
    told.is_caught_by("lww");
}

#[test]
fn only_a_write_that_replicas_alone_have_taken_must_win_over_what_all_of_them_had() {
    for is_strict in [true, false] {
        let mut told = HistoryBuilder::default();
        let [first, second] = [(6, true), (5, is_strict)].map(|(millis, strict)| {
            told.is_sloppy = !strict;
            let id = told.begin(LWW, Kind::Put { value_bytes: 16 }, ALL, nothing());
            let object = object(LWW, millis, None, &nothing(), &History::value_of(id, 16));
            told.end(id, Outcome::Written { seen: object.seen(), receipt: Receipt { strict, ..receipt(ALL) } });
            object
        });
        for object in [&second, &first] {
            told.dots.observe(&told.history, Instant(9), PLACE, &[ACTOR], LWW, object).expect("an honest dot");
        }
        told.copies(LWW, [Some(&first), Some(&first), Some(&first)]);
        // Both cases are violations, because the clocks of this history agree. Only the reported reason differs.
        let Violation { what, .. } = told.verdict().expect_err("the later write has to win");
        assert_eq!(what.contains("all replicas had before"), is_strict, "{what}");
    }
}

#[test]
fn replicas_that_end_below_an_acknowledged_write_are_caught() {
    let mut told = HistoryBuilder::default();
    let first = told.put(LWW, 1, 5, None, nothing());
    let _second = told.put(LWW, 1, 6, Some(&first), nothing());
    told.copies(LWW, [Some(&first), Some(&first), Some(&first)]);
    told.is_caught_by("lww");
}

#[test]
fn a_replica_that_still_lacks_something_after_healing_is_caught() {
    for key in [LWW, SIBLINGS] {
        let mut told = HistoryBuilder::default();
        let object = told.put(key, 1, 5, None, nothing());
        told.copies(key, [Some(&object), Some(&object), None]);
        told.is_caught_by("convergence");
    }
}

#[test]
fn a_hint_that_stays_after_healing_is_caught() {
    let mut told = HistoryBuilder::default();
    let object = told.put(LWW, 1, 5, None, nothing());
    told.copies(LWW, [Some(&object); 3]);
    let fallback = Copy { node: Seat(3), is_replica: false, is_in_sync: true, key: LWW, object: None };
    told.copies.push(fallback.clone());
    assert_eq!(told.verdict(), Ok(()));
    told.copies.push(Copy { object: Some(object), ..fallback });
    told.is_caught_by("convergence");
}

#[test]
fn copies_that_differ_after_healing_are_caught() {
    let mut told = HistoryBuilder::default();
    let apple = told.put(SIBLINGS, ALL, 5, None, nothing());
    let pear = told.put(SIBLINGS, ALL, 6, Some(&apple), apple.seen());
    let kept = object(SIBLINGS, 6, Some(&apple), &nothing(), &History::value_of(OpId(1), 16));
    told.copies(SIBLINGS, [Some(&pear), Some(&pear), Some(&kept)]);
    told.is_caught_by("convergence");
}

#[test]
fn a_value_that_goes_early_or_stays_too_long_is_caught() {
    for (key, early) in [(LWW, "lww"), (SIBLINGS, "siblings")] {
        // In nanoseconds: made at 1, it expires at 31; clocks differ by 2, and both moments are rounded up to
        // milliseconds.
        for (asked_at, is_shown, found_by) in [
            (20, true, None),
            (20, false, Some(early)),
            (27, false, None),
            (32, true, None),
            (32, false, None),
            (2_000_032, true, None),
            (2_000_033, true, Some("expiry")),
            (2_000_033, false, None),
        ] {
            let mut told = HistoryBuilder { ttl: Some(Duration::from_nanos(30)), ..HistoryBuilder::default() };
            let object = told.put(key, ALL, 5, None, nothing());
            (told.time, told.ttl) = (asked_at, None);
            told.read(key, QUORUM, if is_shown { &[0] } else { &[] }, object.seen());
            told.copies(key, [Some(&object); 3]);
            let found = told.verdict().map_err(|violation| violation.checker).err();
            assert_eq!(found, found_by, "asked after {asked_at}, shown: {is_shown}");
        }
    }
}

#[test]
fn a_dot_given_again_is_caught_at_once() {
    let mut told = HistoryBuilder::default();
    told.put(LWW, ALL, 5, None, nothing());
    let other = told.begin(LWW, Kind::Put { value_bytes: 16 }, ALL, nothing());
    for (millis, lesson) in [(5, "again"), (4, "backwards")] {
        let object = object(LWW, millis, None, &nothing(), &History::value_of(other, 16));
        let verdict = told.dots.observe(&told.history, Instant(told.time), PLACE, &[ACTOR], LWW, &object);
        assert!(verdict.is_err_and(|violation| violation.checker == "dots"), "{lesson}");
    }
}

#[test]
fn a_value_that_nobody_put_is_caught_at_once() {
    let mut told = HistoryBuilder::default();
    let object = object(LWW, 5, None, &nothing(), b"from nowhere at all");
    let verdict = told.dots.observe(&told.history, Instant(told.time), PLACE, &[ACTOR], LWW, &object);
    assert!(verdict.is_err_and(|violation| violation.checker == "dots"));
}

#[test]
fn a_version_made_after_its_client_has_given_up_is_caught_at_once() {
    let made_at = |made: Instant| {
        let mut told = HistoryBuilder::default();
        let id = told.begin(LWW, Kind::Put { value_bytes: 16 }, ALL, nothing());
        let object = object(LWW, 5, None, &nothing(), &History::value_of(id, 16));
        let verdict = told.dots.observe(&told.history, made, PLACE, &[ACTOR], LWW, &object);
        let spread = told.dots.observe(&told.history, Instant(u64::MAX), PLACE, &[ACTOR], LWW, &object);
        (verdict.map_err(|violation| violation.checker), spread)
    };
    assert_eq!(made_at(PATIENCE), (Ok(()), Ok(())));
    assert_eq!(made_at(Instant(PATIENCE.0 + 1)).0, Err("deadlines"));
}

#[test]
fn the_context_of_a_put_must_not_cover_an_unseen_sibling() {
    let mut told = HistoryBuilder::default();
    let first = told.put(SIBLINGS, ALL, 1, None, nothing());
    let id = told.begin(SIBLINGS, Kind::Put { value_bytes: 16 }, ALL, nothing());
    let both = object(SIBLINGS, 2, Some(&first), &nothing(), &History::value_of(id, 16));
    told.dots.observe(&told.history, Instant(told.time), PLACE, &[ACTOR], SIBLINGS, &both).expect("an honest dot");
    told.end(id, Outcome::Written { seen: both.seen(), receipt: receipt(ALL) });
    told.is_caught_by("contexts");
}
