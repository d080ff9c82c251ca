//! A slow or interrupted link makes the work between two clusters slower, and does not make it begin again.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use rondo_protocol::standby::limits::PULL_WITHIN;

use super::{await_copy, shell_of};
use crate::support::TestCluster;
use crate::support::account::patient;
use crate::support::shell::Shell;

/// Writes a random value, which no compression shrinks below 60,000 bytes.
const PUT_LARGE: &str = "rondo put large $(tr -dc a-zA-Z0-9+= < /dev/urandom | head -c 80000)";
/// Longer than each timeout of ten seconds.
const LONG: Duration = PULL_WITHIN.saturating_add(Duration::from_secs(2));

/// Relays connections to `target`. `passes` gets the bytes that the target has sent on a connection, before each piece
/// of them is relayed. If it returns false, the connection is closed.
fn relay(target: SocketAddr, passes: impl Fn(usize) -> bool + Send + Sync + 'static) -> SocketAddr {
    let (listener, passes) = (TcpListener::bind((target.ip(), 0)).expect("a free port"), Arc::new(passes));
    let address = listener.local_addr().expect("it is bound");
    let serve = move |mut near: TcpStream| -> io::Result<()> {
        let mut far = TcpStream::connect(target)?;
        let (mut requests, mut onward, passes) = (near.try_clone()?, far.try_clone()?, Arc::clone(&passes));
        thread::spawn(move || io::copy(&mut requests, &mut onward).and(onward.shutdown(Shutdown::Both)));
        thread::spawn(move || {
            let (mut piece, mut sent) = ([0; 1000], 0);
            while let Ok(bytes @ 1..) = far.read(&mut piece) {
                sent += bytes;
                if !passes(sent) || near.write_all(&piece[..bytes]).is_err() {
                    break;
                }
            }
            near.shutdown(Shutdown::Both)
        });
        Ok(())
    };
    thread::spawn(move || listener.incoming().for_each(|near| drop(near.and_then(&serve))));
    address
}

/// Lets the node advertise a closed port, so that another site cannot go around a relay.
fn hide(cluster: &mut TestCluster) {
    let node = cluster.node(0);
    node.stop();
    node.set("--advertise", &SocketAddr::new(node.client.ip(), 7500).to_string());
    node.restart();
}

/// Makes both clusters take writes. The forgotten standby becomes a separate copy.
fn promote_unnoticed(shell: &Shell) {
    shell.run("rondo standby follow @A --addr @B");
    await_copy(shell);
    shell.run("rondo standby forget @B && rondo standby promote --even-if-alive --addr @B");
    shell.wait_for("rondo put first value --addr @B", 0, "");
}

#[test]
#[ignore = "second tier: slow"]
fn a_page_that_travels_longer_than_the_timeout_arrives() {
    let (mut primary, standby) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    let mut shell = shell_of(&primary, &standby);
    // Only a large reply is delayed, in 50 steps.
    let slow = relay(primary.nodes()[0].client, |sent| {
        thread::sleep(if (10_000..60_000).contains(&sent) { LONG / 50 } else { Duration::ZERO });
        true
    });
    shell.define("@SLOW", slow);
    shell.run(PUT_LARGE);
    let large = shell.run("rondo get large");
    hide(&mut primary);
    shell.run("rondo standby follow @SLOW --addr @B");
    await_copy(&shell);
    assert_eq!(shell.run("rondo get large --addr @B"), large);
}

