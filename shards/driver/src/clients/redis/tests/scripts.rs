//! Scripts: how their changes are applied, and their order among other commands.

use super::*;
use crate::clients::limits::SCRIPTS_TOGETHER_MAX;

const ADD: &str = "EVAL \"return redis.call('INCRBY', KEYS[1], ARGV[1])\"";

#[test]
fn the_change_of_a_script_is_made_on_what_it_has_read_or_it_runs_again() {
    let mut world = World::new();
    assert_eq!(world.ask(&format!("{ADD} 1 a 5")), ":5");
    world.send(&format!("{ADD} 1 a 5\n"));
    world.answer(0);
    world.interpret();
    let other = ObjectKey::new(b"db0", b"a").expect("short");
    world.keys.get_mut(&other).expect("it is there").value = Some("100".into());
    assert_eq!(world.finish(), ":105");
    assert_eq!(world.clients.calls(), 0);
    world.send("EVAL \"return redis.call('GET', KEYS[1])\" 1 a\n");
    world.answer(0);
    world.interpret();
    assert_eq!((world.begun.len(), world.read().as_str()), (0, "$3 105"), "a script that only reads makes no change");
}

#[test]
fn a_script_whose_key_always_changes_ends_with_its_time() {
    let mut world = World::new();
    world.send(&format!("{ADD} 1 a 1\nPING\n"));
    for number in 0..5 {
        world.answer(0);
        world.interpret();
        let key = ObjectKey::new(b"db0", b"a").expect("short");
        world.keys.entry(key).or_default().value = Some(number.to_string().into());
        world.now.instant = world.now.instant + core::time::Duration::from_secs(1);
        world.answer(0);
    }
    let said = world.read();
    assert!(said.starts_with("-TRYAGAIN other clients modified the key") && said.ends_with("+PONG"), "{said}");
    assert_eq!((world.begun.len(), world.scripts.len(), world.clients.connections.request_bytes), (0, 0, 0));
}

#[test]
fn commands_wait_for_scripts_with_their_key_and_scripts_for_each_other() {
    let mut world = World::new();
    let hash = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
    world.send(&format!("SET a 1\n{ADD} 1 a 1\nINCR a\nGET a\n"));
    assert_eq!(world.begun.len(), 1, "the script reads what was set");
    assert_eq!(world.finish(), "+OK :2 :3 $1 3");
    assert_eq!(world.ask(&format!("EVAL 'return 1' 0\nEVALSHA {hash} 1 a\nSCRIPT EXISTS {hash}")), ":1 :1 *1 :1");
    assert_eq!(
        world.ask(&format!("SCRIPT FLUSH\nEVALSHA {hash} 0")),
        "+OK -NOSCRIPT No matching script. Please use EVAL."
    );
    assert_eq!(world.ask(&format!("SCRIPT LOAD 'return 1'\nEVALSHA {hash} 0")), format!("$40 {hash} :1"));
}

#[test]
fn scripts_that_cannot_run_are_refused_by_what_is_wrong() {
    let mut world = World::new();
    for (line, reply) in [
        ("EVAL 'return 1' 2 a b", "-CROSSSLOT a script may use only one key in rondo, but this one declares 2"),
        ("EVAL 'return 1' x", "-ERR value is not an integer or out of range"),
        ("EVAL 'return 1' 2 a", "-ERR Number of keys can't be greater than number of args"),
        (
            "EVAL_RO \"return redis.call('DEL', KEYS[1])\" 1 a",
            "-ERR Write commands are not allowed from read-only scripts.",
        ),
        ("SCRIPT KILL", "-ERR unknown subcommand 'KILL'. Try SCRIPT HELP."),
    ] {
        let said = world.ask(line);
        assert!(said.starts_with(reply), "{line}: {said}");
    }
    assert_eq!(world.ask("SELECT 1\nSET a 1\nEVAL \"return redis.call('GET', KEYS[1])\" 1 a"), "+OK +OK $1 1");
    let said = world.ask(&format!("{ADD} 1 a 1"));
    assert!(said.starts_with("-ERR 'eval' reads before it writes, which last-write-wins keyspace db1"), "{said}");
    world.send("EVAL 'return 1' 0\nPING\n");
    let call = world.scripts.pop().expect("it was begun");
    world.clients.answer_script(call, None, world.now.instant);
    assert_eq!(world.read(), "-TRYAGAIN busy, try again after 20 ms +PONG", "the interpreter has no room");
}

