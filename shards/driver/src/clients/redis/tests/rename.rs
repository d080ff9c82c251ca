//! `RENAME` and `RENAMENX`, beside failures and other clients.

use std::collections::BTreeSet;

use super::*;

/// Plays every interleaving of the first ten requests of two clients. Returns their replies, and then `MGET a b`.
fn outcomes(setup: &str, lines: [&str; 2]) -> BTreeSet<[String; 3]> {
    let mut world = World::new();
    let clients = [world.client, world.connect()];
    let play = |choices: usize| {
        world.keys.clear();
        world.ask(setup);
        for (client, line) in clients.into_iter().zip(lines) {
            world.client = client;
            world.send(&format!("{line}\n"));
        }
        for step in 0..10 {
            let Some(last) = world.begun.len().checked_sub(1) else { break };
            world.answer(if choices >> step & 1 == 0 { 0 } else { last });
        }
        // The latest request goes first, which lets one client finish.
        while let Some(last) = world.begun.len().checked_sub(1) {
            world.answer(last);
        }
        let [first, second] = clients.map(|client| {
            world.client = client;
            world.read()
        });
        [first, second, world.ask("MGET a b")]
    };
    (0..1 << 10).map(play).collect()
}

#[test]
fn a_rename_keeps_its_position_in_a_pipeline_and_in_a_transaction() {
    let mut world = World::new();
    world.send("HSET a f 1\nRENAME a b\nHGET b f\n");
    for keys in ["a", "b", "a", "b", "a", "b"] {
        assert_eq!(world.begun_keys(), keys);
        world.answer(0);
    }
    assert_eq!(world.read(), ":1 +OK $1 1");
    let said = world.ask("MULTI\nRENAME a c\nRENAME b b\nRENAMENX b b\nRENAMENX b c\nEXISTS a b c\nEXEC");
    assert!(said.ends_with("*5 -ERR no such key +OK :0 :1 :1"), "{said}");
}

#[test]
fn a_failure_at_any_step_keeps_the_value_and_says_whether_it_was_copied() {
    for step in 0..4 {
        let mut world = World::new();
        world.ask("MSET a 1 b 2");
        world.send("MULTI\nRENAME a b\nDEL a\nEXEC\n");
        (0..step).for_each(|_| world.answer(0));
        world.refuse(0, Refusal::NotEnoughReplicas);
        let (error, target) = if step < 3 { ("-NOREPLICAS", 2) } else { ("-UNKNOWN the value was copied", 1) };
        let said = world.finish();
        assert!(said.contains(error) && said.contains("-TRYAGAIN not executed"), "{said}");
        assert_eq!(world.ask("MGET a b"), format!("*2 $1 1 $1 {target}"));
    }
}

#[test]
fn opposite_renames_never_delete_both_keys() {
    for setup in ["SET a 1", "MSET a 1 b 1"] {
        let all = outcomes(setup, ["RENAME a b", "RENAME b a"]);
        assert!(1 < all.len() && all.iter().all(|[.., keys]| keys.contains("$1 1")), "{all:?}");
    }
}

#[test]
fn a_concurrent_increment_is_neither_lost_nor_doubled() {
    let keys = outcomes("SET a 5", ["RENAMENX a b", "INCR a"]).into_iter().map(|outcome| outcome.join(" "));
    assert_eq!(Vec::from_iter(keys), [":1 :1 *2 $1 1 $1 5", ":1 :6 *2 $-1 $1 6"]);
}

#[test]
fn a_slow_rename_does_not_overwrite_what_a_faster_one_has_moved() {
    let all = outcomes("SET a 1", ["RENAME a b", "SET a 2\nRENAME a b"]);
    assert!(all.iter().all(|[.., keys]| keys == "*2 $-1 $1 2"), "{all:?}");
}

#[test]
fn only_one_of_two_clients_gets_an_absent_target() {
    let all = outcomes("MSET a 1 c 2", ["RENAMENX a b", "RENAMENX c b"]).into_iter().map(|outcome| outcome.join(" "));
    assert_eq!(Vec::from_iter(all), [":0 :1 *2 $1 1 $1 2", ":1 :0 *2 $-1 $1 1"]);
}

