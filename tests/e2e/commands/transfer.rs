//! `rondo import` and `rondo export`, with files, pipes and a real Redis.

use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Duration;

use rondo_client::{Operation, Options};
use serde_json::{Value, json};

use crate::support::redis::{replies, start_redis};
use crate::support::shell::Shell;
use crate::support::{TestCluster, eventually};

fn one_node() -> (TestCluster, Shell) {
    let cluster = TestCluster::start(1, 2);
    let shell = Shell::beside(&cluster);
    (cluster, shell)
}

/// The records of an export, sorted.
fn records_of(lines: &str) -> Vec<Value> {
    let records = lines.lines().filter(|line| line.starts_with('{')).map(serde_json::from_str);
    let mut records: Vec<Value> = records.collect::<Result<_, _>>().expect("JSON");
    records.sort_by_key(|record| format!("{}{}", record["key"], record["key_base64"]));
    records
}

fn table(rows: core::ops::Range<usize>) -> String {
    rows.fold("key,value\n".to_owned(), |table, row| table + &format!("k{row},{row:03}\n"))
}

#[test]
fn an_export_is_imported_unchanged_with_siblings_bytes_and_expiry_times() {
    let (cluster, shell) = one_node();
    shell.run("rondo keyspace create from --policy siblings && rondo keyspace create to --policy siblings --ttl 1m");
    let (client, from, hour) = (cluster.connect(), Options::new().keyspace("from"), Duration::from_secs(3600));
    let large = (0..12).map(|key| Operation::put(format!("large{key}"), vec![0xff; 1 << 20]));
    let cart = [("a", Some(hour)), ("b", None), ("b", Some(3 * hour)), ("c", Some(2 * hour))]
        .map(|(it, ttl)| Operation::put("cart", it).ttl(ttl));
    for put in large.chain(cart).chain([Operation::put(&b"\xff\0"[..], ""), Operation::put("gone", "x")]) {
        client.batch(vec![put], &from).remove(0).expect("stored");
    }
    shell.run("rondo delete gone --keyspace from && rondo put cart old --keyspace to");
    shell.expect("rondo export from --to all.jsonl.gz && test ! -e all.jsonl.gz.partial", 0, "14 keys");
    shell.run("rondo import all.jsonl.gz --keyspace to && rondo import all.jsonl.gz --keyspace to");
    let hours_left = |keyspace: &str| {
        let mut records = records_of(&shell.run(&format!("rondo export {keyspace}")));
        let now = std::time::UNIX_EPOCH.elapsed().expect("it is later").as_millis() as f64;
        let cart = records[0]["siblings"].as_array_mut().expect("the cart is first");
        cart.sort_by_key(|sibling| (sibling["value"].to_string(), sibling["expires_at"].as_u64()));
        for at in cart.iter_mut().filter_map(|sibling| sibling.get_mut("expires_at")) {
            *at = json!(((at.as_f64().expect("a time") - now) / 3.6e6).round() as u64);
        }
        records
    };
    let copied = hours_left("to");
    assert_eq!(
        copied[0]["siblings"],
        json!([{ "value": "a", "expires_at": 1 }, { "value": "b" }, { "value": "b", "expires_at": 3 }, { "value": "c", "expires_at": 2 }])
    );
    assert!(copied == hours_left("from"));
    shell.expect("rondo export from --prefix car | rondo import -", 2, "line 1: the record has 4 siblings");
    shell.expect("rondo export from --prefix large --dry-run", 0, "12 keys");
    shell.expect("rondo export nowhere", 3, "there are: carts, default, from, to");
}

