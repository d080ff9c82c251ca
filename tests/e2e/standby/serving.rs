//! The data that a standby copies, its reads and refusals, and its progress through faults.

use std::io::Write;
use std::process::{Command, Stdio};

use rondo_client::Options;
use rondo_protocol::limits::{FEED_OVERLAP, FEED_SAMPLE_INTERVAL};
use serde_json::json;

use super::{await_copy, shell_of};
use crate::support::account::{Account, Load, patient};
use crate::support::browser::Browser;
use crate::support::dev::read_until;
use crate::support::grpc::Grpc;
use crate::support::grpc::messages::{GetReply, GetRequest, PutRequest};
use crate::support::http::Http;
use crate::support::redis::{Program, replies};
use crate::support::{REGISTERS, TestCluster, eventually, free_ports, metric};

#[test]
fn everything_arrives_and_is_served_over_all_protocols_and_writes_are_refused() {
    let (primary, standby) = (TestCluster::start_with(3, 1, REGISTERS), TestCluster::start(1, 2));
    let (shell, node) = (shell_of(&primary, &standby), &standby.nodes()[0]);
    shell.run(
        "rondo put plain old && rondo put gone x && rondo keyspace create brief && rondo put k v --keyspace brief",
    );
    shell.expect("rondo standby follow @A --hold 1h --addr @B", 0, "This cluster is a standby of");
    shell.run("rondo put plain new && rondo delete gone && rondo put mortal x --ttl 1h");
    shell.run("rondo put cart milk --keyspace carts && rondo put cart bread --keyspace carts");
    shell.run("rondo add visits 7 --keyspace registers && rondo keyspace drop brief --yes");
    assert_eq!(replies(primary.nodes()[0].redis, "HSET hash field value"), b":1\r\n+OK\r\n");
    await_copy(&shell);
    shell.wait_for("rondo standby verify --addr @B", 0, "The clusters agree");

    shell.expect("rondo get plain --addr @B", 0, "new");
    shell.expect("rondo get gone --addr @B", 1, "");
    shell.expect("rondo get cart --keyspace carts --addr @B", 0, "sibling 2 of 2");
    shell.expect("rondo get visits --keyspace registers --addr @B", 0, "7");
    shell.expect("rondo get k --keyspace brief --addr @B", 3, "no keyspace");
    let expiry =
        |cluster: &TestCluster| cluster.connect().get("mortal", &Options::new()).expect("it is read").expires_at;
    assert!(expiry(&primary).is_some() && expiry(&primary) == expiry(&standby));

    let names_primary = format!("send them to the primary at {}", primary.nodes()[0].client);
    for write in ["put plain x", "delete plain", "add visits 1 --keyspace registers"] {
        shell.expect(&format!("rondo {write} --addr @B"), 3, &names_primary);
    }
    shell.expect("rondo keyspace create own --addr @B", 3, "make the change there");
    let redis = String::from_utf8(replies(node.redis, "HGET hash field\nSET a b")).expect("text");
    assert!(redis.starts_with("$5\r\nvalue\r\n-READONLY") && redis.contains(&names_primary), "{redis}");
    let roles = || replies(node.redis, "ROLE\nINFO replication\nHELLO\nSENTINEL MASTER mymaster");
    let master = format!("\n{}\r", primary.nodes()[0].redis.ip());
    let is_replica =
        |said: &str| ["\nslave\r", "role:slave", "\nreplica\r", &master].iter().all(|word| said.contains(word));
    assert!(eventually(|| is_replica(&String::from_utf8_lossy(&roles()))), "{}", roles().escape_ascii());
    let mut http = Http::connect(node.http);
    assert_eq!(http.ask("GET /v1/kv/default/plain", "", b"").body, b"new");
    assert_eq!(http.ask("PUT /v1/kv/default/plain", "", b"x").problem(), (409, "standby".into(), "no".into()));
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime").block_on(async {
        let grpc = Grpc::connect(node.http).await;
        let got: GetReply =
            grpc.call("Get", &GetRequest { key: "plain".into(), ..GetRequest::default() }).await.reply();
        assert_eq!(got.values, ["new"]);
        let put = grpc.call("Put", &PutRequest { key: "plain".into(), ..PutRequest::default() }).await.status;
        assert!(put.code() == tonic::Code::FailedPrecondition && put.message().contains(&names_primary), "{put:?}");
    });

    shell.wait_for("rondo status", 0, "The standby at");
    shell.wait_for("rondo status --addr @B", 0, "It has every write");
    for admin in [primary.nodes()[1].admin, node.admin] {
        assert!(eventually(|| 0.0 < metric(admin, "rondo_standby_as_of_timestamp_seconds")));
    }
}

#[test]
#[ignore = "second tier: needs Chromium"]
fn the_pages_of_both_sites_say_how_far_the_standby_is() {
    let Some(browser) = Browser::start() else { return };
    let (primary, standby) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    shell_of(&primary, &standby).run("rondo standby follow @A --addr @B");
    for cluster in [&primary, &standby] {
        browser.open(&format!("http://{}/", cluster.nodes()[0].admin));
        browser.wait_for("document.getElementById('site').textContent.includes('has every write')");
        assert_eq!(browser.console(), [""; 0]);
    }
}

