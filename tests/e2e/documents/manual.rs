//! Runs the commands of the operator's pages as they are written there.

use std::collections::BTreeSet;

use rondo_client::Login;
use rondo_client::blocking::Client;

use crate::support::account::{Account, Load, patient};
use crate::support::s3::S3Server;
use crate::support::shell::{Shell, first_word};
use crate::support::{REGISTERS, TestCluster, rondo};

const PAGES: [&str; 5] = [
    include_str!("../../../docs/secure.md"),
    include_str!("../../../docs/operations.md"),
    include_str!("../../../docs/backups.md"),
    include_str!("../../../docs/alerts.md"),
    include_str!("../../../docs/recover.md"),
];

/// These act on the machine or on a container. The tests start and restart the nodes in their place.
const OUTSIDE: [&str; 6] = ["docker ", "kubectl ", "systemctl ", "sudo install ", "sudo chown ", "rondo serve "];

/// The lines of the shell blocks, and the commands in the text.
fn commands() -> BTreeSet<&'static str> {
    let in_part = |(index, part): (usize, &'static str)| -> Vec<&'static str> {
        match (index % 2, part.strip_prefix("sh\n")) {
            (0, _) => part
                .split('`')
                .skip(1)
                .step_by(2)
                .filter(|span| span.starts_with("rondo ") || span.starts_with("curl "))
                .collect(),
            (_, block) => {
                block.unwrap_or_default().lines().map(|line| line.split(" # ").next().unwrap_or(line).trim()).collect()
            }
        }
    };
    PAGES.iter().flat_map(|page| page.split("```").enumerate().flat_map(in_part)).collect()
}

#[test]
fn every_command_of_the_manual_is_in_this_file_or_only_names_a_command() {
    for command in commands().into_iter().filter(|command| !OUTSIDE.iter().any(|start| command.starts_with(start))) {
        if !include_str!("manual.rs").contains(&format!("\"{command}\"")) {
            let words: Vec<&str> = command.split(' ').skip(1).chain(["--help"]).collect();
            let usage = String::from_utf8_lossy(&rondo(&words).stdout).into_owned();
            assert!(usage.contains(&format!("Usage: {command} ")), "no test runs `{command}`");
        }
    }
}

/// Founds a closed, encrypted cluster of the first `count` nodes.
fn found_closed(cluster: &mut TestCluster, count: usize, environment: &[String]) -> Shell {
    let mut shell = Shell::beside(cluster);
    shell.environment.extend_from_slice(environment);
    shell.run("test -e cluster.key || (umask 077; openssl rand -hex 32 > cluster.key)");
    let key = cluster.directory.path().join("cluster.key").display().to_string();
    let join = cluster.nodes()[..count].iter().map(|node| node.peer.to_string()).collect::<Vec<_>>().join(",");
    for index in 0..cluster.nodes().len() {
        cluster.node(index).set("--cluster-key-file", &key);
        cluster.node(index).set("--join", &join);
    }
    (0..count).for_each(|index| launch(cluster, index, environment));
    shell.wait_for("sudo rondo cluster init", 0, "");
    shell.wait_for("sudo rondo cluster status", 0, "");
    shell.define("/etc/credstore/rondo.cluster.key", key);
    shell
}

fn launch(cluster: &mut TestCluster, index: usize, environment: &[String]) {
    cluster
        .node(index)
        .launch_under(&["env"].into_iter().chain(environment.iter().map(String::as_str)).collect::<Vec<_>>());
}

fn log_in(shell: &mut Shell) {
    let password = first_word(&shell.run("sudo rondo user create operator --all-rights"));
    shell.run("sudo rondo cluster ca > ca.pem");
    shell.environment.extend([
        "RONDO_USER=operator".to_owned(),
        format!("RONDO_PASSWORD={password}"),
        "RONDO_CACERT=ca.pem".to_owned(),
    ]);
    shell.wait_for("rondo status", 0, "All is well");
}

