//! Checks that every queue stays within its bound and that every request completes.

use rondo_protocol::limits::{REQUESTS_IN_FLIGHT_MAX, SIBLINGS_MAX};

use super::{Copy, Violation};
use crate::shard::SimShard;

/// Checks a shard after each of its turns.
pub fn check(shard: &SimShard) -> Result<(), Violation> {
    let (core, place) = (shard.core(), shard.place);
    within("requests in flight", core.in_flight(), REQUESTS_IN_FLIGHT_MAX, place)?;
    if 0 < core.stats().cursor_misses {
        let what = format!("a comparison has brought {place:?} an object that its cursor claimed to have merged");
        return Err(Violation::new("cursors", what));
    }
    if 0 < core.stats().invalid_messages {
        return Err(broken(format!("{place:?} has closed a link, because it took a peer's message for invalid")));
    }
    if 0 < core.stats().cover_misses {
        return Err(Violation::new("shortcuts", format!("{place:?} has checked a covered answer, and found it wrong")));
    }
    if let Some(tokens) = core.suspected() {
        return Err(Violation::new("self-checks", format!("a self-check of {place:?} has failed in {tokens:?}")));
    }
    if core.stats().in_flight != core.in_flight() as u64 {
        return Err(broken(format!(
            "{place:?} counts {} requests in flight and has {}",
            core.stats().in_flight,
            core.in_flight()
        )));
    }
    Ok(())
}

/// Checks that a shard has no work left after an idle period.
pub fn check_quiet(shard: &SimShard) -> Result<(), Violation> {
    within("requests in flight when all is quiet", shard.core().in_flight(), 0, shard.place)?;
    within("requests of peers when all is quiet", shard.core().under_way(), 0, shard.place)?;
    within("unanswered copies when all is quiet", shard.core().stats().copies_unanswered as usize, 0, shard.place)?;
    within("frames of clients that are not answered when all is quiet", shard.clients.calls(), 0, shard.place)?;
    within("client connections that it ended", shard.clients_ended() as usize, 0, shard.place)?;
    if !shard.is_drained() {
        return Err(broken(format!("{:?} has records that are not durable when all is quiet", shard.place)));
    }
    Ok(())
}

/// Checks the number of siblings in the final copies.
pub fn check_copies(copies: &[Copy]) -> Result<(), Violation> {
    for copy in copies {
        let siblings = copy.object.as_ref().map_or(0, |object| object.siblings().count());
        // The limit applies to writers. Merging the copies of two replicas may exceed it.
        within("siblings", siblings, 2 * SIBLINGS_MAX, copy.key)?;
    }
    Ok(())
}

fn within(what: &str, found: usize, max: usize, place: impl core::fmt::Debug) -> Result<(), Violation> {
    match found <= max {
        true => Ok(()),
        false => Err(broken(format!("{place:?} has {found} {what}, and {max} is the bound"))),
    }
}

fn broken(what: String) -> Violation {
    Violation::new("limits", what)
}
