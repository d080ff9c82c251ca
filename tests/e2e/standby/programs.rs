//! Programs at a planned switch: feeds, clients that cannot use a site, Redis clients, and released programs.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use rondo_client::{Client, FeedEvent, FeedWanted, Login, Sites};
use rondo_protocol::limits::FEED_OVERLAP;

use super::{await_copy, shell_of};
use crate::released::{LAST, released, unpack_program};
use crate::support::account::patient;
use crate::support::shell::Shell;
use crate::support::{SOON, TestCluster};

/// A primary and its standby.
fn linked() -> (TestCluster, TestCluster, Shell) {
    let (a, b) = (TestCluster::start(1, 1), TestCluster::start(1, 2));
    let shell = shell_of(&a, &b);
    shell.run("rondo put old value && rondo standby follow @A --addr @B");
    await_copy(&shell);
    (a, b, shell)
}

/// Runs `program` with a client of `sites`.
fn with_client<T>(sites: [Vec<String>; 2], program: impl AsyncFnOnce(Client) -> T) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime").block_on(async {
        let sites = Sites::new(sites).expect("two sites");
        let client = Client::connect_to_sites(Login::anonymous(), &sites).await.expect("a site answers");
        tokio::time::timeout(SOON, program(client)).await.expect("the program ends")
    })
}

fn addresses(cluster: &TestCluster) -> Vec<String> {
    vec![cluster.nodes()[0].client.to_string()]
}

#[test]
fn a_feed_continues_after_a_switch_without_a_listing() {
    let has_reset = {
        let (a, b, shell) = linked();
        with_client([addresses(&a), addresses(&b)], async |client| {
            let mut feed = client.feed(&FeedWanted::new().from_now(true), &patient());
            // A cursor that reaches back to before the standby's copy cannot continue there.
            let since = Instant::now() + FEED_OVERLAP;
            while !matches!(feed.next().await, Ok(FeedEvent::Progress { current: Some(at), .. }) if since < at) {}
            shell.run("rondo put before value && rondo standby switch --addr @B");
            client.put("after", "value", &patient()).await.expect("the client follows");
            let (mut missing, mut has_reset) = (vec!["before", "after"], false);
            while !missing.is_empty() {
                match feed.next().await {
                    Ok(FeedEvent::Key { key, .. }) => missing.retain(|name| *name != key),
                    Ok(event) => has_reset |= event == FeedEvent::Reset,
                    Err(error) => assert!(error.is_retryable(), "{error}"),
                }
            }
            has_reset
        })
    };
    assert!(!has_reset);
}

#[test]
fn an_error_after_a_switch_names_the_site_that_the_client_cannot_use() {
    let (a, b, shell) = linked();
    shell.run("rondo standby switch --addr @B");
    let names_site = {
        // The admin port does not speak the client protocol.
        with_client([addresses(&a), vec![b.nodes()[0].admin.to_string()]], async |client| {
            let options = patient().timeout(Duration::from_secs(2));
            loop {
                let error = client.put("key", "value", &options).await.expect_err("no primary is listed");
                if error.is_standby() {
                    return error.to_string().contains("cannot use site 2");
                }
            }
        })
    };
    assert!(names_site);
}

#[test]
fn a_former_master_closes_the_connections_of_redis_clients() {
    let (a, _b, shell) = linked();
    let stream = TcpStream::connect(a.nodes()[0].redis).expect("it listens");
    stream.set_read_timeout(Some(SOON)).expect("a socket");
    let mut lines = BufReader::new(&stream).lines();
    // A closed connection fails in the write or in the read.
    let mut set = || (&stream).write_all(b"SET key value\r\n").ok().and_then(|()| lines.next()?.ok());
    assert_eq!(set().as_deref(), Some("+OK"));
    shell.run("rondo standby switch --addr @B");
    shell.wait_for("rondo put key value", 3, "takes no writes");
    assert_eq!(set(), None);
}

#[test]
#[ignore = "second tier: needs a released program"]
fn released_programs_operate_two_sites_of_this_version() {
    let Some(folder) = released(LAST) else { return };
    let (mut a, mut b) = (TestCluster::start(1, 1), TestCluster::start(1, 2));
    let mut shell = shell_of(&a, &b);
    shell.define("@OLD", unpack_program(&folder, a.directory.path()).display());
    shell.run("@OLD put first value && @OLD standby follow @A --addr @B");
    shell.wait_for("@OLD standby status --addr @B", 0, "has every write");
    shell.wait_for("@OLD standby verify --addr @B", 0, "The clusters agree");
    shell.expect("@OLD put first other --addr @B", 3, "takes no writes");
    shell.run("@OLD standby switch --addr @B && @OLD put second value --addr @B");
    shell.wait_for("@OLD get second", 0, "value");
    a.node(0).kill();
    shell.run("@OLD put unsent value --addr @B");
    b.node(0).kill();
    a.node(0).restart();
    shell.wait_for("@OLD standby promote", 0, "may be missing");
    b.node(0).restart();
    shell.wait_for("@OLD standby status --addr @B", 6, "has taken over");
    shell.run("@OLD standby rejoin @A --save unsent --addr @B && @OLD import unsent/missing/default.jsonl");
    shell.wait_for("for key in first second unsent; do @OLD get $key --addr @B || exit; done", 0, "value");
}
