//! Several generators on one cluster, loads that resume, and samples.

use std::collections::BTreeSet;
use std::time::UNIX_EPOCH;

use rondo_client::Refusal;
use rondo_fake_server::Behaviour;
use rondo_test_common::eventually;
use rondo_wire::message::request::DataRequest;
use serde_json::json;

use crate::support::{Lab, count, ends};

/// Runs three parts at once, each with another number of threads. `#` stands for the number of the part.
fn in_parts(lab: &Lab, command: &str) {
    let start =
        |number| lab.start(&format!("{command} --part #/3 -t # --timeout 60s --json #.json").replace('#', number));
    for process in ["1", "2", "3"].map(start) {
        ends(process, 0, "verdict: met");
    }
}

pub fn keys(requests: &[DataRequest]) -> BTreeSet<&[u8]> {
    requests.iter().map(|request| request.key().key()).collect()
}

const REPORT: &str = "report 1.json 2.json 3.json";

#[test]
fn parts_divide_keys_inserts_and_rate() {
    let lab = Lab::new();
    let loaded = lab.server.requests_during(|| in_parts(&lab, "load -k 100 --record #.log"));
    assert_eq!((loaded.len(), keys(&loaded).len()), (100, 100));
    lab.write("w.toml", "keys = 100\noperations.insert = 1");
    let start = UNIX_EPOCH.elapsed().expect("it is after 1970").as_secs() + 4;
    let run = "run --workload w.toml --rate 180 --duration 499ms --warmup 0s --record #.log";
    let run = format!("{run} --start-at {start} --slo p99=1m --slo-window 1m");
    let inserted = lab.server.requests_during(|| in_parts(&lab, &run));
    assert!(keys(&inserted).len() == 90 && keys(&inserted).is_disjoint(&keys(&loaded)), "{}", inserted.len());
    let merged = lab.met(REPORT);
    assert_eq!((&merged["done"], &merged["timeline"][0]["began_at_unix_seconds"]), (&json!(90), &json!(start as f64)));
    lab.expect(&run, 2, "give all parts a later time");

    let mut late = lab.read("2.json");
    late["mergeable"]["timeline"]["started_at"]["secs"] = json!(start + 60);
    lab.write("2.json", late.to_string());
    lab.expect(REPORT, 2, "2.json began 60.0s after");

    let readings = ["1.json", "3.json"].map(|name| lab.read(name)["mergeable"]["clocks"]["fake-0"].clone());
    let [one, other] =
        readings.map(|reading| ["least", "most"].map(|bound| reading[bound].as_i64().expect("a reading")));
    assert!(one[0] <= other[1] && other[0] <= one[1], "parts on one machine agree: {one:?}, {other:?}");
    // The second part has a wrong clock. It began 8 s after the others, with them, or after most of their run.
    for (behind, own_start, status, words) in
        [(8000, start, 2, "synchronise the clocks"), (-8000, start + 8, 0, "met"), (300, start, 2, "300.0ms after")]
    {
        for (name, millis, start) in [("1.json", 0, start), ("2.json", behind, own_start), ("3.json", 0, start)] {
            let mut part = lab.read(name);
            part["mergeable"]["timeline"]["started_at"]["secs"] = json!(start);
            part["mergeable"]["clocks"]["fake-0"] = json!({ "least": millis, "most": millis });
            lab.write(name, part.to_string());
        }
        lab.expect(REPORT, status, words);
    }

    in_parts(&lab, "verify --record #.log");
    assert_eq!(lab.met(REPORT)["done"], 190);
    lab.expect("verify --record 1.log --part 2/3", 2, "written with --part \"1/3\"");
}

#[test]
fn parts_give_the_hottest_key_its_share_with_and_without_a_record() {
    let lab = Lab::new();
    let run = "run -k 1000 -s 24 --distribution hot-set:0.001:0.6 --reads 0.5 --rate 1200 --duration 1s --warmup 0s";
    for flags in ["--seed 1", "--seed 2 --record #.log", "--seed 3 --keyspace registers"] {
        let requests = lab.server.requests_during(|| in_parts(&lab, &format!("{run} {flags}")));
        let writes = Vec::from_iter(requests.iter().filter(|request| !matches!(request, DataRequest::Get { .. })));
        let hottest = writes.iter().filter(|write| write.key().key() == b"key-000000000000").count();
        let found = [requests.len(), writes.len(), hottest];
        assert!(found[0].abs_diff(1200) < 9 && found[1].abs_diff(600) < 60 && hottest.abs_diff(360) < 60, "{found:?}");
    }
    in_parts(&lab, "verify --record #.log");
    let has_hottest = |name| std::fs::read_to_string(lab.path(name)).expect("a record").contains("\nA 0 ");
    assert_eq!(["1.log", "2.log", "3.log"].map(has_hottest), [false, false, true], "a recorded key has one writer");
}

