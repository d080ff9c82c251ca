//! Commands against a map of keys, in the words of `redis-cli`.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use rondo_redis::{
    Arguments, ClientFacts, ClusterNode, ClusterNodes, DatabaseKeys, KeyCommand, KeyRequest, KeyState, Lifetimes,
    Moment, NodeFacts, NodeSnapshot, Parser, Protocol, RedisRules, Reply, RespSession, Step, database_of,
};

/// A node with one client.
struct Client {
    session: RespSession,
    keys: BTreeMap<Bytes, KeyState>,
    moment: Moment,
    node: NodeFacts,
}

impl Client {
    fn new() -> Client {
        let address = ([127, 0, 0, 1], 6379).into();
        let facts = ClientFacts { id: 7, from: address, to: address, since: 0 };
        Client {
            session: RespSession::new(facts, false),
            keys: BTreeMap::new(),
            moment: Moment { now: 1_000_000, ..Moment::default() },
            node: NodeFacts { version: "0", ..NodeFacts::default() },
        }
    }

    /// The reply to a command that is written as a line.
    fn ask(&mut self, line: &str) -> String {
        let (line, mut parser, mut out) = (format!("{line}\r\n"), Parser::default(), Vec::new());
        assert_eq!(parser.next(line.as_bytes()), Ok(Some(line.len())), "{line}");
        let arguments = parser.take(line.into());
        self.handle(&arguments, &mut out);
        String::from_utf8(out).expect("text").trim_end().replace("\r\n", " ")
    }

    fn handle(&mut self, arguments: &Arguments, out: &mut Vec<u8>) {
        match self.session.handle(arguments, (&self.moment, &self.node), |_, _| true, out) {
            Step::Keys(request) => self.apply(&request, out),
            Step::Execute(transaction) => {
                Reply::new(out, self.session.protocol()).array(transaction.len());
                transaction.for_each(|arguments| self.handle(&arguments, out));
            }
            Step::Select(name) => {
                self.session.select(name.into());
                Reply::new(out, self.session.protocol()).ok();
            }
            Step::Info(request) => Reply::new(out, self.session.protocol()).text(&request.text(&self.node, None)),
            Step::Replied | Step::Unsupported(_) | Step::Quit | Step::Reset => {}
            step => panic!("{step:?}"),
        }
    }

    fn apply(&mut self, request: &KeyRequest, out: &mut Vec<u8>) {
        let items: Vec<_> = request.items().collect();
        match request {
            KeyRequest::One(key, command) => self.apply_one(key, command, out),
            KeyRequest::Many(_, joined) => joined.join(items.len(), self.session.protocol(), out, |index, out| {
                self.apply_one(items[index].0, items[index].1, out);
            }),
        }
    }

    fn apply_one(&mut self, key: &Bytes, command: &KeyCommand, out: &mut Vec<u8>) {
        let state = self.keys.entry(key.clone()).or_default();
        let (before, start) = (state.clone(), out.len());
        command.apply(&self.moment, state, &mut Reply::new(out, self.session.protocol()));
        let is_same = before == *state || before.expires_at.is_some_and(|at| at <= self.moment.now);
        assert!(is_same || !command.is_read(), "{command:?} reads");
        assert!(is_same || out[start] != b'-', "{command:?} has failed");
    }

    fn check(&mut self, dialogue: &[(&str, &str)]) {
        for (line, reply) in dialogue {
            assert_eq!(self.ask(line), *reply, "{line}");
        }
    }
}

