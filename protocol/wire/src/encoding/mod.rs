//! The binary encoding of fields, shared by network messages and stored records.
//!
//! Each type implements [`Field`] in the file that defines it. The implementations for types of other crates are in
//! `field`.

mod decode_error;
mod field;
mod reader;
mod tagged_fields;

pub use crate::{fields, kinds, newtypes, numbered, optional, tagged};
pub use decode_error::{DecodeError, EncodeError, ObjectDecodeError};
pub use field::{Field, Optional, read_body};
pub use reader::Reader;
pub use tagged_fields::TaggedFields;
