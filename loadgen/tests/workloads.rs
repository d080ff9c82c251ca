//! Checks the requests that workloads and seeds produce, as the server receives them.

use std::collections::BTreeSet;

use rondo_wire::message::request::DataRequest;

use crate::parts::keys;
use crate::support::{Lab, count};

/// 200 operations.
const BRIEF: &str = "--rate 2000 --duration 100ms --warmup 0s --timeout 60s";

/// The key of each request, and the value of each put from the byte `from` on.
fn sent(lab: &Lab, arguments: &str, from: usize) -> Vec<(String, Option<Vec<u8>>)> {
    let describe = |request: &DataRequest| {
        let value = if let DataRequest::Put { value, .. } = request { Some(value[from..].to_vec()) } else { None };
        (String::from_utf8_lossy(request.key().key()).into_owned(), value)
    };
    lab.server.requests_during(|| lab.met(arguments)).iter().map(describe).collect()
}

#[test]
fn a_seed_repeats_keys_sizes_and_values_and_no_seed_does_not() {
    let lab = Lab::new();
    for command in [&format!("run {BRIEF} --reads 0.5 --arrivals poisson"), "load -k 50 --values json --timeout 60s"] {
        let [first, again, other, fresh, next] = [" --seed 7", " --seed 7", " --seed 8", "", ""]
            .map(|seed| sent(&lab, &format!("{command} -s 24-200{seed}"), 0));
        assert!(first == again && first != other && fresh != next, "{command}");
    }
    let [first, second] = [(); 2].map(|()| sent(&lab, &format!("run {BRIEF} --reads 1"), 0));
    assert!(first != second);
    assert!(second == sent(&lab, &format!("run {BRIEF} --reads 1 --seed {}", lab.read("met.json")["seed"]), 0));
}

#[test]
fn a_record_changes_neither_operations_nor_keys() {
    let lab = Lab::new();
    let run = format!("run {BRIEF} -k 3 --distribution zipfian --reads 0.1 -t 4 -s 30-60 --seed 1");
    let [mut plain, mut recorded] = ["", " --record r"].map(|record| sent(&lab, &format!("{run}{record}"), 24));
    plain.sort();
    recorded.sort();
    assert!(plain == recorded);
    lab.met("verify --record r");
    let result = lab.met(
        "run -k 1 --reads 0 -d 16 -t 2 --duration 500ms --warmup 0s --timeout 60s --keyspace registers --record s",
    );
    assert_eq!([&result["get"]["done"], &result["failed"]], [0, 0]);
    lab.met("verify --record s");
}

#[test]
fn no_trial_repeats_the_gets_or_inserts_of_another() {
    let lab = Lab::new();
    lab.write("w.toml", "keys = 10000000000\noperations = { get = 0.5, insert = 0.5 }");
    for (command, status) in [("step --rate 500 --factors 1,1,1", 0), ("find-peak --rate 100 --slo max=1ns", 1)] {
        let command = format!("{command} --workload w.toml --duration 50ms --warmup 0s --timeout 60s --seed 1");
        let requests = lab.server.requests_during(|| lab.expect(&command, status, ""));
        assert!(20 < requests.len() && keys(&requests).len() == requests.len());
    }
}

#[test]
fn a_record_knows_its_keys() {
    let lab = Lab::new();
    lab.met("load -k 9 --keyspace siblings --prefix ü --ring-share 0.3 --record r");
    assert_eq!(lab.met("verify --record r")["done"], 9);
    lab.expect("verify --record r --prefix key-", 2, "written with --prefix \"ü\"");
    lab.expect("load --record r", 2, "written with --keyspace \"siblings\"");
}

