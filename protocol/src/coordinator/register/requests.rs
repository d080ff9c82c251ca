//! A single register request: its effect on the record, and its reply.

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;

use crate::causality::Ballot;
use crate::coordinator::Requester;
use crate::coordinator::context::{Context, refused};
use crate::coordinator::plan::{Plan, expiry};
use crate::limits::EDIT_ANSWERS_BYTES_MAX;
use crate::now::{Instant, Now};
use crate::register::OlderOutcomes;
use crate::register::edit::{Edit, Edited};
use crate::register::record::{RegisterRecord, Rejection, Verdict, Version};
use crate::repair::read_repair;
use crate::ring::ObjectKey;
use crate::ticket::Ticket;
use crate::wire::reply::{DataReply, Receipt, Refusal};
use crate::wire::request::{Action, Change};

#[derive(Debug)]
pub(super) struct RegisterRequest {
    purpose: Purpose,
    /// How long a written value lives; `None`: for ever.
    lifetime: Option<Duration>,
    begun: Instant,
    /// When the request fails, with an unknown outcome or a refusal.
    pub(super) deadline: Instant,
    outcome: Outcome,
}

#[derive(Debug)]
pub(super) enum Purpose {
    Get(Requester),
    Change(Requester, Box<Change>, Version),
    Edit(Requester, Arc<dyn Edit>, EditAnswers),
    /// A no-op change that makes replicas agree where a pull cannot. The pull is notified.
    Settle(Option<Ticket>),
}

/// The answers of an edit, by the ballot under which it was sent. A later attempt may find that any of these ballots
/// took effect.
pub(super) type EditAnswers = Vec<(Ballot, Bytes)>;

/// The outcome if a majority accepts the record of the current attempt.
#[derive(Clone, Debug)]
enum Outcome {
    /// The current value.
    Holds,
    /// The version that the change created, and the sum if it was an addition.
    Changed(Ballot, Option<i64>),
    Conflict,
    Edited(Bytes),
}

/// The effect of a request on the record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Effect {
    /// Nothing, or an earlier attempt has done it.
    Nothing,
    /// An edit was made, and has left the value as it was.
    Looked,
    Written,
}

/// The ballot under which the edits took effect, if any. The edits of an attempt are applied together, so one result
/// covers all.
pub(super) type EditsMade = Result<Option<Ballot>, Rejection>;

impl RegisterRequest {
    pub(super) fn new(purpose: Purpose, plan: &Plan, now: Instant, deadline: Instant) -> RegisterRequest {
        RegisterRequest { purpose, lifetime: plan.lifetime, begun: now, deadline, outcome: Outcome::Holds }
    }

    /// Can it change the value?
    pub(super) fn is_change(&self) -> bool {
        matches!(self.purpose, Purpose::Change(..) | Purpose::Edit(..))
    }

    pub(super) fn is_get(&self) -> bool {
        matches!(self.purpose, Purpose::Get(_))
    }

    /// Requesters do not retry edits, so the coordinator keeps trying as long as the requester waits.
    pub(super) fn is_edit(&self) -> bool {
        matches!(self.purpose, Purpose::Edit(..))
    }

    /// A record remembers one outcome for each client, so two of its changes are not made together.
    pub(super) fn is_of_same_client(&self, other: &RegisterRequest) -> bool {
        match (&self.purpose, &other.purpose) {
            (Purpose::Change(_, own, _), Purpose::Change(_, other, _)) => own.client == other.client,
            _ => false,
        }
    }

    /// Bytes held in memory.
    pub(super) fn bytes(&self) -> usize {
        match &self.purpose {
            Purpose::Change(_, change, _) => change.payload_bytes(),
            Purpose::Edit(_, edit, answers) => edit.bytes() + answers_bytes(answers),
            Purpose::Get(_) | Purpose::Settle(_) => 0,
        }
    }

    /// Applies the request to `record`, unless it was made before. An error is final.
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
                let made = record.make_knowing(older, (ballot, *known), change, expiry(self.lifetime, now))?;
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
                    (Outcome::Edited(answer.clone()), Effect::Nothing)
                }
                None if EDIT_ANSWERS_BYTES_MAX < answers_bytes(answers) => return Err(Rejection::NotRemembered),
                None => {
                    let Edited { answer, is_written } = record.edit(ballot, now.wall, &**edit)?;
                    answers.push((ballot, answer.clone()));
                    (Outcome::Edited(answer), if is_written { Effect::Written } else { Effect::Looked })
                }
            },
        };
        self.outcome = outcome;
        Ok(effect)
    }

    /// Another request of the same attempt has replaced the value that this one has written under `ballot`. Otherwise
    /// two clients would know different values by the same version.
    pub(super) fn lose_version(&mut self, record: &mut RegisterRecord, ballot: Ballot) {
        if let (Purpose::Change(_, change, _), Outcome::Changed(version, _)) = (&self.purpose, &mut self.outcome)
            && *version == ballot
        {
            *version = ballot.replaced();
            record.replace_ballot(change.client, *version);
        }
    }

    /// Replies with the outcome. A majority has accepted `record`.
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
            Outcome::Edited(answer) => DataReply::Edited { receipt, answer: answer.clone() },
        };
        match &self.purpose {
            Purpose::Settle(pull) => settled(*pull, key, Ok(()), cx),
            Purpose::Get(requester) => {
                cx.state.hedging.note(cx.now.instant - self.begun, cx.now.instant);
                cx.answer_after(self.begun, None, *requester, reply);
            }
            Purpose::Change(requester, ..) | Purpose::Edit(requester, ..) => {
                cx.answer_after(self.begun, None, *requester, reply);
            }
        }
    }

    /// Replies that nothing has happened and why, or that the outcome of a change is unknown.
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

/// Why a request has no outcome.
#[derive(Clone, Copy, Debug)]
pub(super) struct Failure {
    pub(super) refusal: Refusal,
    /// Changes were sent and may take effect, so they are not refused.
    pub(super) is_out: bool,
}

impl Failure {
    /// The failure of a request that `rejection` excludes from an attempt. `is_out`: it was sent in an earlier attempt.
    pub(super) fn of(rejection: Rejection, is_out: bool) -> Failure {
        match rejection {
            // A later change of the client was made, so this one may have been made earlier.
            Rejection::GoneOn => Failure { refusal: Refusal::NotRemembered, is_out: true },
            Rejection::NotRemembered => Failure { refusal: Refusal::NotRemembered, is_out },
            Rejection::TooLong => Failure { refusal: Refusal::ValueTooLarge, is_out },
        }
    }
}

fn answers_bytes(answers: &EditAnswers) -> usize {
    answers.iter().map(|entry| size_of_val(entry) + entry.1.len()).sum()
}

/// Notifies the pull that has asked for an agreement. Without one, the replicas compare the key after a failure.
pub(super) fn settled(pull: Option<Ticket>, key: &ObjectKey, outcome: Result<(), Refusal>, cx: &mut Context<'_>) {
    match pull {
        Some(pull) => cx.state.repair.merged.push((pull, outcome)),
        None if outcome.is_err() => read_repair::compare_with_all(key, cx),
        None => {}
    }
}
