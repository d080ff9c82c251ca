//! Commands that read and write a register, as the core applies them.

use bytes::Bytes;
use rondo_protocol::causality::{Dot, Hlc};
use rondo_protocol::register::{Edit, Held};
use rondo_redis::{KeyCommand, KeyState, Lifetimes, Moment, Protocol, Queued, Reply};

/// A command on a register.
#[derive(Debug)]
pub(super) struct KeyEdit {
    pub(super) command: KeyCommand,
    pub(super) lifetimes: Lifetimes,
    pub(super) protocol: Protocol,
}

/// A transaction on one register.
#[derive(Debug)]
pub(super) struct TransactionEdit {
    pub(super) queued: Vec<Queued>,
    /// The versions that the register had when it was watched. All must be the present one.
    pub(super) watched: Vec<[u64; 2]>,
    pub(super) lifetimes: Lifetimes,
    pub(super) protocol: Protocol,
}

/// Replaces what a register holds, if that is as expected.
#[derive(Debug)]
pub(super) struct ReplaceEdit {
    pub(super) before: KeyState,
    pub(super) after: KeyState,
    /// The version that the register must have; `None`: any.
    pub(super) watched: Option<[u64; 2]>,
}

/// The answer of a [`ReplaceEdit`] that was made. Otherwise it is empty.
pub(super) const MADE: &[u8] = b"made";

impl Edit for KeyEdit {
    fn apply(&self, now: Hlc, held: Held) -> (Held, Bytes) {
        let (mut state, mut reply) = (state_of(&held), Vec::new());
        let moment = Moment { now: now.millis(), lifetimes: self.lifetimes, ..Moment::default() };
        self.command.apply(&moment, &mut state, &mut Reply::new(&mut reply, self.protocol));
        (held_of(state, held), reply.into())
    }

    fn bytes(&self) -> usize {
        self.command.size()
    }
}

impl Edit for TransactionEdit {
    fn apply(&self, now: Hlc, held: Held) -> (Held, Bytes) {
        let (mut state, mut out) = (state_of(&held), Vec::new());
        if self.watched.iter().any(|version| *version != version_of(held.version.dot)) {
            Reply::new(&mut out, self.protocol).null_array();
            return (held, out.into());
        }
        let moment = Moment { now: now.millis(), lifetimes: self.lifetimes, ..Moment::default() };
        Reply::new(&mut out, self.protocol).array(self.queued.len());
        for queued in &self.queued {
            match queued {
                Queued::Answered(reply) => out.extend_from_slice(reply),
                Queued::Keys(request) => request.apply(&moment, &mut state, self.protocol, &mut out),
                // The interpreter carries out transactions with scripts.
                Queued::Script(_) => {}
            }
        }
        (held_of(state, held), out.into())
    }

    fn bytes(&self) -> usize {
        self.queued.iter().map(Queued::size).sum()
    }
}

impl Edit for ReplaceEdit {
    fn apply(&self, _: Hlc, held: Held) -> (Held, Bytes) {
        let has_version = self.watched.is_none_or(|version| version == version_of(held.version.dot));
        if !has_version || state_of(&held) != self.before {
            return (held, Bytes::new());
        }
        (held_of(self.after.clone(), held), Bytes::from_static(MADE))
    }

    fn bytes(&self) -> usize {
        [&self.before, &self.after].into_iter().filter_map(|state| state.value.as_ref()).map(Bytes::len).sum()
    }
}

/// The version of a value, as sessions keep it.
pub(super) fn version_of(dot: Dot) -> [u64; 2] {
    [dot.hlc.0, dot.actor.to_u64()]
}

pub(super) fn state_of(held: &Held) -> KeyState {
    KeyState { value: held.value.clone(), expires_at: held.expires_at.map(Hlc::millis) }
}

/// The core takes a value in the same buffer as unchanged. New values are copied: the core remembers them for long, and they would keep the
/// receive buffer of the connection in memory.
pub(super) fn held_of(state: KeyState, before: Held) -> Held {
    let is_same = |value: &Bytes| {
        before.value.as_ref().is_some_and(|known| (known.as_ptr(), known.len()) == (value.as_ptr(), value.len()))
    };
    let value = state.value.map(|value| if is_same(&value) { value } else { Bytes::copy_from_slice(&value) });
    Held { value, expires_at: state.expires_at.map(Hlc::from_millis), ..before }
}
