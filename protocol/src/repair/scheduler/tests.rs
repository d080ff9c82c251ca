//! Three nodes that keep everything, seen from the first. Pulls are only reported as done.

use super::*;
use crate::node::ShardIndex;
use crate::repair::cursors::{KnownCursor, Naming, PartialCursor, ReplicaCursor};
use crate::repair::messages::{CursorBase, RepairCursor};
use crate::repair::view_change::ViewChange;
use crate::ring::{Copies, NextRing, Ring, RingNode, VNodeBits};
use crate::view::ClusterView;
use crate::view::{ConflictPolicy, Keyspace};

const NOW: Instant = Instant(7);
const LATER: Instant = Instant(10_000_000_000);
const VNODES: usize = 4;

fn node(name: &str) -> NodeId {
    NodeId::of_name(name)
}

fn view() -> ClusterView {
    let nodes = ["n1", "n2", "n3"].map(|name| RingNode::new(name, name)).to_vec();
    let keyspace = Keyspace::new("default", 3, ConflictPolicy::Lww);
    let bits = VNodeBits::new(VNODES.ilog2() as u8).expect("few");
    let ring = Ring::lay_out(bits, nodes).expect("three nodes make a ring");
    ClusterView::new(1, 1, node("n1"), ring, vec![keyspace])
}

/// Everything is pulled already, except what is asked for later.
fn settled() -> RepairScheduler {
    let mut rounds = RepairScheduler::new(&view(), view().ring.bits().vnodes());
    assert_eq!(rounds.tally(), Tally { pairs: 2 * VNODES, behind: 2 * VNODES, ..Tally::default() });
    pull_all(&mut rounds, |_| true);
    assert_eq!(rounds.tally(), Tally { pairs: 2 * VNODES, ..Tally::default() });
    rounds
}

/// Performs all pulls that are due from the reachable nodes.
fn pull_all(rounds: &mut RepairScheduler, is_in_reach: impl Fn(NodeId) -> bool) {
    while let Some(task) = rounds.next(NOW) {
        if is_in_reach(task.source) {
            rounds.ended(task, true, NOW);
        } else {
            rounds.put_off(task, NOW);
        }
    }
}

#[test]
fn what_a_change_of_the_ring_waits_for_comes_first() {
    let (mut rounds, present) = (settled(), view());
    // Every node keeps everything, and the last node on each list leaves the replicas in the next ring.
    let next = NextRing::new(&present.ring, present.ring.clone(), vec![2]);
    let view = ClusterView { next: Some(next), ..present };
    rounds.adopt(&ViewChange::new(&self::view(), &view), view.ring.bits().vnodes(), &[], Lsn(0), NOW);
    let mut order = Vec::new();
    while let Some(task) = rounds.next(NOW) {
        order.push(view.is_to_change(task.group));
        rounds.ended(task, true, NOW);
    }
    let first = order.iter().filter(|is_first| **is_first).count();
    assert_eq!(order.len(), 2 * VNODES);
    assert!(0 < first && first < order.len() && order[..first].iter().all(|is_first| *is_first), "{order:?}");
}

#[test]
fn a_requested_comparison_ends_although_a_source_is_unreachable() {
    let mut rounds = settled();
    rounds.ask(None, None, NOW);
    assert_eq!(rounds.tally().asked, 2 * VNODES);
    pull_all(&mut rounds, |source| source == node("n2"));
    assert_eq!((rounds.tally().asked, rounds.tally().behind), (0, 0));
    rounds.ask(None, Some(node("n2")), NOW);
    assert_eq!(rounds.tally().asked, VNODES);
    rounds.ask(Some(2), None, NOW);
    assert_eq!(rounds.tally().asked, VNODES, "no keyspace has two copies");
}

#[test]
fn a_comparison_in_progress_does_not_count_for_a_later_request() {
    let mut rounds = settled();
    rounds.ask(None, None, NOW);
    let begun = rounds.next(NOW).expect("it is asked for");
    rounds.ask(None, None, NOW);
    rounds.ended(begun, true, NOW);
    assert_eq!(rounds.tally().asked, 2 * VNODES);
    pull_all(&mut rounds, |_| true);
    assert_eq!(rounds.tally().asked, 0);
}