#[test]
fn only_one_of_two_renames_of_a_key_succeeds_and_the_other_changes_nothing() {
    let all = |setup, lines| Vec::from_iter(outcomes(setup, lines).into_iter().map(|outcome| outcome.join(" ")));
    assert_eq!(
        all("MSET a 1 b 2", ["RENAME a b", "RENAME a c"]),
        ["+OK -ERR no such key *2 $-1 $1 1", "-ERR no such key +OK *2 $-1 $1 2"]
    );
    assert_eq!(
        all("SET a 1", ["RENAMENX a b", "RENAMENX a c"]),
        ["-ERR no such key :1 *2 $-1 $-1", ":1 -ERR no such key *2 $-1 $1 1"]
    );
    assert_eq!(
        all("MSET a 1 b 2", ["RENAME a b", "RENAME a b"]),
        ["+OK -ERR no such key *2 $-1 $1 1", "-ERR no such key +OK *2 $-1 $1 1"]
    );
    assert_eq!(
        all("MSET a 1 b 2", ["RENAME a b", "GETDEL a"]),
        ["+OK $-1 *2 $-1 $1 1", "-ERR no such key $1 1 *2 $-1 $1 2"]
    );
}

/// Renames among four keys, of which one has a value. Any request may fail, as it does when its node crashes.
#[test]
fn no_interleaving_of_renames_and_failures_loses_the_value_or_gives_it_to_two_clients() {
    let mut world = World::new();
    let clients = [world.client, world.connect(), world.connect(), world.connect()];
    for seed in 0..1500 {
        let mut state: u64 = seed;
        let mut below = |bound: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) as usize % bound
        };
        let (has_one_source, may_fail) = (seed % 2 == 0, seed % 3 == 0);
        world.keys.clear();
        world.ask("SET a 1");
        let lines = clients.map(|client| {
            let source = if has_one_source { "a" } else { ["a", "a", "b", "c"][below(4)] };
            let line = format!("RENAME {source} {}\n", ["b", "c", "d", "a"][below(4 - usize::from(has_one_source))]);
            world.client = client;
            world.send(&line);
            line
        });
        while !world.begun.is_empty() {
            let index = below(world.begun.len());
            if may_fail && below(12) == 0 {
                world.refuse(index, Refusal::Stopping)
            } else {
                world.answer(index)
            }
            assert!(world.keys.values().any(|register| register.value.is_some()), "seed {seed}: {lines:?}");
        }
        let replies = clients.map(|client| {
            world.client = client;
            world.read()
        });
        let successes = replies.iter().filter(|reply| *reply == "+OK").count();
        let expected = usize::from(!may_fail)..=1;
        assert!(!has_one_source || expected.contains(&successes), "seed {seed}: {lines:?} {replies:?}");
    }
}

#[test]
fn a_rename_whose_key_expires_does_not_claim_that_its_target_is_unchanged() {
    let mut world = World::new();
    world.ask("MSET a 1 b 2");
    world.send("RENAME a b\n");
    world.answer(0);
    let expires_at = Some(Hlc::from_millis(world.now.wall.millis() + 5));
    let register = world.keys.get_mut(&ObjectKey::new(b"db0", b"a").expect("short")).expect("it was set");
    let record =
        RegisterRecord { written: register.version, value: Some("1".into()), expires_at, ..Default::default() };
    let origin = world.begun.remove(0).origin;
    world.tell(origin, DataReply::Found { receipt: Receipt::default(), token_low: 0, object: record.encode() });
    world.answer(0);
    world.keys.clear();
    assert!(world.finish().starts_with("-UNKNOWN"));
}

#[test]
fn a_rename_of_a_key_that_keeps_changing_ends_in_time() {
    let mut world = World::new();
    world.ask("SET a 1");
    world.send("RENAME a b\n");
    (0..3).for_each(|_| world.answer(0));
    world.keys.entry(ObjectKey::new(b"db0", b"a").expect("short")).or_default().value = Some("2".into());
    world.wait(rondo_protocol::limits::REQUEST_TIMEOUT_DEFAULT);
    assert!(world.finish().starts_with("-UNKNOWN the value was copied"));
    assert_eq!(world.ask("MGET a b"), "*2 $1 2 $1 1");
}

#[test]
fn a_rename_is_refused_where_it_would_have_to_be_atomic_or_cannot_compare() {
    let mut world = World::new();
    assert!(world.ask("SET a 1\nWATCH a\nMULTI\nRENAME a b\nEXEC").contains("-CROSSSLOT"));
    assert!(world.ask("EVAL \"return redis.call('RENAME', KEYS[1], 'b')\" 1 a").contains("not allowed from script"));
    assert!(world.ask("SELECT 1\nRENAME a b\nSELECT 0").contains("-ERR 'rename' reads before it writes"));
}
