//! The scenario language and its interpreter, which runs one core with a cluster view and a clock.
//!
//! ```text
//! nodes n1 n2 n3                    the members (own racks); the core is of n1
//! racks a b c a | sloppy keyspaces  the rack of each of them; the default quorum, which is otherwise strict
//! shards 2 | bound low              before anything happens: shards of each node; a clock bound that must be raised
//! key k [in sib] on n1 n2 n3        names a key whose preference list begins so (keyspaces: lww, sib, both N = 3)
//! object old k v=1 at -500 [by n2] [until 200]   names a version written 500 ms ago, which expires in 200 ms
//! client A put k v=1 w=2 [ttl=500 timeout=100 ago=50 quorum=sloppy context=old|stored|garbage|future]   (get, delete likewise)
//! client A list k                   lists the keys from k on
//! scanned                           answers the oldest scan of a key listing: no keys
//! n2 listed nothing|Busy            answers the last key listing request to n2
//! roll call A k                     what does each replica hold?
//! loaded k nothing|stored|unreadable|<object>   answers the oldest load of k; `stored` is the last append
//! lost k                            what was stored around k is gone
//! durable 2 | disk failing|full|writable | overload on|off | stop | link n2 down | link n2/1 down | wait 20 | wall +600
//! view 2 [k on n2 n3 n4]            the cluster looks different; the key may live elsewhere now
//! n2 clock +600 | n2 epoch 2        of what n2 says from now on
//! n2 replicated k[@1] ok|Busy       answers the last (or first) replicate of k to n2
//! n2 conflicts k[@1] <object>       answers it with a version that the write does not replace
//! n2 fetched k nothing|digest <object>|<object>|Busy     n2 forwarded k <object>|Busy
//! announce stop | peers awaited|released | n2 notes stop | n2 stops      the notice of a stop, from both sides
//! n2 never got k                    the last forwarded write of k was not sent
//! n2 finds k behind n3              a read of n2 has found this replica behind
//! n2 asks fetch|fetch-digest|replicate k [<object> [checked] [without n3]]      n2 asks put k v=1 w=2
//! n2 asks fetch k left=20           with a deadline in 20 ms
//! quietly 3 client ...              three times, effects not looked at
//! expect send n2 replicate k v=1    in any order, but all of them; `expect nothing`; `in 2` behind it: planned in epoch 2
//! stats late_answers=1
//! ```
//! [`partners`] has further lines.

mod partners;

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use core::num::NonZeroU16;
use core::time::Duration;
use rondo_protocol::causality::{ActorId, Dot, Hlc, Incarnation, VersionVector};
use rondo_protocol::deadline::Deadline;
use rondo_protocol::effect::{Effect, Effects, Record};
use rondo_protocol::event::{DiskState, Event, LoadResult, ScannedPage};
use rondo_protocol::key_list::KeyCursor;
use rondo_protocol::key_list::replica::{HeldKeys, KeyAnswer};
use rondo_protocol::node::{NodeId, PeerShard, ShardIndex};
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::object::{EncodedObject, SiblingKind};
use rondo_protocol::repair::RepairCommand;
use rondo_protocol::ring::{ObjectKey, Ring, RingNode, TokenRange, VNodeBits};
use rondo_protocol::shard_core::{Boot, ShardCore};
use rondo_protocol::ticket::{Lsn, Origin, Ticket};
use rondo_protocol::view::{ClusterView, ConflictPolicy, Keyspace};
use rondo_protocol::wire::peer::{Doubt, FetchAnswer, PeerMessage, Stamp, WriteTerms};
use rondo_protocol::wire::reply::{DataReply, Receipt, Refusal};
use rondo_protocol::wire::request::{DataRequest, Level, QuorumKind, RequestOptions};

use super::words::Names;
use crate::support;

const WALL_START_MILLIS: u64 = 1_700_000_000_000;

type Played<T = ()> = Result<T, String>;

