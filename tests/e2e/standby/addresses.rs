//! The other site is reached through a load balancer, or by a name with several addresses.

use std::io;
use std::net::{IpAddr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::thread;

use rcgen::CertificateParams;

use super::{await_copy, shell_of};
use crate::support::certificates::write_own;
use crate::support::redis::replies;
use crate::support::{TestCluster, eventually, skip};

/// An address that no node of the test has, and so no certificate that a node issues.
fn unused_host() -> IpAddr {
    TestCluster::lay_out(1, 1).nodes()[0].client.ip()
}

/// Passes each connection to the next of `targets`, and closes it if that one is down.
fn balancer(host: IpAddr, targets: Vec<SocketAddr>) -> SocketAddr {
    let listener = TcpListener::bind((host, 0)).expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    let serve = |near: io::Result<TcpStream>, target| -> io::Result<()> {
        let (near, far) = (near?, TcpStream::connect(target)?);
        for (mut from, mut to) in [(near.try_clone()?, far.try_clone()?), (far, near)] {
            to.set_nodelay(true)?;
            thread::spawn(move || (io::copy(&mut from, &mut to), to.shutdown(Shutdown::Both)));
        }
        Ok(())
    };
    let targets = targets.into_iter().cycle();
    thread::spawn(move || listener.incoming().zip(targets).for_each(|(near, target)| drop(serve(near, target))));
    address
}

fn balancer_of(cluster: &TestCluster, host: IpAddr) -> SocketAddr {
    balancer(host, cluster.nodes().iter().map(|node| node.client).collect())
}

#[test]
fn a_primary_that_only_a_load_balancer_reaches_is_followed_verified_and_switched() {
    let (mut a, b) = (TestCluster::lay_out(3, 2), TestCluster::start(1, 1));
    for index in 0..3 {
        let closed = SocketAddr::new(a.nodes()[index].client.ip(), 7500 + index as u16);
        a.node(index).set("--advertise", &closed.to_string());
    }
    a.found();
    let mut shell = shell_of(&a, &b);
    shell.define("@BALANCER", balancer_of(&a, unused_host()));
    shell.run("sudo rondo user create link --standby --monitor > link.password && sudo rondo cluster ca --out ca.pem");
    assert!(replies(a.nodes()[0].redis, "SET key 1").starts_with(b"+OK"));
    shell.run("rondo standby follow @BALANCER --user link --password-file link.password --ca ca.pem --addr @B");
    await_copy(&shell);
    let verify =
        "RONDO_USER=link RONDO_PASSWORD=$(cat link.password) RONDO_CACERT=ca.pem rondo standby verify --addr @B";
    shell.expect(verify, 0, "deleted ones: 1.");

    a.node(1).kill();
    let is_copied = |a: &TestCluster, value: &str| {
        replies(a.nodes()[0].redis, &format!("SET key {value}"));
        String::from_utf8_lossy(&replies(b.nodes()[0].redis, "GET key")).contains(value)
    };
    assert!(eventually(|| is_copied(&a, "without-one")));
    a.node(1).restart();
    shell.wait_for("rondo standby switch --addr @B", 0, "has every write");
}

#[test]
fn the_ca_file_of_an_operator_serves_for_follow_verify_and_rejoin_through_a_load_balancer() {
    let ([mut a, mut b], host) = ([2, 1].map(|nodes| TestCluster::lay_out(nodes, 1)), unused_host());
    let names = [host, a.nodes()[0].client.ip(), b.nodes()[0].client.ip()].map(|host| host.to_string());
    let (settings, ca_file) = write_own(a.directory.path(), &CertificateParams::new(names).expect("addresses"));
    std::fs::write(a.directory.path().join("company.pem"), ca_file).expect("written");
    [&a, &b].into_iter().for_each(|cluster| cluster.configure(&settings));
    a.found();
    b.node(0).restart();
    let mut shell = shell_of(&a, &b);
    shell.define("@TO-A", balancer_of(&a, host));
    shell.define("@TO-B", balancer_of(&b, host));
    shell.define("@UNNAMED", balancer_of(&a, unused_host()));
    shell.define("@LOGIN", "--user link --password-file link.password --ca company.pem");
    shell.run("rondo user create link --copy '*' --monitor > link.password && rondo put key value");
    shell.expect("rondo standby follow @UNNAMED @LOGIN --addr @B", 3, "its certificate is not for");
    shell.run("rondo standby follow @TO-A @LOGIN --addr @B");
    await_copy(&shell);
    let login = "RONDO_USER=link RONDO_PASSWORD=$(cat link.password) RONDO_CACERT=company.pem";
    shell.expect(&format!("{login} rondo standby verify --addr @B"), 0, "deleted ones: 1.");
    shell.run("rondo standby promote --even-if-alive --addr @B && rondo put unsent value");
    shell.expect("rondo standby rejoin @TO-B --save unsent @LOGIN", 0, "missing/default.jsonl: 1 key");
    shell.wait_for("rondo standby status", 0, "has every write");
}

#[test]
fn a_node_joins_through_a_load_balancer_with_a_target_that_is_down() {
    let (cluster, mut new) = (TestCluster::start(2, 1), TestCluster::lay_out(1, 1));
    let targets = cluster.nodes().iter().map(|node| node.peer);
    let down = SocketAddr::new(unused_host(), 7601);
    let address = balancer(unused_host(), [down].into_iter().chain(targets).collect());
    new.node(0).set("--name", "new");
    new.node(0).set("--join", &address.to_string());
    new.node(0).restart();
    shell_of(&cluster, &new).wait_for("rondo status", 0, "No keys are stored on new");
}

#[test]
#[ignore = "second tier: needs a mount namespace"]
fn a_name_whose_first_address_is_silent_is_followed_and_joined() {
    let [one, other, mut standby, mut new] = [(); 4].map(|()| TestCluster::lay_out(1, 1));
    let hosts = standby.directory.path().join("hosts");
    let line_of = |cluster: &TestCluster| format!("{} store.test\n", cluster.nodes()[0].client.ip());
    std::fs::write(&hosts, line_of(&one) + &line_of(&other)).expect("written");
    let script = format!("mount --bind {} /etc/hosts && exec \"$@\"", hosts.display());
    let with_hosts = ["unshare", "--mount", "sh", "-c", &script, "sh"];
    let mut look_up = std::process::Command::new(with_hosts[0]);
    let found = look_up.args(&with_hosts[1..]).args(["getent", "ahosts", "store.test"]).output();
    let Some(found) = found.ok().filter(|found| found.status.success()) else {
        return skip("no mount namespace");
    };
    let is_first = found.stdout.starts_with(format!("{} ", one.nodes()[0].client.ip()).as_bytes());
    let (silent, mut primary) = if is_first { (one, other) } else { (other, one) };
    let _silent = [silent.nodes()[0].client, silent.nodes()[0].peer].map(|port| TcpListener::bind(port).expect("free"));
    primary.node(0).restart();
    standby.node(0).launch_under(&with_hosts);
    standby.nodes()[0].wait_until_ready();
    let shell = shell_of(&primary, &standby);
    shell.run("rondo put key value && rondo standby follow store.test --addr @B");
    shell.wait_for("rondo get key --addr @B", 0, "value");

    new.node(0).set("--name", "new");
    new.node(0).set("--join", "store.test:7601");
    new.node(0).launch_under(&with_hosts);
    new.nodes()[0].wait_until_ready();
}
