//! The state machine of `rondo cluster restart`: when the next members stop, and when the command gives up.
//!
//! ```text
//!            ┌──────────── continued: some members have restarted ───────────┐
//! plan ──────┴─► one member ──► watch ──► next step ──► … ──► end            ▼
//!                    ▲                                                     watch
//!                    └───────────────────────────────────────────────────────┘
//! at any time: harm to a restarted member, or no progress ──► stop
//! ```
//! It has no I/O and no clock. The command polls the members, and performs each [`RolloutAction`]. `member` judges one
//! member, and `stall` the progress. The members enforce the quorums themselves (`restart` in the server).
//!
//! Invariants:
//!
//! 1. Each run of the command gives its installation to one member, and watches it, before it stops another. A member
//!    cannot reveal a fault that it had before, so the first member without that fault is watched too.
//! 2. No step is requested while a restarted member shows harm, or a symptom that may be harm.
//! 3. A run relies on nothing that an earlier run has seen. A continued restart therefore watches the restarted members
//!    again. It cannot know which faults they had before, so it accepts none.

mod member;
mod stall;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::admin_api::restart::{
    PlannedMember, RestartPlan, RestartReadiness, RestartState, RestartStep, begin_with_one,
};
use crate::limits::RESTART_SYMPTOM_MAX;
pub use member::{CLIENTS_FAIL, ClientAccess, ClientProbe};
use member::{MemberHealth, RolloutMember};
use stall::StallTimer;

#[derive(Clone, Debug, Default)]
pub struct RolloutOptions {
    /// How long the first member must be well.
    pub watch: Duration,
    /// How long the command waits without progress.
    pub timeout: Duration,
    pub allow_downtime: bool,
    /// True if the operator has named the members of the plan. Their own troubles do not delay their steps.
    pub is_remedy: bool,
    /// The troubles that do not stop the restart, and possibly [`CLIENTS_FAIL`].
    pub despite: BTreeSet<String>,
}

#[derive(Debug)]
pub enum RolloutAction {
    /// Poll again after a pause. The text says what the restart waits for.
    Wait(String),
    /// Connect to these members as a client, by name and address. Call [`Rollout::on_probe`] for each, and poll again.
    Probe(Vec<(String, String)>),
    /// Request the step, and poll again. Report a failure to [`Rollout::on_step_delayed`] or [`Rollout::on_step_refused`].
    Step(RestartStep),
    /// All members have restarted, and are well.
    End,
    /// A restarted member is worse than before.
    Harmed(String),
    /// The timeout has expired while the restart waited for this.
    Stalled(String),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RolloutNews {
    /// The members of a step have restarted, and all members are in sync.
    Restarted(Vec<String>),
    /// The member has left the cluster, and is skipped.
    Left(String),
    /// The member has joined after the plan was made, and is not restarted.
    Joined(String),
    WatchBegins,
}

/// The members by what the restart has done to them.
#[derive(Debug, Default)]
pub struct RolloutTally {
    pub restarted: Vec<String>,
    /// They were asked to stop, and have not returned.
    pub stopped: Vec<String>,
    pub untouched: Vec<String>,
}

pub struct Rollout {
    options: RolloutOptions,
    members: BTreeMap<String, RolloutMember>,
    /// The names of all members that were seen, also of those outside the plan.
    seen: BTreeSet<String>,
    /// The steps that have not ended.
    steps: Vec<Vec<String>>,
    /// For how long the restarted members have been well; `None` unless a watch is due.
    watched: Option<Duration>,
    /// True if the last poll has counted for the watch.
    is_watching: bool,
    stall: StallTimer,
    polled_at: Duration,
    /// When a poll was last answered.
    answered_at: Duration,
    /// Why the last request for a step has failed.
    delay: Option<String>,
    news: Vec<RolloutNews>,
}

impl Rollout {
    /// `state` and the `probes` of its members are from the time zero, before any step of this run.
    pub fn new(
        plan: &RestartPlan,
        options: RolloutOptions,
        state: &RestartState,
        probes: &BTreeMap<String, ClientProbe>,
    ) -> Rollout {
        let is_continued = plan.is_continued;
        let accepts_faults = !is_continued && !options.is_remedy;
        // If no member serves the command, an earlier run may have caused that.
        let least =
            if is_continued || !state.unanswered.is_empty() { ClientAccess::Refused } else { ClientAccess::Fails };
        let best = probes.values().map(|probe| probe.access).fold(least, Ord::max);
        let planned = plan.steps.iter().flatten().map(|member| (&member.name, Some(member)));
        let mut members = BTreeMap::new();
        for (name, planned) in planned.chain(plan.restarted.iter().map(|name| (name, None))) {
            let own_access = probes.get(name).filter(|_| accepts_faults).map(|probe| probe.access);
            let mut member = RolloutMember::new(planned, accepts_faults, own_access.unwrap_or(best));
            if options.despite.contains(CLIENTS_FAIL) {
                member.needed_access = ClientAccess::Fails;
            }
            members.insert(name.clone(), member);
        }
        let names = |step: &Vec<_>| step.iter().map(|member: &PlannedMember| member.name.clone()).collect();
        Rollout {
            options,
            members,
            seen: names_in(state).cloned().collect(),
            steps: plan.steps.iter().map(names).collect(),
            watched: None,
            is_watching: false,
            stall: StallTimer::default(),
            polled_at: Duration::ZERO,
            answered_at: Duration::ZERO,
            delay: None,
            news: Vec::new(),
        }
    }

