//! Converts between register records and the objects that replicas store and send.

use super::RegisterRecord;
use crate::object::EncodedObject;

impl RegisterRecord {
    /// Encodes the register as an object.
    #[inline]
    pub fn encode(&self) -> EncodedObject {
        EncodedObject::from_register(self.to_bytes())
    }

    /// Decodes the register in an object; `None` if it holds none.
    #[inline]
    pub fn of(object: &EncodedObject) -> Option<RegisterRecord> {
        RegisterRecord::of_bytes(object.bytes())
    }
}
