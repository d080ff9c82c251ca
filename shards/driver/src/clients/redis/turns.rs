//! Serialises this shard's scripts on each key, so that each script runs on the result of the previous one.
//!
//! A script waits until it has the *turn*, the right to run next on its key. It passes the turn on as soon as it has
//! sent its edit (a compare-and-set of the key), without waiting for the answer.
//!
//! ```text
//!              ╭────────── the key holds another value ─────────╮
//!              ▼                                                │
//! EVAL ─► waiting ─► turn ─┬─► changing: its edit is sent ──────┴─► reply
//!           others on      │   and the next script has the turn
//!           this key run   ╰─► alone: it changes nothing ─► reply
//! ```
//! The first script reads the key. Edits are sent in the order in which the scripts ran, so each edit finds the value
//! that its script saw. If an edit fails, so do the edits that build on it: their scripts queue again, and the next
//! script reads the key.
//!
//! If a script changes nothing, the scripts waiting behind it leave the queue and run concurrently. Any of them that
//! turns out to change the key queues again. A script can leave from any state when it is answered or refused.

use std::collections::{BTreeMap, VecDeque};

use rondo_protocol::now::Instant;
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::ticket::Ticket;
use rondo_redis::KeyState;

use crate::clients::limits::SCRIPT_CHANGES_MAX;

/// The per-key queues that make scripts on the same key run one after the other. Only scripts that may change their key
/// use these queues.
#[derive(Debug, Default)]
pub(super) struct ScriptTurns {
    keys: BTreeMap<ObjectKey, KeyTurns>,
    /// The keys whose queue needs to be checked, because its next waiting script may now be able to run.
    free: Vec<ObjectKey>,
}

#[derive(Debug, Default)]
struct KeyTurns {
    /// The waiting scripts, oldest first.
    waiting: VecDeque<WaitingScript>,
    is_taken: bool,
    /// True if the last script on this key did not change it. The scripts that wait for the key may then run
    /// concurrently.
    is_read: bool,
    /// The number of in-flight writes that scripts have sent for this key.
    changing: usize,
    /// The content that the key will have once the scripts' pending writes are applied. `None` if the next script has
    /// to read the key. This memory is already charged to the pending write.
    result: Option<KeyState>,
    /// A generation counter, incremented when a script's write to this key fails. Within one generation, each write
    /// builds on the result of the previous one.
    series: u32,
}

/// A script that waits for earlier scripts on the same key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct WaitingScript {
    pub(super) client: Ticket,
    pub(super) until: Instant,
    /// Bytes charged to the request memory limit for the script.
    pub(super) bytes: usize,
}

/// The state of a script in the queue of its key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum ScriptPlace {
    /// The script is not in its key's queue, so it blocks no other script.
    #[default]
    Alone,
    Waiting,
    Turn {
        series: u32,
    },
    Changing {
        series: u32,
    },
}

/// A script's permission to run next on its key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ScriptTurn {
    pub(super) place: ScriptPlace,
    /// The key content that the previous script produced, on which this script can run. `None` means that the key has
    /// to be read.
    pub(super) base: Option<KeyState>,
}

impl ScriptTurns {
    /// Lets `script` run next on `key` if no other script is ahead of it. Otherwise queues it and returns `None`.
    pub(super) fn join(&mut self, key: &ObjectKey, script: WaitingScript) -> Option<ScriptTurn> {
        let turns = self.keys.entry(key.clone()).or_default();
        turns.is_read = false;
        if turns.is_free() && turns.waiting.is_empty() {
            return Some(turns.take());
        }
        let place = turns.waiting.partition_point(|other| other.until <= script.until);
        turns.waiting.insert(place, script);
        None
    }

    /// Dequeues the next script that may run: the oldest one waiting for a key that has become free. Also returns the
    /// script's permission to run, which holds [`ScriptPlace::Alone`] if it may run concurrently with others.
    pub(super) fn next(&mut self) -> Option<(WaitingScript, ScriptTurn)> {
        while let Some(key) = self.free.pop() {
            if let Some(turns) = self.keys.get_mut(&key)
                && turns.is_free()
                && let Some(script) = turns.waiting.pop_front()
            {
                if !turns.is_read {
                    return Some((script, turns.take()));
                }
                self.release(&key);
                return Some((script, ScriptTurn { place: ScriptPlace::Alone, base: None }));
            }
        }
        None
    }

    /// Releases `key` to the next script, after the current script has sent its write. `result` is the content being
    /// written, and becomes the next script's input. Returns the current script's new queue state.
    pub(super) fn pass(&mut self, key: &ObjectKey, place: ScriptPlace, result: KeyState) -> ScriptPlace {
        let (ScriptPlace::Turn { series }, Some(turns)) = (place, self.keys.get_mut(key)) else { return place };
        turns.is_taken = false;
        turns.changing += 1;
        if series == turns.series {
            turns.result = Some(result);
        }
        self.release(key);
        ScriptPlace::Changing { series }
    }

    /// Releases the key after a script has run without changing it, so that the waiting scripts can run.
    pub(super) fn end_read(&mut self, key: &ObjectKey, place: ScriptPlace) {
        let (ScriptPlace::Turn { .. }, Some(turns)) = (place, self.keys.get_mut(key)) else { return };
        (turns.is_taken, turns.is_read) = (false, true);
        self.release(key);
    }

    /// Removes the script of `client` from the queue of `key`. Returns the script if it was still waiting to run.
    /// `is_made` is true if the script's write was applied.
    pub(super) fn leave(
        &mut self,
        key: &ObjectKey,
        client: Ticket,
        place: ScriptPlace,
        is_made: bool,
    ) -> Option<WaitingScript> {
        let turns = self.keys.get_mut(key)?;
        let mut left = None;
        match place {
            ScriptPlace::Alone => return None,
            ScriptPlace::Waiting => {
                let index = turns.waiting.iter().position(|script| script.client == client);
                left = index.and_then(|index| turns.waiting.remove(index));
            }
            ScriptPlace::Turn { .. } => turns.is_taken = false,
            ScriptPlace::Changing { series } => {
                turns.changing -= 1;
                if !is_made && series == turns.series {
                    turns.series = turns.series.wrapping_add(1);
                    turns.result = None;
                }
            }
        }
        self.release(key);
        left
    }

    /// The waiting scripts whose deadline has passed.
    pub(super) fn late(&self, now: Instant) -> Vec<WaitingScript> {
        let late = |turns: &'_ KeyTurns| turns.waiting.partition_point(|script| script.until <= now);
        self.keys.values().flat_map(|turns| turns.waiting.range(..late(turns)).copied()).collect()
    }

    /// Updates the script queue of `key` after a change. If the queue's next script can run, marks the key as ready. If
    /// no scripts are left, deletes the queue.
    fn release(&mut self, key: &ObjectKey) {
        let Some(turns) = self.keys.get(key) else { return };
        if !turns.waiting.is_empty() {
            if turns.is_free() {
                self.free.push(key.clone());
            }
        } else if !turns.is_taken && turns.changing == 0 {
            self.keys.remove(key);
        }
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }
}

impl KeyTurns {
    fn is_free(&self) -> bool {
        !self.is_taken && self.changing < SCRIPT_CHANGES_MAX
    }

    fn take(&mut self) -> ScriptTurn {
        self.is_taken = true;
        ScriptTurn { place: ScriptPlace::Turn { series: self.series }, base: self.result.clone() }
    }
}
