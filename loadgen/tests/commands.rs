//! Runs the binary against fake servers in this process: loading, measuring, and detecting lost writes.

use std::io::Write;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Stdio};

use rondo_client::{Options, Refusal, blocking};
use rondo_fake_server::{Behaviour, FakeServer};
use rondo_test_common::skip;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::support::{check, command, json, loadgen};

#[test]
fn what_was_loaded_is_found_and_what_is_gone_is_named() {
    let servers = FakeServer::start_cluster(3, 2);
    let loaded = json(&servers[0], "load --keys 2000 --threads 2 --value-size 100", 0);
    assert_eq!((&loaded["put"]["done"], &loaded["failed"]), (&Value::from(2000), &Value::from(0)));
    check(&servers[0], "verify --keys 2000", 0);
    let client = blocking::Client::connect(&[servers[0].address()]).expect("a server answers");
    client.delete("key-000000000007", &Options::new()).expect("deleted");
    client.put("key-000000000008", "a text that is long enough for a stamp", &Options::new()).expect("stored");
    let mut damaged = client.get("key-000000000009", &Options::new()).expect("an answer").values[0].to_vec();
    damaged[50] ^= 1;
    client.put("key-000000000009", damaged, &Options::new()).expect("stored");
    let text = check(&servers[0], "verify --keys 2000", 1);
    for wrong in ["7 missing", "8 overwritten", "9 damaged"] {
        assert!(text.contains(&format!("wrong: key-00000000000{wrong}")), "{text}");
    }
}

#[test]
fn a_record_knows_what_was_acknowledged_over_several_runs() {
    let servers = FakeServer::start_cluster(2, 1);
    for keyspace in ["default", "registers"] {
        let folder = tempfile::tempdir().expect("a folder");
        let record = folder.path().join("record");
        let record = format!("--keyspace {keyspace} --record {}", record.to_str().expect("a plain path"));
        check(&servers[0], &format!("load --keys 500 --value-size 64 {record}"), 0);
        let run = format!("run --keys 500 --value-size 64 --reads 0.2 --depth 8 --duration 300ms --warmup 0s {record}");
        check(&servers[0], &run, 0);
        check(&servers[0], &format!("verify {record}"), 0);
        let client = blocking::Client::connect(&[servers[0].address()]).expect("a server answers");
        client.delete("key-000000000007", &Options::new().keyspace(keyspace)).expect("deleted");
        let text = check(&servers[0], &format!("verify {record}"), 1);
        assert!(text.contains("wrong: key-000000000007 missing"), "{text}");
    }
}

#[test]
fn runs_that_share_keys_do_not_take_each_other_for_damage() {
    let servers = FakeServer::start_cluster(2, 1);
    let folder = tempfile::tempdir().expect("a folder");
    let record = |run: usize| format!("--record {}", folder.path().join(run.to_string()).display());
    let run = "run --keys 20 --value-size 64 --reads 0 --depth 8 --duration 500ms --warmup 0s";
    std::thread::scope(|scope| {
        let runs = [0, 1].map(|number| {
            let (server, arguments) = (&servers[0], format!("{run} {}", record(number)));
            scope.spawn(move || check(server, &arguments, 0))
        });
        for run in runs {
            run.join().expect("the run ends");
        }
    });
    for number in [0, 1] {
        let output = loadgen(&servers[0], &format!("verify {}", record(number)));
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let wrong: Vec<&str> = text.lines().filter(|line| line.starts_with("wrong: ")).collect();
        assert!(wrong.iter().all(|line| line.ends_with("overwritten")), "{text}");
    }
}

#[test]
fn an_interrupted_run_tells_what_it_has_measured() {
    for (signal, verb) in [
        (Signal::INT, "run --duration 10m"),
        (Signal::INT, "run --duration 10m --client"),
        (Signal::TERM, "load --keys 100000000"),
    ] {
        let server = FakeServer::start();
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("result.json");
        let mut command = command(verb);
        command.args(["--addr", &server.address(), "--quiet", "--json"]).arg(&path);
        let child = command.stdout(Stdio::piped()).spawn().expect("the binary runs");
        while server.requests() < 1000 {
            std::thread::yield_now();
        }
        let pid = rustix::process::Pid::from_child(&child);
        rustix::process::kill_process(pid, signal).expect("it runs");
        let output = child.wait_with_output().expect("it ends");
        assert_eq!(output.status.signal(), Some(signal.as_raw()), "the calling shell sees the signal");
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(text.contains("interrupted after"), "{text}");
        let result: Value = serde_json::from_slice(&std::fs::read(&path).expect("a result")).expect("JSON");
        assert_eq!((&result["is_interrupted"], &result["failed"]), (&Value::from(true), &Value::from(0)), "{result}");
    }
}