#[test]
fn a_cancelled_request_leaves_no_comparison() {
    let mut rounds = settled();
    rounds.ask(None, None, NOW);
    rounds.stop_asked();
    assert_eq!((rounds.tally().asked, rounds.next(NOW)), (0, None));
}

#[test]
fn pairs_with_an_unreachable_source_are_counted_apart_until_it_returns() {
    let mut rounds = settled();
    let away = PeerShard { node: node("n3"), shard: ShardIndex(0) };
    rounds.returned(away, NonZeroU16::MIN, NOW);
    pull_all(&mut rounds, |_| false);
    assert_eq!((rounds.tally().behind, rounds.tally().put_off), (VNODES, VNODES));
    rounds.returned(away, NonZeroU16::MIN, NOW);
    assert_eq!((rounds.tally().behind, rounds.tally().put_off), (VNODES, 0));
    let failed = rounds.next(NOW).expect("it is back");
    rounds.ended(failed, false, NOW);
    pull_all(&mut rounds, |_| true);
    assert_eq!(rounds.tally().behind, 1, "it is tried again a little later");
    assert!(rounds.next(LATER).is_some());
}

#[test]
fn a_wounded_vnode_stops_waiting_only_for_sources_that_are_gone() {
    let mut rounds = settled();
    let owing = |rounds: &RepairScheduler| rounds.owing(VNode(1)).collect::<Vec<_>>();
    assert!(rounds.owe(VNode(1), NOW));
    assert_eq!(owing(&rounds).len(), 2);
    rounds.forgive(VNode(1), |source| source == node("n3"));
    assert_eq!(owing(&rounds), [node("n2")]);
    pull_all(&mut rounds, |source| source == node("n2"));
    assert!(owing(&rounds).is_empty());
}

#[test]
fn a_replica_votes_again_after_pulls_that_began_late_enough() {
    let mut rounds = settled();
    assert!(rounds.owe(VNode(1), NOW));
    rounds.mute(VNode(1), LATER);
    pull_all(&mut rounds, |_| true);
    assert!(rounds.owing(VNode(1)).next().is_none(), "nothing is missing any more");
    assert!(!rounds.votes(VNode(1)) && rounds.votes(VNode(2)) && rounds.tally().behind == 2);
    while let Some(task) = rounds.next(LATER) {
        assert!(!rounds.votes(VNode(1)));
        rounds.ended(task, true, LATER);
    }
    assert!(rounds.votes(VNode(1)) && !rounds.is_mute());
}

#[test]
fn a_replica_that_has_missed_something_is_behind_until_it_has_compared() {
    let mut rounds = settled();
    let (group, source) = (ReplicaGroup { vnode: VNode(3), copies: Copies::steady(3) }, node("n3"));
    rounds.missed(group, source, NOW);
    rounds.missed(group, source, NOW);
    assert_eq!(rounds.tally().behind, 1);
    let task = rounds.next(NOW).expect("there is something to do");
    assert_eq!((task.group, task.source, task.urgency), (group, source, Urgency::Returned));
    assert_eq!(rounds.next(NOW), None, "once is enough");
}

#[test]
fn endless_hint_offers_do_not_prevent_comparisons() {
    let mut rounds = settled();
    rounds.ask(None, Some(node("n2")), NOW);
    let mut compared = BTreeSet::new();
    for turn in 0..2 * VNODES as u32 {
        rounds.offered(ReplicaGroup { vnode: VNode(1), copies: Copies::steady(3) }, node("n3"));
        rounds.missed(ReplicaGroup { vnode: VNode(1), copies: Copies::steady(3) }, node("n3"), NOW);
        let now = NOW + REPAIR_INTERVAL + REPAIR_INTERVAL / (2 * VNODES as u32) * turn;
        let task = rounds.next(now).expect("there is always something to do");
        compared.insert((task.group, task.source));
        rounds.ended(task, true, now);
    }
    assert_eq!((compared.len(), rounds.tally().asked), (2 * VNODES, 0));
}

