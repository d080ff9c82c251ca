//! A coordinator counts only valid votes, builds on the newest record, and applies no request twice.

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use rondo_protocol::Effect;
use rondo_protocol::causality::{Ballot, Hlc};
use rondo_protocol::event::LoadResult;
use rondo_protocol::limits::{REGISTER_CLIENTS_MAX, REGISTER_LEADS_MAX, REGISTER_SEALED_AFTER, REGISTER_TRY_MAX};
use rondo_protocol::register::vote::Vote;
use rondo_protocol::register::{Held, RegisterRecord};
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::ticket::{Lsn, Ticket};
use rondo_protocol::topology::site::{Site, SitePause, SiteRole};
use rondo_protocol::topology::{Goal, Sweeps, Topology};
use rondo_protocol::wire::peer::PeerMessage;
use rondo_protocol::wire::reply::{DataReply, Refusal};
use rondo_protocol::wire::request::{Action, Change, Condition, DataRequest, Level, QuorumKind, RequestOptions};

use super::{EPOCH, EditFn, NOW, Node, ballot, change, key, record, registers};
use crate::support;
use crate::support::topologies::{member, owners};

/// Longer than the pause after a lost attempt.
const PAUSE: Duration = Duration::from_millis(200);
/// A round above those of the coordinator.
const RIVAL: u64 = NOW.wall.0 + 5000;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Round {
    Read,
    Prepare,
    Accept,
}

impl Node {
    fn request(&mut self, request: DataRequest) {
        self.handle(support::request(1, self.shard.now.instant, request));
    }

    fn get(&mut self) {
        self.request(DataRequest::Get { key: key(), options: RequestOptions::default() });
    }

    fn change(&mut self, change: Change) {
        self.request(DataRequest::Change { key: key(), options: RequestOptions::default(), change: change.into() });
    }

    fn edit(&mut self, edit: fn(Held) -> Held) {
        self.request(DataRequest::Edit {
            key: key(),
            options: RequestOptions::default(),
            edit: Arc::new(EditFn(edit)),
        });
    }

    fn hold(&mut self, record: &RegisterRecord) {
        self.shard.held = LoadResult::Object { object: record.encode(), lsn: Lsn(0) };
    }

    /// The latest round.
    fn round(&self) -> (Round, Ticket) {
        match self.outputs.requests.last() {
            Some(PeerMessage::RegRead { ticket, .. }) => (Round::Read, *ticket),
            Some(PeerMessage::RegPrepare { ticket, .. }) => (Round::Prepare, *ticket),
            Some(PeerMessage::RegAccept { ticket, .. }) => (Round::Accept, *ticket),
            other => panic!("{other:?} after {:?}", self.outputs.replies),
        }
    }

    /// The record of the latest round.
    fn proposed(&self) -> RegisterRecord {
        let Some(PeerMessage::RegAccept { record, .. }) = self.outputs.requests.last() else {
            panic!("{:?} after {:?}", self.round(), self.outputs.replies);
        };
        RegisterRecord::of(record).expect("a register")
    }

    /// These members vote in the latest round.
    fn vote(&mut self, voters: &[usize], vote: &Vote) {
        let (_, ticket) = self.round();
        for voter in voters {
            let message = PeerMessage::RegVote { ticket, vote: vote.clone() };
            self.handle(self.message(*voter, self.shard.core.epoch(), message));
        }
    }

    /// Both peers of three replicas refuse the proposed record, and the next attempt begins. Returns that record.
    fn lose_attempt(&mut self) -> RegisterRecord {
        let proposed = self.proposed();
        self.vote(&[1, 2], &Vote::Promised(above(proposed.accepted)));
        self.pass(PAUSE);
        proposed
    }

    /// The second member promises with `report`, and accepts. Returns the agreed record.
    fn agree(&mut self, report: &Vote) -> RegisterRecord {
        self.vote(&[1], report);
        let proposed = self.proposed();
        self.vote(&[1], &Vote::Taken);
        proposed
    }

    fn refusal(&self) -> Option<Refusal> {
        let Some(DataReply::Refused { refusal, .. }) = self.outputs.replies.last() else { return None };
        Some(*refusal)
    }
}

fn add(client: u64) -> Change {
    change(client, Condition::Always, Action::Add(1))
}

fn append(held: Held) -> Held {
    Held { value: Some([held.value.as_deref().unwrap_or_default(), b"+"].concat().into()), ..held }
}

