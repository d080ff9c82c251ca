//! Scripts of several connections on one key.

use core::time::Duration;

use rondo_protocol::wire::{ErrorCode, ErrorReply};

use super::*;
use crate::clients::limits::CONNECTION_BYTES_MAX;

const ADD: &str = "EVAL \"return redis.call('INCRBY', KEYS[1], 1)\" 1 a\n";
const READ: &str = "EVAL \"return redis.call('GET', KEYS[1])\" 1 a\n";

/// Further clients that have sent a script each.
fn crowd(world: &mut World, script: &str, count: usize) -> Vec<Ticket> {
    let current = world.client;
    let mut clients = Vec::new();
    for _ in 0..count {
        clients.push(world.connect());
        world.send(script);
    }
    world.client = current;
    clients
}

fn read_of(world: &mut World, client: Ticket) -> String {
    let current = core::mem::replace(&mut world.client, client);
    let replies = world.read();
    world.client = current;
    replies
}

/// Nothing is left that others could wait for, or that is counted.
fn assert_idle(world: &World) {
    assert!(world.clients.redis.shared.turns.is_empty());
    assert_eq!((world.clients.calls(), world.clients.connections.request_bytes), (0, 0));
}

#[test]
fn scripts_of_many_connections_on_one_key_run_once_each() {
    let mut world = World::new();
    let clients = crowd(&mut world, ADD, 50);
    assert_eq!(world.begun.len(), 1, "only the first one reads the key");
    world.answer(0);
    for run in 1..=50 {
        assert_eq!(world.scripts.len(), 1, "one script runs at a time");
        world.interpret();
        assert_eq!(world.begun.len(), run, "its edit is sent before the next script ends");
    }
    assert!(world.scripts.is_empty());
    world.finish();
    for (index, client) in clients.into_iter().enumerate() {
        assert_eq!(read_of(&mut world, client), format!(":{}", index + 1));
    }
    assert_idle(&world);
}

#[test]
fn edits_that_build_on_a_failed_one_are_made_anew() {
    let mut world = World::new();
    let clients = crowd(&mut world, ADD, 5);
    world.answer(0);
    (0..5).for_each(|_| world.interpret());
    let key = ObjectKey::new(b"db0", b"a").expect("short");
    world.keys.entry(key).or_default().value = Some("100".into());
    world.finish();
    let mut replies: Vec<String> = clients.into_iter().map(|client| read_of(&mut world, client)).collect();
    replies.sort_unstable();
    assert_eq!(replies, [":101", ":102", ":103", ":104", ":105"]);
    assert_idle(&world);
}

#[test]
fn the_script_of_a_connection_that_closes_keeps_its_turn() {
    // The first script reads the key, runs, or has sent its edit. The second one waits, or has the turn.
    for steps in 0..3 {
        for closed in 0..2 {
            let mut world = World::new();
            let clients = crowd(&mut world, ADD, 3);
            for step in 0..steps {
                if step == 0 { world.answer(0) } else { world.interpret() }
            }
            world.clients.close(clients[closed], world.now.instant);
            world.go_on();
            world.finish();
            let last = read_of(&mut world, clients[2]);
            assert_eq!(last, ":3", "client {closed} after {steps} steps");
            assert_idle(&world);
        }
    }
}

#[test]
fn the_script_of_a_connection_that_the_node_ends_is_finished() {
    let mut world = World::new();
    let clients = crowd(&mut world, ADD, 3);
    let error = ErrorReply { code: ErrorCode::Authentication, ends_connection: true, message: String::new() };
    // One has the turn, and one waits.
    clients[..2].iter().for_each(|client| world.clients.connections.end_with(*client, &error, world.now.instant));
    world.go_on();
    world.finish();
    assert_eq!(read_of(&mut world, clients[2]), ":3");
    assert_idle(&world);
}

