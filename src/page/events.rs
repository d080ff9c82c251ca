//! Recent events: nodes that became unreachable or reachable again, and jobs that ended.
//!
//! No component reports these events. This module derives them by comparing consecutive samples of the node's state.

use std::collections::{BTreeMap, VecDeque};

use rondo_common::admin_api::jobs::{JobList, JobState};
use rondo_common::admin_api::overview::NodeEvent;
use rondo_common::clock::unix_millis;
use rondo_protocol::trouble::{Trouble, Troubles};
use rondo_shards::{DiskCondition, NodeStatus, PeerStatus, Phase};

use crate::limits::EVENTS_KEPT;

#[derive(Debug, Default)]
pub(super) struct Events {
    /// The last known state of each node and job, by name.
    facts: BTreeMap<String, String>,
    /// The recent events, newest first.
    pub(super) events: VecDeque<NodeEvent>,
}

/// The status text that the admin web page shows for a healthy node.
pub(super) const ANSWERS: &str = "answers";

impl Events {
    /// Records an event for each node or job whose state has changed since the last call.
    pub(super) fn look(&mut self, status: &NodeStatus, jobs: &JobList) {
        let members = status.peers.iter().map(|peer| (peer.name.clone(), state_of_peer(status, peer)));
        let members = members.chain([(status.name.clone(), own_state(status))]);
        let jobs = jobs
            .jobs
            .iter()
            .map(|job| (format!("The {} job {}", job.kind, job.id), state_of_job(job.state).to_owned()));
        self.learn(unix_millis(), members.chain(jobs).collect());
    }

    fn learn(&mut self, unix_ms: u64, facts: BTreeMap<String, String>) {
        // Skip the first sample, because there is no earlier state to compare it with.
        if !self.facts.is_empty() {
            for (about, state) in facts.iter().filter(|(about, state)| self.facts.get(*about) != Some(*state)) {
                let is_trouble =
                    !matches!(state.as_str(), ANSWERS | "catches up" | "has begun" | "is done" | "was cancelled");
                self.events.push_front(NodeEvent { unix_ms, text: format!("{about} {state}"), is_trouble });
            }
            self.events.truncate(EVENTS_KEPT);
        }
        self.facts = facts;
    }
}

fn state_of_job(state: JobState) -> &'static str {
    match state {
        JobState::Running => "has begun",
        JobState::Done => "is done",
        JobState::Damaged => "has found damage",
        JobState::Failed => "has failed",
        JobState::Cancelled => "was cancelled",
    }
}

/// A quota that throttles a user is no problem of the node, nor is a refused Redis command.
fn has_problem(troubles: Troubles) -> bool {
    !troubles.without(Trouble::Throttled).without(Trouble::RedisRefused).without(Trouble::HeldBack).is_empty()
}

/// The state of another member, in a few words.
pub(super) fn state_of_peer(status: &NodeStatus, peer: &PeerStatus) -> String {
    let is_behind = peer.said.is_some_and(|said| 0 < said.wounded_vnodes);
    let state = match peer.standing {
        _ if peer.shards_linked < status.shards.len() => "is out of reach",
        "partly" | "suspected" => "is suspected",
        _ if is_behind => "catches up",
        _ if peer.said.and_then(|said| said.troubles).is_some_and(has_problem) => "reports a problem",
        _ => ANSWERS,
    };
    state.to_owned()
}

pub(super) fn own_state(status: &NodeStatus) -> String {
    let trouble = status.shards.iter().find(|shard| shard.disk != DiskCondition::Writable);
    match (status.phase, trouble) {
        (Phase::Draining, _) => "stops".to_owned(),
        (Phase::Failed, _) => "has a failed shard".to_owned(),
        (Phase::Serving, Some(shard)) => format!("has a disk that is {}", shard.disk.word()),
        (Phase::Serving, None) if !status.sync.is_in_sync() => "catches up".to_owned(),
        (Phase::Serving, None) if has_problem(status.troubles) => "reports a problem".to_owned(),
        (Phase::Serving, None) => ANSWERS.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn learn(events: &mut Events, facts: &[(&str, &str)]) {
        events.learn(0, facts.iter().map(|(about, state)| ((*about).to_owned(), (*state).to_owned())).collect());
    }

    fn told(events: &Events) -> Vec<(&str, bool)> {
        events.events.iter().map(|event| (event.text.as_str(), event.is_trouble)).collect()
    }

    #[test]
    fn what_changes_is_an_event_and_what_stays_is_none() {
        let mut events = Events::default();
        learn(&mut events, &[("n1", ANSWERS), ("n2", ANSWERS)]);
        assert!(told(&events).is_empty());
        learn(&mut events, &[("n1", ANSWERS), ("n2", "is out of reach")]);
        learn(&mut events, &[("n1", ANSWERS), ("n2", "is out of reach")]);
        learn(&mut events, &[("n1", ANSWERS), ("n2", ANSWERS), ("The scrub job 1", "has begun")]);
        assert_eq!(
            told(&events),
            [("n2 answers", false), ("The scrub job 1 has begun", false), ("n2 is out of reach", true)]
        );
    }

    #[test]
    fn a_throttled_user_is_no_problem_of_a_node() {
        assert!(!has_problem([Trouble::Throttled, Trouble::RedisRefused].into_iter().collect()));
        assert!(has_problem([Trouble::Throttled, Trouble::DiskSlow].into_iter().collect()));
    }

    #[test]
    fn no_more_are_kept_than_there_is_room_for() {
        let mut events = Events::default();
        (0..2 * EVENTS_KEPT).for_each(|look| learn(&mut events, &[("n1", look.to_string().as_str())]));
        assert_eq!(events.events.len(), EVENTS_KEPT);
    }
}
