//! A transaction's consecutive commands on one key, and the limits that discard them.

use super::*;

/// `HSET h` of one field after the other, with values of `bytes` bytes.
fn fill(fields: usize, bytes: usize) -> String {
    (0..fields).map(|field| format!("HSET h f{field} {}\n", "x".repeat(bytes))).collect()
}

/// Sends `commands` as a transaction, and returns the reply to `EXEC`.
fn execute(world: &mut World, commands: &str) -> String {
    world.ask("MULTI");
    commands.lines().for_each(|line| assert_eq!(world.ask(line), "+QUEUED"));
    world.ask("EXEC")
}

#[test]
fn commands_that_exceed_a_limit_leave_their_key_as_it_was() {
    let large = "SETRANGE h 1048575 x\n";
    for (commands, limit) in [
        (fill(20, 60_000), "hash exceeds"),
        (fill(17, 60_000) + &format!("HSETNX h last {}\n", "x".repeat(60_000)), "hash exceeds"),
        (fill(1, 60_000) + &format!("HMGET h{}\n", " f0".repeat(200)), "reply would be larger"),
        (format!("{large}APPEND h x\n"), "string exceeds"),
        ("SETRANGE h 1048576 x\n".to_owned(), "string exceeds"),
        (format!("{large}{}", "GET h\n".repeat(9)), "limits for one key"),
        (format!("{large}APPEND h x\nEVAL 'return 1' 1 h\n"), "string exceeds"),
        ("EVAL \"redis.call('SETRANGE', KEYS[1], 1048576, 'x')\" 1 h\n".to_owned(), "string exceeds"),
        ("EVAL 'while true do end' 1 h\n".to_owned(), "exceeded its limit"),
        ("EVAL \"return string.rep('x', 2000000)\" 1 h\n".to_owned(), "too long"),
        ("EVAL \"local s = 'x' for i = 1, 30 do s = s .. s end\" 1 h\n".to_owned(), "bytes of memory"),
    ] {
        let mut world = World::new();
        world.ask("HSET h old 1");
        let said = execute(&mut world, &format!("DEL h\n{commands}"));
        assert!(said.starts_with("-EXECABORT") && said.contains(limit), "{limit}: {said:.200}");
        let said = execute(&mut world, &format!("SET before 1\nDEL h\n{commands}SET after 1\n"));
        let count = commands.lines().count() + 3;
        assert!(said.starts_with(&format!("*{count} +OK -ERR the consecutive")), "{limit}: {said:.200}");
        assert!(said.contains(limit) && said.matches(" -TRYAGAIN not executed").count() == count - 2, "{said}");
        assert_eq!(world.ask("HGETALL h\nMGET before after"), "*2 $3 old $1 1 *2 $1 1 $-1", "{limit}");
    }
}

#[test]
fn the_longest_lifetime_of_a_keyspace_is_such_a_limit() {
    let mut world = World::new();
    world.change_keyspaces(|keyspaces| keyspaces[0].ttl_max = Some(core::time::Duration::from_secs(60)));
    world.ask("SET a old");
    assert!(execute(&mut world, "SET a new\nPERSIST a").starts_with("-EXECABORT"));
    // When the command is queued, the connection is still in a keyspace without that limit.
    world.ask("SELECT 1");
    assert!(execute(&mut world, "SELECT 0\nDEL a\nSET a new EX 61").starts_with("-EXECABORT"));
    assert_eq!(world.ask("SELECT 0\nGET a"), "+OK $3 old");
}

