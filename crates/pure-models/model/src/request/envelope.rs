//! The envelope, which is the part of a log entry that all data models have in common
//! (docs/internals/formats.md).
//!
//! ```text
//! envelope  keyspace v | caller b | auth revision v | wall ms v | flags u8
//!           | flag 1: client v, sequence v, user since v | flag 2: session keys u64
//! ```

use alloc::vec::Vec;
use base::KeyspaceId;
use base::checksum::hash64;
use base::codec::{Codec, Read, read_flags};
use base::codec::{Reader, Writer};
use base::record;
use bytes::Bytes;

const SEQUENCE: u8 = 1;
const SESSION_KEYS: u8 = 2;

/// Identifies the sender of a command, and the conditions under which the command may take effect.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Envelope {
    /// The target keyspace.
    pub keyspace: KeyspaceId,
    /// The caller's user name, or empty for an anonymous caller.
    pub caller: Bytes,
    /// The auth revision at which the caller was authorized, or [`Envelope::OF_NODE`] for a node's
    /// own commands.
    pub auth_revision: u64,
    /// The caller's wall clock time in milliseconds since the Unix epoch. Informational only.
    pub wall_ms: u64,
    /// The client ID and sequence number of an idempotent write. Retries with the same pair take
    /// effect only once.
    pub sequence: Option<(u64, u64)>,
    /// The auth revision at which the user was created or last had a password set, or 0 if the user
    /// does not exist. Only used with `sequence`, to distinguish the caller from an earlier user
    /// with the same name.
    pub user_since: u64,
    /// For a command that ends a session, the fingerprint of the session's keys at the time the
    /// caller was authorized.
    pub session_keys: Option<u64>,
}

/// Uniquely identifies an idempotent write within a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WriteNumber {
    /// The client that sent the write.
    pub client: ClientId,
    /// The client's sequence number, starting at 1.
    pub sequence: u64,
}

record!(ClientId { user, id });
record!(WriteNumber { client, sequence });

impl Envelope {
    /// The `auth_revision` of commands that a node proposes on its own behalf.
    pub const OF_NODE: u64 = u64::MAX;

    /// Returns the client ID and sequence number, if this is an idempotent write.
    #[must_use]
    pub fn number(&self) -> Option<WriteNumber> {
        let (id, sequence) = self.sequence?;
        let is_user = base::mutant!(SequenceNumbersShared, !self.caller.is_empty(), false);
        let user = if is_user { hash64(&self.caller).max(1) } else { 0 };
        Some(WriteNumber { client: ClientId { user, id }, sequence })
    }
}

impl Codec for Envelope {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_varint(self.keyspace.0);
        out.put_bytes(&self.caller);
        out.put_varint(self.auth_revision);
        out.put_varint(self.wall_ms);
        out.put_u8(
            self.sequence.map_or(0, |_| SEQUENCE) | self.session_keys.map_or(0, |_| SESSION_KEYS),
        );
        if let Some((client, sequence)) = self.sequence {
            [client, sequence, self.user_since].into_iter().for_each(|it| out.put_varint(it));
        }
        self.session_keys.into_iter().for_each(|keys| out.put_u64(keys));
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let keyspace = KeyspaceId(reader.varint()?);
        let caller = reader.bytes()?;
        let auth_revision = reader.varint()?;
        let wall_ms = reader.varint()?;
        let flags = read_flags(reader, SEQUENCE | SESSION_KEYS, "envelope flags")?;
        let (sequence, user_since) = match flags & SEQUENCE {
            0 => (None, 0),
            _ => (Some((reader.varint()?, reader.varint()?)), reader.varint()?),
        };
        let session_keys = (flags & SESSION_KEYS != 0).then(|| reader.u64()).transpose()?;
        Ok(Self { keyspace, caller, auth_revision, wall_ms, sequence, user_since, session_keys })
    }
}

/// Identifies a client that sends idempotent writes. Client IDs are scoped to a user.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct ClientId {
    /// A hash of the user name, or 0 for anonymous callers. Only `root` can choose user names, so
    /// other users cannot force a collision.
    pub user: u64,
    /// The ID chosen by the client.
    pub id: u64,
}
