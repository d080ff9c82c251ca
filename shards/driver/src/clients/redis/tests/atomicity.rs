//! The writes that are refused by default, because they would not be atomic.

use super::*;

fn with_default_rules() -> World {
    let mut world = World::new();
    world.clients.node_facts().rules = RedisRules { may_flush: true, ..RedisRules::default() };
    world
}

#[test]
fn a_write_that_would_not_be_atomic_does_nothing_until_the_setting_allows_it() {
    for (lines, name) in [
        ("MSET a 1 b 2", "mset"),
        ("MSET {t}a 1 {t}b 2 {t}a 3", "mset"),
        ("SELECT 1\nMSET a 1 b 2", "mset"),
        ("SELECT 2\nMSET a 1 b 2", "mset"),
        ("RENAME a b", "rename"),
        ("RENAMENX a b", "renamenx"),
        ("MULTI\nSET a 1\nSET b 1\nEXEC", "exec|several-keys"),
        ("MULTI\nGET a\nINCR b\nEXEC", "exec|several-keys"),
        ("MULTI\nSET a 1\nSELECT 2\nSET a 1\nEXEC", "exec|several-keys"),
        ("MULTI\nDEL a b\nEXEC", "exec|several-keys"),
        ("MULTI\nMSET a 1 b 2\nEXEC", "exec|several-keys"),
        ("MULTI\nRENAME a b\nEXEC", "exec|several-keys"),
        ("MULTI\nFLUSHDB\nEXEC", "exec|several-keys"),
        ("MULTI\nINCR a\nDBSIZE\nEXEC", "exec|several-keys"),
        ("MULTI\nEVAL 'return 1' 1 a\nGET b\nEXEC", "exec|several-keys"),
        ("SELECT 1\nMULTI\nSET a 1\nGET a\nEXEC", "exec|lww"),
    ] {
        let mut world = with_default_rules();
        world.send(&format!("{lines}\n"));
        assert!(world.begun.is_empty() && world.created.is_empty() && world.scripts.is_empty(), "{lines}");
        let said = world.read();
        assert!(said.contains("-CROSSSLOT") && said.contains("redis-multi = \"in-order\""), "{lines}: {said}");
        let counted: Vec<_> = world.clients.unsupported().iter().map(|count| (count.name, count.calls)).collect();
        assert_eq!(counted, [(name, 1)], "{lines}");

        world.clients.node_facts().rules.allows_non_atomic = true;
        world.send(&format!("{lines}\n"));
        assert!(!(world.begun.is_empty() && world.created.is_empty()), "{lines}");
    }
}

#[test]
fn reads_deletes_and_writes_of_one_key_need_no_setting() {
    let mut world = with_default_rules();
    for (lines, end) in [
        ("MSET a 1", "+OK"),
        ("MSET a 2 a 3\nGET a", "+OK $1 3"),
        ("RENAME a a", "+OK"),
        ("MULTI\nMSET a 1\nINCR a\nPING\nEXEC", "*3 +OK :2 +PONG"),
        ("MULTI\nGET a\nMGET a b\nEVAL_RO 'return 1' 1 c\nEXEC", "*3 $1 2 *2 $1 2 $-1 :1"),
        ("SET b 1\nDEL a b\nUNLINK a b", ":2 :0"),
        ("SELECT 1\nMULTI\nSET a 1\nEXEC", "*1 +OK"),
        ("MULTI\nGET a\nEXISTS a\nEXEC", "*2 $1 1 :1"),
    ] {
        let said = world.ask(lines);
        assert!(said.ends_with(end), "{lines}: {said}");
    }
    assert_eq!(world.clients.unsupported().calls(), 0);
}

#[test]
fn a_refused_transaction_ends_and_leaves_the_connection_as_it_was() {
    let said = with_default_rules().ask("SET a old\nMULTI\nDEL a\nSELECT 1\nSET b 1\nEXEC\nGET a");
    assert!(said.contains("-CROSSSLOT") && said.ends_with("$3 old"), "{said}");
}

#[test]
fn the_refusal_of_several_keys_after_watch_names_no_setting() {
    let said = with_default_rules().ask("WATCH a\nMULTI\nSET b 1\nEXEC");
    assert!(said.contains("-CROSSSLOT a transaction with WATCH") && !said.contains("redis-multi"), "{said}");
}

#[test]
fn a_transaction_that_has_begun_is_finished_when_the_setting_changes() {
    let mut world = World::new();
    world.send("MULTI\nSET a 1\nMSET b 1 c 1\nRENAME a d\nEXEC\n");
    world.clients.node_facts().rules.allows_non_atomic = false;
    assert!(world.finish().ends_with("*3 +OK +OK +OK"));
}
