//! A coordinator batches the queued changes of one register, and applies each exactly once, whatever the outcome of its
//! attempts.

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;
use rondo_protocol::causality::{ActorId, Ballot, Dot, Hlc};
use rondo_protocol::node::NodeId;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::object::EncodedObject;
use rondo_protocol::register::vote::Vote;
use rondo_protocol::register::{Edit, Held, RegisterRecord};
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::standby::limits::PAUSE_GRACE;
use rondo_protocol::ticket::Ticket;
use rondo_protocol::topology::site::{Site, SitePause, SiteRole};
use rondo_protocol::view::{ClusterView, ConflictPolicy, Keyspace};
use rondo_protocol::wire::peer::{PeerMessage, Stamp};
use rondo_protocol::wire::reply::{DataReply, Refusal};
use rondo_protocol::wire::request::{Action, Change, Condition, DataRequest, RequestOptions};
use rondo_protocol::{Effect, Event};

use crate::support;
use crate::support::SmallShard;

const NOW: Now = Now { instant: Instant(5_000_000), wall: Hlc(1000 << 16) };

/// Appends a byte, and answers with the new value.
#[derive(Debug)]
struct Append(u8);

impl Edit for Append {
    fn apply(&self, _: Hlc, held: Held) -> (Held, Bytes) {
        let mut value = held.value.clone().unwrap_or_default().to_vec();
        value.push(self.0);
        let value = Bytes::from(value);
        (Held { value: Some(value.clone()), ..held }, value)
    }

    fn bytes(&self) -> usize {
        1
    }
}

/// The first of three replicas. The test plays the others.
struct Coordinator {
    shard: SmallShard,
    outside: Outside,
    epoch: u64,
}

#[derive(Default)]
struct Outside {
    replies: Vec<DataReply>,
    prepares: Vec<(NodeId, Ticket)>,
    accepts: Vec<(NodeId, Ticket, EncodedObject)>,
}

impl Outside {
    fn note(&mut self, effect: Effect) -> Option<Event> {
        match effect {
            Effect::Reply { reply, .. } => self.replies.push(reply),
            Effect::Send { to, message: PeerMessage::RegPrepare { ticket, .. }, .. } => {
                self.prepares.push((to.node, ticket));
            }
            Effect::Send { to, message: PeerMessage::RegAccept { ticket, record, .. }, .. } => {
                self.accepts.push((to.node, ticket, record));
            }
            _ => {}
        }
        None
    }
}

impl Coordinator {
    fn new(policy: ConflictPolicy) -> Coordinator {
        let view = support::small_view(1, &["n1", "n2", "n3"], Keyspace::new("registers", 3, policy));
        let mut own =
            Coordinator { shard: SmallShard::new(support::boot(view), NOW), outside: Outside::default(), epoch: 1 };
        ["n2", "n3"].into_iter().for_each(|other| own.handle(support::link(NodeId::of_name(other), true)));
        own
    }

    fn handle(&mut self, event: Event) {
        self.shard.handle(event, |effect| self.outside.note(effect));
        self.shard.sync(|effect| self.outside.note(effect));
    }

    fn edit(&mut self, number: u64, edit: impl Edit + 'static) {
        let key = ObjectKey::new(b"registers", b"log").expect("a short name");
        let request = DataRequest::Edit { key, options: RequestOptions::default(), edit: Arc::new(edit) };
        self.handle(support::request(number, self.shard.now.instant, request));
    }

    /// The first change of `client`, which knows the version in `context`.
    fn change(&mut self, client: u64, context: Vec<u8>, condition: Condition, action: Action) {
        let key = ObjectKey::new(b"registers", b"log").expect("a short name");
        let change = Box::new(Change { client, number: 1, since: 1, context: context.into(), condition, action });
        let request = DataRequest::Change { key, options: RequestOptions::default(), change };
        self.handle(support::request(client, self.shard.now.instant, request));
    }

    /// Gives the coordinator the next epoch, with another role.
    fn adopt(&mut self, site: Site) {
        let view = support::small_view(2, &["n1", "n2", "n3"], Keyspace::new("registers", 3, ConflictPolicy::Register));
        let view = ClusterView { writable_from: site.writable_from(), site: site.into(), ..ClusterView::clone(&view) };
        (self.outside.prepares, self.outside.accepts) = Default::default();
        self.epoch = view.epoch;
        self.handle(Event::ViewChanged { view: Arc::new(view) });
    }