#[test]
fn strings_are_set_under_conditions() {
    Client::new().check(&[
        ("SET a 1", "+OK"),
        ("SET a 2 NX", "$-1"),
        ("set a 2 xx get", "$1 1"),
        ("SET b 2 XX", "$-1"),
        ("SET b 2 NX GET", "$-1"),
        ("GET b", "$1 2"),
        ("SET b 3 IFEQ 1", "$-1"),
        ("SET b 3 IFEQ 2", "+OK"),
        ("SET b 3 IFNE 3", "$-1"),
        ("SETNX b 1", ":0"),
        ("SETNX c 1", ":1"),
        ("GETSET c 2", "$1 1"),
        ("GETDEL c", "$1 2"),
        ("GET c", "$-1"),
        ("SET a 1 NX XX", "-ERR syntax error"),
        ("SET a 1 EX", "-ERR syntax error"),
        ("SET a 1 EX 10 KEEPTTL", "-ERR syntax error"),
        ("SET a 1 EX 10 PX 10", "-ERR syntax error"),
        ("SET a", "-ERR wrong number of arguments for 'set' command"),
        ("DELEX b IFEQ 7", ":0"),
        ("DELIFEQ b 3", ":1"),
        ("MSET a 1 b 2", "+OK"),
        ("MSET a 1 b", "-ERR wrong number of arguments for 'mset' command"),
        ("MGET a b c", "*3 $1 1 $1 2 $-1"),
    ]);
}

#[test]
fn times_are_kept_changed_and_told() {
    let mut client = Client::new();
    client.check(&[
        ("SET a 1 EX 100", "+OK"),
        ("TTL a", ":100"),
        ("PTTL a", ":100000"),
        ("EXPIRETIME a", ":1100"),
        ("SET a 2 KEEPTTL", "+OK"),
        ("INCR a", ":3"),
        ("TTL a", ":100"),
        ("EXPIRE a 200 LT", ":0"),
        ("EXPIRE a 200 GT", ":1"),
        ("EXPIRE a 300 NX", ":0"),
        ("EXPIRE a 300 NX XX", "-ERR NX and XX, GT or LT options at the same time are not compatible"),
        ("PERSIST a", ":1"),
        ("PERSIST a", ":0"),
        ("TTL a", ":-1"),
        ("EXPIRE a 100 GT", ":0"),
        ("GETEX a PX 1500", "$1 3"),
        ("SET a 4", "+OK"),
        ("TTL a", ":-1"),
        ("SETEX a 0 1", "-ERR invalid expire time in 'setex' command"),
        ("EXPIRE a -1", ":1"),
        ("TTL a", ":-2"),
        ("EXPIRE a 10", ":0"),
        ("PSETEX a 500 1", "+OK"),
        ("GET a", "$1 1"),
    ]);
    client.moment.now += 500;
    client.check(&[("GET a", "$-1"), ("EXISTS a a", ":0")]);
    client.moment.lifetimes = Lifetimes { default: Some(10_000), longest: Some(60_000) };
    client.check(&[
        ("SET a 1", "+OK"),
        ("TTL a", ":10"),
        ("APPEND b 1", ":1"),
        ("TTL b", ":10"),
        ("EXPIRE a 61", "-ERR invalid expire time: this keyspace keeps values for at most 60 s"),
        ("PERSIST a", "-ERR invalid expire time: this keyspace keeps values for at most 60 s"),
    ]);
}

#[test]
fn numbers_and_parts_of_strings_are_changed() {
    Client::new().check(&[
        ("INCR n", ":1"),
        ("DECRBY n 3", ":-2"),
        ("INCRBYFLOAT n 0.1", "$4 -1.9"),
        ("INCR n", "-ERR value is not an integer or out of range"),
        ("INCRBYFLOAT n nan", "-ERR value is not a valid float"),
        ("SET n 9223372036854775807", "+OK"),
        ("INCR n", "-ERR increment or decrement would overflow"),
        ("DECRBY n -9223372036854775808", "-ERR decrement would overflow"),
        ("APPEND s Hello", ":5"),
        ("APPEND s World", ":10"),
        ("SETRANGE s 5 ' you'", ":10"),
        ("GET s", "$10 Hello youd"),
        ("GETRANGE s -4 -1", "$4 youd"),
        ("STRLEN s", ":10"),
        ("SETRANGE none 0 ''", ":0"),
        ("EXISTS none", ":0"),
        ("SETRANGE s -1 a", "-ERR offset is out of range"),
        ("SETRANGE s 1048576 a", "-ERR string exceeds maximum allowed size (1048576 bytes)"),
        ("TYPE s", "+string"),
        ("TYPE none", "+none"),
        ("DEL s n none", ":2"),
    ]);
}

