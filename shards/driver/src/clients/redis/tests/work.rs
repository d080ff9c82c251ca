//! The work that one command or transaction causes in one turn.

use super::*;

/// Sends `commands` as a transaction, and returns the reply to `EXEC`.
fn execute(world: &mut World, commands: &str) -> String {
    world.ask("MULTI");
    commands.lines().for_each(|line| assert_eq!(world.ask(line), "+QUEUED"));
    world.ask("EXEC")
}

/// A world in which `h` is a hash of about 1 MB.
fn with_large_hash() -> World {
    let fields: Vec<_> = (0..1000).map(|name| (Bytes::from(format!("f{name}")), vec![b'x'; 1000].into())).collect();
    let mut world = World::new();
    world.keys.entry(ObjectKey::new(b"db0", b"h").expect("short")).or_default().value =
        rondo_redis::value_of_hash(&fields);
    world
}

#[test]
fn commands_on_fields_do_not_each_process_the_whole_hash() {
    let commands = |n| {
        format!(
            "HINCRBY h a{n} 1\nHINCRBYFLOAT h b 1\nHSETNX h c{n} 1\nHGET h a{n}\nHDEL h c{n}\nEXPIRE h 100\nHLEN h\n"
        )
    };
    // Applied one by one, they would process 14 GB.
    let said = execute(&mut with_large_hash(), &(0..2000).map(commands).collect::<String>());
    assert!(said.starts_with("*14000 ") && said.ends_with(" :3001"), "{said:.200}");
}

#[test]
fn commands_that_go_through_a_whole_hash_soon_exceed_the_limit_of_a_transaction() {
    let long_pattern = format!("HSCAN h 0 MATCH *{}", "?".repeat(1000));
    for (command, count) in
        [("HSCAN h 0 MATCH none", 20), (&long_pattern, 3), ("HRANDFIELD h", 40), ("HINCRBY h n 1\nMEMORY USAGE h", 40)]
    {
        let mut world = with_large_hash();
        assert!(execute(&mut world, command).starts_with('*'), "{command}");
        let said = execute(&mut world, &format!("{}DEL h", format!("{command}\n").repeat(count)));
        assert!(said.starts_with("-EXECABORT") && said.contains("limits for one key"), "{command}: {said:.200}");
        assert_eq!(world.ask("EXISTS h"), ":1");
    }
}

#[test]
fn a_pipeline_of_costly_commands_on_a_small_hash_takes_a_request_for_each() {
    for first in ["HLEN h", "HSET h a 2"] {
        let mut world = World::new();
        world.ask("HSET h a 1");
        world.send(&format!("{first}\n{}", "HRANDFIELD h -9000000\n".repeat(2)));
        world.answer(0);
        assert_eq!(world.read().matches("-ERR the reply would be larger").count(), 1, "{first}");
        assert_eq!(world.begun_keys(), "h");
    }
}

#[test]
fn a_transaction_on_one_key_has_a_limit_for_commands_without_a_key() {
    let mut world = World::new();
    let reports = "INFO none\n".repeat(crate::clients::limits::TRANSACTION_KEYLESS_MAX);
    assert!(execute(&mut world, &format!("INCR n\n{reports}")).starts_with("*257 :1"));
    assert!(execute(&mut world, &format!("INCR n\n{reports}PING")).contains("at most 256 commands"));
    assert_eq!(world.ask("GET n"), "$1 1");
}

#[test]
fn an_mget_that_repeats_its_key_ends_at_the_limit_of_a_reply() {
    for script in ["", "EVAL 'return 1' 1 a"] {
        let commands = format!("SETRANGE a 1000000 x\nMGET{}\n{script}", " a".repeat(100));
        let said = execute(&mut World::new(), &commands);
        assert!(said.starts_with("-EXECABORT") && said.contains("reply would be larger"), "{said:.200}");
    }
}
