//! Checks that the members have the same cluster keys, and finds data that is still unencrypted.
//!
//! The members exchange fingerprints of their keys. A member's keys change only when it restarts. A member is therefore
//! queried again only after a reconnect, or while it has unencrypted data.
//!
//! If the members' key files differ, as during a key rotation, the node only warns. A node is reported as unhealthy
//! only if it has no key in common with some other member.

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use indicatif::HumanBytes;
use rondo_protocol::node::NodeId;
use rondo_shards::{IntervalTimer, Node, NodeStatus};
use rondo_storage::ClusterKey;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::calls::CallKind;
use crate::calls::json::{CallError, ask};
use crate::limits::KEYS_COMPARED_EVERY;
use crate::supervisor::Lifecycle;

/// Holds the warnings from the latest comparison of the members' cluster keys.
#[derive(Debug, Default)]
pub(crate) struct KeyWatch(Mutex<Vec<String>>);

/// A member's report of which encryption keys it has, and how many bytes it still stores unencrypted.
#[derive(Serialize, Deserialize, Clone, Debug)]
pub(crate) struct KeyReport {
    /// One fingerprint for each cluster key, in the order of the key file. Fingerprints reveal nothing about the keys.
    fingerprints: Vec<String>,
    plain_bytes: u64,
}

/// A member's most recent answer to the query for its key fingerprints.
struct MemberAnswer {
    /// The number of reconnects to the member at the time of its answer. If the count has changed since, the member may
    /// have restarted with different encryption keys.
    reconnects: u64,
    /// The member's report on its encryption keys, or `None` if the member runs a version that cannot send one.
    report: Option<KeyReport>,
}

/// A member's name with its report.
type Named<'a> = (&'a str, &'a KeyReport);

impl KeyWatch {
    /// Starts a timer that compares the members' encryption keys, until the node has stopped.
    pub(crate) fn start(self: Arc<KeyWatch>, lifecycle: Arc<Lifecycle>) -> io::Result<()> {
        let mut answers = BTreeMap::new();
        // Run one comparison before the timer starts. Otherwise the first status after a restart would have no
        // warnings, and would suggest that all members have the new encryption key.
        self.compare(&answers, &lifecycle);
        let look = move || {
            let Some(status) = lifecycle.with_node(Node::status) else { return ControlFlow::Break(()) };
            refresh(&mut answers, &status, &lifecycle);
            self.compare(&answers, &lifecycle);
            ControlFlow::Continue(())
        };
        IntervalTimer::start_at_once("keys", KEYS_COMPARED_EVERY, look).map(IntervalTimer::detach)
    }

    /// Updates the warnings and the node's health from the members' answers.
    fn compare(&self, answers: &BTreeMap<NodeId, MemberAnswer>, lifecycle: &Lifecycle) {
        let Some((status, own)) = lifecycle.with_node(|node| (node.status(), KeyReport::of(node))) else { return };
        let others =
            status.peers.iter().filter_map(|peer| Some((&*peer.name, answers.get(&peer.node)?.report.as_ref()?)));
        let members: Vec<Named<'_>> = std::iter::once((&*status.name, &own)).chain(others).collect();
        lifecycle.with_node(|node| node.set_key_apart(is_apart(&own, &members)));
        let mut warnings = warnings_of(&members);
        let silent = status.peers.iter().filter(|peer| !answers.contains_key(&peer.node));
        let silent: Vec<&str> = silent.map(|peer| &*peer.name).collect();
        if 1 < own.fingerprints.len() && !silent.is_empty() {
            warnings.push(format!(
                "the cluster key of {} is not known yet (no answer so far): do not remove any key yet from \
                 `cluster-key-file`",
                silent.join(", ")
            ));
        }
        *self.lock() = warnings;
    }