#[test]
#[ignore = "second tier: a long tour"]
fn a_standby_goes_on_through_moves_and_kills_and_copies_only_what_it_has_missed() {
    let (mut primary, mut standby) = (TestCluster::three_of_five(), TestCluster::three_of_five());
    let shell = shell_of(&primary, &standby);
    let (resting, busy) = (Account::open("resting", 3000, 100), Account::open("busy", 300, 100));
    resting.write_all(&primary.connect(), &patient());
    // A cursor goes back by its overlap from the last write, and then to a sample that an earlier write has caused.
    for pause in [2 * FEED_SAMPLE_INTERVAL, FEED_OVERLAP + 2 * FEED_SAMPLE_INTERVAL] {
        std::thread::sleep(pause);
        busy.write_all(&primary.connect(), &patient());
    }
    shell.run("rondo standby follow @A --addr @B");
    await_copy(&shell);

    (0..3).for_each(|index| standby.node(index).kill());
    busy.write_all(&primary.connect(), &patient());
    (0..3).for_each(|index| standby.node(index).launch());
    shell.wait_for("rondo standby verify --addr @B", 0, "deleted ones: 3,300.");
    // The counter of sent objects would include those that the comparison has read.
    let copied = || -> f64 {
        standby.nodes()[..3].iter().map(|node| metric(node.admin, "rondo_standby_objects_copied_total")).sum()
    };
    assert!(eventually(|| 300.0 <= copied()) && copied() < 1000.0, "it has copied {} objects", copied());

    let load = Load::start(&busy, || primary.connect(), &patient());
    for (cluster, site) in [(&mut primary, "@A"), (&mut standby, "@B")] {
        cluster.node(3).launch();
        shell.wait_for(&format!("rondo status --addr {site}"), 0, "No keys are stored on n3");
        shell.run(&format!("rondo cluster add --yes --addr {site}"));
        shell.wait_for(&format!("rondo cluster status --addr {site}"), 0, "");
        cluster.node(1).kill();
        cluster.node(1).lose_disk();
        load.wait_for_more(200);
        cluster.node(1).launch();
        shell.wait_for(&format!("rondo status --addr {site}"), 0, "All is well");
    }
    shell.expect("rondo standby verify --addr @B", 0, "The clusters agree");
    load.finish();
    shell.expect("rondo standby switch --addr @B", 0, "has every write");
    [resting, busy].iter().for_each(|account| account.check_all(&standby.connect(), &patient()));
}

#[test]
fn a_difference_is_found_and_named() {
    let (mut primary, standby) = (TestCluster::start(3, 1), TestCluster::start(1, 1));
    let shell = shell_of(&primary, &standby);
    let operations = (0..2000).map(|number| json!({ "op": "put", "key": format!("k{number}"), "value": "v" }));
    assert_eq!(primary.batch(operations).len(), 2000);
    shell.run("rondo standby follow @A --addr @B");
    await_copy(&shell);
    shell.expect("rondo standby verify --addr @B", 0, "deleted ones: 2,000.");

    // The only replica with a write loses it after the standby has copied it.
    (1..3).for_each(|index| primary.node(index).kill());
    shell.wait_for("rondo put lonely x --w one", 0, "");
    shell.wait_for("rondo get lonely --addr @B", 0, "x");
    primary.node(0).kill();
    primary.node(0).lose_disk();
    (0..3).for_each(|index| primary.node(index).launch());
    shell.wait_for("rondo standby verify --addr @B", 6, "the primary lacks a write of lonely in default");
}

#[test]
fn the_development_clusters_switch_as_their_welcome_says() {
    let (directory, port) = (tempfile::TempDir::new().expect("a directory"), free_ports());
    // The second cluster listens 200 ports higher, where no other test does.
    let port = port + 5;
    let mut dev = Command::new(env!("CARGO_BIN_EXE_rondo"));
    dev.args(["dev", "--standby", "--nodes", "1", "--base-port", &port.to_string()]).current_dir(directory.path());
    let mut dev = Program::start(dev.stdin(Stdio::null()).stdout(Stdio::piped())).expect("it starts");
    let welcome = read_until(&mut std::io::BufReader::new(dev.0.stdout.take().expect("it is piped")), "Ctrl-C");
    let (_, script) = welcome.split_once("In another terminal:").unwrap_or_else(|| panic!("{welcome}"));
    let mut shell = Command::new("sh")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("sh starts");
    let script = script.split("Try ").next().unwrap_or_default();
    shell.stdin.take().expect("it is piped").write_all(script.as_bytes()).expect("it reads");
    let output = shell.wait_with_output().expect("it ends");
    let [said, errors] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    assert!(output.status.success() && said.contains("hello") && said.contains("is its standby"), "{said}{errors}");
    assert!(errors.contains("takes no writes"), "{errors}");
}
