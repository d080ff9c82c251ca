//! The mistakes that `rondo standby` refuses, each with its reason.

use super::{await_copy, shell_of};
use crate::support::{TestCluster, eventually, http_get};

#[test]
fn links_that_would_lose_data_or_form_no_chain_are_refused() {
    let [primary, standby, third] = [(); 3].map(|()| TestCluster::start(1, 1));
    let mut shell = shell_of(&primary, &standby);
    shell.define("@C", third.nodes()[0].client);
    shell.define("@HTTP", primary.nodes()[0].admin);
    standby.put("own", "data");
    for (command, code, words) in [
        ("follow @B --addr @B", 3, "cannot follow itself"),
        ("follow @A --addr @B", 3, "has keys of its own"),
        ("follow @A --keyspace absent --discard --addr @B", 2, "no keyspace absent"),
        ("follow @HTTP --addr @B", 3, "cannot ask the primary"),
        ("follow @A --user link --password-file absent --addr @B", 2, "cannot use absent"),
        ("follow @A --hold 0 --addr @B", 2, "between"),
        ("switch --addr @B", 3, "not a standby"),
        ("promote --addr @B", 3, "not a standby"),
        ("verify --addr @B", 3, "not a standby"),
        ("rejoin @A --save unsent --addr @B", 3, "has not taken over"),
        ("forget @B", 3, "no such standby"),
    ] {
        shell.expect(&format!("rondo standby {command}"), code, words);
    }
    shell.expect("rondo put own still --addr @B && rondo standby status", 0, "has no standby");

    shell.run("rondo put cart milk --keyspace carts && rondo standby follow @A --keyspace carts --discard --addr @B");
    await_copy(&shell);
    shell.expect("rondo get cart --keyspace carts --addr @B", 0, "milk");
    for (command, words) in [
        ("follow @B --discard", "follows this one"),
        ("follow @B --addr @C", "a standby has no standbys"),
        ("follow @C --discard", "a standby has no standbys"),
        ("follow @C --addr @B", "standby of another cluster"),
        ("switch --reached-at @B --addr @B", "only some keyspaces"),
        ("promote --addr @B", "still answers"),
    ] {
        shell.expect(&format!("rondo standby {command}"), 3, words);
    }
    shell.expect("rondo standby promote --even-if-alive --addr @B", 0, "may be missing");
    shell.expect("rondo standby forget @B", 0, "has no standby");
}

#[test]
fn a_link_waits_for_a_member_that_starts_and_names_one_that_does_not() {
    let (primary, mut standby) = (TestCluster::start(1, 1), TestCluster::start(3, 1));
    let shell = shell_of(&primary, &standby);
    standby.node(2).stop();
    shell.expect("rondo standby follow @A --addr @B", 3, "n2: the node is unreachable");
    standby.node(2).launch();
    shell.expect("rondo standby follow @A --addr @B", 0, "This cluster is a standby of");
}

#[test]
fn a_link_needs_its_right_and_takes_another_login() {
    let (primary, standby) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    let shell = shell_of(&primary, &standby);
    shell.run("rondo put key value && rondo standby follow @A --addr @B");
    await_copy(&shell);
    shell.run("rondo user create shop --read default > shop.password");
    shell.wait_for("rondo standby status --addr @B", 6, "--standby");
    shell.expect("rondo standby promote --addr @B", 3, "still answers");
    shell.run(
        r"(printf '\357\273\277'; rondo user create link --standby) > link.password; rondo cluster ca --out ca.pem",
    );
    shell.expect("rondo standby follow @A --user shop --password-file shop.password --addr @B", 3, "--standby");
    shell.expect("rondo standby follow @A --user link --password-file shop.password --addr @B", 3, "password");
    shell.expect(
        "rondo standby follow @A --user link --password-file link.password --ca shop.password --addr @B",
        2,
        "PEM",
    );
    shell.run("rondo standby follow @A --user link --password-file link.password --ca ca.pem --addr @B");
    shell.run(
        "rondo cluster ca --add --out ca.pem && rondo put key later && rondo quota set --user shop --requests 1000",
    );
    let get = "RONDO_USER=shop RONDO_PASSWORD=$(cat shop.password) RONDO_CACERT=ca.pem rondo get key --addr @B";
    shell.wait_for(get, 0, "later");
    shell.wait_for("rondo quota list --addr @B", 0, "shop");
    shell.run("rondo cluster ca --retire --out ca.pem && rondo put key last");
    shell.wait_for(get, 0, "last");
    let password = shell.run("tail -c +4 link.password");
    assert!(
        !standby.nodes()[0].log().contains(password.trim())
            && !shell.run("rondo audit --addr @B").contains(password.trim())
    );
}