pub(crate) struct Stage {
    nodes: Vec<String>,
    racks: Vec<String>,
    quorum: QuorumKind,
    unlinked: HashSet<String>,
    has_partners: bool,
    /// The doubt of the next answer, by node.
    doubts: HashMap<String, Doubt>,
    shards: NonZeroU16,
    is_bound_low: bool,
    /// Records appended before the first event.
    lsn_offset: u64,
    core: Option<ShardCore>,
    now: Now,
    keys: HashMap<String, ObjectKey>,
    objects: HashMap<String, EncodedObject>,
    requests: Vec<String>,
    /// Tickets of unanswered loads, by key.
    loads: HashMap<String, Vec<Ticket>>,
    /// Tickets of messages in their order, by node and key.
    sent: HashMap<(String, String), Vec<Ticket>>,
    /// Tickets of the unanswered scans of key listings.
    key_scans: VecDeque<Ticket>,
    /// The ticket of the last key listing request, by node.
    listings: HashMap<String, Ticket>,
    stored: HashMap<String, (EncodedObject, Lsn)>,
    clocks: HashMap<String, i64>,
    epochs: HashMap<String, u64>,
    effects: Effects,
    unexpected: Vec<String>,
    asked: u32,
}

impl Default for Stage {
    fn default() -> Stage {
        Stage {
            nodes: Vec::new(),
            racks: Vec::new(),
            quorum: QuorumKind::Strict,
            unlinked: HashSet::new(),
            has_partners: false,
            doubts: HashMap::new(),
            shards: NonZeroU16::MIN,
            is_bound_low: false,
            lsn_offset: 0,
            core: None,
            now: Now { instant: Instant::from_millis(1000), wall: Hlc::from_millis(WALL_START_MILLIS) },
            keys: HashMap::new(),
            objects: HashMap::new(),
            requests: Vec::new(),
            loads: HashMap::new(),
            sent: HashMap::new(),
            key_scans: VecDeque::new(),
            listings: HashMap::new(),
            stored: HashMap::new(),
            clocks: HashMap::new(),
            epochs: HashMap::new(),
            effects: Vec::new(),
            unexpected: Vec::new(),
            asked: 0,
        }
    }
}

impl Stage {
    pub(crate) fn play(&mut self, line: &str) -> Played {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[..] {
            ["nodes", ..] => {
                self.nodes = words[1..].iter().map(|name| (*name).to_owned()).collect();
                self.racks = self.nodes.clone();
            }
            ["racks", ..] => self.racks = words[1..].iter().map(|name| (*name).to_owned()).collect(),
            ["sloppy", "keyspaces"] => self.quorum = QuorumKind::Sloppy,
            ["shards", count] => self.shards = number(count)?,
            ["bound", "low"] => self.is_bound_low = true,
            ["key", name, "in", keyspace, "on", ..] => return self.name_key(name, keyspace, &words[5..]),
            ["key", name, "on", ..] => return self.name_key(name, "lww", &words[3..]),
            ["object", name, key, ..] => return self.name_object(name, key, &words[3..]),
            ["expect", "nothing"] => return self.end(),
            ["expect", ..] => return self.expect(line.trim_start_matches("expect").trim()),
            ["stats", pair] => return self.check_stats(pair),
            [node, "clock", millis] => drop(self.clocks.insert(node.to_owned(), number(millis)?)),
            [node, "epoch", epoch] => drop(self.epochs.insert(node.to_owned(), number(epoch)?)),
            ["wall", millis] => {
                self.now.wall = moved(self.now.wall, number(millis)?);
            }
            ["quietly", count, ..] => {
                for _ in 0..number::<usize>(count)? {
                    self.happen(&words[2..])?;
                    self.unexpected.clear();
                }
            }
            _ => {
                self.end()?;
                self.happen(&words)?;
            }
        }
        Ok(())
    }

