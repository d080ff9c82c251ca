//! `rondo import` and `rondo export` with Redis servers that restart, restrict their users, use TLS or form a cluster.

use std::io::Read;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use rcgen::CertificateParams;

use crate::support::certificates::write_own;
use crate::support::redis::{replies, start_redis, start_redis_with};
use crate::support::shell::Shell;
use crate::support::{TestCluster, eventually};

fn one_node() -> (TestCluster, Shell) {
    let cluster = TestCluster::start(1, 1);
    let shell = Shell::beside(&cluster);
    shell.run("rondo keyspace create db0 --policy lww");
    (cluster, shell)
}

fn ask(server: SocketAddr, lines: &str) -> String {
    String::from_utf8_lossy(&replies(server, lines)).into_owned()
}

fn repeat(server: SocketAddr, count: usize, arguments: &str) {
    ask(server, &format!("EVAL \"for i = 1, {count} do redis.call({arguments}) end\" 0"));
}

/// An unused port on the host of the cluster's first node.
fn free_address(cluster: &TestCluster) -> SocketAddr {
    let listener = TcpListener::bind((cluster.nodes()[0].redis.ip(), 0)).expect("a port");
    listener.local_addr().expect("it is bound")
}

/// Starts a proxy that closes each connection after as many bytes of replies as the returned number allows.
fn start_proxy(server: SocketAddr) -> (SocketAddr, Arc<AtomicU64>) {
    let (listener, allowed) = (TcpListener::bind((server.ip(), 0)).expect("a port"), Arc::new(AtomicU64::new(0)));
    let (address, limit) = (listener.local_addr().expect("it is bound"), Arc::clone(&allowed));
    let relay = |from: &TcpStream, to: &TcpStream, bytes: u64| {
        let [from, mut to] = [from, to].map(|stream| stream.try_clone().expect("a descriptor"));
        std::thread::spawn(move || (std::io::copy(&mut from.take(bytes), &mut to), to.shutdown(Shutdown::Both)));
    };
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let upstream = TcpStream::connect(server).expect("it listens");
            relay(&client, &upstream, u64::MAX);
            relay(&upstream, &client, limit.load(SeqCst));
        }
    });
    (address, allowed)
}

#[test]
#[ignore = "second tier: needs redis-server"]
fn an_import_resumes_only_if_the_redis_server_and_the_keyspace_are_unchanged() {
    let (cluster, mut shell) = one_node();
    let Some((process, redis)) = start_redis(&cluster) else { return };
    repeat(redis, 10_000, "'SET', 'k' .. i, 'v'");
    ask(redis, "SAVE");
    let (proxy, allowed) = start_proxy(redis);
    shell.define("SERVER", format!("redis://{proxy}"));
    let run = |command: &str, bytes: u64, code: i32, words: &str| {
        allowed.store(bytes, SeqCst);
        shell.expect(command, code, words)
    };
    let (import, export) = ("rondo import --from SERVER --resume", "rondo export db0 --to SERVER/1 --resume");
    run(import, 300_000, 3, "--resume");
    drop(process);
    let _process = start_redis(&cluster).expect("it has started before");
    assert!(eventually(|| ask(redis, "DBSIZE").starts_with(":10000")));
    run(import, 300_000, 3, "starting again");
    ask(redis, "SET k1 w");
    run(import, 300_000, 3, "starting again at the beginning: the Redis server has taken writes");
    assert!(!run(import, 300_000, 0, "stored").contains("starting again"));
    shell.expect("rondo export db0 --dry-run", 0, "10,000 keys");

    run(export, 40_000, 3, "--resume");
    ask(redis, "SELECT 1\nFLUSHDB");
    run(export, u64::MAX, 0, "starting again");
    assert!(ask(redis, "SELECT 1\nDBSIZE").contains(":10000"));

    run(import, 300_000, 3, "--resume");
    shell.run("rondo delete $(rondo keys db0 --all | head -1) --keyspace db0");
    run(import, 300_000, 3, "starting again at the beginning: a key was deleted");
}

#[test]
#[ignore = "second tier: needs redis-server"]
fn a_refused_question_is_not_taken_for_a_harmless_answer() {
    let (cluster, mut shell) = one_node();
    let Some((process, redis)) = start_redis(&cluster) else { return };
    // An older server gets a command of that name, which users who only read may not run.
    let lacks_field_ttls = ask(redis, "HPTTL a FIELDS 1 b").contains("unknown command");
    drop(process);
    let flags: &[&str] = if lacks_field_ttls { &["--rename-command", "ZADD", "HPTTL"] } else { &[] };
    let _process = start_redis_with(&cluster, redis, flags);
    ask(redis, "SET text 1\nHSET hash a 1");
    shell.define("IMPORT", format!("rondo import --dry-run --from valkey://reader:secret@{redis}"));
    for (rights, code, words) in [
        ("+@read -hpttl", 2, "key hash: cannot tell whether fields expire"),
        ("+@read -hscan", 2, "key hash: the server replied"),
        ("+@read -pttl", 2, "key text: the server replied"),
        ("+@read -strlen", 2, "key text: the server replied"),
        ("+@read -type", 2, "0 of 2 records"),
        ("+@read -scan", 3, "scan"),
        ("+@read", if lacks_field_ttls { 2 } else { 0 }, "refuses INFO"),
    ] {
        let rights = if lacks_field_ttls { rights.replace(" -hpttl", "") } else { rights.to_owned() };
        assert!(ask(redis, &format!("ACL SETUSER reader reset on >secret ~* {rights}")).starts_with("+OK"));
        shell.expect("IMPORT", code, words);
    }
}

