//! Finds a request's first key and whether it is a write, without fully decoding it. The field
//! numbers are from `proto/etcd/kv.proto`.

use prost::encoding::decode_varint;

/// The maximum nesting depth of transactions to inspect.
const DEPTH_MAX: u32 = 32;

/// Whether a key-value call reads or writes, and the key by which it is routed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Access<'a> {
    Read { key: &'a [u8], serializable: bool },
    Write { key: &'a [u8] },
}

enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// Inspects a `RangeRequest`. Like the functions below, returns `None` if the message is malformed.
pub(crate) fn range(message: &[u8]) -> Option<Access<'_>> {
    let mut key = &[][..];
    let mut serializable = false;
    each_field(message, |number, value| {
        match (number, value) {
            (1, Value::Bytes(bytes)) => key = bytes,
            (7, Value::Number(flag)) => serializable = flag != 0,
            _ => {}
        }
        Some(())
    })?;
    Some(Access::Read { key, serializable })
}

/// Inspects a `PutRequest` or `DeleteRangeRequest`.
pub(crate) fn write(message: &[u8]) -> Option<Access<'_>> {
    Some(Access::Write { key: field(message, 1)? })
}

/// Inspects a `TxnRequest`. A transaction is serializable if all of its operations are.
pub(crate) fn txn(message: &[u8]) -> Option<Access<'_>> {
    nested_txn(message, 0)
}

/// Returns the bytes of field number `wanted`, or an empty slice if the field is absent.
pub(crate) fn field(message: &[u8], wanted: u64) -> Option<&[u8]> {
    let mut found = &[][..];
    each_field(message, |number, value| {
        if number == wanted
            && let Value::Bytes(bytes) = value
        {
            found = bytes;
        }
        Some(())
    })?;
    Some(found)
}

fn nested_txn(message: &[u8], depth: u32) -> Option<Access<'_>> {
    let mut compared = &[][..];
    let mut access = None;
    each_field(message, |number, value| match (number, value) {
        (1, Value::Bytes(compare)) => field(compare, 3).map(|key| compared = key),
        (2 | 3, Value::Bytes(operation)) => each_field(operation, |kind, value| {
            let next = match (kind, value) {
                (1, Value::Bytes(request)) => range(request)?,
                (2 | 3, Value::Bytes(request)) => write(request)?,
                (4, Value::Bytes(request)) if depth < DEPTH_MAX => nested_txn(request, depth + 1)?,
                _ => return None,
            };
            access = Some(access.map_or(next, |earlier| combine(earlier, next)));
            Some(())
        }),
        _ => Some(()),
    })?;
    Some(access.unwrap_or(Access::Read { key: compared, serializable: false }))
}

const fn combine<'a>(earlier: Access<'a>, next: Access<'a>) -> Access<'a> {
    match (earlier, next) {
        (Access::Read { key, serializable: one }, Access::Read { serializable: other, .. }) => {
            Access::Read { key, serializable: one && other }
        }
        (Access::Read { .. }, write) | (write, _) => write,
    }
}

fn each_field<'a>(
    mut message: &'a [u8],
    mut visit: impl FnMut(u64, Value<'a>) -> Option<()>,
) -> Option<()> {
    while !message.is_empty() {
        let tag = decode_varint(&mut message).ok()?;
        let length = match tag & 7 {
            0 => {
                visit(tag >> 3, Value::Number(decode_varint(&mut message).ok()?))?;
                continue;
            }
            1 => 8,
            2 => usize::try_from(decode_varint(&mut message).ok()?).ok()?,
            5 => 4,
            _ => return None,
        };
        visit(tag >> 3, Value::Bytes(message.split_off(..length)?))?;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;
    use proto::etcdserverpb::request_op::Request as Op;
    use proto::etcdserverpb::{
        Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
    };

    fn read(key: &'static str, serializable: bool) -> Op {
        Op::RequestRange(RangeRequest { key: key.into(), serializable, ..Default::default() })
    }

    fn otherwise(ops: Vec<Op>) -> TxnRequest {
        let failure = ops.into_iter().map(|op| RequestOp { request: Some(op) }).collect();
        let compare = vec![Compare { key: "c".into(), ..Default::default() }];
        TxnRequest { compare, success: Vec::new(), failure }
    }

    #[test]
    fn a_transaction_writes_if_any_nested_operation_does() {
        let put = Op::RequestPut(PutRequest { key: "p".into(), lease: -1, ..Default::default() });
        let delete = DeleteRangeRequest { key: "d".into(), ..Default::default() };
        let nested = Op::RequestTxn(otherwise(vec![Op::RequestDeleteRange(delete)]));
        for (ops, access) in [
            (vec![], Access::Read { key: b"c", serializable: false }),
            (vec![read("a", true)], Access::Read { key: b"a", serializable: true }),
            (
                vec![read("a", true), read("b", false)],
                Access::Read { key: b"a", serializable: false },
            ),
            (vec![put, read("a", true)], Access::Write { key: b"p" }),
            (vec![read("a", true), nested], Access::Write { key: b"d" }),
        ] {
            assert_eq!(txn(&otherwise(ops).encode_to_vec()), Some(access));
        }
    }

    #[test]
    fn truncated_or_too_deeply_nested_txn_is_not_classified_as_a_read() {
        let whole = otherwise(vec![read("a", true)]).encode_to_vec();
        assert_eq!(txn(&whole[..whole.len() - 1]), None);
        let deep = (0..40).fold(otherwise(vec![]), |it, _| otherwise(vec![Op::RequestTxn(it)]));
        assert_eq!(txn(&deep.encode_to_vec()), None);
    }
}
