//! Nodes of one shard each, their stores, and the network between them.
//!
//! Messages are sent as bytes, and are counted. Only the network and the timers of the cores take time. A *guest* is a
//! node without a core, whose messages come from the test.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use core::time::Duration;
use rondo_protocol::causality::{ActorId, Dot, Hlc, Incarnation, VersionVector};
use rondo_protocol::deadline::RemoteClock;
use rondo_protocol::effect::{Effect, Effects, ExportAsk, ImportStep, Record};
use rondo_protocol::event::{DiskState, Event, ExportedRecords, Imported, LoadResult, ScannedObject, ScannedPage};
use rondo_protocol::limits::{PEER_BODY_BYTES_MAX, VALUE_BYTES_MAX};
use rondo_protocol::node::NodeId;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::object::{EncodedObject, KeyedObject, SiblingKind};
use rondo_protocol::repair::messages::{
    ChangeAnswer, CursorBase, FillPage, RepairCursor, SourceState, StartOffer, StoredRecords,
};
use rondo_protocol::repair::{RecordCheck, RecordVerdict, SelfCheck};
use rondo_protocol::ring::{NextRing, ObjectKey, Ring, Token, TokenRange, VNodeBits};
use rondo_protocol::shard_core::{Boot, ShardCore};
use rondo_protocol::stats::Stats;
use rondo_protocol::ticket::{Lsn, Ticket};
use rondo_protocol::topology::Topology;
use rondo_protocol::trouble::Trouble;
use rondo_protocol::view::{ClusterView, ConflictPolicy};
use rondo_protocol::wire::peer::{PeerMessage, Stamp};
use rondo_protocol::wire::reply::DataReply;
use rondo_protocol::wire::request::{DataRequest, Level, RequestOptions};
use rondo_protocol::wire::{PeerFrame, PeerVersion, decode_peer, encode_envelope, next_frame};

use crate::support::topologies::{NAMES, NodeSet};
use crate::support::{self, peer};

pub(crate) const START_MILLIS: u64 = 1_700_000_000_000;
/// The limits of a page of a scan.
const PAGE_ENTRIES: usize = 1024;
const PAGE_BYTES: usize = 1024 * 1024;

/// A key, its object, and the object's digest.
type Kept = (ObjectKey, EncodedObject, u64);
/// The answers of a guest to a message.
type GuestAnswers = Box<dyn FnMut(PeerMessage) -> Vec<PeerMessage>>;

pub(crate) struct TestNode {
    id: NodeId,
    core: ShardCore,
    pub(crate) store: BTreeMap<(Token, Bytes), Kept>,
    /// The result of a load that finds no object.
    pub(crate) absence: LoadResult,
    /// The records of the objects that the core has appended.
    lsns: BTreeMap<Token, Lsn>,
    /// The unfinished piece of each slot.
    pieces: BTreeMap<u8, Vec<KeyedObject>>,
    boot: Boot,
    /// Tokens of objects that are unreadable.
    pub(crate) damaged: BTreeSet<Token>,
    /// Bytes that fit into the store.
    pub(crate) room: usize,
    /// It never answers an `Import`.
    pub(crate) hangs: bool,
    /// While this is `Some`, it collects the answers to loads, which the core does not get.
    pub(crate) held_loads: Option<Vec<Event>>,
    /// Its log becomes durable only when the test says so.
    pub(crate) holds_syncs: bool,
    /// Bytes that scans have read.
    pub(crate) read: u64,
    /// It never answers a scan.
    pub(crate) scans_hang: bool,
    /// Each of its scans fails, although nothing is damaged.
    pub(crate) scans_fail: bool,
    /// While this is `Some`, it collects the tickets of its scans, and answers none.
    pub(crate) held_scans: Option<Vec<Ticket>>,
    /// While this is `Some`, the node is stopped, and collects the messages for it.
    paused: Option<Vec<Transit>>,
    disk: DiskState,
    pub(crate) appended: Lsn,
    pub(crate) failed_checks: Vec<SelfCheck>,
}

struct Transit {
    due: Instant,
    from: NodeId,
    to: NodeId,
    bytes: Vec<u8>,
}