#[test]
#[ignore = "second tier: needs redis-server"]
fn hashes_are_read_in_pipelines() {
    let (cluster, shell) = one_node();
    let Some((_process, redis)) = start_redis(&cluster) else { return };
    repeat(redis, 2000, "'HSET', 'user' .. i, 'name', i");
    repeat(redis, 5000, "'HSET', 'wide', i, i");
    ask(redis, "CONFIG RESETSTAT");
    shell.expect(&format!("rondo import --from redis://{redis} --dry-run"), 0, "2,001 of 2,001");
    let stats = ask(redis, "INFO stats");
    let reads = stats.lines().find_map(|line| line.strip_prefix("total_reads_processed:")?.parse::<u32>().ok());
    assert!(reads.is_some_and(|reads| reads < 300), "{reads:?}");
}

#[test]
#[ignore = "second tier: needs redis-server"]
fn keys_move_over_tls_to_and_from_a_trusted_server() {
    let (cluster, mut shell) = one_node();
    let (plain, tls, directory) = (free_address(&cluster), free_address(&cluster), cluster.directory.path());
    let (_, authority) = write_own(directory, &CertificateParams::new([tls.ip().to_string()]).expect("an address"));
    std::fs::write(directory.join("ca.pem"), authority).expect("written");
    let flags =
        format!("--tls-port {} --tls-cert-file server.pem --tls-key-file server.key --tls-auth-clients no", tls.port());
    let Some(_process) = start_redis_with(&cluster, plain, &flags.split(' ').collect::<Vec<_>>()) else { return };
    ask(plain, "SET name ada");
    shell.define("SERVER", tls);
    shell.expect("rondo import --from rediss://SERVER", 3, "certificate");
    shell.environment.push("SSL_CERT_FILE=ca.pem".to_owned());
    shell.run("rondo import --from rediss://SERVER && rondo export db0 --to valkeys://SERVER/1");
    assert!(ask(plain, "SELECT 1\nGET name").contains("ada"));
}

#[test]
#[ignore = "second tier: needs redis-server"]
fn one_command_imports_all_primaries_of_a_cluster() {
    let (cluster, mut shell) = one_node();
    let mut nodes = Vec::new();
    for slots in ["0 8191", "8192 16383"] {
        let (address, bus) = (free_address(&cluster), free_address(&cluster).port());
        let host = address.ip();
        let flags = format!(
            "--cluster-enabled yes --cluster-port {bus} --cluster-config-file {bus}.conf --cluster-announce-ip {host}"
        );
        let Some(process) = start_redis_with(&cluster, address, &flags.split(' ').collect::<Vec<_>>()) else { return };
        ask(address, &format!("CLUSTER ADDSLOTSRANGE {slots}\nACL SETUSER reader on >secret ~* +@read"));
        nodes.push((address, bus, process));
    }
    let (first, second) = (nodes[0].0, nodes[1].0);
    shell.define("SERVER", first);
    shell.expect("rondo import --from redis://SERVER", 3, "some slots");
    ask(first, &format!("CLUSTER MEET {} {} {}", second.ip(), second.port(), nodes[1].1));
    assert!(eventually(|| [first, second].iter().all(|node| ask(*node, "CLUSTER INFO").contains("cluster_state:ok"))));
    let writes: String = (0..100).map(|key| format!("SET k{key} v\nRPUSH list{key} v\n")).collect();
    [first, second].into_iter().for_each(|node| drop(ask(node, &writes)));

    shell.expect("rondo import --from redis://SERVER", 2, "100 of 200 records");
    assert_eq!(shell.run("wc -l < redis-0.rejected.jsonl"), "100\n");
    shell.expect("rondo import --from redis://reader:secret@SERVER", 3, "--only-node");
    assert!(!shell.expect("rondo import --from redis://SERVER --only-node", 2, "one node").contains("of 200"));
    let id = ask(first, "CLUSTER MYID");
    ask(second, &format!("CLUSTER SETSLOT 9000 MIGRATING {}", id.lines().nth(1).expect("an id")));
    shell.expect("rondo import --from redis://SERVER", 3, "a slot is being moved");
}
