//! Counts the list entries in a request before decoding it. An entry that takes two bytes on the
//! wire can take over a hundred in memory, so the message size alone does not bound the cost of
//! decoding.

use super::frame::internal;
use crate::bounds::{LIST_ENTRIES_MAX, TXN_ENTRIES_MAX};
use api::etcd::error::{Code, Status};
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

/// Maximum nesting depth. The protobuf decoder has the same limit.
const DEPTH_MAX: u32 = 100;

/// Describes where a message type contains lists. The numbers are protobuf field numbers.
#[derive(Clone, Copy)]
enum Layout {
    Txn,
    Operation,
    Watch,
    Strings(u32),
    Numbers(u32),
    Rebuild,
}

/// Counts the comparisons and operations in an encoded `TxnRequest`, including nested ones. Fails
/// if there are too many.
pub(crate) fn of_txn(message: &[u8]) -> Result<usize, Status> {
    let entries = count(message, Layout::Txn, DEPTH_MAX).ok_or_else(malformed)?;
    if entries > TXN_ENTRIES_MAX { Err(Status::TOO_MANY_OPS) } else { Ok(entries) }
}

/// Rejects a request whose lists are too long. Transactions are checked by [`of_txn`] instead.
pub(crate) fn check(path: &str, message: &[u8]) -> Result<(), Status> {
    let layout = match path {
        "/etcdserverpb.Watch/Watch" => Layout::Watch,
        "/etcdserverpb.Cluster/MemberAdd" => Layout::Strings(1),
        "/etcdserverpb.Cluster/MemberUpdate" => Layout::Strings(2),
        "/trimaranpb.Keyspaces/Place" => Layout::Numbers(2),
        "/trimaranpb.Keyspaces/BeginRebuild" | "/trimaranpb.Keyspaces/CheckRebuild" => {
            Layout::Rebuild
        }
        _ => return Ok(()),
    };
    if count(message, layout, DEPTH_MAX).ok_or_else(malformed)? <= LIST_ENTRIES_MAX {
        return Ok(());
    }
    let why = format!("etcdserver: a list in the request has more than {LIST_ENTRIES_MAX} entries");
    Err(Status::new(Code::InvalidArgument, why))
}

/// Counts the list entries in a message, or returns `None` if it is malformed. A malformed message
/// must not reach the decoder, which reads a whole field before it notices that the field overruns
/// the enclosing message.
fn count(mut message: &[u8], layout: Layout, depth: u32) -> Option<usize> {
    let depth = depth.checked_sub(1)?;
    let mut entries = 0;
    while !message.is_empty() {
        let (number, wire_type) = decode_key(&mut message).ok()?;
        if wire_type != WireType::LengthDelimited {
            skip_field(wire_type, number, &mut message, DecodeContext::default()).ok()?;
            entries += usize::from(matches!(layout, Layout::Numbers(list) if list == number));
            continue;
        }
        let length = usize::try_from(decode_varint(&mut message).ok()?).ok()?;
        let field = message.split_off(..length)?;
        entries += match (layout, number) {
            (Layout::Txn, 1) => 1,
            (Layout::Txn, 2 | 3) => 1 + count(field, Layout::Operation, depth)?,
            (Layout::Operation, 4) => count(field, Layout::Txn, depth)?,
            (Layout::Watch, 1) => count(field, Layout::Numbers(5), depth)?,
            (Layout::Rebuild, 2) => {
                count(field, Layout::Strings(6), depth)? + count(field, Layout::Numbers(7), depth)?
            }
            (Layout::Strings(list), _) if list == number => 1,
            // In a packed list, each varint ends with a byte below 128.
            (Layout::Numbers(list), _) if list == number => {
                field.iter().filter(|byte| **byte < 0x80).count()
            }
            _ => 0,
        };
    }
    Some(entries)
}

fn malformed() -> Status {
    internal("grpc: error unmarshalling request: malformed message".into())
}