pub(crate) struct World {
    pub(crate) now: Now,
    pub(crate) latency: Duration,
    /// The bytes a second of each direction of a link, and when it has sent its queue.
    pub(crate) link_rate: u64,
    link_free_at: BTreeMap<(NodeId, NodeId), Instant>,
    /// Selects the messages that are lost.
    pub(crate) loses: Box<dyn FnMut(&PeerMessage) -> bool>,
    pub(crate) nodes: Vec<TestNode>,
    in_transit: VecDeque<Transit>,
    /// The number of messages of each kind, and the bytes of all.
    pub(crate) message_counts: BTreeMap<String, usize>,
    pub(crate) bytes: usize,
    guest_answers: GuestAnswers,
    pub(crate) told: Vec<PeerMessage>,
    /// Nodes that were disconnected because of invalid messages.
    pub(crate) disconnected: Vec<NodeId>,
    pub(crate) replies: Vec<DataReply>,
}

/// Differences from the default world: two nodes, two virtual nodes, and two copies of each key.
pub(crate) struct Shape {
    pub(crate) nodes: Vec<&'static str>,
    pub(crate) guests: Vec<&'static str>,
    pub(crate) copies: u8,
    /// The copies of the keyspace `sib`, if they differ.
    pub(crate) sibling_copies: Option<u8>,
    /// Guests own nothing, so they are last on the preference lists.
    pub(crate) are_guests_poor: bool,
    pub(crate) bits: u8,
    /// Bytes a second that repair may read.
    pub(crate) repair_rate: u64,
    /// Bytes a second for bulk fills.
    pub(crate) fill_rate: u64,
    /// The second node has lost its data.
    pub(crate) is_second_lost: bool,
    /// The first node keeps everything, and the second one becomes a replica in the next ring.
    pub(crate) is_second_coming: bool,
}

impl Default for Shape {
    fn default() -> Shape {
        Shape {
            nodes: vec!["n1", "n2"],
            guests: Vec::new(),
            copies: 2,
            sibling_copies: None,
            are_guests_poor: false,
            bits: 1,
            repair_rate: 32 << 20,
            fill_rate: 32 << 20,
            is_second_lost: false,
            is_second_coming: false,
        }
    }
}

impl Shape {
    /// The ring of nodes and guests.
    fn ring(&self) -> Ring {
        let mut names: Vec<&str> = self.nodes.iter().chain(&self.guests).copied().collect();
        names.sort_unstable();
        let ring = support::ring(VNodeBits::new(self.bits).expect("few"), &names);
        if !self.are_guests_poor {
            return ring;
        }
        let rich = (0u16..).zip(&names).filter(|(_, name)| self.nodes.contains(name)).map(|(place, _)| place);
        let owners: Vec<u16> = rich.cycle().take(ring.bits().count()).collect();
        Ring::from_owners(ring.bits(), ring.nodes().into(), &owners).expect("a good list")
    }

    /// The links are down, and the stores are empty.
    pub(crate) fn build(&self) -> World {
        let nodes = self.nodes.iter().map(|name| {
            let view = self.view(1, name);
            let mut boot = Boot { hlc_bound: Hlc::from_millis(START_MILLIS - 1000), ..support::boot(view) };
            if self.is_second_lost && *name == self.nodes[1] {
                boot.wounded = vec![TokenRange::ALL];
            }
            boot.repair.repair_bytes_a_second = self.repair_rate.try_into().expect("more than 0");
            boot.repair.fill_bytes_a_second = self.fill_rate.try_into().expect("more than 0");
            let (id, core) = (NodeId::of_name(name), ShardCore::new(boot.clone()));
            TestNode {
                id,
                core,
                store: BTreeMap::new(),
                absence: LoadResult::Nothing,
                lsns: BTreeMap::new(),
                pieces: BTreeMap::new(),
                boot,
                damaged: BTreeSet::new(),
                room: usize::MAX,
                hangs: false,
                held_loads: None,
                holds_syncs: false,
                read: 0,
                scans_hang: false,
                scans_fail: false,
                held_scans: None,
                paused: None,
                disk: DiskState::Writable,
                appended: Lsn(0),
                failed_checks: Vec::new(),
            }
        });
        World {
            now: Now { instant: Instant::from_millis(1000), wall: Hlc::from_millis(START_MILLIS) },
            latency: Duration::from_micros(50),
            link_rate: u64::MAX,
            link_free_at: BTreeMap::new(),
            loses: Box::new(|_| false),
            nodes: nodes.collect(),
            in_transit: VecDeque::new(),
            message_counts: BTreeMap::new(),
            bytes: 0,
            guest_answers: Box::new(|_| Vec::new()),
            told: Vec::new(),
            disconnected: Vec::new(),
            replies: Vec::new(),
        }
    }