#[test]
fn each_row_is_stored_or_set_aside_and_the_last_duplicate_wins() {
    let (cluster, shell) = one_node();
    let rows = format!("{}k7,last\nshort\nk8,early\nk8,\"la\"\"st\"\n{},x\n", table(0..5000), "k".repeat(5000));
    std::fs::write(cluster.directory.path().join("rows.csv"), rows).expect("written");
    shell.expect("rondo import rows.csv --dry-run", 2, "5,003 of 5,005 records would be stored");
    assert_eq!(shell.run("rondo keys default; ls rows.*"), "rows.csv\n");
    let summary = shell.expect("rondo import rows.csv --prefix p: --json", 2, "rondo: line 5003: the row has 1 of");
    let counts = ["read", "stored", "duplicates", "rejected"].map(|count| records_of(&summary)[0][count].clone());
    assert_eq!(counts, [5005, 5003, 3, 2]);
    assert_eq!(shell.run("rondo get p:k7; rondo get p:k8; rondo get p:k9"), "lastla\"st009");
    let rejects = records_of(&shell.run("cat rows.csv.rejected.jsonl; test ! -e rows.csv.progress"));
    assert_eq!((&rejects[0]["row"], &rejects[1]["line"], rejects.len()), (&json!("short"), &json!(5006), 2));
    shell.expect("rondo import rows.csv", 2, "was renamed to rows.csv.rejected.jsonl.1");
    shell.expect("echo a | rondo import - --no-header --key 1 --prefix $(printf %5000s x | tr ' ' x) --rejects rows.csv.rejected.jsonl", 2, "");
    assert_eq!(shell.run("cat rows.csv.rejected.jsonl* | wc -l"), "5\n", "no import overwrites another's rejects");
    shell.expect("rondo import rows.csv --rejects ./rows.csv", 2, "same file as the input");
    for input in ["'[{\"op\":\"get\"}]'", "key,value"] {
        shell.expect(&format!("echo {input} | rondo batch -"), 2, "one object per line");
    }
}

#[test]
fn an_import_that_is_killed_continues_only_with_the_same_input() {
    let (cluster, shell) = one_node();
    let (directory, rows) = (cluster.directory.path(), table(0..30_000));
    let mut import = Command::new(env!("CARGO_BIN_EXE_rondo"));
    import.args(["import", "-", "--addr", &cluster.addresses()[0]]).current_dir(directory).stdin(Stdio::piped());
    let mut import = import.spawn().expect("it starts");
    import.stdin.as_mut().expect("piped").write_all(rows.as_bytes()).expect("it reads");
    assert!(eventually(|| directory.join("stdin.progress").exists()));
    import.kill().and_then(|()| import.wait()).expect("it ends");

    std::fs::write(directory.join("rows"), format!("{rows}k0,again\n")).expect("written");
    std::fs::write(directory.join("other"), rows.replace("k1,", "x1,")).expect("written");
    shell.expect("rondo import - --resume < other", 2, "the input differs");
    shell.expect("sed 's/^k1,0/k10,/' rows | rondo import - --resume", 2, "the input differs");
    shell.expect("rondo import - --resume --prefix p < rows", 2, "other options");
    shell.expect("rondo put k1 later && rondo import - --resume < rows", 0, "1 repeated an earlier key");
    assert_eq!(shell.run("rondo get k0; rondo get k1; rondo keys default --all | grep -c ."), "againlater30000\n");
}

#[test]
fn an_export_that_runs_out_of_space_continues_without_gap_or_repetition() {
    let (cluster, shell) = one_node();
    std::fs::write(cluster.directory.path().join("rows.csv"), table(0..20_000)).expect("written");
    shell.run("rondo import rows.csv");
    shell.expect("trap '' XFSZ; prlimit --fsize=400000 rondo export --to out.jsonl", 70, "--resume");
    shell.run("test ! -e out.jsonl && test -s out.jsonl.progress");
    shell.expect("rondo export --to out.jsonl --resume", 0, "20,000 keys");
    assert_eq!(shell.run("ls out.*"), "out.jsonl\n");
    assert!(records_of(&shell.run("cat out.jsonl")) == records_of(&shell.run("rondo export")));
}

