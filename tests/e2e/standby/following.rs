//! Programs that list both sites, and are never restarted. The conformance suite has the long run of each client.

use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use rondo_client::blocking::Client;
use rondo_client::{Action, Condition, Error, Login, Options, Sites};

use super::{await_copy, shell_of};
use crate::released::{LAST, released, unpack_program};
use crate::support::python::python_with;
use crate::support::redis::Program;
use crate::support::shell::Shell;
use crate::support::{REGISTERS, TestCluster, eventually};

fn connect(a: &TestCluster, b: &TestCluster) -> Client {
    let sites = Sites::new([a.addresses(), b.addresses()]).expect("two sites");
    Client::connect_to_sites(Login::anonymous(), &sites).expect("a site answers")
}

fn patient(keyspace: &str) -> Options {
    Options::new().keyspace(keyspace).timeout(Duration::from_secs(60))
}

/// Adds to the counter, and returns the sum.
fn add(client: &Client, amount: i64) -> Result<u64, Error> {
    let sum = client.change("count", Condition::Always, Action::Add(amount), &patient("registers"))?.value;
    Ok(str::from_utf8(&sum.expect("a sum")).expect("text").parse().expect("a number"))
}

fn switch_to(shell: &Shell, site: &str) {
    shell.wait_for(&format!("rondo standby status --addr {site}"), 0, "has every write");
    shell.run(&format!("rondo standby switch --addr {site}"));
}

/// Adds from four threads while the sites switch there and back. Returns the number of sums, and the errors.
fn count_through_switches(client: &Client, shell: &Shell) -> (u64, Vec<Error>) {
    let (sums, is_over) = (AtomicU64::new(0), AtomicBool::new(false));
    let count = || {
        let results = core::iter::repeat_with(|| add(client, 1).inspect(|_| _ = sums.fetch_add(1, Ordering::Relaxed)));
        results.take_while(|result| result.is_err() || !is_over.load(Ordering::Relaxed)).find_map(Result::err)
    };
    let errors = std::thread::scope(|scope| {
        let adders = [(); 4].map(|()| scope.spawn(count));
        let operator = scope.spawn(|| {
            for site in ["@B", "@A"] {
                switch_to(shell, site);
                client.put("site", site, &patient("default")).expect("the client follows");
            }
        });
        let has_switched = operator.join().is_ok();
        is_over.store(true, Ordering::Relaxed);
        assert!(has_switched);
        adders.into_iter().filter_map(|adder| adder.join().expect("it has not panicked")).collect()
    });
    (sums.into_inner(), errors)
}

#[test]
fn a_client_of_both_sites_follows_two_switches_and_a_promotion() {
    let (mut a, b) = (TestCluster::start_with(3, 1, REGISTERS), TestCluster::start(1, 2));
    let shell = shell_of(&a, &b);
    // The program is started first, while B is still unrelated.
    let client = connect(&a, &b);
    shell.run("rondo standby follow @A --addr @B");
    await_copy(&shell);
    let refusal = b.connect().put("key", "x", &patient("default")).expect_err("B is a standby");
    assert!(refusal.is_standby() && !refusal.is_retryable() && refusal.kind() == "rejected", "{refusal}");

    let lock = client.lock("job", Duration::from_secs(60), &patient("registers")).expect("it is free");
    let (sums, errors) = count_through_switches(&client, &shell);
    assert!(errors.is_empty(), "{errors:?}");
    assert_eq!(add(&client, 0).expect("a sum"), sums);
    assert!(lock.release().expect("it is released"));

    let cached = patient("default").max_staleness(Duration::from_secs(3600));
    assert_eq!(client.get("site", &cached).expect("it is read").values, ["@A"]);
    (0..3).for_each(|node| a.node(node).kill());
    shell.wait_for("rondo standby promote --addr @B", 0, "may be missing");
    shell.wait_for("rondo put site promoted --addr @B", 0, "");
    assert!(add(&client, 0).expect("the client follows") <= sums);
    assert_eq!(client.get("site", &cached).expect("it is read").values, ["promoted"]);
}

#[test]
#[ignore = "second tier: needs a released program"]
fn a_client_follows_the_switches_of_released_nodes_and_applies_no_change_twice() {
    let Some(folder) = released(LAST) else { return };
    for is_released in [[true, true], [true, false]] {
        let [mut a, mut b] = is_released.map(|is_released| {
            let mut cluster = TestCluster::lay_out(1, 1);
            if is_released {
                cluster.node(0).program = unpack_program(&folder, cluster.directory.path());
            }
            cluster
        });
        a.configure(REGISTERS);
        [&mut a, &mut b].into_iter().for_each(TestCluster::found);
        let (shell, client) = (shell_of(&a, &b), connect(&a, &b));
        shell.run("rondo standby follow @A --addr @B");
        let (sums, errors) = count_through_switches(&client, &shell);
        assert!(errors.is_empty(), "{errors:?}");
        assert_eq!(add(&client, 0).expect("a sum"), sums);
    }
}

#[test]
#[ignore = "second tier: needs redis-py"]
fn a_sentinel_client_counts_exactly_through_ten_switches_and_follows_a_disaster_and_the_way_back() {
    let Some(mut python) = python_with("redis") else { return };
    let (mut a, b) = (TestCluster::start(3, 1), TestCluster::start(3, 2));
    let shell = shell_of(&a, &b);
    shell.run("rondo standby follow @A --addr @B");
    python.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/redis_port/programs/sentinel_sites.py"));
    python.args(a.nodes().iter().chain(b.nodes()).map(|node| node.redis.to_string()));
    let mut program = Program(python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("python starts"));
    let mut commands = program.0.stdin.take().expect("it is piped");
    let mut lines = BufReader::new(program.0.stdout.take().expect("it is piped")).lines().map_while(Result::ok);
    let mut ask = |command: &str| {
        writeln!(commands, "{command}").expect("the program runs");
        lines.next().expect("the program answers")
    };

    assert_eq!(ask("advance"), "ok");
    for site in ["@B", "@A"].repeat(5) {
        switch_to(&shell, site);
        assert_eq!(ask("advance"), "ok");
    }
    assert_eq!(ask("balance"), "ok");

    shell.wait_for("rondo standby status --addr @B", 0, "has every write");
    (0..3).for_each(|node| a.node(node).kill());
    shell.wait_for("rondo standby promote --addr @B", 0, "may be missing");
    assert!(eventually(|| ask("advance") == "ok"));
    // The new primary may lack the last additions, so a new counter begins.
    ask("balance");
    (0..3).for_each(|node| a.node(node).launch());
    shell.wait_for("rondo standby rejoin @B --save unsent --addr @A", 0, "");
    switch_to(&shell, "@A");
    assert_eq!([ask("advance"), ask("balance")], ["ok"; 2]);
}
