//! The body of a log entry. It is encoded once, at the node that took the request; log, peers and apply see the same
//! bytes.
//!
//! ```text
//! body      format u8 = 2 | envelope | service u8 | service 0: auth revision v | 253: step of a rebuild | 254: nothing | 255: refusal
//!           | otherwise: its command
//! refusal   node v | 1 and needed bytes v, or 2 for memory | effect on the alarm u8
//! ```

use super::rebuild::{RebuildAction, RebuildStep};
use crate::contract::{Command as _, DataModel};
use crate::quota::Refusal;
use crate::request::envelope::Envelope;
use alloc::boxed::Box;
use alloc::vec::Vec;
use base::codec::{Codec, Read, invalid};
use base::codec::{Reader, Writer};
use bytes::Bytes;

/// The format that is written. A reader refuses every other one.
const FORMAT: u8 = 2;

/// In place of a service: the entry is a fence.
const FENCE: u8 = 0;

/// In place of a service: the entry is a step of a rebuild, ends a shortage, or is a refusal.
const REBUILD: u8 = 253;
const CLEAR_ALARM: u8 = 254;
const REFUSAL: u8 = 255;

/// What an entry does.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Payload<C> {
    /// Follows a revocation of permissions: rejects all later requests that were authorized before this auth revision.
    Fence(u64),
    /// Takes the place of a command that did not fit, and raises the alarm.
    Refusal(Refusal),
    /// Clears that alarm, because the shard has free space again.
    ClearAlarm,
    /// A step of a rebuild of the keyspace.
    Rebuild(Box<RebuildStep>),
    /// A command of the data model.
    Command(C),
}

/// Encodes a command of the data model `M`.
pub fn encode<M: DataModel>(envelope: &Envelope, command: &M::Command) -> Bytes {
    let mut out = begin(envelope, M::SERVICE, command.size_hint());
    command.put(&mut out);
    out.into()
}

/// Encodes a fence, which a shard of any data model applies.
#[must_use]
pub fn encode_fence(envelope: &Envelope, auth_revision: u64) -> Bytes {
    let mut out = begin(envelope, FENCE, 0);
    out.put_varint(auth_revision);
    out.into()
}

/// Encodes the refusal of the command that has this envelope.
#[must_use]
pub fn encode_refusal(envelope: &Envelope, refusal: Refusal) -> Bytes {
    let mut out = begin(envelope, REFUSAL, 0);
    refusal.put(&mut out);
    out.into()
}

/// Encodes a step of a rebuild, which a shard of any data model applies.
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

fn begin(envelope: &Envelope, service: u8, size_hint: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(128 + size_hint);
    out.put_u8(FORMAT);
    envelope.put(&mut out);
    out.put_u8(service);
    out
}

/// The inverse of the functions that encode. Byte strings are slices of `body`: nothing is copied.
pub fn decode<M: DataModel>(body: Bytes) -> Read<(Envelope, Payload<M::Command>)> {
    let mut reader = Reader::new(body);
    let envelope = take_envelope(&mut reader)?;
    let payload = match reader.u8()? {
        FENCE => Payload::Fence(reader.varint()?),
        REBUILD => Payload::Rebuild(Codec::take(&mut reader)?),
        CLEAR_ALARM => Payload::ClearAlarm,
        REFUSAL => Payload::Refusal(Refusal::take(&mut reader)?),
        service if service == M::SERVICE => Payload::Command(M::Command::take(&mut reader)?),
        other => return invalid("service of a command", other),
    };
    reader.finish().map(|()| (envelope, payload))
}

/// The envelope of an entry of any data model. The rest is not looked at.
pub fn envelope(body: &Bytes) -> Read<Envelope> {
    take_envelope(&mut Reader::new(body.clone()))
}

/// Whether this entry, of any data model, says that a new shard has all its items.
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
