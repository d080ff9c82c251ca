//! Estimates the bytes and the time of a move from the figures of all members, and chooses the size of its steps.

use core::num::NonZeroU16;
use std::time::Duration;

use rondo_protocol::topology::{Goal, MemberTraffic, Topology};
use rondo_shards::NodeStatus;

use super::space::ClusterSpace;
use crate::admin::refusals::Refusal;

/// The time that one step of a move should take.
const STEP_TIME: Duration = Duration::from_secs(30);
/// The time from the last copy of a step to the first one of the next: gossip, two agreements and the shortest rest.
const STEP_CHANGE_TIME: Duration = Duration::from_secs(3);
/// The fewest steps of a move on busy cores. A request for a moving key needs two quorums, and reads two disks.
const BUSY_STEPS_MIN: u64 = 8;
/// Such a step brings at least this many bytes. A smaller one would mostly consist of its [`STEP_CHANGE_TIME`].
const BUSY_STEP_BYTES_MIN: u64 = 32 << 20;
/// The fewest virtual nodes that a step brings to a shard.
const STEP_VNODES_MIN: u64 = 2;

/// The estimates for one move.
pub(super) struct MovePace {
    /// Indexed by member.
    pub(super) traffic: Vec<MemberTraffic>,
    /// The time for which the slowest member sends or receives.
    copy_time: Duration,
    /// False if no member has copied enough data since its start, so that the time rests on the configured limit.
    pub(super) is_measured: bool,
    is_busy: bool,
}

impl MovePace {
    pub(super) fn of(space: &ClusterSpace<'_>, goal: &Goal) -> Result<MovePace, Refusal> {
        let (topology, traffic) = (space.topology(), space.traffic(goal)?);
        let (rates, is_measured) = space.copy_rates();
        let receiving = traffic.iter().zip(&rates).map(|(member, rate)| member.received_bytes as f64 / *rate as f64);
        // Any replica can be the source, so the members that have keys share the sending.
        let is_source = |member: &usize| topology.owners.contains(&(*member as u16));
        let sending_rate: u64 = (0..rates.len()).filter(is_source).map(|member| rates[member]).sum();
        let sending = received_bytes(&traffic) as f64 / sending_rate.max(1) as f64;
        let copy_time = Duration::from_secs_f64(receiving.fold(sending, f64::max));
        Ok(MovePace { copy_time, traffic, is_measured, is_busy: space.has_busy_member() })
    }

    pub(super) fn bytes(&self) -> u64 {
        received_bytes(&self.traffic)
    }

    pub(super) fn time(&self, steps: usize) -> Duration {
        self.copy_time + STEP_CHANGE_TIME * steps as u32
    }

    /// Divides `goal` into steps of about [`STEP_TIME`], or into shorter ones on busy cores.
    pub(super) fn in_small_steps(&self, topology: &Topology, goal: Goal, shards: &[NonZeroU16]) -> Goal {
        let steps_min = if self.is_busy { BUSY_STEPS_MIN.min(self.bytes() / BUSY_STEP_BYTES_MIN) } else { 0 };
        let steps = steps_min.max(self.copy_time.div_duration_f64(STEP_TIME).ceil() as u64);
        let of_shard = |(member, shards): (&MemberTraffic, &NonZeroU16)| member.copies.div_ceil(shards.get().into());
        let most = self.traffic.iter().zip(shards).map(of_shard).max().unwrap_or(0);
        match steps {
            0 | 1 => goal,
            _ => topology.in_small_steps(goal, shards, most.div_ceil(steps).max(STEP_VNODES_MIN) as usize),
        }
    }
}

fn received_bytes(traffic: &[MemberTraffic]) -> u64 {
    traffic.iter().fold(0, |sum, member| member.received_bytes.saturating_add(sum))
}

/// The shard count of each member. One that has not been heard of is assumed to have as many as this node.
pub(super) fn member_shards(topology: &Topology, status: &NodeStatus) -> Vec<NonZeroU16> {
    let own = NonZeroU16::new(status.shards.len() as u16).unwrap_or(NonZeroU16::MIN);
    let told = |name: &str| status.peers.iter().find(|peer| peer.name == name)?.shards;
    topology.members.iter().map(|member| told(&member.name).unwrap_or(own)).collect()
}
