//! The limits of links, failure detection, gossip, and the agreement on the topology.

use core::time::Duration;

/// Time between two heartbeats on a link.
pub const LINK_ALIVE_INTERVAL: Duration = Duration::from_millis(500);
/// The phi value at which the failure detector suspects a silent shard. It gives a false alarm for one in a hundred
/// million heartbeats.
pub const PHI_SUSPECTED: f64 = 8.0;
/// The number of recent heartbeat intervals from which the failure detector predicts the next one. They cover about the
/// last minute.
pub const PHI_INTERVALS_MAX: usize = 100;
/// Minimum number of recorded heartbeat intervals before a shard can be suspected, because nodes are busiest just after
/// their start.
pub const PHI_INTERVALS_MIN: usize = 8;
/// The minimum standard deviation that the failure detector assumes for heartbeat intervals. It allows for delays from
/// a group commit, a merge, or another program on the machine.
pub const PHI_DEVIATION_MIN: Duration = Duration::from_millis(150);
/// A link that receives no data for this long is closed, regardless of the failure detector's phi. This equals six
/// missed heartbeats.
pub const LINK_SILENCE_MAX: Duration = Duration::from_secs(3);
/// The longest normal gap between two periodic checks of a shard's connections. A longer gap means that the shard
/// itself has stalled, so it does not suspect its peers for their silence.
pub const LINK_LOOK_INTERVAL_MAX: Duration = Duration::from_millis(250);
/// How long a write that has lost its quorum with broken links waits for them to return. The links of a node that is cut
/// off break up to one heartbeat apart. So all are down when the client hears of the write, and its next one is refused
/// instead of lost.
pub const BROKEN_LINK_AWAITED_FOR: Duration = LINK_ALIVE_INTERVAL.saturating_add(LINK_LOOK_INTERVAL_MAX);
/// The idle timeout of connections between shards that share no virtual node. They are not kept open, because gossip
/// opens one in every round and each costs heartbeats.
pub const LINK_IDLE_AFTER: Duration = Duration::from_secs(10);
/// The delay before a peer is told that a one-way message to it was lost. The peer reacts by starting repair. Without
/// the delay, the repair traffic would arrive while the send queue is still full.
pub const LINK_NOTICE_AFTER: Duration = Duration::from_secs(1);
/// The first pause before an unreachable shard is dialled again. It doubles up to [`LINK_PAUSE_MAX`].
pub const LINK_PAUSE_MIN: Duration = Duration::from_millis(50);
pub const LINK_PAUSE_MAX: Duration = Duration::from_secs(1);
/// The longest delay of a read with R = 1 on a restarted shard. Its peers dial it at least this often.
pub const FIRST_CONTACT_AWAITED_FOR: Duration = LINK_PAUSE_MAX;
/// The number of consecutive failed connection attempts after which a shard's outage counts as long. These attempts
/// take about seven seconds, or less while several addresses are being tried for the node.
pub const LINK_FAILURES_LONG: u32 = 10;
/// The initial backoff for an address at which the wrong node has answered. It doubles with each such answer, because
/// that node logs every connection attempt.
pub const ADDRESS_REST_MIN: Duration = Duration::from_secs(10);
pub const ADDRESS_REST_MAX: Duration = Duration::from_secs(600);
/// When two shards need a link, the one with the higher ID waits this long before it dials. The delay covers a few
/// round trips, so that the two sides rarely dial at the same time.
pub const LINK_HEAD_START: Duration = Duration::from_millis(200);
/// Maximum bytes of the messages that wait for links to open. Further messages are dropped.
pub const LINKS_WAITING_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Shortest time between two rounds of gossip.
pub const GOSSIP_ROUND_MIN: Duration = Duration::from_secs(1);
/// The interval between gossip rounds, per cluster member. The total is at least `GOSSIP_ROUND_MIN`. It grows with the
/// cluster, because each round sends a four-byte version number for every member. A member sends the most in the
/// largest cluster that still has the shortest round, because the heartbeats of its gossip links fall from there on.
pub const GOSSIP_ROUND_PER_NODE: Duration = Duration::from_millis(3);
/// The interval at which a member gossips its state again even if unchanged, per cluster member. The total is at least
/// `GOSSIP_ROUND_MIN`. It grows with the cluster, because every state is sent to all members.
pub const GOSSIP_SAY_AGAIN_PER_NODE: Duration = Duration::from_millis(40);
/// Maximum number of member states that one gossip message carries, and that it requests. The rest follow later.
pub const GOSSIP_NEWS_MAX: usize = 256;
/// Maximum number of unreachable shards that a member lists in its gossip. That is enough to report a whole failed
/// rack, unless nodes have many CPU cores.
pub const GOSSIP_SILENT_MAX: usize = 64;
/// The fan-out of urgent gossip: each receiver forwards the news to this many members. About one member in a hundred is
/// missed, and gets the news in the next regular round.
pub const GOSSIP_URGENT_TARGETS: usize = 5;
/// Maximum number of member states in one urgent gossip message. If a whole rack fails, the rest follow in the next
/// message.
pub const GOSSIP_URGENT_NEWS_MAX: usize = 16;
/// Minimum time between two rounds of urgent gossip. It batches events that happen together.
pub const GOSSIP_URGENT_INTERVAL: Duration = Duration::from_millis(100);
/// The number of members that must report a shard as unreachable before it is suspected, if the cluster has that many.
pub const GOSSIP_ACCUSERS_MIN: usize = 2;