#[test]
fn a_run_on_an_empty_store_says_that_it_measures_misses() {
    let server = FakeServer::start();
    let run = "run --duration 300ms --warmup 0s --rate 1000 --reads 1";
    let output = loadgen(&server, run);
    let [text, terminal] = [&output.stdout, &output.stderr].map(|stream| String::from_utf8_lossy(stream).into_owned());
    for said in [&text, &terminal] {
        assert!(said.contains("measures misses") && said.contains("rondo-loadgen load"), "{said}");
    }
    check(&server, "load --keys 100", 0);
    assert!(!check(&server, &format!("{run} --keys 100"), 0).contains("misses"));
}

#[test]
fn an_open_loop_keeps_its_rate_and_objectives_decide_the_exit_status() {
    let servers = [FakeServer::start()];
    let run = "run --keys 100 --rate 500 --duration 1s --warmup 0s --value-size 32";
    let met = json(&servers[0], &format!("{run} --slo p99=10s --slo errors=0%"), 0);
    assert_eq!(met["done"].as_u64(), Some(500), "{met}");
    assert_eq!(met["unsent"].as_u64(), Some(0), "{met}");
    let own = &met["load_generator"];
    assert!(own["cpu_micros"].as_u64() > Some(0) && own["lag_p99_micros"].as_f64() > Some(0.0), "{met}");
    assert!(own["was_the_limit"].is_null() || own["was_the_limit"].is_string(), "{met}");
    let missed = json(&servers[0], &format!("{run} --slo max=1ns"), 1);
    assert_eq!(missed["objectives"][0]["is_met"], Value::from(false));
}

#[test]
fn errors_are_counted_by_kind_and_end_nothing() {
    let servers = [FakeServer::start()];
    servers[0].behave(Behaviour::Refusing(Refusal::BadQuorum));
    let run = "run --keys 10 --rate 200 --duration 500ms --warmup 0s --slo errors=50%";
    let result = json(&servers[0], run, 1);
    let kinds: Vec<&str> =
        result["failures"].as_array().expect("a list").iter().flat_map(|f| f["failure"].as_str()).collect();
    assert!(kinds.iter().all(|kind| *kind == "bad_quorum") && !kinds.is_empty(), "{result}");
    assert_eq!(result["failed"].as_u64(), Some(100));
}

#[test]
fn an_answer_that_is_damaged_on_its_way_is_no_damaged_value() {
    let server = FakeServer::start();
    check(&server, "load --keys 10", 0);
    std::thread::scope(|scope| {
        let run = "run --keys 10 --reads 1 --duration 1s --warmup 0s --retry-for 10s --slo errors=0%";
        let running = scope.spawn(|| json(&server, run, 0));
        let wait_for_more = |more: u64| {
            let asked = server.requests();
            while server.requests() < asked + more {
                std::thread::yield_now();
            }
        };
        wait_for_more(50);
        server.behave(Behaviour::Damaging);
        wait_for_more(2);
        server.behave(Behaviour::Proper);
        let result = running.join().expect("the run ends");
        assert!(result["connections_lost"].as_u64() > Some(0), "{result}");
    });
}

#[test]
fn a_node_that_dies_fails_no_request() {
    let servers = FakeServer::start_cluster(3, 1);
    std::thread::scope(|scope| {
        let run = "run --keys 1000 --depth 4 --connections 6 --reads 0.5 --duration 1s --warmup 0s --slo errors=0%";
        let running = scope.spawn(|| json(&servers[0], run, 0));
        while servers[2].requests() < 50 {
            std::thread::yield_now();
        }
        servers[2].stop();
        let result = running.join().expect("the run ends");
        assert!(result["connections_lost"].as_u64() > Some(0), "{result}");
    });
}

