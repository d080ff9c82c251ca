//! Redis clients of one shard, and cores that answer when the test says so.

mod atomicity;
mod busy;
mod cluster;
mod lists;
mod order;
mod pipelines;
mod quotas;
mod rename;
mod runs;
mod scripts;
mod transactions;
mod turns;
mod unsupported;
mod work;

use core::cell::Cell;
use core::net::SocketAddr;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use rondo_protocol::ClientRequest;
use rondo_protocol::access::{PasswordHash, Principal, Rights, User};
use rondo_protocol::causality::{ActorId, Ballot, Dot, Hlc, VersionVector};
use rondo_protocol::effect::RequestTimings;
use rondo_protocol::key_list::KeyCursor;
use rondo_protocol::node::{NodeId, ShardIndex};
use rondo_protocol::now::Now;
use rondo_protocol::object::{EncodedObject, SiblingKind};
use rondo_protocol::register::{Held as Register, RegisterRecord};
use rondo_protocol::ring::{KeyRef, ObjectKey, Ring, RingNode, Token, VNodeBits};
use rondo_protocol::ticket::Origin;
use rondo_protocol::view::{ClusterView, ConflictPolicy, Keyspace};
use rondo_protocol::wire::reply::{DataReply, Receipt, Refusal};
use rondo_protocol::wire::request::{DataRequest, Level, RequestOptions};
use rondo_redis::RedisRules;
use rondo_script::Interpreter;

use super::super::limits::{
    ANSWER_BYTES_SMALL, BUFFERED_BYTES_MAX, KEYSPACE_CREATED_WITHIN, REDIS_FLUSH_WITHIN, REDIS_LIST_WITHIN,
};
use super::*;
use crate::clients::{ClientWork, Clients, ClusterNodes, LocalReads, Next, NodeFacts, OwnAnswer};

const HERE: SocketAddr = SocketAddr::new(core::net::IpAddr::V4(core::net::Ipv4Addr::LOCALHOST), 6379);

/// The node as the clients see it: its view, and the keys that the shard can answer at once.
struct Copies {
    view: ClusterView,
    at_once: BTreeMap<Vec<u8>, EncodedObject>,
    fetched_ahead: Cell<usize>,
}

impl LocalReads for Copies {
    fn view(&self) -> &ClusterView {
        &self.view
    }

    fn prefetch(&self, tokens: &[Token]) {
        self.fetched_ahead.set(self.fetched_ahead.get() + tokens.len());
    }

    /// Acts like one of several replicas, which cannot answer a linearizable get.
    fn answer_get(&mut self, _: Now, _: Principal, key: KeyRef<'_>, options: RequestOptions) -> Option<OwnAnswer<'_>> {
        if self.view.place(key.keyspace())?.0.policy == ConflictPolicy::Register && !options.takes_any_copy {
            return None;
        }
        let object = self.at_once.get(key.routed())?.clone();
        let reply = DataReply::Found { receipt: Receipt::default(), token_low: 0, object };
        Some(OwnAnswer { reply, kept: None })
    }
}

struct World {
    clients: Clients,
    copies: Copies,
    client: Ticket,
    now: Now,
    /// Requests without an answer.
    begun: Vec<ClientRequest>,
    keys: BTreeMap<ObjectKey, Register>,
    created: Vec<Keyspace>,
    /// Tasks that the interpreter has not begun.
    scripts: Vec<ScriptCall>,
    interpreter: Interpreter,
}

impl World {
    /// A client in a cluster with `db0`, a register, and `db1`, where the last write wins. Writes that are
    /// not atomic are allowed.
    fn new() -> World {
        let ring = Ring::lay_out(VNodeBits::DEFAULT, vec![RingNode::new("a", "a")]).expect("one node");
        let keyspaces =
            vec![Keyspace::new("db0", 1, ConflictPolicy::Register), Keyspace::new("db1", 1, ConflictPolicy::Lww)];
        let view = ClusterView::new(1, 1, NodeId::of_name("a"), ring, keyspaces);
        let mut clients = Clients::new(ShardIndex(0), 100);
        clients.node_facts().rules.allows_non_atomic = true;
        let now = Now { instant: Instant::from_millis(1), wall: Hlc::from_millis(1_000_000) };
        let greeting = RedisGreeting::new(HERE, HERE, &view.access, false);
        let client = clients.open_redis(&greeting, now);
        let copies = Copies { view, at_once: BTreeMap::new(), fetched_ahead: Cell::new(0) };
        World {
            clients,
            copies,
            client,
            now,
            begun: Vec::new(),
            keys: BTreeMap::new(),
            created: Vec::new(),
            scripts: Vec::new(),
            interpreter: Interpreter::default(),
        }
    }