    /// Checks that all effects were expected.
    pub(crate) fn end(&self) -> Played {
        if self.unexpected.is_empty() { Ok(()) } else { Err(format!("not expected: {}", self.unexpected.join("; "))) }
    }

    fn happen(&mut self, words: &[&str]) -> Played {
        self.begin()?;
        match *words {
            ["client", name, verb, key, ..] => {
                let request = self.request(verb, key, &words[4..])?;
                let ago_millis =
                    words.iter().find_map(|word| word.strip_prefix("ago=")).map_or(Ok(0), number::<u64>)?;
                self.requests.push(name.to_owned());
                let arrived = Instant(self.now.instant.0 - ago_millis * 1_000_000);
                self.deliver(support::request(self.requests.len() as u64 - 1, arrived, request))
            }
            ["loaded", key, what] => {
                let loads = self.loads.get_mut(key).filter(|loads| !loads.is_empty());
                let ticket = loads.ok_or("nothing is being loaded")?.remove(0);
                let found = self.found(key, what)?;
                self.deliver(Event::Loaded { ticket, found })
            }
            ["scanned"] => {
                let ticket = self.key_scans.pop_front().ok_or("no keys are being scanned")?;
                self.deliver(Event::Scanned { ticket, page: ScannedPage::default() })
            }
            ["roll", "call", name, key] => {
                let origin = Origin(self.requests.len() as u64, 0);
                self.requests.push(name.to_owned());
                let key = self.key(key)?;
                self.deliver(Event::KeyInspection { origin, key })
            }
            ["lost", key] => {
                let token = self.key(key)?.token();
                self.deliver(Event::Wounded { ranges: vec![TokenRange { first: token, last: token }] })
            }
            ["accept", "loss", "of", key] => {
                let vnodes = vec![self.ring().vnode(self.key(key)?.token())];
                self.deliver(Event::Ordered { order: RepairCommand::AcceptLoss { vnodes } })
            }
            ["durable", upto] => self.deliver(Event::Durable { upto: Lsn(number::<u64>(upto)? + self.lsn_offset) }),
            ["disk", state] => self.deliver(Event::DiskChanged { state: disk_state(state)? }),
            ["overload", state] => self.deliver(Event::OverloadChanged { is_overloaded: state == "on" }),
            ["stop"] => {
                self.core()?.stop();
                Ok(())
            }
            ["announce", "stop"] => {
                let (now, mut effects) = (self.now, core::mem::take(&mut self.effects));
                self.core()?.announce_stop(now, &mut effects);
                self.take_in(effects)
            }
            ["peers", state @ ("released" | "awaited")] => {
                let now = self.now.instant;
                let is_right = self.core()?.has_released_peers(now) == (state == "released");
                if is_right { Ok(()) } else { Err("they are not".to_owned()) }
            }
            [node, "stops"] => self.send_message(node, PeerMessage::Stopping),
            [node, "notes", "stop"] => self.send_message(node, PeerMessage::StoppingNoted),
            [node, "never", "got", key] => {
                let (ticket, peer) = (self.ticket(node, key)?, support::peer(NodeId::of_name(node)));
                self.deliver(Event::NotForwarded { ticket, peer })
            }
            ["link", peer, state] => match peer.split_once('/') {
                Some((node, shard)) => {
                    let peer = PeerShard { node: NodeId::of_name(node), shard: ShardIndex(number(shard)?) };
                    self.deliver(Event::LinkChanged { peer, shards: self.shards, is_up: state == "up" })
                }
                None => self.change_link(peer, state == "up"),
            },
            ["view", epoch, ref rest @ ..] => {
                let ring = match *rest {
                    [key, "on", ref nodes @ ..] => self.ring_with(key, nodes)?,
                    _ => self.ring(),
                };
                let view = self.view(number(epoch)?, ring)?;
                self.deliver(Event::ViewChanged { view })
            }
            ["wait", millis] => self.wait_with_ticks(Duration::from_millis(number(millis)?)),
            [node, "replicated", key, outcome] => {
                let ticket = self.ticket(node, key)?;
                let outcome = if outcome == "ok" { Ok(()) } else { Err(refusal(outcome)?) };
                self.send_message(node, PeerMessage::Replicated { ticket, outcome })
            }
            [node, "conflicts", key, object] => {
                let (ticket, seen) = (self.ticket(node, key)?, self.object(key, object)?.seen().entries().collect());
                self.send_message(node, PeerMessage::WriteConflict { ticket, seen })
            }
            [node, "fetched", key, ref what @ ..] => {
                let ticket = self.ticket(node, key)?;
                let answer = match *what {
                    ["nothing"] => FetchAnswer::Nothing,
                    ["digest", object] => FetchAnswer::Digest(self.object(key, object)?.digest()),
                    [word] => match self.object(key, word) {
                        Ok(object) => FetchAnswer::Object(object),
                        Err(_) => FetchAnswer::Refused(refusal(word)?),
                    },
                    _ => return Err("what was fetched?".to_owned()),
                };
                let doubt = self.doubts.remove(node);
                self.send_message(node, PeerMessage::Fetched { ticket, answer, doubt })
            }
            [node, "forwarded", key, what] => {
                let ticket = self.ticket(node, key)?;
                let token_low = self.key(key)?.token().low32();
                let reply = match self.object(key, what) {
                    Ok(object) => {
                        let receipt = Receipt { strict: true, ..Receipt::default() };
                        DataReply::Stored { receipt, token_low, object }
                    }
                    Err(_) => DataReply::Refused { refusal: refusal(what)?, retry_after: None },
                };
                self.send_message(node, PeerMessage::Forwarded { ticket, reply })
            }
            [node, "listed", what] => {
                let ticket = *self.listings.get(node).ok_or("nothing was sent there")?;
                let answer = match what {
                    "nothing" => KeyAnswer::Held(HeldKeys::default()),
                    word => KeyAnswer::Refused(refusal(word)?),
                };
                self.send_message(node, PeerMessage::KeysListed { ticket, answer })
            }
            [node, "finds", key, "behind", holder] => {
                self.send_message(node, PeerMessage::Stale { key: self.key(key)?, holder: NodeId::of_name(holder) })
            }
            [node, "asks", verb, key, ref rest @ ..] => {
                self.asked += 1;
                let ticket = Ticket { index: 7, generation: self.asked };
                let message = match verb {
                    "fetch" | "fetch-digest" => {
                        let left = rest.iter().find_map(|word| word.strip_prefix("left=")).map(number).transpose()?;
                        let end = |left| Instant::from_millis(self.now.instant.millis().wrapping_add_signed(left));
                        let deadline = left.map_or(Deadline::UNSAID, |left| Deadline::at(end(left)));
                        let digest_only = verb == "fetch-digest";
                        PeerMessage::Fetch { ticket, key: self.key(key)?, digest_only, cover: None, deadline }
                    }
                    "replicate" => {
                        let object = self.object(key, rest.first().ok_or("which object?")?)?;
                        let terms =
                            WriteTerms { reports_conflict: rest.contains(&"checked"), absent: self.places(key, rest)? };
                        PeerMessage::Replicate { ticket, key: self.key(key)?, object, terms }
                    }
                    _ => {
                        let request = Box::new(self.request(verb, key, rest)?);
                        PeerMessage::Forward { ticket, request }
                    }
                };
                self.send_message(node, message)
            }
            _ => self.exchange(words),
        }
    }