#[test]
fn the_client_library_loads_runs_and_verifies() {
    let servers = FakeServer::start_cluster(3, 2);
    for (keyspace, workload) in [("siblings", "ycsb-f"), ("registers", "ycsb-a")] {
        let folder = tempfile::tempdir().expect("a folder");
        let record = folder.path().join("record");
        let common = format!("--client --timeout 60s --keyspace {keyspace} --keys 200 --record {}", record.display());
        assert_eq!(json(&servers[0], &format!("load {common} --threads 2"), 0)["put"]["done"], 200);
        let run = format!("run {common} --workload {workload} --rate 400 --duration 500ms --warmup 0s --slo errors=0%");
        let result = json(&servers[0], &run, 0);
        assert_eq!((&result["done"], &result["not_found"]), (&Value::from(200), &Value::from(0)), "{result}");
        assert!(result["through_client"] == true && result["timeline"][0]["connections"] != 0, "{result}");
        check(&servers[0], &format!("verify {common}"), 0);
        let client = blocking::Client::connect(&[servers[0].address()]).expect("a server answers");
        let options = Options::new().keyspace(keyspace);
        let found = client.get("key-000000000007", &options).expect("an answer");
        client.delete("key-000000000007", &options.context(found.context)).expect("deleted");
        assert!(check(&servers[0], &format!("verify {common}"), 1).contains("key-000000000007 missing"));
    }
}

#[test]
fn puts_that_fail_for_a_program_fail_with_the_client_and_are_named_as_repeated_without_it() {
    let servers = FakeServer::start_cluster(3, 1);
    servers[2].behave(Behaviour::Unsure);
    let load = "load --keys 300 --value-size 32 --timeout 60s";
    let seen = json(&servers[0], &format!("{load} --client"), 1);
    assert_eq!((&seen["failures"][0]["failure"], &seen["repeated"]), (&json!("unknown"), &json!([])), "{seen}");
    assert!(seen["worst_second"]["put"]["failed"].as_u64() > Some(0), "{seen}");
    let hidden = json(&servers[0], load, 0);
    assert_eq!(hidden["repeated"], json!([{ "kind": "put", "after": "unknown", "count": hidden["retries"] }]));
    assert!(check(&servers[0], load, 0).contains(" x put after unknown"));
    servers[2].behave(Behaviour::Proper);
    assert!(check(&servers[0], load, 0).contains("repeated: nothing"));
}

#[test]
fn gets_go_to_the_rack_of_the_load_generator() {
    let servers = FakeServer::start_cluster(3, 1);
    servers[0].set_replicas(3);
    let requests = || servers.iter().map(FakeServer::requests).collect::<Vec<_>>();
    check(&servers[0], "load --keys 60 --value-size 32 --timeout 60s --rack rack-1", 0);
    let loaded = requests();
    assert!(!loaded.contains(&0), "puts go to all racks: {loaded:?}");
    check(&servers[0], "verify --keys 60 --timeout 60s --rack rack-1", 0);
    assert_eq!(requests(), [loaded[0], loaded[1] + 60, loaded[2]]);
    // The library passes over a late replica, so on a busy machine a run may use other racks too. Without the option,
    // a rack gets about a third of the gets.
    let gets_in_rack = |_| {
        let before = servers[2].requests();
        check(&servers[2], "verify --client --depth 1 --keys 12 --timeout 60s --rack rack-2", 0);
        servers[2].requests() - before
    };
    let runs: Vec<_> = (0..40).map(gets_in_rack).collect();
    let whole = runs.iter().filter(|gets| 12 <= **gets).count();
    println!("gets in the rack, of 12 in each run: {runs:?}");
    assert!(runs.len() <= 2 * whole, "fewer than half of the runs stay in the rack");
    let refused = loadgen(&servers[0], "verify --rack rack-3");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("the cluster has rack-0, rack-1, rack-2"));
}

#[test]
fn the_retries_of_the_client_library_are_counted() {
    let servers = FakeServer::start_cluster(3, 1);
    servers[2].behave(Behaviour::Refusing(Refusal::DiskFull));
    let result = json(&servers[0], "load --client --keys 300 --value-size 32 --timeout 60s", 0);
    assert!(result["retries"].as_u64() > Some(0) && result["repeated"] == json!([]), "{result}");
}

