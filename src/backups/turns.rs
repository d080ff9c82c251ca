//! Decides when this member starts a scheduled backup, and what follows its end. It is a state machine without I/O;
//! [`super::schedule`] performs its actions.
//!
//! ```text
//! Tick ──► Consult ──► Begin ──► Follow, at each tick ──► Announce, and Prune after a good backup
//!             └──► postponed for one turn
//! ```
//! Any member can start a scheduled backup. To avoid duplicates, the reachable members act in name order: the first
//! starts a backup when it is due, and each later member waits [`BACKUP_TURN`] longer than the one before it. Before a
//! member starts a backup, it asks the others for the times of their last backups. It also waits if one of them is
//! making a backup. Two members that cannot reach each other may both start a backup, which is harmless.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rondo_common::planted::{CommandBug, is_planted};
use rondo_protocol::node::NodeId;
use rondo_protocol::topology::BackupSchedule;

use super::record::{BackupRecord, believed};
use crate::limits::{BACKUP_CLOCK_AHEAD_MAX, BACKUP_RETRY_AFTER, BACKUP_TURN};

#[derive(Default)]
pub(super) struct BackupTurns {
    /// The members that were reachable at the last tick.
    reachable: BTreeSet<NodeId>,
    /// The job ID and start time of the running scheduled backup, if this member has started it.
    running: Option<(u64, u64)>,
    /// The uptime at which this member last postponed a backup.
    postponed_at: Option<Duration>,
}

/// What a member knows at the time of an event.
pub(super) struct ScheduleFacts {
    pub(super) name: String,
    pub(super) is_serving: bool,
    pub(super) is_backing_up: bool,
    pub(super) uptime: Duration,
    /// The wall clock, in milliseconds since 1970.
    pub(super) now: u64,
    /// The names of the reachable peers.
    pub(super) reachable: BTreeMap<NodeId, String>,
    pub(super) reaches_all: bool,
    pub(super) schedule: Option<BackupSchedule>,
    pub(super) record: BackupRecord,
}

/// A peer's answer in an exchange of records.
pub(super) struct PeerAnswer {
    /// True if it coordinates a backup.
    pub(super) is_busy: bool,
    /// Its wall clock.
    pub(super) now: u64,
}

pub(super) enum ScheduleEvent {
    Tick,
    /// The records in these answers have been merged.
    Consulted(Vec<PeerAnswer>),
    /// The ID of the job, or why there is none.
    Begun {
        job: Result<u64, String>,
        began_at: u64,
    },
    /// The error lists the problems of a backup that is not good.
    Ended(Result<(), String>),
}

pub(super) enum ScheduleAction {
    /// Exchange records with these peers.
    Exchange(BTreeSet<NodeId>),
    /// Exchange records with these peers, and report [`ScheduleEvent::Consulted`].
    Consult(BTreeSet<NodeId>),
    /// Start a backup, and report [`ScheduleEvent::Begun`].
    Begin(BackupSchedule),
    /// Report [`ScheduleEvent::Ended`] if the job has ended.
    Follow(u64),
    /// Merge this into the member's record, and send that to the reachable peers.
    Announce(BackupRecord),
    /// Remove the backups that have expired, counted back from the start of the good backup. That one and all later
    /// ones are therefore kept.
    Prune { schedule: BackupSchedule, began_at: u64 },
}

impl BackupTurns {
    pub(super) fn handle(&mut self, event: ScheduleEvent, facts: &ScheduleFacts) -> Vec<ScheduleAction> {
        match event {
            ScheduleEvent::Tick => self.on_tick(facts),
            ScheduleEvent::Consulted(answers) => {
                let is_busy = must_wait(&answers, facts.now) || facts.is_backing_up;
                self.postponed_at = is_busy.then_some(facts.uptime);
                self.due(facts).cloned().map(ScheduleAction::Begin).into_iter().collect()
            }
            ScheduleEvent::Begun { job: Ok(job), began_at } => {
                self.running = Some((job, began_at));
                Vec::new()
            }
            ScheduleEvent::Begun { job: Err(failure), .. } => vec![announce_failure(&failure, facts)],
            ScheduleEvent::Ended(outcome) => self.on_end(&outcome, facts),
        }
    }

    fn on_tick(&mut self, facts: &ScheduleFacts) -> Vec<ScheduleAction> {
        let known = std::mem::replace(&mut self.reachable, facts.reachable.keys().copied().collect());
        let returned: BTreeSet<NodeId> = self.reachable.difference(&known).copied().collect();
        let next = match self.running {
            Some((job, _)) => Some(ScheduleAction::Follow(job)),
            None => self.due(facts).map(|_| ScheduleAction::Consult(self.reachable.clone())),
        };
        (!returned.is_empty()).then_some(ScheduleAction::Exchange(returned)).into_iter().chain(next).collect()
    }

    fn on_end(&mut self, outcome: &Result<(), String>, facts: &ScheduleFacts) -> Vec<ScheduleAction> {
        let Some((_, began_at)) = self.running.take() else { return Vec::new() };
        let news = match outcome {
            Ok(()) => ScheduleAction::Announce(BackupRecord { scheduled_at: began_at, ..BackupRecord::default() }),
            Err(failure) => announce_failure(failure, facts),
        };
        let schedule = facts.schedule.clone().filter(|_| outcome.is_ok());
        [news].into_iter().chain(schedule.map(|schedule| ScheduleAction::Prune { schedule, began_at })).collect()
    }

