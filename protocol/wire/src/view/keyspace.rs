//! The settings of a keyspace.

use core::time::Duration;

use crate::encoding::tagged;
use crate::message::reply::Refusal;
use crate::message::request::{Level, QuorumKind};
use crate::object::ConflictPolicy;

/// A named set of keys with its own settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Keyspace {
    /// The keyspace's name: 1 to [`crate::limits::KEYSPACE_NAME_BYTES_MAX`] bytes of `[a-z0-9_-]`.
    pub name: String,
    /// The number of replicas of each key (N), from 1 to 16. A cluster with fewer than N nodes keeps fewer copies.
    pub replicas: u8,
    /// The default consistency level for reads: how many replicas must answer.
    pub read: Level,
    /// The default consistency level for writes: how many copies must be durable.
    pub write: Level,
    /// The default kind of quorum: strict or sloppy.
    pub quorum: QuorumKind,
    pub policy: ConflictPolicy,
    /// The default time to live of a value; if `None`, `ttl_max` applies.
    pub ttl: Option<Duration>,
    /// The maximum time to live of a value; `None` means unlimited.
    pub ttl_max: Option<Duration>,
    pub options: KeyspaceOptions,
}

tagged! {
    /// The place for further settings of a keyspace: the fields of [`Keyspace`] are encoded by position, and cannot
    /// grow. The members agree on them, and backups store them. Clients and standbys do not receive them.
    KeyspaceOptions {}
}

impl Keyspace {
    /// A keyspace with strict quorums, whose values do not expire.
    pub fn new(name: &str, replicas: u8, policy: ConflictPolicy) -> Keyspace {
        Keyspace {
            name: name.to_owned(),
            replicas,
            read: Level::Quorum,
            write: Level::Quorum,
            quorum: QuorumKind::Strict,
            policy,
            ttl: None,
            ttl_max: None,
            options: KeyspaceOptions::default(),
        }
    }

    /// The effective time to live of a value that is written with `ttl`; `None` if it never expires. Fails if `ttl`
    /// exceeds the maximum.
    #[inline]
    pub fn lifetime(&self, ttl: Option<Duration>) -> Result<Option<Duration>, Refusal> {
        let is_too_long = ttl.zip(self.ttl_max).is_some_and(|(ttl, most)| most < ttl);
        if is_too_long { Err(Refusal::BadTtl) } else { Ok(ttl.or(self.ttl).or(self.ttl_max)) }
    }
}