#[test]
fn the_timeline_has_every_operation_and_wall_clock_times() {
    let server = FakeServer::start();
    let now = || std::time::UNIX_EPOCH.elapsed().expect("it is after 1970").as_secs_f64();
    let began = now();
    let output = loadgen(&server, "run --rate 200 --threads 2 --duration 1200ms --warmup 0s --timeout 60s --json -");
    let result: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let seconds = result["timeline"].as_array().expect("a list");
    assert_eq!(seconds.iter().filter_map(|second| second["done"].as_u64()).sum::<u64>(), 240, "{result}");
    let times: Vec<f64> = seconds.iter().filter_map(|second| second["began_at_unix_seconds"].as_f64()).collect();
    assert!(2 <= times.len() && [&[began - 0.001], &times[..], &[now()]].concat().is_sorted(), "{result}");
    assert!(seconds.contains(&result["worst_second"]), "{result}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("worst second: from "));
}

/// A custom workload with a few inserts and updates.
const NEWS: &str = "keys = 50
distribution = \"latest\"
value-size = \"24-100\"
[operations]
get = 0.5
insert = 0.2
modify = 0.3
";

#[test]
fn a_workload_file_says_what_is_asked_and_a_change_replaces_what_it_has_read() {
    // Each shard gets a connection, and changes that overlap on two connections rightly leave siblings.
    let servers = FakeServer::start_cluster(1, 1);
    let folder = tempfile::tempdir().expect("a folder");
    let [workload, record] = ["news.toml", "record"].map(|name| folder.path().join(name).display().to_string());
    std::fs::write(&workload, NEWS).expect("written");
    check(&servers[0], &format!("load --keyspace siblings --workload {workload} --record {record}"), 0);
    let run = format!("run --keyspace siblings --workload {workload} --record {record}");
    let result =
        json(&servers[0], &format!("{run} --duration 300ms --warmup 0s --slo modify.p99=10s --slo errors=0%"), 0);
    for kind in ["get", "put", "modify"] {
        assert!(result[kind]["done"].as_u64() > Some(0), "{kind}: {result}");
    }
    check(&servers[0], &format!("verify --keyspace siblings --record {record}"), 0);
    let client = blocking::Client::connect(&[servers[0].address()]).expect("a server answers");
    let changed = client.get("key-000000000049", &Options::new().keyspace("siblings")).expect("an answer");
    assert_eq!(changed.values.len(), 1, "a write with the context of its read leaves no sibling");

    let servers = FakeServer::start_cluster(2, 2);
    let record = folder.path().join("concurrent").display().to_string();
    check(&servers[0], &format!("load --keyspace siblings --workload {workload} --record {record}"), 0);
    let run = format!("run --keyspace siblings --workload {workload} --record {record}");
    check(&servers[0], &format!("{run} --threads 2 --depth 8 --duration 300ms --warmup 0s --slo errors=0%"), 0);
    check(&servers[0], &format!("verify --record {record}"), 0);
}

#[test]
fn the_peak_is_the_highest_rate_that_holds_and_none_if_none_does() {
    let servers = [FakeServer::start()];
    let find = "find-peak --keys 100 --value-size 32 --rate 400 --duration 50ms --warmup 0s --slo errors=0%";
    let found = json(&servers[0], find, 0);
    let trials = found["trials"].as_array().expect("a list");
    let held = trials.iter().filter(|trial| trial["is_held"] == true).filter_map(|trial| trial["rate"].as_f64());
    assert_eq!(found["peak_per_second"].as_f64(), held.reduce(f64::max), "{found}");
    servers[0].behave(Behaviour::Refusing(Refusal::BadQuorum));
    assert!(json(&servers[0], find, 1)["peak_per_second"].is_null());
    check(&servers[0], "find-peak --rate 100", 2);
}

#[test]
fn what_is_not_answered_in_time_is_no_goodput() {
    let servers = [FakeServer::start()];
    let step =
        "step --keys 100 --value-size 32 --rate 200 --factors 0.5,2 --duration 500ms --warmup 0s --timeout 300ms";
    let result = json(&servers[0], step, 0);
    let good = |result: &Value| [0, 1].map(|step| result["steps"][step]["good_per_second"].clone());
    assert_eq!(result["steps"][1]["offered_per_second"], 400.0);
    assert!(good(&result)[1].as_f64() > Some(0.0), "{result}");
    servers[0].behave(Behaviour::Silent);
    assert_eq!(good(&json(&servers[0], step, 1)), [0.0, 0.0]);
}

#[test]
fn steps_are_multiples_of_a_peak_that_was_found() {
    let server = FakeServer::start();
    let step = "step --keys 100 --value-size 32 --factors 0.5 --duration 50ms --warmup 0s --timeout 300ms";
    let result = json(&server, step, 0);
    let peak = result["peak_per_second"].as_f64().expect("a peak");
    let trials = result["trials"].as_array().expect("a list").clone();
    let rates = |is_held: bool| {
        trials.iter().filter(move |trial| trial["is_held"] == is_held).filter_map(|trial| trial["rate"].as_f64())
    };
    assert_eq!(rates(true).reduce(f64::max), Some(peak), "{result}");
    assert!(rates(false).any(|rate| rate > peak), "a higher rate was tried and missed: {result}");
    server.behave(Behaviour::Silent);
    assert!(json(&server, "step --duration 50ms --warmup 0s --timeout 50ms", 1)["peak_per_second"].is_null());
}

struct Redis(std::process::Child);

impl Drop for Redis {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
#[ignore = "second tier: needs Redis"]
fn a_redis_is_asked_in_the_same_way() {
    let port =
        std::net::TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr()).expect("a port").port();
    let mut redis = Command::new("redis-server");
    redis.args(["--save", "", "--bind", "127.0.0.1", "--port", &port.to_string()]).stdout(Stdio::null());
    let Ok(redis) = redis.spawn() else { return skip("the load on a Redis: there is no redis-server") };
    let _redis = Redis(redis);
    let target = format!("--target=redis://127.0.0.1:{port}");
    let run = |arguments: &str| command(arguments).args([&target, "--quiet"]).output().expect("the binary runs");
    let began = std::time::Instant::now();
    while run("load --keys 500 --threads 2").status.code() != Some(0) {
        assert!(began.elapsed().as_secs() < 60, "the Redis does not come up");
    }
    let asked = run("run --keys 500 --workload ycsb-f --depth 8 --duration 300ms --warmup 0s --slo errors=0% --json -");
    let result: Value = serde_json::from_slice(&asked.stdout).expect("JSON");
    assert_eq!((asked.status.code(), &result["not_found"]), (Some(0), &Value::from(0)), "{result}");
    assert_eq!(run("verify --keys 500").status.code(), Some(0));
    let part: Value = serde_json::from_slice(&run("verify --keys 500 --part 1/2 --json -").stdout).expect("JSON");
    assert!(part["mergeable"]["clocks"]["redis"].is_object(), "{part}");
    assert_eq!(run("load --keys 1 --ttl 1ms").status.code(), Some(0));
    assert!(rondo_test_common::eventually(|| run("verify --keys 1").status.code() == Some(1)), "the key expires");
}

#[test]
fn a_target_that_speaks_something_else_is_named_with_what_to_do() {
    let run = |target: &str, address: &str| {
        let output = command("run").arg(target).output().expect("the binary runs");
        let complaint = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.code() == Some(2) && complaint.contains(address), "{complaint}");
        complaint
    };
    let rondo = FakeServer::start();
    assert!(run(&format!("--target=redis://{}", rondo.address()), &rondo.address()).contains("is a Redis server"));
    let other = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = other.local_addr().expect("an address").to_string();
    std::thread::spawn(move || {
        for mut stream in other.incoming().flatten() {
            let _ = stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n");
        }
    });
    assert!(run(&format!("--addr={address}"), &address).contains("7600"));
}

