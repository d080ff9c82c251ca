//! The rule of order: commands on one key take effect as they were sent, whatever the cores do with their requests.

use core::time::Duration;

use super::*;
use crate::clients::limits::JOINED_REPLY_BYTES_MAX;

#[test]
fn a_refused_write_is_not_overtaken() {
    for (database, refusal) in [(0, Refusal::Busy), (0, Refusal::EpochTooOld), (1, Refusal::Busy)] {
        let mut world = World::new();
        world.send(&format!("SELECT {database}\nSET a 1\n"));
        world.refuse(0, refusal);
        world.send("SET a 2\nGET a\nSET b 1\n");
        assert_eq!(world.begun_keys(), "b", "other keys go on");
        world.wait(Duration::from_secs(1));
        assert_eq!(world.finish(), "+OK +OK +OK $1 2 +OK");
        assert_eq!(world.ask("GET a"), "$1 2");
    }
}

#[test]
fn a_read_behind_a_write_is_part_of_its_request() {
    for database in [0, 1] {
        let mut world = World::new();
        world.send(&format!("SELECT {database}\nSET a 1\nGET a\nSET b 2\nGET b\nDEL a\nEXISTS a\nSET a 3\nSTRLEN a\n"));
        assert_eq!(world.begun_keys(), "a b");
        world.answer(1);
        world.answer(0);
        assert_eq!((world.begun.len(), world.read().as_str()), (0, "+OK +OK $1 1 +OK $1 2 :1 :0 +OK :1"));
        assert_eq!(world.ask("GET a"), "$1 3");
    }
}

#[test]
fn reads_of_one_key_share_a_request_or_follow_each_other() {
    let mut world = World::new();
    world.send("WATCH a\nGET a\n");
    world.send("GET a\nINCR a\n");
    for replies in ["+OK $-1", "$-1", ":1"] {
        assert_eq!(world.begun.len(), 1);
        world.answer(0);
        assert_eq!(world.read(), replies);
    }
}

#[test]
fn a_command_works_on_the_database_that_was_selected_before_it() {
    let mut world = World::new();
    world.change_keyspaces(|keyspaces| keyspaces.push(Keyspace::new("db2", 1, ConflictPolicy::Lww)));
    assert_eq!(world.ask("SELECT 1\nSET a 1\nSELECT 2\nSET a 2"), "+OK +OK +OK +OK");
    assert_eq!(world.ask("SELECT 1\nDEL a\nSELECT 2\nGET a\nSELECT 1\nGET a"), "+OK :1 +OK $1 2 +OK $-1");
}

#[test]
fn reads_that_joined_a_refused_write_are_made_alone() {
    let mut world = World::new();
    assert_eq!(world.ask("SET a 1"), "+OK");
    world.send("SET a 2\nGET a\nSET a 3\n");
    world.refuse(0, Refusal::DiskFull);
    let full = "-OOM this node's disk is full: it accepts only deletes";
    assert_eq!(world.finish(), format!("{full} $1 1 {full}"));
}

#[test]
fn a_read_between_writes_with_an_unknown_outcome_is_not_repeated() {
    let mut world = World::new();
    world.send("SET a 1\nGET a\nSET a 2\n");
    let ClientRequest { origin, request, .. } = world.begun.remove(0);
    world.carry_out(request);
    world.tell(origin, DataReply::Unknown { receipt: Receipt::default() });
    let replies = world.finish();
    assert_eq!((replies.matches("-UNKNOWN").count(), replies.matches("-TRYAGAIN").count()), (2, 1), "{replies}");
}

#[test]
fn large_replies_are_left_to_requests_of_their_own() {
    for database in [0, 1] {
        let mut world = World::new();
        let value = "x".repeat(JOINED_REPLY_BYTES_MAX);
        world.send(&format!("SELECT {database}\nSET a {value}\nGET a\nGET a\nSET a 1\nGET a\n"));
        let large = format!("${} {value}", value.len());
        for replies in ["+OK +OK", &large, &large, "+OK $1 1"] {
            world.answer(0);
            assert_eq!(world.read(), replies);
        }
    }
}