    /// The view of one node.
    pub(crate) fn view(&self, epoch: u64, me: &str) -> Arc<ClusterView> {
        let mut keyspaces = support::keyspaces(self.copies);
        keyspaces[1].replicas = self.sibling_copies.unwrap_or(self.copies);
        if !self.is_second_coming {
            return support::view(epoch, me, self.ring(), keyspaces);
        }
        let next = self.ring();
        let present = Ring::from_owners(next.bits(), next.nodes().into(), &vec![0; next.bits().count()]);
        let present = present.expect("a good list");
        let next = NextRing::new(&present, next, vec![self.copies; keyspaces.len()]);
        let view = Arc::unwrap_or_clone(support::view(epoch, me, present, support::keyspaces(1)));
        Arc::new(ClusterView { next: Some(next), ..view })
    }
}

impl World {
    /// A node for each member of `topology`, whose epoch is above 1. Only the nodes in `up` have links.
    pub(crate) fn of(topology: &Topology, up: NodeSet) -> World {
        let mut world = Shape { nodes: NAMES[..topology.members.len()].into(), bits: 3, ..Shape::default() }.build();
        world.adopt(topology);
        let up: Vec<usize> = (0..world.nodes.len()).filter(|node| up & 1 << node != 0).collect();
        for node in up.iter().copied() {
            for other in up.iter().filter(|other| **other != node) {
                world.deliver(node, support::link(world.nodes[*other].id, true));
            }
        }
        world
    }

    /// Gives all nodes their view of `topology`.
    pub(crate) fn adopt(&mut self, topology: &Topology) {
        for node in 0..self.nodes.len() {
            let view = topology.view(self.nodes[node].id).expect("a ring");
            self.deliver(node, Event::ViewChanged { view: Arc::new(view) });
        }
    }

    /// Opens the links between all nodes, and those to the guests.
    pub(crate) fn open_links(&mut self, guests: &[&str]) {
        let ids: Vec<NodeId> = self.nodes.iter().map(|node| node.id).collect();
        let guests = guests.iter().map(|name| NodeId::of_name(name));
        for other in ids.iter().copied().chain(guests) {
            for node in (0..ids.len()).filter(|node| ids[*node] != other) {
                self.deliver(node, support::link(other, true));
            }
        }
    }

    /// Sets the answers of all guests. They offer no base, so each pull from them is a comparison.
    pub(crate) fn set_guests(&mut self, mut guest_answers: impl FnMut(PeerMessage) -> Vec<PeerMessage> + 'static) {
        self.guest_answers = Box::new(move |message| match message {
            PeerMessage::WantStart { ticket, .. } => {
                let source_state = SourceState { is_whole: true, ..SourceState::default() };
                vec![PeerMessage::Start { ticket, source_state, offer: Box::default() }]
            }
            message => guest_answers(message),
        });
    }

    /// Makes all guests empty sources with this `cursor` and `base`, whose pages omit a record.
    pub(crate) fn set_empty_guests(&mut self, cursor: RepairCursor, base: CursorBase) {
        let source_state = SourceState { is_whole: true, cursor: Some(cursor), ..SourceState::default() };
        self.guest_answers = Box::new(move |message| match message {
            PeerMessage::WantStart { ticket, .. } => {
                let offer = Box::new(StartOffer { base: Some(base), cursors: Vec::new() });
                vec![PeerMessage::Start { ticket, source_state, offer }]
            }
            PeerMessage::WantPage { ticket, ask, .. } => {
                let page = FillPage {
                    first: ask.tokens.first,
                    next: None,
                    has_omitted: true,
                    lsn_max: Lsn(0),
                    latest: Default::default(),
                    records: StoredRecords::default(),
                };
                vec![PeerMessage::Page { ticket, source_state, page: Box::new(page) }]
            }
            PeerMessage::WantChanges { ticket, ask, .. } => {
                let answer = ChangeAnswer {
                    first: ask.tokens.first,
                    next: None,
                    is_behind: false,
                    objects: Vec::new(),
                    cursors: Vec::new(),
                    preview: None,
                    matches: Bytes::new(),
                };
                vec![PeerMessage::Changes { ticket, source_state, answer: Box::new(Some(answer)) }]
            }
            _ => Vec::new(),
        });
    }

