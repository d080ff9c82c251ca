//! Fuzzes the decoding of objects, as read from a peer or a disk.

use bytes::{Bytes, BytesMut};
use rondo_protocol::causality::Hlc;
use rondo_protocol::object::EncodedObject;
use rondo_protocol::register::RegisterRecord;
use rondo_protocol::view::ConflictPolicy;

/// Decodes the canonical bytes of an object and checks its invariants.
pub fn object(bytes: &[u8]) {
    let Ok(object) = EncodedObject::decode(Bytes::copy_from_slice(bytes)) else { return };
    assert_eq!(object.bytes(), bytes);
    let mut context = Vec::new();
    object.append_context(1, &mut context);
    assert!(object.siblings().all(|sibling| object.seen().covers(sibling.dot)));
    if RegisterRecord::of(&object).is_none() {
        // At the maximum time all values with a TTL have expired. The result must still be a valid object.
        let over = object.at(Hlc(u64::MAX), &mut BytesMut::new());
        assert_eq!(over.expires_at(), None);
        assert_eq!(EncodedObject::decode(over.bytes().clone()), Ok(over));
    }
    let merged = object.merge(&object, ConflictPolicy::Siblings, &mut BytesMut::new());
    assert_eq!(merged, object);
}