/// The number of members that vote on topology changes, provided that there are enough racks. With five voters, a
/// majority survives two failures.
pub const MEMBERS_KEEPING_MAX: usize = 5;
/// The time after which a topology proposal is sent again to the keepers that have not answered.
pub const AGREE_AGAIN_AFTER: Duration = Duration::from_millis(300);
/// Maximum backoff of a node that proposes a topology change, after a conflict with another proposer.
pub const AGREE_PAUSE_MAX: Duration = Duration::from_millis(200);
/// How long the requester of a topology change waits for the members to agree on it.
pub const AGREE_WITHIN: Duration = Duration::from_secs(5);
/// The time after which an unanswered request for a newer topology is sent to another node.
pub const TOPOLOGY_ASK_AGAIN_AFTER: Duration = Duration::from_millis(200);
/// Maximum number of members to which a new topology is pushed directly. The other members notice the new epoch and
/// request the topology themselves.
pub const TOPOLOGY_TOLD_MAX: usize = 16;
/// Maximum number of votes on topology changes that a member may have waiting for its disk. Further vote requests get
/// no answer, and the proposer must repeat them.
pub const AGREE_ANSWERS_MAX: usize = 32;
/// The number of recent writes of siblings that a shard remembers if no peer has taken them. A machine that resumes from a
/// snapshot makes such writes until it notices that its links are dead.
pub const UNSHARED_WRITES_MAX: usize = 4096;
/// The number of clock bounds that a shard remembers one by one for each peer. It announces far fewer in the
/// [`LINK_SILENCE_MAX`] that it takes to notice a dead link.
pub const ANNOUNCED_BOUNDS_MAX: usize = 64;
/// The number of nodes that may stand in for the replicas of a key: the next ones in its preference list. A get can miss
/// a write while any two of them are unreachable, so more would cost more gets than they save puts.
pub const STAND_INS_MAX: usize = 3;
/// How long a node takes no write without a replica that has asked for a lease. It is about the time that the failure
/// detector needs, so a write waits longer only if the replica has closed its links.
pub const LEASE_TIME: Duration = Duration::from_millis(1500);
/// The time by which a replica ends a lease early. It covers clocks whose rates differ by ten times the assumed error.
pub const LEASE_MARGIN: Duration = Duration::from_millis(15);
/// The interval at which a replica renews its leases, so that two requests in a row may be late.
pub const LEASE_INTERVAL: Duration = LINK_ALIVE_INTERVAL;
/// The most groups with hints that a lease lists. With more, the replica doubts all of its groups.
pub const LEASE_GROUPS_MAX: usize = 1024;