    /// A guest sends a message to a node.
    pub(crate) fn say(&mut self, guest: &str, node: usize, message: PeerMessage) {
        self.say_in(1, guest, node, message);
    }

    /// The same, planned in another epoch.
    pub(crate) fn say_in(&mut self, epoch: u64, guest: &str, node: usize, message: PeerMessage) {
        let to = self.nodes[node].id;
        self.send(NodeId::of_name(guest), to, epoch, &message);
    }

    pub(crate) fn pass(&mut self, time: Duration) {
        let end = self.now.instant + time;
        loop {
            let running = (0..self.nodes.len()).filter(|node| self.nodes[*node].paused.is_none());
            let wakes = running.filter_map(|node| Some((self.nodes[node].core.next_deadline()?, node)));
            let wake = wakes.min().filter(|(due, _)| *due < end);
            let transit_due = self.in_transit.front().map(|transit| transit.due).filter(|due| *due < end);
            if let Some((due, node)) = wake.filter(|(due, _)| transit_due.is_none_or(|transit| *due < transit)) {
                self.wait_until(due);
                let mut effects = Effects::new();
                self.nodes[node].core.handle_deadline(self.now, &mut effects);
                self.perform(node, effects);
            } else if let Some(transit) = transit_due.and_then(|_| self.in_transit.pop_front()) {
                self.wait_until(transit.due);
                self.arrive(transit);
            } else {
                return self.wait_until(end);
            }
        }
    }

    /// Stops a node for `time`. The others suspect it after a second, and its links stay open.
    pub(crate) fn pause(&mut self, node: usize, time: Duration) {
        let (id, unnoticed) = (self.nodes[node].id, Duration::from_secs(1));
        let others: Vec<usize> = (0..self.nodes.len()).filter(|other| *other != node).collect();
        self.nodes[node].paused = Some(Vec::new());
        self.pass(unnoticed);
        others.iter().for_each(|other| self.deliver(*other, support::link(id, false)));
        self.pass(time - unnoticed);
        others.iter().for_each(|other| self.deliver(*other, support::link(id, true)));
        self.nodes[node].paused.take().into_iter().flatten().for_each(|transit| self.arrive(transit));
    }

    pub(crate) fn troubles(&self, node: usize) -> Vec<Trouble> {
        self.nodes[node].core.troubles(self.now).iter().collect()
    }

    /// Waits until all nodes have compared everything.
    pub(crate) fn repair(&mut self) {
        for _ in 0..600 {
            self.pass(Duration::from_millis(100));
            if self.nodes.iter().all(|node| node.core.stats().pairs_behind == 0) && self.in_transit.is_empty() {
                return;
            }
        }
        panic!("a minute later something is still to be compared: {:?}", self.stats(0));
    }

    pub(crate) fn stats(&self, node: usize) -> Stats {
        self.nodes[node].core.stats()
    }

    pub(crate) fn core(&self, node: usize) -> &ShardCore {
        &self.nodes[node].core
    }

    /// Sends a client's request, and returns the replies of the next 100 ms.
    pub(crate) fn request(&mut self, node: usize, request: DataRequest) -> Vec<DataReply> {
        self.deliver(node, support::request(1, self.now.instant, request));
        self.pass(Duration::from_millis(100));
        core::mem::take(&mut self.replies)
    }

    /// True if a put with the defaults of the keyspace `lww` is acknowledged.
    pub(crate) fn can_put(&mut self, node: usize) -> bool {
        let (options, value) = (RequestOptions::default(), Bytes::from_static(b"new"));
        let request = DataRequest::Put { key: key("lww", 0), options, context: Bytes::new(), value };
        matches!(self.request(node, request)[..], [DataReply::Stored { .. }])
    }

    /// The same for a get.
    pub(crate) fn can_get(&mut self, node: usize) -> bool {
        let request = DataRequest::Get { key: key("lww", 0), options: RequestOptions::default() };
        matches!(self.request(node, request)[..], [DataReply::Found { .. } | DataReply::NotFound { .. }])
    }

