//! The operator's questions to a whole cluster: who, which keys, who did that, and settings that change while it runs.

mod troubles;
mod unsupported;

use std::io::Read;

use rondo_client::{Operation, Options};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::support::account::patient;
use crate::support::http::Http;
use crate::support::shell::Shell;
use crate::support::users::{User, ask, report};
use crate::support::{TestCluster, TestNode, eventually, redis};

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Runs a command until its report has something in which `find` is interested.
#[track_caller]
fn await_report<T>(node: &TestNode, words: &[&str], mut find: impl FnMut(&Value) -> Option<T>) -> T {
    let (mut last, mut found) = (Value::Null, None);
    eventually(|| {
        std::thread::sleep(std::time::Duration::from_millis(if last.is_null() { 0 } else { 200 }));
        last = report(node, words);
        found = find(&last);
        found.is_some()
    });
    found.unwrap_or_else(|| panic!("{words:?}: {last:#}"))
}

#[test]
fn concurrent_http_requests_of_one_user_for_one_key_keep_their_senders() {
    let cluster = TestCluster::start(1, 1);
    let node = &cluster.nodes()[0];
    let web = User::create(&cluster, "web", &["--write", "*"]);
    let mut programs: Vec<Http> = (0..4).map(|_| Http::connect(node.http)).collect();
    let address_of = |http: &Http| http.0.get_ref().local_addr().expect("it is connected").to_string();
    let addresses: Vec<String> = programs.iter().map(address_of).collect();
    // The size of a value tells which program has sent it.
    let named = await_report(node, &["slow"], |report| {
        std::thread::scope(|scope| {
            for (index, http) in programs.iter_mut().enumerate() {
                let web = &web;
                scope.spawn(move || web.http(http, "PUT /v1/kv/default/page", &vec![b'x'; 1000 * index]));
            }
        });
        let named = items(&report["slowest"]).filter(|entry| entry["protocol"] == "rest");
        Some(named.cloned().collect::<Vec<_>>()).filter(|named| 8 <= named.len())
    });
    for entry in named {
        let index = entry["bytes"].as_u64().expect("a number") / 1000;
        assert_eq!(entry["address"], *addresses[index as usize], "{entry}");
    }
}

#[test]
fn any_node_names_the_senders_of_each_protocol_and_shows_keys_only_to_their_readers() {
    let cluster = TestCluster::start(3, 1);
    let [n0, n1, n2] = cluster.nodes() else { panic!("three nodes") };
    let [shop, mail, web] = ["shop", "mail", "web"].map(|name| User::create(&cluster, name, &["--write", "*"]));
    let watcher = User::create(&cluster, "watcher", &["--monitor", "--read", "carts"]);
    let (client, mut http) = (shop.connect(&cluster), Http::connect(n2.http));
    let web_address = http.0.get_ref().local_addr().expect("it is connected").to_string();
    let mut work = || {
        client.put("cart:1", "milk", &patient().keyspace("carts")).expect("it is stored");
        mail.redis(n1, "SET secret-letter hello");
        web.http(&mut http, "PUT /v1/kv/default/secret-page", b"html");
    };
    let senders = await_report(n0, &["slow"], |report| {
        work();
        let of = |user: &str| {
            items(&report["slowest"]).find(|entry| entry["user"] == user && entry["address"].is_string()).cloned()
        };
        Some([of("shop")?, of("mail")?, of("web")?])
    });
    let about = |entry: &Value| json!([entry["protocol"], entry["key"]["keyspace"], entry["key"]["text"]]);
    let expected =
        json!([["binary", "carts", "cart:1"], ["redis", "db0", "secret-letter"], ["rest", "default", "secret-page"]]);
    assert_eq!(json!(senders.each_ref().map(about)), expected);
    assert_eq!(senders[2]["address"], *web_address);

    await_report(n0, &["bigkeys"], |report| report.is_object().then_some(()));
    for route in ["slow", "hotkeys", "bigkeys"] {
        assert!(
            eventually(|| {
                work();
                let seen = watcher
                    .http(&mut Http::connect(n1.admin), &format!("GET /cluster/{route}"), b"")
                    .json()
                    .to_string();
                assert!(!seen.contains("secret") && !seen.contains("c2VjcmV0"), "{seen}");
                seen.contains("cart:1") && seen.contains("\"base64\":null")
            }),
            "{route}"
        );
    }

    let id = await_report(n0, &["clients", "--user", "web"], |report| {
        work();
        assert!(items(&report["users"]).all(|user| user["name"] == "web"), "{report}");
        let open = items(&report["connections"]).find(|open| open["address"] == *web_address && open["bytes"] != 0)?;
        open["id"].as_str().map(str::to_owned)
    });
    ask(n1, &["clients", "close", &id]);
    assert!(matches!(http.0.read(&mut [0]), Ok(0) | Err(_)), "the connection has ended");
    assert!(eventually(|| n1.order(&["clients", "close", &id]).status.code() == Some(3)));
    assert_eq!(n1.order(&["clients", "close", "7"]).status.code(), Some(2));
    let id = await_report(n2, &["clients", "--user", "shop"], |report| {
        Some(report["connections"][0]["id"].as_str()?.to_owned())
    });
    ask(n2, &["clients", "close", &id]);
    await_report(n2, &["clients"], |report| {
        (report.is_object() && items(&report["connections"]).all(|open| open["id"] != *id)).then_some(())
    });
}

