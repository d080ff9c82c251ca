//! Restores one group of keys of one keyspace, as a state machine without I/O.
//!
//! ```text
//! start ──► RaiseCounter ──► get ──► Announce ──► first puts ──► second puts … ──► End
//!               ▲                                                        │
//!               ╰───────────────── Pause ◄── failed keys ◄───────────────╯
//! ```
//! A key that fails is read again before any further put, so a put with an unknown outcome is not repeated.

use std::time::Duration;
use std::vec;

use bytes::Bytes;
use rondo_client::{Context, Error, Operation, Outcome, Refusal};
use rondo_common::exit::{Exit, Failure};
use rondo_protocol::causality::Hlc;
use rondo_protocol::ring::Token;
use rondo_protocol::view::Keyspace;

use super::action::{Action, EarlierPut, KeyRules};
use crate::restore::Existing;
use crate::restore::merged::Restored;
use crate::restore::tally::Tally;
use crate::transfer::bulk::{Answers, Round};
use crate::transfer::fence_counter;
use crate::transfer::retry::{Attempts, Retrier};

pub(in crate::restore) struct GroupMachine {
    rules: KeyRules,
    /// The keys of the current round that are not read yet.
    unread: Vec<KeyState>,
    /// The keys that are being written, each with the puts that are not sent yet.
    writing: Vec<(KeyState, vec::IntoIter<Operation>)>,
    counter: Option<KeyState>,
    round: Round<KeyState>,
    round_keys: usize,
    attempts: Attempts,
    end: GroupEnd,
}

struct KeyState {
    restored: Restored,
    /// True if the progress file lists the key.
    is_announced: bool,
    /// The context of the read before this run's first put.
    put_after: Option<Context>,
}

/// What the caller must do next.
#[derive(Debug)]
pub(in crate::restore) enum GroupStep {
    /// Raise the counter of fencing tokens to at least this number, and call [`GroupMachine::on_raised`].
    RaiseCounter(i64),
    /// Send this batch, and call [`GroupMachine::on_answers`].
    Send(Vec<Operation>),
    /// Pass these keys to [`super::RestoreMachine::on_announced`], save the progress durably, and call
    /// [`GroupMachine::proceed`].
    Announce(Vec<Token>),
    /// Wait, and call [`GroupMachine::proceed`].
    Pause(Duration),
    /// Pass this to [`super::RestoreMachine::on_group_end`].
    End(Result<GroupEnd, Failure>),
}

#[derive(Default, Debug)]
pub(in crate::restore) struct GroupEnd {
    pub(super) tally: Tally,
    /// The announced keys that need no further put.
    pub(super) finished: Vec<Token>,
}

impl GroupMachine {
    /// `is_announced` tells whether an interrupted run has begun a key.
    pub(super) fn new(rules: KeyRules, keys: Vec<Restored>, is_announced: impl Fn(Token) -> bool) -> GroupMachine {
        let state = |restored: Restored| KeyState {
            is_announced: is_announced(restored.key.token()),
            restored,
            put_after: None,
        };
        GroupMachine {
            rules,
            round_keys: keys.len(),
            unread: keys.into_iter().map(state).collect(),
            writing: Vec::new(),
            counter: None,
            round: Round::new(),
            attempts: Retrier::WRITES.attempts(),
            end: GroupEnd::default(),
        }
    }

    pub(in crate::restore) fn keyspace(&self) -> &Keyspace {
        &self.rules.keyspace
    }

    /// The disk space of one copy of the group. Call it before the first step.
    pub(in crate::restore) fn disk_bytes(&self) -> u64 {
        self.unread.iter().map(|key| key.restored.disk_bytes()).sum()
    }

    /// Returns the first step, or the one after [`GroupStep::Announce`] or [`GroupStep::Pause`].
    pub(in crate::restore) fn proceed(&mut self) -> GroupStep {
        let count_of = |Restored { key, values, .. }: &Restored| {
            let is_counter = fence_counter::is_counter(&self.rules.keyspace, key.key());
            values.last().filter(|_| is_counter).and_then(|(digits, _)| fence_counter::number_of(digits))
        };
        let mut keys = self.unread.iter().enumerate();
        if let Some((index, count)) = keys.find_map(|(index, key)| Some((index, count_of(&key.restored)?))) {
            self.counter = Some(self.unread.swap_remove(index));
            return GroupStep::RaiseCounter(count);
        }
        if !self.unread.is_empty() {
            let get = |key: &KeyState| Operation::get(Bytes::copy_from_slice(key.restored.key.key()));
            return GroupStep::Send(self.unread.iter().map(get).collect());
        }
        if !self.writing.is_empty() {
            // One put of each key, so that two puts of a key are never concurrent.
            return GroupStep::Send(self.writing.iter_mut().filter_map(|(_, puts)| puts.next()).collect());
        }
        self.end_round()
    }