    /// Describes what would delay or stop the restart if the cluster stayed in `state`.
    pub fn obstacles(&self, state: &RestartState, probes: &BTreeMap<String, ClientProbe>) -> Vec<String> {
        let mut obstacles: Vec<String> = state.obstacles_to(&self.next_step(state)).collect();
        for readiness in &state.members {
            let Some(member) = self.members.get(&readiness.name) else { continue };
            let faults = member.refused_faults(readiness, probes.get(&readiness.name), &self.options);
            let faults: Vec<_> = faults.into_iter().map(|fault| format!("{} {fault}", readiness.name)).collect();
            for fault in faults {
                if !obstacles.contains(&fault) {
                    obstacles.push(fault);
                }
            }
        }
        obstacles
    }

    /// The members whose client ports are not checked, because the command could not use them before the restart.
    pub fn unprobed(&self) -> impl Iterator<Item = &str> {
        let is_wanted = !self.options.despite.contains(CLIENTS_FAIL);
        let members =
            self.members.iter().filter(move |(_, member)| is_wanted && member.needed_access == ClientAccess::Fails);
        members.map(|(name, _)| name.as_str())
    }

    /// Takes the answer to a poll, or the reason why the asked member has given none.
    pub fn on_poll(&mut self, now: Duration, answer: Result<&RestartState, &str>) -> RolloutAction {
        let elapsed = now.saturating_sub(std::mem::replace(&mut self.polled_at, now));
        let (was_watching, delay) = (std::mem::take(&mut self.is_watching), self.delay.take());
        match &mut self.watched {
            Some(watched) if was_watching => *watched += elapsed,
            Some(_) | None => self.stall.wait(elapsed),
        }
        let state = match answer {
            Ok(state) => state,
            Err(why) => return self.on_silence(now, why),
        };
        self.answered_at = now;
        self.stall.note_backlogs(state);
        if let Some(harm) = self.note_members(state) {
            return RolloutAction::Harmed(harm);
        }
        self.judge(now, state).unwrap_or_else(|| self.advance(state, delay))
    }

    pub fn on_probe(&mut self, name: &str, probe: ClientProbe) {
        self.members.get_mut(name).into_iter().for_each(|member| member.probe = Some(probe.clone()));
    }

    /// The request for the step has failed, or has an unknown outcome.
    pub fn on_step_delayed(&mut self, why: String) {
        self.delay = Some(why);
    }

