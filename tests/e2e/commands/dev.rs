//! `rondo dev`: starts, prints example commands, notices a dead node, and stops cleanly however it is ended.

use std::io::BufReader;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::process::{Child, Command, Stdio};

use rustix::process::Signal;
use tempfile::TempDir;

use crate::support::dev::{Dev, read_until};
use crate::support::{eventually, free_ports, http_get, rondo, send};

#[test]
fn a_cluster_starts_serves_loses_a_node_and_stops_cleanly() {
    let mut dev = Dev::start();
    let mode = std::fs::metadata(&dev.data).expect("it is there").permissions().mode();
    assert_eq!(mode & 0o777, 0o700, "others may look into it");
    let stored = rondo(&["put", "greeting", "hello", "--addr", &dev.client(0), "--w", "all"]);
    assert!(stored.status.success(), "{}", String::from_utf8_lossy(&stored.stderr));

    send(dev.pid_of(1), Signal::KILL);
    let said = read_until(&mut dev.errors, "serve --config");
    assert!(said.contains("n2 has ended"), "{said}");
    let found = rondo(&["get", "greeting", "--addr", &dev.client(2)]);
    assert_eq!(found.stdout, b"hello", "the quorum goes on: {}", String::from_utf8_lossy(&found.stderr));
    let rest = SocketAddr::from((Ipv4Addr::LOCALHOST, dev.base_port + 23));
    assert_eq!(http_get(rest, "/v1/kv/default/greeting"), Some((200, "hello".to_owned())));

    dev.signal(Signal::INT);
    assert_eq!(dev.wait().code(), Some(0), "{}", dev.rest_of_errors());
    assert!((0..3).all(|node| !dev.is_up(node)), "no node is left behind");
}

#[test]
fn a_cluster_outlives_its_terminal_if_it_was_started_so() {
    // As `nohup` does.
    let mut dev = Dev::start_after("trap '' HUP");
    dev.signal(Signal::HUP);
    dev.signal(Signal::INT);
    // If the first signal had not been ignored, the second one would end the process immediately with 130.
    assert_eq!(dev.wait().code(), Some(0), "{}", dev.rest_of_errors());
}

#[test]
fn nodes_end_with_the_process_that_started_them_even_if_it_is_killed() {
    let mut dev = Dev::start();
    dev.signal(Signal::KILL);
    dev.wait();
    assert!(eventually(|| (0..3).all(|node| !dev.is_up(node))), "a node goes on without its parent");
}

#[test]
fn a_second_cluster_on_the_same_ports_or_in_the_same_directory_is_refused_and_changes_nothing() {
    let dev = Dev::start();
    let (data, elsewhere) = (&dev.data, dev.data.with_file_name("another"));
    let configuration = || std::fs::read_to_string(data.join("n1.toml")).expect("it is there");
    let before = configuration();
    for (more, base_port, data, cause, remedy) in [
        // It shares the ports of n3 only.
        (&["--nodes", "1"][..], dev.base_port + 20, &elsewhere, "is in use by another process", "--base-port"),
        (&[], free_ports(), data, "is in use", "--data"),
    ] {
        // The timeout ends a process that is wrongly not refused.
        let second = Command::new("timeout")
            .args(["30", env!("CARGO_BIN_EXE_rondo"), "dev", "--data"])
            .arg(data)
            .args(["--base-port", &base_port.to_string()])
            .args(more)
            .output()
            .expect("timeout starts");
        let said = String::from_utf8_lossy(&second.stderr);
        assert_eq!(second.status.code(), Some(2), "{said}");
        assert!(said.contains(cause) && said.contains(remedy), "{said}");
    }
    assert!(!elsewhere.exists(), "nothing was touched");
    assert_eq!(configuration(), before);
    assert!((0..3).all(|node| dev.is_up(node)));
}

#[test]
fn a_directory_of_another_size_is_refused() {
    let directory = TempDir::new().expect("a temporary directory");
    std::fs::create_dir(directory.path().join("n1")).expect("the directory is made");
    let data = directory.path().to_str().expect("the path is text");
    let output = rondo(&["dev", "--nodes", "3", "--data", data]);
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&output.stderr).contains("--nodes 1"));
}

/// Runs `rondo dev add` in the directory of `dev`, and waits until it prints `words`.
fn add(dev: &Dev, words: &str) -> (Child, String) {
    let mut child = Command::new(env!("CARGO_BIN_EXE_rondo"))
        .args(["dev", "add", "--data"])
        .arg(&dev.data)
        .stdin(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the rondo binary starts");
    let mut errors = BufReader::new(child.stderr.take().expect("it is piped"));
    let said = read_until(&mut errors, words);
    // Keep reading, so that the process never blocks on the pipe.
    std::thread::spawn(move || std::io::copy(&mut errors, &mut std::io::sink()));
    (child, said)
}

#[test]
#[ignore = "second tier: slow"]
fn a_node_that_was_added_and_stopped_is_started_again_until_it_leaves() {
    let dev = Dev::start();
    let (mut added, said) = add(&dev, "Ctrl-C");
    assert!(said.contains("n4 joins") && said.contains("n4 has its share"), "{said}");
    send(added.id(), Signal::INT);
    assert!(added.wait().expect("our own child").success());

    let (mut again, said) = add(&dev, "Ctrl-C");
    assert!(said.contains("n4 was stopped, and rejoins"), "{said}");
    // Run the printed advice verbatim.
    let advice = said.lines().find(|line| line.contains("cluster leave")).expect("how it leaves").trim().to_owned();
    let words: Vec<&str> = advice.split(' ').skip(1).collect();
    let left = rondo(&words);
    assert!(left.status.success(), "{advice}: {}", String::from_utf8_lossy(&left.stderr));
    assert!(again.wait().expect("our own child").success(), "it ends when its node has left");

    let (mut next, said) = add(&dev, "Ctrl-C");
    assert!(said.contains("n5 joins"), "a node that has left does not come back: {said}");
    send(next.id(), Signal::INT);
    assert!(next.wait().expect("our own child").success());
}
