//! The counts of unsupported commands and scripts.

use core::time::Duration;

use rondo_protocol::trouble::Trouble;

use super::*;
use crate::clients::limits::UNSUPPORTED_TROUBLE_FOR;

fn counted(world: &World) -> Vec<String> {
    world.clients.unsupported().iter().map(|count| format!("{} {}", count.name, count.calls)).collect()
}

#[test]
fn each_refusal_that_redis_would_not_give_counts_once_under_its_name() {
    for (lines, name) in [
        ("ZADD z 1 secret", "zadd"),
        ("JSON.GET secret", "json.get"),
        ("CLIENT TRACKING on", "client|tracking"),
        ("CONFIG SET maxmemory 1", "config|set"),
        ("SUBSCRIBE news", "subscribe"),
        ("FLUSHDB", "flushdb"),
        ("MULTI\nSADD s 1\nEXEC", "sadd"),
        ("MULTI\nAUTH secret\nEXEC", "multi|auth"),
        ("MULTI\nINCR a\nCOMMAND NONSENSE\nEXEC", "command|nonsense"),
        ("WATCH a\nMULTI\nINCR b\nEXEC", "watch|several-keys"),
        ("SELECT 1\nINCR a", "lww|read-and-write"),
        ("SELECT 1\nEVAL \"return redis.call('INCR', KEYS[1])\" 1 a", "eval|lww|read-and-write"),
        ("EVALSHA 0 2 a b", "eval|several-keys"),
        ("EVAL \"return redis.call('GET', 'b')\" 1 a", "eval|several-keys"),
        ("EVAL \"return redis.call('LPUSH', KEYS[1], 1)\" 1 a", "eval|lpush"),
        ("EVAL \"redis.pcall('HEXPIRE', KEYS[1]) redis.call('INCR', KEYS[1])\" 1 a", "eval|hexpire"),
        ("EVAL \"return redis.call('KEYS', '*')\" 0", "eval|keys"),
        ("EVAL 'return cjson.encode(1)' 0", "eval|cjson"),
        ("EVAL 'return ARGV[1]:match(ARGV[1])' 0 x", "eval|patterns"),
        ("EVAL 'while true do end' 1 a", "eval|limit"),
        ("MULTI\nINCR a\nEVAL 'return bit.bor(1)' 1 a\nINCR b\nEXEC", "eval|bit"),
    ] {
        let mut world = World::new();
        world.ask(lines);
        assert_eq!(counted(&world), [format!("{name} 1")], "{lines}");
    }
}

#[test]
fn errors_that_redis_has_too_do_not_count() {
    let mut world = World::new();
    world.ask("GET\nSET a x\nINCR a\nHGET a f\nEXEC\nEVALSHA 0 0\nEVAL 'error(1)' 0\nEVAL 'return nonsense' 0");
    assert!(world.ask("CLIENT MAINT_NOTIFICATIONS ON").starts_with("-ERR"));
    assert_eq!(counted(&world), [""; 0]);
}

#[test]
fn a_script_that_runs_again_counts_once() {
    let mut world = World::new();
    world.send("EVAL \"redis.pcall('SADD', KEYS[1], 1) return redis.call('INCR', KEYS[1])\" 1 a\n");
    world.answer(0);
    world.interpret();
    world.keys.entry(ObjectKey::new(b"db0", b"a").expect("short")).or_default().value = Some("5".into());
    assert_eq!((world.finish(), counted(&world)), (":6".to_owned(), vec!["eval|sadd 1".to_owned()]));
}

#[test]
fn a_transaction_is_not_applied_without_its_unsupported_script() {
    for script in ["return cjson.encode(1)", "return redis.call('SADD', KEYS[1], 1)", "return redis.call('GET', 'b')"] {
        let said = World::new().ask(&format!("SET a 1\nMULTI\nDEL a\nEVAL \"{script}\" 1 a\nEXEC\nGET a"));
        assert!(said.contains("-EXECABORT") && said.ends_with("$1 1"), "{said}");
    }
}

#[test]
fn an_unsupported_command_is_a_trouble_for_some_minutes() {
    let has_trouble_after = |world: &mut World, time| {
        world.wait(time);
        world.clients.end_second(world.now.instant);
        world.clients.troubles().contains(Trouble::RedisRefused)
    };
    let (mut world, second) = (World::new(), Duration::from_secs(1));
    world.ask("GET");
    assert!(!has_trouble_after(&mut world, second));
    world.ask("ZADD z 1 a");
    assert!(has_trouble_after(&mut world, UNSUPPORTED_TROUBLE_FOR - second));
    assert!(!has_trouble_after(&mut world, second));
}
