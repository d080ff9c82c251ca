//! Sends a change of a register, or a batch of them, and repeats it at other nodes while its own is silent.
//!
//! Each copy has the same client id and number. So the register applies the change once, and every node reports the
//! same outcome. A copy that is executed after its client id was used again is rejected, as is one whose outcome the
//! register has forgotten.
//!
//! ```text
//!                  ╭───────── a copy fails, and others are unanswered: note it ──────────╮
//!                  ▼                                                                     │
//! first copy ──► waiting ────────────────────────────────────────────────────────────────┤
//!                 ▲   │ the check is due                  an outcome, or the last copy   │
//!                 │   ▼                                   has ended                      ▼
//!                 ╰─ if all awaited nodes are silent, send a copy to the next one      return
//! ```
//! For example, node A receives the change and hangs. Node B gets a copy, and refuses it as busy. The client does not
//! return that refusal, because A may still apply the change. After the retry delay it sends another copy, and returns
//! the first outcome that any node reports.
//!
//! Invariants:
//!
//! 1. A node is awaited until it answers or another one reports an outcome. Its reply may be the only one that can
//!    succeed: the other nodes may be unreachable, or unable to tell whether the change is new.
//! 2. No refusal is returned while another copy may take effect. The caller would report that nothing has changed, or
//!    send the change with a new context, and the register could then apply it twice.
//! 3. Each copy counts as an attempt of the retry policy, and draws on the retry budget.

use std::sync::Arc;

use tokio::time::Instant;

use super::{Attempt, Candidates};
use crate::connection::Ask;
use crate::error::{Changed, Error};
use crate::limits::CHANGE_REPEAT_AFTER;
use crate::options::RequestClass;
use crate::pool::Pool;
use crate::race::Race;
use crate::routing::Target;
use crate::session::Answer;

/// The copy that was sent last. It decides when the next one may follow.
struct LatestCopy {
    /// The index of its target.
    target: usize,
    /// When to check whether another copy is needed. No check is made at or after the deadline.
    check_at: Instant,
    /// True if this copy has failed, and the retry policy was asked for the next one already.
    is_retry_decided: bool,
}

impl LatestCopy {
    fn sent(target: usize, now: Instant, deadline: Instant) -> LatestCopy {
        // With a short deadline, half of the time is left for the next copy.
        let wait = CHANGE_REPEAT_AFTER.min(deadline.saturating_duration_since(now) / 2);
        LatestCopy { target, check_at: now + wait, is_retry_decided: false }
    }
}

impl Pool {
    /// Like [`Pool::ask`], for changes. `attempt` is the number of this attempt, and grows with each further copy.
    pub(crate) async fn ask_change(
        self: &Arc<Pool>,
        targets: &mut [Target],
        ask: &Ask,
        class: RequestClass,
        attempt: &mut usize,
        deadline: Instant,
    ) -> Attempt {
        let mut candidates = Candidates::new(self, targets, class, deadline.saturating_duration_since(Instant::now()));
        let first_attempt = *attempt;
        while let Some((first, _)) = candidates.connect(deadline).await {
            match candidates.change(first, ask, attempt, deadline).await {
                // Nothing was sent, so another target may be tried without a retry.
                unsent if unsent.address.is_none() && *attempt == first_attempt => candidates.on_failure(unsent),
                ended => return ended,
            }
        }
        candidates.failure
    }
}

impl Candidates<'_> {
    /// Begins with the target at the index `first`. Ends at the first outcome, or when no copy is unanswered.
    async fn change(&self, first: usize, ask: &Ask, attempt: &mut usize, deadline: Instant) -> Attempt {
        let pool = self.pool;
        let send = |index: usize| pool.send_to(self.targets[index].clone(), ask, self.class, deadline);
        let began_at = Instant::now();
        let mut latest = LatestCopy::sent(first, began_at, deadline);
        // The error of a copy that has failed, but may take effect.
        let mut doubt = None;
        let mut race = Race::new();
        race.start(first, send(first));
        loop {
            let until = (latest.check_at < deadline).then_some(latest.check_at);
            let Some((index, ended)) = race.next(until).await else {
                let now = Instant::now();
                match self.next_target(latest.target, &race, now) {
                    // Invariant 3.
                    Some(next) if latest.is_retry_decided || pool.pay_copy(*attempt, self.class) => {
                        race.start(next, send(next));
                        latest = LatestCopy::sent(next, now, deadline);
                        *attempt += 1;
                    }
                    Some(_) | None => latest.check_at = now + self.patience.silent_after,
                }
                continue;
            };
            let Some(unanswered) = race.running().next() else { return ended.doubted(doubt) };
            let errors = ended.errors_without_outcome();
            let Some(error) = errors.iter().find(|error| error.is_retryable()).or(errors.first()) else {
                // The node has reported an outcome. The unanswered copy may still apply what it has refused of a batch.
                let address = self.targets[unanswered].address.clone();
                return ended.doubted(Some(Error::NoAnswer { address, waited: began_at.elapsed() }));
            };
            // Invariant 1: a failure ends nothing while another node may answer.
            if let Some(uncertain) = errors.iter().find(|error| error.changed() == Changed::Perhaps) {
                doubt = Some(Error::clone(uncertain));
            }
            if index == latest.target {
                let delay = pool.retry_after(error, *attempt, self.class, deadline);
                latest.check_at = delay.map_or(deadline, |delay| Instant::now() + delay);
                latest.is_retry_decided = true;
            }
        }
    }

    /// The target of another copy: the first one after `latest` that answers. Returns `None` if there is none, or if a
    /// node that has a copy still answers other requests. That node is slow, and another copy would only compete with
    /// it.
    fn next_target<F: Future>(&self, latest: usize, race: &Race<F>, now: Instant) -> Option<usize> {
        let count = self.targets.len();
        let is_answering = |index: &usize| self.standing(*index, now).is_answering();
        let next = (1..=count).map(|step| (latest + step) % count).find(is_answering)?;
        let is_awaited = race.running().any(|index| index == next || is_answering(&index));
        (!is_awaited).then_some(next)
    }
}

impl Attempt {
    /// The errors of the changes. It is empty if any of them has an outcome.
    fn errors_without_outcome(&self) -> Vec<&Error> {
        match &self.answer {
            Err(error) | Ok(Answer::Data(Err(error))) => vec![error],
            Ok(Answer::Batch(results)) => {
                results.iter().map(|result| result.as_ref().err()).collect::<Option<_>>().unwrap_or_default()
            }
            Ok(Answer::Data(Ok(_)) | Answer::Pong | Answer::Topology(_) | Answer::NotUnderstood(_)) => Vec::new(),
        }
    }

    /// Puts `doubt` in place of each error that says that nothing has changed (invariant 2).
    fn doubted(mut self, doubt: Option<Error>) -> Attempt {
        let Some(doubt) = doubt else { return self };
        let replace = |error: &mut Error| {
            if error.changed() == Changed::Nothing {
                error.clone_from(&doubt);
            }
        };
        match &mut self.answer {
            Err(error) | Ok(Answer::Data(Err(error))) => replace(error),
            Ok(Answer::Batch(results)) => results.iter_mut().filter_map(|it| it.as_mut().err()).for_each(replace),
            Ok(Answer::Data(Ok(_)) | Answer::Pong | Answer::Topology(_) | Answer::NotUnderstood(_)) => {}
        }
        debug_assert!(
            self.errors_without_outcome().iter().all(|error| error.changed() != Changed::Nothing),
            "invariant 2: a refusal is returned while another copy may take effect"
        );
        self
    }
}
