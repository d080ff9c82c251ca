//! Every bound of the load generator, with its unit and its reason.

use core::time::Duration;

/// Bytes that may wait to be written on a connection; beyond it another connection is taken.
pub(crate) const OUT_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Bytes read from a socket at a time: what fits the processor's cache, with room for many answers.
pub(crate) const READ_BYTES: usize = 256 * 1024;
/// Sockets that are served before a thread looks for what is due: more would make it late.
pub(crate) const EVENTS_MAX: usize = 16;
/// Requests due together that go out on one connection, with one write, before the next connection's turn.
pub(crate) const TOGETHER_MAX: usize = 16;
/// The first wait before another attempt.
pub(crate) const BACKOFF_FIRST: Duration = Duration::from_millis(2);
/// The longest wait before another attempt: short, because a load generator is to see how soon a cluster recovers.
pub(crate) const BACKOFF_MAX: Duration = Duration::from_millis(200);
/// The longest line that a Redis may say; values are no lines.
pub(crate) const REDIS_LINE_BYTES_MAX: usize = 4096;
/// Time to open a connection and shake hands.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The wait before a lost connection is opened again.
pub(crate) const RECONNECT_AFTER: Duration = Duration::from_millis(100);
/// Time within which the threads must have their first connection.
pub(crate) const READY_WITHIN: Duration = Duration::from_secs(10);
/// How often a thread that has nothing due looks around: for overdue answers, lost connections, and the end. Timeouts are much longer,
/// and each time costs as much as an operation.
pub(crate) const TICK: Duration = Duration::from_millis(20);
/// How often a thread that is ready looks whether the others are.
pub(crate) const START_TICK: Duration = Duration::from_millis(2);
/// How often it is looked whether a signal has come.
pub(crate) const SIGNAL_TICK: Duration = Duration::from_millis(100);
/// How long answers are waited for after an interrupt: who has pressed Ctrl-C waits for the result.
pub(crate) const ANSWERS_AFTER_INTERRUPT: Duration = Duration::from_secs(1);
/// Reports of threads that may wait to be read.
pub(crate) const REPORTS_MAX: usize = 1024;
/// Keys that are named when something is wrong with them; the others are counted.
pub(crate) const BAD_KEYS_SHOWN: usize = 20;
/// Writes of two runs that began within this time of each other may have been applied in either order: the usual timeout.
pub(crate) const CONCURRENT_WITHIN: Duration = Duration::from_secs(2);
/// How often latencies that were published are put into their buckets, and no longer kept each: 16 bytes for each operation meanwhile.
pub(crate) const METRICS_UPKEEP: Duration = Duration::from_secs(1);
/// How long a thread may be silent at the end before the run is given up: longer than any timeout and retry.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(120);

/// Bytes of a value's stamp: checksum, key and sequence. A shorter value cannot be checked.
pub(crate) const STAMP_BYTES: usize = 24;
/// Bytes of a workload file: it has a few lines.
pub(crate) const WORKLOAD_BYTES_MAX: usize = 1024 * 1024;
/// Bytes of a result that is compared: some hundred for each second of a run.
pub(crate) const RESULT_BYTES_MAX: usize = 256 * 1024 * 1024;

/// A thread that was busy for more than this share of the time was the limit, not the server.
pub(crate) const BUSY_SHARE_MAX: f64 = 0.97;
/// If so much of the latency at P99 can be the load generator's own lateness, it was the limit.
pub(crate) const LAG_SHARE_MAX: f64 = 0.5;
/// The peak is known well enough when a rate that is higher by this share was missed.
pub(crate) const PEAK_PRECISION: f64 = 0.05;
/// Trials after which a search for the peak ends with what it knows.
pub(crate) const TRIALS_MAX: usize = 30;
/// A rate counts as tried if so much of it was sent.
pub(crate) const SENT_SHARE_MIN: f64 = 0.98;
/// A rate counts as answered if so much of it was answered in time.
pub(crate) const GOOD_SHARE_MIN: f64 = 0.98;
/// Requests in flight on each connection where it is found out how much a cluster answers at all.
pub(crate) const PROBE_DEPTH: u16 = 16;

/// The longest duration on the command line, about 31 years: its nanoseconds fit into 64 bits.
pub(crate) const DURATION_MAX: Duration = Duration::from_secs(1_000_000_000);