#[test]
fn a_transaction_on_one_key_is_one_change_with_its_scripts() {
    let mut world = World::new();
    world.send(&format!(
        "MULTI\nSET a 1\n{ADD} 1 a 4\nINCR a\nEVAL 'return redis.call(\"HLEN\", \"a\")' 1 a\nPING\nEXEC\n"
    ));
    world.answer(0);
    world.interpret();
    assert_eq!(world.begun.len(), 1, "one edit");
    let reply = world.finish();
    let (queued, replies) = reply.split_once(" *5 ").expect("an array");
    assert_eq!(queued, "+OK +QUEUED +QUEUED +QUEUED +QUEUED +QUEUED");
    assert!(replies.starts_with("+OK :5 :6 -WRONGTYPE") && replies.ends_with("+PONG"), "{replies}");
    assert_eq!(world.ask("GET a"), "$1 6", "the error of a script undoes nothing else");
    let many = format!("{ADD} 1 a 1\n").repeat(SCRIPTS_TOGETHER_MAX + 1);
    assert!(world.ask(&format!("MULTI\n{many}EXEC")).ends_with("at most 100 scripts, but this one has 101"));
}

#[test]
fn a_watched_key_stops_a_transaction_with_scripts() {
    let mut world = World::new();
    let transaction = format!("MULTI\n{ADD} 1 a 1\nEXEC\n");
    assert_eq!(world.ask(&format!("WATCH a\n{transaction}")), "+OK +OK +QUEUED *1 :1");
    assert_eq!(world.ask("WATCH a\nSET a 2\nSET a 1"), "+OK +OK +OK");
    assert_eq!(world.ask(&transaction), "+OK +QUEUED *-1", "it holds the same value, but another version");
    assert_eq!(world.ask("WATCH a"), "+OK");
    world.send(&transaction);
    world.answer(0);
    world.interpret();
    let key = ObjectKey::new(b"db0", b"a").expect("short");
    world.keys.get_mut(&key).expect("it is there").version.dot.hlc.0 += 1;
    assert_eq!(world.finish(), "+OK +QUEUED *-1", "the key changes while the script runs");
}

#[test]
fn a_transaction_on_several_keys_carries_out_its_scripts_in_order() {
    let mut world = World::new();
    let reply = world.ask(&format!("MULTI\nSET a 1\n{ADD} 1 b 2\n{ADD} 1 a 2\nGET b\nEXEC"));
    assert_eq!(reply, "+OK +QUEUED +QUEUED +QUEUED +QUEUED *4 +OK :2 :3 $1 2");
}

#[test]
fn scripts_need_the_right_for_a_keyspace() {
    use rondo_protocol::access::KeyspaceRight;
    let reader = |keyspace: &str| {
        let keyspaces = vec![KeyspaceRight { keyspace: keyspace.into(), may_write: false }];
        Rights { keyspaces, ..Rights::default() }
    };
    for (rights, without_key, with_key) in [
        (Rights { monitor: true, ..Rights::default() }, false, false),
        (reader("db1"), true, false),
        (reader("db0"), true, true),
        (reader("*"), true, true),
        (Rights { admin: true, ..Rights::default() }, true, true),
    ] {
        let mut world = World::new();
        let user = User { name: "u".into(), password: PasswordHash::of(b"secret"), rights: rights.clone() };
        Arc::make_mut(&mut world.copies.view.access).set(user);
        assert_eq!(world.ask("AUTH u secret"), "+OK");
        for (line, is_allowed) in [
            ("EVAL 'return 1' 0", without_key),
            ("SCRIPT LOAD 'return 1'", without_key),
            ("SCRIPT FLUSH", without_key),
            ("MULTI\nEVAL 'return 1' 0\nEXEC", without_key),
            ("EVAL 'return 1' 1 a", with_key),
            ("MULTI\nEVAL 'return 1' 1 a\nEVAL 'return 2' 1 a\nEXEC", with_key),
        ] {
            let said = world.ask(line);
            assert_eq!(!said.contains("-NOPERM"), is_allowed, "{rights:?}, {line}: {said}");
        }
    }
}