#[test]
fn a_standby_stops_at_a_restored_primary_and_at_another_cluster() {
    let (mut primary, standby) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    let shell = shell_of(&primary, &standby);
    shell.run("rondo put key early && rondo standby follow @A --addr @B");
    await_copy(&shell);
    primary.node(0).stop();
    shell.run("cp -a n0 earlier");
    primary.node(0).restart();
    primary.put("key", "late");
    shell.wait_for("rondo get key --addr @B", 0, "late");

    primary.node(0).stop();
    shell.run("rm -r n0 && mv earlier n0");
    primary.node(0).restart();
    shell.wait_for("rondo standby status --addr @B", 6, "restored to an earlier state");

    primary.node(0).stop();
    primary.node(0).lose_disk();
    primary.node(0).restart();
    primary.put("key", "foreign");
    shell.wait_for("rondo standby status --addr @B", 6, "another cluster answers");
    shell.expect("rondo get key --addr @B", 0, "late");
}

#[test]
fn a_promotion_during_the_first_copy_has_to_be_confirmed() {
    let (mut primary, standby) = (TestCluster::start(3, 1), TestCluster::start(1, 1));
    let shell = shell_of(&primary, &standby);
    shell.run("rondo keyspace create single --replicas 1");
    primary.node(2).kill();
    shell.run("rondo standby follow @A --addr @B");
    shell.wait_for("rondo standby status --addr @B", 6, "too few replicas of the primary answer");
    shell.expect("rondo get key --addr @B", 3, "first copy has not ended");
    shell.expect("rondo standby switch --addr @B", 3, "first copy has not ended");
    let (code, said) = shell.try_run("rondo backup create --to $PWD/backups --addr @B");
    assert!(code != 0 && said.contains("has not copied all keys"), "{code}: {said}");
    let probe = |path| http_get(standby.nodes()[0].admin, path).map(|(status, _)| status);
    assert_eq!(["/health/ready", "/health/primary"].map(probe), [Some(503); 2]);
    (0..2).for_each(|index| primary.node(index).kill());
    shell.expect("rondo standby promote --addr @B", 3, "keys of any age");
    shell.expect("rondo standby promote --even-if-incomplete --addr @B", 0, "keys of any age may be missing");
    standby.put("key", "value");
    assert!(eventually(|| ["/health/ready", "/health/primary"].map(probe) == [Some(200); 2]));
}

#[test]
#[ignore = "second tier: slow"]
fn a_standby_that_has_lost_most_replicas_claims_nothing_until_it_has_copied_again() {
    let (primary, mut standby) = (TestCluster::start(1, 1), TestCluster::start(3, 1));
    let mut shell = shell_of(&primary, &standby);
    shell.define("@OTHER", standby.nodes()[1].client);
    shell.run("rondo standby follow @A --addr @B");
    await_copy(&shell);
    standby.node(0).stop();
    primary.put("key", "value");
    shell.wait_for("rondo get key --addr @OTHER", 0, "value");
    for index in 1..3 {
        standby.node(index).kill();
        standby.node(index).lose_disk();
    }
    standby.node(0).launch();
    shell.wait_for("rondo cluster recover --lost n1,n2 --force --yes --addr @B", 0, "");
    (1..3).for_each(|index| standby.node(index).launch());
    standby.nodes().iter().for_each(|node| node.wait_until_ready());

    let status = shell.wait_for("rondo standby status --addr @B", 6, "has lost most replicas");
    assert!(!status.contains("has every write"), "{status}");
    for command in ["switch", "promote --even-if-alive", "verify", "follow @A"] {
        shell.expect(&format!("rondo standby {command} --addr @B"), 3, "follow --discard");
    }
    shell.run("rondo standby follow @A --discard --addr @B");
    await_copy(&shell);
    shell.expect("rondo get key --addr @B", 0, "value");
}