    fn send_message(&mut self, node: &str, message: PeerMessage) -> Played {
        let offset = self.clocks.get(node).copied().unwrap_or_default();
        let epoch = self.epochs.get(node).copied().unwrap_or(1);
        let stamp = Stamp { wall: moved(self.now.wall, offset), ..Stamp::new(epoch, self.now) };
        let from = support::peer(NodeId::of_name(node));
        self.deliver(Event::Message { from, stamp, message })
    }

    fn change_link(&mut self, node: &str, is_up: bool) -> Played {
        if is_up {
            self.unlinked.remove(node);
        } else {
            self.unlinked.insert(node.to_owned());
        }
        let (node, shards) = (NodeId::of_name(node), self.shards);
        let mut peers = (0..shards.get()).map(|shard| PeerShard { node, shard: ShardIndex(shard) });
        peers.try_for_each(|peer| self.deliver(Event::LinkChanged { peer, shards, is_up }))
    }

    fn deliver(&mut self, event: Event) -> Played {
        let now = self.now;
        let mut effects = core::mem::take(&mut self.effects);
        self.core()?.handle(now, event, &mut effects);
        self.take_in(effects)
    }

    fn wait(&mut self, time: Duration) -> Played {
        let end = self.now.instant + time;
        while let Some(due) = self.core()?.next_deadline().filter(|due| *due <= end) {
            let time = due.max(self.now.instant) - self.now.instant;
            support::pass(&mut self.now, time);
            let now = self.now;
            let mut effects = core::mem::take(&mut self.effects);
            self.core()?.handle_deadline(now, &mut effects);
            self.take_in(effects)?;
        }
        let time = end - self.now.instant;
        support::pass(&mut self.now, time);
        Ok(())
    }