#[test]
fn hashes_have_fields_in_the_order_of_their_creation() {
    Client::new().check(&[
        ("HSET h a 1 b 2", ":2"),
        ("HSET h b 3 c 4", ":1"),
        ("HMSET h c 5", "+OK"),
        ("HSET h a", "-ERR wrong number of arguments for 'hset' command"),
        ("HGETALL h", "*6 $1 a $1 1 $1 b $1 3 $1 c $1 5"),
        ("HMGET h a none", "*2 $1 1 $-1"),
        ("HSETNX h a 9", ":0"),
        ("HINCRBY h a 5", ":6"),
        ("HINCRBYFLOAT h a 0.5", "$3 6.5"),
        ("HINCRBY h a 1", "-ERR hash value is not an integer"),
        ("HDEL h a none", ":1"),
        ("HKEYS h", "*2 $1 b $1 c"),
        ("HVALS h", "*2 $1 3 $1 5"),
        ("TYPE h", "+hash"),
        ("GET h", "-WRONGTYPE Operation against a key holding the wrong kind of value"),
        ("MGET h", "*1 $-1"),
        ("APPEND h x", "-WRONGTYPE Operation against a key holding the wrong kind of value"),
        ("HDEL h b c", ":2"),
        ("EXISTS h", ":0"),
        ("SET s 1", "+OK"),
        ("HGET s a", "-WRONGTYPE Operation against a key holding the wrong kind of value"),
        ("HSET h a 1 b 2 c 3", ":3"),
        ("HGETDEL h FIELDS 3 b none b", "*3 $1 2 $-1 $1 2"),
        ("HGETALL h", "*4 $1 a $1 1 $1 c $1 3"),
        ("HGETDEL h FIELDS 2 a c", "*2 $1 1 $1 3"),
        ("EXISTS h", ":0"),
        ("HGETDEL h b FIELDS 1", "-ERR Mandatory argument FIELDS is missing or not at the right position"),
        ("HGETDEL h FIELDS 2 a", "-ERR The `numfields` parameter must match the number of arguments"),
        ("HGETDEL h FIELDS 0 a", "-ERR Number of fields must be a positive integer"),
    ]);
}

#[test]
fn a_transaction_is_carried_out_as_a_whole_or_not_at_all() {
    Client::new().check(&[
        ("EXEC", "-ERR EXEC without MULTI"),
        ("MULTI", "+OK"),
        ("SET a 1", "+QUEUED"),
        ("PING", "+QUEUED"),
        ("INCR a", "+QUEUED"),
        ("INCR", "-ERR wrong number of arguments for 'incr' command"),
        ("EXEC", "-EXECABORT Transaction discarded because of previous errors."),
        ("GET a", "$-1"),
        ("MULTI", "+OK"),
        ("SET a 1", "+QUEUED"),
        ("PING", "+QUEUED"),
        ("INCR a", "+QUEUED"),
        ("EXEC", "*3 +OK +PONG :2"),
        ("MULTI", "+OK"),
        ("SET a 9", "+QUEUED"),
        ("DISCARD", "+OK"),
        ("GET a", "$1 2"),
    ]);
}

