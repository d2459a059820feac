//! Encodes and decodes what is stored or sent to another node.
//!
//! `buffer` reads and writes single fields. `value` has [`Codec`], the usual encoding of a type, and `format` has the
//! other encodings that a field may have. `table` derives an encoder and a decoder from one list of fields.

mod buffer;
mod format;
mod table;
mod value;

pub use buffer::{CodecError, Reader, Writer};
pub use format::{Fixed, Flag, Format, List, Rest, Text, UntilEnd, Usual, Varint, ZeroAsNone};
pub use table::Variants;
pub use value::{
    Codec, Read, WORD_BYTES, decode, encode, flag, invalid, read_flags, read_list, read_number,
    write_list,
};
