//! The binary encoding for data that is stored on disk or sent to other nodes.
//!
//! [`Writer`] and [`Reader`] encode and decode individual fields. [`Codec`] defines the default
//! encoding of a type, and [`Format`] defines alternative encodings for particular fields. The
//! `record!` and `variants!` macros generate both an encoder and a decoder from a single list of
//! fields.

mod buffer;
mod format;
mod table;
pub mod text;
mod value;

pub use buffer::{CodecError, Reader, Writer};
pub use format::{Fixed, Flag, Format, List, Rest, Text, UntilEnd, Usual, Varint, ZeroAsNone};
pub use table::Variants;
pub use value::{
    Codec, Read, WORD_BYTES, decode, encode, flag, invalid, read_flags, read_list, read_number,
    write_list,
};