    /// The step is refused for good, and none of its members stops.
    pub fn on_step_refused(&mut self) {
        self.set_stopping(false);
    }

    pub fn take_news(&mut self) -> Vec<RolloutNews> {
        std::mem::take(&mut self.news)
    }

    pub fn tally(&self) -> RolloutTally {
        let mut tally = RolloutTally::default();
        for (name, member) in &self.members {
            match (member.has_restarted(), member.may_be_stopping) {
                (true, _) => tally.restarted.push(name.clone()),
                (false, true) => tally.stopped.push(name.clone()),
                (false, false) => tally.untouched.push(name.clone()),
            }
        }
        tally
    }

    /// The asked member restarts too. Its silence is harm only if it is known to have restarted.
    fn on_silence(&mut self, now: Duration, why: &str) -> RolloutAction {
        let is_restarted = |name| self.members.get(name).is_some_and(RolloutMember::has_restarted);
        if self.seen.iter().all(is_restarted) && RESTART_SYMPTOM_MAX <= now - self.answered_at {
            return RolloutAction::Harmed(format!("the member that the command asks does not answer: {why}"));
        }
        self.members.values_mut().for_each(|member| member.symptom_since = None);
        self.wait(why.to_owned())
    }

    /// Notes the members that have joined, left or returned. Returns the harm if one has left instead of returning.
    fn note_members(&mut self, state: &RestartState) -> Option<String> {
        let present: BTreeSet<String> = names_in(state).cloned().collect();
        self.news.extend(present.difference(&self.seen).cloned().map(RolloutNews::Joined));
        let left: Vec<String> = self.members.keys().filter(|name| !present.contains(*name)).cloned().collect();
        self.seen = present;
        for name in left {
            if self.members.remove(&name).is_some_and(|member| member.may_be_stopping) {
                return Some(format!("{name} has left the cluster instead of returning"));
            }
            self.steps.iter_mut().for_each(|step| step.retain(|other| *other != name));
            self.steps.retain(|step| !step.is_empty());
            self.news.push(RolloutNews::Left(name));
        }
        let mut returned = Vec::new();
        for readiness in &state.members {
            let member = self.members.get_mut(&readiness.name);
            returned.extend(member.is_some_and(|member| member.note_return(readiness)).then_some(&readiness.name));
        }
        if !returned.is_empty() {
            self.stall.note_progress();
            let needs_watch = self.watched.is_some() || !returned.into_iter().all(|name| self.is_proven_for(name));
            self.watched = needs_watch.then_some(Duration::ZERO);
            // If the asked member has returned, it needs some time to reach the others.
            self.members.values_mut().for_each(|member| member.symptom_since = None);
        }
        None
    }

    /// Returns `None` if all restarted members are well.
    fn judge(&mut self, now: Duration, state: &RestartState) -> Option<RolloutAction> {
        let (mut symptom, mut unprobed) = (None, Vec::new());
        for (name, member) in &mut self.members {
            let since = member.symptom_since.take();
            match member.health(state.member(name), &self.options) {
                MemberHealth::Well => {}
                MemberHealth::Unprobed(address) => unprobed.push((name.clone(), address)),
                MemberHealth::Harmed(harm) => return Some(RolloutAction::Harmed(format!("{name} {harm}"))),
                MemberHealth::Suspect { symptom: what, address } => {
                    if RESTART_SYMPTOM_MAX <= now - *member.symptom_since.insert(since.unwrap_or(now)) {
                        return Some(RolloutAction::Harmed(format!("{name} {what}")));
                    }
                    symptom = Some(format!("{name} {what}"));
                    unprobed.extend(address.map(|address| (name.clone(), address)));
                }
            }
        }
        if symptom.is_some() {
            self.watched = self.watched.map(|_| Duration::ZERO);
        }
        match symptom {
            Some(symptom) if unprobed.is_empty() || self.has_stalled() => Some(self.wait(symptom)),
            Some(_) | None => (!unprobed.is_empty()).then_some(RolloutAction::Probe(unprobed)),
        }
    }