    /// A client's put with W = `copies`. Returns the replies.
    pub(crate) fn put(&mut self, node: usize, key: ObjectKey, copies: u8) -> Vec<DataReply> {
        let options = RequestOptions { level: Level::Count(copies), ..RequestOptions::default() };
        let request = DataRequest::Put { key, options, context: Bytes::new(), value: Bytes::from_static(b"new") };
        self.deliver(node, support::request(1, self.now.instant, request));
        self.pass(Duration::from_secs(6));
        core::mem::take(&mut self.replies)
    }

    /// Writes an object at one node through its log, as a coordinator's copy does.
    pub(crate) fn write(&mut self, node: usize, key: ObjectKey, object: EncodedObject) {
        let message = PeerMessage::Replicate { ticket: Ticket::from_u64(0), key, object, terms: Default::default() };
        let stamp = Stamp::new(self.nodes[node].core.epoch(), self.now);
        self.deliver(node, Event::Message { from: peer(NodeId::of_name("coordinator")), stamp, message });
    }

    pub(crate) fn saved_cursors(&self, node: usize) -> Bytes {
        self.nodes[node].core.saved_cursors().into()
    }

    /// Gives a node a new core, which finds `cursors` and whatever `change` sets. Its links are opened again.
    pub(crate) fn restart(&mut self, node: usize, cursors: Bytes, change: impl FnOnce(&mut Boot)) {
        let TestNode { id, core, boot, appended, .. } = &mut self.nodes[node];
        let (wounded, has_lost_log) = (Vec::new(), false);
        *boot = Boot { cursors, salt: boot.salt + 1, recovered: *appended, wounded, has_lost_log, ..boot.clone() };
        change(boot);
        (*core, *appended) = (ShardCore::new(boot.clone()), boot.recovered);
        let id = *id;
        for other in (0..self.nodes.len()).filter(|other| *other != node) {
            self.deliver(other, support::link(id, false));
        }
        self.open_links(&[]);
    }

    /// Sets the capacity of a node's disk.
    pub(crate) fn make_room(&mut self, node: usize, room: usize) {
        self.nodes[node].room = room;
        let state = self.nodes[node].fill();
        self.nodes[node].disk = state;
        self.deliver(node, Event::DiskChanged { state });
    }

    pub(crate) fn deliver(&mut self, node: usize, event: Event) {
        let mut effects = Effects::new();
        self.nodes[node].core.handle(self.now, event, &mut effects);
        self.perform(node, effects);
    }

    /// Performs the effects of a core, and those that follow from them.
    fn perform(&mut self, node: usize, mut effects: Effects) {
        let mut events = VecDeque::new();
        loop {
            for effect in core::mem::take(&mut effects) {
                match effect {
                    Effect::Send { to, epoch, message } => {
                        let from = self.nodes[node].id;
                        self.send(from, to.node, epoch, &message);
                    }
                    Effect::Disconnect { peer } => self.disconnected.push(peer.node),
                    Effect::CheckFailed(failed) => self.nodes[node].failed_checks.push(failed.check),
                    Effect::Reply { reply, .. } => self.replies.push(reply),
                    Effect::KeyInspected { .. }
                    | Effect::Changes { .. }
                    | Effect::Standby { .. }
                    | Effect::RolledBack { .. } => {}
                    Effect::Load { .. }
                    | Effect::Scan { .. }
                    | Effect::ScanSince { .. }
                    | Effect::ScanAmong { .. }
                    | Effect::Import { .. }
                    | Effect::ImportObjects(_)
                    | Effect::DropRanges { .. }
                    | Effect::Export { .. }
                    | Effect::Append { .. }
                    | Effect::Healed { .. } => {
                        self.nodes[node].perform(effect, self.now, &mut events);
                    }
                }
            }
            let Some(event) = events.pop_front() else { return };
            self.nodes[node].core.handle(self.now, event, &mut effects);
        }
    }

