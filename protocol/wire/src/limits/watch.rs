//! The limits of the clients of watches and feeds, and of their requests.

use core::time::Duration;

/// Maximum number of keys of one watch. Documented for users.
pub const WATCH_KEYS_MAX: usize = 1024;
/// Maximum total length of the keys of one watch, in bytes. Each request repeats them. Documented for users.
pub const WATCH_KEYS_BYTES_MAX: usize = 256 * 1024;
/// Maximum length of the opaque position from which a watch request resumes, in bytes. The positions that rondo
/// currently creates take up to 41 bytes.
pub const WATCH_POSITION_BYTES_MAX: usize = 64;
/// Maximum time that a watch's long poll (`CHANGES` request) waits for a change. If the client disconnects, the request
/// still holds its memory for up to this long.
pub const WATCH_WAIT_MAX: Duration = Duration::from_secs(20);
/// Maximum number of reads that one watch client has in progress at one shard.
pub const WATCH_READS_PER_SHARD_MAX: usize = 16;
/// How long a watch client waits for its read of a changed key before it may try another replica. That replica must
/// also have reported a change to the key.
pub const WATCH_READ_SLOW_AFTER: Duration = Duration::from_millis(250);
/// The first backoff of a watch client after a failed request. It doubles with each further failure.
pub const WATCH_RETRY_AFTER: Duration = Duration::from_millis(10);
/// Maximum backoff of a watch client after failed requests. It also bounds how long the client ignores a node that has
/// recovered.
pub const WATCH_RETRY_AFTER_MAX: Duration = Duration::from_secs(1);
/// The longest time that a watch client waits before it rereads a value with an expiry time. The limit keeps a wrong
/// clock from hiding the expiry for long.
pub const WATCH_EXPIRY_READ_WITHIN: Duration = Duration::from_secs(600);
/// The safety margin by which a resumed change feed goes back before its saved time. It is needed because the saved
/// time may come from a different clock, such as another member's or a replaced data directory's.
pub const FEED_OVERLAP: Duration = Duration::from_secs(2);
/// The memory that a change feed's client needs for each notification, in bytes, on top of the key's length.
pub const FEED_NOTIFICATION_BYTES: usize = 256;
/// Maximum size of a reply to a change feed request, in bytes: enough for 1,000 short keys. The size is the memory that
/// the reply's notifications occupy.
pub const FEED_REPLY_BYTES_MAX: usize = 256 * 1024;
/// The smallest reply size that a feed's client requests from a shard with a backlog, in bytes. Each reply from the
/// store costs the shard a page of its scan.
pub const FEED_REPLY_BYTES_MIN: usize = 4 * 1024;
/// The memory that a feed's client needs to remember the last state of one key, in bytes.
pub const FEED_STATE_BYTES: usize = 96;
/// Maximum number of reads that a feed's client has in progress at one shard.
pub const FEED_READS_PER_SHARD_MAX: usize = 256;
/// Maximum number of nodes that get their own resume time in a change feed's cursor. The nodes that lag furthest behind
/// get one. All others share a single resume time.
pub const FEED_CURSOR_BEHIND_MAX: usize = 8;
/// Minimum time between two cursors that a feed emits, so that a consumer has time to store each one.
pub const FEED_PROGRESS_INTERVAL: Duration = Duration::from_millis(200);
/// How long a change feed's long-poll request (`CHANGES`) waits for a change. An idle feed gets a new cursor this
/// often.
pub const FEED_WAIT: Duration = Duration::from_secs(10);
