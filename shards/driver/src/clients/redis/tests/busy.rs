//! Commands that are refused at first for lack of capacity.

use core::time::Duration;

use rondo_protocol::limits::OVERLOAD_RETRY_AFTER;
use rondo_protocol::topology::site::{Site, SiteRole};

use super::*;
use crate::admission::Claim;
use crate::clients::limits::WRITES_BYTES_MAX;

#[test]
fn only_the_refused_keys_of_a_command_are_asked_again() {
    let mut world = World::new();
    world.send("SET a 1\nSET b 2\nSET c 3\nPING\n");
    world.refuse(1, Refusal::Busy);
    world.answer(0);
    world.answer(0);
    assert_eq!((world.begun.len(), world.read().as_str()), (0, "+OK"));
    world.wait(Duration::from_secs(1));
    let keys: Vec<&[u8]> = world.begun.iter().map(|request| request.request.key().key()).collect();
    assert_eq!(keys, [b"b"]);
    assert_eq!(world.finish(), "+OK +OK +PONG");
    for (command, reply) in [("EXISTS a b c", ":3"), ("MGET c b a", "*3 $1 3 $1 2 $1 1"), ("DEL a b c", ":3")] {
        world.send(&format!("{command}\n"));
        (0..3).for_each(|_| world.refuse(0, Refusal::Busy));
        world.wait(Duration::from_secs(1));
        assert_eq!(world.finish(), reply, "{command}");
    }
    assert_eq!((world.clients.calls(), world.clients.connections.request_bytes), (0, 0));
}

#[test]
fn an_overloaded_shard_may_refuse_a_command_that_is_alone_and_none_of_a_pipeline() {
    let mut world = World::new();
    let refusable = |world: &World| world.begun.iter().filter(|begun| Claim::of(begun.origin).is_interactive).count();
    // The second command on `a` is sent when it is the only one left.
    world.send("INCR a\nINCR b\n");
    world.send("INCR a\n");
    while !world.begun.is_empty() {
        assert_eq!(refusable(&world), 0);
        world.answer(0);
    }
    assert_eq!(world.read(), ":1 :1 :2");
    world.send("INCR a\n");
    assert_eq!(refusable(&world), 1);
    let origin = world.begun.remove(0).origin;
    world.tell(origin, DataReply::Refused { refusal: Refusal::Busy, retry_after: Some(OVERLOAD_RETRY_AFTER) });
    assert!(world.read().starts_with("-OVERLOADED not executed") && !world.clients.has_repeated());
    assert_eq!(world.ask("GET a"), "$1 2");
}

#[test]
fn a_command_on_several_keys_is_refused_when_its_time_is_over() {
    let mut world = World::new();
    world.send("MSET a 1 b 2\nPING\n");
    world.answer(0);
    let mut tries = 0;
    while !world.begun.is_empty() {
        world.refuse(0, Refusal::Busy);
        tries += 1;
        world.wait(Duration::from_secs(1));
    }
    assert_eq!((tries, world.read().as_str()), (6, "-TRYAGAIN busy, try again after 20 ms +PONG"));
    assert!(!world.clients.has_repeated());
}

#[test]
fn a_command_waits_for_the_memory_that_others_use() {
    let mut world = World::new();
    for lines in ["SET b 1\n", "MSET b 1 c 2\n", "MULTI\nSET b 1\nEXEC\n"] {
        world.clients.connections.request_bytes = WRITES_BYTES_MAX;
        world.send(lines);
        assert!(world.begun.is_empty() && world.clients.next(world.client) == Next::Room, "{lines}");
        world.wait(Duration::from_secs(1));
        assert!(world.begun.is_empty() && world.clients.has_repeated(), "{lines}");
        world.clients.connections.request_bytes = 0;
        world.wait(Duration::from_secs(1));
        let reply = world.finish();
        assert!(reply.ends_with("+OK") && !world.clients.has_repeated(), "{lines}: {reply}");
    }
    world.clients.connections.request_bytes = WRITES_BYTES_MAX;
    world.send("SET b 1\nGET b\n");
    world.wait(Duration::from_secs(5));
    assert_eq!(world.finish(), "-TRYAGAIN busy, try again after 20 ms $1 1");
}

#[test]
fn a_command_that_waits_counts_as_buffered() {
    let mut world = World::new();
    let value = "x".repeat(1000);
    world.send("GET a\n");
    let before = world.clients.connections.buffered;
    world.send(&format!("EXISTS a\nMSET a {value} b {value}\nGET a\n"));
    assert!(2 * value.len() < world.clients.connections.buffered - before, "{}", world.clients.connections.buffered);
    world.finish();
    world.clients.close(world.client, world.now.instant);
    assert_eq!(world.clients.connections.buffered, 0);
}

#[test]
fn a_write_that_has_waited_through_a_switch_gets_the_error_of_a_replica() {
    let mut world = World::new();
    world.send("SET a 1\nINCR b\n");
    (0..2).for_each(|_| world.refuse(0, Refusal::Busy));
    world.copies.view.site = Site { role: SiteRole::Fenced, ..Site::default() }.into();
    world.clients.set_users(&world.copies.view, world.now.instant);
    world.wait(Duration::from_secs(1));
    (0..2).for_each(|_| world.refuse(0, Refusal::Busy));
    assert_eq!(world.read().matches("-READONLY this cluster is a standby").count(), 2);
    assert!(!world.clients.has_repeated());
}