/// A rival's ballot that beats `own`.
fn above(own: Ballot) -> Ballot {
    ballot(own.dot.hlc.0 + 100)
}

fn report(record: &RegisterRecord) -> Vote {
    Vote::Record(record.encode())
}

/// The report of `record` after a rival has proposed it again.
fn completed(record: RegisterRecord) -> Vote {
    let accepted = above(record.accepted);
    report(&RegisterRecord { accepted, promised: accepted.successor(), ..record })
}

/// The replicas change from the first three members to the first, fourth and fifth.
fn moving() -> Topology {
    let still = registers(0b00111);
    Topology { next: Some(Goal { steps: vec![owners(0b11001)], ..still.standing() }), ..still }
}

#[test]
fn a_register_takes_a_strict_majority_whatever_the_options_and_the_keyspace_say() {
    let mut topology = registers(0b111);
    let keyspace = &mut topology.keyspaces[0];
    (keyspace.read, keyspace.write, keyspace.quorum) = (Level::One, Level::One, QuorumKind::Sloppy);
    let usual = RequestOptions::default();
    for (options, refusal) in [
        (usual, None),
        (RequestOptions { takes_any_copy: true, ..usual }, None),
        (RequestOptions { level: Level::One, ..usual }, Some(Refusal::BadQuorum)),
        (RequestOptions { quorum: QuorumKind::Sloppy, ..usual }, Some(Refusal::BadQuorum)),
    ] {
        let mut node = Node::new(&topology);
        node.request(DataRequest::Change { key: key(), options, change: add(1).into() });
        assert_eq!(node.refusal(), refusal, "{options:?}");
        assert!(refusal.is_some() || node.round().0 == Round::Prepare, "{options:?}");
    }
}

#[test]
fn a_change_from_a_client_that_knows_a_later_epoch_is_refused() {
    let mut context = Vec::new();
    let seen = RegisterRecord { accepted: Ballot { epoch: EPOCH + 1, ..ballot(5) }, ..record(5, "1") };
    seen.encode().append_context(key().token().low32(), &mut context);
    for change in [Change { since: EPOCH + 1, ..add(1) }, Change { context: context.into(), ..add(1) }] {
        let mut node = Node::new(&registers(0b111));
        node.change(change);
        assert_eq!(node.refusal(), Some(Refusal::EpochTooOld));
    }
}

#[test]
fn a_change_builds_on_the_highest_record_below_its_ballot() {
    let (low, high, later) = (record(3, "10"), record(5, "20"), record(RIVAL, "30"));
    for reports in [[&low, &high], [&high, &low], [&high, &later]] {
        let mut node = Node::new(&registers(0b11111));
        node.change(add(1));
        node.vote(&[1], &report(reports[0]));
        node.vote(&[2], &report(reports[1]));
        let proposed = node.proposed();
        assert_eq!((proposed.value, proposed.promised), (Some("21".into()), proposed.accepted.successor()));
    }
}

#[test]
fn a_round_counts_no_refusal_no_stranger_and_no_vote_of_another_epoch() {
    let taken = |from, epoch| (from, epoch, Vote::Taken);
    let refusals = [Vote::Refused(Refusal::Busy), Vote::Promised(ballot(RIVAL))].map(|vote| (1, EPOCH, vote));
    for (from, epoch, vote) in [taken(3, EPOCH), taken(1, EPOCH - 1), taken(1, EPOCH + 1)].into_iter().chain(refusals) {
        let mut node = Node::new(&registers(0b111));
        node.change(add(1));
        node.vote(&[1], &Vote::Nothing);
        node.handle(node.message(from, epoch, PeerMessage::RegVote { ticket: node.round().1, vote }));
        assert_eq!(node.outputs.replies, []);
        node.vote(&[2], &Vote::Taken);
        assert!(matches!(node.outputs.replies[..], [DataReply::Changed { .. }]), "{:?}", node.outputs.replies);
    }
}

#[test]
fn each_round_of_a_change_needs_a_majority_of_both_rings() {
    for [first, second] in [[1, 3], [3, 1]] {
        let mut node = Node::new(&moving());
        node.change(add(1));
        node.vote(&[first], &Vote::Nothing);
        assert_eq!(node.round().0, Round::Prepare);
        node.vote(&[second], &Vote::Nothing);
        node.vote(&[first], &Vote::Taken);
        assert_eq!(node.outputs.replies, []);
        node.vote(&[second], &Vote::Taken);
        assert_eq!(node.outputs.replies.len(), 1);
    }
}

