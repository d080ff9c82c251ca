//! Plans a request before any work: selects its replicas, quorum and deadline, or refuses it.

use super::lifetime::ValueLifetime;
use super::quorum::{Quorum, Side};
use crate::causality::Hlc;
use crate::deadline::Deadline;
use crate::limits::{REQUEST_TIMEOUT_DEFAULT, REQUEST_TIMEOUT_MAX};
use crate::membership::Membership;
use crate::node::NodeId;
use crate::now::{Instant, Now};
use crate::planted::{Planted, is_planted};
use crate::repair::LocalReplica;
use crate::ring::replica_set::ReplicaSet;
use crate::ring::{KeyRef, ReplicaGroup};
use crate::shard_state::context::Context;
use crate::view::{ClusterView, ConflictPolicy, Keyspace};
use crate::wire::reply::{Receipt, Refusal};
use crate::wire::request::{Level, QuorumKind, RequestOptions};

/// The execution plan of a request: its replicas, quorum and deadline. A plan is valid in one topology epoch; after a
/// topology change the request is planned again.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) policy: ConflictPolicy,
    pub(crate) group: ReplicaGroup,
    /// This node's index in the preference list, if its copy counts towards the quorum; otherwise `None`. The copy
    /// counts if the node is a replica with intact data for this key, or if the node was asked as a fallback.
    ///
    /// For writes there is an exception: the copy of a node that is just becoming a replica in a ring change does not
    /// count. Such a node may not know the versions that the write replaces.
    pub(crate) me: Option<u8>,
    /// True if this node is a replica, but may lack data for the key until repair is done.
    pub(crate) is_recovering: bool,
    /// True if the quorum is sloppy, so that fallback nodes may stand in for unavailable replicas.
    pub(crate) is_sloppy: bool,
    pub(crate) quorum: Quorum,
    pub(crate) deadline: Instant,
    /// The topology epoch in which the replicas and the quorum were selected. The plan is valid only in that epoch.
    pub(crate) epoch: u64,
    /// The options of the request, with its deadline filled in.
    pub(crate) options: RequestOptions,
    pub(crate) lifetime: ValueLifetime,
    pub(crate) coordinator: NodeId,
}

/// Whether a request reads or writes. This selects the keyspace's default consistency level if the request specifies
/// none.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Access {
    Read,
    Write,
}

impl Plan {
    /// Plans a request. If the request has no deadline, the default timeout runs from `arrived`. Unreachable replicas
    /// count as failed.
    pub(crate) fn new(
        key: KeyRef<'_>,
        access: Access,
        options: RequestOptions,
        arrived: Instant,
        members: &Membership,
        local: LocalReplica<'_>,
        now: Now,
    ) -> Result<Plan, Refusal> {
        let view = members.view();
        let (keyspace, group) = members.place(key).ok_or(Refusal::UnknownKeyspace)?;
        if !members.owns(key) {
            return Err(Refusal::BadRequest);
        }
        let lifetime = ValueLifetime::new(&options, keyspace)?;
        let placement = view.placement(group);
        let is_register = keyspace.policy == ConflictPolicy::Register;
        if is_register && !wants_majority(&options) {
            return Err(Refusal::BadQuorum);
        }
        let level = level(access, &options, keyspace);
        // An explicit replica count refers to the current ring. Cap it for the next ring, which may have fewer
        // replicas.
        let next_level = match level {
            Level::Count(count) => Level::Count(count.min(placement.next.count())),
            Level::Default | Level::One | Level::Quorum | Level::All => level,
        };
        let side = |replicas: ReplicaSet, level: Level| {
            let required = level.required(replicas.count()).ok_or(Refusal::BadQuorum)?;
            if is_planted(Planted::AckOneShort) && access == Access::Write {
                return Ok(Side { replicas, required: required.max(2) - 1 });
            }
            Ok(Side { replicas, required })
        };
        let mut quorum = Quorum::joint(side(placement.ring, level)?, side(placement.next, next_level)?);
        let is_wounded = local.is_recovering(group, key.token());
        let (mut me, mut is_recovering) = (None, false);
        for place in quorum.replicas().places() {
            let node = placement.nodes[place];
            if node == view.me {
                let counts = !is_wounded && (access == Access::Read || placement.ring.has(place));
                (me, is_recovering) = (counts.then_some(place as u8), is_wounded);
            }
            let is_there = if node == view.me { !is_wounded } else { members.is_reachable(node, group.vnode) };
            if !is_there {
                quorum.record_failure(place);
            }
        }
        let kind = if options.quorum == QuorumKind::Default { keyspace.quorum } else { options.quorum };
        let is_sloppy = !is_register && kind != QuorumKind::Strict;
        let deadline = deadline(&options, arrived, now.instant);
        let options = RequestOptions { deadline: Deadline::at(deadline), ..options };
        let (policy, epoch, coordinator) = (keyspace.policy, view.epoch, view.me);
        Ok(Plan {
            policy,
            group,
            me,
            is_recovering,
            is_sloppy,
            quorum,
            deadline,
            epoch,
            options,
            lifetime,
            coordinator,
        })
    }

