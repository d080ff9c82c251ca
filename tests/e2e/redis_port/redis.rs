//! Redis clients against real nodes: `redis-cli`, redis-py, and a comparison with a real Redis.

use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::process::{Command, Output, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::support::python::python_with;
use crate::support::redis::{IN_ORDER, Program, replies, start_redis};
use crate::support::{TestCluster, eventually, http, http_get, skip};

/// The commands sent to both Redis and rondo. Their replies must be the same bytes.
const DIALOGUE: &str = concat!(include_str!("programs/dialogue.txt"), include_str!("programs/dialogue_scripts.txt"));

fn redis_cli(node: SocketAddr, arguments: &[&str], input: &str) -> Option<Output> {
    let (host, port) = (node.ip().to_string(), node.port().to_string());
    let mut command = Command::new("redis-cli");
    command.args(["-h", &host, "-p", &port]).args(arguments);
    let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let Ok(mut child) = child else {
        skip("Redis clients: there is no redis-cli");
        return None;
    };
    child.stdin.take().expect("it is piped").write_all(input.as_bytes()).expect("it reads");
    Some(child.wait_with_output().expect("it ends"))
}

#[test]
#[ignore = "second tier: needs Redis"]
fn a_redis_gives_the_same_replies() {
    let cluster = TestCluster::start_with(1, 2, IN_ORDER);
    let node = cluster.nodes()[0].redis;
    let Some((_redis, server)) = start_redis(&cluster) else { return };
    let lines: Vec<&str> = DIALOGUE.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    for line in &lines {
        let [ours, theirs] = [node, server].map(|server| String::from_utf8_lossy(&replies(server, line)).into_owned());
        assert_eq!(ours, theirs, "{line}");
    }
    let all = format!("DEL a b n s f h\n{}", lines.join("\n"));
    let [ours, theirs] = [node, server].map(|server| String::from_utf8_lossy(&replies(server, &all)).into_owned());
    assert_eq!(ours, theirs, "sent together");
}

#[test]
#[ignore = "second tier: needs Redis"]
fn redis_cli_reads_and_writes_what_the_other_protocols_see() {
    let cluster = TestCluster::start(3, 1);
    let redis = |node: usize, arguments: &[&str], input: &str| {
        let output = redis_cli(cluster.nodes()[node].redis, arguments, input)?;
        assert!(output.status.success(), "{output:?}");
        Some(String::from_utf8(output.stdout).expect("text"))
    };
    let Some(said) = redis(0, &["set", "greeting", "hello"], "") else { return };
    assert_eq!(said, "OK\n");
    assert_eq!(redis(1, &["get", "greeting"], ""), Some("hello\n".to_owned()));
    let output = cluster.rondo(&["get", "greeting", "--keyspace", "db0"]);
    assert_eq!(String::from_utf8_lossy(&output.stdout).trim_end(), "hello");
    let many: String = (0..200).map(|number| format!("set key{number} {number}\n")).collect();
    let said = redis(2, &[], &format!("{many}get key199\nselect 1\nget key199\n")).expect("it is there");
    assert!(said.ends_with("OK\n199\nOK\n\n"), "{}", &said[said.len() - 50..]);
    assert_eq!(redis(0, &["info", "server"], "").map(|info| info.contains("rondo_version:")), Some(true));
}

#[test]
fn counters_and_locks_hold_whichever_node_is_asked() {
    const EACH: usize = 50;
    let cluster = TestCluster::start(3, 1);
    let addresses: Vec<SocketAddr> = cluster.nodes().iter().map(|node| node.redis).collect();
    let clients: Vec<_> = (0..6)
        .map(|client| {
            let node = addresses[client % 3];
            let lines = "INCR visits\n".repeat(EACH) + &format!("SETNX lock {client}\n");
            thread::spawn(move || String::from_utf8(replies(node, &lines)).expect("text"))
        })
        .collect();
    let said: Vec<String> = clients.into_iter().map(|client| client.join().expect("it is answered")).collect();
    let (mut counts, mut unknown, mut locks) = (Vec::new(), 0, 0);
    for replies in &said {
        let replies: Vec<&str> = replies.lines().collect();
        assert_eq!(replies.len(), EACH + 2, "{replies:?}");
        for reply in &replies[..EACH] {
            // On a machine that is busy with other tests, replicas may answer too late.
            match reply.strip_prefix(':').and_then(|count| count.parse::<usize>().ok()) {
                Some(count) => counts.push(count),
                None if reply.starts_with("-UNKNOWN") => unknown += 1,
                None => assert!(reply.starts_with("-TRYAGAIN") || reply.starts_with("-NOREPLICAS"), "{reply}"),
            }
        }
        locks += usize::from(replies[EACH] == ":1");
    }
    let acknowledged = counts.len();
    counts.sort_unstable();
    counts.dedup();
    assert_eq!(counts.len(), acknowledged, "no number is given twice");
    let last = counts.last().copied().unwrap_or_default();
    assert!(last <= acknowledged + unknown, "{last} of {acknowledged} and {unknown}: {said:?}");
    assert!(said.len() * EACH <= 2 * acknowledged, "fewer than half of the increments are acknowledged: {said:?}");
    assert!(locks <= 1, "one client holds the lock");
}

#[test]
fn a_flush_empties_the_database_on_all_nodes_and_nothing_that_is_written_afterwards() {
    let cluster = TestCluster::start_with(3, 1, "redis-flush = true\n");
    let ask = |node: usize, lines: &str| {
        String::from_utf8(replies(cluster.nodes()[node].redis, lines)).expect("text").replace("\r\n", " ")
    };
    // The writes of one pipeline run at the same time, and each has 5 s. That is too short for 1,024 changes of registers
    // on unoptimised nodes that share their cores.
    const AT_ONCE: usize = 50;
    for first in (0..1500).step_by(AT_ONCE) {
        let sets: Vec<String> = (first..first + AT_ONCE).map(|number| format!("SET key{number} 1")).collect();
        assert_eq!(ask(0, &sets.join("\n")), "+OK ".repeat(AT_ONCE + 1));
    }
    assert_eq!(ask(0, "DBSIZE"), ":1500 +OK ");
    assert_eq!(ask(1, "FLUSHDB\nSET key7 2"), "+OK +OK +OK ");
    assert_eq!(ask(2, "DBSIZE\nGET key7\nGET key8"), ":1 $1 2 $-1 +OK ");
    assert_eq!(ask(2, "SELECT 1\nSET a 1\nFLUSHALL\nDBSIZE\nSELECT 0\nDBSIZE"), "+OK +OK +OK :0 +OK :0 +OK ");
}

#[test]
#[ignore = "second tier: needs redis-py"]
fn redis_py_works() {
    let Some(mut python) = python_with("redis") else { return };
    let cluster = TestCluster::start(1, 1);
    let node = cluster.nodes()[0].redis;
    let output = python
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/redis_port/programs/program.py"))
        .args([node.ip().to_string(), node.port().to_string()])
        .output()
        .expect("python starts");
    assert!(
        output.status.success(),
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
}

#[test]
#[ignore = "second tier: needs redis-py"]
fn a_client_that_asked_a_sentinel_goes_on_within_a_second_when_its_node_is_killed() {
    let Some(mut python) = python_with("redis") else { return };
    let mut cluster = TestCluster::start(3, 1);
    python.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/redis_port/programs/sentinel.py"));
    python.args(cluster.nodes().iter().map(|node| node.redis.to_string())).stdout(Stdio::piped());
    let mut program = Program(python.spawn().expect("python starts"));
    let mut lines = BufReader::new(program.0.stdout.take().expect("it is piped")).lines().map_while(Result::ok);
    let mut next = || {
        let line = lines.next().expect("it goes on");
        let (port, count) = line.split_once(' ').expect("two numbers");
        (port.parse::<u16>().expect("a port"), count.parse::<u64>().expect("a count"))
    };
    let (first, _) = next();
    let index = cluster.nodes().iter().position(|node| node.redis.port() == first).expect("one of them");
    cluster.node(index).kill();
    let killed = Instant::now();
    let mut before = 0;
    let (_, after) = loop {
        let answer = next();
        if answer.0 != first {
            break answer;
        }
        before = answer.1;
    };
    assert!(killed.elapsed() < Duration::from_secs(1), "{:?}", killed.elapsed());
    assert!(before < after, "{after} follows {before}");
}

#[test]
#[ignore = "second tier: needs Redis"]
fn a_closed_cluster_takes_logins_and_serves_each_user_by_the_rights_given() {
    let cluster = TestCluster::start(1, 1);
    let node = &cluster.nodes()[0];
    let order = |order: serde_json::Value| {
        let (status, body) =
            http(node.admin, "POST /admin/users", "content-type: application/json\r\n", &order.to_string())
                .expect("it answers");
        assert_eq!(status, 200, "{body}");
        serde_json::from_str::<serde_json::Value>(&body).expect("JSON")["password"]
            .as_str()
            .unwrap_or_default()
            .to_owned()
    };
    let ca = http_get(node.admin, "/admin/ca");
    let reader = order(json!({ "do": "create", "name": "reader", "read": ["db0"] }));
    let shop = order(json!({ "do": "create", "name": "shop", "write": ["db0"] }));
    let ca =
        ca.filter(|(status, _)| *status == 200).or_else(|| http_get(node.admin, "/admin/ca")).expect("it is public").1;
    order(json!({ "do": "remove", "name": "anonymous", "yes": true }));
    let file = cluster.directory.path().join("ca.pem");
    std::fs::write(&file, ca).expect("written");
    let ask = |login: &[&str], words: &[&str]| {
        let output = redis_cli(node.redis, &[login, words].concat(), "")?;
        Some(String::from_utf8_lossy(&output.stdout).trim_end().to_owned())
    };
    let Some(said) = ask(&[], &["get", "a"]) else { return };
    assert_eq!(said, "NOAUTH Authentication required.");
    let tls =
        ["--tls", "--cacert", file.to_str().expect("text"), "--no-auth-warning", "--user", "shop", "--pass", &shop];
    assert_eq!(ask(&tls, &["set", "a", "1"]).as_deref(), Some("OK"));
    let reader = ["--no-auth-warning", "--user", "reader", "--pass", &reader];
    assert_eq!(ask(&reader, &["get", "a"]).as_deref(), Some("1"));
    assert!(ask(&reader, &["set", "a", "2"]).is_some_and(|said| said.starts_with("NOPERM")));
    assert!(
        ask(&reader, &["-n", "3", "get", "a"]).is_some_and(|said| said.starts_with("NOPERM")),
        "it creates no database"
    );
}

fn ask(node: SocketAddr, lines: &str) -> String {
    String::from_utf8(replies(node, lines)).expect("text").replace("\r\n", " ")
}

#[test]
fn writes_that_are_not_atomic_do_nothing_until_a_reload_allows_them() {
    let cluster = TestCluster::start(1, 2);
    let node = &cluster.nodes()[0];
    let writes = "MSET a 1 b 2\nRENAME a c\nMULTI\nINCR b\nINCR c\nEXEC\nMGET a b c";
    let said = ask(node.redis, writes);
    assert!(said.matches("redis-multi").count() == 3 && said.ends_with("*3 $-1 $-1 $-1 +OK "), "{said}");
    let file = cluster.directory.path().join("keyspaces.toml");
    let settings = std::fs::read_to_string(&file).expect("it exists");
    std::fs::write(&file, format!("{IN_ORDER}{settings}")).expect("written");
    assert!(node.order(&["config", "reload"]).status.success());
    assert!(eventually(|| ask(node.redis, writes).ends_with("*3 $-1 $1 3 $1 2 +OK ")));
}

#[test]
fn one_of_the_renames_at_three_nodes_gets_the_value_and_the_others_keep_theirs() {
    let cluster = TestCluster::start_with(3, 1, IN_ORDER);
    let said =
        |node: usize, lines: &str| String::from_utf8_lossy(&replies(cluster.nodes()[node].redis, lines)).into_owned();
    for round in 0..20 {
        let targets = if round % 2 == 0 { ["a", "b", "c"] } else { ["a"; 3] };
        assert!(!said(0, "SET job new\nSET a old\nSET b old\nSET c old").contains('-'));
        let answers = std::thread::scope(|scope| {
            let rename = |node: usize| scope.spawn(move || said(node, &format!("RENAME job {}", targets[node])));
            [0, 1, 2].map(rename).map(|thread| thread.join().expect("it ends"))
        });
        let winners: Vec<usize> = (0..3).filter(|node| !answers[*node].starts_with("-ERR no such key")).collect();
        assert!(winners.len() == 1 && answers[winners[0]].starts_with("+OK"), "{answers:?}");
        let values =
            ["a", "b", "c"].map(|key| if key == targets[winners[0]] { "$3\r\nnew\r\n" } else { "$3\r\nold\r\n" });
        assert_eq!(said(1, "MGET job a b c"), format!("*4\r\n$-1\r\n{}+OK\r\n", values.concat()), "{answers:?}");
    }
}

#[test]
fn a_renamed_session_keeps_its_fields_and_its_own_expiry() {
    let cluster = TestCluster::start_with(1, 2, IN_ORDER);
    let words = |lines| ask(cluster.nodes()[0].redis, lines).split_whitespace().collect::<Vec<_>>().join(" ");
    let login = "HSET old user ada\nEXPIREAT old 4102444800\nRENAME old new\nEXISTS old\nHGET new user\nEXPIRETIME new";
    assert_eq!(words(login), ":1 :1 +OK :0 $3 ada :4102444800 +OK");
    let back = "RENAMENX new old\nSET plain 1\nRENAME plain old\nTTL old\nRENAME plain old";
    assert_eq!(words(back), ":1 +OK +OK :-1 -ERR no such key +OK");
}

#[test]
fn a_node_is_the_master_of_all_configured_names_until_it_lacks_a_majority() {
    let mut cluster = TestCluster::start_with(3, 1, "redis-master-names = [\"shop\", \"carts\"]\n");
    let node = cluster.nodes()[0].redis;
    assert!(
        eventually(|| ask(node, "SENTINEL MASTERS").matches("flags $6 master").count() == 3),
        "and of the cluster's name"
    );
    assert!(ask(node, "SENTINEL MASTERS").contains("name $5 carts"));
    (1..3).for_each(|index| cluster.node(index).kill());
    assert!(eventually(|| ask(node, "SENTINEL MASTERS").matches("s_down").count() == 3));
    assert_eq!(ask(node, "SENTINEL GET-MASTER-ADDR-BY-NAME shop"), "*-1 +OK ");
}

#[test]
fn info_tells_of_keys_memory_clients_and_commands() {
    let cluster = TestCluster::start(1, 2);
    let node = cluster.nodes()[0].redis;
    assert_eq!(ask(node, "SET a 1\nSET b 1\nSET c 1 EX 1000"), "+OK +OK +OK +OK ");
    assert!(ask(node, "INFO keyspace").contains("db0:keys="));
    let number =
        |info: &str, field: &str| info.split(' ').find_map(|line| line.strip_prefix(field)?.parse::<u64>().ok());
    assert!(eventually(|| {
        let info = ask(node, "INFO");
        Some(1 << 20) < number(&info, "used_memory:")
            && Some(5) < number(&info, "total_commands_processed:")
            && Some(1) < number(&info, "total_connections_received:")
            && info.contains("db0:keys=3,expires=1,")
    }));
}

#[test]
fn a_database_that_is_created_by_hand_says_what_it_refuses() {
    let cluster = TestCluster::start(1, 1);
    for (words, is_said) in [(&["db1"][..], true), (&["db2", "--policy", "register"], false), (&["pages"], false)] {
        let output = cluster.nodes()[0].order(&[&["keyspace", "create"], words].concat());
        assert!(output.status.success(), "{output:?}");
        assert_eq!(String::from_utf8_lossy(&output.stdout).contains("such as INCR"), is_said, "{output:?}");
    }
}

#[test]
fn a_transaction_is_finished_when_its_client_goes_behind_exec() {
    let cluster = TestCluster::start_with(1, 2, IN_ORDER);
    let node = cluster.nodes()[0].redis;
    let commands: String = (0..20).map(|number| format!("SET k{number} 1\r\nGET k{number}\r\n")).collect();
    let mut stream = std::net::TcpStream::connect(node).expect("it listens");
    stream.write_all(format!("MULTI\r\n{commands}EXEC\r\n").as_bytes()).expect("it reads");
    drop(stream);
    assert!(eventually(|| ask(node, "DBSIZE") == ":20 +OK "));
}

#[test]
fn a_client_that_writes_a_long_pipeline_before_it_reads_gets_a_reply_to_each_command() {
    let cluster = TestCluster::start(1, 1);
    let pair = format!("ECHO {}\r\nINCR n\r\n", "x".repeat(50_000));
    let mut stream = std::net::TcpStream::connect(cluster.nodes()[0].redis).expect("it listens");
    stream.set_write_timeout(Some(crate::support::SOON)).expect("a socket");
    stream.write_all(pair.repeat(1000).as_bytes()).expect("the node goes on reading");
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    let replies: Vec<String> = lines.filter(|line| !line.starts_with('x')).take(2000).collect();
    let counted = replies.iter().filter(|reply| reply.starts_with(':')).count();
    assert_eq!(replies.len(), 2000);
    assert_eq!(ask(cluster.nodes()[0].redis, "INCR n"), format!(":{} +OK ", counted + 1));
}