    fn vote(&mut self, from: NodeId, ticket: Ticket, vote: Vote) {
        let stamp = Stamp::new(self.epoch, self.shard.now);
        let message = PeerMessage::RegVote { ticket, vote };
        self.handle(Event::Message { from: support::peer(from), stamp, message });
    }

    /// All replicas that were asked for a promise give the same vote.
    fn promise(&mut self, vote: &Vote) {
        for (from, ticket) in core::mem::take(&mut self.outside.prepares) {
            self.vote(from, ticket, vote.clone());
        }
    }

    /// All replicas that were asked to accept a record give the same vote. Returns the record.
    fn accept(&mut self, vote: &Vote) -> RegisterRecord {
        let asked = core::mem::take(&mut self.outside.accepts);
        let record = asked.first().and_then(|(_, _, record)| RegisterRecord::of(record)).expect("they were asked");
        for (from, ticket, _) in asked {
            self.vote(from, ticket, vote.clone());
        }
        record
    }

    fn answers<'a>(&'a self) -> Vec<&'a [u8]> {
        let answer = |reply: &'a DataReply| match reply {
            DataReply::Edited { answer, .. } => &answer[..],
            _ => b"refused",
        };
        self.outside.replies.iter().map(answer).collect()
    }
}

#[test]
fn an_edit_is_answered_once_a_majority_has_its_record() {
    let mut own = Coordinator::new(ConflictPolicy::Register);
    own.edit(1, Append(b'a'));
    own.promise(&Vote::Nothing);
    assert_eq!(own.answers(), [b""; 0]);
    assert_eq!(own.accept(&Vote::Taken).value.as_deref(), Some(&b"a"[..]));
    own.edit(2, Append(b'b'));
    own.accept(&Vote::Taken);
    assert_eq!(own.answers(), [&b"a"[..], b"ab"]);
}

#[test]
fn an_edit_that_an_earlier_attempt_has_made_is_not_made_again() {
    let mut own = Coordinator::new(ConflictPolicy::Register);
    own.edit(1, Append(b'a'));
    own.promise(&Vote::Nothing);
    // Another coordinator has prepared a change. It finds the record and goes on from there.
    let other = Ballot { epoch: 1, dot: Dot { hlc: Hlc(NOW.wall.0 + 5000), actor: ActorId::from_u64(7) } };
    let made = own.accept(&Vote::Promised(other));
    assert_eq!(own.answers(), [b""; 0]);
    let value = Some(Bytes::from_static(b"a-and-more"));
    let record = RegisterRecord { accepted: other, written: other, promised: other.successor(), value, ..made };
    own.shard.pass(Duration::from_millis(100), |effect| own.outside.note(effect));
    own.promise(&Vote::Record(record.encode()));
    assert_eq!(own.accept(&Vote::Taken).value, record.value);
    assert_eq!(own.answers(), [b"a"], "as it was when the edit was made");
}

#[test]
fn an_attempt_that_one_replica_turns_away_does_not_wait_for_a_silent_one_until_its_deadline() {
    let other = Ballot { epoch: 1, dot: Dot { hlc: Hlc(NOW.wall.0 + 5000), actor: ActorId::from_u64(7) } };
    for vote in [Vote::Promised(other), Vote::Refused(Refusal::EpochTooOld)] {
        let mut own = Coordinator::new(ConflictPolicy::Register);
        own.change(1, Vec::new(), Condition::Always, Action::Put(Bytes::from_static(b"a")));
        let (healthy, ticket) = core::mem::take(&mut own.outside.prepares)[0];
        own.vote(healthy, ticket, vote);
        (0..30).for_each(|_| own.shard.pass(Duration::from_millis(10), |effect| own.outside.note(effect)));
        own.outside.prepares.retain(|(to, _)| *to == healthy);
        own.promise(&Vote::Nothing);
        own.outside.accepts.retain(|(to, ..)| *to == healthy);
        own.accept(&Vote::Taken);
        assert_eq!(own.outside.replies.iter().map(|reply| told(reply).0).collect::<Vec<_>>(), [true]);
    }
}

