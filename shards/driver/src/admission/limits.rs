//! The limits and times of admission control, each with its unit and reason. Costs are in units of one small request.

use core::time::Duration;

use rondo_protocol::limits::REQUESTS_IN_FLIGHT_MAX;

/// The bytes that cost as much as one small request: copying, checksumming and logging them takes about as long.
pub const COST_BYTES: usize = 4 * 1024;
/// The highest cost of one request, that of 4 MiB.
pub const COST_MAX: u32 = 1024;
/// The cost from which interactive requests are large, and have one share together.
pub const LARGE_COST_MIN: u32 = 8;
/// The least limit on the cost in progress. Batches of this size are efficient, and clients with fewer requests in
/// progress never wait.
pub const LIMIT_MIN: u32 = 128;
/// A shard is congested if its limit has mostly been this low for [`CONGESTED_AFTER`]. The shares of connections end the
/// queue of a flood sooner.
pub const CONGESTED_LIMIT_MAX: u32 = 3 * LIMIT_MIN;
pub const CONGESTED_AFTER: Duration = Duration::from_millis(500);
/// The limit of a shard whose requests are fast. A batch of the largest size starts at once.
pub const LIMIT_CALM: u32 = 1024;
/// One request takes at most this part of the limit, so that small requests can run during a large one.
pub const WEIGHT_MAX: u32 = LIMIT_MIN / 2;
/// The time that started requests may spend in queues. A shard reaches its highest rate with less.
pub const QUEUEING_TARGET: Duration = Duration::from_millis(20);
/// The least time between two changes of the limit.
pub const ROUND_MIN: Duration = Duration::from_millis(25);
/// If no request of a round ends in this time, the limit rises by [`LIMIT_TRICKLE`]. Requests that wait for an
/// unreachable replica thus cannot block all others.
pub const ROUND_MAX: Duration = Duration::from_millis(100);
pub const LIMIT_TRICKLE: u32 = 16;
/// The latency without queues is the least one of the current and the previous period of this many seconds.
pub const BASE_PERIOD_SECONDS: u64 = 5;
/// The highest latency that counts as the one without queues. A healthy disk or network is faster.
pub const BASE_MAX: Duration = Duration::from_millis(100);
/// The cost in progress from which deadlines are compared with the usual latency. Below it, a late request takes no
/// capacity from another one.
pub const DEADLINES_CHECKED_FROM: u32 = 32;
/// A request with this much time left is never too late, even after a stall of seconds.
pub const TIME_NEEDED_MAX: Duration = Duration::from_millis(500);
/// How long an excess of interactive requests waits before it is refused. The backlog of a pause of 100 ms takes less
/// at 80 % of the capacity.
pub const BURST_TOLERATED: Duration = Duration::from_millis(500);
/// The number of waiting senders that are a crowd. Fewer are not refused, whatever their requests cost.
pub const CROWD_SENDERS_MIN: usize = 32;
/// Fewer senders are a crowd if their requests wait this long. An import has fewer connections to one shard.
pub const CROWD_PIPELINES_MIN: usize = 8;
pub const CROWD_WAIT_MIN: Duration = Duration::from_millis(100);
/// How long a shard counts as crowded after that. The kernel may still hold connections that the crowd has delayed.
pub const CROWDED_FOR: Duration = Duration::from_secs(1);
/// The pause before each new connection of a crowded shard grows with the wait in its queue, within this range. A hundred
/// connections a second take about 1 % of a core, also with TLS.
pub const ACCEPT_PAUSE_MIN: Duration = Duration::from_millis(10);
pub const ACCEPT_PAUSE_MAX: Duration = Duration::from_secs(1);
/// The time between two searches of the queue for requests that run out of time.
pub const EXPIRY_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum number of waiting requests. Further ones are refused as busy.
pub const WAITING_MAX: usize = REQUESTS_IN_FLIGHT_MAX;
/// A shard is overloaded if it could not keep up in [`OVERLOAD_SECONDS_MIN`] of this many last seconds.
pub const OVERLOAD_SECONDS: u32 = 3;
pub const OVERLOAD_SECONDS_MIN: u32 = 2;
/// The mean wait for admission from which a shard does not keep up, although it refuses nothing.
pub const OVERLOAD_DELAY_MIN: Duration = Duration::from_millis(250);
/// A shard is full if it has at most this headroom, and many slow requests for this part of a second.
pub const OVERLOAD_HEADROOM_MAX: f64 = 0.15;
pub const OVERLOAD_SATURATED_MIN: Duration = Duration::from_millis(600);
/// A shard lacks CPU if it runs or waits for its core for this share of the time.
pub const OVERLOAD_RUNNABLE_PERCENT: u8 = 70;
/// The weight that earlier seconds keep in each second, for the headroom: in the rate of steps, and in their cost. Large
/// turns are rare at a moderate load, so the cost is remembered for longer.
pub const STEP_RATE_KEPT: f64 = 0.6;
pub const STEP_COST_KEPT: f64 = 0.9;
