//! Clients that write a whole pipeline before they read a reply.

use super::*;
use crate::clients::limits::{BUFFERED_BYTES_MAX, PIPELINE_REFUSED_AFTER, READ_AHEAD_AFTER, READ_AHEAD_BYTES_MAX};

const PAGE_BYTES: usize = 30_000;

/// Writes pairs of a large `ECHO` and an `INCR` without reading, while time passes whenever the node takes nothing. Then reads all replies.
fn pipeline(world: &mut World, pairs: usize) -> String {
    let pair = format!("*2\r\n$4\r\nECHO\r\n${PAGE_BYTES}\r\n{}\r\nINCR n\r\n", "x".repeat(PAGE_BYTES));
    let started = world.now.instant;
    for piece in pair.repeat(pairs).as_bytes().chunks(50_000) {
        while world.clients.next(world.client) != Next::Read {
            assert!(world.now.instant - started < 2 * PIPELINE_REFUSED_AFTER, "client and node wait for each other");
            world.now.instant = world.now.instant + READ_AHEAD_AFTER;
            assert_eq!(world.clients.take_stalled(world.now.instant), []);
            world.go_on();
        }
        world.turn(piece);
        while !world.begun.is_empty() {
            world.answer(0);
        }
        assert!(world.clients.connections.buffered < BUFFERED_BYTES_MAX / 2);
    }
    let mut replies = String::new();
    while !world.clients.outgoing(world.client).is_empty() || !world.begun.is_empty() {
        replies += &world.finish();
        world.turns();
    }
    replies
}

#[test]
fn a_pipeline_that_is_longer_than_the_buffers_is_read_ahead() {
    let mut world = World::new();
    let replies = pipeline(&mut world, 200);
    assert!(replies.ends_with(":200") && !replies.contains('-'));
    assert_eq!(world.ask("PING"), "+PONG");
}

#[test]
fn the_rest_of_a_pipeline_that_is_too_long_is_answered_with_errors() {
    let mut world = World::new();
    let pairs = READ_AHEAD_BYTES_MAX / PAGE_BYTES + 100;
    let replies = pipeline(&mut world, pairs);
    let [echoes, counts, errors] = ["$", ":", "-ERR not executed"].map(|start| replies.matches(start).count());
    // Each error has a colon, too.
    let counted = counts - errors;
    assert!(echoes + counted + errors == 2 * pairs && 0 < counted && 0 < errors, "{echoes}, {counted}, {errors}");
    world.clients.take_stalled(world.now.instant);
    assert!(world.ask("INCR n").starts_with("-ERR not executed"), "it was still on its way");
    world.now.instant = world.now.instant + PIPELINE_REFUSED_AFTER;
    world.clients.take_stalled(world.now.instant);
    assert_eq!(world.clients.next(world.client), Next::Farewell);
    world.connect();
    assert_eq!(world.ask("INCR n"), format!(":{}", counted + 1));
}

#[test]
fn a_client_that_reads_slowly_is_slowed_down_and_not_refused() {
    let mut world = World::new();
    while world.clients.next(world.client) == Next::Read {
        world.send(&format!("ECHO {}\n", "x".repeat(PAGE_BYTES)));
    }
    for _ in 0..100 {
        world.now.instant = world.now.instant + PIPELINE_REFUSED_AFTER / 10;
        world.clients.sent(world.client, 1, world.now.instant);
        assert_eq!(world.clients.take_stalled(world.now.instant), []);
        assert_eq!(world.clients.next(world.client), Next::Room);
    }
}
