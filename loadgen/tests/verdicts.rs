//! Servers that stall, drop, corrupt and die get the verdict "missed".

use std::io::{Read, Write};
use std::net::TcpListener;
use std::thread;
use std::time::Duration;

use rondo_client::Refusal;
use rondo_fake_server::Behaviour;
use rustix::process::Signal;
use serde_json::json;

use crate::support::{Lab, count, ends};

const OWN: &str = "--timeout 200ms --retry-for 0s";

#[test]
fn every_command_misses_on_a_broken_server() {
    let timed = "--duration 200ms --warmup 0s --slo p99=1m";
    let commands = [
        "load".to_owned(),
        "verify".to_owned(),
        format!("run {timed}"),
        format!("run --rate 50 {timed}"),
        format!("find-peak --rate 1 {timed}"),
        format!("step --rate 50 --factors 1 {timed}"),
    ];
    let check = |behaviour, sender| {
        let lab = Lab::new();
        lab.met("load -k 5");
        lab.server.behave(behaviour);
        for command in &commands {
            lab.expect(&format!("{command} -k 5 {sender} --json a.json"), 1, "verdict: missed");
            assert_eq!(lab.read("a.json")["is_met"], false);
            lab.expect("report a.json", 1, "verdict: missed");
        }
    };
    thread::scope(|scope| {
        for behaviour in [Behaviour::Silent, Behaviour::HangingUp, Behaviour::Damaging] {
            for sender in [OWN, "--timeout 200ms --client"] {
                scope.spawn(move || check(behaviour, sender));
            }
        }
    });
}

#[test]
fn every_command_ends_and_misses_when_the_server_dies() {
    let timed = "--duration 3s --warmup 0s --slo p99=1m --timeout 200ms";
    let commands = [
        (format!("load -k 10000000000 {OWN}"), Some(10_000_000_000)),
        (format!("verify -k 10000000000 {OWN}"), Some(10_000_000_000)),
        (format!("run {timed}"), None),
        (format!("run --client {timed}"), None),
        (format!("run --rate 100 {timed}"), Some(300)),
        (format!("run --client --rate 100 {timed}"), Some(300)),
        (format!("find-peak --rate 100 {timed}"), None),
        (format!("step --rate 100 {timed}"), None),
    ];
    thread::scope(|scope| {
        for (command, due) in commands {
            scope.spawn(move || {
                let lab = Lab::new();
                let process = lab.start_until(&format!("{command} --json a.json"), 2);
                lab.server.stop();
                ends(process, 1, "verdict: missed");
                let result = lab.read("a.json");
                assert!(due.is_none_or(|due| due == count(&result["done"]) + count(&result["failed"])), "{result}");
            });
        }
    });
}

#[test]
fn a_damaged_value_misses_whatever_the_objectives() {
    let lab = Lab::new();
    lab.met("load -k 3");
    lab.server.behave(Behaviour::Corrupting);
    lab.met("load -k 1");
    lab.expect("verify -k 3", 1, "key-000000000000 damaged");
    for verb in ["run", "find-peak", "step"] {
        let flags = "-k 3 --reads 1 --rate 500 --duration 100ms --warmup 0s --timeout 60s --seed 1 --slo errors=100%";
        let text = lab.expect(&format!("{verb} {flags}"), 1, "");
        assert!(text.lines().any(|line| line.starts_with("verdict: missed") && line.contains("damaged")), "{text}");
    }
}

#[test]
fn forgotten_puts_and_deletes_are_found_also_when_the_seed_repeats() {
    for operation in ["put", "delete", "batch-put"] {
        let lab = Lab::new();
        lab.write("w.toml", format!("keys = 1\noperations.{operation} = 1"));
        let run = "run --workload w.toml --rate 100 --duration 50ms --warmup 0s --timeout 60s --seed 1 --record r";
        lab.met(&format!("{run} --reads 0"));
        lab.met("verify --record r");
        lab.server.behave(Behaviour::Forgetting);
        lab.met(run);
        lab.expect("verify --record r", 1, "key-000000000000 stale");
    }
}

#[test]
fn a_rate_is_what_was_achieved_in_the_time_that_it_took() {
    let lab = Lab::new();
    lab.server.behave(Behaviour::Slow(Duration::from_millis(10)));
    // After a stall the server answers many requests at once. The median latency then exceeds the shortest one by only
    // 0.4 of the duration, which must be more than the 100 ms that show a queue.
    let run = "run --rate 500 --duration 500ms --warmup 0s --timeout 60s --slo errors=0%,rate>=101 --json a.json";
    lab.expect(run, 1, "verdict: missed (rate>=101)");
    assert!(lab.read("a.json")["seconds"].as_f64() >= Some(2.5));
    lab.expect("run --slo rate=99%", 2, "needs --rate");
}

