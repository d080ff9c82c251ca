//! The generator under a low limit of open files, and after its session has dropped.

use std::process::{Command, Stdio};

use rondo_fake_server::FakeServer;
use rondo_test_common::eventually;
use rondo_test_common::launcher::Process;
use rustix::io::Errno;
use rustix::process::Signal;
use serde_json::json;

use crate::support::{Lab, command, ends};

#[test]
fn the_limit_of_open_files_is_raised_or_named() {
    let servers = FakeServer::start_cluster(3, 16);
    for sender in ["--client", "-c 1"] {
        let run = |limit: &str| {
            let flags = "-k 2000 -s 24 -t 2 --timeout 60s";
            let script = format!("ulimit {limit} && exec \"$0\" load {flags} {sender} --addr {}", servers[0].address());
            let mut shell = Command::new("sh");
            shell.args(["-c", &script, env!("CARGO_BIN_EXE_rondo-loadgen")]);
            Process::start(shell.stdout(Stdio::piped()).stderr(Stdio::piped())).expect("the shell runs")
        };
        assert!(!ends(run("-Sn 73"), 0, "verdict: met").contains("open files"));
        ends(run("-n 73"), 2, "and the limit is 73: raise the hard limit (`ulimit -Hn`)");
        assert!(!ends(run("-n 141"), 0, "verdict: met").contains("open files"), "the estimate is enough");
    }
}

#[test]
fn failures_for_lack_of_files_give_no_verdict() {
    let lab = Lab::new();
    lab.write("2.json", lab.met("load -k 2 --part 2/2").to_string());
    let mut part = lab.met("load -k 2 --part 1/2");
    for (cause, status, words) in
        [(Errno::CONNREFUSED, 1, "1 key was not written"), (Errno::MFILE, 2, "ran out of open files")]
    {
        let tally = &mut part["mergeable"]["tally"];
        tally["failures"] = json!({ "put": { "unreachable": 1 } });
        tally["messages"] = json!({ "unreachable": [std::io::Error::from(cause).to_string()] });
        lab.write("1.json", part.to_string());
        lab.expect("report 1.json 2.json", status, words);
    }
}

#[test]
fn a_dropped_session_does_not_cost_the_result() {
    for (json, status) in [(" --json a.json", 0), (" --json -", 2), ("", 2)] {
        let lab = Lab::new();
        let (reader, writer) = std::io::pipe().expect("a pipe");
        drop(reader);
        let mut run = command(&format!("run --rate 20 --duration 2s --warmup 0s --timeout 60s{json}"));
        run.env("RONDO_ADDR", lab.server.address()).current_dir(lab.path(""));
        let process = Process::start(run.stdout(writer.try_clone().expect("a copy")).stderr(writer)).expect("it runs");
        assert!(eventually(|| 0 < lab.server.requests()));
        process.signal(Signal::HUP).expect("it runs");
        ends(process, status, "");
        let file = std::fs::read_dir(lab.path("")).expect("a folder").flatten().next().expect("a result");
        let result = lab.read(&file.file_name().to_string_lossy());
        assert!(result["done"] == 40 && result["is_met"] == true, "{result}");
    }
}
