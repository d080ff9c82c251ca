//! Limits of the commands, each with its unit and reason. Those that the server needs too are in
//! [`rondo_common::limits`].

use std::time::Duration;

pub(crate) use rondo_common::limits::{
    ADMIN_COMMAND_BYTES_MAX, ADMIN_PORT, CLIENT_PORT, DIAGNOSED_SECONDS, FORECAST_SAMPLES_MIN, HTTP_WITHIN,
    JOB_LOOK_INTERVAL, JOB_SILENCE_MAX, REDIS_PORT, SITE_CHANGE_WITHIN, TREND_INTERVAL,
};

/// How often `rondo dev` checks whether one of its nodes has ended.
pub(crate) const DEV_LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// Refresh interval of `rondo top`.
pub(crate) const TOP_INTERVAL: Duration = Duration::from_secs(1);

/// How long `rondo watch` waits after a stop signal until the reader of its output has taken the current line.
pub(crate) const WATCH_LINE_TAKEN_WITHIN: Duration = Duration::from_secs(10);
/// The lease of the lock with which a restore or an import raises the counter of fencing tokens.
pub(crate) const FENCE_RAISE_LEASE: Duration = Duration::from_secs(10);

/// Maximum number of nodes that `rondo dev` starts. Their ports are 10 apart, and they all run on one machine.
pub(crate) const DEV_NODES_MAX: u16 = 16;
/// How long `rondo dev` waits until all nodes are ready.
pub(crate) const DEV_READY_WITHIN: Duration = Duration::from_secs(60);
/// How long `rondo dev` waits for its nodes to stop. It is their timeout for draining requests, plus a margin.
pub(crate) const DEV_STOP_WITHIN: Duration = Duration::from_secs(30);
/// Longest answer read from an admin port, in bytes.
pub(crate) const HTTP_ANSWER_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Connect timeout per IP address when a host name resolves to several. The CLI tries them in turn until one accepts
/// the connection.
pub(crate) const ADDRESS_TRIED_FOR: Duration = Duration::from_secs(1);
/// Timeout for each network operation while the CLI asks a node for its admin port. On a timeout, the CLI tries the
/// default port.
pub(crate) const GREETING_WITHIN: Duration = Duration::from_secs(2);

