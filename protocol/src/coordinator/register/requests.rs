//! A single register request: its effect on the record, and its reply.

use std::sync::Arc;

use bytes::Bytes;

use crate::causality::Ballot;
use crate::coordinator::lifetime::ValueLifetime;
use crate::coordinator::plan::Plan;
use crate::coordinator::requester::Requester;
use crate::limits::EDIT_ANSWERS_BYTES_MAX;
use crate::now::{Instant, Now};
use crate::register::OlderOutcomes;
use crate::register::edit::{Edit, Edited};
use crate::register::record::{RegisterRecord, Rejection, Verdict, Version};
use crate::repair::read_repair::operation::compare_with_all;
use crate::ring::ObjectKey;
use crate::shard_state::context::{Context, refused};
use crate::ticket::Ticket;
use crate::watch::reply::reply_of_register;
use crate::wire::reply::{DataReply, Receipt, Refusal};
use crate::wire::request::{Action, Change};

#[derive(Debug)]
pub(super) struct RegisterRequest {
    purpose: Purpose,
    lifetime: ValueLifetime,
    begun: Instant,
    /// When the request times out. It is then refused, or its outcome is reported as unknown.
    pub(super) deadline: Instant,
    outcome: Outcome,
}

#[derive(Debug)]
pub(super) enum Purpose {
    Get(Requester),
    Change(Requester, Box<Change>, Version),
    Edit(Requester, Arc<dyn Edit>, EditAnswers),
    /// A no-op write that makes the replicas agree on a register. It is used when repair cannot merge their copies.
    /// Holds the ID of the repair operation to notify, if any.
    Settle(Option<Ticket>),
}

/// The results of an edit, one for each Paxos attempt that ran it, with the attempt's ballot. All are kept, because the
/// coordinator learns only later which attempt took effect.
pub(super) type EditAnswers = Vec<(Ballot, Bytes)>;

/// The result to report for a request if its current Paxos attempt succeeds.
#[derive(Clone, Debug)]
enum Outcome {
    /// Reply with the register's current value, or with "not found" if it has none.
    Holds,
    /// The write succeeded. Holds the version that it created and, for an increment, the resulting number.
    Changed(Ballot, Option<i64>),
    Conflict,
    /// The edit's answer, and the size of the value that it has written.
    Edited(Bytes, u32),
}

/// How applying a request has affected the register's value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Effect {
    /// The request left the value unchanged in this Paxos attempt. It is a read, or its condition failed, or an earlier
    /// attempt has already applied it.
    Nothing,
    /// The request ran a read-modify-write function, which left the value unchanged.
    Looked,
    Written,
}

/// Whether an earlier Paxos attempt has already applied an operation's edits (read-modify-write functions). `Some`
/// holds that attempt's ballot. An attempt applies all its edits together, so one result covers all of them.
pub(super) type EditsMade = Result<Option<Ballot>, Rejection>;

impl RegisterRequest {
    pub(super) fn new(purpose: Purpose, plan: &Plan, now: Instant, deadline: Instant) -> RegisterRequest {
        RegisterRequest { purpose, lifetime: plan.lifetime, begun: now, deadline, outcome: Outcome::Holds }
    }

    /// True if the request is a `Change` or an `Edit`, either of which may modify the value.
    pub(super) fn is_change(&self) -> bool {
        matches!(self.purpose, Purpose::Change(..) | Purpose::Edit(..))
    }

    /// True if the request may make the value larger. A full disk refuses such requests.
    pub(super) fn may_add(&self) -> bool {
        match &self.purpose {
            Purpose::Change(_, change, _) => change.action != Action::Delete,
            Purpose::Edit(_, edit, _) => edit.may_add(),
            Purpose::Get(_) | Purpose::Settle(_) => false,
        }
    }

    pub(super) fn is_get(&self) -> bool {
        matches!(self.purpose, Purpose::Get(_))
    }

    pub(super) fn is_watch_get(&self) -> bool {
        matches!(self.purpose, Purpose::Get(Requester::Watcher(_)))
    }