    /// `delay` is why the last request for the step has failed.
    fn advance(&mut self, state: &RestartState, delay: Option<String>) -> RolloutAction {
        let unwell = state.unwell(&self.step_of(&[], state)).next();
        loop {
            if self.steps.first().is_some_and(|step| !step.iter().all(|name| self.is_proven_for(name))) {
                begin_with_one(&mut self.steps);
            }
            let is_over = |step: &Vec<String>| step.iter().all(|name| self.members[name].has_restarted());
            if unwell.is_some() || !self.steps.first().is_some_and(is_over) {
                break;
            }
            self.news.push(RolloutNews::Restarted(self.steps.remove(0)));
            self.stall.note_progress();
        }
        let is_step_over =
            self.steps.first().is_none_or(|step| step.iter().all(|name| self.members[name].has_restarted()));
        if let Some(unwell) = unwell.filter(|_| is_step_over || self.watched.is_some()) {
            return self.wait(unwell);
        }
        if let Some(action) = self.watch() {
            return action;
        }
        let Some(names) = self.steps.first() else { return RolloutAction::End };
        let step = self.step_of(names, state);
        if let Some(obstacle) = state.obstacles_to(&step).next().or(delay.filter(|_| self.has_stalled())) {
            return self.wait(obstacle);
        }
        self.set_stopping(true);
        RolloutAction::Step(step)
    }

    /// Returns `None` unless the restarted members must be watched for longer.
    fn watch(&mut self) -> Option<RolloutAction> {
        let watched = self.watched?;
        if watched < self.options.watch {
            self.news.extend(watched.is_zero().then_some(RolloutNews::WatchBegins));
            self.is_watching = true;
            let seconds = (self.options.watch - watched).as_secs() + 1;
            return Some(RolloutAction::Wait(format!("watching the restarted members for {seconds} s")));
        }
        self.watched = None;
        self.members.values_mut().for_each(RolloutMember::note_watch);
        self.stall.note_progress();
        None
    }

    fn is_proven_for(&self, name: &str) -> bool {
        self.members.values().any(|member| member.proves_for(&self.members[name]))
    }

    fn set_stopping(&mut self, may_be_stopping: bool) {
        let step = self.steps.first().map_or(&[][..], Vec::as_slice);
        let pending = self.members.iter_mut().filter(|(name, member)| step.contains(name) && !member.has_restarted());
        pending.for_each(|(_, member)| member.may_be_stopping = may_be_stopping);
    }

    fn next_step(&self, state: &RestartState) -> RestartStep {
        self.step_of(self.steps.first().map_or(&[], Vec::as_slice), state)
    }

    fn step_of(&self, names: &[String], state: &RestartState) -> RestartStep {
        let RolloutOptions { allow_downtime, is_remedy, ref despite, .. } = self.options;
        let is_excused = |member: &&RestartReadiness| {
            let is_named = is_remedy && names.contains(&member.name);
            member.blocking_trouble().is_some_and(|trouble| is_named || allow_downtime && despite.contains(trouble))
        };
        let of_each = |field: fn(&RolloutMember) -> Option<u64>| {
            names.iter().filter_map(|name| Some((name.clone(), field(&self.members[name])?))).collect()
        };
        RestartStep {
            members: of_each(|member| member.planned_start),
            allow_downtime,
            installations: of_each(|member| member.installation),
            excused: state.members.iter().filter(is_excused).map(|member| member.name.clone()).collect(),
        }
    }

    fn has_stalled(&self) -> bool {
        self.options.timeout <= self.stall.waited()
    }

    fn wait(&self, why: String) -> RolloutAction {
        if self.has_stalled() { RolloutAction::Stalled(why) } else { RolloutAction::Wait(why) }
    }
}

fn names_in(state: &RestartState) -> impl Iterator<Item = &String> {
    state.members.iter().map(|member| &member.name).chain(state.unanswered.iter().map(|silent| &silent.node))
}
