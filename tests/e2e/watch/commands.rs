//! `rondo watch` and `rondo lock`, and the client's features that rest on watches.

use std::collections::HashSet;
use std::io::{BufRead, BufReader, Lines, Read, Write};
use std::net::TcpStream;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use rondo_client::Operation;
use rustix::process::Signal;
use serde_json::Value;

use crate::support::account::patient;
use crate::support::redis::Program;
use crate::support::shell::Shell;
use crate::support::{REGISTERS, SOON, TestCluster, end_of, eventually, metric, send, skip, spawn};

/// Starts workers in another process group, in another session, and as an orphan. They keep standard output open.
const DETACHED: &str = "timeout 600 sleep 600 & setsid sleep 600 & (setsid sleep 600 &);";

fn start(cluster: &TestCluster, arguments: &[&str]) -> (Child, Lines<BufReader<ChildStdout>>) {
    let mut child = spawn(&[&arguments[..1], &["--addr", &cluster.addresses().join(",")], &arguments[1..]].concat());
    let lines = BufReader::new(child.stdout.take().expect("it is piped")).lines();
    (child, lines)
}

fn next_line(lines: &mut Lines<BufReader<ChildStdout>>) -> String {
    lines.next().expect("another line").expect("text")
}

/// An event as `event key=value`.
fn summary(line: &str) -> String {
    let event: Value = serde_json::from_str(line).expect("JSON");
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    format!("{} {}={}", text(&event["event"]), text(&event["key"]), text(&event["values"][0]["value"]))
}

#[test]
fn the_command_prints_states_and_resumes_from_its_cursor_file() {
    let cluster = TestCluster::start(1, 2);
    cluster.put("user:1", "ada");
    let (mut child, mut lines) = start(&cluster, &["watch", "user:1"]);
    assert_eq!(summary(&next_line(&mut lines)), "key user:1=ada");
    cluster.put("user:1", "grace");
    assert_eq!(summary(&next_line(&mut lines)), "key user:1=grace");
    child.kill().and_then(|()| child.wait()).expect("it is ours");

    let file = cluster.directory.path().join("cursor");
    let feed =
        |prefix| cluster.rondo(&["watch", "--prefix", prefix, "--once", "--cursor-file", file.to_str().expect("text")]);
    let events = || String::from_utf8_lossy(&feed("user:").stdout).lines().map(summary).collect::<Vec<_>>();
    assert_eq!(events(), ["reset =", "key user:1=grace", "loaded ="]);
    assert!(cluster.rondo(&["delete", "user:1"]).status.success());
    // As an editor on Windows saves it.
    std::fs::write(&file, format!("\u{feff}{}\r\n", std::fs::read_to_string(&file).expect("saved").trim()))
        .expect("written");
    assert_eq!(events(), ["key user:1="]);
    let refusal = |prefix, words: &str| {
        let output = feed(prefix);
        assert!(
            output.status.code() == Some(2) && String::from_utf8_lossy(&output.stderr).contains(words),
            "{output:?}"
        );
    };
    refusal("cart:", "another keyspace, prefix or part");
    std::fs::write(&file, "{}").expect("written");
    refusal("user:", "damaged");
}

#[test]
fn the_command_continues_a_listing_that_was_interrupted() {
    const KEYS: usize = 300;
    let cluster = TestCluster::start(1, 1);
    let puts = (0..KEYS).map(|number| Operation::put(format!("{number:04000}"), "v")).collect();
    assert!(cluster.connect().batch(puts, &patient()).iter().all(Result::is_ok));
    let file = cluster.directory.path().join("cursor");
    let arguments = ["watch", "--all", "--once", "--resume-listing", "--cursor-file", file.to_str().expect("text")];
    // The pipe holds only a few of these lines, so the command is at most that far ahead.
    let ((mut child, mut lines), mut first) = (start(&cluster, &arguments), Vec::new());
    while !std::fs::read_to_string(&file).is_ok_and(|cursor| 1 < cursor.len()) {
        first.push(summary(&next_line(&mut lines)));
    }
    child.kill().and_then(|()| child.wait()).expect("it is ours");
    let is_whole = |line: &String| serde_json::from_str::<Value>(line).is_ok();
    first.extend(lines.map_while(Result::ok).filter(is_whole).map(|line| summary(&line)));
    let rest: Vec<_> = String::from_utf8_lossy(&cluster.rondo(&arguments).stdout).lines().map(summary).collect();
    let count = |lines: &[String], event: &str| lines.iter().filter(|line| line.starts_with(event)).count();
    assert_eq!(["reset", "loaded"].map(|event| (count(&first, event), count(&rest, event))), [(1, 0), (0, 1)]);
    let keys: HashSet<_> = first.iter().chain(&rest).filter(|line| line.starts_with("key")).collect();
    assert_eq!(keys.len(), KEYS);
}