#[test]
fn mset_writes_one_key_after_the_other_and_stops_at_a_failure() {
    let mut world = World::new();
    world.send("MSET a 1 b 2 c 3 d 4\nGET d\n");
    for key in ["a", "b"] {
        assert_eq!(world.begun_keys(), key);
        world.answer(0);
    }
    world.refuse(0, Refusal::NotEnoughReplicas);
    assert_eq!(world.finish(), "-NOREPLICAS Not enough good replicas to write. $-1");
}

#[test]
fn commands_that_were_received_whole_are_carried_out_when_the_client_has_gone() {
    let mut world = World::new();
    world.send("MULTI\nSET a 1\nSET b 2\nEXEC\nMSET c 3 d 4\nINCR d\nMULTI\nSET e 5\nSET f");
    world.clients.close(world.client, world.now.instant);
    assert_eq!(world.clients.next(world.client), Next::Nothing);
    world.finish();
    world.wait(Duration::ZERO);
    assert_eq!((world.clients.len(), world.clients.connections.buffered), (0, 0));
    world.connect();
    assert_eq!(world.ask("MGET a b c d e"), "*5 $1 1 $1 2 $1 3 $1 5 $-1");
}

#[test]
fn a_get_that_arrives_in_two_parts_does_not_confuse_the_next_command() {
    let mut world = World::new();
    let key = ObjectKey::new(b"db1", b"near").expect("short").routed().to_vec();
    world.copies.at_once.insert(key, object(b"1", Dot::default()));
    assert_eq!(world.ask("SELECT 1"), "+OK");
    world.turn(b"*2\r\n$3\r\nGET\r\n$4\r\nne");
    world.turn(b"ar\r\n*2\r\n$3\r\nDEL\r\n$1\r\na\r\n");
    assert_eq!(world.finish(), "$1 1 :0");
}

#[test]
fn commands_without_values_in_their_replies_take_keys_of_any_size() {
    for database in [0, 1] {
        let mut world = World::new();
        let value = Bytes::from(vec![b'x'; 1 << 20]);
        let keys: Vec<String> = (0..20).map(|number| format!("k{number}")).collect();
        for key in &keys {
            let key = ObjectKey::new(format!("db{database}").as_bytes(), key.as_bytes()).expect("short");
            world.keys.entry(key).or_default().value = Some(value.clone());
        }
        let keys = keys.join(" ");
        assert_eq!(
            world.ask(&format!("WATCH {keys}\nSELECT {database}\nEXISTS {keys}\nTOUCH {keys}")),
            "+OK +OK :20 :20"
        );
        assert!(world.ask(&format!("MGET {keys}")).starts_with("-ERR the reply would be larger"));
        assert_eq!(world.ask(&format!("DEL {keys}")), ":20");
    }
}

#[test]
fn a_command_that_is_refused_creates_no_keyspace() {
    let mut world = World::new();
    let user = User { name: "u".into(), password: PasswordHash::of(b"secret"), rights: Rights::default() };
    Arc::make_mut(&mut world.copies.view.access).set(user);
    assert_eq!(
        world.ask("SELECT 5\nSCAN 18446744073709551615\nMULTI\nPING\nEXEC"),
        "+OK -ERR invalid cursor +OK +QUEUED *1 +PONG"
    );
    assert_eq!(world.ask("AUTH u secret"), "+OK");
    for line in ["GET a", "SET a 1", "WATCH a", "DBSIZE", "EVAL 'return 1' 1 a"] {
        assert!(world.ask(line).starts_with("-NOPERM"), "{line}");
    }
    let said = world.ask("MULTI\nSET a 1\nEXEC");
    assert!(said.starts_with("+OK -NOPERM") && said.contains("-EXECABORT"), "{said}");
    assert_eq!(world.created, []);
}
