//! Register changes expressed as edits, so that the same checker covers both.

use core::time::Duration;

use bytes::Bytes;

use rondo_protocol::causality::{Ballot, Hlc};
use rondo_protocol::register::{Edit, Held};
use rondo_protocol::wire::request::{Action, Condition};

use crate::registers::Outcome;

/// A change in the form of an edit.
#[derive(Debug)]
pub struct ChangeEdit {
    pub condition: Condition,
    pub action: Action,
    /// The version of the register that its client knows.
    pub known: Ballot,
    /// The TTL of a new value.
    pub ttl: Option<Duration>,
}

impl Edit for ChangeEdit {
    fn apply(&self, now: Hlc, held: Held) -> (Held, Bytes) {
        let holds = match &self.condition {
            Condition::Always => true,
            Condition::Absent => held.value.is_none(),
            Condition::Unchanged => held.version == self.known,
            Condition::Value(value) => held.value.as_ref() == Some(value),
        };
        if !holds {
            let answer = format!("conflict {}", text(number(&held)));
            return (held, answer.into());
        }
        let new_expiry = self.ttl.and_then(|ttl| now.expiry_after(ttl));
        let (value, expires_at) = match &self.action {
            Action::Put(value) => (Some(value.clone()), new_expiry),
            Action::Delete => (None, None),
            Action::Add(more) => {
                let expires_at = if held.value.is_some() { held.expires_at } else { new_expiry };
                (Some((number(&held).unwrap_or(0) + more).to_string().into()), expires_at)
            }
        };
        let held = Held { value, expires_at, ..held };
        let sum = number(&held).filter(|_| matches!(self.action, Action::Add(_)));
        let answer = format!("changed {}", text(sum));
        (held, answer.into())
    }

    fn bytes(&self) -> usize {
        if let Action::Put(value) = &self.action { value.len() } else { 0 }
    }

    fn may_add(&self) -> bool {
        self.action != Action::Delete
    }
}

fn number(held: &Held) -> Option<i64> {
    core::str::from_utf8(held.value.as_ref()?).ok()?.parse().ok()
}

fn text(number: Option<i64>) -> String {
    number.map_or_else(|| "nothing".to_owned(), |number| number.to_string())
}

/// Parses the reply to such an edit. `None` if it is malformed.
pub fn outcome(answer: &[u8]) -> Option<Outcome> {
    let words: Vec<&str> = core::str::from_utf8(answer).ok()?.split(' ').collect();
    match words.as_slice() {
        ["changed", sum] => Some(Outcome::Edited(sum.parse().ok())),
        ["conflict", value] => Some(Outcome::Found(value.parse().ok())),
        _ => None,
    }
}