#[test]
fn a_connection_is_named_and_told_who_answers() {
    let mut client = Client::new();
    client.check(&[
        ("CLIENT GETNAME", "$-1"),
        ("CLIENT SETNAME shop", "+OK"),
        ("CLIENT GETNAME", "$4 shop"),
        ("CLIENT SETNAME 'a b'", "-ERR Client names cannot contain spaces, newlines or special characters."),
        ("CLIENT ID", ":7"),
        ("CLIENT TRACKING on", "-ERR unknown subcommand 'TRACKING'. Try CLIENT HELP."),
        ("HELLO 4", "-NOPROTO unsupported protocol version"),
        ("SELECT 15", "+OK"),
        ("SELECT 16", "-ERR DB index is out of range"),
        ("SELECT -1", "-ERR DB index is out of range"),
        ("CONFIG GET max*c*y", "*2 $16 maxmemory-policy $10 noeviction"),
        ("COMMAND GETKEYS MSET a 1 b 2", "*2 $1 a $1 b"),
        ("SENTINEL GET-MASTER-ADDR-BY-NAME shop", "*2 $9 127.0.0.1 $1 0"),
        ("SENTINEL REPLICAS shop", "*0"),
        ("CLUSTER INFO", "-ERR This instance has cluster support disabled"),
        ("ASKING", "-ERR This instance has cluster support disabled"),
    ]);
    assert_eq!(&**client.session.keyspace(), "db15");
    assert!(client.ask("HELLO 3").starts_with("%7 $6 server $5 rondo"));
    assert_eq!(client.ask("GET a"), "_");
    assert!(client.ask("INFO server").contains("redis_version:7.2.0"));
    assert!(!client.ask("INFO").contains("   "), "clients do not trim the names of fields");
    assert!(client.ask("COMMAND DOCS get").contains("Returns a string."));
    assert_eq!((client.ask("RESET"), client.session.protocol()), ("+RESET".to_owned(), Protocol::Resp2));
}

#[test]
fn cluster_clients_are_told_which_node_has_which_slots() {
    let node = |id, port, takes_requests| {
        let address = Some(("10.0.0.1".to_owned(), port));
        ClusterNode { id, address, takes_requests }
    };
    let own = ClusterNode { id: 0xab, address: None, takes_requests: true };
    let nodes = vec![node(1, 6379, true), node(2, 6380, false), own];
    let mut client = Client::new();
    client.node.port = 6381;
    client.node.rules = RedisRules { is_cluster: true, ..RedisRules::default() };
    client.node.cluster = Arc::new(ClusterNodes { me: 0xab, epoch: 4, nodes });
    let [first, second, own] = [1, 2, 0xab].map(|id| format!("{id:040x}"));
    let slots = [(0, 8191, "$8 10.0.0.1 :6379", &first), (8192, 16_383, "$9 127.0.0.1 :6381", &own)];
    let slots = slots.map(|(begin, end, address, name)| format!("*3 :{begin} :{end} *4 {address} $40 {name} *0"));
    client.check(&[
        ("CLUSTER SLOTS", &format!("*2 {}", slots.join(" "))),
        ("CLUSTER MYID", &format!("$40 {own}")),
        ("CLUSTER KEYSLOT {foo}.cart", ":12182"),
        ("CLUSTER KEYSLOT", "-ERR wrong number of arguments for 'cluster|keyslot' command"),
        ("CLUSTER COUNTKEYSINSLOT 16384", "-ERR Invalid slot or number of keys"),
        ("CLUSTER GETKEYSINSLOT 0 -1", "-ERR Invalid slot or number of keys"),
        ("CLUSTER MEET 10.0.0.2 6379", "-ERR unknown subcommand 'MEET'. Try CLUSTER HELP."),
        ("ASKING", "+OK"),
        ("SELECT 3", "+OK"),
        ("CONFIG GET cluster-enabled", "*2 $15 cluster-enabled $3 yes"),
    ]);
    let lines = [
        format!("{first} 10.0.0.1:6379@0 master - 0 0 4 connected 0-8191"),
        format!("{second} 10.0.0.1:6380@0 master,fail - 0 0 4 disconnected"),
        format!("{own} 127.0.0.1:6381@0 myself,master - 0 0 4 connected 8192-16383"),
    ];
    let told = client.ask("CLUSTER NODES");
    assert_eq!(told.split_once(' ').map(|(_, text)| text), Some(lines.join("\n").as_str()));
    assert!(client.ask("CLUSTER INFO").contains("cluster_state:ok cluster_slots_assigned:16384 "));
    assert!(client.ask("CLUSTER SHARDS").starts_with("*2 *4 $5 slots *2 :0 :8191 $5 nodes *1 *14 $2 id $40 "));
    assert!(client.ask("INFO").contains("redis_mode:cluster") && client.ask("INFO").contains("cluster_enabled:1"));
    assert!(client.ask("HELLO 3").contains("$4 mode $7 cluster"));
}