    fn change_keyspaces(&mut self, change: impl FnOnce(&mut Vec<Keyspace>)) {
        let mut keyspaces = self.copies.view.keyspaces.to_vec();
        change(&mut keyspaces);
        self.copies.view.keyspaces = keyspaces.into();
    }

    /// Another client connects. The next lines are its own.
    fn connect(&mut self) -> Ticket {
        let greeting = RedisGreeting::new(HERE, HERE, &self.copies.view.access, false);
        self.client = self.clients.open_redis(&greeting, self.now);
        self.client
    }

    /// Sends these lines as the client, and begins all commands that can begin.
    fn send(&mut self, lines: &str) {
        self.turn(lines.replace('\n', "\r\n").as_bytes());
        self.turns();
    }

    fn turn(&mut self, bytes: &[u8]) {
        self.clients.receive(self.client, bytes, self.now.instant);
        self.process();
    }

    fn process(&mut self) {
        while let Some(asked) = self.clients.next_request(self.client, self.now, &mut self.copies) {
            match asked {
                ClientWork::Request(request) => self.begun.push(request),
                ClientWork::Keyspace(keyspace) => self.created.push(*keyspace),
                ClientWork::RedisLogin(login) => {
                    let access = &self.copies.view.access;
                    // The reply says whether it is let in.
                    let _ = self.clients.log_in_redis(self.client, *login, false, access, self.now.instant);
                }
                ClientWork::Script(call) => self.scripts.push(*call),
                ClientWork::Inquiry(_) => panic!("these tests have no node to ask"),
                ClientWork::Topology { .. } | ClientWork::Changes(_) | ClientWork::Standby(..) => {
                    panic!("no Redis client asks for it")
                }
            }
        }
    }

    /// Answers the request at `index`, and continues as the sockets do.
    fn answer(&mut self, index: usize) {
        let ClientRequest { origin, request, .. } = self.begun.remove(index);
        let reply = self.carry_out(request);
        self.tell(origin, reply);
    }

    /// Answers the rounds of a key listing, until another request is first.
    fn answer_listing(&mut self) {
        while matches!(self.begun.first(), Some(ClientRequest { request: DataRequest::ListKeys { .. }, .. })) {
            self.answer(0);
        }
    }

    fn tell(&mut self, origin: Origin, reply: DataReply) {
        self.clients.answer(origin, reply, RequestTimings::at_once(self.now.instant), self.now.instant);
        self.go_on();
    }

    /// Runs the first script that waits.
    fn interpret(&mut self) {
        let mut call = self.scripts.remove(0);
        let reply = self.interpreter.perform(&call.task, &mut call.key, call.protocol);
        self.clients.answer_script(call, Some(reply), self.now.instant);
        self.go_on();
    }

    /// Gives the client turns as long as it has something to do.
    fn turns(&mut self) {
        while self.clients.next(self.client) == Next::Turn {
            self.turn(&[]);
        }
    }

    /// Some time later, requests that were refused are made again.
    fn wait(&mut self, time: core::time::Duration) {
        self.now.instant = self.now.instant + time;
        let repeated = self.clients.take_repeated(self.now.instant);
        self.begun.extend(repeated);
        self.go_on();
    }

    /// Refuses the request at `index`.
    fn refuse(&mut self, index: usize, refusal: Refusal) {
        let request = self.begun.remove(index);
        self.tell(request.origin, DataReply::Refused { refusal, retry_after: None });
    }

    /// The keys of the requests without an answer.
    fn begun_keys(&self) -> String {
        self.begun.iter().map(|asked| String::from_utf8_lossy(asked.request.key().key())).collect::<Vec<_>>().join(" ")
    }

    fn go_on(&mut self) {
        while let Some(client) = self.clients.next_listed(self.now.instant) {
            if self.clients.next(client) == Next::Turn {
                let current = core::mem::replace(&mut self.client, client);
                self.turns();
                self.client = current;
            }
        }
        while let Some(client) = self.clients.next_postponed(self.now.instant, &self.copies) {
            let current = core::mem::replace(&mut self.client, client);
            self.process();
            self.client = current;
        }
    }

