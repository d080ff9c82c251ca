//! A replica that is given the stored object of a key merges a write immediately, with the same result as after a load.

use bytes::{Bytes, BytesMut};
use rondo_protocol::causality::{ActorId, Dot, Hlc, Incarnation, VersionVector};
use rondo_protocol::effect::{Effect, Record};
use rondo_protocol::event::{Event, LoadResult};
use rondo_protocol::node::NodeId;
use rondo_protocol::now::{Instant, Now};
use rondo_protocol::object::{ConflictPolicy, EncodedObject, SiblingKind};
use rondo_protocol::ring::ObjectKey;
use rondo_protocol::shard_core::{Boot, ShardCore};
use rondo_protocol::ticket::{Lsn, Ticket};
use rondo_protocol::view::Keyspace;
use rondo_protocol::wire::peer::{PeerMessage, Stamp};

use crate::support;

/// 2026-09-21.
const NOW: Now = Now { instant: Instant(1_000_000_000), wall: Hlc(1_790_000_000_000 << 16) };

fn replica() -> ShardCore {
    let view = support::small_view(1, &["n1", "n2", "n3"], Keyspace::new("default", 3, ConflictPolicy::Siblings));
    ShardCore::new(Boot { hlc_bound: Hlc::from_millis(1_000), ..support::boot(view) })
}

/// A value that `node` has written after so many milliseconds.
fn object(node: &str, millis: u64) -> EncodedObject {
    let actor = ActorId { node: NodeId::of_name(node), incarnation: Incarnation(1) };
    let dot = Dot { hlc: Hlc::from_millis(1_780_000_000_000 + millis), actor };
    let (seen, kind) = (VersionVector::default(), SiblingKind::Value(node.as_bytes()));
    let put = EncodedObject::put(None, ConflictPolicy::Siblings, dot, &seen, kind, &mut BytesMut::new());
    put.expect("it is small").object
}

fn write(index: u32, object: &EncodedObject) -> PeerMessage {
    let key = ObjectKey::new(b"default", b"city").expect("a good key");
    PeerMessage::Replicate {
        ticket: Ticket { index, generation: 0 },
        key,
        object: object.clone(),
        terms: Default::default(),
    }
}

/// Returns the appended objects, and the tickets of the requested loads.
fn outcome(effects: Vec<Effect>) -> (Vec<Bytes>, Vec<Ticket>) {
    let (mut appended, mut loads) = (Vec::new(), Vec::new());
    for effect in effects {
        match effect {
            Effect::Append { record: Record::Object { object, .. }, .. } => appended.push(object.bytes().clone()),
            Effect::Load { ticket, .. } => loads.push(ticket),
            _ => {}
        }
    }
    (appended, loads)
}

#[test]
fn what_is_known_is_merged_as_if_it_had_been_loaded() {
    let from = (support::peer(NodeId::of_name("n2")), Stamp::new(1, NOW));
    let (held, new) = (object("n3", 1), object("n2", 2));
    let found = || LoadResult::Object { object: held.clone(), lsn: Lsn(0) };

    let (mut knowing, mut effects) = (replica(), Vec::new());
    knowing.on_message(NOW, from, write(1, &new), Some(found()), &mut effects);
    let (at_once, loads) = outcome(effects);
    assert!(loads.is_empty());
    assert_eq!(at_once.len(), 1);

    let (mut asking, mut effects) = (replica(), Vec::new());
    asking.on_message(NOW, from, write(1, &new), None, &mut effects);
    let (appended, loads) = outcome(core::mem::take(&mut effects));
    assert!(appended.is_empty());
    let [ticket] = loads[..] else { panic!("{loads:?}") };
    asking.handle(NOW, Event::Loaded { ticket, found: found() }, &mut effects);
    assert_eq!(outcome(effects).0, at_once);
}

#[test]
fn a_write_waits_for_the_load_of_an_earlier_one_whatever_is_known() {
    let from = (support::peer(NodeId::of_name("n2")), Stamp::new(1, NOW));
    let (mut replica, mut effects) = (replica(), Vec::new());
    replica.on_message(NOW, from, write(1, &object("n2", 2)), None, &mut effects);
    // The caller read the stored object before the first write was merged.
    replica.on_message(NOW, from, write(2, &object("n3", 3)), Some(LoadResult::Nothing), &mut effects);
    let (appended, loads) = outcome(core::mem::take(&mut effects));
    assert!(appended.is_empty());
    replica.handle(NOW, Event::Loaded { ticket: loads[0], found: LoadResult::Nothing }, &mut effects);
    let (appended, _) = outcome(effects);
    let last = EncodedObject::decode(appended.last().expect("both are stored").clone()).expect("an object");
    assert_eq!(last.sibling_count(), 2, "the second write has the first beside it");
}
