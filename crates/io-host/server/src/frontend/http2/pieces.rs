//! Encodes a response one pair at a time, so that a response as large as a keyspace is never
//! encoded in memory all at once.
//!
//! Protobuf allows fields in any order, so each message is written without its list, followed by
//! the list entries.

use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{DeleteRangeResponse, RangeResponse, ResponseOp, TxnResponse};
use proto::mvccpb::KeyValue;
use std::iter::once;
use std::mem::take;

/// The consecutive pieces of a message. Their sizes add up to the message's `encoded_len`.
pub(super) type Pieces = Box<dyn Iterator<Item = Piece> + Send>;

pub(super) enum Piece {
    Encoded(Vec<u8>),
    /// A key-value pair, encoded as field `number`.
    Pair {
        number: u32,
        kv: KeyValue,
    },
}

impl Piece {
    pub(super) fn append_to(self, buffer: &mut Vec<u8>) {
        match self {
            Self::Encoded(bytes) => buffer.extend(bytes),
            Self::Pair { number, kv } => prost::encoding::message::encode(number, &kv, buffer),
        }
    }
}

pub(super) fn of_range(mut message: RangeResponse) -> Pieces {
    let kvs = take(&mut message.kvs);
    with_pairs(&message, 2, kvs)
}

pub(super) fn of_deletion(mut message: DeleteRangeResponse) -> Pieces {
    let kvs = take(&mut message.prev_kvs);
    with_pairs(&message, 3, kvs)
}

pub(super) fn of_txn(mut message: TxnResponse) -> Pieces {
    let operations = take(&mut message.responses).into_iter();
    let operations = operations.flat_map(|it| field(3, it, of_operation));
    Box::new(whole(&message).chain(operations))
}

pub(super) fn whole(message: &impl Message) -> Pieces {
    Box::new(once(Piece::Encoded(message.encode_to_vec())))
}

fn of_operation(operation: ResponseOp) -> Pieces {
    match operation.response {
        Some(Response::ResponseRange(range)) => field(1, range, of_range),
        Some(Response::ResponseDeleteRange(deletion)) => field(3, deletion, of_deletion),
        Some(Response::ResponseTxn(txn)) => field(4, txn, of_txn),
        Some(Response::ResponsePut(_)) | None => whole(&operation),
    }
}

fn with_pairs(rest: &impl Message, number: u32, kvs: Vec<KeyValue>) -> Pieces {
    Box::new(whole(rest).chain(kvs.into_iter().map(move |kv| Piece::Pair { number, kv })))
}

/// Returns the pieces of a nested message, encoded as field `number`.
fn field<M: Message>(number: u32, message: M, pieces: fn(M) -> Pieces) -> Pieces {
    let mut prefix = Vec::new();
    put_prefix(number, message.encoded_len(), &mut prefix);
    Box::new(once(Piece::Encoded(prefix)).chain(pieces(message)))
}

/// Writes the key and length of field `number`, whose content is `bytes` bytes long.
pub(super) fn put_prefix(number: u32, bytes: usize, buffer: &mut Vec<u8>) {
    encode_key(number, WireType::LengthDelimited, buffer);
    encode_varint(bytes as u64, buffer);
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::etcdserverpb::PutResponse;

    #[test]
    fn txn_response_is_encoded_in_small_pieces_that_decode_to_it() {
        let kv = KeyValue { key: "k".into(), value: vec![7; 300].into(), ..Default::default() };
        let kvs = vec![kv.clone(), KeyValue::default(), kv.clone()];
        let range = RangeResponse { kvs: kvs.clone(), more: true, count: 9, ..Default::default() };
        let deletion = DeleteRangeResponse { prev_kvs: kvs, deleted: 3, ..Default::default() };
        let txn = |all: Vec<Response>| TxnResponse {
            responses: all.into_iter().map(|it| ResponseOp { response: Some(it) }).collect(),
            succeeded: true,
            ..Default::default()
        };
        let inner = txn(vec![
            Response::ResponseRange(range),
            Response::ResponseRange(RangeResponse::default()),
            Response::ResponseDeleteRange(deletion),
            Response::ResponsePut(PutResponse { prev_kv: Some(kv), ..Default::default() }),
        ]);
        let message = txn(vec![Response::ResponseTxn(inner.clone()), Response::ResponseTxn(inner)]);
        let encoded = |piece: Piece| {
            let mut bytes = Vec::new();
            piece.append_to(&mut bytes);
            bytes
        };
        let pieces: Vec<_> = of_txn(message.clone()).map(encoded).collect();
        assert!(pieces.iter().all(|piece| piece.len() < 400));
        assert_eq!(pieces.concat().len(), message.encoded_len());
        assert_eq!(TxnResponse::decode(&pieces.concat()[..]).unwrap(), message);
    }
}