    fn take_in(&mut self, mut effects: Effects) -> Played {
        let mut scans = Vec::new();
        for effect in effects.drain(..) {
            if !is_healing(&effect) {
                let words = self.in_words(&effect);
                self.unexpected.push(words);
            }
            match effect {
                Effect::Load { ticket, key } => self.loads.entry(self.key_name(key.key())).or_default().push(ticket),
                Effect::Append { lsn, record: Record::Object { key, object } } => {
                    self.stored.insert(self.key_name(key.key()), (object, lsn));
                }
                Effect::Send { to, message: PeerMessage::ListKeys { ticket, .. }, .. } => {
                    self.listings.insert(self.node_name(to.node), ticket);
                }
                Effect::Send { to, message, .. } => {
                    let (ticket, key) = match message {
                        PeerMessage::Replicate { ticket, key, .. } | PeerMessage::Fetch { ticket, key, .. } => {
                            (ticket, key)
                        }
                        PeerMessage::Forward { ticket, request, .. } => (ticket, request.key().clone()),
                        _ => continue,
                    };
                    let place = (self.node_name(to.node), self.key_name(key.key()));
                    self.sent.entry(place).or_default().push(ticket);
                }
                Effect::Scan { ticket, keyspace: Some(_), .. } => self.key_scans.push_back(ticket),
                Effect::Scan { ticket, .. } | Effect::ScanSince { ticket, .. } | Effect::ScanAmong { ticket, .. } => {
                    scans.push(ticket)
                }
                Effect::Append { .. }
                | Effect::Reply { .. }
                | Effect::KeyInspected { .. }
                | Effect::Changes { .. }
                | Effect::Standby { .. }
                | Effect::Disconnect { .. }
                | Effect::Import { .. }
                | Effect::ImportObjects(_)
                | Effect::DropRanges { .. }
                | Effect::Export { .. }
                | Effect::CheckFailed(_)
                | Effect::RolledBack { .. }
                | Effect::Healed { .. } => {}
            }
        }
        self.effects = effects;
        let nothing = |ticket| Event::Scanned { ticket, page: ScannedPage::default() };
        scans.into_iter().try_for_each(|ticket| self.deliver(nothing(ticket)))
    }

    fn in_words(&self, effect: &Effect) -> String {
        let node = |id| self.node_name(id);
        let key = |key: &[u8]| self.key_name(key);
        let request = |number: u64| self.requests[usize::try_from(number).expect("small")].clone();
        Names { node: &node, key: &key, request: &request, lsn_offset: self.lsn_offset }.effect(effect)
    }

