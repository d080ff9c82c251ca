//! The time that cores and disks take, in runs that measure latency.
//!
//! In other runs an event takes no time, and a disk has no queue. Here each event keeps its core busy, and each node has
//! one device with a queue. A shard stands for one of a node's sixteen, so its device has a sixteenth of a disk's rate.
//! The figures make a cold quorum get cost about 100 us of CPU over all nodes, as measured on real ones.

use core::time::Duration;

use rondo_protocol::now::Instant;
use rondo_protocol::wire::reply::DataReply;
use rondo_storage::limits::DEVICE_WINDOW;
use rondo_storage::{DeviceLimiter, DeviceMeter, DeviceOperation, DeviceWork};

use crate::random::Random;
use crate::shard::Output;

const MICRO: Duration = Duration::from_micros(1);
/// The CPU time of waking an idle core. A busy one handles many events in a turn.
const WAKE_MICROS: usize = 6;
/// The CPU time of an event, and of each message, reply, device read and log record that it produces. A refusal costs
/// no more than its event.
const EVENT_MICROS: usize = 1;
const MESSAGE_MICROS: usize = 12;
const REPLY_MICROS: usize = 12;
const READ_MICROS: usize = 20;
const APPEND_MICROS: usize = 8;
/// The CPU time of a turn with a step of repair, beyond its messages.
const REPAIR_MICROS: usize = 200;
/// The time for which a read or a log operation occupies the device: 25,000 operations a second.
const OPERATION_TIME: Duration = Duration::from_micros(40);
/// The rate at which the whole disk reads large pieces, in bytes a microsecond. A piece delays all shards alike.
const DISK_BYTES_A_MICRO: usize = 400;
/// The latency of an operation beyond its time in the queue.
const LATENCY_MICROS: (u32, u32) = (80, 300);

/// The speed and the queue of one node's hardware.
#[derive(Clone, Debug)]
pub struct Hardware {
    /// The factor by which the core is slower than the table says.
    pub core_times: u32,
    /// Extra latency of each operation of the device.
    pub disk_delay: Duration,
    pub stall: DiskStall,
    /// When the device has worked off its queue.
    device_free_at: Instant,
    /// The bytes that background work has read.
    pub background_bytes: usize,
    limiter: DeviceLimiter,
    meter: DeviceMeter,
    reported_at: Instant,
}

/// A time in which reads, log operations or both are slow. All of them continue at its end.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskStall {
    pub read_delay: Duration,
    pub log_delay: Duration,
    pub until: Instant,
}

impl Default for Hardware {
    fn default() -> Hardware {
        let (disk_delay, stall, device_free_at, background_bytes, limiter, meter, reported_at) = Default::default();
        Hardware { core_times: 1, disk_delay, stall, device_free_at, background_bytes, limiter, meter, reported_at }
    }
}

impl Hardware {
    /// The CPU time of a step of repair on a usual core.
    pub const REPAIR_TIME: Duration = Duration::from_micros(REPAIR_MICROS as u64);

    /// The CPU time of an event with this output.
    pub fn event_time(&self, output: &Output, was_idle: bool) -> Duration {
        let replies = output.replies.iter().filter(|(_, reply, _)| !matches!(reply, DataReply::Refused { .. }));
        let micros = EVENT_MICROS
            + WAKE_MICROS * usize::from(was_idle)
            + MESSAGE_MICROS * output.words.len()
            + REPLY_MICROS * replies.count()
            + REPAIR_MICROS * output.repair_turns
            + READ_MICROS * output.reads.len()
            + APPEND_MICROS * output.appended.len();
        MICRO * micros as u32 * self.core_times
    }

    /// Queues an operation for which a request waits, and returns the time until it ends.
    pub fn operation_time(&mut self, operation: DeviceOperation, now: Instant, random: &mut Random) -> Duration {
        let is_read = matches!(operation, DeviceOperation::ColdRead);
        let stall = if is_read { self.stall.read_delay } else { self.stall.log_delay };
        let time = self.device_time(OPERATION_TIME, now, random) + stall.min(self.stall.until - now);
        self.meter.note_operation(operation, time);
        if self.reported_at + DEVICE_WINDOW <= now {
            self.reported_at = now;
            self.limiter.report(self.meter.take(), now - Instant(0));
        }
        time
    }

    /// Queues one piece of background work, as the node's rate limiter sizes it. Returns the time until the worker
    /// begins its next piece.
    pub fn piece_time(&mut self, now: Instant, random: &mut Random) -> Duration {
        let since_start = now - Instant(0);
        let bytes = self.limiter.piece_bytes(DeviceWork::Spare, since_start);
        self.background_bytes += bytes;
        let time = self.device_time(MICRO * (bytes / DISK_BYTES_A_MICRO) as u32, now, random);
        time + self.limiter.charge_spare(bytes as u64, since_start + time)
    }

    /// Queues an operation that occupies the device for `occupied`, and returns the time until it ends.
    fn device_time(&mut self, occupied: Duration, now: Instant, random: &mut Random) -> Duration {
        self.device_free_at = self.device_free_at.max(now) + occupied;
        let latency = random.time(MICRO * LATENCY_MICROS.0, MICRO * LATENCY_MICROS.1);
        self.device_free_at - now + latency + self.disk_delay
    }
}
