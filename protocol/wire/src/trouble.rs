//! The troubles of a node: the reasons why it is unhealthy.
//!
//! A node reports its troubles to clients and other nodes, and every health report on a node or cluster is derived from
//! them. Each trouble has a message for operators. An exhaustive match ensures that a new trouble gets one too.

use crate::encoding::{newtypes, numbered};

numbered! {
    /// A reason why a node is unhealthy, listed from most to least severe. The numbers are the wire codes, from 1 to
    /// 63.
    #[derive(PartialOrd, Ord)]
    Trouble: u8 {
        /// A shard has terminated, or has not responded for a long time.
        ShardSilent = 1,
        /// The node has lost data, and its repair is blocked because a replica that may hold the data is unreachable.
        LossWaits = 2,
        DiskFailing = 3,
        /// Writes to the disk do not complete.
        DiskStalled = 4,
        /// The disk is full, and only deletes are accepted.
        DiskFull = 5,
        /// The wall clock differs so much from those of the other members that writes are refused.
        ClockApart = 6,
        /// The node's wall clock was ahead and has been set back. The node refuses writes, because it has already seen
        /// timestamps that are too far in the future.
        ClockAhead = 7,
        /// The sorted store has failed, and will be reopened.
        StoreDown = 8,
        /// The node is unreachable. Only other nodes report this.
        OutOfReach = 9,
        /// The node is shutting down, and refuses new requests.
        Stopping = 10,
        /// The node has lost data of registers. It does not take part in their Paxos rounds yet.
        NonVoting = 11,
        /// Anti-entropy repair has not yet compared all the node's data with the other replicas. Unlike other troubles,
        /// this one is not sent as a bit. The node sends counts of its pending repair work instead.
        Behind = 12,
        /// The thread that runs the scripts of Redis clients makes no progress.
        ScriptsStuck = 13,
        /// Compaction has been far behind for minutes, and writes are slowed down.
        MergeBacklog = 14,
        /// The node reaches too few replicas of some keys, in the current ring or in the next one.
        NoQuorum = 15,
        /// For several seconds, syncs of the log to disk have been taking hundreds of milliseconds each.
        DiskSlow = 16,
        /// The node has lost data that no other replica has, and no operator has accepted the loss. This is the most
        /// severe trouble, in spite of its number.
        DataLost = 19,
        /// The operator's certificate for clients has expired.
        CertificateExpired = 20,
        /// The members do not all use the same cluster key (their shared secret), and this node is outside the larger
        /// group.
        ClusterKeyApart = 21,
        /// Compaction does not decompress the values of a keyspace whose compression is off, for lack of disk space.
        RewritePaused = 22,
        /// The node stores versions with timestamps far in the future. Other replicas refuse them, and so do writes.
        FutureVersions = 23,
        /// The node does not fetch the keys that a ring change gives it, for lack of disk space.
        MovePaused = 24,
        /// Puts are refused, because their keyspace has reached its quota.
        KeyspaceFull = 25,
        /// More than one request in a hundred is refused for the state of the cluster, or has an unknown outcome.
        RequestsFail = 26,
        /// A user's quota or suspension refuses or delays requests. This is no fault of the cluster.
        Throttled = 27,
        /// Repair makes no progress, because a reachable replica does not answer its requests, or refuses them.
        RepairUnanswered = 28,
        /// Repair makes no progress, because the node does not store what it fetches.
        RepairNotStored = 29,
        /// Repair has fetched all but some objects, which the node refuses: for their time, or for their siblings.
        ObjectsRefused = 30,
        /// The node holds hints that a reachable replica has not fetched in time.
        HintsOverdue = 31,
        /// The node has found its data, its caches or a repair cursor wrong, and no requested repair has been clean since.
        SelfCheckFailed = 32,
        /// Redis commands were refused as unsupported or not atomic. This is no fault of the cluster.
        RedisRefused = 36,
        /// More requests arrive than the node can serve, so it refuses some or lets them wait.
        Overloaded = 37,
        /// Requests leave too little CPU for a move or for catching up. This is no fault of the cluster.
        HeldBack = 38,
        /// A trouble that this version of rondo does not know.
        Unknown = 63,
    }
}

