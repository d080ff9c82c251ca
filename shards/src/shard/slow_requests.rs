//! Logs slow requests, with a limit on the number of lines per second.

use rondo_driver::clients::{SlowRequest, SlowRequests};
use rondo_protocol::node::ShardIndex;

pub(crate) fn log(shard: ShardIndex, requests: SlowRequests) {
    let shard = shard.0;
    let others = requests.count - requests.slowest.len() as u64;
    for SlowRequest { kind, token, took, queue, disk, replicas, reply } in requests.slowest {
        let millis = |time: core::time::Duration| time.as_micros() as f64 / 1000.0;
        tracing::warn!(
            shard,
            kind = kind.word(),
            token = format!("{:032x}", token.0),
            took_ms = millis(took),
            queue_ms = millis(queue),
            disk_ms = millis(disk),
            replicas_ms = millis(replicas),
            reply_ms = millis(reply),
            "a request was slow"
        );
    }
    if 0 < others {
        tracing::warn!(shard, others, "other requests were slow too, but too many to log each");
    }
}