#[test]
fn redis_tools_see_the_connections_and_commands_of_the_node() {
    let cluster = TestCluster::start(1, 2);
    let (node, _binary) = (&cluster.nodes()[0], cluster.connect());
    let mut other = std::net::TcpStream::connect(node.redis).expect("it listens");
    std::io::Write::write_all(&mut other, b"CLIENT SETNAME idler\r\nSET k v\r\nGET k\r\nGET k\r\n").expect("it reads");
    let said = |lines| String::from_utf8_lossy(&redis::replies(node.redis, lines)).into_owned();
    let address = other.local_addr().expect("it is connected");
    assert!(eventually(|| said("CLIENT LIST")
        .lines()
        .any(|line| line.contains("name=idler") && line.contains(&format!("addr={address}")))));
    assert!(eventually(|| said("INFO commandstats").contains("cmdstat_get:calls=2,")), "{}", said("INFO commandstats"));
    await_report(node, &["clients"], |report| {
        items(&report["connections"]).any(|open| open["name"] == "idler").then_some(())
    });
}

#[test]
fn a_request_that_waits_for_hung_replicas_is_in_the_slow_log_of_redis_and_the_report_says_who_is_missing() {
    let cluster = TestCluster::start(3, 1);
    let [n0, n1, n2] = cluster.nodes() else { panic!("three nodes") };
    let said = |lines| String::from_utf8_lossy(&redis::replies(n0.redis, lines)).into_owned();
    assert!(eventually(|| {
        [n1, n2].iter().for_each(|node| node.signal(Signal::STOP));
        std::thread::scope(|scope| {
            scope.spawn(|| said("SET patient 1"));
            std::thread::sleep(std::time::Duration::from_millis(200));
            [n1, n2].iter().for_each(|node| node.signal(Signal::CONT));
        });
        said("SLOWLOG GET").contains("patient")
    }));
    n2.signal(Signal::STOP);
    let output = n0.order(&["slow"]);
    n2.signal(Signal::CONT);
    assert!(
        output.status.code() == Some(3) && String::from_utf8_lossy(&output.stderr).contains("n2 is not included"),
        "{output:?}"
    );
}

#[test]
fn hot_large_and_contended_keys_are_found_on_any_node() {
    let cluster = TestCluster::start(3, 2);
    let (client, node) = (cluster.connect(), &cluster.nodes()[2]);
    let small = (0..2000).map(|number| Operation::put(format!("small-{number}"), vec![1; number % 500]));
    assert!(client.batch(small.collect(), &patient()).iter().all(Result::is_ok));
    let all = patient().level(rondo_client::Level::All);
    for (key, bytes) in [("photo", 300_000), ("film", 900_000), ("deleted", 1_000_000)] {
        client.put(key, vec![2; bytes], &all).expect("it is stored");
    }
    client.delete("deleted", &all).expect("it is deleted");
    for value in ["a", "b", "c", "d"] {
        cluster.connect().put("contended", value, &all.clone().keyspace("carts")).expect("it is stored");
    }
    let found = await_report(node, &["bigkeys"], |report| report.is_object().then(|| report.clone()));
    let names = |list: &Value| items(list).take(2).map(|known| known["key"]["text"].clone()).collect::<Vec<_>>();
    assert_eq!(names(&found["by_size"]), ["film", "photo"]);
    assert_eq!(
        (names(&found["by_siblings"]), &found["by_siblings"][0]["siblings"]),
        (vec![json!("contended")], &json!(4))
    );

    await_report(node, &["hotkeys"], |report| {
        drop(client.batch(vec![Operation::get("small-7"); 500], &Options::new()));
        drop(client.batch(vec![Operation::get("photo"); 10], &Options::new()));
        (report["keys"][0]["key"] == "small-7"
            && report["by_bytes"][0]["key"] == "photo"
            && report["nodes"] == json!(["n0", "n1", "n2"]))
        .then_some(())
    });
}