    fn send(&mut self, from: NodeId, to: NodeId, epoch: u64, message: &PeerMessage) {
        let mut bytes = Vec::new();
        encode_envelope(
            PeerVersion::HIGHEST,
            Stamp::new(epoch, self.now),
            &RemoteClock::default(),
            message,
            &mut bytes,
        );
        self.bytes += bytes.len();
        let free_at = self.link_free_at.entry((from, to)).or_default();
        *free_at =
            self.now.instant.max(*free_at) + Duration::from_nanos(bytes.len() as u64 * 1_000_000_000 / self.link_rate);
        let due = *free_at + self.latency;
        if !(self.loses)(message) {
            let behind = self.in_transit.iter().rposition(|earlier| earlier.due <= due).map_or(0, |index| index + 1);
            self.in_transit.insert(behind, Transit { due, from, to, bytes });
        }
    }

    fn arrive(&mut self, transit: Transit) {
        if let Some(waiting) =
            self.nodes.iter_mut().find(|node| node.id == transit.to).and_then(|node| node.paused.as_mut())
        {
            return waiting.push(transit);
        }
        let Transit { from, to, bytes, .. } = transit;
        let frame = next_frame(&mut BytesMut::from(&bytes[..]), PEER_BODY_BYTES_MAX).expect("a frame").expect("whole");
        let opcode = frame.header.known_opcode().expect("one of ours");
        *self.message_counts.entry(format!("{opcode:?}")).or_default() += 1;
        let PeerFrame::Message(stamp, message) =
            decode_peer(PeerVersion::HIGHEST, frame.header, frame.body).expect("a message")
        else {
            panic!("a greeting");
        };
        match self.nodes.iter().position(|node| node.id == to) {
            Some(node) => self.deliver(node, Event::Message { from: peer(from), stamp, message }),
            None => {
                self.told.push(message.clone());
                for answer in (self.guest_answers)(message) {
                    self.send(to, from, stamp.epoch, &answer);
                }
            }
        }
    }

    fn wait_until(&mut self, instant: Instant) {
        let time = instant.max(self.now.instant) - self.now.instant;
        support::pass(&mut self.now, time);
    }
}

impl TestNode {
    /// Puts an object into the store without the core.
    pub(crate) fn keep(&mut self, key: &ObjectKey, object: &EncodedObject) {
        let kept = (key.clone(), object.clone(), object.digest());
        self.store.insert((key.token(), key.routed().clone()), kept);
    }

    pub(crate) fn holds(&self, key: &ObjectKey) -> Option<&EncodedObject> {
        self.store.get(&(key.token(), key.routed().clone())).map(|(_, object, _)| object)
    }

    fn perform(&mut self, effect: Effect, now: Now, events: &mut VecDeque<Event>) {
        match effect {
            Effect::Load { ticket, key } => {
                let object = self.holds(&key).cloned();
                let found = object.map_or(self.absence.clone(), |object| LoadResult::Object { object, lsn: Lsn(0) });
                match &mut self.held_loads {
                    Some(held) => held.push(Event::Loaded { ticket, found }),
                    None => events.push_back(Event::Loaded { ticket, found }),
                }
            }
            Effect::Scan { .. } | Effect::ScanSince { .. } | Effect::ScanAmong { .. } if self.scans_hang => {}
            Effect::Scan { ticket, .. } | Effect::ScanAmong { ticket, .. } if self.held_scans.is_some() => {
                self.held_scans.iter_mut().for_each(|held| held.push(ticket));
            }
            Effect::Scan { ticket, ranges, whole, .. } => {
                self.meet_damage(&ranges, events);
                let page = self.page(&ranges, whole, None, None);
                self.read += page.bytes;
                events.push_back(Event::Scanned { ticket, page });
            }
            Effect::ScanSince { ticket, ranges, whole, since } => {
                events.push_back(Event::Scanned { ticket, page: self.page(&ranges, whole, Some(since), None) });
            }
            Effect::ScanAmong { ticket, ranges, whole, since, keyspaces } => {
                let page = self.page(&ranges, whole, since, Some(&keyspaces));
                self.read += page.bytes + page.skipped as u64;
                events.push_back(Event::Scanned { ticket, page });
            }
            Effect::Import(_) if self.hangs => {}
            Effect::Import(step) => self.import(*step, now, events),
            Effect::Export { ticket, ask } => {
                events.push_back(Event::Exported { ticket, page: self.export(&ask).into() })
            }
            Effect::DropRanges { ranges, .. } => {
                self.store.retain(|(token, _), _| !ranges.iter().any(|range| range.contains(*token)));
                events.push_back(Event::Ingested { is_whole: true, imported: Default::default() });
            }
            Effect::Append { lsn, record } => {
                match record {
                    Record::Object { key, object } => {
                        self.keep(&key, &object);
                        self.lsns.insert(key.token(), lsn);
                    }
                    Record::Removed { key } => drop(self.store.remove(&(key.token(), key.routed().clone()))),
                    Record::HlcBound(_) => {}
                }
                self.appended = lsn;
                events.extend((!self.holds_syncs).then_some(Event::Durable { upto: lsn }));
                self.look_at_the_disk(events);
            }
            _ => {}
        }
    }

