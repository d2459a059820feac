//! Encodes and decodes the body of a log entry. The node that receives a request encodes it once,
//! and the same bytes are then written to the log, replicated and applied.
//!
//! ```text
//! body       format u8 = 2 | envelope | service u8 | payload
//! payload    service 0: auth revision v | 252: index v | 253: rebuild step | 254: nothing
//!            | 255: rejection | otherwise: the data model's command
//! rejection  node v | 1 and needed bytes v, or 2 for memory | alarm effect u8
//! ```

use super::rebuild::{RebuildAction, RebuildStep};
use crate::contract::{Command as _, DataModel};
use crate::quota::Rejection;
use crate::request::envelope::Envelope;
use alloc::boxed::Box;
use alloc::vec::Vec;
use base::Index;
use base::codec::{Codec, Read, invalid};
use base::codec::{Reader, Writer};
use bytes::Bytes;

/// The current format version. Readers reject all other versions.
const FORMAT: u8 = 2;

/// The reserved service number for fence entries.
const FENCE: u8 = 0;

/// The reserved service numbers for evicted clients, rebuild steps, cleared alarms and rejected
/// writes.
const EVICT_CLIENTS: u8 = 252;
const REBUILD: u8 = 253;
const CLEAR_ALARM: u8 = 254;
const REJECTION: u8 = 255;

/// The payload of a log entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Payload<C> {
    /// Rejects all later requests that were authorized before the given auth revision. Proposed
    /// after permissions are revoked.
    Fence(u64),
    /// Replaces a command that did not fit, and raises the space alarm.
    Rejection(Rejection),
    /// Clears the space alarm once the shard has free space again.
    ClearAlarm,
    /// Evicts the clients whose last idempotent write is at or before the given index from the
    /// deduplication table.
    EvictClients(Index),
    /// A step in a keyspace rebuild.
    Rebuild(Box<RebuildStep>),
    /// A data model command.
    Command(C),
}

/// Encodes a command for the data model `M`.
pub fn encode<M: DataModel>(envelope: &Envelope, command: &M::Command) -> Bytes {
    let mut out = begin(envelope, M::SERVICE, command.size_hint());
    command.put(&mut out);
    out.into()
}

/// Encodes a fence. The encoding is the same for all data models.
#[must_use]
pub fn encode_fence(envelope: &Envelope, auth_revision: u64) -> Bytes {
    let mut out = begin(envelope, FENCE, 0);
    out.put_varint(auth_revision);
    out.into()
}

/// Encodes the rejection of the command with the given envelope.
#[must_use]
pub fn encode_rejection(envelope: &Envelope, rejection: Rejection) -> Bytes {
    let mut out = begin(envelope, REJECTION, 0);
    rejection.put(&mut out);
    out.into()
}

/// Encodes a rebuild step. The encoding is the same for all data models.
#[must_use]
pub fn encode_rebuild(envelope: &Envelope, step: &RebuildStep) -> Bytes {
    let mut out = begin(envelope, REBUILD, 0);
    step.put(&mut out);
    out.into()
}

/// Encodes [`Payload::ClearAlarm`].
pub(super) fn encode_clear_alarm(envelope: &Envelope) -> Bytes {
    begin(envelope, CLEAR_ALARM, 0).into()
}

/// Encodes [`Payload::EvictClients`].
#[must_use]
pub fn encode_evict_clients(envelope: &Envelope, upto: Index) -> Bytes {
    let mut out = begin(envelope, EVICT_CLIENTS, 0);
    out.put_varint(upto.0);
    out.into()
}

fn begin(envelope: &Envelope, service: u8, size_hint: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(128 + size_hint);
    out.put_u8(FORMAT);
    envelope.put(&mut out);
    out.put_u8(service);
    out
}

/// Decodes an entry body without copying. Byte strings in the result are slices of `body`.
pub fn decode<M: DataModel>(body: Bytes) -> Read<(Envelope, Payload<M::Command>)> {
    let mut reader = Reader::new(body);
    let envelope = take_envelope(&mut reader)?;
    let payload = match reader.u8()? {
        FENCE => Payload::Fence(reader.varint()?),
        REBUILD => Payload::Rebuild(Codec::take(&mut reader)?),
        CLEAR_ALARM => Payload::ClearAlarm,
        EVICT_CLIENTS => Payload::EvictClients(Index(reader.varint()?)),
        REJECTION => Payload::Rejection(Rejection::take(&mut reader)?),
        service if service == M::SERVICE => Payload::Command(M::Command::take(&mut reader)?),
        other => return invalid("command service", other),
    };
    reader.finish().map(|()| (envelope, payload))
}

/// Decodes only the envelope of an entry. This works for any data model.
pub fn envelope(body: &Bytes) -> Read<Envelope> {
    take_envelope(&mut Reader::new(body.clone()))
}

/// Returns true if the entry marks a new shard as completely filled. This works for any data model.
#[must_use]
pub fn is_conclusion(body: &Bytes) -> bool {
    let reader = &mut Reader::new(body.clone());
    take_envelope(reader).is_ok()
        && reader.u8() == Ok(REBUILD)
        && RebuildStep::take(reader).is_ok_and(|it| matches!(it.action, RebuildAction::Conclude(_)))
}

fn take_envelope(reader: &mut Reader) -> Read<Envelope> {
    match reader.u8()? {
        FORMAT => Envelope::take(reader),
        other => invalid("command format", other),
    }
}
