//! Each request is answered exactly once and in time, and the log is counted without a gap, for any order of events.
//!
//! One core runs among a few nodes. Its messages, loads and appends are answered late, twice, in any order or never,
//! and the cluster view changes at times. No other node gets a write that may have been executed. The seed decides
//! everything, so that a failure can be repeated.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use core::time::Duration;
use rondo_protocol::causality::Hlc;
use rondo_protocol::deadline::Deadline;
use rondo_protocol::effect::{Effect, Effects, Record};
use rondo_protocol::event::{DiskState, Event, LoadResult, ScannedPage};
use rondo_protocol::node::{NodeId, PeerShard};
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::object::EncodedObject;
use rondo_protocol::ring::{ObjectKey, Ring, VNodeBits};
use rondo_protocol::shard_core::ShardCore;
use rondo_protocol::ticket::{Lsn, Ticket};
use rondo_protocol::view::ClusterView;
use rondo_protocol::wire::peer::{FetchAnswer, PeerMessage, Stamp};
use rondo_protocol::wire::reply::{DataReply, Refusal};
use rondo_protocol::wire::request::{DataRequest, Level, RequestOptions};

use crate::support;

/// A random number generator (xorshift).
struct Dice(u64);

impl Dice {
    fn throw(&mut self, sides: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        usize::try_from(self.0 >> 33).expect("31 bits") % sides
    }
}

struct World {
    core: ShardCore,
    now: Now,
    dice: Dice,
    keys: Vec<ObjectKey>,
    stored: HashMap<Bytes, (EncodedObject, Lsn)>,
    appended: Lsn,
    disk: DiskState,
    pending: Vec<Event>,
    effects: Effects,
    view: Arc<ClusterView>,
    asked: u64,
    answers: HashMap<u64, u32>,
    deadlines: HashMap<u64, Instant>,
    /// The values of puts that another node may have executed, with the ticket of the forwarded request.
    handed_on: HashMap<Bytes, Ticket>,
}

/// Time passes in shorter steps than this, and requests end after at most one of them.
const STEP: Duration = Duration::from_millis(16);

fn world(seed: u64, names: &[&str]) -> World {
    let view = support::view(1, names[0], support::ring(VNodeBits::DEFAULT, names), support::keyspaces(3));
    let key = |number: usize| ObjectKey::new([b"lww", b"sib"][number % 2], &[number as u8 + 1]).expect("a good key");
    World {
        core: ShardCore::new(support::boot(Arc::clone(&view))),
        now: Now { instant: Instant(1), wall: Hlc::from_millis(1_700_000_000_000) },
        dice: Dice(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1),
        keys: (0..4).map(key).collect(),
        stored: HashMap::new(),
        appended: Lsn(0),
        disk: DiskState::Writable,
        pending: Vec::new(),
        effects: Vec::new(),
        view,
        asked: 0,
        answers: HashMap::new(),
        deadlines: HashMap::new(),
        handed_on: HashMap::new(),
    }
}

impl World {
    fn deliver(&mut self, event: Event) {
        if let Event::Message { message: PeerMessage::Forwarded { ticket, reply: DataReply::Refused { .. } }, .. } =
            &event
        {
            self.handed_on.retain(|_, handed| handed != ticket);
        }
        let mut effects = core::mem::take(&mut self.effects);
        self.core.handle(self.now, event, &mut effects);
        self.perform(effects);
    }

