//! Performs the disk operations that a shard requests for its write-ahead log, and reports their results to the shard.

use rondo_driver::{LogDone, LogHousekeeper, LogWriter};

use crate::runtime::ThreadDisk;
use crate::shard::reactor::{Reactor, SharedReactor};
use crate::shard::turn_meter::TurnWork;

/// Performs the tasks of the log's writer, one at a time, until the shard stops. Returns true if all
/// appended records are durable.
pub(crate) async fn log_loop(reactor: SharedReactor, mut log: LogWriter<ThreadDisk>) -> bool {
    let notify = reactor.with(|reactor| reactor.log_task.signal());
    loop {
        let Some(task) = reactor.with(|reactor| reactor.log_task.take()) else {
            // Do not end the loop while a connection is being kept open so that its client can read a final message.
            let ended = |reactor: &mut Reactor| reactor.driver.ended().filter(|_| !reactor.clients.has_ending());
            if let Some(is_durable) = reactor.with(ended) {
                return is_durable;
            }
            notify.wait().await;
            continue;
        };
        let began = reactor.with(|reactor| reactor.local.clock.instant());
        let done = log.perform(task).await;
        reactor.turn(TurnWork::Log, |reactor| {
            if matches!(done, LogDone::Written { .. }) {
                reactor.counters.commit_latency.record(reactor.now.instant - began);
            }
            reactor.peers.expire_send_delay();
            reactor.drive(|driver, now, out| driver.log_done(now, done, out));
        });
    }
}

/// Performs the tasks of the log's housekeeper, one at a time, for as long as the executor runs.
pub(crate) async fn housekeeping_loop(reactor: SharedReactor, mut housekeeper: LogHousekeeper<ThreadDisk>) {
    let notify = reactor.with(|reactor| reactor.housekeeping_task.signal());
    loop {
        let Some(task) = reactor.with(|reactor| reactor.housekeeping_task.take()) else {
            notify.wait().await;
            continue;
        };
        let done = housekeeper.perform(task).await;
        reactor.turn(TurnWork::Log, |reactor| reactor.drive(|driver, now, out| driver.log_done(now, done, out)));
    }
}
