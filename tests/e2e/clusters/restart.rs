//! `rondo cluster restart` with real nodes.

mod checks;
mod harm;
mod signals;

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::{Child, Output};

use crate::released::{LAST, SIXTH, released, unpack_program};
use crate::support::account::{Account, Load, patient};
use crate::support::{SOON, TestCluster, TestNode, eventually, json_of, metric, spawn};

const RONDO: &str = env!("CARGO_BIN_EXE_rondo");
const REFUSED: i32 = 3;
const STOPPED: i32 = 6;

/// Runs the command at the first node. The watch is short unless `flags` set it.
fn restart(cluster: &TestCluster, flags: &[&str]) -> Output {
    let watch: &[&str] = if flags.contains(&"--watch") { &[] } else { &["--watch", "300ms"] };
    cluster.nodes()[0].order(&[&["cluster", "restart"], watch, flags].concat())
}

fn spawn_restart(asked: &TestNode, watch: &str) -> Child {
    spawn(&["cluster", "restart", "--yes", "--watch", watch, "--admin", &asked.admin.to_string()])
}

#[track_caller]
fn expect(output: Output, exit: i32, words: &str) {
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.code() == Some(exit) && said.contains(words), "{}: {said}", output.status);
}

/// How often each node has executed its program again.
fn restarts(cluster: &TestCluster) -> Vec<usize> {
    cluster.nodes().iter().map(|node| node.log().matches("restarting with the installed program").count()).collect()
}

/// Points the cluster's link at `program`, and returns the link.
fn install(cluster: &TestCluster, program: impl AsRef<Path>) -> PathBuf {
    let [link, new] = ["rondo", "rondo.new"].map(|name| cluster.directory.path().join(name));
    symlink(program, &new).and_then(|()| fs::rename(&new, &link)).expect("the directory is ours");
    link
}

/// Installs a script that passes all checks, and runs the shell's `commands` before it serves.
fn install_script(cluster: &TestCluster, commands: &str) {
    let script = cluster.directory.path().join("script");
    let text =
        format!("#!/bin/sh\ncase \"$*\" in *--print-config*) ;; serve*) {commands} ;; esac\nexec {RONDO} \"$@\"\n");
    // A file that this process has written may still be open in the child of another test, and could not be executed.
    let written =
        std::process::Command::new("sh").args(["-c", "printf %s \"$1\" > \"$0\""]).arg(&script).arg(text).status();
    assert!(written.expect("sh starts").success());
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).expect("the file is ours");
    install(cluster, script);
}

/// A running cluster whose nodes were started through the link of [`install`].
fn linked_cluster(count: usize) -> TestCluster {
    let mut cluster = TestCluster::lay_out(count, 1);
    (0..count).for_each(|index| cluster.node(index).program = install(&cluster, RONDO));
    cluster.found();
    cluster
}

/// Gives a node a file of settings of its own. Returns a function that puts lines before the common ones.
fn own_settings(cluster: &mut TestCluster, index: usize) -> impl Fn(&str) + use<> {
    let [common, own] = ["keyspaces.toml", &format!("own{index}.toml")].map(|name| cluster.directory.path().join(name));
    cluster.node(index).set("--config", own.to_str().expect("the path is text"));
    let common = fs::read_to_string(common).expect("it was written");
    move |lines| fs::write(&own, format!("{lines}\n{common}")).expect("the directory is ours")
}

/// Runs `work` beside gets and puts, none of which may fail. A put with an unknown outcome is not repeated.
fn under_load(cluster: &TestCluster, work: impl FnOnce()) {
    let (account, options) = (Account::open("busy", 100, 100), patient().repeatable(false));
    let load = Load::start(&account, || cluster.connect(), &options);
    load.wait_for_more(20);
    work();
    load.wait_for_more(20);
    load.finish_well();
    account.check_all(&cluster.connect(), &options);
}

/// The descriptors that a program would inherit from the node, beside the standard ones.
fn inheritable(node: &TestNode) -> usize {
    let flags = |text: String| u32::from_str_radix(text.split_once("flags:")?.1.split_whitespace().next()?, 8).ok();
    let all = fs::read_dir(format!("/proc/{}/fdinfo", node.pid())).expect("it runs").flatten();
    let all = all.filter_map(|entry| flags(fs::read_to_string(entry.path()).ok()?));
    all.filter(|flags| flags & rustix::fs::OFlags::CLOEXEC.bits() == 0).count() - 3
}