    /// True if the request is an edit. The requester never retries an edit, so the coordinator keeps retrying it until
    /// the deadline.
    pub(super) fn is_edit(&self) -> bool {
        matches!(self.purpose, Purpose::Edit(..))
    }

    /// True if both requests are changes from the same client. Such changes cannot share a batch, because a record
    /// remembers only one outcome per client.
    pub(super) fn is_of_same_client(&self, other: &RegisterRequest) -> bool {
        match (&self.purpose, &other.purpose) {
            (Purpose::Change(_, own, _), Purpose::Change(_, other, _)) => own.client == other.client,
            _ => false,
        }
    }

    /// The bytes that the request holds in memory.
    pub(super) fn bytes(&self) -> usize {
        match &self.purpose {
            Purpose::Change(_, change, _) => change.payload_bytes(),
            Purpose::Edit(_, edit, answers) => edit.bytes() + answers_bytes(answers),
            Purpose::Get(_) | Purpose::Settle(_) => 0,
        }
    }

    /// Applies the request to `record`, unless an earlier attempt has applied it. A rejected request is not retried.
    pub(super) fn apply(
        &mut self,
        (record, older): (&mut RegisterRecord, &mut OlderOutcomes),
        ballot: Ballot,
        edits_made: EditsMade,
        now: Now,
    ) -> Result<Effect, Rejection> {
        let (outcome, effect) = match &mut self.purpose {
            Purpose::Get(_) | Purpose::Settle(_) => (Outcome::Holds, Effect::Nothing),
            Purpose::Change(_, change, known) => {
                let made = record.make_knowing(older, (ballot, *known), change, self.lifetime.expiry(now.wall))?;
                let outcome = match made.verdict {
                    Verdict::Done if change.action == Action::Delete => Outcome::Changed(Ballot::default(), None),
                    Verdict::Done => Outcome::Changed(made.ballot, None),
                    Verdict::Added => Outcome::Changed(made.ballot, Some(made.sum)),
                    Verdict::Conflict => Outcome::Conflict,
                };
                let is_written = made.ballot == ballot && made.verdict != Verdict::Conflict;
                (outcome, if is_written { Effect::Written } else { Effect::Nothing })
            }
            Purpose::Edit(_, edit, answers) => match edits_made? {
                Some(made) => {
                    let answer = answers.iter().find(|(tried, _)| *tried == made);
                    let (_, answer) = answer.ok_or(Rejection::NotRemembered)?;
                    (Outcome::Edited(answer.clone(), value_bytes(record)), Effect::Nothing)
                }
                None if EDIT_ANSWERS_BYTES_MAX < answers_bytes(answers) => return Err(Rejection::NotRemembered),
                None => {
                    let Edited { answer, is_written } = record.edit(ballot, now.wall, &**edit)?;
                    answers.push((ballot, answer.clone()));
                    match is_written {
                        true => (Outcome::Edited(answer, value_bytes(record)), Effect::Written),
                        false => (Outcome::Edited(answer, 0), Effect::Looked),
                    }
                }
            },
        };
        self.outcome = outcome;
        Ok(effect)
    }

    /// Gives this request's write a version just below `ballot`, because a later request in the same Paxos attempt
    /// overwrites it. Otherwise both writes would report `ballot`, and two clients would see different values with the
    /// same version.
    pub(super) fn lose_version(&mut self, record: &mut RegisterRecord, ballot: Ballot) {
        if let (Purpose::Change(_, change, _), Outcome::Changed(version, _)) = (&self.purpose, &mut self.outcome)
            && *version == ballot
        {
            *version = ballot.replaced();
            record.replace_ballot(change.client, *version);
        }
    }