#[test]
fn a_failed_disk_does_not_hide_that_the_refusal_of_another_replica_passes() {
    for passing in [Refusal::EpochTooOld, Refusal::Busy] {
        for refusals in [[passing, Refusal::DiskFailed], [Refusal::DiskFailed, passing]] {
            let mut own = Coordinator::new(ConflictPolicy::Register);
            own.edit(1, Append(b'a'));
            for ((from, ticket), refusal) in core::mem::take(&mut own.outside.prepares).into_iter().zip(refusals) {
                own.vote(from, ticket, Vote::Refused(refusal));
            }
            if passing == Refusal::Busy {
                let replies = &own.outside.replies;
                assert!(matches!(replies[..], [DataReply::Refused { refusal: Refusal::Busy, .. }]), "{replies:?}");
                continue;
            }
            assert!(own.outside.replies.is_empty(), "{refusals:?}: {:?}", own.outside.replies);
            own.shard.pass(Duration::from_millis(100), |effect| own.outside.note(effect));
            own.promise(&Vote::Nothing);
            own.accept(&Vote::Taken);
            assert_eq!(own.answers(), [b"a"], "{refusals:?}");
        }
    }
}

#[test]
fn an_edit_of_a_key_that_is_no_register_is_refused() {
    let mut own = Coordinator::new(ConflictPolicy::Lww);
    own.edit(1, Append(b'a'));
    assert!(matches!(own.outside.replies[..], [DataReply::Refused { refusal: Refusal::OtherPolicy, .. }]));
}

/// The value in the reply to a change, or what the register holds if the change was not made.
fn told(reply: &DataReply) -> (bool, Option<Bytes>) {
    match reply {
        DataReply::Changed { object, .. } => (true, RegisterRecord::of(object).and_then(|record| record.value)),
        DataReply::Conflict { object, .. } => (false, RegisterRecord::of(object).and_then(|record| record.value)),
        DataReply::Edited { answer, .. } => (true, Some(answer.clone())),
        other => panic!("{other:?}"),
    }
}

#[test]
fn changes_that_wait_are_made_together_and_each_has_its_own_result() {
    let mut own = Coordinator::new(ConflictPolicy::Register);
    own.change(1, Vec::new(), Condition::Always, Action::Add(5));
    own.change(2, Vec::new(), Condition::Always, Action::Add(1));
    own.change(3, Vec::new(), Condition::Absent, Action::Delete);
    own.edit(4, Append(b'0'));
    own.promise(&Vote::Nothing);
    assert_eq!(own.outside.accepts.len(), 2, "one record for each of the other replicas");
    assert_eq!(own.outside.replies, []);
    let record = own.accept(&Vote::Taken);
    assert_eq!((record.value.as_deref(), record.remembered.len()), (Some(&b"60"[..]), 4));
    let told: Vec<_> = own.outside.replies.iter().map(told).collect();
    let value = |text: &'static str| Some(Bytes::from_static(text.as_bytes()));
    assert_eq!(told, [(true, value("5")), (true, value("6")), (false, value("60")), (true, value("60"))]);
}

/// Otherwise both writers would know different values by the same version.
#[test]
fn a_value_that_was_replaced_in_the_same_attempt_has_another_version() {
    let mut own = Coordinator::new(ConflictPolicy::Register);
    own.change(1, Vec::new(), Condition::Always, Action::Put("plum".into()));
    own.change(2, Vec::new(), Condition::Always, Action::Put("pear".into()));
    own.promise(&Vote::Nothing);
    own.accept(&Vote::Taken);
    let contexts = core::mem::take(&mut own.outside.replies).into_iter().map(|reply| {
        let DataReply::Changed { object, token_low, .. } = reply else { panic!("{reply:?}") };
        let mut context = Vec::new();
        object.append_context(token_low, &mut context);
        context
    });
    for (client, context) in (3..).zip(contexts.collect::<Vec<_>>()) {
        own.change(client, context, Condition::Unchanged, Action::Put("fig".into()));
        own.accept(&Vote::Taken);
    }
    let told: Vec<_> = own.outside.replies.iter().map(told).collect();
    assert_eq!(told, [(false, Some("pear".into())), (true, None)]);
}

#[test]
fn a_get_of_any_copy_is_answered_without_the_other_replicas() {
    let mut own = Coordinator::new(ConflictPolicy::Register);
    own.edit(1, Append(b'a'));
    own.promise(&Vote::Nothing);
    own.accept(&Vote::Taken);
    ["n2", "n3"].into_iter().for_each(|other| own.handle(support::link(NodeId::of_name(other), false)));
    for (takes_any_copy, number) in [(true, 2), (false, 3)] {
        let key = ObjectKey::new(b"registers", b"log").expect("a short name");
        let options = RequestOptions { takes_any_copy, ..RequestOptions::default() };
        let request = DataRequest::Get { key, options };
        own.handle(support::request(number, own.shard.now.instant, request));
    }
    let [_, DataReply::Found { object, .. }, DataReply::Refused { refusal, .. }] = &own.outside.replies[..] else {
        panic!("{:?}", own.outside.replies);
    };
    assert_eq!(RegisterRecord::of(object).and_then(|record| record.value).as_deref(), Some(&b"a"[..]));
    assert_eq!(*refusal, Refusal::NotEnoughReplicas);
}

