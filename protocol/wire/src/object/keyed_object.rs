//! An object together with its key.

use super::EncodedObject;
use crate::encoding::fields;
use crate::ring::ObjectKey;

/// An object with its key, for a replica that lacks it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyedObject {
    pub key: ObjectKey,
    pub object: EncodedObject,
}

fields!(KeyedObject: key, object);

impl KeyedObject {
    /// The combined size of key and object, in bytes.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.key.routed().len() + self.object.bytes().len()
    }
}
