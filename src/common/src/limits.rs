//! Limits of the shared modules, and those that both the server and the commands need, each with its unit and reason.
//! The bounds of settings are in `config/keys.rs`.

use std::time::Duration;

/// Default port for clients.
pub const CLIENT_PORT: u16 = 7600;
pub(crate) const PEER_PORT: u16 = 7601;
/// Default HTTP port for operators and probes.
pub const ADMIN_PORT: u16 = 7602;
/// Default port of the REST API.
pub const REST_PORT: u16 = 7603;
/// Default port for Redis clients: the standard Redis port.
pub const REDIS_PORT: u16 = 6379;
/// Longest settings file, in bytes: enough for over a thousand keyspaces.
pub(crate) const SETTINGS_BYTES_MAX: usize = 1024 * 1024;
/// The most shards that `share-cores` allows on fewer cores. Each has about ten threads.
pub(crate) const SHARDS_ON_SHARED_CORES_MAX: usize = 64;
/// Maximum number of nodes that a joining node contacts, all concurrently.
pub(crate) const JOIN_MAX: usize = 64;
/// Maximum bytes of queued log output; further lines are dropped and counted. This holds minutes of ordinary logging,
/// or one second at the level `trace`.
pub(crate) const LOG_BYTES_WAITING_MAX: usize = 4 * 1024 * 1024;
pub(crate) const LOG_LINES_WAITING_MAX: usize = 32 * 1024;
/// Maximum number of log lines that are written with one system call.
pub(crate) const LOG_LINES_AT_ONCE: usize = 64;
/// How long an exiting process waits for its last log lines to be written.
pub(crate) const LOG_TAKEN_WITHIN: Duration = Duration::from_secs(1);

/// How long the command line waits for an admin port.
pub const HTTP_WITHIN: Duration = Duration::from_secs(5);
/// How long the CLI waits for the result of an admin command. The members take up to five seconds to agree on a change
/// or give up. Learning the result can take three more seconds.
pub(crate) const ADMIN_COMMAND_WITHIN: Duration = Duration::from_secs(12);
/// Timeout for creating a new cluster, which contacts every node in `join` again and then writes to the disk. A timeout
/// does not stop that work, so this one allows for a slow machine.
pub const FOUND_WITHIN: Duration = Duration::from_secs(25);

/// Characters of a key that the command line shows; longer keys are truncated.
pub(crate) const KEY_CHARACTERS_SHOWN: usize = 60;

/// Maximum size of an admin request's body, in bytes. A request holds only a few paths and names.
pub const ADMIN_COMMAND_BYTES_MAX: usize = 16 * 1024;
/// One interval between two scheduled backups counts as at most the retention period divided by this number, or as two
/// regular intervals if that is more. This limits the backups that expire when a clock jumps ahead.
pub(crate) const BACKUP_KEEP_PARTS: u64 = 8;
/// Timeout for connecting to S3 object storage. Two attempts fit within `ADMIN_COMMAND_WITHIN`, the timeout of an admin
/// command.
pub(crate) const S3_CONNECT_WITHIN: Duration = Duration::from_secs(4);
/// Timeout of one request to object storage: enough for a 5 MiB part at 1 Mbit/s.
pub(crate) const S3_REQUEST_WITHIN: Duration = Duration::from_secs(45);
/// How long a job or command keeps retrying during an outage of the object storage.
pub(crate) const S3_OUTAGE_MAX: Duration = Duration::from_secs(120);
/// How long requests are retried while the object storage has never answered. It is short, because the address may be
/// wrong.
pub(crate) const S3_FIRST_ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// How long the check of a schedule's place, and the abort of an upload, retry their requests. The check must end within
/// [`CALL_WITHIN`].
pub(crate) const S3_BRIEF_RETRY_MAX: Duration = Duration::from_secs(10);
/// How long optional writes to a name are left out after the server has limited their rate. A refused write takes about
/// a second, so a backup waits for a tenth of its time at most.
pub(crate) const S3_RATE_LIMIT_COUNTS_FOR: Duration = Duration::from_secs(15);
/// The largest object that is compared with the stored one after its write was refused for the rate. It covers the
/// marker file of a repository, which all members write.
pub(crate) const S3_COMPARED_BYTES_MAX: usize = 4096;
/// The first pause between two attempts of a request to object storage. It doubles after each attempt.
pub(crate) const S3_RETRY_PAUSE_MIN: Duration = Duration::from_millis(20);
/// The longest pause between two attempts, before jitter. Some servers accept only one write to a name in each second.
pub(crate) const S3_RETRY_PAUSE_MAX: Duration = Duration::from_millis(1500);
/// Timeout of a job's call to another node.
pub const CALL_WITHIN: Duration = Duration::from_secs(30);
/// How long the CLI waits for a new backup schedule to be set. This includes a test write to the destination, first by
/// the contacted node and then by its peers.
pub(crate) const SCHEDULE_WITHIN: Duration =
    S3_REQUEST_WITHIN.saturating_add(CALL_WITHIN).saturating_add(ADMIN_COMMAND_WITHIN);
