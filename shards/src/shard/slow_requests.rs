//! Logs the slowest requests of a second, if they have reached the threshold, and the start of refusals. No line has a key.

use core::time::Duration;

use rondo_driver::clients::{ClientSecond, Setbacks, SlowRequest, SlowRequests};
use rondo_protocol::node::ShardIndex;
use rondo_protocol::trouble::Trouble;

pub(crate) fn log(shard: ShardIndex, requests: &SlowRequests, threshold: Duration) {
    let (shard, mut others) = (shard.0, requests.over_threshold);
    for request in requests.slowest.iter().filter(|request| threshold <= request.took) {
        let SlowRequest { kind, user, client, keyspace, token, bytes, took, queue, disk, replicas, reply, .. } =
            request;
        let millis = |time: &Duration| time.as_micros() as f64 / 1000.0;
        tracing::warn!(
            shard,
            kind = kind.word(),
            token = format!("{:032x}", token.0),
            took_ms = millis(took),
            queue_ms = millis(queue),
            disk_ms = millis(disk),
            replicas_ms = millis(replicas),
            reply_ms = millis(reply),
            user = &**user,
            from = client.from.map(tracing::field::display),
            keyspace = keyspace.escape_ascii().to_string(),
            bytes,
            "a request was slow"
        );
        others = others.saturating_sub(1);
    }
    if 0 < others {
        tracing::warn!(shard, others, "other requests were slow too, but too many to log each");
    }
}

/// Logs the troubles of requests that have `begun` with the second of these `setbacks`.
pub(crate) fn log_setbacks(shard: ShardIndex, setbacks: &Setbacks, begun: impl Iterator<Item = Trouble>) {
    let shard = shard.0;
    for trouble in begun {
        match (trouble, &setbacks.full_keyspace, &setbacks.throttled_user) {
            (Trouble::KeyspaceFull, Some((keyspace, _)), _) => {
                tracing::warn!(
                    shard,
                    keyspace = &**keyspace,
                    "puts are refused, because the keyspace has reached its quota"
                );
            }
            (Trouble::Throttled, _, Some((user, _))) => {
                tracing::info!(
                    shard,
                    user = &**user,
                    "a quota or a suspension delays or refuses the requests of a user"
                );
            }
            // The node logs each kind of refused command once.
            (Trouble::RedisRefused, ..) => {}
            _ => tracing::warn!(shard, failed = setbacks.failed, "requests fail; `rondo status` names the cause"),
        }
    }
}

/// Logs that the shard has become overloaded in this `second`, with the user who has sent most.
pub(crate) fn log_overload(shard: ShardIndex, second: &ClientSecond) {
    let user = second.users.first().map(|(user, _)| &**user);
    tracing::warn!(shard = shard.0, user, "overloaded: requests wait or are refused; `rondo slow` names their senders");
}
