//! Lists of keys.

use super::*;
use crate::clients::limits::CONNECTION_BYTES_MAX;

#[test]
fn a_scan_can_ask_for_keys_with_values_of_one_type() {
    let mut world = World::new();
    assert_eq!(world.ask("MSET a 1 b 2\nHSET h f 1"), "+OK :1");
    let scan = |world: &mut World, options: &str| {
        let reply = world.ask(&format!("SCAN 0 COUNT 100 {options}"));
        let mut keys: Vec<String> = reply.split(' ').skip(5).step_by(2).map(str::to_owned).collect();
        keys.sort_unstable();
        keys.join(" ")
    };
    for (options, keys) in [
        ("", "a b h"),
        ("TYPE string", "a b"),
        ("TYPE HASH", "h"),
        ("TYPE string MATCH b*", "b"),
        ("MATCH none TYPE string", ""),
        ("TYPE list", ""),
    ] {
        assert_eq!(scan(&mut world, options), keys, "{options}");
    }
    world.send("SCAN 0 TYPE string\n");
    world.answer_listing();
    let unread = world.begun.remove(0);
    world.tell(unread.origin, DataReply::Refused { refusal: Refusal::NotEnoughReplicas, retry_after: None });
    assert_eq!(world.finish(), "-NOREPLICAS Not enough good replicas to read.");
}

#[test]
fn a_scan_for_a_type_reads_large_values_a_few_at_a_time() {
    let mut world = World::new();
    let value = Bytes::from(vec![b'x'; CONNECTION_BYTES_MAX]);
    for name in 0..20_u8 {
        let key = ObjectKey::new(b"db0", &[b'a' + name]).expect("short");
        world.keys.entry(key).or_default().value = Some(value.clone());
    }
    world.send("SCAN 0 COUNT 100 TYPE string\n");
    world.answer_listing();
    let mut gets = 0;
    while !world.begun.is_empty() {
        gets += 1;
        world.answer(0);
    }
    assert_eq!(gets, 20 + 13 + 6, "seven find room at a time");
    assert!(world.read().starts_with("*2 $1 0 *20 "));
}

#[test]
fn cursors_survive_a_floating_point_number_and_any_position_is_taken() {
    let mut world = World::new();
    let keys: String = (0..100).map(|number| format!(" key{number} 1")).collect();
    assert_eq!(world.ask(&format!("MSET{keys}")), "+OK");
    for (first, count) in [(0, 1), (0, 7), (1_u64, 3)] {
        let (mut cursor, mut listed) = (first, Vec::new());
        for _ in 0..=100 {
            let reply = world.ask(&format!("SCAN {cursor} COUNT {count}"));
            listed.extend(reply.split(' ').filter(|word| word.starts_with("key")).map(str::to_owned));
            cursor = reply.split(' ').nth(2).and_then(|digits| digits.parse().ok()).expect("a cursor");
            assert_eq!(
                [format!("{}", cursor as f64), format!("{:.0}", cursor as f64)],
                [cursor.to_string(), cursor.to_string()]
            );
            if cursor == 0 {
                break;
            }
        }
        let different: std::collections::BTreeSet<&String> = listed.iter().collect();
        assert_eq!((cursor, listed.len(), different.len()), (0, 100, 100), "COUNT {count}");
    }
}

#[test]
fn a_pattern_beyond_the_limit_is_refused_by_each_command_and_aborts_a_transaction() {
    let longest = format!("+{}", "*".repeat(rondo_redis::limits::PATTERN_BYTES_MAX - 1));
    for command in ["SCAN 0 MATCH", "KEYS", "HSCAN h 0 MATCH", "CONFIG GET", "PSUBSCRIBE", "SUBSCRIBE"] {
        let mut world = World::new();
        let refusal = world.ask(&format!("{command} {longest}*"));
        assert!(refusal.starts_with("-ERR a pattern or channel has at most 1024 bytes"), "{command}: {refusal}");
        let said = world.ask(&format!("MULTI\nSET h 1\n{command} {longest}*\nEXEC\nGET h"));
        assert!(said.ends_with("previous errors. $-1"), "{command}: {said}");
        assert_eq!(world.clients.unsupported().calls(), 2);
        assert!(world.ask(&format!("{command} {longest}")).starts_with('*'), "{command}");
    }
    assert!(World::new().ask(&format!("CONFIG GET{}", " ''".repeat(2000))).starts_with("-ERR a pattern"));
}
