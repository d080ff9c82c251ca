//! Structs that can grow: each field has a number, its *tag*, and is encoded only if it is set.
//!
//! ```text
//! u32 count | count x (u16 tag | u32 length | value), strictly ascending by tag
//! ```
//! A reader keeps the fields whose tags it does not know, and writes them again. So an older node that changes one
//! field does not erase those of a newer one. A released tag keeps its type for ever, and is never used for another
//! field.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{DecodeError, Field, Reader, read_body};

/// Defines a struct of optional fields, each with its tag, and implements `Field` for it.
///
/// ```
/// rondo_wire::encoding::tagged! {
///     /// The options of a cache.
///     CacheOptions {
///         bytes_max: u64 = 1,
///         name: String = 2,
///     }
/// }
/// let options = CacheOptions { bytes_max: Some(4096), ..CacheOptions::default() };
/// assert!(!options.is_empty());
/// ```
#[macro_export]
macro_rules! tagged {
    ($(#[$about:meta])* $name:ident { $($(#[$meaning:meta])* $field:ident: $type:ty = $tag:literal,)* }) => {
        $(#[$about])*
        #[derive(Clone, PartialEq, Eq, Debug, Default)]
        pub struct $name {
            $($(#[$meaning])* pub $field: Option<$type>,)*
            /// The fields of later versions.
            pub unknown: $crate::encoding::TaggedFields,
        }

        const _: () = assert!($crate::encoding::TaggedFields::are_ascending(&[$($tag),*]), "the tags must ascend");

        impl $name {
            /// True if no field is set.
            pub fn is_empty(&self) -> bool {
                *self == $name::default()
            }
        }

        impl $crate::encoding::Field for $name {
            fn append(&self, out: &mut Vec<u8>) {
                let all = self.unknown.clone()$(.with($tag, self.$field.as_ref()))*;
                $crate::encoding::Field::append(&all, out);
            }

            fn read(
                reader: &mut $crate::encoding::Reader,
                what: &'static str,
            ) -> Result<$name, $crate::encoding::DecodeError> {
                let all: $crate::encoding::TaggedFields = reader.read(what)?;
                Ok($name { $($field: all.get($tag, stringify!($field))?,)* unknown: all.without(&[$($tag),*]) })
            }
        }
    };
}

/// Encoded values by their tags. They are copies, because settings outlive the message that brings them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TaggedFields(BTreeMap<u16, Bytes>);

impl TaggedFields {
    /// Adds the field `tag`, if it has a value.
    #[must_use]
    pub fn with(mut self, tag: u16, value: Option<&impl Field>) -> TaggedFields {
        if let Some(value) = value {
            let mut bytes = Vec::new();
            value.append(&mut bytes);
            self.0.insert(tag, bytes.into());
        }
        self
    }

    /// Decodes the field `tag`; `None` if it is absent.
    ///
    /// # Errors
    /// Its bytes are not exactly one `T`.
    pub fn get<T: Field>(&self, tag: u16, what: &'static str) -> Result<Option<T>, DecodeError> {
        self.0.get(&tag).map(|bytes| read_body(bytes.clone(), what)).transpose()
    }

    #[must_use]
    pub fn without(mut self, tags: &[u16]) -> TaggedFields {
        self.0.retain(|tag, _| !tags.contains(tag));
        self
    }

    /// True if each tag is greater than the one before it.
    pub const fn are_ascending(tags: &[u16]) -> bool {
        let mut index = 1;
        while index < tags.len() && tags[index - 1] < tags[index] {
            index += 1;
        }
        tags.len() <= index
    }
}

impl Field for TaggedFields {
    fn append(&self, out: &mut Vec<u8>) {
        self.0.clone().into_iter().collect::<Vec<_>>().append(out);
    }

    fn read(reader: &mut Reader, what: &'static str) -> Result<TaggedFields, DecodeError> {
        let fields: Vec<(u16, Bytes)> = reader.read(what)?;
        if let Some(pair) = fields.windows(2).find(|pair| pair[1].0 <= pair[0].0) {
            return Err(DecodeError::BadValue { what: "order of tags", found: pair[1].0.into() });
        }
        Ok(TaggedFields(fields.iter().map(|(tag, bytes)| (*tag, Bytes::copy_from_slice(bytes))).collect()))
    }
}