#[test]
fn a_vote_after_the_time_limit_of_its_attempt_does_not_count() {
    // In the second cluster, the only replica is another node.
    for replicas in [0b111, 0b010] {
        let mut node = Node::new(&registers(replicas));
        node.edit(append);
        let first = node.round();
        // The shard stalls, so no timer fires.
        support::pass(&mut node.shard.now, REGISTER_TRY_MAX + PAUSE);
        node.vote(&[1], &Vote::Nothing);
        assert!(node.round().0 == Round::Prepare && node.round() != first);
    }
}

#[test]
fn a_new_epoch_ends_the_rounds_and_the_lead_of_the_old_one() {
    let next = Topology { epoch: EPOCH + 1, ..registers(0b111) };
    let mut leader = Node::new(&registers(0b111));
    leader.change(add(1));
    leader.agree(&Vote::Nothing);
    leader.adopt(&next);
    leader.change(add(2));
    assert_eq!(leader.round().0, Round::Prepare);

    for begin in [Node::get, |node: &mut Node| node.change(add(1))] {
        let mut node = Node::new(&registers(0b111));
        begin(&mut node);
        let (round, ticket) = node.round();
        node.adopt(&next);
        node.handle(node.message(1, EPOCH, PeerMessage::RegVote { ticket, vote: Vote::Nothing }));
        assert!(node.outputs.replies.is_empty() && node.round().0 == round && node.round().1 != ticket);
    }
}

#[test]
fn the_lead_on_one_key_serves_no_other_key_in_its_slot() {
    let slot = |key: &ObjectKey| key.token().0 as usize % REGISTER_LEADS_MAX;
    let mut keys = (0..).map(|number: u32| ObjectKey::new(b"registers", &number.to_be_bytes()).expect("a short name"));
    let other = keys.find(|other| slot(other) == slot(&key())).expect("there are many");
    let mut node = Node::new(&registers(0b111));
    node.change(add(1));
    node.agree(&Vote::Nothing);
    node.request(DataRequest::Change { key: other, options: RequestOptions::default(), change: add(2).into() });
    assert_eq!(node.round().0, Round::Prepare);
}

#[test]
fn a_ballot_that_has_skipped_the_prepare_round_is_not_chosen_again() {
    let mut node = Node::new(&registers(0b111));
    node.change(add(1));
    node.agree(&Vote::Nothing);
    node.change(add(2));
    let used = node.proposed().accepted;
    node.vote(&[1, 2], &Vote::Refused(Refusal::Busy));
    assert!(matches!(node.outputs.replies[1], DataReply::Unknown { .. }), "{:?}", node.outputs.replies);
    node.change(add(3));
    assert!(used < node.agree(&Vote::Nothing).accepted);
}

#[test]
fn a_get_writes_the_newest_record_back_unless_a_majority_holds_it() {
    let (old, new) = (record(3, "old"), record(5, "new"));
    for (own, other) in [(&old, &new), (&new, &old)] {
        let mut node = Node::new(&registers(0b111));
        node.hold(own);
        node.get();
        node.vote(&[1, 2], &Vote::Held(other.accepted));
        if node.round().0 == Round::Read {
            node.vote(&[1], &report(other));
        }
        assert_eq!((node.proposed(), &node.outputs.replies[..]), (new.clone(), &[][..]));
        node.vote(&[1], &Vote::Taken);
        assert!(matches!(node.outputs.replies[..], [DataReply::Found { .. }]), "{:?}", node.outputs.replies);
    }
}

#[test]
fn a_get_writes_back_a_record_that_a_majority_of_the_next_ring_lacks() {
    let mut node = Node::new(&moving());
    node.hold(&record(5, "new"));
    node.get();
    node.vote(&[1, 2], &Vote::Held(ballot(5)));
    node.vote(&[3, 4], &Vote::Held(Ballot::default()));
    assert_eq!((node.proposed(), node.outputs.replies), (record(5, "new"), Vec::new()));
}