#[test]
fn a_client_that_must_log_in_may_do_nothing_else() {
    let mut client = Client::new();
    let address = ([127, 0, 0, 1], 6379).into();
    client.session = RespSession::new(ClientFacts { id: 1, from: address, to: address, since: 0 }, true);
    for line in ["GET a", "PING", "NONSENSE", "MULTI", "SELECT 1", "COMMAND", "CLIENT ID"] {
        assert_eq!(client.ask(line), "-NOAUTH Authentication required.", "{line}");
    }
    assert!(client.ask("HELLO 3").starts_with("-NOAUTH HELLO"));
    let mut out = Vec::new();
    let (words, node) = ([&b"AUTH"[..], b"shop:secret"].into_iter().collect(), NodeFacts::default());
    let Step::Login(login, None) = client.session.handle(&words, (&client.moment, &node), |_, _| true, &mut out) else {
        panic!()
    };
    assert_eq!((login.user.as_str(), login.password.as_str()), ("shop", "secret"));
    client.session.log_in(None, &node, &mut out);
    assert_eq!((out, client.ask("GET a")), (b"+OK\r\n".to_vec(), "$-1".to_owned()));
}

#[test]
fn fields_of_a_hash_are_scanned_at_once() {
    Client::new().check(&[
        ("HSET h name rondo size 7", ":2"),
        ("HSCAN h 0", "*2 $1 0 *4 $4 name $5 rondo $4 size $1 7"),
        ("HSCAN h 0 MATCH s* COUNT 1", "*2 $1 0 *2 $4 size $1 7"),
        ("HSCAN h 0 MATCH s* NOVALUES", "*2 $1 0 *1 $4 size"),
        ("HSCAN none 0", "*2 $1 0 *0"),
        ("HSCAN h x", "-ERR invalid cursor"),
        ("HSCAN h 0 MATCH", "-ERR syntax error"),
    ]);
}

#[test]
fn clients_of_a_sentinel_subscribe_and_wait() {
    Client::new().check(&[
        ("SUBSCRIBE +switch-master -odown", "*3 $9 subscribe $14 +switch-master :1 *3 $9 subscribe $6 -odown :2"),
        ("PSUBSCRIBE *", "*3 $10 psubscribe $1 * :3"),
        ("PING", "*2 $4 pong $0"),
        ("GET a", "-ERR Can't execute 'get': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"),
        ("UNSUBSCRIBE", "*3 $11 unsubscribe $14 +switch-master :2 *3 $11 unsubscribe $6 -odown :1"),
        ("PUNSUBSCRIBE *", "*3 $12 punsubscribe $1 * :0"),
        ("UNSUBSCRIBE", "*3 $11 unsubscribe $-1 :0"),
        ("PING", "+PONG"),
    ]);
    let mut client = Client::new();
    assert!(client.ask("SUBSCRIBE news").starts_with("-ERR unknown command 'subscribe': rondo has no publish"));
    assert!(
        client
            .ask(&format!("SUBSCRIBE{}", " +a".repeat(65)))
            .starts_with("-ERR too many subscriptions: the limit is 64")
    );
    client.check(&[
        ("MULTI", "+OK"),
        ("SUBSCRIBE +switch-master", "-ERR Command not allowed inside a transaction"),
        ("DISCARD", "+OK"),
    ]);
    assert!(client.ask("HELLO 3").starts_with("%7"));
    client.check(&[("SUBSCRIBE +sdown", ">3 $9 subscribe $6 +sdown :1"), ("GET a", "_")]);
}