    fn expect(&mut self, words: &str) -> Played {
        let place = self.unexpected.iter().position(|effect| effect == words);
        let there_was = || format!("there was: {}", self.unexpected.join("; "));
        let place = place.ok_or_else(there_was)?;
        self.unexpected.remove(place);
        Ok(())
    }

    fn check_stats(&mut self, pair: &str) -> Played {
        let all = format!("{:?}", self.core()?.stats());
        let wanted = pair.replace('=', ": ");
        let is_there = all.contains(&format!(" {wanted},")) || all.contains(&format!(" {wanted} }}"));
        if is_there { Ok(()) } else { Err(all) }
    }

    fn core(&mut self) -> Played<&mut ShardCore> {
        self.core.as_mut().ok_or_else(|| "nothing has happened yet".to_owned())
    }

    /// Starts the core at the first event, with open links and a durable bound of the clock.
    fn begin(&mut self) -> Played {
        if self.core.is_some() {
            return Ok(());
        }
        let view = self.view(1, self.ring())?;
        let hlc_bound = Hlc::from_millis(WALL_START_MILLIS - 1000);
        self.core = Some(ShardCore::new(Boot { shards: self.shards, hlc_bound, ..support::boot(view) }));
        for place in 1..self.nodes.len() {
            let node = self.nodes[place].clone();
            self.change_link(&node, true)?;
        }
        if self.is_bound_low { Ok(()) } else { self.raise_bound() }
    }

    /// Makes the first bound durable with a write that times out.
    fn raise_bound(&mut self) -> Played {
        let me = self.nodes[0].clone();
        self.name_key("primer", "lww", &[&me])?;
        for line in ["client primer put primer w=1 timeout=1", "wait 2", "durable 1"] {
            self.happen(&line.split(' ').collect::<Vec<_>>())?;
        }
        self.unexpected.clear();
        self.lsn_offset = 1;
        Ok(())
    }

    fn view(&self, epoch: u64, ring: Ring) -> Played<Arc<ClusterView>> {
        let me = self.nodes.first().ok_or("nodes first")?;
        let keyspaces = support::keyspaces(3).into_iter().map(|keyspace| Keyspace { quorum: self.quorum, ..keyspace });
        Ok(support::view(epoch, me, ring, keyspaces.collect()))
    }

    fn ring(&self) -> Ring {
        let nodes = self.nodes.iter().zip(&self.racks).map(|(name, rack)| RingNode::new(name, rack)).collect();
        Ring::lay_out(VNodeBits::new(8).expect("8 is between 1 and 16"), nodes).expect("a good list")
    }

    /// A ring in which these nodes keep `key`.
    fn ring_with(&self, key: &str, nodes: &[&str]) -> Played<Ring> {
        let (ring, key) = (self.ring(), self.key(key)?);
        let (mut owners, vnode) = (ring.owners().to_vec(), ring.vnode(key.token()));
        for (step, name) in nodes.iter().enumerate() {
            let place = ring.nodes().iter().position(|node| node.name == *name).ok_or("no such node")?;
            let count = owners.len();
            owners[(usize::from(vnode.0) + step) % count] = place as u16;
        }
        Ring::from_owners(ring.bits(), ring.nodes().to_vec(), &owners).map_err(|error| error.to_string())
    }

    /// Chooses the first key, of `name` with a number, that these nodes and this shard keep.
    fn name_key(&mut self, name: &str, keyspace: &str, words: &[&str]) -> Played {
        let ring = self.ring();
        let (nodes, shard) = match words {
            [nodes @ .., "shard", shard] => (nodes, number::<u16>(shard)?),
            nodes => (nodes, 0),
        };
        let wanted: Vec<NodeId> = nodes.iter().map(|name| NodeId::of_name(name)).collect();
        for suffix in 0..100_000 {
            let key = ObjectKey::new(keyspace.as_bytes(), format!("{name}-{suffix}").as_bytes()).ok_or("a bad key")?;
            let vnode = ring.vnode(key.token());
            let is_there = ring.preference_list(vnode).starts_with(&wanted);
            if is_there && ring.bits().shard_of(vnode, self.shards) == ShardIndex(shard) {
                self.keys.insert(name.to_owned(), key);
                return Ok(());
            }
        }
        Err("no key lives there".to_owned())
    }