#[test]
#[ignore = "second tier: a long tour"]
fn a_cluster_is_secured_and_its_members_are_changed() {
    let mut cluster = TestCluster::lay_out(5, 1);
    std::fs::write(
        cluster.directory.path().join("keyspaces.toml"),
        format!("vnode-bits = 5\n{}{REGISTERS}", crate::support::SMALL),
    )
    .expect("written");
    Shell::beside(&cluster).run("(umask 077; openssl rand -hex 32 > cluster.key)");
    let mut shell = found_closed(&mut cluster, 3, &[]);
    shell.run("sudo rondo keyspace create carts --policy siblings");
    let password = first_word(&shell.run("sudo rondo user create shop --write carts"));
    shell.run("sudo rondo user create prometheus --monitor");
    log_in(&mut shell);
    // curl would ask the terminal for the password.
    shell.define("-u shop https://10.0.0.1:7603", format!("-u shop:{password} https://{}", cluster.nodes()[0].http));
    shell.run("rondo put 7 apple --keyspace carts");
    shell.wait_for("curl --cacert ca.pem -u shop https://10.0.0.1:7603/v1/kv/carts/7", 0, "apple");
    for (placeholder, value) in [
        ("NAME …", "shop --read carts"),
        ("NAME --policy …", "prices --policy lww"),
        ("[--keyspace NAME] [--node NAME]", "--keyspace carts --node n1"),
        ("KEYSPACE", "carts"),
    ] {
        shell.define(placeholder, value);
    }
    shell.define(" ADDR", format!(" {}", cluster.nodes()[0].admin));
    shell.define("ADDR,ADDR", cluster.addresses()[..2].join(","));
    let taken = shell.run("rondo put lock me --keyspace registers --if-absent --ttl 30s --json");
    shell.define("CONTEXT", &serde_json::from_str::<serde_json::Value>(&taken).expect("JSON")["context"]);
    for command in [
        "rondo delete lock --keyspace registers --if-version CONTEXT",
        "rondo user set NAME …",
        "rondo keyspace create NAME --policy …",
        "rondo keyspace alter carts --compression zstd",
        "rondo keys KEYSPACE",
        "rondo hotkeys",
        "rondo scrub",
        "rondo scrub --resume",
        "rondo repair [--keyspace NAME] [--node NAME]",
        "rondo cluster retime --yes",
        "rondo log-level info,rondo_storage=debug",
        "rondo cluster ca --add --out ca.pem",
        "rondo cluster ca --retire --out ca.pem",
    ] {
        shell.run(command);
    }
    shell.wait_for("rondo status --admin-port ADDR", 0, "All is well");
    shell.wait_for("rondo status --admin ADDR", 0, "All is well");
    shell.expect("rondo user remove anonymous", 3, "already disabled");
    cluster.node(1).stop();
    cluster.node(1).launch();
    shell.run("until rondo status --addr ADDR,ADDR > /dev/null; do sleep 1; done");
    change_members(&mut cluster, &shell);
    shell.wait_for("rondo get 7 --keyspace carts", 0, "apple");
}

fn change_members(cluster: &mut TestCluster, shell: &Shell) {
    let order = |command| {
        shell.wait_for(command, 0, "");
        shell.wait_for("rondo cluster status", 0, "");
    };
    let join = |cluster: &mut TestCluster, index: usize| {
        cluster.node(index).launch();
        shell.wait_for("rondo status", 0, &format!("No keys are stored on n{index}"));
    };
    join(cluster, 4);
    cluster.node(2).kill();
    order("rondo cluster replace n2 n4 --yes");
    order("rondo cluster remove n2");
    cluster.node(2).lose_disk();
    join(cluster, 2);
    shell.run("rondo cluster add");
    ["rondo cluster add --yes", "rondo cluster set-weight n4 2 --yes", "rondo cluster set-rack n4 zone-b --yes"]
        .into_iter()
        .for_each(order);
    shell.expect("rondo cluster abort", 3, "no keys are moving");
    order("rondo cluster leave n2 --yes");
    assert!(cluster.node(2).wait().success());
}