#[test]
fn a_get_reports_an_expiry_only_after_a_majority_has_agreed_on_it() {
    let expired = RegisterRecord { expires_at: Some(NOW.wall), ..record(5, "old") };
    let mut node = Node::new(&registers(0b111));
    node.hold(&expired);
    node.get();
    node.vote(&[1, 2], &Vote::Held(expired.accepted));
    assert_eq!(node.outputs.replies, []);
    assert_eq!(node.agree(&report(&expired)).value, None);
    assert!(matches!(node.outputs.replies[..], [DataReply::NotFound { .. }]), "{:?}", node.outputs.replies);
}

fn long_expired() -> RegisterRecord {
    RegisterRecord { expires_at: Some(NOW.wall.minus(REGISTER_SEALED_AFTER * 2)), ..record(5, "old") }
}

/// A node whose get has read a record that expired long ago from a majority.
fn confirming(mut node: Node) -> Node {
    node.hold(&long_expired());
    node.get();
    node.vote(&[1], &Vote::Sealed(ballot(5)));
    node
}

#[test]
fn a_get_reports_an_expiry_without_a_ballot_once_all_replicas_have_sealed_the_record() {
    let mut node = confirming(Node::new(&registers(0b111)));
    assert_eq!(node.outputs.replies, []);
    node.vote(&[2], &Vote::Sealed(ballot(5)));
    let [DataReply::NotFound { object: Some(object), .. }] = &node.outputs.replies[..] else {
        panic!("{:?}", node.outputs.replies);
    };
    assert_eq!(RegisterRecord::of(object).map(|record| record.written), Some(Ballot::default()));
    assert!(matches!(node.outputs.requests[..], [PeerMessage::RegRead { .. }, PeerMessage::RegRead { .. }]));
}

#[test]
fn an_old_expiry_takes_a_ballot_if_the_last_replica_has_a_renewal_or_no_seal_or_no_answer() {
    let votes = [Vote::Held(ballot(6)), Vote::Sealed(ballot(6)), Vote::Held(ballot(5)), Vote::Refused(Refusal::Busy)];
    for vote in votes.iter().map(Some).chain([None]) {
        let mut node = confirming(Node::new(&registers(0b111)));
        match vote {
            Some(vote) => node.vote(&[2], vote),
            None => node.pass(PAUSE),
        }
        assert_eq!((node.round().0, node.outputs.replies.len()), (Round::Prepare, 0), "{vote:?}");
        assert_eq!(node.agree(&report(&long_expired())).value, None);
        assert!(matches!(node.outputs.replies[..], [DataReply::NotFound { .. }]), "{:?}", node.outputs.replies);
    }
}

#[test]
fn an_old_expiry_takes_no_ballot_if_all_replicas_are_slow() {
    let mut node = Node::new(&registers(0b111));
    node.hold(&long_expired());
    node.get();
    node.pass(PAUSE);
    node.vote(&[1], &Vote::Sealed(ballot(5)));
    node.pass(PAUSE);
    node.vote(&[2], &Vote::Sealed(ballot(5)));
    assert!(matches!(node.outputs.replies[..], [DataReply::NotFound { .. }]), "{:?}", node.outputs.replies);
}

#[test]
fn an_old_expiry_takes_a_ballot_while_a_former_replica_may_have_a_renewal() {
    for (before, round) in [(0b0111, Round::Read), (0b1011, Round::Prepare)] {
        let mut node = Node::new(&registers(before));
        node.adopt(&Topology { epoch: EPOCH + 1, ..registers(0b0111) });
        assert_eq!(confirming(node).round().0, round);
    }
}

#[test]
fn an_edit_is_answered_by_the_attempt_that_has_taken_effect() {
    for edit in [append, |held| held] {
        let mut node = Node::new(&registers(0b111));
        node.edit(edit);
        node.vote(&[1], &report(&record(5, "first")));
        let first = node.lose_attempt();
        node.vote(&[1], &report(&record(above(first.accepted).dot.hlc.0, "second")));
        let second = node.lose_attempt();
        let third = RegisterRecord { value: Some("third".into()), ..second };
        node.vote(&[1], &completed(third));
        let third = node.lose_attempt();
        assert_eq!(node.agree(&completed(third)).value, Some("third".into()));
        let replies = &node.outputs.replies;
        assert!(matches!(&replies[..], [DataReply::Edited { answer, .. }] if answer == "second"), "{replies:?}");
    }
}

#[test]
fn an_edit_does_not_join_a_batch_that_was_sent() {
    let mut node = Node::new(&registers(0b111));
    node.edit(append);
    node.vote(&[1], &Vote::Nothing);
    node.edit(append);
    let sent = node.lose_attempt();
    node.agree(&completed(sent));
    assert_eq!(node.proposed().value, Some("++".into()));
}