#[test]
fn sizes_and_times_to_live_follow_their_weights() {
    let lab = Lab::new();
    lab.write("w.toml", "keys = 400\nvalue-size = '30@3,500@1'\nttl = '1h@1,none@1'");
    for sender in ["", " --client"] {
        let puts = lab.server.requests_during(|| lab.met(&format!("load --workload w.toml --seed 1{sender}")));
        let small =
            puts.iter().filter(|put| matches!(put, DataRequest::Put { value, .. } if value.len() == 30)).count();
        let ttls = BTreeSet::from_iter(puts.iter().map(|put| put.options().ttl.map(|ttl| ttl.as_secs())));
        assert!(small.abs_diff(300) < 40 && ttls == [None, Some(3600)].into(), "{small} {ttls:?}");
    }
    lab.expect("load --workload w.toml --record r", 2, "expired");
}

#[test]
fn deletes_and_batches_are_sent_counted_and_verified() {
    for (keyspace, kinds) in ["default", "registers"]
        .into_iter()
        .flat_map(|keyspace| [(keyspace, ["get", "put"]), (keyspace, ["batch-get", "batch-put"])])
    {
        let (lab, [get, put]) = (Lab::new(), kinds);
        lab.write(
            "w.toml",
            format!("keys = 500\nbatch-size = 4\n[operations]\n{get} = 0.3\n{put} = 0.3\ndelete = 0.4"),
        );
        let objectives = format!("--slo {get}.errors=0%,{put}.p99=1m,delete.errors=0%");
        let result = lab.met(&format!("run {BRIEF} --workload w.toml --keyspace {keyspace} {objectives} --record r"));
        let batches = count(&result["batch-get"]["done"]) + count(&result["batch-put"]["done"]);
        assert!(200 + 3 * batches <= lab.server.requests());
        assert!(0 < count(&lab.met("verify --record r")["not_found"]));
    }
}

#[test]
fn keys_and_sizes_come_from_a_file_as_a_spreadsheet_saves_it() {
    let lab = Lab::new();
    std::fs::create_dir(lab.path("shop")).expect("a folder");
    let text = "\u{feff}user:ü\t30\r\n007, a\r\n";
    lab.write("shop/keys.txt", Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes)));
    lab.write("shop/w.toml", "keys-file = 'keys.txt'\nvalue-size = 40");
    let sizes = |flags| {
        let puts = sent(&lab, &format!("load --workload shop/w.toml --timeout 60s {flags}"), 0);
        Vec::from_iter(puts.into_iter().map(|(key, value)| format!("{key}={}", value.unwrap_or_default().len())))
    };
    assert_eq!(sizes("-s 50"), ["user:ü=50", "007, a=50"]);
    assert_eq!(sizes("--record r"), ["user:ü=30", "007, a=40"]);
    lab.met("verify --record r --keys-file shop/keys.txt");
    lab.expect("verify --record r", 2, "written with --keys-file");
    lab.write("keys.csv", "a,30\n");
    lab.expect("load --keys-file keys.csv", 2, "a tab must separate");
    lab.write("keys.txt", "a\nb\nTotal\n");
    lab.expect("load --keys-file keys.txt", 2, "line 3, \"Total\", looks like a header or a total");
    assert_eq!(lab.met("load --keys-file keys.txt --literal-keys")["done"], 3);
}

#[test]
fn an_empty_or_misspelt_workload_is_refused() {
    let lab = Lab::new();
    for (text, words) in [
        ("", "no settings"),
        ("\u{feff}# later\r\n", "no settings"),
        ("value_size = 1", "unknown field `value_size`"),
        ("[operations]", "add up to 0"),
    ] {
        lab.write("w.toml", text);
        lab.expect("run --workload w.toml", 2, words);
    }
}

#[test]
fn the_workload_of_the_manual_runs() {
    let lab = Lab::new();
    let manual = include_str!("../../docs/loadgen-workloads.md");
    lab.write("w.toml", manual.split("```").find_map(|block| block.strip_prefix("toml")).expect("an example"));
    lab.met(&format!("run {BRIEF} --workload w.toml --slo errors=0%"));
}
