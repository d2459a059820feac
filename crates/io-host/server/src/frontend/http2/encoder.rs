//! Encodes large responses in parts, writing each part directly into the buffer that is sent.

use super::pieces::{Pieces, put_prefix};
use crate::frontend::grpc::frame::{HEAD_BYTES, head, outgoing};
use api::etcd::error::Status;
use api::etcd::header::{Header, pair, signed};
use bytes::Bytes;
use etcd::sharding::{Missing, RangeStream};
use etcd::{Fields, Scan};
use model::value::ValueNeeds;
use node::event::RemoteParts;
use prost::Message;
use prost::encoding::{encoded_len_varint, int64};
use proto::etcdserverpb::{RangeResponse, RangeStreamResponse};
use std::mem::take;

/// The target size of a part. A part ends with the first pair that reaches this size.
pub(super) const PART_BYTES: usize = 256 << 10;

/// Maximum number of pairs measured in one step, before yielding the thread to other responses.
const MEASURED_PAIRS_MAX: u64 = 4096;

/// An incremental encoder. Each call performs one step of encoding a response. The argument is
/// the part that the previous step requested with [`Step::Fetch`], if any.
pub(super) type Encoder = Box<dyn FnMut(Option<Bytes>) -> Result<Step, Status> + Send>;

/// The result of one encoding step.
pub(super) enum Step {
    Part {
        data: Bytes,
        is_last: bool,
    },
    /// These values must be loaded from disk and held in memory during the next step.
    Needs(ValueNeeds),
    /// The next part of this response must be fetched from another node.
    Fetch(RemoteParts),
    /// The length of the message is not known yet.
    Measuring,
}

/// Returns an encoder for a single message of `bytes` bytes.
pub(super) fn of_pieces(bytes: usize, mut pieces: Pieces) -> Encoder {
    let mut length = Some(bytes);
    Box::new(move |_| {
        let mut buffer = begin_part(length.take(), PART_BYTES + PART_BYTES / 8)?;
        while buffer.len() < PART_BYTES
            && let Some(piece) = pieces.next()
        {
            piece.append_to(&mut buffer);
        }
        Ok(Step::Part { is_last: buffer.len() < PART_BYTES, data: buffer.into() })
    })
}

/// Returns an encoder for a single message with the pairs of `scan` and the other fields of `rest`,
/// in field number order.
///
/// A message is prefixed with its length, so the range is scanned twice. The first pass only
/// measures it, and does not load large values.
pub(super) fn of_scan(mut scan: Scan, mut rest: RangeResponse) -> Encoder {
    let mut length = rest.encoded_len();
    let mut unmeasured = Some(scan.clone());
    let mut first = Some(RangeResponse { header: rest.header.take(), ..Default::default() });
    Box::new(move |_| {
        if let Some(unmeasured) = &mut unmeasured {
            let add =
                |kv: &Fields<'_>, value_bytes| length += field_bytes(pair_bytes(kv, value_bytes));
            if unmeasured.measure(MEASURED_PAIRS_MAX, add) {
                return Ok(Step::Measuring);
            }
        }
        unmeasured = None;
        scan_step(&mut scan, |kvs, is_last| {
            let length = first.is_some().then_some(length);
            let first = first.take().unwrap_or_default();
            let last = if is_last { take(&mut rest) } else { RangeResponse::default() };
            let bytes = first.encoded_len() + list_bytes(kvs) + last.encoded_len();
            let mut buffer = begin_part(length, bytes)?;
            first.encode_raw(&mut buffer);
            put_list(kvs, &mut buffer);
            last.encode_raw(&mut buffer);
            Ok(buffer)
        })
    })
}

/// Like [`of_scan`], but encodes a sequence of `RangeStream` messages. Only the last message has
/// the fields of `rest`.
pub(super) fn of_streamed_scan(mut scan: Scan, mut rest: RangeResponse) -> Encoder {
    Box::new(move |_| {
        scan_step(&mut scan, |kvs, is_last| {
            let last = if is_last { take(&mut rest) } else { RangeResponse::default() };
            let bytes = list_bytes(kvs) + last.encoded_len();
            let mut buffer = begin_part(Some(field_bytes(bytes)), field_bytes(bytes))?;
            put_prefix(1, bytes, &mut buffer);
            put_list(kvs, &mut buffer);
            last.encode_raw(&mut buffer);
            Ok(buffer)
        })
    })
}

/// Like [`of_streamed_scan`], for a range that has already been read in full.
pub(super) fn of_streamed_range(mut rest: RangeResponse) -> Encoder {
    let mut pairs = take(&mut rest.kvs).into_iter();
    Box::new(move |_| {
        let mut kvs = Vec::new();
        let mut bytes = 0;
        while bytes < PART_BYTES
            && let Some(kv) = pairs.next()
        {
            bytes += kv.encoded_len();
            kvs.push(kv);
        }
        let is_last = pairs.as_slice().is_empty();
        let last = if is_last { take(&mut rest) } else { RangeResponse::default() };
        let part = RangeStreamResponse { range_response: Some(RangeResponse { kvs, ..last }) };
        Ok(Step::Part { data: outgoing(&part)?, is_last })
    })
}

