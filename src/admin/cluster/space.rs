//! Describes the disk space that a command takes on each member, and refuses a move that does not fit.
//!
//! [`Topology::space_needs`] decides; this module collects the members' figures and words the result.

use std::collections::BTreeMap;

use indicatif::HumanBytes;
use rondo_common::admin_api::cluster::{LACKS_SPACE, PlannedSpace, SPACE_REMEDY};
use rondo_common::admin_api::insight::Unanswered;
use rondo_common::admin_api::space::{HeldKeyspace, ReportedDisk, SpaceReport};
use rondo_protocol::limits::NODE_FILL_BYTES_A_SECOND;
use rondo_protocol::ring::Ring;
use rondo_protocol::topology::{
    Goal, Member, MemberDisk, MemberTraffic, SpaceDemand, SpaceNeed, SpaceVerdict, Topology,
};
use rondo_shards::Node;

use super::moves::last_ring;
use crate::admin::refusals::{Refusal, conflict};
use crate::insight::Insight;
use crate::insight::space::{SpaceAnswer, of_all};

/// The most members whose figures a refusal lists.
const LISTED_MAX: usize = 4;

/// The figures that the members have reported about their disks.
pub(in crate::admin) struct ClusterSpace<'a> {
    topology: &'a Topology,
    answers: BTreeMap<String, SpaceAnswer>,
    unanswered: Vec<Unanswered>,
}