#[test]
fn a_refused_script_passes_its_turn_on() {
    let refused = || DataReply::Refused { refusal: Refusal::NotEnoughReplicas, retry_after: None };
    let mut world = World::new();
    let clients = crowd(&mut world, ADD, 4);
    let get = world.begun.remove(0);
    world.tell(get.origin, refused());
    assert!(read_of(&mut world, clients[0]).starts_with("-NOREPLICAS Not enough good replicas to read."));
    world.answer(0);
    let call = world.scripts.remove(0);
    world.clients.answer_script(call, None, world.now.instant);
    world.go_on();
    assert!(read_of(&mut world, clients[1]).starts_with("-TRYAGAIN busy"), "the interpreter has no room");
    world.answer(0);
    world.interpret();
    let edit = world.begun.remove(0);
    world.tell(edit.origin, refused());
    assert!(read_of(&mut world, clients[2]).starts_with("-NOREPLICAS Not enough good replicas to write."));
    world.finish();
    assert_eq!(read_of(&mut world, clients[3]), ":1");
    assert_idle(&world);
}

#[test]
fn a_script_that_changes_nothing_replies_what_the_key_holds() {
    let mut world = World::new();
    let adding = crowd(&mut world, ADD, 1)[0];
    let reading = crowd(&mut world, READ, 1)[0];
    world.answer(0);
    world.interpret();
    world.interpret();
    let key = ObjectKey::new(b"db0", b"a").expect("short");
    world.keys.entry(key).or_default().value = Some("7".into());
    world.finish();
    assert_eq!(read_of(&mut world, adding), ":8");
    let said = read_of(&mut world, reading);
    assert!(["$1 7", "$1 8"].contains(&said.as_str()), "the change to 1 was never made: {said}");
    assert_idle(&world);
}

#[test]
fn a_script_waits_for_its_turn_as_long_as_for_an_answer() {
    let mut world = World::new();
    let clients = crowd(&mut world, ADD, 2);
    world.now.instant = world.now.instant + Duration::from_secs(5);
    world.clients.take_stalled(world.now.instant);
    assert!(read_of(&mut world, clients[1]).starts_with("-TRYAGAIN the script did not start"));
    world.finish();
    assert_idle(&world);
}

#[test]
fn a_client_that_reads_no_replies_does_not_keep_the_turn() {
    let mut world = World::new();
    let clients = crowd(&mut world, ADD, 2);
    let unread = world.clients.connections.all.get_mut(clients[0]).expect("it is open");
    unread.outgoing.end().resize(CONNECTION_BYTES_MAX, b'x');
    world.finish();
    assert_eq!(read_of(&mut world, clients[1]), ":2");
}

#[test]
fn scripts_that_only_read_do_not_wait_for_each_other() {
    let mut world = World::new();
    let clients = crowd(&mut world, READ, 20);
    world.answer(0);
    world.interpret();
    assert_eq!(world.begun.len(), 19, "the others read the key at the same time");
    world.finish();
    assert!(clients.into_iter().all(|client| read_of(&mut world, client) == "$-1"));
    assert_idle(&world);
}

#[test]
fn scripts_that_change_the_key_after_one_that_reads_run_in_turns() {
    let mut world = World::new();
    let reading = crowd(&mut world, READ, 1)[0];
    let clients = crowd(&mut world, ADD, 10);
    world.finish();
    assert_eq!(read_of(&mut world, reading), "$-1");
    let mut replies: Vec<String> = clients.into_iter().map(|client| read_of(&mut world, client)).collect();
    replies.sort_unstable_by_key(|reply| reply[1..].parse::<u64>().expect("a number"));
    assert_eq!(replies, (1..=10).map(|sum| format!(":{sum}")).collect::<Vec<_>>());
    assert_idle(&world);
}

#[test]
fn the_time_of_a_script_counts_from_the_beginning_of_its_command() {
    let mut world = World::new();
    let begun = world.now.instant;
    let clients = crowd(&mut world, ADD, 2);
    world.now.instant = begun + Duration::from_millis(4_990);
    world.answer(0);
    world.interpret();
    world.interpret();
    assert!(world.begun.len() == 2 && world.begun.iter().all(|request| request.arrived == begun));
    for (client, edit) in clients.into_iter().zip(core::mem::take(&mut world.begun)) {
        world.tell(edit.origin, DataReply::Refused { refusal: Refusal::Busy, retry_after: None });
        assert!(read_of(&mut world, client).starts_with("-TRYAGAIN busy"), "there is no time to repeat it");
    }
    assert_idle(&world);
}