/// How often the command line polls a job; also how soon Ctrl-C is noticed.
pub const JOB_LOOK_INTERVAL: Duration = Duration::from_millis(200);
/// How long a node that runs a job may be unresponsive before the caller stops polling it.
pub const JOB_SILENCE_MAX: Duration = Duration::from_secs(30);
/// Default percentage of time that each shard's scrub thread may work.
pub const SCRUB_SHARE_PERCENT: u8 = 10;

/// The length of the period whose cause `rondo slow` names, in seconds. A trouble fills it soon after it begins.
pub const DIAGNOSED_SECONDS: usize = 10;
/// Time between two samples of a member's trend.
pub const TREND_INTERVAL: Duration = Duration::from_secs(60);
/// The samples that a forecast of a full disk needs. Fewer show compaction rather than growth.
pub const FORECAST_SAMPLES_MIN: usize = 30;

/// Maximum operations of a batch that are sent concurrently.
pub const BATCH_OPERATIONS_AT_ONCE: usize = 256;

/// The bytes of a request to another cluster that must be sent within one timeout: a TLS record.
pub(crate) const LINK_WRITE_BYTES: usize = 16 * 1024;
/// Timeout for a connection to another cluster, including both handshakes.
pub const LINK_CONNECT_WITHIN: Duration = Duration::from_secs(3);
/// How many nodes of another site are asked for its standing at once, and how many answers are awaited.
pub const SITE_ANSWERS_AWAITED: usize = 3;
/// The time until the next nodes are asked, and the wait for further answers after the first.
pub const SITE_NODES_ASKED_APART: Duration = Duration::from_millis(100);
/// Timeout for resolving the name of another cluster. A resolver needs 5 s while its first server is down.
pub(crate) const LINK_LOOK_UP_WITHIN: Duration = Duration::from_secs(8);
/// The IP addresses of one such name that are tried for one connection, and the time after which the next one starts
/// (RFC 8305).
pub(crate) const LINK_RESOLVED_MAX: usize = 8;
pub(crate) const LINK_NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(250);
/// The connections that a search makes for each node behind an address. A random choice then misses the wanted node in
/// one search of fifty.
pub(crate) const LINK_DIALS_OF_ONE_NODE: usize = 4;
/// The time between two searches for a node that was not found.
pub(crate) const LINK_SEARCH_PAUSE: Duration = Duration::from_secs(2);
/// The connections to one shard that are kept although they were made for another node: one for each copier.
pub(crate) const LINK_SPARE_CONNECTIONS_MAX: usize = 4;
/// The time after which an unused connection to another cluster is closed.
pub(crate) const LINK_IDLE_MAX: Duration = Duration::from_secs(20);
/// How long a command waits until a cluster has taken a step of a change of roles, or can be read again.
pub const SITE_CHANGE_WITHIN: Duration = Duration::from_secs(10);
/// Timeout of `rondo standby follow`, which may try 16 addresses and makes four changes.
pub(crate) const STANDBY_COMMAND_WITHIN: Duration = Duration::from_secs(180);

/// How long a command waits for a plan or a step of a restart. It covers the six rounds of calls of a step that fails.
pub const RESTART_COMMAND_WITHIN: Duration = Duration::from_secs(50);
/// How long a restarted member may show a symptom that a busy machine also causes. No further member stops meanwhile.
pub const RESTART_SYMPTOM_MAX: Duration = Duration::from_secs(15);