impl Trouble {
    pub fn word(self) -> &'static str {
        match self {
            Trouble::ShardSilent => "shard-silent",
            Trouble::LossWaits => "loss-waits",
            Trouble::DiskFailing => "disk-failing",
            Trouble::DiskStalled => "disk-stalled",
            Trouble::DiskFull => "disk-full",
            Trouble::ClockApart => "clock-apart",
            Trouble::ClockAhead => "clock-ahead",
            Trouble::StoreDown => "store-down",
            Trouble::OutOfReach => "out-of-reach",
            Trouble::Stopping => "stopping",
            Trouble::NonVoting => "non-voting",
            Trouble::Behind => "behind",
            Trouble::MergeBacklog => "merge-backlog",
            Trouble::NoQuorum => "no-quorum",
            Trouble::DiskSlow => "disk-slow",
            Trouble::ScriptsStuck => "scripts-stuck",
            Trouble::DataLost => "data-lost",
            Trouble::CertificateExpired => "certificate-expired",
            Trouble::ClusterKeyApart => "cluster-key-apart",
            Trouble::RewritePaused => "rewrite-paused",
            Trouble::FutureVersions => "future-versions",
            Trouble::MovePaused => "move-paused",
            Trouble::KeyspaceFull => "keyspace-full",
            Trouble::RequestsFail => "requests-fail",
            Trouble::Throttled => "throttled",
            Trouble::RepairUnanswered => "repair-unanswered",
            Trouble::RepairNotStored => "repair-not-stored",
            Trouble::ObjectsRefused => "objects-refused",
            Trouble::HintsOverdue => "hints-overdue",
            Trouble::SelfCheckFailed => "self-check-failed",
            Trouble::RedisRefused => "redis-refused",
            Trouble::Overloaded => "overloaded",
            Trouble::HeldBack => "held-back",
            Trouble::Unknown => "unknown",
        }
    }

    /// True if a node with this trouble may be unable to count towards a quorum.
    pub fn weakens_quorum(self) -> bool {
        match self {
            Trouble::ShardSilent
            | Trouble::LossWaits
            | Trouble::DiskFailing
            | Trouble::DiskStalled
            | Trouble::DiskFull
            | Trouble::ClockApart
            | Trouble::ClockAhead
            | Trouble::StoreDown
            | Trouble::OutOfReach
            | Trouble::Stopping
            | Trouble::NonVoting
            | Trouble::NoQuorum
            | Trouble::DiskSlow
            | Trouble::DataLost
            | Trouble::FutureVersions
            | Trouble::Unknown => true,
            Trouble::Behind
            | Trouble::ScriptsStuck
            | Trouble::MergeBacklog
            | Trouble::RewritePaused
            | Trouble::MovePaused
            | Trouble::RepairUnanswered
            | Trouble::RepairNotStored
            | Trouble::ObjectsRefused
            | Trouble::HintsOverdue
            | Trouble::SelfCheckFailed
            | Trouble::KeyspaceFull
            | Trouble::RequestsFail
            | Trouble::Throttled
            | Trouble::RedisRefused
            | Trouble::Overloaded
            | Trouble::HeldBack
            | Trouble::CertificateExpired
            | Trouble::ClusterKeyApart => false,
        }
    }
}

/// A set of troubles (reasons why a node is unhealthy), with one bit for each. Bits that this version does not know are
/// preserved and passed on.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Troubles(pub u64);

newtypes!(Troubles);

impl Troubles {
    pub fn is_empty(self) -> bool {
        self == Troubles::default()
    }

    pub fn contains(self, trouble: Trouble) -> bool {
        self.0 & 1 << trouble as u8 != 0
    }

    /// The union of both sets.
    #[must_use]
    pub fn and(self, others: Troubles) -> Troubles {
        Troubles(self.0 | others.0)
    }

    #[must_use]
    pub fn without(self, trouble: Trouble) -> Troubles {
        Troubles(self.0 & !(1 << trouble as u8))
    }

    /// The set for a client of protocol version 4 or earlier, which takes each trouble for a fault of the node.
    #[must_use]
    pub fn without_those_of_requests(self) -> Troubles {
        let of_requests: Troubles = [
            Trouble::KeyspaceFull,
            Trouble::RequestsFail,
            Trouble::Throttled,
            Trouble::RedisRefused,
            Trouble::Overloaded,
            Trouble::HeldBack,
        ]
        .into_iter()
        .collect();
        Troubles(self.0 & !of_requests.0)
    }

    /// Iterates over the troubles in the set, from most to least severe.
    pub fn iter(self) -> impl Iterator<Item = Trouble> {
        let known = Trouble::ALL.into_iter().collect::<Troubles>().0;
        let unknown = if self.0 & !known == 0 { 0 } else { 1 << Trouble::Unknown as u8 };
        let told = Troubles(self.0 | unknown);
        Trouble::ALL.into_iter().filter(move |trouble| told.contains(*trouble))
    }
}

impl FromIterator<Trouble> for Troubles {
    fn from_iter<I: IntoIterator<Item = Trouble>>(troubles: I) -> Troubles {
        Troubles(troubles.into_iter().fold(0, |bits, trouble| bits | 1 << trouble as u8))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trouble_of_a_later_version_is_one_that_is_not_known() {
        let troubles = Troubles(1 << 40 | 1 << Trouble::DiskFull as u8);
        assert_eq!(troubles.iter().collect::<Vec<_>>(), [Trouble::DiskFull, Trouble::Unknown]);
        assert_eq!(troubles.and(Troubles(2)), Troubles(1 << 40 | 34));
        assert_eq!(Troubles::default().iter().count(), 0);
    }
}
