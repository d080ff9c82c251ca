//! The messages of a key listing between its coordinator and the replicas.

use bytes::Bytes;

use super::KeyCursor;
use crate::encoding::{fields, kinds};
use crate::ring::{ObjectKey, VNode};
use crate::wire::reply::Refusal;

/// A coordinator's request that a replica list its keys in some virtual nodes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyAsk {
    pub keyspace: Bytes,
    /// The virtual nodes to list: at most [`crate::limits::KEY_LIST_VNODES_MAX`], sorted. The replica owns a copy of
    /// each.
    pub vnodes: Vec<VNode>,
    pub from: KeyCursor,
    pub prefix: Bytes,
    pub keys_max: u16,
}

fields!(KeyAsk: keyspace, vnodes, from, prefix, keys_max);

/// A replica's answer to a key listing request. It reflects only data that are durable on the replica.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeyAnswer {
    Held(HeldKeys),
    Refused(Refusal),
}

kinds!(KeyAnswer: Held(keys) = 1, Refused(refusal) = 2);

/// One page of a replica's keys, returned for a key listing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HeldKeys {
    /// The keys, sorted by token.
    pub keys: Vec<HeldKey>,
    /// The cursor for the next request; `keys` holds all keys before it. It is the end-of-listing cursor if the
    /// requested virtual nodes have no more keys.
    pub next: KeyCursor,
}

fields!(HeldKeys: keys, next);

/// A listed key, for which a replica holds a value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HeldKey {
    pub key: ObjectKey,
    /// True if the key certainly has a live value. False if its deletion or expiry time is too close to the current
    /// time to tell.
    pub is_sure: bool,
}

fields!(HeldKey: key, is_sure);
