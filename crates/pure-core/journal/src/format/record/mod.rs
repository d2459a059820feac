//! Log records and their encoding.
//!
//! A valid checksum is not enough to trust a record, because the disk may have written it to the
//! wrong place, or it may be left over from an earlier use of the file. Every record therefore
//! states its position (generation, LSN and the hash of the previous record) and its owner (group,
//! incarnation and era), and recovery accepts it only at that position.

mod cipher;
mod layout;
mod types;

pub(crate) use cipher::{RecordCipher, TRAILER_BYTES};
pub use layout::{
    ALIGN, DecodedRecord, FORMAT, HEADER_BYTES, ORIGIN_BYTES, decode, encode_header, stored_bytes,
};
pub(crate) use layout::{is_zero, may_begin, starts_like_header};
pub use types::{Owner, Record, RecordKind, RecordLink, Seal};