    /// The store has no memtable, so a page omits only damaged objects.
    fn export(&self, ExportAsk { tokens, keyspaces, bytes_max, .. }: &ExportAsk) -> ExportedRecords {
        let (mut records, mut page) = (Vec::new(), ExportedRecords { checkpoint: self.appended, ..Default::default() });
        let stored = self.store.range((tokens.first, Bytes::new())..).map(|(_, kept)| kept);
        for (key, object, _) in stored.take_while(|(key, ..)| key.token() <= tokens.last) {
            if *bytes_max <= records.len() {
                page.next = Some(key.token());
                break;
            }
            if self.damaged.contains(&key.token()) {
                page.has_omitted = true;
            } else if keyspaces.iter().any(|name| name.as_bytes() == key.keyspace()) {
                page.lsn_max = page.lsn_max.max(self.lsns.get(&key.token()).copied().unwrap_or_default());
                append_record(key, object, &mut records);
            }
        }
        ExportedRecords { records: StoredRecords::plain(records.into()), ..page }
    }

    fn import(&mut self, step: ImportStep, now: Now, events: &mut VecDeque<Event>) {
        assert!(step.chunks.is_sorted_by(|one, next| one.tokens.last < next.tokens.first));
        let check = RecordCheck::new(&step.chunks, Arc::clone(self.core.view()), now, step.time_max);
        let mut piece = self.pieces.remove(&step.slot).filter(|_| !step.is_first).unwrap_or_default();
        let (mut imported, mut is_whole) = (Imported::default(), true);
        for (page, chunk) in step.chunks.into_iter().enumerate() {
            for keyed in decode_records(chunk.records.records) {
                let KeyedObject { key, object } = &keyed;
                match check.check(
                    page,
                    key.token(),
                    key.routed(),
                    Some(object.bytes()),
                    object.purge_at().unwrap_or_default(),
                ) {
                    RecordVerdict::Accepted(time) => {
                        (imported.records, imported.latest) = (imported.records + 1, imported.latest.max(time));
                        piece.push(keyed);
                    }
                    RecordVerdict::Purged => {}
                    RecordVerdict::Rejected => imported.has_rejected = true,
                }
            }
        }
        if step.placed_at.is_none() {
            self.pieces.insert(step.slot, core::mem::take(&mut piece));
        }
        for KeyedObject { key, object } in piece {
            is_whole &= self.fill() == DiskState::Writable;
            match self.holds(&key) {
                Some(_) => imported.hidden.push(key.token()),
                None if is_whole => self.keep(&key, &object),
                None => {}
            }
        }
        events.push_back(Event::Ingested { is_whole, imported: imported.into() });
        self.look_at_the_disk(events);
    }

    /// Reports the damaged objects in these ranges.
    fn meet_damage(&self, ranges: &[TokenRange], events: &mut VecDeque<Event>) {
        for token in self.damaged.iter().filter(|token| ranges.iter().any(|range| range.contains(**token))) {
            let stored = self.store.range((*token, Bytes::new())..).take_while(|((other, _), _)| other == token);
            let ranges = vec![TokenRange::single(*token)];
            events.extend(
                stored.map(|(_, (key, ..))| Event::Damaged { ranges: ranges.clone(), keys: vec![key.clone()] }),
            );
        }
    }

    /// Reports a change of the state of the disk.
    fn look_at_the_disk(&mut self, events: &mut VecDeque<Event>) {
        let state = self.fill();
        if self.disk != state {
            self.disk = state;
            events.push_back(Event::DiskChanged { state });
        }
    }

