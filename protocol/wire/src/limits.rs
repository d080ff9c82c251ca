//! The limits that clients and nodes share, each with its unit and its reason.

use core::time::Duration;

pub use watch::*;

mod watch;

/// Longest key, in bytes. Documented for users.
pub const KEY_BYTES_MAX: usize = 4 * 1024;
/// Longest value, in bytes. Documented for users.
pub const VALUE_BYTES_MAX: usize = 1024 * 1024;
/// Longest keyspace name, in bytes.
pub const KEYSPACE_NAME_BYTES_MAX: usize = 64;
/// Longest name of a node or rack, in bytes.
pub const NODE_NAME_BYTES_MAX: usize = 64;
/// Longest causal context, in bytes: enough for 1,000 actors.
pub const CONTEXT_BYTES_MAX: usize = 16 * 1024 + 64;
/// Maximum number of actors in one version vector. A write that needs more is refused.
pub const ACTORS_MAX: usize = 1000;
/// Maximum body size of a client's frame, in bytes. It fits a batch with one value of the maximum size, plus some
/// margin.
pub const FRAME_BODY_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Maximum size of an object including all its siblings, in bytes. A reply with such an object still fits into a
/// client's frame, together with the causal context and the quorum details.
pub const OBJECT_BYTES_MAX: usize = 7 * 1024 * 1024;
/// Maximum size of an object that a put may create, in bytes. It fits two siblings of the maximum value size. It is a
/// third of the limit for stored objects, so three replicas that diverge in a partition can still merge their copies.
pub const OBJECT_PUT_BYTES_MAX: usize = OBJECT_BYTES_MAX / 3;
pub const BATCH_ITEMS_MAX: usize = 1024;
/// Maximum number of siblings that writes may create for a key. A write that would add more is refused.
pub const SIBLINGS_MAX: usize = 100;
/// Maximum number of siblings of a stored object. It is higher than the limit for writes, because in a partition every
/// replica may reach that limit separately before the copies are merged.
pub const SIBLINGS_STORED_MAX: usize = SIBLINGS_MAX * REPLICAS_MAX;
/// The chunk size of the arena for encoded objects, in bytes. An object larger than a quarter of a chunk gets its own
/// allocation.
pub const ARENA_CHUNK_BYTES: usize = 64 * 1024;
pub const REPLICAS_MAX: usize = 16;
/// The most bits that splits add to a ring: from 1,024 to 65,536 virtual nodes. Old clients see 2^6 times the shards then.
pub const SPLIT_BITS_MAX: u8 = 6;
/// Maximum number of unanswered requests on one client connection. At the limit the node stops reading from it.
pub const CONNECTION_IN_FLIGHT_MAX: usize = 1024;
/// Longest timeout of a request.
pub const REQUEST_TIMEOUT_MAX: Duration = Duration::from_secs(60);
/// Timeout of a request that does not specify one.
pub const REQUEST_TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);
/// Largest difference between a node's clock and those of its peers. Above it the node refuses to coordinate writes.
pub const CLOCK_SKEW_MAX: Duration = Duration::from_millis(500);
/// How far ahead of the hybrid clock its timestamp limit is set. The limit is written to the log, and the clock
/// restarts from it after a crash, so no timestamp is reused. While there are writes, a new limit is logged whenever
/// half of this duration has passed.
pub const HLC_BOUND_AHEAD: Duration = Duration::from_millis(400);
/// Minimum hedge delay of a coordinator. Below it, asking further replicas costs more than it saves.
pub const HEDGE_DELAY_MIN: Duration = Duration::from_millis(1);
/// Maximum hedge delay of a coordinator. A hedged get then still ends within the objective of 10 ms.
pub const HEDGE_DELAY_MAX: Duration = Duration::from_millis(4);
/// The number of gets after which the hedge delay is computed again, and older latencies lose half their weight.
pub const HEDGE_SAMPLES: u32 = 256;
/// The time after which an unanswered write makes its node overdue. It is twice the longest delay of a log batch on a
/// node that slows its writers down.
pub const WRITE_OVERDUE_AFTER: Duration = Duration::from_millis(50);
/// Maximum number of distinct send times that are kept for the unanswered requests of one node, at 16 bytes each.
/// Further requests get the latest of these times.
pub const UNANSWERED_GROUPS_MAX: usize = 256;
/// The budget for hedged reads: one in this many reads may ask extra replicas when it is slow.
pub const READS_PER_HEDGE: u32 = 20;
/// The burst size of the hedging budget: the number of reads that may hedge at once after a quiet time.
pub const READ_HEDGES_SAVED_MAX: u32 = 10;
/// Maximum number of clients whose last write outcome a register remembers in order to recognize retries. Retrying a
/// forgotten write may end with an unknown outcome. This is also the maximum number of requests in one Paxos attempt.
pub const REGISTER_CLIENTS_MAX: usize = 64;
/// The time limit of one Paxos attempt on a register, unless the coordinator is the only replica. A client's get or
/// change fails after this time. The client can safely retry it, because a change is applied only once.
///
/// The limit also bounds how long a coordinator relies on a Paxos promise. So a replica that has lost its promises can
/// safely vote again once this time has passed.
pub const REGISTER_TRY_MAX: Duration = Duration::from_secs(1);
/// Maximum number of older write outcomes that a coordinator keeps in memory for one register. These are outcomes that
/// have been evicted from the register's stored record. The coordinator uses them to recognize retries, until another
/// coordinator writes the register.
pub const REGISTER_OLDER_MAX: usize = 2048;
/// Maximum number of keys in one page of a key listing. Documented for users.
pub const KEY_PAGE_KEYS_MAX: usize = 10_000;
/// Maximum number of elements of a list in a message between nodes.
pub const LIST_ITEMS_MAX: usize = 64 * 1024;
/// The time after which a client may retry after `Busy`: a few group commits.
pub const BUSY_RETRY_AFTER: Duration = Duration::from_millis(20);
/// The delay that an overloaded shard names with `Busy`. No other refusal has it, and those of quotas are longer.
pub const OVERLOAD_RETRY_AFTER: Duration = Duration::from_millis(40);
/// Maximum size of the payload that a ping asks to have echoed, in bytes.
pub const PING_BYTES_MAX: usize = 64;
/// Maximum body size of a client's first frame, in bytes. It is small because the client is not authenticated yet.
pub const HELLO_BODY_BYTES_MAX: usize = 4 * 1024;
/// Longest name of a client, in bytes.
pub const CLIENT_NAME_BYTES_MAX: usize = 64;
/// Longest text of an error or rejection, in bytes.
pub const MESSAGE_BYTES_MAX: usize = 1024;
/// Maximum length of a name or address in a message, in bytes. The length is encoded as a single byte.
pub const TEXT_BYTES_MAX: usize = 255;
pub const NODES_MAX: usize = 4096;
pub const KEYSPACES_MAX: usize = 1024;
pub const USER_NAME_BYTES_MAX: usize = 64;
/// Longest password, in bytes. The passwords that rondo generates are shorter.
pub const PASSWORD_BYTES_MAX: usize = 256;

const _: () = assert!(VALUE_BYTES_MAX + KEY_BYTES_MAX + CONTEXT_BYTES_MAX < FRAME_BODY_BYTES_MAX / 4);
const _: () = assert!(2 * VALUE_BYTES_MAX + CONTEXT_BYTES_MAX < OBJECT_PUT_BYTES_MAX);
const _: () = assert!(OBJECT_BYTES_MAX + CONTEXT_BYTES_MAX + 1024 < FRAME_BODY_BYTES_MAX);
// Merging the objects of all replicas must not overflow the 16-bit sibling count in the object header.
const _: () = assert!(SIBLINGS_STORED_MAX * REPLICAS_MAX <= u16::MAX as usize);
const _: () = assert!(ACTORS_MAX * REPLICAS_MAX <= u16::MAX as usize);

/// The most related clusters that a `HELLO_REPLY` names. A cluster has up to eight standbys, and names former primaries too.
pub const RELATED_CLUSTERS_MAX: usize = 16;
/// The key of the counter from which all locks of a keyspace draw their fencing numbers.
pub const FENCE_KEY: &str = "rondo:fence";