    fn perform(&mut self, mut effects: Effects) {
        for effect in effects.drain(..) {
            match effect {
                Effect::Reply { origin, .. } => {
                    *self.answers.entry(origin.0).or_default() += 1;
                    assert!(
                        self.now.instant <= self.deadlines[&origin.0] + STEP,
                        "request {} is answered late",
                        origin.0
                    );
                }
                Effect::Load { ticket, key } => {
                    let found = match (self.stored.get(key.routed()), self.dice.throw(20)) {
                        (_, 0) => LoadResult::Unreadable,
                        (Some((object, lsn)), _) => LoadResult::Object { object: object.clone(), lsn: *lsn },
                        (None, _) => LoadResult::Nothing,
                    };
                    self.pending.push(Event::Loaded { ticket, found });
                }
                Effect::Append { lsn, record } => {
                    assert_ne!(self.disk, DiskState::Failing, "an append while the disk fails");
                    assert_eq!(lsn, self.appended.next(), "the log is counted without a gap");
                    self.appended = lsn;
                    if let Record::Object { key, object } = record {
                        for value in object.siblings().filter_map(|sibling| sibling.kind.value()) {
                            assert!(!self.handed_on.contains_key(value), "done here, and perhaps by another node");
                        }
                        self.stored.insert(key.routed().clone(), (object, lsn));
                    }
                }
                Effect::Send { to, epoch, message } => {
                    assert_eq!(epoch, self.core.epoch(), "planned in the epoch in force");
                    self.answer(to, message);
                }
                Effect::Scan { ticket, .. } | Effect::ScanSince { ticket, .. } | Effect::ScanAmong { ticket, .. } => {
                    self.pending.push(Event::Scanned { ticket, page: ScannedPage::default() });
                }
                Effect::Import { .. } | Effect::ImportObjects(_) | Effect::DropRanges { .. } => {
                    self.pending
                        .push(Event::Ingested { is_whole: self.dice.throw(4) != 0, imported: Default::default() });
                }
                Effect::Export { .. } => unreachable!("no peer here asks for records"),
                Effect::Disconnect { .. }
                | Effect::Healed { .. }
                | Effect::CheckFailed(_)
                | Effect::RolledBack { .. }
                | Effect::KeyInspected { .. }
                | Effect::Changes { .. }
                | Effect::Standby { .. } => {}
            }
        }
        self.effects = effects;
    }

    /// A peer answers in one of many ways, possibly twice or never.
    fn answer(&mut self, from: PeerShard, message: PeerMessage) {
        let refusal = Refusal::Busy;
        let held = |key: &ObjectKey| self.stored.get(key.routed()).map(|(object, _)| object.clone());
        let kind = self.dice.throw(4);
        let message = match message {
            PeerMessage::Replicate { ticket, .. } => {
                PeerMessage::Replicated { ticket, outcome: if kind == 0 { Err(refusal) } else { Ok(()) } }
            }
            PeerMessage::Fetch { ticket, key, digest_only, .. } => {
                let answer = match (kind, held(&key)) {
                    (0, _) => FetchAnswer::Refused(refusal),
                    (1, _) | (_, None) => FetchAnswer::Nothing,
                    (_, Some(object)) if digest_only => FetchAnswer::Digest(object.digest()),
                    (_, Some(object)) => FetchAnswer::Object(object),
                };
                PeerMessage::Fetched { ticket, answer, doubt: None }
            }
            PeerMessage::Forward { ticket, request } => {
                if let DataRequest::Put { value, .. } = &*request {
                    let handed = self.handed_on.insert(value.clone(), ticket);
                    assert_eq!(handed, None, "handed on though another node may have done it");
                }
                let refusals = [Refusal::DiskFull, Refusal::EpochTooOld, Refusal::NotEnoughReplicas];
                let refusal = refusals[kind % refusals.len()];
                PeerMessage::Forwarded { ticket, reply: DataReply::Refused { refusal, retry_after: None } }
            }
            _ => return,
        };
        for _ in 0..self.dice.throw(3) {
            let event = self.message(from, message.clone());
            self.pending.push(event);
        }
        if let PeerMessage::Replicated { ticket, .. } = message
            && let Some(key) = self.keys.first().cloned()
            && let Some((object, _)) = self.stored.get(key.routed()).cloned()
        {
            let event = self.message(from, PeerMessage::Replicate { ticket, key, object, terms: Default::default() });
            self.pending.push(event);
        }
    }

    /// Some peers are in an earlier epoch.
    fn message(&mut self, from: PeerShard, message: PeerMessage) -> Event {
        let behind = u64::from(self.dice.throw(8) == 0);
        Event::Message { from, stamp: Stamp::new(self.core.epoch() - behind, self.now), message }
    }