    fn fill(&self) -> DiskState {
        let bytes = || self.store.values().map(|(_, object, _)| object.bytes().len()).sum::<usize>();
        if self.room == usize::MAX || bytes() < self.room { DiskState::Writable } else { DiskState::Full }
    }

    /// The store has no catalogue, so it reads the names of the keyspaces that are not `among` the wanted ones.
    fn page(&self, ranges: &[TokenRange], whole: bool, since: Option<Lsn>, among: Option<&[Bytes]>) -> ScannedPage {
        let mut page = ScannedPage { has_failed: self.scans_fail, ..ScannedPage::default() };
        for range in ranges.iter().filter(|_| !self.scans_fail) {
            for ((token, _), (key, object, digest)) in self.store.range((range.first, Bytes::new())..) {
                if range.last < *token {
                    break;
                }
                let lsn = self.lsns.get(token).copied().unwrap_or_default();
                page.has_gaps |= self.damaged.contains(token);
                if self.damaged.contains(token) || since.is_some_and(|since| lsn <= since) {
                    continue;
                }
                if among.is_some_and(|among| !among.iter().any(|name| name == key.keyspace())) {
                    page.skipped += 1;
                    continue;
                }
                page.bytes += object.bytes().len() as u64;
                let (key, purge_at) = (key.clone(), object.purge_at().unwrap_or_default());
                let object_bytes = object.bytes().len() as u32;
                let object = whole.then(|| object.clone());
                page.objects.push(ScannedObject { key, digest: *digest, purge_at, lsn, object_bytes, object });
                if page.objects.len() == PAGE_ENTRIES || PAGE_BYTES as u64 <= page.bytes {
                    page.upto = Some(*token);
                    return page;
                }
            }
        }
        page
    }
}

/// Appends a record in the format of these stores, which the cores do not know.
fn append_record(key: &ObjectKey, object: &EncodedObject, records: &mut Vec<u8>) {
    for bytes in [key.routed(), object.bytes()] {
        records.extend((bytes.len() as u32).to_be_bytes());
        records.extend_from_slice(bytes);
    }
}

fn decode_records(mut records: Bytes) -> Vec<KeyedObject> {
    let mut objects = Vec::new();
    while !records.is_empty() {
        let [routed, object] = [(); 2].map(|()| {
            let length = records.get_u32() as usize;
            records.split_to(length)
        });
        let key = ObjectKey::from_routed(routed).expect("a good key");
        objects.push(KeyedObject { key, object: EncodedObject::decode(object).expect("a good object") });
    }
    objects
}

/// The `number`th key of a keyspace.
pub(crate) fn key(keyspace: &str, number: usize) -> ObjectKey {
    ObjectKey::new(keyspace.as_bytes(), format!("key-{number}").as_bytes()).expect("a good key")
}

/// The first key for which `is_there` returns true.
pub(crate) fn key_where(is_there: impl Fn(&ObjectKey) -> bool) -> ObjectKey {
    (0..).map(|number| key("lww", number)).find(is_there).expect("there are many")
}

/// A version with a value of `bytes`, written `millis` after the start (or before it) by the node `by`.
pub(crate) fn version(by: u32, millis: i64, bytes: usize) -> EncodedObject {
    written(by, millis, SiblingKind::Value(&vec![by as u8; bytes]))
}

/// Like [`version`], for a delete.
pub(crate) fn tombstone(by: u32, millis: i64) -> EncodedObject {
    written(by, millis, SiblingKind::Tombstone)
}

fn written(by: u32, millis: i64, kind: SiblingKind<'_>) -> EncodedObject {
    let hlc = Hlc::from_millis(START_MILLIS.saturating_add_signed(millis));
    let dot = Dot { hlc, actor: ActorId { node: NodeId(by), incarnation: Incarnation(1) } };
    let seen = VersionVector::default();
    let outcome = EncodedObject::put(None, ConflictPolicy::Lww, dot, &seen, kind, &mut BytesMut::new());
    outcome.expect("within limits").object
}

/// An object with the largest possible size: several siblings with large values.
pub(crate) fn largest() -> EncodedObject {
    let sibling = |by| version(by, -1000, VALUE_BYTES_MAX / 100 * 95);
    let merge = |one: EncodedObject, other| one.merge(&other, ConflictPolicy::Siblings, &mut BytesMut::new());
    (2..8).map(sibling).fold(sibling(1), merge)
}