#[test]
fn an_edit_that_was_sent_is_finished_at_the_start_of_a_pause_and_no_other_begins() {
    for is_in_time in [true, false] {
        let mut own = Coordinator::new(ConflictPolicy::Register);
        own.edit(1, Append(b'a'));
        own.promise(&Vote::Nothing);
        own.adopt(Site { role: SiteRole::Paused(SitePause { standby: 9, since: 2 }), ..Site::default() });
        own.edit(2, Append(b'b'));
        assert_eq!(own.answers(), [b"refused"]);
        if is_in_time {
            // The other replicas learn of the pause late. The attempts meanwhile extend the grace.
            for _ in 0..3 {
                own.promise(&Vote::Refused(Refusal::EpochTooOld));
                own.shard.pass(PAUSE_GRACE / 2, |effect| own.outside.note(effect));
            }
            own.promise(&Vote::Nothing);
            assert_eq!(own.accept(&Vote::Taken).value.as_deref(), Some(&b"a"[..]));
            assert_eq!(own.answers(), [&b"refused"[..], b"a"]);
        } else {
            own.shard.pass(PAUSE_GRACE, |effect| own.outside.note(effect));
            own.promise(&Vote::Refused(Refusal::Busy));
            (0..30).for_each(|_| own.shard.pass(PAUSE_GRACE, |effect| own.outside.note(effect)));
            assert!(own.outside.prepares.is_empty(), "it has bid after the grace");
            assert!(matches!(own.outside.replies[1], DataReply::Unknown { .. }));
        }
    }
}

#[test]
fn a_change_that_the_former_primary_may_have_applied_and_forgotten_is_not_applied_again() {
    let (former, new) = (Site::default(), Site { term: 1, ballot_base: 1 << 40, ..Site::default() });
    let forgotten = Ballot { epoch: 2, dot: Dot { hlc: Hlc(5), actor: ActorId::from_u64(7) } };
    let record = RegisterRecord { promised: forgotten, accepted: forgotten, forgotten, ..RegisterRecord::default() };
    for (first_sent_to, is_applied) in [(&former, false), (&new, true)] {
        let mut own = Coordinator::new(ConflictPolicy::Register);
        own.adopt(new.clone());
        let (since, context) =
            (first_sent_to.fields((1, &Default::default()), &Default::default()).since_offset + 2, Bytes::new());
        let change =
            Change { client: 1, number: 1, since, context, condition: Condition::Always, action: Action::Add(1) };
        let key = ObjectKey::new(b"registers", b"log").expect("a short name");
        let request = DataRequest::Change { key, options: RequestOptions::default(), change: Box::new(change) };
        own.handle(support::request(1, NOW.instant, request));
        own.promise(&Vote::Record(record.encode()));
        if is_applied {
            assert_eq!(own.accept(&Vote::Taken).value.as_deref(), Some(&b"1"[..]));
        } else {
            assert!(matches!(own.outside.replies[..], [DataReply::Refused { refusal: Refusal::NotRemembered, .. }]));
        }
    }
}

#[test]
fn full_disks_refuse_the_puts_around_a_delete_but_not_the_delete() {
    let mut own = Coordinator::new(ConflictPolicy::Register);
    let put = || Action::Put(Bytes::from_static(b"a"));
    for (client, action) in [(1, put()), (2, Action::Delete), (3, put())] {
        own.change(client, Vec::new(), Condition::Always, action);
    }
    // The first put has its own attempt. The delete and the second put share one.
    own.promise(&Vote::Refused(Refusal::DiskFull));
    own.promise(&Vote::Refused(Refusal::DiskFull));
    let refusals = core::mem::take(&mut own.outside.replies);
    let is_full = |reply: &DataReply| matches!(reply, DataReply::Refused { refusal: Refusal::DiskFull, .. });
    assert!(refusals.len() == 2 && refusals.iter().all(is_full), "{refusals:?}");

    own.change(4, Vec::new(), Condition::Always, put());
    own.shard.pass(Duration::from_millis(100), |effect| own.outside.note(effect));
    own.promise(&Vote::Nothing);
    assert_eq!(own.accept(&Vote::Taken).value, None, "the third put has joined the delete");
    assert_eq!(own.outside.replies.iter().map(told).collect::<Vec<_>>(), [(true, None)]);
}