#[test]
fn a_filled_group_is_compared_with_all_sources_before_the_next_fill() {
    let mut rounds = settled();
    (0..VNODES as u16).for_each(|vnode| assert!(rounds.owe(VNode(vnode), NOW)));
    let [first, _] = [(); 2].map(|()| rounds.next(NOW).expect("the vnodes are wounded"));
    rounds.filled(first, true, LATER);
    for _ in 0..2 {
        let task = rounds.next(LATER).expect("it is due");
        assert_eq!(task.group, first.group);
        rounds.ended(task, true, LATER);
    }
}

#[test]
fn a_group_is_pulled_from_one_source_at_a_time_except_silent_ones() {
    let mut rounds = settled();
    rounds.ask(None, None, NOW);
    let first: Vec<PullTask> = core::iter::from_fn(|| rounds.next(NOW)).collect();
    let groups: BTreeSet<ReplicaGroup> = first.iter().map(|task| task.group).collect();
    assert_eq!((first.len(), groups.len()), (VNODES, VNODES), "{first:?}");
    let sources: BTreeSet<NodeId> = first.iter().map(|task| task.source).collect();
    assert_eq!(sources.len(), 2, "one of them has all the work");
    assert_eq!(rounds.next(LATER), None);
    // After the pull from one source the other one has its turn.
    rounds.ended(first[1], true, LATER);
    let next = rounds.next(LATER).expect("who has waited");
    assert_eq!((next.group, next.source == first[1].source), (first[1].group, false));
    rounds.ended(next, true, LATER);
    // A source does not answer: the other one has its turn.
    rounds.ended(first[0], false, LATER);
    let other = rounds.next(LATER).expect("who has waited");
    assert_eq!((other.group, other.source == first[0].source), (first[0].group, false));
    rounds.ended(other, true, LATER);
    // A retry of the pull from that source does not delay other pulls.
    let much_later = Instant(2 * LATER.0);
    assert_eq!(rounds.next(much_later).map(|task| task.source), Some(first[0].source));
    rounds.ask(None, Some(other.source), much_later);
    assert_eq!(rounds.next(much_later).map(|task| task.source), Some(other.source));
}

#[test]
fn a_pull_that_fails_between_its_two_passes_keeps_its_source() {
    let mut rounds = settled();
    let group = rounds.groups().next().expect("there are four");
    rounds.pairs.iter_mut().for_each(|pair| pair.fresh_until = NOW);
    rounds.missed_of_any(group, NOW);
    let first = rounds.next(NOW).expect("two are due");
    let reached =
        PullPosition { cursor: RepairCursor { life: 1, lineage: 1, upto: Lsn(1) }, naming: Naming::After(Lsn(0)) };
    rounds.progress_mut(first).position = Some(reached);
    rounds.ended(first, false, NOW);
    rounds.keep_source(first);
    assert_eq!(rounds.next(NOW), None);
    assert_eq!(rounds.next(LATER).map(|task| task.source), Some(first.source));
}

#[test]
fn an_interrupted_pass_keeps_its_source_until_that_fails_without_progress() {
    let mut rounds = settled();
    let group = rounds.groups().next().expect("there are four");
    rounds.pairs.iter_mut().for_each(|pair| pair.fresh_until = NOW);
    rounds.missed_of_any(group, NOW);
    let first = rounds.next(NOW).expect("two are due");
    let reached =
        PullPosition { cursor: RepairCursor { life: 1, lineage: 1, upto: Lsn(1) }, naming: Naming::After(Lsn(0)) };
    rounds.progress_mut(first).pass = Some(Pass { next: crate::ring::Token(1), reached });
    rounds.ended(first, false, NOW);
    rounds.keep_source(first);
    assert_eq!(rounds.next(NOW), None);

    let again = rounds.next(LATER).expect("its pause is over");
    assert_eq!((again.source, rounds.next(LATER)), (first.source, None));
    rounds.ended(again, false, LATER);
    assert!(rounds.next(LATER).is_some_and(|other| other.source != first.source));
}