    fn name_object(&mut self, name: &str, key: &str, words: &[&str]) -> Played {
        let word = |wanted: &str| words.windows(2).find(|pair| pair[0] == wanted).map(|pair| pair[1]);
        let millis = WALL_START_MILLIS.wrapping_add_signed(number(word("at").unwrap_or("0"))?);
        let node = NodeId::of_name(word("by").unwrap_or("n2"));
        let dot = Dot { hlc: Hlc::from_millis(millis), actor: ActorId { node, incarnation: Incarnation(1) } };
        let value = words.iter().find_map(|word| word.strip_prefix("v=")).ok_or("which value?")?;
        let until = word("until").map(number::<i64>).transpose()?;
        let kind = match until.map(|millis| moved(self.now.wall, millis)) {
            _ if value == "†" => SiblingKind::Tombstone,
            Some(expiry) => SiblingKind::Expiring(value.as_bytes(), expiry),
            None => SiblingKind::Value(value.as_bytes()),
        };
        let is_lww = self.key(key)?.keyspace() == b"lww";
        let policy = if is_lww { ConflictPolicy::Lww } else { ConflictPolicy::Siblings };
        let seen = VersionVector::default();
        let outcome = EncodedObject::put(None, policy, dot, &seen, kind, &mut BytesMut::new());
        self.objects.insert(name.to_owned(), outcome.map_err(|error| format!("{error:?}"))?.object);
        Ok(())
    }

    fn request(&self, verb: &str, key: &str, words: &[&str]) -> Played<DataRequest> {
        let name = key;
        let key = self.key(key)?;
        let mut options = RequestOptions::default();
        let (mut value, mut context) = (Bytes::new(), Bytes::new());
        let ago_millis = words.iter().find_map(|word| word.strip_prefix("ago=")).map_or(Ok(0), number::<u64>)?;
        for word in words {
            let (what, setting) = word.split_once('=').ok_or("what=setting")?;
            match what {
                "v" => value = Bytes::copy_from_slice(setting.as_bytes()),
                "bytes" => value = Bytes::from(vec![0; number(setting)?]),
                "r" | "w" => options.level = level(setting)?,
                "timeout" => {
                    let end = self.now.instant.millis() + number::<u64>(setting)? - ago_millis;
                    options.deadline = Deadline::at(Instant::from_millis(end));
                }
                "ttl" => options.ttl = Some(Duration::from_millis(number(setting)?)),
                "ago" => {} // Not an option, see `happen`.
                "quorum" => options.quorum = if setting == "sloppy" { QuorumKind::Sloppy } else { QuorumKind::Strict },
                "context" => context = self.context(name, setting)?,
                _ => return Err(format!("no setting {what}")),
            }
        }
        match verb {
            "get" => Ok(DataRequest::Get { key, options }),
            "put" => Ok(DataRequest::Put { key, options, context, value }),
            "delete" => Ok(DataRequest::Delete { key, options, context }),
            "list" => Ok(DataRequest::ListKeys {
                upto: KeyCursor::at(key.token()),
                from: key,
                options,
                prefix: Bytes::new(),
                keys_max: 10,
            }),
            _ => Err(format!("no request {verb}")),
        }
    }

    fn context(&self, key: &str, what: &str) -> Played<Bytes> {
        if what == "garbage" {
            return Ok(Bytes::from_static(b"not a context"));
        }
        let mut bytes = Vec::new();
        self.object(key, what)?.append_context(self.key(key)?.token().low32(), &mut bytes);
        Ok(Bytes::from(bytes))
    }