impl<'a> ClusterSpace<'a> {
    pub(in crate::admin) fn ask(insight: &Insight, node: &Node, topology: &'a Topology) -> ClusterSpace<'a> {
        let (answers, unanswered) = of_all(insight, node);
        ClusterSpace { topology, answers, unanswered }
    }

    /// Lists the members' figures, with their shares of the ring in which the current move ends.
    pub(super) fn report(&self) -> Result<SpaceReport, Refusal> {
        let (ring, keyspaces) = last_ring(self.topology, &self.topology.goal())?;
        let mut shares = BTreeMap::new();
        for keyspace in &keyspaces {
            shares.entry(keyspace.replicas).or_insert_with(|| ring.shares(keyspace.replicas.into()));
        }
        let disk = |member: &Member| {
            let answer = self.answers.get(&member.name);
            let held = keyspaces.iter().filter_map(|keyspace| {
                let share = shares[&keyspace.replicas].iter().find(|share| share.node == member.id())?;
                let stored = answer.and_then(|answer| answer.stored_bytes.as_ref()?.get(&keyspace.name));
                (0 < share.held).then(|| HeldKeyspace {
                    name: keyspace.name.clone(),
                    share: share.held as f64 / ring.bits().count() as f64,
                    stored_bytes: stored.copied().unwrap_or(0),
                    is_compressed: self.topology.is_compressed(&keyspace.name),
                })
            });
            let space = answer.and_then(SpaceAnswer::space);
            ReportedDisk {
                name: member.name.clone(),
                free_bytes: space.map(|space| space.free_bytes),
                reserve_bytes: space.map(|space| space.reserve_bytes),
                file_system: answer.and_then(|answer| answer.file_system.clone()),
                keyspaces: held.collect(),
            }
        };
        Ok(SpaceReport { members: self.topology.members.iter().map(disk).collect() })
    }

    /// True if every member has reported its space.
    pub(super) fn is_complete(&self) -> bool {
        self.topology.members.iter().all(|member| self.answers.contains_key(&member.name))
    }

    /// The bytes that the member `name` stores, if it has said so.
    pub(super) fn stored_bytes(&self, name: &str) -> Option<u64> {
        Some(self.answers.get(name)?.stored_bytes.as_ref()?.values().sum())
    }

    /// Returns the bytes a second at which each member can send or receive, and whether any rate was measured. A member
    /// without a figure is assumed to be as fast as the median of the others.
    pub(super) fn copy_rates(&self) -> (Vec<u64>, bool) {
        let median = |of: fn(&SpaceAnswer) -> Option<u64>| {
            let mut rates: Vec<u64> = self.answers.values().filter_map(of).collect();
            rates.sort_unstable();
            rates.get(rates.len() / 2).copied()
        };
        let (usual, usual_max) = (median(|answer| answer.copy_rate), median(|answer| Some(answer.fill_rate_max)));
        let rate = |member: &Member| {
            let answer = self.answers.get(&member.name);
            let copied = answer.and_then(|answer| answer.copy_rate).or(usual);
            let limit = answer.map(|answer| answer.fill_rate_max).or(usual_max);
            copied.into_iter().chain(limit).min().unwrap_or(NODE_FILL_BYTES_A_SECOND.get()).max(1)
        };
        (self.topology.members.iter().map(rate).collect(), usual.is_some())
    }

    pub(super) fn has_busy_member(&self) -> bool {
        self.answers.values().any(|answer| answer.is_busy)
    }

    /// The same figures for `topology`, which may be split or have further members.
    pub(super) fn in_topology<'b>(&self, topology: &'b Topology) -> ClusterSpace<'b> {
        ClusterSpace { topology, answers: self.answers.clone(), unanswered: self.unanswered.clone() }
    }

    pub(super) fn topology(&self) -> &'a Topology {
        self.topology
    }

    /// Returns what each member receives and gives up on the way to `goal`.
    pub(super) fn traffic(&self, goal: &Goal) -> Result<Vec<MemberTraffic>, Refusal> {
        self.topology.traffic(goal, &self.disks(None)).map_err(conflict)
    }

    fn disks(&self, expanded: Option<&str>) -> Vec<MemberDisk> {
        let disk = |member: &Member| {
            let Some(answer) = self.answers.get(&member.name) else { return MemberDisk::default() };
            let mut keyspace_bytes = answer.stored_bytes.clone();
            // A receiver stores plain values if the compression is off, even if the sender still has compressed ones.
            for (name, bytes) in keyspace_bytes.iter_mut().flatten() {
                if !self.topology.is_compressed(name) || expanded == Some(name.as_str()) {
                    *bytes = bytes.saturating_add(answer.saved_bytes.get(name).copied().unwrap_or(0));
                }
            }
            MemberDisk { space: answer.space(), file_system: answer.file_system.clone(), keyspace_bytes }
        };
        self.topology.members.iter().map(disk).collect()
    }

    /// Describes the need of each member that receives keys on the way to `goal`. `expanded` is a keyspace whose
    /// compression the same command turns off.
    pub(super) fn for_move(&self, goal: &Goal, expanded: Option<&str>) -> Result<Vec<PlannedSpace>, Refusal> {
        let needs = self.topology.space_needs(goal, &self.disks(expanded)).map_err(conflict)?;
        let if_tight = "it may refuse puts until it has handed over other keys";
        Ok(needs.into_iter().map(|need| self.describe(need, "the keys that it receives", if_tight)).collect())
    }

    /// Describes the need of each member that may have compressed values of `keyspace`, once they are plain.
    pub(super) fn for_expansion(&self, keyspace: &str) -> Vec<PlannedSpace> {
        let demand = |(member, Member { name, .. }): (usize, &Member)| {
            let needed_bytes = match self.answers.get(name) {
                Some(answer) => Some(*answer.saved_bytes.get(keyspace)?),
                None => None,
            };
            Some(SpaceDemand { member, needed_bytes, is_safe: true })
        };
        let demands: Vec<SpaceDemand> = self.topology.members.iter().enumerate().filter_map(demand).collect();
        let needs = SpaceNeed::judged(&demands, &self.disks(None)).into_iter();
        needs.map(|need| self.describe(need, "the plain values", "the rewrite pauses until there is space")).collect()
    }

    /// Describes the members that lack the space for the copy of another cluster, which replaces their keys. `copied` has
    /// the bytes and the N of each keyspace.
    pub(in crate::admin) fn too_small_for_copy(&self, ring: &Ring, copied: &[(u64, u8)]) -> Vec<String> {
        let mut bytes_by_replicas = BTreeMap::<u8, f64>::new();
        for &(bytes, replicas) in copied {
            *bytes_by_replicas.entry(replicas).or_default() += bytes as f64;
        }
        let mut needs = BTreeMap::<_, f64>::new();
        for (replicas, bytes) in bytes_by_replicas {
            for share in ring.shares(replicas.into()) {
                *needs.entry(share.node).or_default() += bytes * share.held as f64 / ring.bits().count() as f64;
            }
        }
        let demand = |(index, member): (usize, &Member)| {
            let freed = self.stored_bytes(&member.name).unwrap_or(0);
            let needed_bytes = Some((*needs.get(&member.id())? as u64).saturating_sub(freed));
            Some(SpaceDemand { member: index, needed_bytes, is_safe: true })
        };
        let demands: Vec<SpaceDemand> = self.topology.members.iter().enumerate().filter_map(demand).collect();
        let needs = SpaceNeed::judged(&demands, &self.disks(None)).into_iter();
        let tight = needs.filter(|need| need.verdict == SpaceVerdict::Tight).take(LISTED_MAX);
        let if_tight = "the copy will stop until you enlarge the disk or add nodes";
        tight.map(|need| self.describe(need, "the copy, before compression", if_tight).text).collect()
    }

    fn describe(&self, need: SpaceNeed, purpose: &str, if_tight: &str) -> PlannedSpace {
        let SpaceNeed { member, needed_bytes, shared_bytes, space, verdict } = need;
        let name = self.topology.members[member].name.clone();
        let needed =
            needed_bytes.map_or("an unknown amount".to_owned(), |bytes| format!("about {}", HumanBytes(bytes)));
        let free = match (space, self.unanswered.iter().find(|unanswered| unanswered.node == name)) {
            (Some(space), _) => {
                format!(
                    "{} are free, and {} must stay free",
                    HumanBytes(space.free_bytes),
                    HumanBytes(space.reserve_bytes)
                )
            }
            (None, Some(Unanswered { why, .. })) => format!("its free space is unknown ({why})"),
            (None, None) => "its free space is unknown".to_owned(),
        };
        let others = match shared_bytes {
            0 => String::new(),
            bytes => format!(", and other members on its file system need {}", HumanBytes(bytes)),
        };
        let (word, conclusion) = match verdict {
            SpaceVerdict::Fits => ("fits", "That fits.".to_owned()),
            SpaceVerdict::Unknown => ("unknown", "That may not fit: check its disk.".to_owned()),
            SpaceVerdict::Tight => ("tight", format!("That does not fit: {if_tight}.")),
            SpaceVerdict::Lacks => (LACKS_SPACE, "That does not fit.".to_owned()),
        };
        PlannedSpace {
            text: format!("{name} needs {needed} of disk space for {purpose}{others}; {free}. {conclusion}"),
            name,
            needed_bytes,
            free_bytes: space.map(|space| space.free_bytes),
            reserve_bytes: space.map(|space| space.reserve_bytes),
            verdict: word.to_owned(),
        }
    }
}

/// Fails if a member lacks the space for its keys.
pub(super) fn check_fits(planned: &[PlannedSpace]) -> Result<(), Refusal> {
    let lacking: Vec<&str> =
        planned.iter().filter(|one| one.verdict == LACKS_SPACE).map(|one| one.text.as_str()).collect();
    let listed = lacking[..lacking.len().min(LISTED_MAX)].join(" ");
    let others = match lacking.len() {
        0 => return Ok(()),
        1..=LISTED_MAX => String::new(),
        all => format!(" In all, {all} members lack space."),
    };
    Err(conflict(format!("nothing was changed, because the move would fill disks. {listed}{others} {SPACE_REMEDY}")))
}