#[test]
fn a_pair_that_was_pulled_lately_passes_a_long_pull_of_its_group() {
    let mut rounds = settled();
    let group = rounds.groups().next().expect("there are four");
    rounds.missed_of_any(group, NOW);
    let long = rounds.next(NOW).expect("two are due");
    rounds.suspend(long, NOW);
    let sources = [(); 2].map(|()| rounds.next(NOW).expect("both run").source);
    assert_ne!(sources[0], sources[1]);
}

/// Otherwise a write would stay lost here if the other replicas pull its hint only later.
#[test]
fn a_wounded_replica_takes_its_hints_again() {
    let (mut rounds, group) = (settled(), ReplicaGroup { vnode: VNode(1), copies: Copies::steady(3) });
    rounds.offered(group, node("n9"));
    let task = rounds.next(NOW).expect("it is offered");
    assert_eq!((task.urgency, task.source), (Urgency::Hints, node("n9")));
    rounds.ended(task, true, NOW);
    rounds.owe(VNode(1), NOW);
    let mut sources = Vec::new();
    while let Some(task) = rounds.next(NOW) {
        sources.push(task.source);
        rounds.ended(task, true, NOW);
    }
    assert_eq!((sources.len(), sources.last()), (3, Some(&node("n9"))));
}

#[test]
fn hints_that_are_no_longer_offered_are_pulled_until_that_succeeds() {
    let (mut rounds, group) = (settled(), ReplicaGroup { vnode: VNode(1), copies: Copies::steady(3) });
    rounds.offered(group, node("n9"));
    pull_all(&mut rounds, |_| true);
    rounds.owe(VNode(1), NOW);
    while let Some(task) = rounds.next(NOW) {
        rounds.ended(task, task.source != node("n9"), NOW);
    }
    let (later, holder) = (NOW + PULL_AGAIN_AFTER, PeerShard { node: node("n9"), shard: ShardIndex(0) });
    let retry = rounds.next(later).expect("the failed pull is retried");
    rounds.put_off(retry, later);
    rounds.returned(holder, NonZeroU16::MIN, later);
    let retry = rounds.next(later).expect("the holder is reachable again");
    rounds.ended(retry, true, later);
    rounds.returned(holder, NonZeroU16::MIN, later);
    assert_eq!((retry.source, rounds.next(later)), (node("n9"), None));
}

#[test]
fn groups_are_compared_when_a_peer_is_lost_that_has_changed_registers_without_a_copy() {
    let (mut rounds, outside) = (settled(), PeerShard { node: node("n4"), shard: ShardIndex(0) });
    rounds.lost(outside, NonZeroU16::MIN, NOW);
    assert_eq!(rounds.tally().behind, 0, "it shares no group, and has changed nothing");
    rounds.note_outside_coordinator(outside);
    rounds.lost(outside, NonZeroU16::MIN, NOW);
    assert_eq!(rounds.tally().behind, 2 * VNODES);
}

#[test]
fn the_cause_is_the_first_event_since_the_replica_was_in_sync() {
    let (mut rounds, peer) = (settled(), PeerShard { node: node("n2"), shard: ShardIndex(0) });
    assert_eq!(rounds.cause(), BehindCause::Started);
    rounds.missed_from(peer, NonZeroU16::MIN, NOW);
    rounds.missed_something(NOW);
    assert!(rounds.cause().describe(&view()).starts_with("n2 could not deliver writes"));
    pull_all(&mut rounds, |_| true);
    rounds.owe(VNode(1), NOW);
    assert_eq!(rounds.cause(), BehindCause::DataLost);
}