#[test]
fn a_closed_cluster_is_asked_as_the_user_of_the_environment() {
    let server = FakeServer::start_closed("shop", "secret");
    let folder = tempfile::tempdir().expect("a folder");
    let ca_file = folder.path().join("ca.pem");
    std::fs::write(&ca_file, server.ca_file()).expect("written");
    let run = |arguments: &str, password: &str| {
        let mut command = command(arguments);
        command.args(["--addr", &server.address(), "--quiet"]).env("RONDO_CACERT", &ca_file);
        let output =
            command.env("RONDO_USER", "shop").env("RONDO_PASSWORD", password).output().expect("the binary runs");
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    // Some batches exceed the TLS send buffer.
    for arguments in ["load --keys 500 --value-size 20000 --threads 2 -c 4", "verify --keys 500"] {
        let (status, errors) = run(arguments, "secret");
        assert_eq!(status, Some(0), "{arguments}: {errors}");
    }
    let part = folder.path().join("part.json");
    run(&format!("verify --keys 500 --part 1/2 --json {}", part.display()), "secret");
    let part: Value = serde_json::from_slice(&std::fs::read(part).expect("a result")).expect("JSON");
    assert!(part["mergeable"]["clocks"]["fake-0"].is_object(), "the clock is read over TLS");
    let (status, errors) = run("verify --keys 500", "wrong");
    assert!(status == Some(2) && errors.contains("invalid user name or password"), "{errors}");
    let anonymous = loadgen(&server, "verify --keys 500");
    let errors = String::from_utf8_lossy(&anonymous.stderr);
    assert!(anonymous.status.code() == Some(2) && errors.contains("RONDO_USER"), "{errors}");
}

#[test]
fn a_wrong_command_line_or_address_is_status_two() {
    let server = FakeServer::start();
    for arguments in [
        "run --keys 0",
        "run --slo p99",
        "run --keyspace nosuch",
        "verify --record /no/such/file",
        "run --cpus 0,1",
        "run --cpus 9999",
    ] {
        check(&server, arguments, 2);
    }
    check(&server, "load --record x --value-size 8", 2);
    server.stop();
    check(&server, "run", 2);
}

#[test]
fn an_unknown_write_is_not_repeated_on_request() {
    let servers = FakeServer::start_cluster(3, 1);
    servers[2].behave(Behaviour::Unsure);
    let result = json(&servers[0], "load --keys 300 --value-size 32 --timeout 60s --no-retry-unknown", 1);
    assert_eq!((&result["failures"][0]["failure"], &result["repeated"]), (&json!("unknown"), &json!([])), "{result}");
}

#[test]
fn unrouted_requests_for_one_key_reach_several_nodes() {
    let servers = FakeServer::start_cluster(3, 1);
    let nodes_asked = |flags: &str| {
        let before: Vec<u64> = servers.iter().map(FakeServer::requests).collect();
        check(&servers[0], &format!("run --keys 1 --rate 500 --duration 200ms --warmup 0s --timeout 60s{flags}"), 0);
        servers.iter().zip(before).filter(|(server, before)| *before < server.requests()).count()
    };
    assert_eq!((nodes_asked(""), nodes_asked(" --unrouted")), (1, 3));
}

#[test]
fn a_hot_set_at_random_times_is_measured_with_the_cpu_of_the_server_and_reported() {
    let server = FakeServer::start();
    let folder = tempfile::tempdir().expect("a folder");
    let [result, page] = ["result.json", "page.html"].map(|name| folder.path().join(name).display().to_string());
    // The first key is the hot set, and the only one that exists.
    check(&server, "load --keys 1", 0);
    let run = "run --keys 1000 --reads 1 --rate 1000 --duration 300ms --warmup 0s --timeout 60s";
    let flags = format!("--arrivals poisson --distribution hot-set:0.001:0.9 --server-pid {}", std::process::id());
    check(&server, &format!("{run} {flags} --json {result}"), 0);
    let measured: Value = serde_json::from_slice(&std::fs::read(&result).expect("a result")).expect("JSON");
    let [done, not_found] = ["done", "not_found"].map(|name| measured[name].as_u64().expect("a count"));
    assert!(2 * not_found < done && measured["server_cpu_micros"].is_u64(), "{measured}");
    assert!(command(&format!("report {result} --output {page}")).output().expect("it runs").status.success());
    assert!(std::fs::read_to_string(page).expect("a page").contains("hot-set"));
}
