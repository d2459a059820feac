//! Derives the encoder and the decoder of a type from one list of its fields, so that the two cannot disagree.
//!
//! ```text
//! record!(Holder { node: Fixed, since });
//! variants!(Change { 1 => Join(member), 2 => Move { node: Fixed, urls: List<Usual, URLS_MAX> } });
//! ```
//!
//! A field has the usual encoding of its type, unless a [`Format`](super::Format) follows its name.

use super::buffer::Reader;
use super::value::Read;
use alloc::vec::Vec;

/// The tag and the fields of an enum apart, for a frame that has something between them or skips unknown tags.
pub trait Variants: Sized {
    /// The number of this variant.
    fn tag(&self) -> u8;

    /// Appends the fields of this variant.
    fn put_fields(&self, out: &mut Vec<u8>);

    /// Reads the fields of the variant `tag`. Returns `None` if no variant has that tag.
    fn take_fields(tag: u8, reader: &mut Reader) -> Read<Option<Self>>;
}

/// Names a function of the format of a field.
#[doc(hidden)]
#[macro_export]
macro_rules! field {
    ($function:ident) => {
        $crate::codec::Codec::$function
    };
    ($function:ident, $format:ty) => {
        <$format as $crate::codec::Format<_>>::$function
    };
}

/// Implements [`Codec`](super::Codec) for a struct: its fields in this order. With `Type as Name`, it implements the
/// [`Format`](super::Format) `Name` instead, and `..value` may supply the fields that this format omits.
#[macro_export]
macro_rules! record {
    ($type:ident { $($field:ident $(: $format:ty)?),* $(,)? }) => {
        impl $crate::codec::Codec for $type {
            fn put(&self, out: &mut alloc::vec::Vec<u8>) {
                $($crate::field!(put $(, $format)?)(&self.$field, out);)*
            }

            fn take(reader: &mut $crate::codec::Reader) -> $crate::codec::Read<Self> {
                Ok(Self { $($field: $crate::field!(take $(, $format)?)(reader)?),* })
            }

            fn footprint(&self) -> usize {
                0 $(+ $crate::field!(footprint $(, $format)?)(&self.$field))*
            }
        }
    };
    ($type:ident as $name:ident { $($field:ident $(: $format:ty)?),* $(, $(..$rest:expr)?)? }) => {
        impl $crate::codec::Format<$type> for $name {
            fn put(value: &$type, out: &mut alloc::vec::Vec<u8>) {
                $($crate::field!(put $(, $format)?)(&value.$field, out);)*
            }

            fn take(reader: &mut $crate::codec::Reader) -> $crate::codec::Read<$type> {
                Ok($type { $($field: $crate::field!(take $(, $format)?)(reader)?,)* $($(..$rest)?)? })
            }
        }
    };
}

/// Implements [`Codec`](super::Codec) and [`Variants`] for an enum: the tag of the variant, and then its fields in this
/// order.
#[macro_export]
macro_rules! variants {
    ($type:ident { $(
        $tag:literal => $name:ident
        $({ $($field:ident $(: $format:ty)?),* $(,)? })?
        $(($($part:ident $(: $part_format:ty)?),*))?
    ),* $(,)? }) => {
        impl $crate::codec::Variants for $type {
            #[inline]
            fn tag(&self) -> u8 {
                match self {
                    $(Self::$name { .. } => $tag,)*
                }
            }

            #[inline]
            fn put_fields(&self, _out: &mut alloc::vec::Vec<u8>) {
                match self {
                    $(Self::$name $({ $($field),* })? $(($($part),*))? => {
                        $($($crate::field!(put $(, $format)?)($field, _out);)*)?
                        $($($crate::field!(put $(, $part_format)?)($part, _out);)*)?
                    })*
                }
            }

            #[inline]
            fn take_fields(tag: u8, _reader: &mut $crate::codec::Reader) -> $crate::codec::Read<Option<Self>> {
                match tag {
                    $($tag => {
                        $($(let $field = $crate::field!(take $(, $format)?)(_reader)?;)*)?
                        $($(let $part = $crate::field!(take $(, $part_format)?)(_reader)?;)*)?
                        Ok(Some(Self::$name $({ $($field),* })? $(($($part),*))?))
                    })*
                    _ => Ok(None),
                }
            }
        }

        impl $crate::codec::Codec for $type {
            fn put(&self, out: &mut alloc::vec::Vec<u8>) {
                out.push($crate::codec::Variants::tag(self));
                $crate::codec::Variants::put_fields(self, out);
            }

            fn take(reader: &mut $crate::codec::Reader) -> $crate::codec::Read<Self> {
                let tag = reader.u8()?;
                match $crate::codec::Variants::take_fields(tag, reader)? {
                    Some(value) => Ok(value),
                    None => $crate::codec::invalid(concat!("kind of ", stringify!($type)), tag),
                }
            }

            fn footprint(&self) -> usize {
                match self {
                    $(Self::$name $({ $($field),* })? $(($($part),*))? => $crate::codec::WORD_BYTES
                        $($(+ $crate::field!(footprint $(, $format)?)($field))*)?
                        $($(+ $crate::field!(footprint $(, $part_format)?)($part))*)?,)*
                }
            }
        }
    };
}

/// Implements [`Codec`](super::Codec) for structs with one unnamed field: the encoding of that field.
#[macro_export]
macro_rules! newtypes {
    ($($type:ident),*) => {$(
        impl $crate::codec::Codec for $type {
            #[inline]
            fn put(&self, out: &mut alloc::vec::Vec<u8>) {
                $crate::codec::Codec::put(&self.0, out);
            }

            #[inline]
            fn take(reader: &mut $crate::codec::Reader) -> $crate::codec::Read<Self> {
                $crate::codec::Codec::take(reader).map(Self)
            }
        }
    )*};
}