/// How often `rondo lock` checks that its command is running and that it holds the lock.
pub(crate) const LOCK_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// How long the command of `rondo lock` may run after the lock is lost. Another client can acquire the lock half a second
/// later at the earliest.
pub(crate) const LOCK_LOST_GRACE: Duration = Duration::from_millis(400);
/// How long `rondo lock` waits for killed processes to disappear. One that waits for a device can take any time.
pub(crate) const LOCK_KILLED_WITHIN: Duration = Duration::from_secs(5);
/// How long a waiting `rondo lock` tries to leave the lock's queue after a stop signal.
pub(crate) const LOCK_LEFT_WITHIN: Duration = Duration::from_secs(2);
/// Maximum number of keys in one chunk of an import or export. The keys of a chunk are processed concurrently. Even
/// when split among several shards, a chunk is large enough to fill a request frame for each.
pub(crate) const TRANSFER_CHUNK_KEYS: usize = 4096;
/// Maximum bytes of keys and values in one chunk of an import or export. A chunk may exceed this by one record.
pub(crate) const TRANSFER_CHUNK_BYTES: usize = 4 * 1024 * 1024;
/// The pauses between consecutive failed attempts of an import, export or restore, in milliseconds. Each attempt is
/// limited by `--timeout`. Together, the attempts outlast a node restart.
pub(crate) const TRANSFER_PAUSES_MILLIS: [u64; 11] = [50, 100, 200, 400, 550, 700, 800, 1600, 3200, 5000, 7000];
/// How often each of these pauses is made for refusals of an overloaded cluster. Those may continue for over two minutes without
/// any progress, which outlasts a spike. A cluster that stays busy is still reported.
pub(crate) const TRANSFER_OVERLOAD_REPEATS: usize = 8;
/// Maximum number of attempts to write a key in an import or restore. The pauses between them take 20 seconds.
pub(crate) const TRANSFER_WRITE_ATTEMPTS_MAX: usize = TRANSFER_PAUSES_MILLIS.len() + 1;
/// Maximum number of consecutive attempts of an export that read nothing. The pauses between them take 3 seconds. The
/// limit is lower than for writes, so that an export reports lost data soon.
pub(crate) const TRANSFER_READ_ATTEMPTS_MAX: usize = 8;
/// Maximum size of an input row that an import keeps in memory, in bytes. It fits the largest value with JSON escapes.
pub(crate) const IMPORT_ROW_BYTES_MAX: usize = 8 * 1024 * 1024;
/// The same limit for a row with siblings, or of which only one field is stored. It fits the largest object with JSON
/// escapes.
pub(crate) const IMPORT_LONG_ROW_BYTES_MAX: usize = 48 * 1024 * 1024;
/// Maximum number of cells in a row of a table. It is four times the limit of spreadsheets.
pub(crate) const IMPORT_COLUMNS_MAX: usize = 65_536;
/// Maximum number of rows from which an import detects the dialect of a table.
pub(crate) const IMPORT_SAMPLE_ROWS: usize = 1000;
/// Bytes at the beginning of a file in which an import looks for its format and header.
pub(crate) const IMPORT_HEAD_BYTES: usize = 256 * 1024;
/// Maximum number of leading rows of a CSV or TSV file that an import searches for the header.
pub(crate) const IMPORT_TITLE_ROWS_MAX: usize = 100;
/// Maximum number of keys whose hashes an import keeps in order to count duplicates. The hash table then takes 144 MiB.
pub(crate) const IMPORT_KEYS_REMEMBERED_MAX: usize = 14_000_000;
/// Maximum number of rejected rows that an import prints when it also writes all of them to a file.
pub(crate) const REJECTS_SHOWN: usize = 20;
/// How often an export saves its position for `--resume`. Each save requires a sync of the output file.
pub(crate) const EXPORT_SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of changed keys that a resumed export writes again, and their bytes. With more it starts again.
pub(crate) const EXPORT_CHANGED_KEYS_MAX: usize = 2_000_000;
pub(crate) const EXPORT_CHANGED_BYTES_MAX: usize = 128 << 20;
/// How often a command renews the cursor from which it would learn the changes after an interruption. A cursor is valid
/// for one sweep interval, which is an hour by default.
pub(crate) const CHANGES_MARK_INTERVAL: Duration = Duration::from_secs(60);
/// How long a command waits for that cursor. Its work stalls meanwhile.
pub(crate) const CHANGES_MARKED_WITHIN: Duration = Duration::from_secs(3);
/// How long a resumed command waits for the next changed key. It is three of the feed's longest requests.
pub(crate) const CHANGES_SILENCE_MAX: Duration = Duration::from_secs(30);
/// How long a resumed command reads changed keys in all. Under constant writes a feed that is behind never goes silent.
pub(crate) const CHANGES_READ_WITHIN: Duration = Duration::from_secs(600);
/// Timeout of each step of a conversation with a Redis server.
pub(crate) const REDIS_SERVER_WITHIN: Duration = Duration::from_secs(30);
/// The number of keys that an import requests from a Redis server per `SCAN`. The Redis server handles no other command
/// during a `SCAN`.
pub(crate) const REDIS_SCAN_COUNT: usize = 1000;
/// Maximum number of `HSCAN` commands in one pipeline of an import. The Redis server buffers all their replies, each of
/// about 256 KiB.
pub(crate) const REDIS_HASH_SCANS_AT_ONCE: usize = 256;
/// If a node has blocked tombstone removal for this many seconds, the status output reports it. Shorter delays are
/// normal, because a full anti-entropy repair takes about this long.
pub(crate) const SWEEP_WAITS_SECONDS: u64 = 60;
/// How often `cluster retime` asks whether the members have read their stores.
pub(crate) const RETIME_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The corrections of one such command. Each one takes back at least 57 years.
pub(crate) const RETIME_ROUNDS_MAX: usize = 4;

/// Time between two reports that `rondo bigkeys` requests.
pub(crate) const SEARCH_LOOK_INTERVAL: Duration = Duration::from_millis(250);