#[test]
fn an_hset_that_can_never_fit_aborts_the_whole_transaction() {
    let hset = |names: [&str; 2]| {
        let pairs = names.map(|name| format!("$1\r\n{name}\r\n$600000\r\n{}\r\n", "x".repeat(600_000)));
        format!("MULTI\r\nDEL h other\r\n*6\r\n$4\r\nHSET\r\n$1\r\nh\r\n{}EXEC\r\n", pairs.concat())
    };
    let mut world = World::new();
    world.ask("HSET h old 1");
    world.turn(hset(["a", "b"]).as_bytes());
    let said = world.ask("HKEYS h");
    assert!(said.contains("-ERR hash exceeds") && said.ends_with("previous errors. *1 $3 old"), "{said}");
    world.turn(hset(["a", "a"]).as_bytes());
    assert!(world.ask("HKEYS h").ends_with("*2 :1 :1 *1 $1 a"), "a repeated field counts once");
}

#[test]
fn errors_that_redis_has_too_discard_nothing() {
    let mut world = World::new();
    let said = execute(&mut world, "SET a x\nINCR a\nHSET a f 1\nEVAL 'error(1)' 1 a\nAPPEND a y\nSET b 1");
    assert!(said.starts_with("*6 +OK -ERR value is not") && said.ends_with(":2 +OK"), "{said}");
}

#[test]
fn consecutive_commands_on_a_key_are_one_request_however_many_they_are() {
    for between in ["", "PING\nSELECT 0\nSET h 1 NONSENSE\nHLEN h\n", "EVAL 'return 1' 1 h\n"] {
        let mut world = World::new();
        // Applied one by one, these 5,000 commands would process 2.5 GB.
        let fields = if between.contains("EVAL") { 300 } else { 5000 };
        let transaction = format!("MULTI\nSET before 1\nDEL h\n{between}{}SET after 1", fill(fields, 190));
        transaction.lines().for_each(|line| _ = world.ask(line));
        world.send("EXEC\n");
        let mut edits = Vec::new();
        while !world.begun.is_empty() || !world.scripts.is_empty() {
            edits.extend(world.begun.iter().filter(|asked| asked.request.may_add()).map(|_| world.begun_keys()));
            if world.begun.is_empty() { world.interpret() } else { world.answer(0) }
        }
        assert_eq!(edits, ["before", "h", "after"], "{between}");
        assert!(world.read().ends_with(":1 :1 +OK"));
        assert_eq!(world.ask("HLEN h"), format!(":{fields}"));
    }
}

#[test]
fn hash_sets_that_are_applied_together_get_the_replies_of_single_ones() {
    let commands = "HSET h a 1 b 2 a 3\nHMSET h c 4\nHSET h old 5 c 6 d 7\nHSET h b 8\nHGETALL h";
    let [mut one, mut other] = [World::new(), World::new()];
    [&mut one, &mut other].into_iter().for_each(|world| _ = world.ask("HSET h old 0"));
    assert_eq!(execute(&mut one, commands), format!("*5 {}", other.ask(commands)));
}

#[test]
fn a_run_with_an_unknown_outcome_says_so_for_each_command() {
    let mut world = World::new();
    world.send("MULTI\nINCR a\nINCR a\nINCR b\nINCR b\nPING\nEXEC\n");
    let origin = world.begun.remove(0).origin;
    world.tell(origin, DataReply::Unknown { receipt: Receipt::default() });
    let said = world.finish();
    assert_eq!([said.matches("-UNKNOWN").count(), said.matches("-TRYAGAIN").count()], [2, 2], "{said}");
    assert!(said.ends_with("+PONG"), "{said}");
}

#[test]
fn a_run_waits_for_the_creation_of_its_database_and_needs_registers() {
    let mut world = World::new();
    world.send("SELECT 2\nMULTI\nDEL a\nINCR a\nINCR b\nEXEC\n");
    let created = world.created.remove(0);
    world.change_keyspaces(|keyspaces| keyspaces.push(created));
    world.clients.set_keyspaces(&world.copies.view.keyspaces, world.now.instant);
    world.go_on();
    assert!(world.finish().ends_with("*3 :0 :1 :1"));
    assert_eq!(execute(&mut world, "SELECT 1\nSET a 1\nGET a\nDEL a\nSET b 1"), "*5 +OK +OK $1 1 :1 +OK");
}
