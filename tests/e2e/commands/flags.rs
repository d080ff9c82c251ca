//! Runs the flags of `rondo` that no other test needs.

use std::fs;

use serde_json::{Value, json};

use crate::support::shell::Shell;
use crate::support::{TestCluster, eventually, json_of};

#[test]
fn a_node_is_pinned_to_the_named_core_and_logs_json() {
    let allowed = |status: &str| {
        let list = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
        list.unwrap_or_default().trim().to_owned()
    };
    let own = allowed(&fs::read_to_string("/proc/self/status").expect("the status"));
    let last = own.rsplit([',', '-']).next().expect("a core");
    let mut cluster = TestCluster::lay_out(1, 1);
    cluster.node(0).set("--cores", last);
    cluster.node(0).set("--log-format", "json");
    cluster.found();
    let node = &cluster.nodes()[0];
    let threads = fs::read_dir(format!("/proc/{}/task", node.pid())).expect("it runs").flatten();
    let mut statuses = threads.filter_map(|thread| fs::read_to_string(thread.path().join("status")).ok());
    assert!(statuses.any(|status| allowed(&status) == last), "no thread is pinned to core {last}");
    let is_json = |line: &str| serde_json::from_str::<Value>(line).is_ok_and(|line| line["message"].is_string());
    assert!(eventually(|| node.log().lines().any(is_json)), "a line of JSON is logged");
}

#[test]
fn a_listing_continues_from_its_cursor_and_a_printed_context_replaces_the_value() {
    let cluster = TestCluster::start(1, 2);
    let shell = Shell::beside(&cluster);
    let all: Vec<String> = (0..7).map(|number| format!("k{number}")).collect();
    all.iter().for_each(|key| cluster.put(key, "value"));
    let (mut listed, mut cursor) = (Vec::new(), "0".to_owned());
    for _ in &all {
        let output = cluster.rondo(&["keys", "default", "--count", "3", "--cursor", &cursor]);
        let [keys, hint] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).expect("text"));
        assert!(keys.lines().count() <= 3, "{keys}");
        listed.extend(keys.lines().map(str::to_owned));
        let Some((_, next)) = hint.trim().split_once("--cursor ") else { break };
        cursor = next.to_owned();
    }
    listed.sort();
    assert_eq!(listed, all);

    shell.run("rondo put cart old --keyspace carts");
    let printed = shell.run("rondo get cart --keyspace carts --print-context > /dev/null");
    let context = printed.trim().strip_prefix("context: ").expect("a context");
    shell.run(&format!("rondo put cart new --keyspace carts --context={context}"));
    assert_eq!(shell.run("rondo get cart --keyspace carts").trim(), "new");
}

#[test]
fn a_keyspace_is_created_and_altered_with_a_kind_of_quorum() {
    let cluster = TestCluster::start(1, 1);
    let shell = Shell::beside(&cluster);
    let quorum = || {
        let list = json_of(&cluster.rondo(&["keyspace", "list", "--json"]));
        let mut keyspaces = list["keyspaces"].as_array().expect("a list").iter();
        keyspaces.find(|keyspace| keyspace["name"] == "orders").map(|keyspace| keyspace["quorum"].clone())
    };
    shell.run("rondo keyspace create orders --policy lww --quorum strict");
    assert!(eventually(|| quorum() == Some(json!("strict"))), "it is strict");
    shell.run("rondo keyspace alter orders --quorum sloppy");
    assert!(eventually(|| quorum() == Some(json!("sloppy"))), "it is sloppy");
    shell.expect("rondo keyspace alter orders --quorum lax", 2, "strict");
}

#[test]
fn the_flags_of_an_import_decide_how_a_table_is_read() {
    let cluster = TestCluster::start(1, 1);
    let shell = Shell::beside(&cluster);
    let cases = [
        ("--quotes", "key,value\na,\"x\"\n", "a", "x"),
        ("--no-quotes", "key,value\nb,\"x\"\n", "b", "\"x\""),
        ("--escapes all", "key,value\nc,x\\ty\n", "c", "x\ty"),
        ("--escapes none", "key,value\nd,x\\ty\n", "d", "x\\ty"),
        ("--spaces trim", "key,value\ne, x \n", "e", "x"),
        ("--spaces keep", "key,value\nf, x \n", "f", " x "),
        ("--header-line 2", "key,value\nvalue,key\nx,g\n", "g", "x"),
        ("--row-names --key 1 --value value", "other,value\nh,y,x\n", "h", "x"),
    ];
    for (flags, table, key, value) in cases {
        shell.run(&format!("printf %s '{table}' > {key}.csv && rondo import {key}.csv {flags}"));
        assert_eq!(String::from_utf8_lossy(&cluster.rondo(&["get", key]).stdout), value, "{flags}");
    }
}