#[test]
#[ignore = "second tier: a long tour"]
fn backups_are_made_and_restored_and_losses_are_accepted() {
    let mut cluster = TestCluster::start(3, 1);
    let mut shell = Shell::beside(&cluster);
    shell.define("PLACE", "backups");
    shell.define("ADDR", cluster.nodes()[0].client);
    shell.define("DATA", "rebuilt");
    shell.run("rondo put 7 apple --keyspace carts && rondo put session revoked");
    shell.define("ID", first_word(&shell.run("rondo backup create --cluster --to PLACE")));
    shell.run("rondo delete session && rondo keyspace drop carts --yes");
    shell.wait_for("rondo backup restore PLACE latest --keyspace carts", 0, "1 key restored");
    shell.expect("rondo backup restore PLACE latest --keyspace carts --as old-carts", 0, "1 key restored");
    shell.expect("rondo get 7 --keyspace old-carts && rondo keyspace list | grep old-carts.*siblings", 0, "apple");
    shell.expect("rondo get session", 1, "");
    for command in [
        "rondo backup create --to PLACE --keyspace carts --full",
        "rondo backup list PLACE",
        "rondo backup verify PLACE",
        "rondo backup prune PLACE --keep 14d",
        "rondo backup schedule --off",
        "rondo backup schedule",
        "rondo backup restore PLACE ID --addr ADDR",
        "rondo backup restore PLACE ID --with PLACE:ID",
        "rondo backup restore PLACE ID --name n1 --to-data DATA --shards 2",
        "rondo damage list --addr ADDR",
    ] {
        shell.run(command);
    }
    shell.expect("rondo damage accept --addr ADDR --yes", 3, "no missing data");
    shell.expect("rondo damage list --data DATA", 0, "new-directory");
    shell.run("rondo damage accept --data DATA --yes");
    (1..3).for_each(|index| cluster.node(index).kill());
    shell.wait_for("rondo cluster recover --lost n1,n2", 3, "--force");
}

#[test]
#[ignore = "second tier: needs seaweedfs"]
fn after_the_loss_of_all_nodes_programs_find_their_keys_with_their_old_logins() {
    let Some(s3) = S3Server::start() else { return };
    let (mut cluster, environment) = (TestCluster::lay_out(4, 1), s3.environment());
    let mut shell = found_closed(&mut cluster, 3, &environment);
    shell.run("sudo rondo keyspace create orders --replicas 2 --ttl-max 30d");
    let password = first_word(&shell.run("sudo rondo user create shop --write default,orders"));
    log_in(&mut shell);
    let ca_file = std::fs::read(cluster.directory.path().join("ca.pem")).expect("it was written");
    let login = Login::new("shop", password).trust_pem(ca_file).expect("a CA file");
    let addresses = cluster.addresses();
    let connect = || Client::connect_as(login.clone(), &addresses[..2]).expect("the program logs in");
    let account = Account::open("order", 500, 100);
    account.write_all(&connect(), &patient());
    let load = Load::start(&account, connect, &patient());
    shell.run("sudo rondo backup schedule --to s3://acme-backups/rondo --every 1h --keep 14d");
    let first = first_word(&shell.wait_for(
        "rondo backup list s3://acme-backups/rondo --cluster-key-file cluster.key | grep 'every key is in it'",
        0,
        "",
    ));
    shell.run("sudo rondo backup schedule --to s3://acme-backups/rondo --every 2s --keep 4s --full-every 5s");
    launch(&mut cluster, 3, &environment);
    shell.wait_for("rondo status", 0, "No keys are stored on n3");
    shell.run("rondo cluster add --yes");
    shell.wait_for("rondo cluster status", 0, "");
    cluster.node(2).kill();
    cluster.node(2).lose_disk();
    launch(&mut cluster, 2, &environment);
    shell.wait_for("rondo status", 0, "4 nodes answer");
    load.wait_for_more(200);
    load.finish();
    let finished = format!(
        "test $(rondo backup schedule --json | grep -o '\"good_unix\":[0-9]*' | cut -d: -f2) -gt {}",
        shell.run("date +%s").trim()
    );
    shell.wait_for(&finished, 0, "");
    shell.wait_for(
        &format!("rondo backup list s3://acme-backups/rondo --cluster-key-file cluster.key | grep -c '^{first}: the'"),
        1,
        "0",
    );
    let keyspaces = "rondo keyspace list | grep orders | tr -s ' ' | cut -d' ' -f1-8";
    let before = (shell.run("rondo user list"), shell.run(keyspaces));
    for index in 0..4 {
        cluster.node(index).kill();
        cluster.node(index).lose_disk();
    }

    let fresh = found_closed(&mut cluster, 2, &environment);
    fresh.run("sudo rondo backup restore s3://acme-backups/rondo latest --cluster --cluster-key-file /etc/credstore/rondo.cluster.key");
    fresh.run("sudo rondo backup schedule --to s3://acme-backups/rondo-2 --every 1h --keep 14d");
    shell.wait_for("rondo status", 0, "The last successful backup");
    assert_eq!((shell.run("rondo user list"), shell.run(keyspaces)), before);
    account.check_all(&connect(), &patient());
    shell.expect("env -u RONDO_USER -u RONDO_PASSWORD rondo get key", 3, "log in");
}