#[test]
#[ignore = "second tier: slow"]
fn a_comparison_that_has_begun_outlasts_an_outage() {
    let (former, mut promoted) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    let mut shell = shell_of(&former, &promoted);
    promote_unnoticed(&shell);
    shell.wait_for(&format!("{PUT_LARGE} --addr @B"), 0, "");
    shell.wait_for("rondo put unsent value", 0, "");
    hide(&mut promoted);
    // The outage begins when the comparison reads the large value.
    let outage = Arc::new(OnceLock::new());
    let began = Arc::clone(&outage);
    let interrupted = relay(promoted.nodes()[0].client, move |sent| {
        if 50_000 < sent {
            began.get_or_init(Instant::now);
        }
        began.get().is_none_or(|began| LONG < began.elapsed())
    });
    shell.define("@INTERRUPTED", interrupted);
    shell.expect("rondo standby rejoin @INTERRUPTED --save unsent", 0, "unsent/missing/default.jsonl: 1 key");
    assert!(outage.get().is_some());
}

#[test]
fn a_killed_verification_continues_with_the_keys_that_it_has_not_judged() {
    let (primary, standby) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    let shell = shell_of(&primary, &standby);
    shell.run("for user in link checker; do rondo user create $user --standby --monitor > $user.password; done");
    shell.run("rondo cluster ca --out ca.pem");
    shell.run("rondo standby follow @A --user link --password-file link.password --ca ca.pem --addr @B");
    await_copy(&shell);
    // The comparison waits for the standby to copy this key.
    shell.run("rondo user suspend link");
    shell.wait_for("rondo standby status --addr @B", 6, "the user is suspended");
    shell.run("rondo put first value");
    let login = "env RONDO_USER=checker RONDO_PASSWORD=$(cat checker.password) RONDO_CACERT=ca.pem";
    let verify = format!("{login} rondo standby verify --addr @B");
    shell.kill_when(&verify, || shell.try_run("ls verify-*.progress").0 == 0);
    shell.run("rondo user resume link && for key in {1..9}; do rondo put $key later; done");
    let said = shell.expect(&format!("{verify} --resume"), 0, "deleted ones: 1.");
    assert!(said.contains("continues after 1 key\n"), "{said}");
    shell.expect(&format!("! ls verify-*.progress && {verify} --resume"), 0, "deleted ones: 10.");
}

#[test]
#[ignore = "second tier: slow"]
fn a_killed_rejoin_continues_and_saves_each_key_once_unless_the_cluster_has_taken_writes() {
    let (mut former, mut promoted) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    let mut shell = shell_of(&former, &promoted);
    promote_unnoticed(&shell);
    shell.wait_for("rondo put k0 old", 0, "");
    // A page holds one of the new values, so that the comparison has several rounds.
    for (cluster, value) in [(&former, "old".to_owned()), (&promoted, "new".repeat(200_000))] {
        let client = cluster.connect();
        (0..40).for_each(|key| drop(client.put(format!("k{key}"), value.clone(), &patient()).expect("stored")));
    }
    hide(&mut promoted);
    for name in ["outdated", "unsent"] {
        let progress = former.directory.path().join(name).join("rejoin.progress");
        let has_saved = move || std::fs::read_to_string(&progress).is_ok_and(|text| text.contains("replaced"));
        let is_cut = has_saved.clone();
        shell.define("@CUT", relay(promoted.nodes()[0].client, move |_| !is_cut()));
        shell.kill_when(&format!("rondo standby rejoin @CUT --save {name}"), has_saved);
        if name == "outdated" {
            shell.run("rondo standby promote");
            shell.wait_for("rondo put late value", 0, "");
            shell.expect("rondo standby rejoin @B --save outdated --resume", 2, "has changed since the interruption");
        }
    }
    former.node(0).kill();
    former.node(0).restart();
    shell.expect("rondo standby rejoin @B --save unsent", 2, "--resume continues");
    shell.run("echo torn >> unsent/replaced/default.jsonl");
    let said = shell.expect("rondo standby rejoin @B --save unsent --resume", 0, "replaced/default.jsonl: 40 keys");
    assert!(said.contains("continues after") && said.contains("missing/default.jsonl: 1 key"), "{said}");
    assert_eq!(shell.run("cd unsent; ls; cat */* | wc -l; sort -u */* | wc -l"), "missing\nreplaced\n41\n41\n");
}
