//! Sends a change of a register, or a batch of them, and repeats it at other nodes while its own is silent.
//!
//! Each copy has the same client id and number. So the register applies the change once, and every node reports the
//! same outcome. A copy that is executed after its client id was used again is rejected, as is one whose outcome the
//! register has forgotten.
//!
//! Invariants:
//!
//! 1. A node is awaited until it answers or another one reports an outcome. Its reply may be the only one that can
//!    succeed: the other nodes may be unreachable, or unable to tell whether the change is new.
//! 2. No refusal is returned while another copy may take effect. The caller would report that nothing has changed, or
//!    send the change with a new context, and the register could then apply it twice.
//! 3. Each copy counts as an attempt of the retry policy.

use std::sync::Arc;

use tokio::time::Instant;

use super::{Attempt, Candidates};
use crate::connection::Ask;
use crate::error::{Changed, Error};
use crate::limits::CHANGE_REPEAT_AFTER;
use crate::options::Lane;
use crate::pool::Pool;
use crate::race::Race;
use crate::routing::Target;
use crate::session::Answer;

impl Pool {
    /// Like [`Pool::ask`], for changes. `attempt` is the number of this attempt, and grows with each further copy.
    pub(crate) async fn ask_change(
        self: &Arc<Pool>,
        targets: &mut [Target],
        ask: &Ask,
        lane: Lane,
        attempt: &mut usize,
        deadline: Instant,
    ) -> Attempt {
        let mut candidates = Candidates::new(self, targets, lane, deadline.saturating_duration_since(Instant::now()));
        let first_attempt = *attempt;
        while let Some((first, _)) = candidates.connect(deadline).await {
            match candidates.change(first, ask, attempt, deadline).await {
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
        let (pool, began_at) = (self.pool, Instant::now());
        let send = |index: usize| pool.send_to(self.targets[index].clone(), ask, self.lane, deadline);
        let due_at = |now: Instant| now + CHANGE_REPEAT_AFTER.min(deadline.saturating_duration_since(now) / 2);
        let (mut race, mut latest, mut check_at) = (Race::new(), first, due_at(began_at));
        // `doubt` is the error of a copy that has failed, but may take effect.
        let (mut doubt, mut is_granted) = (None, false);
        race.start(first, send(first));
        loop {
            if let Some((index, ended)) = race.next((check_at < deadline).then_some(check_at)).await {
                let Some(open) = race.running().next() else { return ended.doubted(doubt) };
                let errors = ended.errors_without_outcome();
                let Some(error) = errors.iter().find(|error| error.is_retryable()).or(errors.first()) else {
                    let (address, waited) = (self.targets[open].address.clone(), began_at.elapsed());
                    return ended.doubted(Some(Error::NoAnswer { address, waited }));
                };
                doubt = errors.iter().copied().find(|error| error.changed() == Changed::Perhaps).cloned().or(doubt);
                if index == latest {
                    let delay = pool.retry_after(error, *attempt, self.lane, deadline);
                    (check_at, is_granted) = (delay.map_or(deadline, |delay| Instant::now() + delay), true);
                }
                continue;
            }
            let (now, count) = (Instant::now(), self.targets.len());
            let is_answering = |index: &usize| self.standing(*index, now).is_answering();
            let next = (1..=count).map(|step| (latest + step) % count).find(is_answering);
            match next.filter(|next| !race.running().any(|index| index == *next || is_answering(&index))) {
                Some(next) if is_granted || pool.grant_free_retry(*attempt) => {
                    race.start(next, send(next));
                    (latest, check_at, is_granted) = (next, due_at(now), false);
                    *attempt += 1;
                }
                Some(_) => check_at = deadline,
                None => check_at = now + self.patience.silent_after,
            }
        }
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

    /// Puts `doubt` in place of each error that says that nothing has changed.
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
        self
    }
}
