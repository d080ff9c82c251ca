//! Builds the reply to `WATCH_GET`.

use core::time::Duration;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::StateIdentity;
use super::state::{ballot_digest, digest};
use crate::causality::Hlc;
use crate::object::EncodedObject;
use crate::register::RegisterRecord;
use crate::ring::ObjectKey;
use crate::shard_state::context::{Context, refused};
use crate::wire::reply::{DataReply, Receipt, Refusal};

/// Builds the reply to a `WATCH_GET` from the object `stored`. A majority of the key's replicas must hold that object's
/// versions.
pub(crate) fn reply_of_versions(
    key: &ObjectKey,
    stored: Option<EncodedObject>,
    receipt: Receipt,
    cx: &mut Context<'_>,
) -> DataReply {
    let token_low = key.token().low32();
    let Some(stored) = stored else {
        let reply = Box::new(DataReply::NotFound { receipt, token_low, object: None });
        return DataReply::Watched { identity: StateIdentity::default(), reply };
    };
    let object = match cx.with_expiry_applied(stored.clone()) {
        Ok(object) if object.check_limits().is_ok() => object,
        Ok(_) => return refused(Refusal::TooManySiblings),
        Err(refusal) => return refused(refusal),
    };
    let expiries = stored.siblings().filter_map(|sibling| sibling.kind.expires_at());
    let identity = StateIdentity {
        digest: digest(&stored),
        live_digest: if object.is_deleted() { 0 } else { object.digest() },
        expired_until: expiries.filter(|expiry| *expiry <= cx.now.wall).max().unwrap_or_default(),
        expires_in: expires_in(object.expires_at(), cx.now.wall),
    };
    let reply = match object.is_deleted() {
        true => DataReply::NotFound { receipt, token_low, object: Some(object) },
        false => DataReply::Found { receipt, token_low, object },
    };
    DataReply::Watched { identity, reply: Box::new(reply) }
}

/// Builds the `WATCH_GET` reply for a register from the `reply` to a normal get and the digests of `record`. The local
/// clock is not used to hide an expired value. A register's value expires only when the replicas agree that it has.
pub(crate) fn reply_of_register(record: &RegisterRecord, reply: DataReply, wall: Hlc) -> DataReply {
    let version = ballot_digest(record.written) ^ record.expires_at.unwrap_or_default().0;
    let identity = StateIdentity {
        digest: ballot_digest(record.accepted),
        live_digest: record.value.as_ref().map_or(0, |value| xxh3_64_with_seed(value, version)),
        expired_until: Hlc::default(),
        expires_in: expires_in(record.expires_at, wall),
    };
    DataReply::Watched { identity, reply: Box::new(reply) }
}

/// Returns the time until `expiry`, or zero if there is no expiry. The time is rounded up, so zero always means "no
/// expiry". Rounding up also ensures that the value has expired once that time has passed.
fn expires_in(expiry: Option<Hlc>, wall: Hlc) -> Duration {
    expiry.map_or(Duration::ZERO, |expiry| Duration::from_millis(expiry.millis().saturating_sub(wall.millis()) + 1))
}