#[test]
fn commands_stay_on_record_at_any_log_level_when_their_node_is_gone() {
    let mut cluster = TestCluster::start_with(3, 1, "log = \"off\"\n");
    let ops = User::create(&cluster, "ops", &["--all-rights"]);
    cluster.node(2).stop();
    let admin = cluster.nodes()[0].admin.to_string();
    for words in [&["keyspace", "create", "ledger"][..], &["keyspace", "drop", "ledger", "--yes"]] {
        let run = || ops.run(env!("CARGO_BIN_EXE_rondo"), &[words, &["--admin", &admin]].concat());
        assert!(eventually(|| run().status.success()), "{:?}", run());
    }
    assert!(eventually(|| cluster.nodes()[0].log().contains("drop-keyspace")));
    cluster.nodes()[0].order(&["cluster", "advise"]);
    let has_drop = |node: &TestNode| String::from_utf8_lossy(&node.order(&["audit"]).stdout).contains("drop-keyspace");
    assert!(eventually(|| has_drop(&cluster.nodes()[1])));
    [0, 1].into_iter().for_each(|index| cluster.node(index).kill());
    [1, 2].into_iter().for_each(|index| cluster.node(index).launch());
    assert!(eventually(|| has_drop(&cluster.nodes()[2])), "the node that was away has it from the other's disk");
    let output = cluster.nodes()[2].order(&["audit", "--json"]);
    assert_eq!(output.status.code(), Some(3), "n0 may know more");
    let record: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let last = &record["commands"][0];
    assert_eq!([&last["command"], &last["user"], &last["node"]], ["cluster drop-keyspace name=ledger", "ops", "n0"]);
    assert!(last["address"].as_str().is_some_and(|address| address.starts_with("127.")), "{last}");
    assert!(record.to_string().contains("users create") && !record.to_string().contains(&ops.password));
}

#[test]
fn a_reload_applies_what_is_safe_names_the_rest_and_refuses_a_broken_file() {
    let cluster = TestCluster::start_with(3, 1, "connections-max = 500\n");
    let [n0, n1, _] = cluster.nodes() else { panic!("three nodes") };
    let file = cluster.directory.path().join("keyspaces.toml");
    let original = std::fs::read_to_string(&file).expect("it is there");
    let write =
        |settings: &str| std::fs::write(&file, original.replace("connections-max = 500\n", settings)).expect("written");
    let may_flush = || redis::replies(n1.redis, "SELECT 5\nFLUSHDB").starts_with(b"+OK\r\n+OK");
    assert!(!may_flush());

    write("connections-max = 900\nredis-flush = true\nlog = \"info,rondo_storage=debug\"\nmemtable-mib = 16\n");
    let nodes = ask(n0, &["config", "reload"])["nodes"].clone();
    assert_eq!(items(&nodes).count(), 3);
    assert_eq!(nodes[1]["changed"], json!(["log = \"info,rondo_storage=debug\"", "redis-flush = true"]));
    assert_eq!(nodes[1]["needs_restart"], json!(["connections-max", "memtable-mib"]));
    assert!(eventually(may_flush));
    assert!(ask(n1, &["log-level"])["levels"].as_str().is_some_and(|levels| levels.contains("rondo_storage=debug")));

    write("redis-flush = maybe\n");
    let refused = n0.order(&["config", "reload"]);
    assert!(
        refused.status.code() == Some(78) && String::from_utf8_lossy(&refused.stdout).contains("n2: not reloaded"),
        "{refused:?}"
    );
    assert!(eventually(may_flush));

    write("connections-max = 400\n");
    n1.signal(Signal::HUP);
    assert!(eventually(|| !may_flush() && n1.log().contains("connections-max = 400")));
    await_report(n0, &["audit"], |record| {
        items(&record["commands"]).any(|one| one["address"] == "SIGHUP" && one["node"] == "n1").then_some(())
    });
}

#[test]
fn sighup_reloads_a_node_that_was_started_under_nohup() {
    let mut cluster = TestCluster::start(1, 1);
    let node = cluster.node(0);
    node.stop();
    node.launch_under(&["nohup"]);
    node.wait_until_ready();
    node.signal(Signal::HUP);
    assert!(eventually(|| node.log().contains("SIGHUP: nothing to reload")), "{}", node.log());
}

#[test]
fn the_advised_node_relieves_a_cluster_without_racks() {
    let mut cluster = TestCluster::lay_out(3, 1);
    (0..3).for_each(|index| cluster.node(index).unset("--rack"));
    cluster.found();
    let advice =
        await_report(&cluster.nodes()[0], &["cluster", "advise"], |advice| advice.is_object().then(|| advice.clone()));
    let fullest = |field: &str| items(&advice["newcomer"]["members"]).filter_map(|member| member[field].as_u64()).max();
    assert!(fullest("kept_vnodes_then") < fullest("kept_vnodes") && items(&advice["trends"]).count() == 3, "{advice}");
}

#[test]
fn the_commands_of_the_manual_run_as_written() {
    let cluster = TestCluster::start(3, 1);
    let (shop, mut shell) = (User::create(&cluster, "shop", &["--write", "*"]), Shell::beside(&cluster));
    let client = shop.connect(&cluster);
    client.put("k", "v", &patient()).expect("it is stored");
    let page = include_str!("../../../docs/diagnose.md");
    let blocks = page.split("```sh\n").skip(1).filter_map(|block| block.split("```").next());
    let commands: Vec<&str> = blocks.flat_map(str::lines).collect();
    assert!(10 < commands.len());
    for command in commands {
        if command.contains("n2/196608") {
            let first = |open: &Value| open["connections"][0]["id"].as_str().map(str::to_owned);
            shell.define("n2/196608", await_report(&cluster.nodes()[0], &["clients", "--user", "shop"], first));
        }
        shell.wait_for(command, 0, "");
    }
}
