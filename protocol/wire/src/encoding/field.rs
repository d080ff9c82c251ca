//! The `Field` trait and its macros, which define each type's encoding and decoding in one place.
//!
//! Most messages are just their fields in order, so `fields!` generates both directions from a list of field names.
//! `numbered!` does the same for an enum whose variants are encoded as numbers, and `kinds!` for an enum whose
//! variants carry data. Some bodies that are read for every client request are written by hand, because that is faster.

use bytes::Bytes;
use core::num::NonZeroU16;
use core::time::Duration;
use std::sync::Arc;

use super::{DecodeError, Reader};
use crate::limits::{LIST_ITEMS_MAX, TEXT_BYTES_MAX};

/// A type that can be encoded into, and decoded from, a message body.
pub trait Field: Sized {
    /// Appends the encoded value.
    fn append(&self, out: &mut Vec<u8>);

    /// Decodes a value from `reader`. `what` is the field's name for error messages.
    fn read(reader: &mut Reader, what: &'static str) -> Result<Self, DecodeError>;
}

/// A field whose `Option` is a field too: the byte 0 for `None`, and the byte 1 followed by the value for `Some`. Types
/// with a spare value, such as a duration, encode `None` as that value instead.
pub trait Optional: Field {}

/// Reads a body that consists of one value.
pub fn read_body<T: Field>(body: Bytes, what: &'static str) -> Result<T, DecodeError> {
    let mut reader = Reader::new(body);
    let thing = T::read(&mut reader, what)?;
    reader.finish()?;
    Ok(thing)
}

/// Implements `Field` for a struct by encoding the listed fields in order. In the list, `field + n` pads that field
/// with `n` zero bytes. A field listed after a semicolon is not encoded, and gets its default value when decoded.
#[macro_export]
macro_rules! fields {
    ($name:ident: $($field:ident $(+ $zeros:literal)?),* $(; $($absent:ident),+)?) => {
        impl $crate::encoding::Field for $name {
            #[inline]
            fn append(&self, out: &mut Vec<u8>) {
                $(
                    $crate::encoding::Field::append(&self.$field, out);
                    $(out.extend_from_slice(&[0; $zeros]);)?
                )*
            }

            #[inline]
            fn read(
                reader: &mut $crate::encoding::Reader,
                _: &'static str,
            ) -> Result<$name, $crate::encoding::DecodeError> {
                $(
                    let $field = reader.read(stringify!($field))?;
                    $(reader.zeros($zeros, "reserved bytes")?;)?
                )*
                Ok($name { $($field,)* $($($absent: Default::default(),)+)? })
            }
        }
    };
}

/// Defines an enum with numbered variants, and implements `Field` for it by encoding the variant's number.
#[macro_export]
macro_rules! numbered {
    ($(#[$about:meta])* $name:ident: $number:ident { $($(#[$meaning:meta])* $variant:ident = $value:literal,)* }) => {
        $(#[$about])*
        #[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
        #[repr($number)]
        pub enum $name {
            $($(#[$meaning])* $variant = $value,)*
        }

        impl $name {
            /// All variants, in the order of their numbers.
            pub const ALL: [$name; [$($value),*].len()] = [$($name::$variant),*];

            /// The variant with this number.
            #[inline]
            pub fn from_number(number: $number) -> Option<$name> {
                match number {
                    $($value => Some($name::$variant),)*
                    _ => None,
                }
            }
        }

        impl $crate::encoding::Field for $name {
            #[inline]
            fn append(&self, out: &mut Vec<u8>) {
                (*self as $number).append(out);
            }

            #[inline]
            fn read(
                reader: &mut $crate::encoding::Reader,
                what: &'static str,
            ) -> Result<$name, $crate::encoding::DecodeError> {
                let number = reader.read(what)?;
                $name::from_number(number).ok_or($crate::encoding::DecodeError::BadValue { what, found: number.into() })
            }
        }
    };
}

/// Implements `Field` for an enum whose variants may carry data. The encoding is a one-byte tag, followed by the
/// variant's data, if any.
#[macro_export]
macro_rules! kinds {
    ($name:ident: $($variant:ident $(($held:ident))? = $kind:literal),*) => {
        impl $crate::encoding::Field for $name {
            #[inline]
            fn append(&self, out: &mut Vec<u8>) {
                match self {
                    $($name::$variant $(($held))? => {
                        out.push($kind);
                        $($held.append(out);)?
                    })*
                }
            }

            #[inline]
            fn read(
                reader: &mut $crate::encoding::Reader,
                what: &'static str,
            ) -> Result<$name, $crate::encoding::DecodeError> {
                let kind: u8 = reader.read(what)?;
                match kind {
                    $($kind => Ok($name::$variant $((reader.read(stringify!($held))?))?),)*
                    found => Err($crate::encoding::DecodeError::BadValue { what, found: found.into() }),
                }
            }
        }
    };
}

/// Encodes a struct with one unnamed field as that field.
#[macro_export]
macro_rules! newtypes {
    ($($name:ident),*) => {$(
        impl $crate::encoding::Field for $name {
            #[inline]
            fn append(&self, out: &mut Vec<u8>) {
                $crate::encoding::Field::append(&self.0, out);
            }

            #[inline]
            fn read(
                reader: &mut $crate::encoding::Reader,
                what: &'static str,
            ) -> Result<$name, $crate::encoding::DecodeError> {
                reader.read(what).map($name)
            }
        }
    )*};
}

/// Implements [`Optional`] for each listed type.
#[macro_export]
macro_rules! optional {
    ($($thing:ty),*) => {$(
        impl $crate::encoding::Optional for $thing {}
    )*};
}

macro_rules! integers {
    ($($integer:ident),*) => {$(
        impl Field for $integer {
            #[inline]
            fn append(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(&self.to_le_bytes());
            }

            #[inline]
            fn read(reader: &mut Reader, what: &'static str) -> Result<$integer, DecodeError> {
                reader.array(what).map($integer::from_le_bytes)
            }
        }
    )*};
}

integers!(u8, u16, u32, u64, u128, i32, i64);

optional!(u32, u64);

impl<A: Field, B: Field> Optional for (A, B) {}

impl<T: Optional> Field for Option<T> {
    #[inline]
    fn append(&self, out: &mut Vec<u8>) {
        self.is_some().append(out);
        self.iter().for_each(|thing| thing.append(out));
    }

    #[inline]
    fn read(reader: &mut Reader, what: &'static str) -> Result<Option<T>, DecodeError> {
        Ok(if reader.read(what)? { Some(reader.read(what)?) } else { None })
    }
}

/// Encoded as one byte, 0 or 1.
impl Field for bool {
    #[inline]
    fn append(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    #[inline]
    fn read(reader: &mut Reader, what: &'static str) -> Result<bool, DecodeError> {
        match reader.read(what)? {
            0u8 => Ok(false),
            1 => Ok(true),
            found => Err(DecodeError::BadValue { what, found: found.into() }),
        }
    }
}

impl Field for NonZeroU16 {
    #[inline]
    fn append(&self, out: &mut Vec<u8>) {
        self.get().append(out);
    }

    #[inline]
    fn read(reader: &mut Reader, what: &'static str) -> Result<NonZeroU16, DecodeError> {
        NonZeroU16::new(reader.read(what)?).ok_or(DecodeError::BadValue { what, found: 0 })
    }
}

/// Encoded as `u32 length | bytes`, and read as a slice of the body.
impl Field for Bytes {
    #[inline]
    fn append(&self, out: &mut Vec<u8>) {
        (self.len() as u32).append(out);
        out.extend_from_slice(self);
    }

    #[inline]
    fn read(reader: &mut Reader, what: &'static str) -> Result<Bytes, DecodeError> {
        reader.run(what)
    }
}

impl<T: Field> Field for Box<T> {
    fn append(&self, out: &mut Vec<u8>) {
        T::append(self, out);
    }

    fn read(reader: &mut Reader, what: &'static str) -> Result<Box<T>, DecodeError> {
        reader.read(what).map(Box::new)
    }
}

/// Encoded as `u32 count`, followed by the elements.
impl<T: Field> Field for Vec<T> {
    fn append(&self, out: &mut Vec<u8>) {
        (self.len() as u32).append(out);
        self.iter().for_each(|item| item.append(out));
    }

    fn read(reader: &mut Reader, what: &'static str) -> Result<Vec<T>, DecodeError> {
        let count = reader.length(what)?;
        reader.list(count, LIST_ITEMS_MAX, what, |reader| reader.read(what))
    }
}

impl<A: Field, B: Field> Field for (A, B) {
    fn append(&self, out: &mut Vec<u8>) {
        self.0.append(out);
        self.1.append(out);
    }

    fn read(reader: &mut Reader, what: &'static str) -> Result<(A, B), DecodeError> {
        Ok((reader.read(what)?, reader.read(what)?))
    }
}

impl Field for [u8; 32] {
    #[inline]
    fn append(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }

    #[inline]
    fn read(reader: &mut Reader, what: &'static str) -> Result<[u8; 32], DecodeError> {
        reader.array(what)
    }
}

impl<const N: usize> Field for [u64; N] {
    fn append(&self, out: &mut Vec<u8>) {
        self.iter().for_each(|item| item.append(out));
    }

    fn read(reader: &mut Reader, what: &'static str) -> Result<[u64; N], DecodeError> {
        let mut items = [0; N];
        for item in &mut items {
            *item = reader.read(what)?;
        }
        Ok(items)
    }
}

/// Encoded as `u32 milliseconds`, rounded up so that a short duration does not become 0.
impl Field for Duration {
    #[inline]
    fn append(&self, out: &mut Vec<u8>) {
        u32::try_from(self.as_nanos().div_ceil(1_000_000)).unwrap_or(u32::MAX).append(out);
    }

    #[inline]
    fn read(reader: &mut Reader, what: &'static str) -> Result<Duration, DecodeError> {
        reader.read(what).map(|millis: u32| Duration::from_millis(millis.into()))
    }
}

/// Encoded as `u64 milliseconds`, rounded up; 0 means `None`.
impl Field for Option<Duration> {
    #[inline]
    fn append(&self, out: &mut Vec<u8>) {
        let millis = |time: Duration| u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
        self.map_or(0, millis).append(out);
    }

    #[inline]
    fn read(reader: &mut Reader, what: &'static str) -> Result<Option<Duration>, DecodeError> {
        reader.read(what).map(|millis: u64| (millis != 0).then(|| Duration::from_millis(millis)))
    }
}

/// Encoded as `u8 length | text`, truncated if too long. Names and addresses always fit, because the configuration
/// limits their length. Other strings are only for display.
impl Field for String {
    fn append(&self, out: &mut Vec<u8>) {
        let text = &self[..self.floor_char_boundary(TEXT_BYTES_MAX)];
        out.push(text.len() as u8);
        out.extend_from_slice(text.as_bytes());
    }

    fn read(reader: &mut Reader, what: &'static str) -> Result<String, DecodeError> {
        let length: u8 = reader.read(what)?;
        reader.text(length.into(), TEXT_BYTES_MAX, what)
    }
}

/// Encoded as a string; the empty string means `None`.
impl Field for Option<Arc<str>> {
    fn append(&self, out: &mut Vec<u8>) {
        self.as_deref().unwrap_or_default().to_owned().append(out);
    }

    fn read(reader: &mut Reader, what: &'static str) -> Result<Option<Arc<str>>, DecodeError> {
        reader.read(what).map(|text: String| (!text.is_empty()).then(|| text.into()))
    }
}

/// Encoded as a `u16`; 0 means `None`.
impl Field for Option<NonZeroU16> {
    #[inline]
    fn append(&self, out: &mut Vec<u8>) {
        self.map_or(0, NonZeroU16::get).append(out);
    }

    #[inline]
    fn read(reader: &mut Reader, what: &'static str) -> Result<Option<NonZeroU16>, DecodeError> {
        reader.read(what).map(NonZeroU16::new)
    }
}
