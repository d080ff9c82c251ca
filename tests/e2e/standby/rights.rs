//! The right that only copies, the consent to a switch, the record of both, and a standby's own suspensions.

use super::{await_copy, shell_of};
use crate::released::{LAST, released, unpack_program};
use crate::support::TestCluster;
use crate::support::shell::Shell;

const FOLLOW: &str = "rondo standby follow @A --user link --password-file link.password --ca a.pem --addr @B";

fn create_link(shell: &Shell, rights: &str) {
    shell.run(&format!("rondo user create link {rights} > link.password && rondo cluster ca --out a.pem"));
}

/// The variables with which a command logs in as `user`, and trusts the file `ca`.
fn login(user: &str, ca: &str) -> String {
    format!("RONDO_USER={user} RONDO_PASSWORD=$(cat {user}.password) RONDO_CACERT={ca}")
}

#[test]
fn a_user_that_only_copies_switches_once_for_each_consent_and_both_sites_record_it() {
    let (a, b) = (TestCluster::start(2, 1), TestCluster::start(1, 1));
    let shell = shell_of(&a, &b);
    create_link(&shell, "--copy '*'");
    shell.run(&format!("rondo user create shop --write default > shop.password && rondo put key 1 && {FOLLOW}"));
    await_copy(&shell);
    shell.run("rondo cluster ca --out both.pem --addr @B");
    shell.expect(&format!("{} rondo get key --addr @B", login("shop", "a.pem")), 3, "not signed by the given CA file");
    shell.run(&format!("for site in @A @B; do {} rondo get key --addr $site || exit; done", login("shop", "both.pem")));

    shell.expect("rondo standby switch --addr @B", 3, "rondo standby allow-switch link");
    shell.expect("rondo standby allow-switch link --ca both.pem --addr @B", 3, "make the change there");
    shell.expect("rondo standby allow-switch shop --ca both.pem", 3, "lacks the right");
    shell.expect("rondo standby allow-switch link --ca link.password", 2, "not the CA file");
    shell.run("rondo standby allow-switch link --ca a.pem");
    shell.wait_for("rondo standby switch --addr @B", 3, "without the authority of this cluster");
    shell.run("rondo standby allow-switch link --ca both.pem");
    shell.wait_for("rondo standby switch --addr @B", 0, "has every write");
    shell.run("rondo put key 2 --addr @B");
    shell.wait_for(&format!("{} rondo get key", login("shop", "both.pem")), 0, "2");

    shell.expect("rondo standby switch", 3, "needs an admin of the primary");
    for command in
        ["users allow_switch name=link", "link.*standby enrol", "link.*standby pause", "link.*standby hand-over"]
    {
        shell.wait_for(&format!("rondo audit | grep '{command}'"), 0, "");
    }
    shell.run("rondo audit --addr @B | grep 'standby follow' && rondo audit --addr @B | grep 'standby switch'");
    shell.run("rondo standby allow-switch link --ca both.pem --addr @B");
    shell.expect("rondo standby switch", 0, "has every write");
}

#[test]
fn a_right_for_some_keyspaces_copies_no_other_keys_and_no_other_users() {
    let (a, b) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    let shell = shell_of(&a, &b);
    shell.run("rondo keyspace create brief && rondo put cart milk --keyspace carts && rondo put wage 1");
    create_link(&shell, "--copy carts,brief --monitor");
    shell.run("rondo user create payroll --write default && rondo user create shop --write carts,default");
    shell.expect(FOLLOW, 3, "may not copy all keyspaces");
    shell.expect(&format!("{FOLLOW} --keyspace carts,default"), 3, "may not copy the keyspace default");
    shell.run(&format!("{FOLLOW} --keyspace carts,brief"));
    await_copy(&shell);
    shell.expect(&format!("{} rondo standby verify --addr @B", login("link", "a.pem")), 3, "not signed");
    shell.run("rondo cluster ca --out both.pem --addr @B");
    shell.expect(&format!("{} rondo standby verify --addr @B", login("link", "both.pem")), 0, "deleted ones: 1.");
    let users = shell.expect("rondo user list --addr @B", 0, "write carts");
    assert!(!users.contains("payroll") && !users.contains("default"), "{users}");

    shell.run("rondo keyspace drop brief --yes && rondo put cart bread --keyspace carts");
    shell.wait_for("rondo get cart --keyspace carts --addr @B", 0, "bread");
    shell.run("rondo user set link --copy default");
    shell.wait_for("rondo standby status --addr @B", 6, "may not copy the keyspace carts");
    shell.expect("rondo get cart --keyspace carts --addr @B", 0, "bread");
}

