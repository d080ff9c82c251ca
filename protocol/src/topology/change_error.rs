//! The reasons for which a topology change is refused, with their messages.

use super::change::TOPOLOGY_BYTES_MAX;
use super::site::SiteError;
use crate::access::AccessError;
use crate::limits::REPLICAS_MAX;
use crate::ring::RingError;
use core::time::Duration;

/// Why a change is not possible in the current epoch. Trying again does not help.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ChangeError {
    /// The node is already a member, with the same data directory and address.
    #[error("{name} is already a member")]
    MemberExists { name: String },
    /// The member's data directory was declared lost. Its data may be older than what the cluster has since agreed on.
    #[error("the data directory of {name} was declared lost; start the node with an empty directory and --join")]
    GivenUp { name: String },
    /// A request to replace a member's data directory is stale. The directory was replaced again in the meantime, and
    /// this request would undo that.
    #[error("the request to replace the data directory of {name} was superseded by a later replacement")]
    TakenBefore { name: String },
    #[error("these nodes are already declared lost, and the cluster continues without them")]
    GivenUpBefore,
    /// No voting rights need to be restored, because no member runs on a copied data directory. The topology already
    /// records every directory's current ID.
    #[error("no member needs to be readmitted: the cluster already accepts the current data directory of every member")]
    NobodyToReadmit,
    #[error("there is no member {name}; `rondo status` lists the members")]
    UnknownMember { name: String },
    /// The member still owns keys, which would be lost.
    #[error(
        "{name} still owns or is about to own a part of the ring; run `rondo cluster leave` for it first, \
         and wait until its keys have moved"
    )]
    OwnsKeys { name: String },
    /// The member cannot replace another member, because it already owns keys or is about to.
    #[error(
        "{name} already stores or is about to receive keys, so it cannot replace another member: start a new node with \
         --join as the replacement"
    )]
    KeepsKeys { name: String },
    #[error("{name} owns no part of the ring, so there is nothing to replace; `rondo cluster remove` removes it")]
    OwnsNothing { name: String },
    /// The topology has changed since the change was planned.
    #[error("the topology has changed from version {planned} to {found} since this change was planned; plan it again")]
    OldPlan {
        /// The epoch of the plan.
        planned: u64,
        found: u64,
    },
    /// No ring change is in progress, or the requested one would move no keys.
    #[error("no keys are moving: no ring change is in progress")]
    NothingMoves,
    /// No member would be left to store keys.
    #[error("the last member cannot leave, because no node would store the keys; stop it to shut down the cluster")]
    NobodyKeeps,
    /// No tombstone sweep can start, because a ring change is in progress and some replicas still have to receive
    /// objects.
    #[error("cannot remove tombstones while keys are moving between nodes: try again when the move completes")]
    KeysMove,
    #[error("keyspace {name} already exists")]
    KeyspaceExists { name: String },
    /// Some member may still have keys of a dropped keyspace with this name.
    #[error(
        "the keys of the former keyspace {name} are still being removed on some members; choose another name, \
         or wait"
    )]
    KeysLeft { name: String },
    #[error("there is no keyspace {name}; `rondo keyspace list` lists the keyspaces")]
    UnknownKeyspace { name: String },
    #[error("there is no user {name}; `rondo user list` lists all users")]
    UnknownUser { name: String },
    /// The request is based on an older state of the keyspace, and would undo another change.
    #[error("keyspace {name} was altered concurrently; check `rondo keyspace list` and try again")]
    AlteredBefore { name: String },
    #[error("the conflict policy of a keyspace cannot be changed; create another keyspace")]
    FixedPolicy,
    /// A default consistency level requires more replicas than the keyspace has.
    #[error(
        "the consistency level of {name} requires {count} replicas, but the keyspace has or will have only \
        {replicas}"
    )]
    BadLevel { name: String, count: u8, replicas: u8 },
    #[error("a keyspace must have 1 to {REPLICAS_MAX} replicas, not {replicas}")]
    BadReplicas { replicas: u8 },
    /// The keyspace's default time to live (TTL) exceeds its maximum TTL, so writes that rely on the default would be
    /// refused.
    #[error("the TTL of a keyspace ({ttl:?}) is longer than its maximum TTL ({ttl_max:?})")]
    BadTtl { ttl: Duration, ttl_max: Duration },
    #[error("the users were changed concurrently; check `rondo user list` and try again")]
    AccessChangedBefore,
    /// A member has no node key for TLS, so passwords and rights would travel in plain text.
    #[error("the TLS key of node {name} is not known yet: try again")]
    NoKey { name: String },
    /// The member may run a version that lacks the feature. A new request checks it.
    #[error("nothing was changed, because {name} joined while the versions of the members were checked: try again")]
    UncheckedMember { name: String },
    #[error(
        "nothing was changed, because {name} does not support {features}: upgrade that node to rondo {release} or later"
    )]
    OldMember { name: String, features: String, release: &'static str },
    #[error("nothing was changed, because the options of the cluster were changed concurrently: try again")]
    OptionsChangedBefore,
    #[error(
        "nothing was changed, because the standby at {address} may have copied sweeps from the future, and would miss \
         new writes: run `rondo standby forget` for it first, and let it follow again with empty directories afterwards"
    )]
    StandbyHasFutureSweeps { address: String },
    #[error(transparent)]
    Access(#[from] AccessError),
    #[error(transparent)]
    Site(#[from] SiteError),
    #[error("limit reached: a cluster can have at most {max} {what}")]
    TooMany {
        what: &'static str,
        /// The maximum allowed number of items; `what` names their kind.
        max: usize,
    },
    #[error(
        "nothing was changed, because the topology would take {bytes} bytes, and the limit is {TOPOLOGY_BYTES_MAX}: \
         change fewer members at once, or wait until the move in progress has ended"
    )]
    TooLarge { bytes: usize },
    /// The members and vnode owners do not form a valid ring.
    #[error(transparent)]
    Ring(#[from] RingError),
}
