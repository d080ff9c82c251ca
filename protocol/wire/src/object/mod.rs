//! The stored object of a key: its concurrent versions, and the version vector of the writes that it has seen.

mod conflict_policy;
mod decode;
pub mod encoded;
mod keyed_object;
pub(crate) mod layout;
pub mod merge;
pub mod put;
mod retime;
pub mod sibling;
mod trim;

pub use crate::encoding::ObjectDecodeError;
pub use conflict_policy::ConflictPolicy;
pub use encoded::{EncodedObject, ObjectTooLarge, purge_at};
pub use keyed_object::KeyedObject;
pub use put::PutOutcome;
pub use retime::TimeCorrection;
pub use sibling::{Sibling, SiblingKind};