/// Like [`of_streamed_scan`], for a range that comes from other nodes or from several shards.
pub(super) fn of_stream(mut stream: RangeStream<RemoteParts>, header: Header) -> Encoder {
    Box::new(move |fetched| {
        fetched.into_iter().for_each(|part| stream.on_part(part));
        let kvs = match stream.next_part(PART_BYTES as u64) {
            Ok(kvs) => kvs.into_iter().map(pair).collect(),
            Err(Missing::Values(needs)) => return Ok(Step::Needs(needs)),
            Err(Missing::Part(parts)) => return Ok(Step::Fetch(parts)),
            Err(Missing::Undecodable) => return Err(Status::WRONG_RESPONSE),
        };
        let mut range = RangeResponse { kvs, ..Default::default() };
        if let Some((more, count)) = stream.totals() {
            let header = Some(header.at(stream.revision()).wire());
            range = RangeResponse { header, more, count: signed(count), ..range };
        }
        let is_last = range.header.is_some();
        let data = outgoing(&RangeStreamResponse { range_response: Some(range) })?;
        Ok(Step::Part { data, is_last })
    })
}

fn scan_step(
    scan: &mut Scan,
    encode: impl FnOnce(&[Fields<'_>], bool) -> Result<Vec<u8>, Status>,
) -> Result<Step, Status> {
    let step = scan.lend_part(PART_BYTES as u64, |kvs, is_last| {
        Ok(Step::Part { data: encode(kvs, is_last)?.into(), is_last })
    });
    step.unwrap_or_else(|needs| Ok(Step::Needs(needs)))
}

/// Allocates a buffer for a part of `bytes` bytes. If `length` is set, the part starts a message of
/// that length, and the gRPC frame header is written first.
fn begin_part(length: Option<usize>, bytes: usize) -> Result<Vec<u8>, Status> {
    let mut buffer = Vec::with_capacity(HEAD_BYTES + bytes);
    if let Some(length) = length {
        buffer.extend(head(length)?);
    }
    Ok(buffer)
}

/// Returns the encoded size of a field with `content` bytes of content. All fields in this module
/// have a one-byte key.
fn field_bytes(content: usize) -> usize {
    1 + encoded_len_varint(content as u64) + content
}

fn list_bytes(kvs: &[Fields<'_>]) -> usize {
    kvs.iter().map(|kv| field_bytes(pair_bytes(kv, kv.value.len()))).sum()
}

/// Returns the `encoded_len` of the equivalent `mvccpb::KeyValue`.
fn pair_bytes(kv: &Fields<'_>, value_bytes: usize) -> usize {
    let numbers = [signed(kv.create.0), signed(kv.modified.0), signed(kv.version), kv.lease];
    let numbers = numbers.iter().filter(|it| **it != 0).map(|it| int64::encoded_len(1, it));
    let strings = [kv.key.len(), value_bytes].into_iter().filter(|it| *it != 0).map(field_bytes);
    numbers.chain(strings).sum()
}

/// Appends the `kvs` field of a `RangeResponse`. The generated code is not used, because it needs
/// owned pairs, which would cost one allocation each.
fn put_list(kvs: &[Fields<'_>], buffer: &mut Vec<u8>) {
    for kv in kvs {
        put_prefix(2, pair_bytes(kv, kv.value.len()), buffer);
        put_string(1, kv.key, buffer);
        put_number(2, signed(kv.create.0), buffer);
        put_number(3, signed(kv.modified.0), buffer);
        put_number(4, signed(kv.version), buffer);
        put_string(5, kv.value, buffer);
        put_number(6, kv.lease, buffer);
    }
}

fn put_string(field: u32, bytes: &[u8], buffer: &mut Vec<u8>) {
    if !bytes.is_empty() {
        put_prefix(field, bytes.len(), buffer);
        buffer.extend_from_slice(bytes);
    }
}

fn put_number(field: u32, number: i64, buffer: &mut Vec<u8>) {
    if number != 0 {
        int64::encode(field, &number, buffer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base::Revision;
    use proto::mvccpb::KeyValue;

    #[test]
    fn borrowed_pair_encoding_matches_the_generated_code() {
        for length in [0, 1, 110, 127, 128, 20_000] {
            for number in [0, 1, 128, u64::MAX] {
                let kv = KeyValue {
                    key: vec![1; length / 2].into(),
                    create_revision: signed(number / 2),
                    mod_revision: signed(number),
                    version: signed(number / 3),
                    value: vec![2; length].into(),
                    lease: number.cast_signed(),
                };
                let fields = Fields {
                    key: &kv.key,
                    create: Revision(number / 2),
                    modified: Revision(number),
                    version: number / 3,
                    lease: kv.lease,
                    value: &kv.value,
                    extension: b"not etcd's",
                };
                let mut bytes = Vec::new();
                put_list(&[fields; 2], &mut bytes);
                assert_eq!(list_bytes(&[fields; 2]), bytes.len());
                let expected = RangeResponse { kvs: vec![kv; 2], ..Default::default() };
                assert_eq!(bytes, expected.encode_to_vec());
            }
        }
    }
}
