//! Transactions, and the keys that they watch.

use rondo_protocol::topology::Sweep;

use super::*;

#[test]
fn each_command_of_a_transaction_on_several_keys_takes_effect_before_the_next() {
    let mut world = World::new();
    world.send("SET z 1\nMULTI\nINCR a\nINCR a\nGET b\nDEL c d\nSET done 1\nEXEC\n");
    for keys in ["z", "a", "b", "c d", "d", "done"] {
        assert_eq!(world.begun_keys(), keys);
        world.answer(0);
    }
    assert!(world.read().ends_with("*5 :1 :2 $-1 :0 +OK"));
}

#[test]
fn the_rest_of_a_transaction_is_refused_when_the_cluster_fails_on_a_command() {
    let mut world = World::new();
    world.send("MULTI\nSET a 1\nGET a\nSET b 1\nEVAL 'return 1' 1 c\nSELECT 1\nEXEC\nSET d 1\n");
    world.refuse(0, Refusal::NotEnoughReplicas);
    assert_eq!(world.begun_keys(), "d");
    let said = world.finish();
    assert!(said.matches("-TRYAGAIN not executed").count() == 3 && said.ends_with("+OK +OK"), "{said}");
}

#[test]
fn a_transaction_is_bounded_by_its_bytes() {
    let mut world = World::new();
    let sets: String = (0..3000).map(|number| format!("SET k{number} 1 EX 300\n")).collect();
    assert_eq!(world.ask(&format!("MULTI\n{sets}EXEC")).matches("+OK").count(), 3001);
    assert!(world.ask(&format!("MULTI\n{}EXEC", "INCR n\n".repeat(3000))).ends_with(":3000"));
    assert_eq!(world.ask("MULTI"), "+OK");
    let set = format!("SET n {}", "x".repeat(60_000));
    assert_eq!((0..150).filter(|_| world.ask(&set).starts_with("-ERR transaction exceeds")).count(), 1);
    assert!(world.clients.connections.buffered < 1 << 20, "an aborted transaction keeps nothing");
    assert_eq!(world.ask("EXEC\nGET n"), "-EXECABORT Transaction discarded because of previous errors. $4 3000");
}

#[test]
fn a_transaction_on_one_key_whose_reply_would_be_too_large_changes_nothing() {
    let mut world = World::new();
    world.keys.entry(ObjectKey::new(b"db0", b"a").expect("short")).or_default().value =
        Some(vec![b'x'; 1 << 20].into());
    let said = world.ask(&format!("MULTI\n{}DEL a\nEXEC\nEXISTS a", "GET a\n".repeat(9)));
    assert!(said.contains("-EXECABORT") && said.ends_with(":1"), "{said}");
}

#[test]
fn select_is_part_of_a_transaction() {
    let mut world = World::new();
    assert!(
        world
            .ask("MULTI\nSET a 1\nSELECT 1\nSET a 2\nEXEC\nGET a\nSELECT 0\nGET a")
            .ends_with("*3 +OK +OK +OK $1 2 +OK $1 1")
    );
    assert!(world.ask("MULTI\nSELECT 1\nDISCARD\nGET a").ends_with("$1 1"));
    assert!(world.ask("WATCH a\nSET a 3\nMULTI\nGET a\nSELECT 1\nEXEC\nGET a").ends_with("*-1 $1 3"), "it is not made");
    assert!(world.ask("WATCH a\nMULTI\nGET a\nSELECT 1\nEXEC\nGET a").ends_with("*2 $1 3 +OK $1 2"));
}

#[test]
fn errors_come_when_redis_gives_them() {
    let mut world = World::new();
    let said = world.ask("MULTI\nSET a 1\nSET a 2 NONSENSE\nINCRBY a x\nEXEC");
    assert_eq!(
        said,
        "+OK +QUEUED +QUEUED +QUEUED *3 +OK -ERR syntax error -ERR value is not an integer or out of range"
    );
    for refused in ["GET", "NONSENSE", "CLIENT NONSENSE", "SET '' 1"] {
        let said = world.ask(&format!("MULTI\nDEL a\n{refused}\nEXEC\nGET a"));
        assert!(said.starts_with("+OK +QUEUED -ERR") && said.ends_with("previous errors. $1 1"), "{said}");
    }
}

#[test]
fn watch_notices_writes_that_leave_the_same_value() {
    let mut world = World::new();
    for (write, is_noticed) in [
        ("SET a ''", true),
        ("APPEND a ''", true),
        ("EVAL \"redis.call('SET', KEYS[1], '')\" 1 a", true),
        ("DEL a\nSET a ''", true),
        ("SET a 1 NX\nPERSIST a\nGET a", false),
    ] {
        let said = world.ask(&format!("SET a ''\nWATCH a\n{write}\nMULTI\nGET a\nEXEC"));
        assert_eq!(said.ends_with("*-1"), is_noticed, "{write}: {said}");
    }
}

#[test]
fn exec_does_nothing_if_the_watch_has_failed_or_its_trace_may_be_swept() {
    let mut world = World::new();
    world.send("WATCH a\nMULTI\nSET a 1\nEXEC\n");
    world.refuse(0, Refusal::NotEnoughReplicas);
    assert!(world.finish().ends_with("+OK +QUEUED *-1"));
    assert_eq!(world.ask("WATCH a"), "+OK");
    world.copies.view.sweeps.swept = Sweep { epoch: 2, ..Sweep::default() };
    assert_eq!(world.ask("MULTI\nSET a 1\nEXEC\nGET a"), "+OK +QUEUED *-1 $-1");
}

#[test]
fn a_majority_answers_the_reads_behind_watch() {
    let mut world = World::new();
    world.send("READONLY\nWATCH a\nGET b\nUNWATCH\nGET c\n");
    let asked = world.begun.iter().map(|asked| asked.request.options().takes_any_copy);
    assert_eq!(asked.collect::<Vec<_>>(), [false, false, true]);
}

#[test]
fn a_script_does_not_decide_by_its_own_clock_that_a_value_has_expired() {
    let mut world = World::new();
    world.send("EVAL \"return redis.call('EXISTS', KEYS[1])\" 1 lock\n");
    let version = Ballot { epoch: 1, dot: Dot { hlc: world.now.wall, actor: ActorId::from_u64(1) } };
    let expires_at = Some(Hlc::from_millis(world.now.wall.millis() + 5));
    let record = RegisterRecord { written: version, value: Some("me".into()), expires_at, ..RegisterRecord::default() };
    world.now.wall = Hlc::from_millis(world.now.wall.millis() + 10);
    let origin = world.begun.remove(0).origin;
    world.tell(origin, DataReply::Found { receipt: Receipt::default(), token_low: 0, object: record.encode() });
    assert_eq!(world.finish(), ":1", "the replicas have found it alive");
}

#[test]
fn a_user_that_may_only_read_can_read_in_a_transaction() {
    let mut world = World::new();
    let keyspaces = vec![rondo_protocol::access::KeyspaceRight { keyspace: "db0".into(), may_write: false }];
    let rights = Rights { keyspaces, ..Rights::default() };
    Arc::make_mut(&mut world.copies.view.access).set(User {
        name: "u".into(),
        password: PasswordHash::of(b"secret"),
        rights,
    });
    world.send("AUTH u secret\nMULTI\nGET a\nTTL a\nEXEC\n");
    assert!(matches!(&world.begun[..], [ClientRequest { request: DataRequest::Get { .. }, .. }]));
    assert!(world.finish().ends_with("*2 $-1 :-2"));
}
