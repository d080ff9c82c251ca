//! Scheduled backups, pruning, and backups whose older neighbours are damaged, missing or under other keys.

use crate::support::s3::{KEY_ID, S3Server, SECRET};
use crate::support::shell::Shell;
use crate::support::{Mount, TestCluster, eventually, http_json, metric, skip};

const GOOD_AT: &str = "rondo_backup_last_good_timestamp_seconds";

fn one_node() -> (TestCluster, Shell) {
    let cluster = TestCluster::start_with(1, 1, "vnode-bits = 4\n");
    let shell = Shell::beside(&cluster);
    (cluster, shell)
}

#[test]
#[ignore = "second tier: slow"]
fn a_schedule_outlives_its_first_member_and_prunes_what_has_expired() {
    let mut cluster = TestCluster::start(3, 1);
    let shell = Shell::beside(&cluster);
    shell.run("rondo put old value && rondo backup schedule --to backups --every 1s --keep 2s --full-every 2s");
    shell.wait_for("rondo backup list backups", 0, "every key is in it");
    cluster.node(0).kill();
    let mut shell = Shell::beside(&cluster);
    shell.environment.push(format!("RONDO_ADDR={}", cluster.nodes()[1].client));
    let parts = shell.run("rondo put new value && ls -d backups/*-n1").replace('\n', " ");
    shell.wait_for(&format!("ls -d {parts} 2> /dev/null | grep -c ."), 1, "0");
    shell.run("rondo backup schedule --off");
    shell.wait_for("rondo backup verify backups", 0, "every key is in it");
    shell.expect("rondo backup restore backups latest", 0, "2 already existed");
    let good_at = metric(cluster.nodes()[2].admin, GOOD_AT);
    cluster.node(0).restart();
    assert!(0.0 < good_at && eventually(|| good_at <= metric(cluster.nodes()[0].admin, GOOD_AT)));
    shell.wait_for("rondo status", 0, "The last successful backup started");
}

#[test]
fn a_failing_schedule_says_why_and_the_age_survives_a_restart() {
    let (mut cluster, shell) = one_node();
    shell.run("rondo backup schedule --to backups --every 1s --keep 1h");
    shell.wait_for("rondo backup schedule", 0, "The last successful backup");
    shell.wait_for("rm -rf backups && touch backups && test -f backups", 0, "");
    shell.wait_for("rondo backup schedule", 6, "The last attempt FAILED");
    shell.wait_for("rondo status", 0, "OVERDUE");
    let admin = cluster.nodes()[0].admin;
    let good_at = metric(admin, GOOD_AT);
    cluster.node(0).kill();
    cluster.node(0).restart();
    assert!(eventually(|| metric(admin, GOOD_AT) == good_at));
    assert_eq!(http_json(admin, "/overview").expect("it answers")["backup"]["is_overdue"], true);
    shell.run("rm backups");
    shell.wait_for("rondo backup schedule", 6, "have vanished");
    shell.expect("rondo backup create --to backups", 2, "mount it");
    shell.run("test ! -e backups && rondo backup schedule --to backups --every 1s --keep 1h");
    shell.wait_for("rondo backup list backups", 0, "every key is in it");
    shell.wait_for("rondo backup schedule", 0, "every 1s");
}

#[test]
fn a_schedule_that_cannot_be_right_is_refused_and_changes_nothing() {
    let (_cluster, shell) = one_node();
    for (flags, code, words) in [
        ("--to b --every 1h --keep 0d", 2, "at least 1s"),
        ("--to b --every 1h --keep 14", 2, "with a unit"),
        ("--to b --every '0 2 * * *' --keep 1d", 2, "15m, 6h, 14d"),
        ("--to b --every 1d --keep 2d --at 24:00", 2, "00:00 to 23:59"),
        ("--to b --every 1d", 2, "--keep"),
        ("--to gs://b --every 1h --keep 1d", 2, "s3://BUCKET"),
        ("--to b --every 1d --keep 1h", 2, "shorter than the interval"),
        ("--to b --every 1d --keep 99999999999999d", 2, "100 years"),
        ("--to n0/inside --every 1h --keep 1d", 2, "inside the data directory"),
        ("--to . --every 1h --keep 1d", 2, "not a rondo backup directory"),
    ] {
        shell.expect(&format!("rondo backup schedule {flags}"), code, words);
    }
    shell.expect("rondo backup prune . --keep 0s", 2, "at least 1s");
    shell.expect("test ! -e b && rondo backup schedule", 0, "No backups are scheduled");
}

#[test]
#[ignore = "second tier: slow"]
fn a_broken_chain_is_named_and_the_next_backup_is_full() {
    let (_cluster, shell) = one_node();
    for (place, damage, listed) in [
        ("a", "rm -r $full", 5),
        ("b", "rm $full/*.run", 5),
        ("c", "echo > $full/manifest", 5),
        ("d", "printf XX | dd of=$(ls $full/*.run) bs=1 seek=4110 conv=notrunc", 0),
    ] {
        let create = format!("rondo put key {place} && rondo backup create --cluster --to {place}");
        shell.run(&format!("{create} && full=$(echo {place}/*-n0) && {create} && {damage}"));
        let said = shell.expect(&format!("rondo backup list {place}"), listed, "");
        assert!(listed == 0 || !said.contains("every key is in it"), "{said}");
        assert!(!shell.expect(&format!("rondo backup verify {place}"), 5, "DAMAGED").contains("every key is in it"));
        shell.expect(&create, 0, "it could not be based on");
        shell.run(&format!("rm {place}/repository* && rondo backup verify {place} latest && sleep 1"));
        shell.expect(&format!("rondo backup prune {place} --keep 1s && rondo backup verify {place}"), 0, "; 1 kept");
    }
}

