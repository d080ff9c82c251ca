//! The load generator's limits, each with its unit and reason.

use core::time::Duration;

/// Maximum unsent bytes per connection; beyond it, requests use another connection.
pub(crate) const OUT_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Bytes per socket read: fits the CPU cache and holds many replies.
pub(crate) const READ_BYTES: usize = 256 * 1024;
/// Maximum number of socket events handled per event-loop iteration. A larger batch would delay requests whose
/// scheduled send time has come.
pub(crate) const EVENTS_MAX: usize = 16;
/// Maximum number of scheduled requests that are batched into one socket write. Further requests that are due at the
/// same time use the next connection.
pub(crate) const TOGETHER_MAX: usize = 16;
/// Maximum delay before the first retry.
pub(crate) const BACKOFF_FIRST: Duration = Duration::from_millis(2);
/// Maximum delay before any retry. It is short, so that a run shows how soon a cluster recovers.
pub(crate) const BACKOFF_MAX: Duration = Duration::from_millis(200);
/// Maximum length of a line in a Redis reply, in bytes. Does not apply to values.
pub(crate) const REDIS_LINE_BYTES_MAX: usize = 4096;
/// Timeout for connecting and completing the handshake.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The wait before a lost connection is opened again.
pub(crate) const RECONNECT_AFTER: Duration = Duration::from_millis(100);
/// How long the worker threads have to open their first connection at startup.
pub(crate) const READY_WITHIN: Duration = Duration::from_secs(10);
/// How often an idle thread checks for timed-out requests, lost connections and the end of the run. Checking more often
/// is not worthwhile: timeouts are much longer than this, and each check costs as much as an operation.
pub(crate) const TICK: Duration = Duration::from_millis(20);
/// How often a ready thread checks whether the run has started.
pub(crate) const START_TICK: Duration = Duration::from_millis(2);
/// How often the main thread checks for a signal.
pub(crate) const SIGNAL_TICK: Duration = Duration::from_millis(100);
/// How long to wait for outstanding replies after an interrupt. It is short, because the user is waiting for the
/// result.
pub(crate) const ANSWERS_AFTER_INTERRUPT: Duration = Duration::from_secs(1);
/// Capacity of the channel for the threads' reports.
pub(crate) const REPORTS_MAX: usize = 1024;
/// Of the keys that failed verification, at most this many are listed by name. The rest are only counted.
pub(crate) const BAD_KEYS_SHOWN: usize = 20;
/// Two writes from different load generator runs count as concurrent if they began within this time of each other. The
/// cluster may have applied them in either order. The value is the usual request timeout.
pub(crate) const CONCURRENT_WITHIN: Duration = Duration::from_secs(2);
/// How often the exporter moves latency samples into buckets. Until then each sample takes 16 bytes.
pub(crate) const METRICS_UPKEEP: Duration = Duration::from_secs(1);
/// How long the main thread waits for a report from the worker threads before it aborts the run. It is longer than any
/// request timeout and retry period.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(120);

/// Size in bytes of the stamp, the header of a value that holds its checksum, key index and sequence number. A shorter
/// value cannot be verified.
pub(crate) const STAMP_BYTES: usize = 24;
/// Maximum size of a workload file, in bytes. Real ones have a few lines.
pub(crate) const WORKLOAD_BYTES_MAX: usize = 1024 * 1024;
/// Maximum size of a result file, in bytes. A result grows by about 700 bytes per second of the run.
pub(crate) const RESULT_BYTES_MAX: usize = 256 * 1024 * 1024;

/// If a thread is busy for more than this fraction of the time, the load generator is the bottleneck.
pub(crate) const BUSY_SHARE_MAX: f64 = 0.97;
/// Threshold for reporting the load generator itself as the bottleneck, as a fraction of the p99 latency. It is
/// compared with the p99 send lag (how late requests were sent).
pub(crate) const LAG_SHARE_MAX: f64 = 0.5;
/// A second has low steal time if the host withheld less than this percentage of one core. 2 % are 20 ms, which one
/// stall of that length turns into a P99 above 10 ms.
pub(crate) const LOW_STEAL_PERCENT: u64 = 2;
/// The remainder at the end of a run counts as a whole second from this length on.
pub(crate) const WHOLE_SECOND_MIN: Duration = Duration::from_millis(500);
/// Relative precision of the search for the peak rate. The search ends when the lowest failing rate is within this
/// fraction of the highest passing rate.
pub(crate) const PEAK_PRECISION: f64 = 0.05;
/// Maximum number of trials in a peak search.
pub(crate) const TRIALS_MAX: usize = 30;
/// Minimum fraction of the planned requests that must be sent for a trial to pass.
pub(crate) const SENT_SHARE_MIN: f64 = 0.98;
/// In the `step` command, a trial rate passes only if at least this fraction of the requests is answered in time.
pub(crate) const GOOD_SHARE_MIN: f64 = 0.98;
/// Requests in flight per connection during the probe run before a search for the peak rate. The probe runs as fast as
/// replies arrive, and its throughput becomes the search's starting rate.
pub(crate) const PROBE_DEPTH: u16 = 16;

/// The longest duration accepted on the command line, about 31 years. In nanoseconds it fits into 64 bits.
pub(crate) const DURATION_MAX: Duration = Duration::from_secs(1_000_000_000);