#[test]
fn a_batch_has_no_more_outcomes_than_its_record_remembers() {
    let mut node = Node::new(&registers(0b111));
    (0..=REGISTER_CLIENTS_MAX as u64).for_each(|client| node.change(add(client)));
    assert_eq!(node.agree(&Vote::Nothing).forgotten, Ballot::default());

    let mut node = Node::new(&registers(0b111));
    node.change(add(1));
    node.change(Change { number: 2, ..add(1) });
    assert_eq!(node.agree(&Vote::Nothing).value, Some("1".into()));
}

#[test]
fn a_change_whose_outcome_may_be_forgotten_is_not_applied() {
    let forgetful = RegisterRecord { forgotten: ballot(4), ..record(5, "1") };
    let mut context = Vec::new();
    forgetful.encode().append_context(key().token().low32(), &mut context);
    let mut leader = Node::new(&registers(0b111));
    leader.change(Change { context: context.into(), ..add(1) });
    leader.agree(&report(&forgetful));
    leader.change(add(2));
    assert_eq!(leader.refusal(), Some(Refusal::NotRemembered));

    // A sweep may have purged the record.
    let sweeps = Sweeps::default().with(3, Hlc(1)).with(4, Hlc(2)).with(5, Hlc(3));
    let mut node = Node::new(&Topology { epoch: 5, sweeps, ..registers(0b111) });
    node.change(add(1));
    node.vote(&[1], &Vote::Nothing);
    assert_eq!(node.refusal(), Some(Refusal::NotRemembered));
}

#[test]
fn a_change_that_may_have_taken_effect_is_never_refused() {
    let mut node = Node::new(&registers(0b111));
    node.change(add(1));
    node.vote(&[1], &Vote::Nothing);
    let sent = node.lose_attempt();
    node.vote(&[1], &completed(RegisterRecord { remembered: Vec::new(), forgotten: sent.accepted, ..sent }));
    assert!(matches!(node.outputs.replies[..], [DataReply::Unknown { .. }]), "{:?}", node.outputs.replies);

    let mut node = Node::new(&registers(0b111));
    node.change(Change { number: 2, ..add(1) });
    node.agree(&Vote::Nothing);
    node.change(add(1));
    assert!(matches!(node.outputs.replies[1], DataReply::Unknown { .. }), "{:?}", node.outputs.replies);
}

#[test]
fn only_an_overwritten_put_loses_its_version_and_each_retry_gets_the_same() {
    let put = |client| change(client, Condition::Always, Action::Put(Bytes::from_static(b"plum")));
    let failing = change(3, Condition::Absent, Action::Delete);
    let mut node = Node::new(&registers(0b111));
    // A batch that begins with a delete would admit no put.
    [put(7), change(4, Condition::Always, Action::Delete), put(1), put(2), failing]
        .into_iter()
        .for_each(|it| node.change(it));
    let agreed = node.agree(&Vote::Nothing);
    // These join one batch behind a change that fails.
    [change(5, Condition::Absent, Action::Delete), put(6), put(1)].into_iter().for_each(|it| node.change(it));
    node.vote(&[1], &Vote::Taken);
    let last = node.proposed().written;
    node.vote(&[1], &Vote::Taken);
    let versions = node.outputs.replies.iter().filter_map(|reply| match reply {
        DataReply::Changed { object, .. } => Some(RegisterRecord::of(object)?.written),
        _ => None,
    });
    let replaced = agreed.written.replaced();
    assert_eq!(versions.collect::<Vec<_>>(), [replaced, Ballot::default(), replaced, agreed.written, last, replaced]);
}

#[test]
fn a_record_from_a_node_that_is_no_replica_is_not_built_on() {
    let mut topology = registers(0b1111);
    topology.keyspaces[0].replicas = 3;
    let ring = topology.view(member(0).id()).expect("a ring").ring;
    let mut keys = (0..).map(|number: u8| ObjectKey::new(b"registers", &[number]).expect("a short name"));
    let key =
        keys.find(|key| ring.preference_list(ring.vnode(key.token()))[3] == member(3).id()).expect("there are many");
    let mut node = Node::new(&topology);
    node.request(DataRequest::Change { key, options: RequestOptions::default(), change: add(1).into() });
    node.vote(&[3], &report(&record(5, "20")));
    assert_eq!(node.agree(&Vote::Nothing).value, Some("1".into()));
}

