//! Plays a history, and returns its first fault. A fault is a panic, whether of a check or of the store.
//!
//! The world is thread-local, because a paused flush or merge calls back from within the disk.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

use rondo_protocol::probe;

use crate::history::{History, Op, Pause};
use crate::world::World;

thread_local! {
    static WORLD: RefCell<Option<World>> = const { RefCell::new(None) };
    static REST: RefCell<VecDeque<Op>> = const { RefCell::new(VecDeque::new()) };
    /// `Some` while a history plays. The store catches some panics, so they are recorded where they begin.
    static FAULT: RefCell<Option<Option<String>>> = const { RefCell::new(None) };
    pub(crate) static IS_TRACED: Cell<bool> = const { Cell::new(false) };
}

/// Prints a line of the trace, if there is one.
macro_rules! note {
    ($($text:tt)*) => {
        if $crate::play::IS_TRACED.get() {
            println!("      {}", format_args!($($text)*));
        }
    };
}
pub(crate) use note;

/// Returns the description of the first fault. The text before its first colon names the kind of fault.
pub fn play(history: &History) -> Option<String> {
    record_panics();
    probe::reset(history.setup.small_limits);
    REST.set(history.ops.iter().copied().collect());
    FAULT.set(Some(None));
    let ended = panic::catch_unwind(AssertUnwindSafe(|| {
        WORLD.set(Some(World::new(history.setup)));
        while next_op(false) {}
    }));
    WORLD.set(None);
    FAULT.take().flatten().or_else(|| ended.err().map(|_| "a panic without a message".to_owned()))
}

/// Like [`play`], but prints each operation and what it causes.
pub fn trace(history: &History) -> Option<String> {
    IS_TRACED.set(true);
    let fault = play(history);
    IS_TRACED.set(false);
    fault
}

/// Runs the next `count` operations during the pause of a flush or merge.
pub(crate) fn run_beside(count: u8) {
    note!("( pauses");
    (0..count).all(|_| next_op(true));
    note!(") goes on");
}

/// Performs the next operation and checks the store. Returns false if the history cannot go on.
fn next_op(is_beside: bool) -> bool {
    if FAULT.with_borrow(|fault| matches!(fault, Some(Some(_)))) || is_beside && with_world(|world| world.has_ended()) {
        return false;
    }
    let Some(op) = REST.with_borrow_mut(VecDeque::pop_front) else { return false };
    if IS_TRACED.get() {
        println!("{}", serde_json::to_string(&op).expect("it has no map"));
    }
    match op {
        Op::Flush(pause) => {
            if let Some(task) = with_world(World::take_flush) {
                let outcome = pausing(pause, task);
                with_world(|world| world.end_flush(outcome));
            }
        }
        Op::Merge(pause) => {
            if let Some(merge) = with_world(World::take_merge) {
                let outcome = pausing(pause, merge);
                with_world(|world| world.end_merge(outcome));
            }
        }
        // The paused flush or merge may be what the shard waits for.
        Op::Calm if is_beside => {}
        op => with_world(|world| world.perform(op)),
    }
    if !is_beside && with_world(|world| world.has_ended()) {
        WORLD.set(WORLD.take().map(World::restart));
    }
    with_world(World::end_op);
    true
}

/// Runs `work` without borrowing the world, so that it can pause for other operations.
fn pausing<T>(pause: Pause, work: impl FnOnce() -> T) -> T {
    with_world(|world| world.set_pause(Some(pause).filter(|pause| 0 < pause.ops)));
    let outcome = work();
    with_world(|world| world.set_pause(None));
    outcome
}

fn with_world<T>(call: impl FnOnce(&mut World) -> T) -> T {
    WORLD.with_borrow_mut(|world| call(world.as_mut().expect("a history is playing")))
}

/// Makes a panic on a playing thread its fault. Other threads keep the usual hook.
fn record_panics() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let usual = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            FAULT.with_borrow_mut(|fault| match fault {
                Some(first) => {
                    let (text, place) = (panic.payload_as_str().unwrap_or_default(), panic.location());
                    first.get_or_insert_with(|| {
                        format!("{text}: at {}", place.map(ToString::to_string).unwrap_or_default())
                    });
                }
                None => usual(panic),
            });
        }));
    });
}
