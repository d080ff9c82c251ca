//! The binary encoding of fields, shared by network messages and stored records.
//!
//! Each type implements [`Field`] in the file that defines it. The implementations for types of other crates are in
//! `field`.

mod decode_error;
mod field;
mod reader;

pub use decode_error::{DecodeError, EncodeError, ObjectDecodeError};
pub(crate) use field::{Field, Optional, fields, kinds, newtypes, numbered, optional, read_body};
pub(crate) use reader::Reader;