#[test]
fn no_increment_rests_on_a_plain_backup_or_a_former_key() {
    let (mut cluster, shell) = one_node();
    shell.run("umask 077; printf '%064d\\n' 1 > old; printf '%064d\\n' 2 > new; cat new old > both");
    shell.run("rondo put key value && rondo backup create --to backups");
    for (file, why) in [("old", "it is not encrypted"), ("both", "under a former cluster key")] {
        cluster.node(0).stop();
        let path = cluster.directory.path().join(file).display().to_string();
        cluster.node(0).set("--cluster-key-file", &path);
        cluster.node(0).restart();
        shell.expect("sudo rondo backup create --to backups", 0, why);
    }
    shell.expect("rondo backup verify backups --cluster-key-file new", 0, "not verified");
    shell.run("rondo backup list backups --cluster-key-file new");
    shell.expect("rondo backup verify backups --cluster-key-file old", 5, "DAMAGED");
    shell.expect("sleep 1; rondo backup prune backups --keep 1s", 0, "0 backups removed");
}

#[test]
fn a_data_directory_is_restored_onto_a_mount_point_for_its_owner() {
    let (mut cluster, shell) = one_node();
    shell.run("rondo put key value && rondo backup create --cluster --to backups");
    cluster.node(0).stop();
    cluster.node(0).lose_disk();
    let Some(_mount) = Mount::tmpfs(&cluster.directory.path().join("n0"), "size=400m,mode=700,uid=7600") else {
        return skip("a tmpfs cannot be mounted here");
    };
    shell.run("mkdir n0/lost+found && rondo backup restore backups latest --to-data n0");
    assert_eq!(shell.run("find n0 ! -uid 7600; ls -d n0.*ing n0/.restoring 2> /dev/null; true"), "n0/lost+found\n");
    shell.expect("rondo backup restore backups latest --to-data n0", 2, "is not empty");
    shell.run("chown -R 0 n0");
    cluster.node(0).restart();
    shell.wait_for("rondo get key", 0, "value");
    cluster.node(0).stop();
}

#[test]
#[ignore = "second tier: needs seaweedfs"]
fn backups_in_a_bucket_survive_outages_and_a_crash_and_show_no_secret() {
    let Some(s3) = S3Server::start() else { return };
    let (mut cluster, environment) = (TestCluster::lay_out(1, 1), s3.environment());
    let launcher: Vec<&str> = ["env"].into_iter().chain(environment.iter().map(String::as_str)).collect();
    cluster.configure("vnode-bits = 4\n");
    cluster.node(0).launch_under(&launcher);
    cluster.init();
    let mut shell = Shell::beside(&cluster);
    shell.environment.extend(s3.environment());
    shell.define("PLACE", "s3://acme-backups/a/b");
    // Three parts of an upload.
    let fill = "for n in $(seq 13); do head -c 1000000 /dev/urandom > $n; rondo put $n @$n; done";
    shell.run(fill);
    let repeated = |cluster: &TestCluster| cluster.nodes()[0].log().matches("object storage failed; retrying").count();
    s3.fail_after(7 << 20);
    std::thread::scope(|scope| {
        let backup = scope.spawn(|| shell.run("rondo backup create --cluster --to PLACE"));
        assert!(eventually(|| s3.is_failing() && 0 < repeated(&cluster)));
        s3.fail_after(i64::MAX);
        backup.join().expect("the outage is waited out");
    });
    shell.run(fill);
    // The increment verifies its parent first, which sends few bytes.
    s3.fail_after(7 << 20);
    shell.run("rondo backup create --cluster --to PLACE > interrupted 2>&1 &");
    assert!(eventually(|| s3.is_failing()), "{}{}", shell.run("cat interrupted"), cluster.nodes()[0].log());
    cluster.node(0).kill();
    s3.fail_after(i64::MAX);
    cluster.node(0).launch_under(&launcher);
    cluster.init();
    shell.expect("rondo backup create --cluster --to PLACE", 0, ", incremental");
    shell.expect("sleep 1; rondo backup prune PLACE --keep 1s && rondo backup verify PLACE", 0, "every key is in it");
    shell.expect("rondo backup restore PLACE latest --keyspace default --as copy", 0, "13 keys restored");
    shell.run("rondo get 13 --keyspace copy | head -c 1000000 | cmp - 13");
    shell.run("rondo backup restore PLACE latest --to-data rebuilt");
    let mut said = cluster.nodes()[0].log();
    for (line, code, words) in [
        ("AWS_SECRET_ACCESS_KEY=wrong rondo backup list PLACE", 2, "check AWS_ACCESS_KEY_ID"),
        ("AWS_ACCESS_KEY_ID=wrong rondo backup verify PLACE", 2, "check AWS_ACCESS_KEY_ID"),
        ("rondo backup create --to s3://missing/a", 70, "create the bucket"),
        ("rondo backup schedule --to s3://missing/a --every 1h --keep 1d", 2, "create the bucket"),
        ("rondo backup list s3://acme-backups/other", 2, "not a rondo backup directory"),
        ("rondo backup list s3://$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY@acme-backups", 2, "takes no credentials"),
    ] {
        said += &shell.expect(line, code, words);
    }
    s3.fail_after(0);
    said += &shell.expect("rondo backup list PLACE", 2, "check the endpoint");
    said += &format!("{:?}", ["/status", "/admin/jobs"].map(|path| http_json(cluster.nodes()[0].admin, path)));
    assert!(!said.contains(SECRET) && !said.contains(KEY_ID), "{said}");
}