    pub(crate) fn warnings(&self) -> Vec<String> {
        self.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl KeyReport {
    pub(crate) fn of(node: &Node) -> KeyReport {
        let fingerprint = |key: &ClusterKey| hex::encode(&key.derive("rondo fingerprint")[..8]);
        let fingerprints = node.keyring().keys().into_iter().flat_map(|keys| keys.all()).map(fingerprint).collect();
        KeyReport {
            fingerprints,
            plain_bytes: node.status().shards.iter().map(|shard| shard.store.unencrypted_bytes).sum(),
        }
    }

    fn shares_key_with(&self, other: &KeyReport) -> bool {
        self.fingerprints.iter().any(|fingerprint| other.fingerprints.contains(fingerprint))
    }
}

/// Refreshes the cached fingerprints of the members' encryption keys, where they may be stale. An unreachable member
/// keeps its cached answer.
fn refresh(answers: &mut BTreeMap<NodeId, MemberAnswer>, status: &NodeStatus, lifecycle: &Lifecycle) {
    answers.retain(|node, _| status.peers.iter().any(|peer| peer.node == *node));
    let links = || status.shards.iter().flat_map(|shard| &shard.links);
    let reconnects_of = |node: NodeId| links().filter(|link| link.node == node).map(|link| link.reconnects).sum();
    let is_current = |node: NodeId| {
        let has_plain_data =
            |answer: &MemberAnswer| answer.report.as_ref().is_some_and(|report| 0 < report.plain_bytes);
        answers.get(&node).is_some_and(|answer| answer.reconnects == reconnects_of(node) && !has_plain_data(answer))
    };
    let asked = status.peers.iter().filter(|peer| peer.is_up && !is_current(peer.node)).map(|peer| peer.node);
    let asked: Vec<NodeId> = asked.collect();
    let outcomes = ask(lifecycle, CallKind::Keys, asked.iter().map(|node| (*node, json!({}))));
    for (node, outcome) in asked.into_iter().zip(outcomes) {
        let report = match outcome {
            Ok(answer) => serde_json::from_value(answer).ok(),
            Err(CallError::Refused(_)) => None,
            Err(CallError::Unanswered(_)) => continue,
        };
        answers.insert(node, MemberAnswer { reconnects: reconnects_of(node), report });
    }
}

/// True if this node appears to have the wrong encryption keys. `own` describes this node's keys.
///
/// A node's group consists of the members that share a key with it. This node is considered wrong if a member outside
/// its group has a group that is at least as large.
fn is_apart(own: &KeyReport, members: &[Named<'_>]) -> bool {
    let group_of = |report: &KeyReport| members.iter().filter(|(_, other)| report.shares_key_with(other)).count();
    let is_larger_stranger = |(_, other): &Named<'_>| !own.shares_key_with(other) && group_of(own) <= group_of(other);
    !own.fingerprints.is_empty() && members.iter().any(is_larger_stranger)
}

fn warnings_of(members: &[Named<'_>]) -> Vec<String> {
    let mut by_first_key = BTreeMap::<Option<&String>, Vec<&str>>::new();
    for (name, report) in members {
        by_first_key.entry(report.fingerprints.first()).or_default().push(name);
    }
    let mut warnings = Vec::new();
    if let Some(names) = by_first_key.remove(&None).filter(|_| !by_first_key.is_empty()) {
        warnings.push(format!("no cluster key is set on {}, so files there are not encrypted", names.join(", ")));
    }
    if 1 < by_first_key.len() {
        let groups: Vec<String> = by_first_key.values().map(|names| names.join(", ")).collect();
        warnings.push(format!(
            "the first cluster key differs between nodes ({}): do not remove any key yet from `cluster-key-file`",
            groups.join(" against ")
        ));
    }
    for (name, report) in members.iter().filter(|(_, report)| 0 < report.plain_bytes) {
        warnings.push(format!(
            "{} on {name} are still unencrypted; encryption is in progress",
            HumanBytes(report.plain_bytes)
        ));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a key. Returns which of three nodes are apart, and the warnings.
    fn compare(files: [&str; 3], plain_bytes: u64) -> ([bool; 3], String) {
        let reports =
            files.map(|keys| KeyReport { fingerprints: keys.chars().map(String::from).collect(), plain_bytes });
        let members: Vec<Named<'_>> = ["n1", "n2", "n3"].into_iter().zip(&reports).collect();
        (reports.each_ref().map(|own| is_apart(own, &members)), warnings_of(&members).join("; "))
    }

    #[test]
    fn no_step_of_a_proper_change_is_a_trouble() {
        for (files, warning) in [
            (["", "", ""], ""),
            (["a", "", ""], "no cluster key is set on n2, n3, so files there are not encrypted"),
            (["a", "a", "a"], ""),
            (
                ["ba", "a", "a"],
                "the first cluster key differs between nodes (n2, n3 against n1): do not remove any key yet from \
                 `cluster-key-file`",
            ),
            (["ba", "ba", "ba"], ""),
            (["b", "ba", "ba"], ""),
        ] {
            assert_eq!(compare(files, 0), ([false; 3], warning.to_owned()), "{files:?}");
        }
        assert!(compare(["a"; 3], 2048).1.starts_with("2.00 KiB on n1 are still unencrypted"));
    }

    #[test]
    fn the_node_that_a_change_has_missed_is_apart() {
        assert_eq!(compare(["b", "b", "a"], 0).0, [false, false, true]);
        assert_eq!(compare(["b", "ba", "a"], 0).0, [true, false, true]);
    }
}
