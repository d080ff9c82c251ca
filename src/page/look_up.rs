//! `GET /key?keyspace=NAME&key=BYTES`: returns the position of a key on the ring, and the versions that its replicas
//! currently hold.
//!
//! Keys are arbitrary bytes: they are percent-encoded in the query, and base64-encoded in the response if they are not
//! UTF-8. The response contains no values. If several replicas hold the same object, at most one of them transfers it
//! to this node in full.

use std::collections::BTreeSet;

use axum::http::StatusCode;
use rondo_common::admin_api::keys::{KeyLocation, KeyReplica, KeyVersion};
use rondo_common::text::text_or_base64;
use rondo_protocol::causality::Hlc;
use rondo_protocol::effect::Holding;
use rondo_protocol::object::{EncodedObject, Sibling};
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::view::ClusterView;
use rondo_protocol::wire::peer::FetchAnswer;
use rondo_shards::Node;

use crate::admin::refusals::{Refusal, refusal, silent};
use crate::metrics::refusal_word;

/// Queries the replicas of a key, and returns their versions.
pub(crate) fn look_up(node: &Node, keyspace: &[u8], key: &[u8]) -> Result<KeyLocation, Refusal> {
    let view = node.view();
    if view.keyspace(keyspace).is_none() {
        let names: Vec<&str> = view.keyspaces.iter().map(|keyspace| keyspace.name.as_str()).collect();
        let why = format!("there is no keyspace of that name; there are: {}", names.join(", "));
        return Err(refusal(StatusCode::NOT_FOUND, why));
    }
    let key = ObjectKey::new(keyspace, key);
    let key = key.ok_or_else(|| refusal(StatusCode::BAD_REQUEST, "a key must have 1 to 4096 bytes"))?;
    let holdings = node.key_inspection(key.clone()).ok_or_else(silent)?.map_err(|why| {
        refusal(
            StatusCode::SERVICE_UNAVAILABLE,
            format!("cannot look up the key, and no replica was queried: {}", refusal_word(why)),
        )
    })?;
    Ok(key_location(&view, node.lineages().len(), &key, &holdings))
}

fn key_location(view: &ClusterView, shards: usize, key: &ObjectKey, holdings: &[Holding]) -> KeyLocation {
    let vnode = view.ring.vnode(key.token());
    let shard = u16::try_from(shards)
        .ok()
        .and_then(core::num::NonZeroU16::new)
        .map(|shards| view.ring.bits().shard_of(vnode, shards).0);
    // Collect the replicas' digests to see whether they agree. A replica that does not have the key takes part with
    // `None`.
    let told = holdings.iter().filter_map(|holding| match holding.answer.as_ref()? {
        FetchAnswer::Nothing => Some(None),
        FetchAnswer::Object(object) | FetchAnswer::Checked(object) => Some(Some(object.digest())),
        FetchAnswer::Digest(digest) => Some(Some(*digest)),
        FetchAnswer::Refused(_) | FetchAnswer::Covered => None,
    });
    let told: BTreeSet<Option<u64>> = told.collect();
    let (text, key_base64) = text_or_base64(key.key());
    KeyLocation {
        keyspace: String::from_utf8_lossy(key.keyspace()).into_owned(),
        key: text,
        key_base64,
        token: format!("{:032x}", key.token().0),
        vnode: vnode.0,
        shard,
        do_agree: told.len() < 2,
        replicas: holdings.iter().map(|holding| replica(view, holding)).collect(),
    }
}

fn replica(view: &ClusterView, holding: &Holding) -> KeyReplica {
    let node = view.ring.node(holding.node);
    let (state, digest, object) = match &holding.answer {
        // An inspection sends no cursor, so `Covered` is no answer to it.
        None | Some(FetchAnswer::Covered) => ("silent", None, None),
        Some(FetchAnswer::Nothing) => ("nothing", None, None),
        Some(FetchAnswer::Object(object) | FetchAnswer::Checked(object)) => {
            (if object.is_deleted() { "deleted" } else { "holds" }, Some(object.digest()), Some(object))
        }
        // The replica sent only a digest; the full object did not arrive before the deadline.
        Some(FetchAnswer::Digest(digest)) => ("holds", Some(*digest), None),
        Some(FetchAnswer::Refused(refusal)) => (refusal_word(*refusal), None, None),
    };
    KeyReplica {
        node: node.map_or_else(|| holding.node.to_string(), |node| node.name.clone()),
        rack: node.map(|node| node.rack.clone()),
        state: state.to_owned(),
        digest: digest.map(|digest| format!("{digest:016x}")),
        versions: object.map(|object| versions(view, object)).unwrap_or_default(),
    }
}

fn versions(view: &ClusterView, object: &EncodedObject) -> Vec<KeyVersion> {
    let version = |Sibling { dot, kind }: Sibling<'_>| {
        let writer = view.ring.node(dot.actor.node);
        KeyVersion {
            written_unix_ms: dot.hlc.millis(),
            written_by: writer.map_or_else(|| dot.actor.node.to_string(), |node| node.name.clone()),
            incarnation: dot.actor.incarnation.0,
            dot: format!("{:016x}", dot.hlc.0),
            value_bytes: kind.value().map(<[u8]>::len),
            expires_unix_ms: kind.expires_at().map(Hlc::millis),
        }
    };
    object.siblings().map(version).collect()
}