#[test]
fn a_rate_counts_only_while_all_parts_run() {
    let lab = Lab::new();
    let mut part = lab.met("run --rate 40 --duration 1s --warmup 0s --timeout 60s --slo rate=1% --part 1/2");
    part["mergeable"]["setup"]["objectives"] = json!(["rate=90%"]);
    part["mergeable"]["took"] = json!({ "secs": 1, "nanos": 0 });
    lab.write("1.json", part.to_string());
    part["mergeable"]["part"] = json!("2/2");
    for (behind, status, words) in [(0, 0, "met (100.000%)"), (250, 1, "NOT MET (80.000%)")] {
        let most = lab.read("1.json")["mergeable"]["clocks"]["fake-0"]["most"].as_i64().expect("a reading");
        part["mergeable"]["clocks"]["fake-0"] = json!({ "least": most + behind, "most": most + behind });
        lab.write("2.json", part.to_string());
        lab.expect("report 1.json 2.json", status, words);
    }
}

#[test]
fn a_report_needs_each_part_of_the_same_command_once() {
    let lab = Lab::new();
    in_parts(&lab, "load -k 2");
    assert_eq!(lab.met(REPORT)["done"], 2);
    lab.expect("report 1.json 3.json", 2, "missing: 2/3");
    lab.expect("report 1.json 3.json 1.json", 2, "both part 1/3");
    for (flags, words) in [("-k 3", "load: 3 keys"), ("-k 2 --prefix b", "--prefix is"), ("-k 2 -w all", "--w is")] {
        lab.write("1.json", lab.met(&format!("load {flags} --part 1/3")).to_string());
        assert!(lab.expect(REPORT, 2, "do not belong together").contains(words));
    }
    lab.server.behave(Behaviour::Refusing(Refusal::BadQuorum));
    lab.expect("load -k 2 --part 1/3 --json 1.json", 1, "");
    lab.expect(REPORT, 1, "1 key was not written");
    lab.expect("find-peak --slo p99=1s --part 1/3", 2, "use `run`");
}

#[test]
fn a_load_resumes_after_a_kill_and_after_a_failure_without_a_gap() {
    let lab = Lab::new();
    let load = "load -k 6000 -s 24 --part 1/2 --resume progress --timeout 60s";
    let slow = Behaviour::Slow(std::time::Duration::from_millis(10));
    lab.server.behave(slow);
    let mut killed = lab.start_until(&format!("{load} -t 2"), 1);
    assert!(eventually(|| lab.read("progress")["written"] != 0));
    killed.kill();
    let failing = lab.start_until(&format!("{load} -t 3"), 100);
    lab.server.behave(Behaviour::Refusing(Refusal::BadQuorum));
    ends(failing, 1, " not written");
    lab.server.behave(Behaviour::Proper);
    let left = 3000 - count(&lab.read("progress")["written"]);
    assert_eq!(lab.met(load)["done"], left);
    assert_eq!(lab.met(load)["done"], 0);
    assert_eq!(lab.met("verify -k 6000 --part 1/2")["done"], 3000);
    lab.expect(&format!("{load} --prefix other"), 2, "--prefix is");
    lab.expect(&load.replace("1/2", "2/2"), 2, "--part is");
    lab.expect("load --resume met.json", 2, "not the progress of a load");
}

#[test]
fn a_sample_is_drawn_from_all_keys_or_from_a_record() {
    let lab = Lab::new();
    lab.met("load -k 200 --record r");
    assert_eq!(lab.met("verify -k 200 --sample 10%")["done"], 20);
    let read = lab.server.requests_during(|| in_parts(&lab, "verify --record r --sample 50"));
    assert_eq!(keys(&read).len(), 50);
    lab.expect("verify -k 400 --sample 10", 1, "5 wrong");
    lab.expect("verify -k 10000000000 --sample 10 --seed 1", 1, "10 wrong");
}

#[test]
fn the_arguments_of_the_kubernetes_job_run_a_part() {
    let job = include_str!("../../packaging/kubernetes-loadgen.yaml");
    let flags = job.lines().filter_map(|line| line.trim().strip_prefix("- --")).map(|flag| format!(" --{flag}"));
    let load = format!("load{}", String::from_iter(flags)).replace("$(INDEX)", "0").replace("/results/", "");
    let lab = Lab::new();
    lab.expect(&load.replace("=1000000", "=8"), 0, "part 4/4");
    assert!(lab.read("load-0.json")["done"] == 2 && job.contains("completions: 4\n  parallelism: 4\n"));
}