#[test]
fn a_slow_last_reply_does_not_lower_the_rate() {
    let lab = Lab::new();
    let run = "run --rate 10 -c 30 --duration 3s --warmup 0s --timeout 60s --slo rate=100%,rate=10 --json a.json";
    let process = lab.start_until(run, 22);
    lab.server.behave(Behaviour::Slow(Duration::from_secs(2)));
    ends(process, 0, "verdict: met");
    assert_eq!(lab.read("a.json")["per_second"], 10.0);
}

#[test]
fn a_rate_that_no_machine_can_send_ends_with_the_rest_unsent() {
    let lab = Lab::new();
    lab.expect(
        &format!("run --rate 1e9 --duration 100ms --warmup 0s {OWN} --slo put.p1=1m --json a.json"),
        1,
        "never sent",
    );
    let result = lab.read("a.json");
    assert_eq!(count(&result["done"]) + count(&result["failed"]), 100_000_000);
    assert!(count(&result["put"]["failed"]).abs_diff(10_000_000) < 500_000, "{result}");
}

#[test]
fn one_bad_window_misses_although_the_whole_run_meets() {
    let lab = Lab::new();
    let run = "run --rate 20 --duration 3s --warmup 0s --timeout 60s --slo errors=0% --slo-window 1s";
    // The first answer takes longer than a window.
    lab.server.behave(Behaviour::Slow(Duration::from_secs(2)));
    let process = lab.start_until(run, 1);
    lab.server.behave(Behaviour::Proper);
    ends(process, 1, "verdict: missed (errors=0% in each 1s)");
}

#[test]
fn a_stall_of_the_machine_is_reported_and_not_excused() {
    /// The length of the injected fault, ten times the objective. A longer one gives the same verdict.
    const STALL: Duration = Duration::from_secs(1);
    let lab = Lab::new();
    let process = lab.start_until("run --rate 100 --duration 3s --warmup 0s --slo p99=100ms --json a.json", 50);
    process.signal(Signal::STOP).expect("it runs");
    thread::sleep(STALL);
    process.signal(Signal::CONT).expect("it runs");
    ends(process, 1, "the host stopped a core");
    let stalls = &lab.read("a.json")["host_stalls"];
    assert!(stalls["explained_p99_micros"].as_f64() > Some(100_000.0), "{stalls}");
}

#[test]
fn errors_keep_the_words_of_the_server_and_a_target_wins_over_the_environment() {
    let lab = Lab::new();
    lab.server.behave(Behaviour::Refusing(Refusal::BadTtl));
    lab.expect("load -k 1", 1, "the TTL exceeds the keyspace's maximum");
    let redis = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = redis.local_addr().expect("an address");
    thread::spawn(move || {
        for mut stream in redis.incoming().flatten() {
            for reply in ["+PONG\r\n", "-OOM no memory is left\r\n", ""] {
                let _ = stream.read(&mut [0; 4096]).and_then(|_| stream.write_all(reply.as_bytes()));
            }
        }
    });
    let load = format!("load -k 1 --retry-for 0s --timeout 60s --target redis://{address}");
    lab.expect(&load, 1, "put busy 1 \"OOM no memory is left\"");
}

#[test]
fn a_regression_fails_the_report() {
    let lab = Lab::new();
    let mut result = lab.met("load -k 10");
    lab.expect("report --baseline met.json met.json", 0, "+0.0%");
    result["put"]["p99_micros"] = json!(result["put"]["p99_micros"].as_f64().expect("a latency") * 1.5);
    lab.write("slow.json", result.to_string());
    lab.expect("report --baseline met.json slow.json", 1, "regression of put p99");
    lab.expect("report --baseline met.json slow.json --tolerance 60%", 0, "+50.0%");
}

#[test]
fn a_baseline_of_another_load_is_refused() {
    let lab = Lab::new();
    let run = "run --duration 100ms --warmup 0s --timeout 60s";
    lab.write("old.json", lab.met(run).to_string());
    for (flags, words) in [
        ("-s 100", "values of 100 B"),
        ("--rate 50", "open loop at 50/s"),
        ("-w all", "--w is"),
        ("--client", "--client is"),
        ("-d 9", "--depth is"),
    ] {
        lab.met(&format!("{run} {flags}"));
        assert!(lab.expect("report met.json --baseline old.json", 2, "the same load").contains(words), "{flags}");
    }
    lab.write("old.json", include_str!("golden/result-0.4.0.json"));
    lab.expect("report met.json --baseline old.json", 2, "the same load");
    let step = "step --rate 50 --factors 1 --duration 100ms --warmup 0s --timeout 60s";
    lab.write("old.json", lab.met(step).to_string());
    lab.met(&format!("{step} --reads 0"));
    lab.expect("report met.json --baseline old.json", 2, "put 100%");
}

#[test]
fn a_command_that_fails_leaves_no_earlier_result() {
    let lab = Lab::new();
    lab.expect("run --json absent/a.json", 2, "absent/a.json");
    assert_eq!(lab.server.requests(), 0);
    lab.met("load -k 1");
    lab.expect("load --keyspace absent --json met.json", 2, "no keyspace");
    lab.expect("report met.json", 2, "the file is empty");
}