#[test]
fn a_node_checks_the_installed_program_and_starts_it_unnoticed_by_its_supervisor() {
    let mut cluster = TestCluster::lay_out(1, 2);
    let notify = cluster.directory.path().join("notify");
    let supervisor = UnixDatagram::bind(&notify).expect("a socket");
    let configure = own_settings(&mut cluster, 0);
    configure("unready-seconds = 0");
    cluster.node(0).program = install(&cluster, RONDO);
    cluster.node(0).launch_under(&["env", &format!("NOTIFY_SOCKET={}", notify.display())]);
    cluster.init();
    cluster.put("kept", "1");
    let (flags, descriptors) = (["--yes", "--allow-downtime"], inheritable(&cluster.nodes()[0]));
    expect(restart(&cluster, &[]), 0, "pass --yes --allow-downtime");
    expect(restart(&cluster, &["--yes"]), REFUSED, "lack a majority");
    for (lines, words) in
        [("shard = 1", "does not accept the settings"), ("cluster = 'other'", "`cluster` has changed")]
    {
        configure(lines);
        expect(restart(&cluster, &flags), REFUSED, words);
    }
    configure("");
    for (program, words) in [("missing", "n0: cannot run"), ("/bin/true", "is not rondo")] {
        install(&cluster, program);
        expect(restart(&cluster, &flags), REFUSED, words);
    }

    let beside = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let newer = beside.path().join("newer");
    fs::hard_link(RONDO, &newer).expect("it is the same file system");
    install(&cluster, &newer);
    expect(restart(&cluster, &flags), 0, "All members have restarted");
    let node = &cluster.nodes()[0];
    assert!(fs::read_link(format!("/proc/{}/exe", node.pid())).expect("it runs").ends_with("newer"));
    assert_eq!((restarts(&cluster), inheritable(node)), (vec![1], descriptors));
    assert_eq!(cluster.rondo(&["get", "kept"]).stdout, b"1");
    expect(node.order(&["audit", "--json"]), 0, "cluster restart allow_downtime=true commit=true");
    supervisor.set_read_timeout(Some(SOON)).expect("a socket");
    for state in ["READY=1", "STATUS=restarting", "READY=1"] {
        let mut message = [0; 200];
        supervisor.recv(&mut message).expect("it is notified");
        assert!(message.starts_with(state.as_bytes()), "{}", message.escape_ascii());
    }
}

#[test]
#[ignore = "second tier: slow"]
fn racks_restart_under_load_and_a_second_command_fails_no_request_either() {
    let mut cluster = TestCluster::lay_out(4, 1);
    cluster.node(3).set("--rack", "r2");
    cluster.found();
    let plan = json_of(&restart(&cluster, &["--json"]));
    assert_eq!([0, 1, 2].map(|step| plan["steps"][step].as_array().map_or(0, Vec::len)), [1, 2, 1]);
    under_load(&cluster, || {
        // This plan has another order, because another node is asked.
        let other = spawn_restart(&cluster.nodes()[1], "300ms");
        let outputs = [restart(&cluster, &["--yes"]), other.wait_with_output().expect("it ends")];
        assert!(outputs.iter().any(|output| output.status.success()), "{outputs:?}");
    });
    assert_eq!(restarts(&cluster), [1; 4]);
}

#[test]
#[ignore = "second tier: slow"]
fn it_stops_at_a_node_that_does_not_return_and_continues_from_there() {
    let mut cluster = linked_cluster(3);
    install_script(&cluster, "exit 69");
    expect(restart(&cluster, &["--yes", "--timeout", "8s"]), STOPPED, "Asked to stop, and not back: n1");
    assert_eq!(cluster.node(1).wait().code(), Some(69));
    expect(restart(&cluster, &["--yes"]), REFUSED, "n1: it is unreachable");
    assert_eq!(restarts(&cluster), [0, 1, 0]);

    install(&cluster, RONDO);
    cluster.node(1).restart();
    cluster.wait_until_in_sync();
    let steps = |flags| json_of(&restart(&cluster, flags))["steps"].as_array().map_or(0, Vec::len);
    assert_eq!((steps(&["--json"]), steps(&["--json", "--from-start"])), (2, 3));
    expect(cluster.nodes()[1].order(&["cluster", "restart", "--yes", "--watch", "1s"]), 0, "Already restarted: n1.");
    assert_eq!((restarts(&cluster), steps(&["--json"])), (vec![1; 3], 3));
}