    pub(in crate::restore) fn on_raised(&mut self, result: Result<(), Error>) -> GroupStep {
        let counter = self.counter.take().expect("the last step has asked for it");
        match result {
            Ok(()) => self.end.tally.restored += 1,
            Err(error) => self.round.fail(counter, error),
        }
        self.proceed()
    }

    /// `answers` has one entry for each operation of the batch.
    pub(in crate::restore) fn on_answers(&mut self, answers: Answers, now: Hlc) -> GroupStep {
        if !self.unread.is_empty() {
            return self.on_states(answers, now);
        }
        assert_eq!(answers.len(), self.writing.len());
        for ((key, rest), answer) in core::mem::take(&mut self.writing).into_iter().zip(answers) {
            match answer {
                Ok(_) if rest.len() == 0 => self.finish(&key).restored += 1,
                Ok(_) => self.writing.push((key, rest)),
                Err(error) => self.round.fail(key, error),
            }
        }
        self.proceed()
    }

    fn on_states(&mut self, answers: Answers, now: Hlc) -> GroupStep {
        assert_eq!(answers.len(), self.unread.len());
        let mut announced = Vec::new();
        for (mut key, answer) in core::mem::take(&mut self.unread).into_iter().zip(answers) {
            let found = match answer {
                Ok(Outcome::Get(found)) => found,
                Ok(Outcome::Written(_) | Outcome::Change(_)) => unreachable!("a get is answered as one"),
                Err(error) => {
                    self.round.fail(key, error);
                    continue;
                }
            };
            let earlier = match &key.put_after {
                Some(context) if *context != found.context => EarlierPut::Sent,
                Some(_) | None if key.is_announced => EarlierPut::Begun,
                Some(_) | None => EarlierPut::None,
            };
            match self.rules.action_for(&key.restored, &found, earlier, now) {
                // An earlier attempt has written the key, and only the reply was lost.
                Action::Nothing if earlier != EarlierPut::None => self.finish(&key).restored += 1,
                Action::Nothing => self.finish(&key).already += 1,
                Action::LeaveAlone => self.finish(&key).left_alone += 1,
                Action::Partial => self.finish(&key).add(Tally { left_alone: 1, partial: 1, ..Tally::default() }),
                Action::Expired => self.finish(&key).add(Tally { deleted: 1, expired: 1, ..Tally::default() }),
                Action::Put(puts) => {
                    // A restore that overwrites completes any key, so it needs no list.
                    let needs_list = 1 < puts.len() && self.rules.existing == Existing::Skip;
                    if needs_list && !key.is_announced {
                        key.is_announced = true;
                        announced.push(key.restored.key.token());
                    }
                    key.put_after.get_or_insert(found.context);
                    self.writing.push((key, puts.into_iter()));
                }
            }
        }
        if announced.is_empty() { self.proceed() } else { GroupStep::Announce(announced) }
    }

    /// Notes that `key` needs no further put, and returns the tally in which to count it.
    fn finish(&mut self, key: &KeyState) -> &mut Tally {
        self.end.finished.extend(key.is_announced.then(|| key.restored.key.token()));
        &mut self.end.tally
    }

    fn end_round(&mut self) -> GroupStep {
        let tally = &mut self.end.tally;
        match self
            .round
            .end(self.round_keys, self.attempts.current(), |key, error| give_up(&key.restored, &error, tally))
        {
            Ok((keys, Some(retry))) => {
                (self.round_keys, self.unread) = (keys.len(), keys);
                GroupStep::Pause(self.attempts.fail(retry))
            }
            Ok((_, None)) => GroupStep::End(Ok(core::mem::take(&mut self.end))),
            Err(failure) => GroupStep::End(Err(failure)),
        }
    }
}

/// Counts a key that is not retried as refused. Aborts the restore if the key's keyspace has been dropped.
fn give_up(restored: &Restored, error: &Error, tally: &mut Tally) -> Result<(), Failure> {
    if let Error::Refused { refusal: Refusal::UnknownKeyspace, .. } = error {
        let name = restored.key.keyspace().escape_ascii();
        let text = "it was dropped during the restore; create it, then restore again";
        return Err(Failure::new(Exit::Refused, format!("the cluster has no keyspace {name}: {text}")));
    }
    tally.refused += 1;
    tally.name(format!("{}: {error}", restored.key.key().escape_ascii()));
    Ok(())
}