/// The successor of the record's ballot may have been used already.
#[test]
fn a_write_back_gives_no_lead() {
    let mut node = Node::new(&registers(0b111));
    node.change(add(1));
    node.vote(&[1], &Vote::Nothing);
    node.vote(&[1, 2], &Vote::Refused(Refusal::Busy));
    node.get();
    node.vote(&[1, 2], &Vote::Held(Ballot::default()));
    node.vote(&[1], &Vote::Taken);
    assert!(matches!(node.outputs.replies[1], DataReply::Found { .. }), "{:?}", node.outputs.replies);
    node.change(add(2));
    assert_eq!(node.round().0, Round::Prepare);
}

#[test]
fn a_get_takes_the_turn_of_its_key_only_if_its_write_back_is_outbid() {
    let mut node = Node::new(&registers(0b111));
    node.change(add(1));
    node.vote(&[1], &Vote::Nothing);
    let sent = node.proposed();
    node.change(add(2));
    node.get();
    node.vote(&[1, 2], &Vote::Held(sent.accepted));
    assert_eq!((node.outputs.replies.len(), node.round().0), (1, Round::Read), "the second change still waits");

    let mut node = Node::new(&registers(0b111));
    node.hold(&record(5, "new"));
    node.get();
    node.vote(&[1, 2], &Vote::Held(ballot(3)));
    node.vote(&[1, 2], &Vote::Promised(ballot(9)));
    assert_eq!(node.agree(&Vote::Nothing).value, Some("new".into()));
}

#[test]
fn a_get_for_a_watch_waits_for_the_own_copy() {
    let (mut node, mut effects) = (Node::new(&registers(0b111)), Vec::new());
    let request = DataRequest::WatchGet { key: key(), options: RequestOptions::default() };
    node.shard.core.handle(NOW, support::request(1, NOW.instant, request), &mut effects);
    assert!(effects.iter().any(|effect| matches!(effect, Effect::Load { .. })), "it stays unanswered");
    effects.into_iter().for_each(|effect| _ = node.outputs.note(effect));
    node.vote(&[1, 2], &Vote::Nothing);
    assert_eq!(node.outputs.replies, []);
}

#[test]
fn an_edit_that_writes_changes_the_trace_of_its_register() {
    let mut node = Node::new(&registers(0b111));
    node.edit(append);
    assert_ne!(node.agree(&Vote::Nothing).write_trace(), 0);
}

#[test]
fn a_coordinator_whose_clock_has_stepped_decides_nothing_by_it() {
    let step = |node: &mut Node| node.shard.now.wall = NOW.wall.minus(Duration::from_millis(800));
    let mut preparing = Node::new(&registers(0b111));
    preparing.change(add(1));
    step(&mut preparing);
    preparing.vote(&[1], &Vote::Nothing);

    let mut pausing = Node::new(&registers(0b111));
    pausing.change(add(1));
    pausing.vote(&[1, 2], &Vote::Refused(Refusal::EpochTooOld));
    step(&mut pausing);
    pausing.pass(PAUSE);

    let mut reading = Node::new(&registers(0b111));
    reading.hold(&RegisterRecord { expires_at: Some(NOW.wall), ..record(5, "expired") });
    reading.get();
    step(&mut reading);
    reading.vote(&[1, 2], &Vote::Held(ballot(5)));
    assert_eq!([preparing, pausing, reading].map(|node| node.refusal()), [Some(Refusal::ClockSkew); 3]);
}

#[test]
fn a_pause_lets_only_a_change_finish_that_was_sent_and_only_after_the_takeover() {
    let later = NOW.wall.plus(Duration::from_millis(400));
    for (is_sent, writes_from, goes_on) in [(true, Hlc(0), true), (false, Hlc(0), false), (true, later, false)] {
        let mut node = Node::new(&registers(0b111));
        node.change(add(1));
        if is_sent {
            node.vote(&[1], &Vote::Nothing);
        }
        let role = SiteRole::Paused(SitePause { standby: 9, since: EPOCH + 1 });
        node.adopt(&Topology {
            epoch: EPOCH + 1,
            site: Site { role, writes_from, ..Site::default() },
            ..registers(0b111)
        });
        assert_eq!(node.outputs.replies.is_empty(), goes_on, "{:?}", node.outputs.replies);
    }
}