    /// Answers everything, and returns the replies in one line.
    fn finish(&mut self) -> String {
        while !self.begun.is_empty() || !self.scripts.is_empty() {
            if self.begun.is_empty() { self.interpret() } else { self.answer(0) }
        }
        self.read()
    }

    fn read(&mut self) -> String {
        let replies = String::from_utf8(self.clients.outgoing(self.client).to_vec()).expect("text");
        self.clients.sent(self.client, replies.len(), self.now.instant);
        replies.trim_end().replace("\r\n", " ")
    }

    fn ask(&mut self, line: &str) -> String {
        self.send(&format!("{line}\n"));
        self.finish()
    }

    fn carry_out(&mut self, request: DataRequest) -> DataReply {
        let (receipt, token_low) = (Receipt { answered: 2, ..Receipt::default() }, 0);
        let register = self.keys.entry(request.key().clone()).or_default();
        self.now.wall = Hlc(self.now.wall.0 + 1);
        let version = Ballot { epoch: 1, dot: Dot { hlc: self.now.wall, actor: ActorId::from_u64(1) } };
        match request {
            DataRequest::Get { .. } => match &register.value {
                Some(value) => DataReply::Found { receipt, token_low, object: object(value, register.version.dot) },
                None => DataReply::NotFound { receipt, token_low, object: None },
            },
            DataRequest::Edit { edit, .. } => {
                let (after, answer) = edit.apply_under(&version, self.now.wall, register.clone());
                let version = if after.is_written { version } else { register.version };
                let written_bytes =
                    after.value.as_ref().filter(|_| after.is_written).map_or(0, |value| value.len() as u32);
                *register = Register { version, is_written: false, ..after };
                DataReply::Edited { receipt, answer, written_bytes }
            }
            DataRequest::Put { value, .. } => {
                *register = Register { value: Some(value.clone()), version, ..Register::default() };
                DataReply::Stored { receipt, token_low, object: object(&value, version.dot) }
            }
            DataRequest::Delete { .. } => {
                *register = Register::default();
                DataReply::Stored { receipt, token_low, object: object(b"", version.dot) }
            }
            DataRequest::ListKeys { from, keys_max, .. } => {
                self.keys.retain(|_, register| register.value.is_some());
                let is_listed = |key: &&ObjectKey| key.keyspace() == from.keyspace() && from.token() <= key.token();
                let mut keys: Vec<ObjectKey> = self.keys.keys().filter(is_listed).cloned().collect();
                keys.sort_unstable_by_key(ObjectKey::token);
                let is_cut = usize::from(keys_max) < keys.len();
                keys.truncate(keys_max.into());
                let last = keys.last().filter(|_| is_cut);
                let next = last.map_or(KeyCursor::START, |key| KeyCursor::behind(key.token()));
                DataReply::Keys { receipt, keys, next }
            }
            DataRequest::Change { .. } | DataRequest::WatchGet { .. } => panic!("Redis clients send no such request"),
        }
    }
}

fn object(value: &[u8], dot: Dot) -> EncodedObject {
    let (kind, mut arena) = (SiblingKind::Value(value), Default::default());
    let put = EncodedObject::put(None, ConflictPolicy::Lww, dot, &VersionVector::default(), kind, &mut arena);
    put.expect("it is small").object
}

#[test]
fn replies_leave_in_the_order_of_the_commands_whatever_the_order_of_the_answers() {
    let mut world = World::new();
    world.send("SET a 1\nSET b 2\nPING\nGET c\nMGET d e\nECHO x\n");
    assert_eq!(world.begun.len(), 5);
    for _ in 0..4 {
        world.answer(world.begun.len() - 1);
        assert_eq!(world.read(), "", "the first command is unanswered");
    }
    world.answer(0);
    assert_eq!(world.read(), "+OK +OK +PONG $-1 *2 $-1 $-1 $1 x");
}

#[test]
fn a_client_that_closes_its_side_gets_all_replies() {
    for database in [0, 1] {
        let mut world = World::new();
        world.send(&format!("SELECT {database}\nSET a 1\nGET a\nDEL a b\n"));
        world.clients.end_of_stream(world.client, world.now.instant);
        assert_eq!((world.finish().as_str(), world.clients.next(world.client)), ("+OK +OK $1 1 :1", Next::Nothing));
    }
}

#[test]
fn gets_are_answered_at_once_between_others() {
    let mut world = World::new();
    let key = |key: &[u8]| ObjectKey::new(b"db1", key).expect("short").routed().to_vec();
    world.copies.at_once.insert(key(b"near"), object(b"1", Dot::default()));
    let get = |key: &str| format!("*2\r\n$3\r\nGET\r\n${}\r\n{key}\r\n", key.len());
    assert_eq!(world.ask("SELECT 1"), "+OK");
    world.turn([get("near"), get("near")].concat().as_bytes());
    assert_eq!((world.begun.len(), world.read().as_str()), (0, "$1 1 $1 1"));
    world.turn([get("far"), get("near"), get("far")].concat().as_bytes());
    assert_eq!((world.begun.len(), world.read().as_str()), (1, ""));
    assert_eq!(world.finish(), "$-1 $1 1 $-1");
    world.turn(format!("SET near 2\r\n{}", get("near")).as_bytes());
    assert_eq!(world.begun.len(), 1, "the copy is old");
    world.copies.at_once.clear();
    assert_eq!(world.finish(), "+OK $1 2");
}

#[test]
fn gets_for_the_core_are_not_decoded_again_and_again() {
    let mut world = World::new();
    assert_eq!(world.ask("SELECT 1"), "+OK");
    let gets: String = (10..26).map(|key| format!("*2\r\n$3\r\nGET\r\n$2\r\n{key}\r\n")).collect();
    world.turn(gets.as_bytes());
    assert_eq!((world.begun.len(), world.copies.fetched_ahead.get()), (16, 16));
}

#[test]
fn one_copy_of_a_register_is_enough_for_clients_that_ask_for_it() {
    let key = ObjectKey::new(b"db0", b"near").expect("short").routed().to_vec();
    let get = "*2\r\n$3\r\nGET\r\n$4\r\nnear\r\n";
    for is_of_keyspace in [false, true] {
        let mut world = World::new();
        world.copies.at_once.insert(key.clone(), object(b"1", Dot::default()));
        world.turn(get.as_bytes());
        assert_eq!(world.begun.len(), 1, "a majority is asked");
        assert_eq!(world.finish(), "$-1");
        match is_of_keyspace {
            true => world.change_keyspaces(|keyspaces| keyspaces[0].read = Level::One),
            false => assert_eq!(world.ask("READONLY"), "+OK"),
        }
        world.turn(get.as_bytes());
        assert_eq!((world.begun.len(), world.read().as_str()), (0, "$1 1"));
        world.send("GET far\nWATCH other\n");
        let asked = world.begun.iter().map(|asked| asked.request.options().takes_any_copy);
        assert_eq!(asked.collect::<Vec<_>>(), [true, false], "WATCH needs the current version");
        assert_eq!(world.finish(), "$-1 +OK");
    }
}

#[test]
fn a_transaction_on_one_register_is_one_change_that_watched_keys_can_stop() {
    let mut world = World::new();
    world.send("MULTI\nSET a 1\nINCR a\nPING\nEXEC\n");
    assert_eq!(world.begun.len(), 1);
    assert_eq!(world.finish(), "+OK +QUEUED +QUEUED +QUEUED *3 +OK :2 +PONG");
    assert_eq!(world.ask("WATCH a"), "+OK");
    assert_eq!(world.ask("SET a 5"), "+OK");
    assert_eq!(world.ask("MULTI\nINCR a\nEXEC"), "+OK +QUEUED *-1");
    assert_eq!(world.ask("WATCH a\nGET a\nMULTI\nINCR a\nEXEC"), "+OK $1 5 +OK +QUEUED *1 :6");
    assert_eq!(world.ask("WATCH none\nMULTI\nINCR none\nEXEC"), "+OK +OK +QUEUED *1 :1");
    assert!(world.ask("WATCH a b\nMULTI\nINCR a\nEXEC").contains("CROSSSLOT"));
}

#[test]
fn a_transaction_on_several_keys_is_carried_out_in_order() {
    for database in [0, 1] {
        let mut world = World::new();
        assert_eq!(world.ask(&format!("SELECT {database}")), "+OK");
        let replies = world.ask("MULTI\nSET a 1\nSET b 2\nGET a\nMGET a b\nDEL a\nEXEC\nGET b");
        assert_eq!(replies, "+OK +QUEUED +QUEUED +QUEUED +QUEUED +QUEUED *5 +OK +OK $1 1 *2 $1 1 $1 2 :1 $1 2");
    }
}

#[test]
fn what_reads_before_it_writes_needs_a_register() {
    let mut world = World::new();
    assert_eq!(world.ask("SELECT 1"), "+OK");
    for line in ["INCR a", "SET a 1 NX", "EXPIRE a 1", "WATCH a", "GETDEL a"] {
        let reply = world.ask(line);
        assert!(reply.starts_with("-ERR '") && reply.contains("last-write-wins keyspace db1"), "{line}: {reply}");
    }
    assert_eq!(world.ask("SET a 1 EX 10"), "+OK");
}

#[test]
fn a_database_is_created_by_its_first_command() {
    let mut world = World::new();
    world.send("SELECT 2\nSET a 1\nGET a\n");
    assert_eq!((world.read().as_str(), world.begun.len(), world.created.len()), ("+OK", 0, 1));
    let keyspace = world.created.remove(0);
    assert_eq!((keyspace.name.as_str(), keyspace.policy), ("db2", ConflictPolicy::Register));
    let former = world.copies.view.keyspaces.clone();
    world.change_keyspaces(|keyspaces| keyspaces.push(keyspace));
    world.clients.await_keyspaces(&world.copies.view.keyspaces, &former);
    world.clients.take_stalled(world.now.instant);
    world.turn(&[]);
    assert_eq!((world.begun.len(), world.created.len()), (0, 0), "another shard may not know it");
    world.clients.set_keyspaces(&world.copies.view.keyspaces, world.now.instant);
    while world.clients.next_listed(world.now.instant).is_some() {}
    assert_eq!(world.clients.next(world.client), Next::Turn);
    world.turn(&[]);
    assert_eq!(world.finish(), "+OK $1 1");
    world.send("SELECT 3\nSET a 1\nPING\n");
    world.now.instant = world.now.instant + KEYSPACE_CREATED_WITHIN;
    world.clients.take_stalled(world.now.instant);
    world.turn(&[]);
    assert_eq!(world.read(), "+OK -TRYAGAIN keyspace db3 could not be created: too few nodes answer +PONG");
    assert_eq!(world.ask("SELECT shop"), "-ERR there is no keyspace shop");
}

#[test]
fn a_flush_deletes_all_keys_before_later_commands_begin() {
    let mut world = World::new();
    assert_eq!(world.ask("FLUSHDB"), "-ERR FLUSHDB is disabled; set redis-flush = true");
    world.clients.node_facts().rules.may_flush = true;
    for database in [0, 1] {
        let keys: String = (0..3000).map(|number| format!(" key{number} 1")).collect();
        assert_eq!(world.ask(&format!("SELECT {database}\nMSET{keys}")), "+OK +OK");
        assert_eq!(world.ask("FLUSHDB ASYNC\nSET a 1\nGET a\nDBSIZE\nDEL a"), "+OK +OK $1 1 :1 :1");
    }
    assert_eq!(
        world.ask("SET a 1\nSELECT 0\nSET a 1\nFLUSHALL\nDBSIZE\nSELECT 1\nDBSIZE"),
        "+OK +OK +OK +OK :0 +OK :0"
    );
    assert_eq!(world.ask("FLUSHDB NOW"), "-ERR syntax error");
}

#[test]
fn a_flush_repeats_what_busy_nodes_have_not_done() {
    let mut world = World::new();
    world.clients.node_facts().rules.may_flush = true;
    assert_eq!(world.ask("MSET a 1 b 1"), "+OK");
    world.send("FLUSHDB\n");
    let busy = DataReply::Refused { refusal: Refusal::Busy, retry_after: None };
    let unknown = DataReply::Unknown { receipt: Receipt::default() };
    for _ in 0..2 {
        assert_eq!(world.begun.len(), 1, "the list");
        let request = world.begun.remove(0);
        world.tell(request.origin, busy.clone());
        world.now.instant = world.now.instant + core::time::Duration::from_secs(1);
        world.begun = world.clients.take_repeated(world.now.instant);
    }
    world.answer_listing();
    assert_eq!(world.begun.len(), 2, "both are deleted");
    let request = world.begun.remove(0);
    world.tell(request.origin, unknown);
    assert_eq!((world.finish().as_str(), world.ask("DBSIZE").as_str()), ("+OK", ":0"));
    world.send("SET a 1\nFLUSHDB\n");
    world.answer(0);
    let request = world.begun.remove(0);
    world.tell(request.origin, DataReply::Refused { refusal: Refusal::NotEnoughReplicas, retry_after: None });
    assert_eq!(world.read(), "+OK -NOREPLICAS Not enough good replicas to read.");
}

#[test]
fn a_flush_that_takes_too_long_says_so() {
    let mut world = World::new();
    world.clients.node_facts().rules.may_flush = true;
    let keys: String = (0..3000).map(|number| format!(" key{number} 1")).collect();
    assert_eq!(world.ask(&format!("MSET{keys}")), "+OK");
    world.send("FLUSHALL\nPING\n");
    world.answer_listing();
    world.now.instant = world.now.instant + REDIS_FLUSH_WITHIN;
    assert_eq!(
        world.finish(),
        "-ERR timed out after deleting 1024 keys, and more may remain: send FLUSHALL again +PONG"
    );
    assert_eq!(world.ask("DBSIZE\nFLUSHALL\nDBSIZE"), ":1976 +OK :0");
}

#[test]
fn any_key_is_found_wherever_the_search_begins() {
    let mut world = World::new();
    assert_eq!(world.ask("RANDOMKEY"), "$-1");
    assert_eq!(world.ask("SET a 1\nSET b 1"), "+OK +OK");
    let mut found = std::collections::BTreeSet::new();
    for _ in 0..100 {
        found.insert(world.ask("RANDOMKEY"));
    }
    assert_eq!(found.into_iter().collect::<Vec<_>>(), ["$1 a", "$1 b"]);
}

/// Answers the only request with a page without keys.
fn give_empty_page(world: &mut World, next: u64) {
    let next = KeyCursor::from_number(next).expect("it has 63 bits");
    let origin = world.begun.remove(0).origin;
    world.tell(origin, DataReply::Keys { receipt: Receipt::default(), keys: Vec::new(), next });
}

#[test]
fn a_list_of_short_pages_is_whole_unless_its_time_is_over() {
    for (command, whole, late) in [("KEYS *", "*1 $1 a", "-ERR listing the keys"), ("DBSIZE", ":1", ":0")] {
        let mut world = World::new();
        assert_eq!(world.ask("SET a 1"), "+OK");
        world.send(&format!("{command}\n"));
        (1..=50).for_each(|next| give_empty_page(&mut world, next));
        assert_eq!(world.finish(), whole);
        world.send(&format!("{command}\n"));
        world.now.instant = world.now.instant + REDIS_LIST_WITHIN;
        give_empty_page(&mut world, 1);
        assert!(world.read().starts_with(late), "{command}");
    }
}

#[test]
fn outcomes_are_told_by_their_first_word_and_the_connection_stays() {
    let mut world = World::new();
    let receipt = Receipt { answered: 1, required: 2, ..Receipt::default() };
    let refused = |refusal| DataReply::Refused { refusal, retry_after: None };
    for (reply, word) in [
        (DataReply::Unknown { receipt }, "-UNKNOWN 1 of 2"),
        (refused(Refusal::NotEnoughReplicas), "-NOREPLICAS"),
        (refused(Refusal::DiskFull), "-OOM"),
        (refused(Refusal::Stopping), "-READONLY"),
        (refused(Refusal::UnknownKeyspace), "-NOPERM"),
    ] {
        world.send("INCR a\nDEL b c\n");
        let origins: Vec<Origin> = world.begun.drain(..).map(|request| request.origin).collect();
        origins.into_iter().for_each(|origin| world.tell(origin, reply.clone()));
        let replies = world.read();
        assert!(replies.starts_with(word) && replies.matches(word).count() == 2, "{replies}");
    }
    assert_eq!(world.ask("SET a 1\nWAIT 1 0"), "+OK :1");
}

#[test]
fn a_busy_core_is_asked_again_until_the_time_is_over() {
    let mut world = World::new();
    world.send("INCR a\nPING\n");
    let busy = || DataReply::Refused { refusal: Refusal::Busy, retry_after: None };
    let mut tries = 0;
    while let Some(request) = world.begun.pop() {
        tries += 1;
        world.tell(request.origin, busy());
        assert_eq!(world.clients.take_repeated(world.now.instant).len(), 0, "it has asked for a pause");
        world.now.instant = world.now.instant + core::time::Duration::from_secs(1);
        world.begun = world.clients.take_repeated(world.now.instant);
    }
    assert_eq!((tries, world.read().as_str()), (6, "-TRYAGAIN busy, try again after 20 ms +PONG"));
    world.send("INCR a\n");
    let request = world.begun.pop().expect("one");
    world.tell(request.origin, busy());
    world.now.instant = world.now.instant + core::time::Duration::from_secs(1);
    world.begun = world.clients.take_repeated(world.now.instant);
    assert_eq!((world.finish().as_str(), world.clients.has_repeated()), (":1", false));
}

#[test]
fn malformed_bytes_and_quit_end_the_connection_after_the_earlier_replies() {
    for (last, reply) in
        [("QUIT\nPING\n", "$-1 +OK"), ("*x\nPING\n", "$-1 -ERR Protocol error: invalid multibulk length")]
    {
        let mut world = World::new();
        world.send(&format!("GET a\n{last}"));
        assert_eq!(world.read(), "");
        assert_eq!((world.finish().as_str(), world.clients.next(world.client)), (reply, Next::Farewell));
    }
    let mut world = World::new();
    world.send("POST / HTTP/1.1\nHost: localhost\n");
    assert_eq!((world.read().as_str(), world.clients.next(world.client)), ("", Next::Farewell));
}

#[test]
fn users_log_in_and_others_do_nothing() {
    let mut world = World::new();
    assert!(world.ask("AUTH secret").starts_with("-ERR AUTH <password> called without any password"));
    assert!(world.ask("HELLO 2 AUTH default any").starts_with("*14 $6 server"));
    let access = Arc::make_mut(&mut world.copies.view.access);
    let rights = Rights { admin: true, ..Rights::default() };
    access.set(User { name: "shop".into(), password: PasswordHash::of(b"secret"), rights });
    access.allows_anonymous = false;
    world.clients.set_users(&world.copies.view, world.now.instant);
    assert_eq!(world.clients.next(world.client), Next::Farewell, "it has no login");
    let greeting = RedisGreeting::new(HERE, HERE, &world.copies.view.access, false);
    world.client = world.clients.open_redis(&greeting, world.now);
    world.clients.set_users(&world.copies.view, world.now.instant);
    assert_eq!(world.ask("GET a"), "-NOAUTH Authentication required.");
    assert!(world.ask("AUTH shop wrong").starts_with("-WRONGPASS"));
    assert_eq!(world.ask("AUTH shop:secret\nGET a"), "+OK $-1");
    assert_eq!(world.ask("RESET\nGET a"), "+RESET -NOAUTH Authentication required.");
}

#[test]
fn memory_is_returned_with_the_connection() {
    let mut world = World::new();
    world.send("SET a 1\nGET b\nGET a\nMGET c d\n");
    world.answer(1);
    world.clients.close(world.client, world.now.instant);
    world.finish();
    assert!(world.clients.is_empty());
    assert_eq!(
        (world.clients.calls(), world.clients.connections.buffered, world.clients.connections.request_bytes),
        (0, 0, 0)
    );
}

#[test]
fn commands_whose_answers_come_together_all_go_on() {
    let mut world = World::new();
    assert_eq!(world.ask("SELECT 1"), "+OK");
    world.send("DEL a b\nDEL c d\n");
    let requests: Vec<ClientRequest> = world.begun.drain(..).collect();
    for ClientRequest { origin, request, .. } in requests {
        let reply = world.carry_out(request);
        world.clients.answer(origin, reply, RequestTimings::at_once(world.now.instant), world.now.instant);
    }
    world.go_on();
    assert_eq!(world.finish(), ":0 :0");
}

#[test]
fn a_change_that_was_made_is_told_however_little_room_there_is() {
    let mut world = World::new();
    let (key, text) = (ObjectKey::new(b"db0", b"a").expect("short"), "x".repeat(ANSWER_BYTES_SMALL + 1));
    world.keys.entry(key).or_default().value = Some(text.clone().into());
    world.clients.connections.buffered += BUFFERED_BYTES_MAX;
    assert!(world.ask("GET a").starts_with("-TRYAGAIN"));
    assert_eq!(world.ask("GETDEL a"), format!("${} {text}", text.len()));
}
