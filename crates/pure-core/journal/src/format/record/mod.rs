//! Log records and their encoding.
//!
//! Every record carries its position (generation, LSN, hash of the previous record) and its owner (group, replica,
//! era), so a misdirected write or a leftover from an earlier incarnation is never accepted.

mod cipher;
mod layout;
mod types;

pub(crate) use cipher::{RecordCipher, TRAILER_BYTES};
pub use layout::{
    ALIGN, DecodedRecord, FORMAT, HEADER_BYTES, ORIGIN_BYTES, decode, encode_header, stored_bytes,
};
pub(crate) use layout::{is_zero, looks_begun, may_begin};
pub use types::{Owner, Record, RecordKind, RecordLink, Seal};