#[test]
fn a_lock_runs_one_command_at_a_time_and_its_waiter_does_not_poll() {
    let cluster = TestCluster::start_with(1, 1, REGISTERS);
    let count = |name| metric(cluster.nodes()[0].admin, name);
    let began = std::time::Instant::now();
    let script = "echo $RONDO_FENCE; read line; exit 7";
    let (mut first, mut lines) = start(&cluster, &["lock", "job", "--lease", "1h", "--", "sh", "-c", script]);
    let fence: u64 = next_line(&mut lines).parse().expect("a number");
    let (mut second, mut lines) = start(&cluster, &["lock", "job", "--", "sh", "-c", "echo $RONDO_FENCE"]);
    assert!(eventually(|| 1.0 <= count("rondo_watch_gets_total")));

    let (mut third, _) = start(&cluster, &["lock", "job", "--wait", "2s", "--", "true"]);
    assert_eq!(end_of(&mut third).and_then(|status| status.code()), Some(3));
    assert!(
        count("rondo_requests_total") <= 24.0 + 2.0 * began.elapsed().as_secs_f64(),
        "the holder acquires the lock; each waiter joins the queue, and renews its entry every two seconds"
    );

    drop(first.stdin.take());
    assert_eq!(end_of(&mut first).and_then(|status| status.code()), Some(7));
    assert!(fence < next_line(&mut lines).parse().expect("a number"));
    assert!(end_of(&mut second).is_some_and(|status| status.success()));
    let (mut missing, _) = start(&cluster, &["lock", "job", "--", "/no/such/program"]);
    assert_eq!(end_of(&mut missing).and_then(|status| status.code()), Some(127));
}

#[test]
fn the_command_ends_when_its_lock_is_lost_or_its_holder_is_killed() {
    let cluster = TestCluster::start_with(1, 1, REGISTERS);
    let stubborn = &format!("trap '' TERM; {DETACHED} echo started; sleep 600; echo late");
    let (mut holder, mut lines) = start(&cluster, &["lock", "job", "--lease", "4s", "--", "sh", "-c", stubborn]);
    assert_eq!(next_line(&mut lines), "started");
    assert!(cluster.rondo(&["delete", "job", "--keyspace", "registers"]).status.success());
    assert_eq!(end_of(&mut holder).and_then(|status| status.code()), Some(75));
    assert!(lines.next().is_none(), "no process of the command has the pipe");

    let script = format!("{DETACHED} echo started; exec sleep 600");
    for (signal, code) in
        [(Signal::TERM, Some(143)), (Signal::USR2, Some(143)), (Signal::USR1, Some(143)), (Signal::KILL, None)]
    {
        let (mut holder, mut lines) = start(&cluster, &["lock", "job", "--", "sh", "-c", &script]);
        assert_eq!(next_line(&mut lines), "started");
        send(holder.id(), signal);
        assert_eq!((end_of(&mut holder).map(|status| status.code()), lines.next().is_none()), (Some(code), true));
    }
}

#[test]
fn no_process_of_a_command_outlives_its_lock_after_signals() {
    let cluster = TestCluster::start_with(1, 1, REGISTERS);
    let worker = "(trap '' TERM; echo started; sleep 600) &";
    for (on_signal, signals) in [("exit 1", 1), ("true", 2)] {
        let script = format!("trap 'echo signalled; {on_signal}' TERM; {worker} wait; wait; wait");
        let (mut holder, mut lines) = start(&cluster, &["lock", "job", "--", "sh", "-c", &script]);
        assert_eq!(next_line(&mut lines), "started");
        send(holder.id(), Signal::TERM);
        assert_eq!(next_line(&mut lines), "signalled");
        if signals == 2 {
            // A stopped process would not handle the second signal.
            send(holder.id(), Signal::TSTP);
            send(holder.id(), Signal::TERM);
        }
        assert!(end_of(&mut holder).is_some_and(|status| !status.success()));
        assert!(lines.all(|line| line.expect("text") == "signalled"), "the pipe is closed");
    }
}