#[test]
fn infinity_is_a_number_that_cannot_be_added() {
    Client::new().check(&[
        ("INCRBYFLOAT a +inf", "-ERR increment would produce NaN or Infinity"),
        ("HINCRBYFLOAT h f -Infinity", "-ERR value is NaN or Infinity"),
        ("INCRBYFLOAT a 1e999", "-ERR value is not a valid float"),
        ("INCRBYFLOAT a nan", "-ERR value is not a valid float"),
    ]);
}

#[test]
fn commands_that_a_transaction_cannot_hold_leave_it_open() {
    Client::new().check(&[
        ("MULTI", "+OK"),
        ("SET a 1", "+QUEUED"),
        ("MULTI", "-ERR MULTI calls can not be nested"),
        ("WATCH a", "-ERR WATCH inside MULTI is not allowed"),
        ("EXEC", "*1 +OK"),
        ("MULTI", "+OK"),
        ("NONSENSE", "-ERR unknown command 'NONSENSE', with args beginning with:"),
        ("EXEC", "-EXECABORT Transaction discarded because of previous errors."),
    ]);
}

#[test]
fn a_field_may_be_named_again_and_again_as_long_as_the_reply_fits() {
    let mut client = Client::new();
    client.check(&[("HSET h a 1 b 2 a 3", ":2"), ("HMGET h a c a", "*3 $1 3 $-1 $1 3"), ("HDEL h a a", ":1")]);
    assert_eq!(client.ask(&format!("HSET h a {}", "x".repeat(60_000))), ":1");
    assert!(client.ask(&format!("HMGET h{}", " a".repeat(200))).starts_with("-ERR the reply would be larger"));
}

#[test]
fn a_client_may_have_a_long_name() {
    let name = "checkout-7d9f8b6c5d-x2k4q.production.svc.cluster.local:".repeat(4);
    let mut client = Client::new();
    assert_eq!(client.ask(&format!("CLIENT SETNAME {name}")), "+OK");
    assert!(client.ask("CLIENT GETNAME").ends_with(&name));
}

#[test]
fn a_sentinel_names_its_node_by_all_names_as_long_as_it_takes_writes() {
    let mut client = Client::new();
    client.node.master_names = vec!["mymaster".to_owned(), "shop".to_owned()];
    client.node.advertised = Some(("n1.example".to_owned(), 6380));
    assert_eq!(client.ask("SENTINEL GET-MASTER-ADDR-BY-NAME any"), "*2 $10 n1.example $4 6380");
    let masters = client.ask("SENTINEL MASTERS");
    assert!(masters.contains("name $4 shop $2 ip $10 n1.example") && masters.matches("flags $6 master").count() == 2);
    client.node.state = Arc::new(NodeSnapshot { refuses_writes: true, ..NodeSnapshot::default() });
    assert_eq!(client.ask("SENTINEL GET-MASTER-ADDR-BY-NAME any"), "*-1");
    assert_eq!(client.ask("SENTINEL MASTERS").matches("s_down").count(), 2);
}

#[test]
fn info_lists_each_database_that_exists() {
    let (mut client, mut state) = (Client::new(), NodeSnapshot::default());
    state.databases[3] = DatabaseKeys { keys: 7, expiring: 2 };
    (client.node.databases, client.node.state) = (vec![0, 3], Arc::new(state));
    let info = client.ask("INFO keyspace");
    assert!(info.ends_with("# Keyspace db0:keys=0,expires=0,avg_ttl=0 db3:keys=7,expires=2,avg_ttl=0"), "{info}");
    assert_eq!(["db15", "db16", "db01", "db+1", "db"].map(database_of), [Some(15), None, None, None, None]);
}