    fn found(&self, key: &str, what: &str) -> Played<LoadResult> {
        Ok(match what {
            "nothing" => LoadResult::Nothing,
            "unreadable" => LoadResult::Unreadable,
            "lost" => LoadResult::Lost,
            "stored" => {
                let (object, lsn) = self.stored.get(key).cloned().ok_or("nothing was stored")?;
                LoadResult::Object { object, lsn }
            }
            object => LoadResult::Object { object: self.object(key, object)?, lsn: Lsn(0) },
        })
    }

    fn object(&self, key: &str, name: &str) -> Played<EncodedObject> {
        let key = key.split('@').next().unwrap_or(key);
        if name == "stored" {
            return Ok(self.stored.get(key).ok_or("nothing was stored")?.0.clone());
        }
        self.objects.get(name).cloned().ok_or_else(|| format!("no object {name}"))
    }

    fn key(&self, name: &str) -> Played<ObjectKey> {
        let name = name.split('@').next().unwrap_or(name);
        self.keys.get(name).cloned().ok_or_else(|| format!("no key {name}"))
    }

    /// The ticket of the last message about the key to the node, or of the first one if `key` ends with `@1`.
    fn ticket(&self, node: &str, key: &str) -> Played<Ticket> {
        let (name, nth) = key.split_once('@').map_or((key, None), |(name, nth)| (name, Some(nth)));
        let sent = self.sent.get(&(node.to_owned(), name.to_owned())).ok_or("nothing was sent there")?;
        let index = nth.map_or(Ok(sent.len()), number::<usize>)?;
        sent.get(index - 1).copied().ok_or_else(|| format!("only {} were sent", sent.len()))
    }

    fn node_name(&self, id: NodeId) -> String {
        let name = self.nodes.iter().find(|name| NodeId::of_name(name) == id);
        name.cloned().unwrap_or_else(|| id.to_string())
    }

    fn key_name(&self, key: &[u8]) -> String {
        let name = self.keys.iter().find(|(_, known)| known.key() == key).map(|(name, _)| name.clone());
        name.unwrap_or_else(|| String::from_utf8_lossy(key).into_owned())
    }
}

fn moved(wall: Hlc, millis: i64) -> Hlc {
    Hlc(wall.0.wrapping_add_signed(millis << 16))
}

fn number<T: core::str::FromStr>(word: &str) -> Played<T> {
    word.parse().map_err(|_| format!("{word} is no number that fits here"))
}

fn level(word: &str) -> Played<Level> {
    Ok(match word {
        "one" => Level::One,
        "quorum" => Level::Quorum,
        "all" => Level::All,
        count => Level::Count(number(count)?),
    })
}

fn disk_state(word: &str) -> Played<DiskState> {
    let all = [("writable", DiskState::Writable), ("full", DiskState::Full), ("failing", DiskState::Failing)];
    let state = all.into_iter().find(|(name, _)| *name == word).map(|(_, state)| state);
    state.ok_or_else(|| format!("no disk is {word}"))
}

fn refusal(word: &str) -> Played<Refusal> {
    let named = Refusal::ALL.into_iter().find(|refusal| format!("{refusal:?}") == word);
    named.ok_or_else(|| format!("no refusal {word}"))
}

/// True for repair traffic and requests for leases. Scenarios ignore them, because they are continuous.
fn is_healing(effect: &Effect) -> bool {
    match effect {
        Effect::Scan { keyspace: None, .. } | Effect::Healed { .. } => true,
        Effect::Send { message, .. } => {
            matches!(
                message,
                PeerMessage::WantStart { .. }
                    | PeerMessage::WantScanStatus { .. }
                    | PeerMessage::Compare { .. }
                    | PeerMessage::Compared { .. }
                    | PeerMessage::HintsHeld { .. }
                    | PeerMessage::WantLease { .. }
            )
        }
        _ => false,
    }
}