#[test]
#[ignore = "second tier: slow"]
fn a_command_gets_its_time_to_stop_and_no_more() {
    let mut cluster = TestCluster::start_with(1, 1, REGISTERS);
    let script = "trap 'sleep 0.6; echo tidy; sleep 600' TERM; echo started; sleep 600 & wait";
    let arguments = |lease| ["lock", "job", "--lease", lease, "--kill-after", "2500ms", "--", "sh", "-c", script];
    let (mut refused, _) = start(&cluster, &arguments("7s"));
    assert_eq!(end_of(&mut refused).and_then(|status| status.code()), Some(2));
    for code in [137, 75] {
        let (mut holder, mut lines) = start(&cluster, &arguments("8s"));
        assert_eq!(next_line(&mut lines), "started");
        if code == 75 {
            cluster.node(0).kill()
        } else {
            send(holder.id(), Signal::TERM)
        }
        assert_eq!(next_line(&mut lines), "tidy");
        assert_eq!((end_of(&mut holder).and_then(|status| status.code()), lines.next().is_none()), (Some(code), true));
    }
    cluster.node(0).restart();
}

#[test]
fn signals_end_a_waiter_and_a_holder_that_is_process_one() {
    let cluster = TestCluster::start_with(1, 1, REGISTERS);
    let (shell, client) = (Shell::beside(&cluster), cluster.connect());
    if shell.try_run("unshare --pid --fork true").0 != 0 {
        return skip("rondo lock as process 1: this user cannot create a PID namespace");
    }
    let start_as_first = || {
        let mut unshare = Command::new("unshare");
        unshare.args(["--pid", "--kill-child", env!("CARGO_BIN_EXE_rondo"), "lock", "job", "--addr"]);
        unshare.args([&cluster.addresses()[0], "--", "sh", "-c", &format!("{DETACHED} echo started; sleep 600")]);
        Program(unshare.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().expect("it starts"))
    };
    let stop = |Program(unshare): &mut Program, signal| {
        let first = shell.run(&format!("cat /proc/{0}/task/{0}/children", unshare.id()));
        send(first.trim().parse().expect("one child"), signal);
        end_of(unshare).and_then(|status| status.code())
    };
    let is_present = |key| client.get(key, &patient().keyspace("registers")).expect("an answer").is_found();
    let mut holder = start_as_first();
    assert_eq!(next_line(&mut BufReader::new(holder.0.stdout.take().expect("piped")).lines()), "started");
    let mut waiter = start_as_first();
    assert!(eventually(|| is_present("rondo:queue:job")));
    assert_eq!(stop(&mut waiter, Signal::INT), Some(130));
    assert_eq!(stop(&mut holder, Signal::USR2), Some(143));
    assert!(!is_present("job") && !is_present("rondo:queue:job"));
}

#[test]
fn a_lock_leaves_alone_what_its_command_has_not_started_or_has_left_on_purpose() {
    let cluster = TestCluster::start_with(1, 1, REGISTERS);
    let shell = Shell::beside(&cluster);
    let background = "sleep 600 > /dev/null 2>&1 & echo $! > pid";
    shell.run(&format!("rondo lock job -- sh -c '{background}' && kill $(cat pid)"));
    shell.run(&format!("({background}; exec rondo lock job -- sh -c 'kill -9 $$'); test $? = 137 && kill $(cat pid)"));
}

#[test]
fn the_output_of_a_watch_is_whole_lines_however_it_ends() {
    let cluster = TestCluster::start(1, 1);
    let (shell, value) = (Shell::beside(&cluster), "x".repeat(100_000));
    ["a", "b", "c"].into_iter().for_each(|key| cluster.put(key, &value));
    let is_whole = |text: &str| text.ends_with('\n') && text.lines().all(|line| summary(line).ends_with(&value));
    // The line is longer than the pipe, so the signal arrives within it.
    let (mut watch, mut first) = (spawn(&["watch", "a", "b", "c", "--addr", &cluster.addresses()[0]]), [0]);
    watch.stdout.as_mut().expect("piped").read_exact(&mut first).expect("a line begins");
    send(watch.id(), Signal::TERM);
    let output = watch.wait_with_output().expect("it ends");
    assert!(!output.status.success() && is_whole(&format!("{{{}", String::from_utf8_lossy(&output.stdout))));

    shell.expect("prlimit --fsize=150000 rondo watch a b c > out", 70, "cannot write");
    assert!(is_whole(&shell.run("cat out")));
    shell.expect("truncate --size=-9 out; rondo watch a --once >> out", 0, "incomplete last line");
    assert!(is_whole(&shell.run("cat out")));
    assert!(shell.run("printf note > out; rondo watch a --once >> out; cat out").starts_with("note\n{"));
}