/// Maximum number of keys that a restore reads and writes together as one group. The group of one keyspace among many
/// spans many virtual nodes, so it must fill a frame for each of several shards.
pub(crate) const RESTORE_GROUP_KEYS: usize = 512;
/// The size limit of one batch of keys in a restore, in bytes of values. The last key added may exceed it. Together
/// with `RESTORE_GROUPS_AT_ONCE`, this bounds the memory of a restore.
pub(crate) const RESTORE_GROUP_BYTES: usize = 2 * 1024 * 1024;
/// The bytes that a restore reads before it also writes the groups that are not full. A waiting key keeps a buffer of
/// the backup's reader in memory, so this bounds the memory of all waiting keys.
pub(crate) const RESTORE_WINDOW_BYTES: u64 = 32 << 20;
/// Maximum number of refused keys with siblings that the progress of a restore lists. It is written for each group.
pub(crate) const RESTORE_UNFINISHED_MAX: usize = 4096;
/// The longest time between two checks of the members' free space during a restore.
pub(crate) const RESTORE_SPACE_INTERVAL: Duration = Duration::from_secs(5);
/// The time within which a write shows in the free space that a member reports.
pub(crate) const RESTORE_SPACE_LAG: Duration = Duration::from_millis(1200);
/// The bytes of a backup that a restore reads at most to estimate the size of its keyspaces.
pub(crate) const RESTORE_SAMPLE_BYTES: u64 = 64 << 20;
/// The disk space that a value takes in addition to its own bytes and its key: version, record header and index.
pub(crate) const RESTORE_VALUE_OVERHEAD_BYTES: u64 = 64;
/// The limit for puts that a restore assumes for a data directory: the default of `disk-free-min-mib`.
pub(crate) const RESTORE_FREE_MIN_BYTES: u64 = 256 << 20;
/// The shortest time between two saves of the progress of a restore.
pub(crate) const RESTORE_SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// The number of keyspaces that a restore creates concurrently. Each takes a connection and a thread of the admin port.
pub(crate) const RESTORE_KEYSPACES_AT_ONCE: usize = 12;
/// The number of groups of keys that a restore writes concurrently.
pub(crate) const RESTORE_GROUPS_AT_ONCE: usize = 8;
/// A restore treats two expiry times as equal if they differ by at most this much. The tolerance covers the clock skew
/// of healthy nodes (up to half a second) plus the latency of a put.
pub(crate) const RESTORE_END_TOLERANCE: Duration = Duration::from_secs(2);
/// Maximum number of failed keys that a restore lists by name. Further ones are only counted.
pub(crate) const RESTORE_TROUBLES_NAMED: usize = 20;

/// How long `rondo batch` waits for more input from a pipe before it sends the operations that it has read so far. It
/// is just long enough for a fast writer to refill the pipe.
pub(crate) const BATCH_WAITS_FOR_MORE: Duration = Duration::from_millis(2);
/// Longest line of a `rondo batch` input, in bytes: the largest key and value in base64, plus a margin.
pub(crate) const BATCH_LINE_BYTES_MAX: usize = 2 * 1024 * 1024;

/// The parts of the ring that a comparison of two clusters reads at a time. Each holds a page of every shard.
pub(crate) const COMPARED_PARTS: u16 = 8;
/// The time after which the parts of a comparison end their current step, so that its progress can be saved.
pub(crate) const COMPARISON_ROUND_MAX: Duration = Duration::from_secs(60);
/// How long a comparison that has begun waits for a member. It outlasts a restart, because it may hold hours of work.
pub(crate) const COMPARISON_STALL_MAX: Duration = Duration::from_secs(300);
/// The bytes of pages that one part of a comparison asks a cluster for.
pub(crate) const COMPARED_BYTES: usize = 8 * 1024 * 1024;
/// The differing keys that `rondo standby verify` names.
pub(crate) const DIFFERENCES_SHOWN_MAX: usize = 20;

/// How often `rondo cluster restart` asks for the members' state. It is short beside a restart, which takes seconds.
pub(crate) const RESTART_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How many members that command probes as a client at once. Each probe has a thread.
pub(crate) const RESTART_PROBES_MAX: usize = 32;
/// The most saved writes that an import applies together, and their bytes.
pub(crate) const SAVED_WRITES_MAX: usize = 1024;
pub(crate) const SAVED_WRITES_BYTES: usize = 16 * 1024 * 1024;
/// How often an import reads a register again whose change was refused. The second read settles nearly all.
pub(crate) const SAVED_WRITE_ROUNDS_MAX: usize = 3;
/// How long an import waits until its nodes know a keyspace that it has created.
pub(crate) const KEYSPACE_ARRIVES_WITHIN: Duration = Duration::from_secs(10);
/// The number of latest terms that the status of a site prints. Its JSON has all.
pub(crate) const TERMS_SHOWN: usize = 3;
