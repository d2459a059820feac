//! Macros that generate a type's encoder and decoder from a single list of fields, so that the two
//! always agree.
//!
//! ```text
//! record!(Holder { node: Fixed, since });
//! variants!(Change { 1 => Join(member), 2 => Move { node: Fixed, urls: List<Usual, URLS_MAX> } });
//! ```
//!
//! A field uses its type's default encoding, unless its name is followed by a
//! [`Format`](super::Format).

use super::buffer::Reader;
use super::value::Read;
use alloc::vec::Vec;

/// Encodes an enum's tag and fields separately. This is for frames that have other data between the
/// two, or that skip unknown tags.
pub trait Variants: Sized {
    /// Returns the tag of this variant.
    fn tag(&self) -> u8;

    /// Appends the fields of this variant to `out`.
    fn put_fields(&self, out: &mut Vec<u8>);

    /// Reads the fields of the variant with this tag. Returns `None` if the tag is unknown.
    fn take_fields(tag: u8, reader: &mut Reader) -> Read<Option<Self>>;
}

/// Expands to the path of an encoding function, from either the given format or the field's default
/// `Codec`.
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

/// Implements [`Codec`](super::Codec) for a struct by encoding the listed fields in order.
///
/// The form `Type as Name` implements [`Format`](super::Format) for `Name` instead. In that form, a
/// trailing `..value` supplies any fields that the format omits.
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

/// Implements [`Codec`](super::Codec) and [`Variants`] for an enum. Each variant is encoded as its
/// tag, followed by the listed fields in order.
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

/// Implements [`Codec`](super::Codec) for newtype structs by delegating to the inner field.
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