#[test]
fn the_flags_of_a_watch_select_its_keys() {
    let cluster = TestCluster::start(1, 1);
    let shell = Shell::beside(&cluster);
    (0..9).for_each(|key| cluster.put(&format!("a{key}"), "value"));
    let count = |command: &str| shell.run(command).matches(r#""event":"key""#).count();
    assert_eq!(count("rondo watch --all --part 0/2 --once; rondo watch --all --part 1/2 --once"), 9);
    assert_eq!(count("rondo watch --prefix 6131 --key-hex --once"), 1);
    assert!(!shell.run("rondo watch --all --from-now --once").contains("reset"));
}

#[test]
fn redis_notifications_are_refused_with_the_name_of_the_command() {
    let cluster = TestCluster::start(1, 1);
    for command in ["CONFIG SET notify-keyspace-events KEA", "PSUBSCRIBE __keyspace@0__:*"] {
        let mut connection = TcpStream::connect(cluster.nodes()[0].redis).expect("the port is open");
        connection.write_all(format!("{command}\r\n").as_bytes()).expect("sent");
        let reply = BufReader::new(connection).lines().next().expect("a reply").expect("text");
        assert!(reply.starts_with("-ERR") && reply.contains("`rondo watch`"), "{reply}");
    }
}

#[test]
fn a_watched_key_costs_one_get_for_each_change() {
    let cluster = TestCluster::start(1, 1);
    let (reader, writer) = (cluster.connect(), cluster.connect());
    let cached = patient().max_staleness(Duration::from_secs(3600)).watched(true);
    let read = || reader.get("hot", &cached).expect("read").value().cloned();
    let requests = || metric(cluster.nodes()[0].admin, "rondo_requests_total");
    assert_eq!(read(), None);
    writer.put("hot", "0", &patient()).expect("stored");
    assert!(eventually(|| read() == Some("0".into())));
    for number in 1..=20 {
        writer.put("hot", number.to_string(), &patient()).expect("stored");
        assert!(eventually(|| read() == Some(number.to_string().into())));
        assert!((0..100).all(|_| read() == Some(number.to_string().into())));
    }
    assert!(eventually(|| 42.0 <= requests()));
    assert!(requests() <= 45.0, "21 puts, a get for each, and the first gets: {}", requests());
    for number in 21..60 {
        reader.put("hot", number.to_string(), &patient()).expect("stored");
        assert!((0..20).all(|_| read() == Some(number.to_string().into())), "its own write");
    }
}

#[test]
fn a_watched_key_never_goes_back_to_a_replaced_value() {
    let cluster = TestCluster::start(1, 1);
    let (reader, writer) = (cluster.connect(), cluster.connect());
    let cached = patient().max_staleness(Duration::from_secs(3600)).watched(true);
    let read = || reader.get("key", &cached).expect("read").value().cloned();
    for (writer, name) in [(&writer, "another client"), (&reader, "the reader")] {
        writer.put("key", name, &patient()).expect("stored");
        assert!(eventually(|| read() == Some(name.into())));
        writer.put("key", "brief", &patient().ttl(Duration::from_millis(1500))).expect("stored");
        let (mut seen, began) = (vec![Some(name.into())], std::time::Instant::now());
        // Without a pause, because a stale value would show for a round trip only.
        while seen.last() != Some(&None) && began.elapsed() < SOON {
            seen.push(read());
            seen.dedup();
        }
        assert!((0..1000).all(|_| read().is_none()) && !seen[1..].contains(&seen[0]), "{seen:?}");
    }
}

#[test]
#[ignore = "second tier: the cache adds keys to its watch once a second"]
fn a_cache_that_gains_keys_leaves_few_requests_at_the_replica() {
    let cluster = TestCluster::start(1, 1);
    let reader = cluster.connect();
    let cached = patient().max_staleness(Duration::from_secs(3600)).watched(true);
    let count = |name| metric(cluster.nodes()[0].admin, name);
    for number in 0..10 {
        let gets = count("rondo_watch_gets_total");
        reader.get(format!("key-{number}"), &cached).expect("read");
        assert!(eventually(|| gets < count("rondo_watch_gets_total")), "the watch reads the new key");
    }
    let waiting = count("rondo_watch_requests");
    assert!(waiting <= 5.0, "each new key abandons a request, and {waiting} are still waiting");
}