    /// Replies with the request's outcome, once a majority has accepted `record`.
    pub(super) fn succeed(&self, record: &RegisterRecord, receipt: Receipt, key: &ObjectKey, cx: &mut Context<'_>) {
        let token_low = key.token().low32();
        let reply = match &self.outcome {
            Outcome::Holds if record.value.is_some() => {
                DataReply::Found { receipt, token_low, object: record.encode() }
            }
            Outcome::Holds => DataReply::NotFound { receipt, token_low, object: Some(record.encode()) },
            Outcome::Conflict => DataReply::Conflict { receipt, token_low, object: record.encode() },
            Outcome::Changed(written, sum) => {
                let value = sum.map(|sum| sum.to_string().into());
                let told =
                    RegisterRecord { written: *written, value, accepted: record.accepted, ..RegisterRecord::default() };
                DataReply::Changed { receipt, token_low, object: told.encode() }
            }
            Outcome::Edited(answer, written_bytes) => {
                DataReply::Edited { receipt, answer: answer.clone(), written_bytes: *written_bytes }
            }
        };
        match &self.purpose {
            Purpose::Settle(pull) => settled(*pull, key, Ok(()), cx),
            Purpose::Get(requester) => {
                cx.state.late.hedging.note(cx.now.instant - self.begun);
                let reply = if self.is_watch_get() { reply_of_register(record, reply, cx.now.wall) } else { reply };
                cx.answer_after(self.begun, None, *requester, reply);
            }
            Purpose::Change(requester, ..) | Purpose::Edit(requester, ..) => {
                cx.answer_after(self.begun, None, *requester, reply);
            }
        }
    }

    /// Replies with a refusal, or with "unknown" for a change that may have taken effect.
    pub(super) fn fail(&self, failure: Failure, receipt: Receipt, key: &ObjectKey, cx: &mut Context<'_>) {
        let Failure { refusal, is_out } = failure;
        let (requester, reply) = match &self.purpose {
            Purpose::Settle(pull) => return settled(*pull, key, Err(refusal), cx),
            Purpose::Change(requester, ..) | Purpose::Edit(requester, ..) if is_out => {
                (*requester, DataReply::Unknown { receipt })
            }
            Purpose::Get(requester) | Purpose::Change(requester, ..) | Purpose::Edit(requester, ..) => {
                (*requester, refused(refusal))
            }
        };
        cx.answer_after(self.begun, None, requester, reply);
    }
}

/// The reason why a register request has failed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Failure {
    pub(super) refusal: Refusal,
    /// True if the write was already sent to replicas and may still take effect. The client then gets the outcome
    /// "unknown" instead of a refusal.
    pub(super) is_out: bool,
}

impl Failure {
    /// Converts the `rejection` of a register change into the failure to report. `is_out` is true if an earlier Paxos
    /// attempt has already sent the change to the replicas, so that it may take effect.
    pub(super) fn of(rejection: Rejection, is_out: bool) -> Failure {
        match rejection {
            // A later write from the same client has already been applied. This write may or may not have been applied
            // before it, so the outcome is unknown.
            Rejection::GoneOn => Failure { refusal: Refusal::NotRemembered, is_out: true },
            Rejection::NotRemembered => Failure { refusal: Refusal::NotRemembered, is_out },
            Rejection::TooLong => Failure { refusal: Refusal::ValueTooLarge, is_out },
        }
    }
}

fn answers_bytes(answers: &EditAnswers) -> usize {
    answers.iter().map(|entry| size_of_val(entry) + entry.1.len()).sum()
}

/// Reports the outcome of a no-op Paxos round that was run to make the replicas of `key` agree. `pull` is the ID of the
/// repair operation that waits for the outcome. If none is waiting and the round failed, schedules a repair with the
/// key's other replicas.
pub(super) fn settled(pull: Option<Ticket>, key: &ObjectKey, outcome: Result<(), Refusal>, cx: &mut Context<'_>) {
    match pull {
        Some(pull) => cx.report_merged(pull, None, outcome),
        None if outcome.is_err() => compare_with_all(key, cx),
        None => {}
    }
}

fn value_bytes(record: &RegisterRecord) -> u32 {
    record.value.as_ref().map_or(0, |value| value.len() as u32)
}
