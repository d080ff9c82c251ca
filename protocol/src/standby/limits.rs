//! The limits and intervals of standby clusters.

use core::time::Duration;

/// The standbys of one primary. Each of them reads all its writes.
pub const STANDBYS_MAX: usize = 8;
/// The addresses that a link stores of the other site, both of those given and of those learnt.
pub const LINK_ADDRESSES_MAX: usize = 16;
/// How long an absent standby delays the sweeps of its primary by default: a long weekend.
pub const HOLD_DEFAULT: Duration = Duration::from_secs(3 * 86_400);

/// Bytes of keys, objects and marks in a page. A shard compresses this much in about 2 ms.
pub const PULL_BYTES_MAX: usize = 1024 * 1024;
/// The smallest page that a pass asks for, however many shards share its memory.
pub const PULL_BYTES_MIN: usize = 32 * 1024;
/// Objects and marks in a page, and prefixes in a request.
pub const PULL_ITEMS_MAX: usize = 16 * 1024;
/// A shard replies with a partial page after this time, so that a long scan does not look like a failure.
pub const PULL_SCAN_TIME_MAX: Duration = Duration::from_millis(500);
/// A scan that has read this many bytes from the disk is background work, which yields to requests as a fill does.
pub const PULL_PACED_FROM_BYTES: u64 = 64 * 1024;
/// This many of a shard's virtual nodes are cheaper to read in one range than to seek to one by one.
pub const JOINED_VNODES_MAX: u128 = 4;
/// The pulls that a shard serves at a time. Each holds a page.
pub const PULLS_SERVED_MAX: usize = 32;
/// The time without a byte sent or received after which a request to the other site has failed.
pub const PULL_WITHIN: Duration = Duration::from_secs(10);

/// The batches that a shard of a standby is sending to their replicas, and their bytes.
pub const COPIES_MAX: usize = 2048;
pub const COPY_BYTES_MAX: usize = 6 * 1024 * 1024;
/// The objects in one batch, and the bytes from which it takes no further one.
pub const BATCH_OBJECTS_MAX: usize = 4096;
pub const BATCH_BYTES_MAX: usize = 1024 * 1024;
/// How long a batch that a majority holds waits for the other replicas. A slow replica thus slows the copy down to a
/// few MB a second for each shard. One that is slower still gets the objects by repair.
pub const COPY_GRACE: Duration = Duration::from_secs(1);
/// The batches that wait at a replica, and the objects that it is merging at a time.
pub const BATCHES_QUEUED_MAX: usize = 3 * COPIES_MAX;
pub const BATCH_MERGES_MAX: usize = 2048;
/// The fewest objects, or else bytes, that a replica writes past its log. For fewer, a file of their own costs more.
pub const IMPORT_OBJECTS_MIN: usize = 512;
pub const IMPORT_BYTES_MIN: usize = 1024 * 1024;
/// The bytes of consecutive objects that a pass of the first copy sends together.
pub const PIECE_BYTES_WANTED: usize = 5 * 1024 * 1024;
/// Batches of the first copy wait for their neighbours for this time, or until that many bytes wait.
pub const IMPORT_GATHERED_FOR: Duration = Duration::from_millis(100);
pub const IMPORT_GATHERED_BYTES: usize = 12 * 1024 * 1024;

/// The copiers of one member, and of all members together unless there are more members. Each leaves two ranges in a
/// checkpoint, and asks every shard of the primary in each pass.
pub const COPIERS_PER_MEMBER_MAX: usize = 4;
pub const COPIERS_WANTED: usize = 64;
/// The window of a member: the bytes that it has requested and its replicas have not stored. It begins at the second
/// size, so that it does not flood a slow link.
pub const WINDOW_BYTES_MIN: usize = 256 * 1024;
pub const WINDOW_BYTES_FIRST: usize = 16 * 1024 * 1024;
pub const WINDOW_BYTES_MAX: usize = 64 * 1024 * 1024;
/// A reply that takes longer shrinks the window. The pages in flight are lost with each new epoch.
pub const REPLY_TIME_WANTED: Duration = Duration::from_secs(3);
/// Under a limit on the rate, the window holds the bytes of this time, and a pause saves up no more than those.
pub const LIMITED_BURST: Duration = Duration::from_millis(500);
/// The lowest limit on the rate, in bytes a second. Passes without any writes need some of it.
pub const COPY_RATE_MIN: u64 = 100_000;
/// The pulls that a member has in progress. Each takes a connection.
pub const MEMBER_PULLS_MAX: usize = 512;
/// The pulls that one pass has in progress at one shard of the primary.
pub const SOURCE_PULLS_MAX: usize = 4;
/// The smallest page that a pass asks of a shard from which it expects only marks.
pub const MARK_PAGE_BYTES_MIN: usize = 4096;
/// The marks of copied objects that a pass remembers behind its slowest source.
pub const KNOWN_MARKS_MAX: usize = 128 * 1024;
/// The full pages of marks that a pass holds, from which on it reads only at its frontier.
pub const MARK_PAGES_MAX: usize = 8;
/// The time between the starts of two passes. Each pass walks the primary's memtables.
pub const PASS_INTERVAL: Duration = Duration::from_millis(300);
/// The interval of passes, reports and descriptions during a switch.
pub const HURRIED_INTERVAL: Duration = Duration::from_millis(40);
/// The pause before a refused request is repeated, and the time after which its member has failed.
pub const RETRY_PAUSE: Duration = Duration::from_millis(40);
pub const RETRY_FOR: Duration = Duration::from_secs(1);
/// The longest pause before a failed member of the primary is tried again.
pub const PROBE_PAUSE_MAX: Duration = Duration::from_secs(8);
/// Ranges whose cursors are closer than this count as one. Joining them repeats that much of the writes.
pub const CURSORS_APART_MAX: Duration = Duration::from_secs(10);
/// The ranges with different cursors in a checkpoint, in the memory of a member, and in the report of one copier.
pub const PIECES_MAX: usize = 256;
pub const HELD_PIECES_MAX: usize = 4 * PIECES_MAX;
pub const COPIER_PIECES_MAX: usize = 4;