#[test]
fn a_primary_limits_the_hold_that_a_standby_has_asked_for() {
    let (primary, standby) = (TestCluster::start(2, 1), TestCluster::start(1, 1));
    let shell = shell_of(&primary, &standby);
    shell.run("rondo standby follow @A --hold 2d --addr @B");
    await_copy(&shell);
    let hold = || {
        let site: serde_json::Value =
            serde_json::from_str(&shell.run("rondo standby status --json || true")).expect("JSON");
        site["links"][0]["hold_seconds"].as_u64()
    };
    shell.expect("rondo standby limit --hold 0", 2, "between");
    shell.expect("rondo standby limit --hold 1h", 0, "for at most 1h");
    assert_eq!(hold(), Some(3600));
    shell.run("rondo put key later");
    shell.wait_for("rondo get key --addr @B", 0, "later");
    shell.run("rondo standby limit --hold none");
    assert_eq!(hold(), Some(2 * 24 * 3600));
}

#[test]
fn no_advice_leads_to_dropping_the_writes_of_a_promoted_site() {
    let [mut former, mut promoted, mut second] = [(); 3].map(|()| TestCluster::start(1, 1));
    let mut shell = shell_of(&former, &promoted);
    shell.define("@C", second.nodes()[0].client);
    shell.run("rondo put early x && rondo standby follow @A --addr @B && rondo standby follow @A --addr @C");
    await_copy(&shell);
    shell.wait_for("rondo standby status --addr @C", 0, "has every write");
    former.node(0).kill();
    // The two standbys are promoted without hearing of each other.
    promoted.node(0).kill();
    shell.wait_for("rondo standby promote --addr @C", 0, "may be missing");
    shell.run("rondo put at-c x --addr @C");
    second.node(0).kill();
    promoted.node(0).restart();
    shell.wait_for("rondo standby promote --addr @B", 0, "may be missing");
    shell.run("rondo put at-b x --addr @B");
    second.node(0).restart();
    former.node(0).restart();
    shell.wait_for("rondo standby status", 6, &format!("{} has taken over", promoted.nodes()[0].client));

    shell.expect("rondo standby rejoin @A --save wrong --addr @B", 3, "give the command there");
    for flags in ["", "--discard"] {
        shell.expect(&format!("rondo standby follow @A {flags} --addr @B"), 3, "It has replaced that cluster");
        shell.expect(&format!("rondo standby follow @B {flags} --addr @C"), 3, "`rondo standby rejoin` here");
    }
    shell.expect("rondo standby rejoin @B --save unsent --addr @C", 0, "unsent/missing/default.jsonl: 1 key");
    shell.wait_for("rondo get at-b --addr @C", 0, "x");
    second.node(0).kill();
    shell.run("rondo standby forget @C --addr @B");
    shell.run("rondo standby promote --even-if-alive");
    shell.expect("rondo standby follow @A --discard --even-if-promoted --addr @B", 0, "is a standby of");
    shell.run("rondo put again x");
    shell.wait_for("rondo get again --addr @B", 0, "x");
    shell.run("rondo put still x");
}

#[test]
fn the_standby_of_a_suspended_user_copies_nothing_until_that_is_resumed() {
    let (primary, standby) = (TestCluster::start(1, 1), TestCluster::start(1, 1));
    let shell = shell_of(&primary, &standby);
    shell.run("rondo user create link --standby > link.password && rondo cluster ca --out ca.pem");
    shell.run("rondo standby follow @A --user link --password-file link.password --ca ca.pem --addr @B");
    await_copy(&shell);
    shell.run("rondo user suspend link");
    shell.wait_for("rondo standby status --addr @B", 6, "the user is suspended");
    shell.run("rondo put key value");
    shell.expect("rondo get key --addr @B", 1, "");
    shell.run("rondo user resume link");
    shell.wait_for("rondo get key --addr @B", 0, "value");
}