#[test]
fn the_groups_of_an_unreachable_coordinator_are_checked_until_it_returns() {
    use crate::limits::UNREACHABLE_CHECK_INTERVAL;
    use crate::repair::messages::RepairCursor;
    use crate::ticket::Lsn;
    let (mut rounds, away) = (settled(), PeerShard { node: node("n3"), shard: ShardIndex(0) });
    let proof = ReplicaCursor { cursor: RepairCursor { life: 1, lineage: 1, upto: Lsn(1) }, own: Lsn(1) };
    rounds.pairs.clone().iter().for_each(|pair| rounds.set_proof(pair.group, pair.source, Some(proof)));
    let mut now = NOW;
    // Returns the sources of the pulls in one interval, and the pairs that are behind afterwards.
    let mut interval = |rounds: &mut RepairScheduler, succeeds| {
        let (end, mut sources) = (now + UNREACHABLE_CHECK_INTERVAL, Vec::new());
        while let Some(at) = rounds.next_at().filter(|at| *at < end) {
            now = now.max(at);
            let Some(task) = rounds.next(now) else { continue };
            sources.push(task.source);
            rounds.ended(task, succeeds, now);
        }
        now = end;
        (sources, rounds.tally().behind)
    };
    rounds.lost(away, NonZeroU16::MIN, NOW);
    interval(&mut rounds, true);
    assert_eq!(interval(&mut rounds, true), (vec![node("n2"); VNODES], 0));
    assert_eq!(interval(&mut rounds, false), (vec![node("n2"); VNODES], 0));
    assert_eq!(interval(&mut rounds, false).1, VNODES, "the checks are overdue");
    assert_eq!(rounds.cause(), BehindCause::Unreachable(node("n3")));
    rounds.returned(away, NonZeroU16::MIN, NOW);
    assert_eq!(interval(&mut rounds, true).1, 0);
    assert_eq!(interval(&mut rounds, true), (Vec::new(), 0));
}

#[test]
fn a_base_with_older_keyspaces_needs_a_cursor_of_their_lineage() {
    let mut rounds = RepairScheduler::new(&view(), view().ring.bits().vnodes());
    let task = rounds.next(NOW).expect("all pairs are due");
    let current = RepairCursor { life: 1, lineage: 2, upto: Lsn(900) };
    let base = CursorBase { upto: Lsn(500), imported: None, older: Some(7) };
    assert_eq!(rounds.start_from(task, CursorBase { older: None, ..base }, current), Some(Lsn(500)));
    let place = rounds.place(task.group, task.source).expect("it is a pair");
    let usable = [(Some((1, 7, 300)), Some(300)), (Some((1, 7, 800)), Some(500))];
    for (older, start) in usable.into_iter().chain([None, Some((1, 2, 300)), Some((0, 7, 300))].map(|of| (of, None))) {
        rounds.pairs[place].older =
            older.map(|(life, lineage, upto)| PartialCursor(RepairCursor { life, lineage, upto: Lsn(upto) }));
        assert_eq!(rounds.start_from(task, base, current), start.map(Lsn), "{older:?}");
    }
}

#[test]
fn the_cursor_for_a_holder_proves_nothing_when_that_becomes_a_replica() {
    let nodes = ["n1", "n2"].map(|name| RingNode::new(name, name)).to_vec();
    let before = ClusterView { ring: Ring::lay_out(view().ring.bits(), nodes).expect("they make a ring"), ..view() };
    let mut rounds = RepairScheduler::new(&before, before.ring.bits().vnodes());
    let (group, holder) = (rounds.groups().next().expect("there are four"), node("n3"));
    let cursor = RepairCursor { life: 1, lineage: 1, upto: Lsn(1) };
    rounds.set_holder_cursor(group, holder, Some(HolderCursor(PullPosition { cursor, naming: Naming::Nothing })));
    assert!(matches!(rounds.known_cursor(group, holder), Some(KnownCursor::Holder(_))));

    rounds.adopt(&ViewChange::new(&before, &view()), view().ring.bits().vnodes(), &[], Lsn(0), NOW);
    assert!(rounds.place(group, holder).is_some());
    assert_eq!(rounds.known_cursor(group, holder), None);
}