#[test]
fn the_flags_for_formats_expiry_and_levels_take_effect() {
    let (_cluster, shell) = one_node();
    let said = shell.run(
        "printf 'a:\\374\\n' > t; rondo import --from t --no-header --delimiter : --encoding latin1 --ttl 1h --w all",
    );
    assert!(said.contains("the delimiter ':', no header"), "{said}");
    shell.run(r#"echo '[{"k":"b","v":1}]' | rondo import - --format json --key k --value v"#);
    shell.expect("echo k,v | rondo import - --format jsonl --key k", 2, "expected a JSON object");
    shell.expect("rondo import t --only-node", 2, "only to a Redis server");
    let records = records_of(&shell.run("rondo export --keyspace default --prefix 61 --prefix-hex --r all --to -"));
    assert!(records.len() == 1 && records[0]["value"] == "ü" && records[0]["expires_at"].is_u64(), "{records:?}");
    shell.expect("rondo export --dry-run --json", 0, r#""keys":2"#);
}

#[test]
#[ignore = "second tier: reads 135 MiB"]
fn an_overlong_row_is_rejected_within_bounded_memory() {
    let (_cluster, shell) = one_node();
    for (before, after, flags) in [
        (r"key,value\na,", r"\nb,1", ""),
        (r#"{"key":"a","value":""#, r#""}\n{"key":"b","value":"1"}"#, ""),
        (r#"{"k":"a","v":""#, r#""}\n{"k":"b","v":"1"}"#, "--key k --value v"),
    ] {
        let input = format!("printf '{before}'; head -c 45M /dev/zero | tr '\\0' x; printf '{after}'");
        shell.expect(&format!("({input}) | prlimit --data={} rondo import - {flags}", 256 << 20), 2, "1 of 2 records");
    }
}

#[test]
#[ignore = "second tier: needs redis-server"]
fn strings_and_hashes_move_from_a_redis_and_back_with_their_expiry() {
    let (cluster, mut shell) = one_node();
    let Some((_redis, redis)) = start_redis(&cluster) else { return };
    let huge = "EVAL \"for i = 1, 3000 do redis.call('HSET', 'huge', i, string.rep('x', 400)) end\" 0";
    let many = "EVAL \"for i = 1, 2500 do redis.call('SET', 'k' .. i, i) end\" 0";
    let keys = "SET text 007 EX 5000\nSET odd \"\\xffrondo\\x01\\x00\"\nHSET user name ada city \"\"\nEXPIRE user 7000";
    replies(redis, &format!("{keys}\n{huge}\n{many}\nRPUSH queue a\nSETRANGE long 2000000 x\nSELECT 3\nSET other 1"));
    let read = |server, database: u8| {
        let expiry = "EXPIRE text 4800 GT\nEXPIRE text 5200 LT\nEXPIRE user 6800 GT\nEXPIRE user 7200 LT\nTTL odd";
        let values = "GET text\nGET odd\nHGETALL user\nGET k2500\nEXISTS huge long queue";
        replies(server, &format!("SELECT {database}\n{values}\n{expiry}")).escape_ascii().to_string()
    };
    shell.define("SERVER", format!("redis://{redis}"));
    shell.expect("rondo import --from SERVER", 3, "rondo keyspace create db0 --policy register");
    let said =
        shell.expect("rondo keyspace create db0 --policy register && rondo import --from SERVER", 2, "2,503 of 2,506");
    for words in [
        "key queue: the Redis key holds a list",
        "key huge: the value has more than",
        "key long: the value has more",
        "keys in db3",
    ] {
        assert!(said.contains(words), "{said}");
    }
    shell.expect("rondo export db0 --to SERVER/1", 0, "2,503 keys");
    replies(redis, "DEL huge long queue");
    let original = read(redis, 0);
    assert_eq!((&read(cluster.nodes()[0].redis, 0), &read(redis, 1)), (&original, &original));

    replies(redis, "CONFIG SET requirepass secret");
    shell.expect("rondo import --from SERVER --dry-run", 3, "REDISCLI_AUTH");
    shell.expect("REDISCLI_AUTH=secret rondo import --from SERVER --dry-run", 0, "2,503");
    assert!(!shell.expect(&format!("rondo export db0 --to redis://:hidden@{redis}"), 3, "redis://").contains("hidden"));
}
