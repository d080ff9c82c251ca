//! The binary encoding of fields, shared by network messages and stored records.
//!
//! Each type implements [`Field`] in the file that defines it. The implementations for types of other crates are in
//! `field`.

mod decode_error;
mod field;
mod reader;

pub use crate::{fields, kinds, newtypes, numbered, optional};
pub use decode_error::{DecodeError, EncodeError, ObjectDecodeError};
pub use field::{Field, Optional, read_body};
pub use reader::Reader;