    /// The schedule, if this member should start its backup.
    fn due<'a>(&self, facts: &'a ScheduleFacts) -> Option<&'a BackupSchedule> {
        // Just after startup, wait until the node knows which members are reachable. That determines which member
        // starts the backup.
        let knows_others = BACKUP_TURN <= facts.uptime || facts.reaches_all;
        let is_postponed = self.postponed_at.is_some_and(|at| facts.uptime < at + BACKUP_TURN);
        // A backup ends with the node that coordinates it.
        let schedule = facts.schedule.as_ref().filter(|_| facts.is_serving && knows_others && !is_postponed)?;
        let others: Vec<&str> = facts.reachable.values().map(String::as_str).collect();
        is_turn_of(&facts.name, &others, schedule, &facts.record, facts.now).then_some(schedule)
    }
}

fn announce_failure(failure: &str, facts: &ScheduleFacts) -> ScheduleAction {
    ScheduleAction::Announce(BackupRecord::of_failure(&facts.name, failure, facts.now))
}

/// True if this node must postpone a scheduled backup, based on its peers' `answers`. It postpones if a peer is already
/// coordinating a backup. It also postpones if its clock (`now`) is far from most peers' clocks, because it would then
/// make backups that are not due, and prune some that have not expired.
fn must_wait(answers: &[PeerAnswer], now: u64) -> bool {
    let is_far = |time: u64| BACKUP_CLOCK_AHEAD_MAX.as_millis() < u128::from(time.abs_diff(now));
    let far = answers.iter().filter(|answer| is_far(answer.now)).count();
    let mut is_busy = answers.iter().any(|answer| answer.is_busy);
    if is_planted(CommandBug::BusyPeerIgnored) {
        is_busy = false;
    }
    is_busy || answers.len() < 2 * far
}

/// Returns `schedule` without its start time if that is in the future. A schedule that was set by a wrong clock would
/// otherwise be neither due nor overdue until then.
pub(crate) fn as_of(schedule: &BackupSchedule, now: u64) -> BackupSchedule {
    BackupSchedule { since_millis: believed(schedule.since_millis, now), ..schedule.clone() }
}

/// True if `member` should start the scheduled backup at `now`.
///
/// To avoid duplicate backups, the members are sorted by name, and each waits `BACKUP_TURN` longer than the previous
/// one. If a member's backup has failed, the list is rotated to put that member last.
pub(super) fn is_turn_of(
    member: &str,
    others: &[&str],
    schedule: &BackupSchedule,
    record: &BackupRecord,
    now: u64,
) -> bool {
    let (schedule, record) = (as_of(schedule, now), record.as_of(now));
    let has_failed = record.scheduled_at.max(schedule.since_millis) < record.failed_at;
    let place = |name: &str| (has_failed && name <= record.failed_on.as_str(), name.to_owned());
    let turns = others.iter().filter(|other| place(other) < place(member)).count() as u64;
    let time = now.saturating_sub(turns * BACKUP_TURN.as_millis() as u64);
    let retry_after = schedule.every_seconds.min(BACKUP_RETRY_AFTER.as_secs()) * 1000;
    let due_since = schedule.due_since(time);
    (record.scheduled_at + 1..=time).contains(&due_since) && !(has_failed && time < record.failed_at + retry_after)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: u64 = 60_000;

    /// Simulates three hours of an hourly schedule. Returns the minute and the member of each attempt.
    fn attempts(reachable: &[&'static str], acts: impl Fn(&str) -> Option<bool>) -> Vec<(u64, &'static str)> {
        let (to, since_millis) = (String::new(), 30 * MINUTE);
        let schedule = BackupSchedule {
            to,
            every_seconds: 3600,
            offset_seconds: 0,
            full_every_seconds: 0,
            keep_seconds: 1,
            since_millis,
        };
        let (mut record, mut attempts) = (BackupRecord::default(), Vec::new());
        for now in (since_millis..180 * MINUTE).step_by(1000) {
            for member in reachable.iter().rev() {
                let Some(succeeds) = acts(member).filter(|_| is_turn_of(member, reachable, &schedule, &record, now))
                else {
                    continue;
                };
                attempts.push((now / MINUTE, *member));
                match succeeds {
                    true => record.scheduled_at = now,
                    false => (record.failed_at, record.failed_on) = (now + 1, (*member).to_owned()),
                }
            }
        }
        attempts
    }

    #[test]
    fn a_member_whose_clock_is_wrong_begins_no_backup() {
        let waits = |minutes: &[u64]| {
            let answer = |time: &u64| PeerAnswer { is_busy: false, now: time * MINUTE };
            must_wait(&minutes.iter().map(answer).collect::<Vec<_>>(), 100 * MINUTE)
        };
        assert_eq!([&[][..], &[99, 101], &[99, 1], &[1, 1], &[1]].map(waits), [false, false, false, true, true]);
        assert!(waits(&[200, 200]));
    }

    #[test]
    fn one_member_makes_each_backup_and_the_next_takes_over() {
        assert_eq!(attempts(&["a", "b", "c"], |_| Some(true)), [(30, "a"), (60, "a"), (120, "a")]);
        let stalled = attempts(&["a", "b", "c"], |member| (member != "a").then_some(true));
        assert_eq!(stalled, [(30, "b"), (60, "b"), (120, "b")]);
        let failing = attempts(&["a", "b", "c"], |member| Some(member != "a"));
        assert_eq!(failing, [(30, "a"), (35, "b"), (60, "a"), (65, "b"), (120, "a"), (125, "b")]);
    }
}