    /// The preference list: the replicas, then the fallbacks. `view` must have the epoch of the plan.
    #[inline]
    pub(crate) fn nodes<'a>(&self, view: &'a ClusterView) -> &'a [NodeId] {
        view.nodes_of(self.group.vnode)
    }

    /// The position of `node` in [`Plan::nodes`].
    pub(crate) fn place(&self, node: NodeId, cx: &Context<'_>) -> Option<usize> {
        self.nodes(cx.members.view()).iter().position(|known| *known == node)
    }

    /// Returns the index of `node` in the preference list if its answer counts towards the quorum. The answers of
    /// replicas count, and so do those of fallback nodes that were asked.
    pub(crate) fn place_asked(&self, node: NodeId, cx: &Context<'_>) -> Option<usize> {
        self.place(node, cx).filter(|place| self.is_replica(*place) || self.quorum.fallbacks().has(*place))
    }

    pub(crate) fn is_replica(&self, place: usize) -> bool {
        self.quorum.replicas().has(place)
    }

    pub(crate) fn has_answer_of_peer(&self) -> bool {
        self.quorum.answers().places().any(|place| self.me != Some(place as u8))
    }

    /// When a value written `now` expires.
    pub(crate) fn expiry(&self, now: Now) -> Option<Hlc> {
        self.lifetime.expiry(now.wall)
    }

    /// True unless this node coordinates the request as a fallback node, which stands in for an unavailable replica.
    pub(crate) fn is_by_replica(&self) -> bool {
        self.me.is_none_or(|me| self.is_replica(me.into()))
    }

    /// Returns the quorum details for the reply, such as how many replicas were required and how many answered.
    pub(crate) fn receipt(&self) -> Receipt {
        let is_strict = self.quorum.is_strict() && self.is_by_replica();
        Receipt {
            epoch: self.epoch,
            coordinator: self.coordinator,
            replicas: self.quorum.copies(),
            required: self.quorum.required(),
            answered: self.quorum.answered(),
            strict: is_strict || !self.quorum.is_reached(),
        }
    }
}

pub(super) fn deadline(options: &RequestOptions, arrived: Instant, now: Instant) -> Instant {
    let mut said = options.deadline.instant(now);
    if is_planted(Planted::DeadlineIgnored) {
        said = None;
    }
    said.map_or(arrived + REQUEST_TIMEOUT_DEFAULT, |end| end.min(now + REQUEST_TIMEOUT_MAX))
}

pub(super) fn level(access: Access, options: &RequestOptions, keyspace: &Keyspace) -> Level {
    match (options.level, access) {
        (_, Access::Read) if options.takes_any_copy => Level::One,
        _ if keyspace.policy == ConflictPolicy::Register => Level::Quorum,
        (Level::Default, Access::Read) => keyspace.read,
        (Level::Default, Access::Write) => keyspace.write,
        (asked, _) => asked,
    }
}

/// True if the options allow a strict majority quorum, the only kind that registers support.
pub(super) fn wants_majority(options: &RequestOptions) -> bool {
    matches!(options.level, Level::Default | Level::Quorum) && options.quorum != QuorumKind::Sloppy
}