#[test]
#[ignore = "second tier: slow"]
fn a_restart_does_not_wait_for_a_move() {
    let mut cluster = TestCluster::lay_out(4, 1);
    cluster.configure("fill-mib-per-second = 1\nrepair-mib-per-second = 1\n");
    cluster.found_with_first(3);
    let client = cluster.connect();
    for key in 0..120 {
        client.put(format!("large{key}"), vec![7; 1_000_000], &patient()).expect("it is stored");
    }
    cluster.node(3).restart();
    expect(cluster.nodes()[0].order(&["cluster", "add", "--yes"]), 0, "has started");
    under_load(&cluster, || {
        let command = spawn_restart(&cluster.nodes()[0], "300ms");
        assert!(eventually(|| restarts(&cluster)[1] == 1));
        expect(cluster.nodes()[0].order(&["cluster", "status"]), 6, "Keys are moving");
        expect(command.wait_with_output().expect("it ends"), 0, "All members have restarted");
    });
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn an_installed_program_that_is_too_old_is_refused() {
    let Some(folder) = released(SIXTH) else { return };
    let cluster = linked_cluster(1);
    install(&cluster, unpack_program(&folder, cluster.directory.path()));
    expect(restart(&cluster, &["--yes", "--allow-downtime"]), REFUSED, "downgrade by hand");
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn members_of_the_last_release_are_upgraded_with_the_same_care_and_can_go_back() {
    let Some(folder) = released(LAST) else { return };
    let mut cluster = TestCluster::lay_out(4, 1);
    let old = unpack_program(&folder, cluster.directory.path());
    let configure = own_settings(&mut cluster, 1);
    configure("");
    cluster.node(2).set("--rack", "r1");
    (0..4).for_each(|index| cluster.node(index).program = install(&cluster, &old));
    cluster.found();
    under_load(&cluster, || {
        install(&cluster, RONDO);
        configure(&format!("advertise = '{}'", cluster.nodes()[1].http));
        expect(restart(&cluster, &["--yes"]), STOPPED, "n1 cannot be used by clients");
        assert_eq!(restarts(&cluster), [0, 1, 0, 0]);
        configure("");
        expect(restart(&cluster, &["--yes"]), 0, "All members have restarted");
        assert_eq!(restarts(&cluster), [1, 2, 1, 1]);
        install(&cluster, &old);
        expect(restart(&cluster, &["--yes", "--only", "n1"]), 0, "The named members have restarted");
        // The released command works with newer members.
        let admin = cluster.nodes()[0].admin.to_string();
        let output = std::process::Command::new(&old)
            .args(["cluster", "restart", "--yes", "--watch", "300ms", "--admin", &admin])
            .output();
        expect(output.expect("it starts"), 0, "All members have restarted");
    });
    // The old program has unblocked the signals.
    (0..4).for_each(|index| cluster.node(index).stop());
}

#[test]
#[ignore = "second tier: needs the released programs"]
fn a_member_of_the_last_release_that_has_delivered_hints_does_not_count_as_crashed() {
    let Some(folder) = released(LAST) else { return };
    let mut cluster = TestCluster::lay_out(4, 1);
    let old = unpack_program(&folder, cluster.directory.path());
    (0..4).for_each(|index| cluster.node(index).program = install(&cluster, &old));
    cluster.found();
    let (account, client) = (Account::open("hinted", 100, 100), cluster.connect());
    // Some keys then have one replica left, so their quorum needs a hint.
    (2..4).for_each(|index| cluster.node(index).stop());
    let count = |cluster: &TestCluster, name| metric(cluster.nodes()[0].admin, name);
    account.write_all(&client, &patient());
    assert!(eventually(|| 0.0 < count(&cluster, "rondo_hints_taken_total")));
    (2..4).for_each(|index| cluster.node(index).launch());
    assert!(eventually(|| 0.0 < count(&cluster, "rondo_hints_handed_over_total")));
    cluster.wait_until_in_sync();
    install(&cluster, RONDO);
    expect(restart(&cluster, &["--yes", "--only", "n0"]), 0, "The named members have restarted");
}