/// How often a member asks the primary for its topology.
pub const DESCRIBE_INTERVAL: Duration = Duration::from_secs(1);
/// How often a member reports to the keepers.
pub const REPORT_INTERVAL: Duration = Duration::from_millis(150);
/// The time without a report, or without an answer of the primary, after which other members take over a slice.
pub const SILENT_AFTER: Duration = Duration::from_secs(3);
/// How far ahead of its clock a keeper's lease for copies ends. A promotion delays writes by this much.
pub const LEASE_AHEAD: Duration = Duration::from_millis(1500);
/// How often the cursors are saved in the topology. A restarted member repeats at most this much of the writes.
pub const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(60);

/// The lag from which the keepers forecast when the standby will have caught up.
pub const FORECAST_FROM_LAG: Duration = Duration::from_secs(5);
/// A forecast needs the progress of the first time, and uses that of the second one at most.
pub const FORECAST_TIMES: [Duration; 2] = [Duration::from_secs(3), Duration::from_secs(30)];

/// The lag above which a switch does not pause the primary, because the pause would be too long.
pub const SWITCH_LAG_MAX: Duration = Duration::from_secs(3);
/// How long a switch waits for that lag.
pub const SWITCH_WITHIN: Duration = Duration::from_secs(20);
/// The first part of a pause, in which a shard finishes the changes of registers that were sent to the replicas. It
/// ends when the shard has not been asked for a vote for this long, which is enough for a round with slow disks.
pub const PAUSE_GRACE: Duration = Duration::from_millis(400);
/// The longest grace. Pulls are refused meanwhile, so it is below [`RETRY_FOR`].
pub const PAUSE_GRACE_MAX: Duration = Duration::from_millis(900);
/// The time after which a paused primary takes writes again, if no standby has taken over.
pub const PAUSE_MAX: Duration = Duration::from_secs(10);
/// The lag from which status and alerts report a standby as behind.
pub const BEHIND_AFTER: Duration = Duration::from_secs(60);
/// How often a primary asks a site that reports no progress for its history, and a standby its primary.
pub const SILENT_SITE_ASKED_EVERY: Duration = Duration::from_secs(1);
/// How often any other site is asked.
pub const SITE_ASKED_EVERY: Duration = Duration::from_secs(5);
/// The queries in a row that must fail to confirm new progress of a standby, before the primary doubts that progress. A
/// standby that stops or starts causes one or two.
pub const UNCONFIRMED_QUERIES_MAX: u8 = 3;
/// How long a primary that starts waits for a silent site. An answer needs two round trips.
pub const SITES_AWAITED_AT_START: Duration = Duration::from_millis(1500);
/// How long the answer of a site counts.
pub const SITE_ANSWER_COUNTS_FOR: Duration = Duration::from_secs(25);
/// The most terms and other sites in a history. The oldest are dropped.
pub const TERMS_MAX: usize = 32;
pub const KNOWN_SITES_MAX: usize = 2 * STANDBYS_MAX;
/// The bound of a site's answer. A history with all its sites and addresses of 255 bytes is smaller.
pub const SITE_ANSWER_BYTES_MAX: usize = 1 << 20;
/// How long a standby may delay a sweep of a primary that is short of disk space. One that follows needs two seconds.
pub const HOLD_WHEN_SHORT: Duration = Duration::from_secs(5);

/// The difference between the clocks of two sites from which it is reported, and prevents a switch.
pub const SITE_CLOCKS_APART: Duration = Duration::from_secs(2);
/// The longest wait for a time of the other site: for an object that is ahead, and for the first write after a
/// promotion. Anything later comes from a wrong clock.
pub const CLOCK_WAIT_MAX: Duration = Duration::from_secs(15);
/// Readings of the primary's clocks count together if they are at most this far apart.
pub const CLOCK_READINGS_APART_MAX: Duration = Duration::from_secs(10);
/// The time of a complete copy that no clock has dated, in Unix milliseconds. 0 stands for the first copy.
pub const UNDATED_COPY_MILLIS: u64 = 1;