    /// Shifts the owners of the vnodes, so that other nodes keep each key.
    fn change_view(&mut self) {
        let ring = &self.view.ring;
        let mut owners = ring.owners().to_vec();
        owners.rotate_left(1 + self.dice.throw(3));
        let ring = Ring::from_owners(ring.bits(), ring.nodes().to_vec(), &owners).expect("the same nodes");
        self.view = Arc::new(ClusterView { epoch: self.view.epoch + 1, ring, ..(*self.view).clone() });
        self.deliver(Event::ViewChanged { view: Arc::clone(&self.view) });
    }

    fn ask(&mut self) {
        let key = self.keys[self.dice.throw(self.keys.len())].clone();
        let level = Level::Count(self.dice.throw(3) as u8 + 1);
        let timeout = Duration::from_millis(self.dice.throw(200) as u64 + 1);
        let end = self.now.instant + timeout;
        let options = RequestOptions { level, deadline: Deadline::at(end), ..RequestOptions::default() };
        self.asked += 1;
        self.deadlines.insert(self.asked, end);
        let context = Bytes::new();
        let request = match self.dice.throw(4) {
            0 | 1 => DataRequest::Get { key, options },
            2 => DataRequest::Put { key, options, context, value: Bytes::from(self.asked.to_string()) },
            _ => DataRequest::Delete { key, options, context },
        };
        self.deliver(support::request(self.asked, self.now.instant, request));
    }

    fn pass(&mut self, millis: u64) {
        support::pass(&mut self.now, Duration::from_millis(millis));
        if self.core.next_deadline().is_some_and(|due| due <= self.now.instant) {
            let mut effects = core::mem::take(&mut self.effects);
            self.core.handle_deadline(self.now, &mut effects);
            self.perform(effects);
        }
    }

    fn step(&mut self, names: &[&str]) {
        let node = NodeId::of_name(names[1 + self.dice.throw(names.len() - 1)]);
        match self.dice.throw(40) {
            0..12 => self.ask(),
            12..28 if !self.pending.is_empty() => {
                let at = self.dice.throw(self.pending.len());
                let event = self.pending.swap_remove(at);
                self.deliver(event);
            }
            // Also while the disk fails, because a retried write may have succeeded.
            28..33 => self.deliver(Event::Durable { upto: self.appended }),
            33 => self.deliver(support::link(node, false)),
            34..36 => self.deliver(support::link(node, true)),
            37 if self.dice.throw(4) == 0 => self.change_view(),
            36 if self.dice.throw(20) == 0 => {
                let states = [DiskState::Writable, DiskState::Writable, DiskState::Full, DiskState::Failing];
                let state = states[self.dice.throw(states.len())];
                self.disk = state;
                self.deliver(Event::DiskChanged { state });
            }
            _ => {
                let millis = self.dice.throw(15) as u64;
                self.pass(millis);
            }
        }
    }

    /// Answers all loads, and lets all deadlines pass.
    fn end(&mut self) {
        while let Some(event) = self.pending.pop() {
            if matches!(event, Event::Loaded { .. }) {
                self.deliver(event);
            }
        }
        for _ in 0..20 {
            self.pass(15);
        }
        self.deliver(Event::Durable { upto: self.appended });
    }
}

fn check(seed: u64, names: &[&str]) {
    let mut world = world(seed, names);
    for name in &names[1..] {
        world.deliver(support::link(NodeId::of_name(name), true));
    }
    for _ in 0..2_000 {
        world.step(names);
    }
    world.end();
    for request in 1..=world.asked {
        let answers = world.answers.get(&request).copied().unwrap_or_default();
        assert_eq!(answers, 1, "seed {seed}: answers to request {request}");
    }
    assert_eq!(world.core.in_flight(), 0, "seed {seed}");
}

#[test]
fn each_request_is_answered_once_by_a_core_that_keeps_copies() {
    (1..60).for_each(|seed| check(seed, &["n1", "n2", "n3"]));
}

#[test]
fn each_request_is_answered_once_by_a_core_that_keeps_copies_of_some_keys_only() {
    (1..60).for_each(|seed| check(seed, &["n1", "n2", "n3", "n4", "n5"]));
}