#[test]
fn each_site_of_a_link_that_only_copies_changes_its_own_authority_and_can_be_restored() {
    let (a, b) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    let mut shell = shell_of(&a, &b);
    create_link(&shell, "--copy '*'");
    shell.run(&format!("rondo user create shop --write default > shop.password && {FOLLOW}"));
    await_copy(&shell);
    for (site, step) in [("@A", "add"), ("@A", "retire"), ("@B", "add"), ("@B", "retire")] {
        shell.run(&format!("rondo cluster ca --{step} --addr {site} && rondo put key {step}"));
        shell.wait_for("rondo get key --addr @B", 0, step);
    }
    assert_eq!(shell.run("rondo cluster ca --addr @B > both.pem && cat both.pem").matches("BEGIN").count(), 2);
    shell.run(&format!("for site in @A @B; do {} rondo get key --addr $site || exit; done", login("shop", "both.pem")));

    let third = TestCluster::start(1, 1);
    shell.define("@C", third.nodes()[0].client);
    shell.run("rondo backup create --cluster --to $PWD/backups --addr @B");
    shell.run("rondo backup restore $PWD/backups latest --addr @C");
    shell.expect("rondo get key --addr @C", 0, "retire");
}

#[test]
fn a_standby_without_a_link_suspends_a_user_until_it_resumes_that_itself() {
    let (a, b) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    let shell = shell_of(&a, &b);
    create_link(&shell, "--standby");
    shell.run(&format!("rondo user create shop --read default > shop.password && rondo put key 1 && {FOLLOW}"));
    await_copy(&shell);
    shell.expect("rondo user remove link", 0, "`rondo user suspend link` there");
    shell.expect("rondo user remove shop --addr @B", 3, "`rondo user suspend shop` stops");
    shell.expect("rondo user suspend absent --addr @B", 3, "no user absent");
    shell.run("rondo user suspend shop --addr @B");
    let get = format!("{} rondo get key --addr @B", login("shop", "a.pem"));
    shell.wait_for(&get, 3, "suspended");

    create_link(&shell, "--standby");
    shell.run(&format!("{FOLLOW} && rondo put key 2"));
    shell.wait_for("rondo get key --addr @B", 0, "2");
    shell.expect("rondo standby switch --addr @B", 0, "has every write");
    shell.expect("rondo quota list --addr @B", 0, "suspended");
    shell.expect(&get, 3, "suspended");
    shell.run("rondo user resume shop --addr @B");
    shell.wait_for(&get, 0, "2");
}

/// The link applies the primary's settings as soon as it has its new login, and so races with the command. Commands
/// that run at the same time cause that race far more often.
#[test]
fn follow_with_a_new_login_succeeds_if_its_changes_are_made_meanwhile() {
    let (a, b) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    let shell = shell_of(&a, &b);
    create_link(&shell, "--standby");
    shell.run(FOLLOW);
    await_copy(&shell);
    for round in ["1", "2", "3"] {
        shell.run("rondo user remove link");
        create_link(&shell, "--standby");
        let start = format!("for _ in 1 2 3 4; do {FOLLOW} & started=\"$started $!\"; done");
        shell.run(&format!("{start}; for command in $started; do wait $command || exit; done"));
        shell.run(&format!("rondo put key {round}"));
        shell.wait_for("rondo get key --addr @B", 0, round);
    }
}

#[test]
fn rejoin_names_each_change_of_users_that_it_undoes() {
    let (a, b) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    let shell = shell_of(&a, &b);
    create_link(&shell, "--copy '*'");
    shell.run("for name in removed renewed limited paused slowed; do rondo user create $name --write default; done");
    shell.run(FOLLOW);
    await_copy(&shell);
    shell.run("rondo standby promote --even-if-alive --addr @B && rondo cluster ca --out b.pem --addr @B");
    shell.run("rondo user remove removed && rondo user remove renewed && rondo user create renewed --write default");
    shell.run("rondo user create added && rondo user set limited --read default && rondo user suspend paused");
    shell.run("rondo quota set --user slowed --requests 5");
    let said = shell.run("rondo standby rejoin @B --save unsent --user link --password-file link.password --ca b.pem");
    for change in [
        "has no user added",
        "limited may write default. Here it could read default",
        "serves paused, which was suspended here",
        "has the user removed, which this cluster has removed",
        "renewed has another password",
        "slowed has another quota",
    ] {
        assert!(said.contains(change), "{change}: {said}");
    }
    shell.wait_for("rondo standby status", 0, "has every write");
}

#[test]
#[ignore = "second tier: needs a released program"]
fn the_last_release_follows_and_is_followed_with_full_trust() {
    let Some(folder) = released(LAST) else { return };
    let (new, mut old) = (TestCluster::start(1, 1), TestCluster::lay_out(1, 1));
    old.node(0).program = unpack_program(&folder, old.directory.path());
    old.node(0).restart();
    let shell = shell_of(&new, &old);
    create_link(&shell, "--standby --monitor");
    shell.run(&format!("rondo user create other --copy carts && {FOLLOW}"));
    await_copy(&shell);
    for (standby, primary) in [("@B", "@A"), ("@A", "@B")] {
        shell.run(&format!("rondo put key {primary} --addr {primary}"));
        shell.expect(&format!("{} rondo standby verify --addr {standby}", login("link", "a.pem")), 0, "agree");
        shell.expect(&format!("rondo standby switch --addr {standby}"), 0, "has every write");
    }
    shell.expect("rondo user list", 0, "copy carts");
}
