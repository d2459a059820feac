//! Defines the tag and field layout of each message type. See docs/internals/formats.md.
//!
//! Messages are length-prefixed, so the last field does not need its own length. This also lets
//! later releases append fields, which older releases skip.

use super::message::{Acknowledged, CallId, NotProposed, Offer, PartId, PeerMessage};
use crate::event::{Class, ReplacementObstacle};
use crate::peer::heartbeat::GroupState;
use crate::peer::round_trip::Stamp;
use alloc::vec::Vec;
use base::codec::{
    Codec, Fixed, Flag, Format, Read, Reader, Rest, UntilEnd, Usual, Writer, ZeroAsNone,
};
use base::limits::ENTRY_BYTES_MAX;
use base::{GroupId, Time, record, variants};
use consensus::entry::Place;
use consensus::message::ProtocolMessage;
use consensus::repair::LogReport;
use core::time::Duration;
use metadata::codec::{MemberAddresses, Urls};
use placement::sizing::{CopySize, Headroom, LogSpace, REJECTED_MAX};

/// One microsecond, in nanoseconds.
const MICROSECOND: u64 = 1000;

variants!(PeerMessage {
    1 => ProtocolMessage(message: InFrame),
    2 => Forward { call_id, ballot: Fixed, body: Rest<ENTRY_BYTES_MAX> },
    3 => Forwarded { call_id, place: (Fixed, Fixed) },
    4 => MaybeProposed { call_id },
    5 => LeaderQuery { call_id, auth_revision, query },
    6 => LeaderResponse { call_id, status },
    8 => Offer(offer),
    9 => ChunkRequest { id },
    10 => Part { id, plain: Rest },
    11 => Gone { id },
    12 => IncarnationQuery,
    13 => IncarnationResponse { requested: Fixed, known: ZeroAsNone<Fixed> },
    14 => NotProposed { call_id, why },
    15 => Heartbeat { node, groups: UntilEnd<GroupState> },
    16 => PositionQuery { ctx: Fixed },
    17 => PositionResponse(report: InFrame),
    18 => MemberAddress { node: Fixed, urls: Urls },
    19 => RemovalNotice { nonce: Nonce },
    20 => RemoteRequest { call_id, process: Fixed, body: Rest },
    21 => RemoteResponse { call_id, body: Rest },
    22 => VerifyRemoval { nonce: Fixed },
    23 => Lost { class },
    24 => Stamp(stamp),
    25 => Acknowledged(acknowledged),
    26 => Timeline(timeline),
    27 => RolledBack { ballot: Fixed },
    28 => QuiescenceQuery { call_id, groups: UntilEnd<(Usual, (Fixed, Usual))> },
    29 => QuiescenceResponse { call_id, groups: UntilEnd },
    32 => ResponsePart { call_id, part, is_last: Flag, body: Rest },
    33 => ResponsePartRequest { call_id, part },
    40 => LeadersQuery { groups: UntilEnd },
    41 => LeadersResponse { reports: UntilEnd },
    42 => LivenessQuery { nodes: UntilEnd<Fixed> },
    43 => LivenessResponse { nodes: UntilEnd<Fixed> },
    44 => ReplacementRequest,
    45 => ReplacementRejected(obstacle),
    46 => Successor { node: Fixed, members: MemberAddresses },
    47 => ValueRequest { stuck_at, name: Rest },
    48 => ValueResponse { name, value: Rest },
    49 => Progress(progress),
    50 => Headroom(headroom: InFrame),
    51 => Passive { is_passive: Flag },
    52 => KeyspaceMemory { keyspaces: UntilEnd },
});

variants!(NotProposed {
    1 => NotLeader,
    2 => Busy,
    3 => NoSpace,
    4 => NotUnderstood,
    5 => AtRisk,
    6 => LearnerBehind,
});
variants!(ReplacementObstacle { 1 => DuplicateProcess, 3 => Shard(group) });
record!(CallId { process: Fixed, number: Fixed });
record!(PartId { response: Fixed, number });
record!(Offer { id, index: Fixed, bytes: Fixed, memory: UnlessZero });
record!(Acknowledged { ballot: Fixed, place: InFrame, is_repairable: Flag, incarnation: Fixed });

/// The wire format for types that are defined in other crates.
struct InFrame;

record!(Place as InFrame { ballot: Fixed, index: Fixed });
record!(LogReport as InFrame { ctx: Fixed, term: Fixed, non_voting: Flag, leads: Flag, last: Fixed });

impl Format<ProtocolMessage> for InFrame {
    fn put(message: &ProtocolMessage, out: &mut Vec<u8>) {
        message.encode(out);
    }

    fn take(reader: &mut Reader) -> Read<ProtocolMessage> {
        ProtocolMessage::decode(reader.rest())
    }
}

impl Format<Headroom> for InFrame {
    fn put(headroom: &Headroom, out: &mut Vec<u8>) {
        out.put_varint(headroom.spare.disk);
        out.put_varint(headroom.spare.memory);
        out.put_u8(match headroom.log {
            LogSpace::Internal => 0,
            LogSpace::Compactions => 1,
            LogSpace::BulkDeletions => 2,
            LogSpace::Deletions | LogSpace::Writes => 3,
        });
        UntilEnd::<Usual>::put(&headroom.rejected, out);
    }

    fn take(reader: &mut Reader) -> Read<Headroom> {
        let spare = CopySize { disk: reader.varint()?, memory: reader.varint()? };
        let log = match reader.u8()? {
            0 => LogSpace::Internal,
            1 => LogSpace::Compactions,
            2 => LogSpace::BulkDeletions,
            _ => LogSpace::Deletions,
        };
        let mut rejected: Vec<GroupId> = UntilEnd::<Usual>::take(reader)?;
        rejected.truncate(REJECTED_MAX);
        Ok(Headroom { spare, log, rejected })
    }
}

/// A trailing integer that is omitted when it is zero.
struct UnlessZero;

impl Format<u64> for UnlessZero {
    fn put(number: &u64, out: &mut Vec<u8>) {
        if *number > 0 {
            out.put_varint(*number);
        }
    }

    fn take(reader: &mut Reader) -> Read<u64> {
        if reader.left() == 0 { Ok(0) } else { reader.varint() }
    }
}

/// The nonce of a removal notice. Older versions omit it, in which case it decodes as 0.
struct Nonce;

impl Format<u64> for Nonce {
    fn put(nonce: &u64, out: &mut Vec<u8>) {
        out.put_u64(*nonce);
    }

    fn take(reader: &mut Reader) -> Read<u64> {
        if reader.left() == 0 { Ok(0) } else { reader.u64() }
    }
}

impl Codec for Stamp {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u64(self.process);
        out.put_varint(self.sent.0 / MICROSECOND);
        if let Some((sent, held)) = self.echo {
            out.put_varint(sent.0 / MICROSECOND);
            out.put_varint(u64::try_from(held.as_micros()).unwrap_or(u64::MAX));
        }
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let time = |micros: u64| Time(micros.saturating_mul(MICROSECOND));
        let mut stamp = Self { process: reader.u64()?, sent: time(reader.varint()?), echo: None };
        if reader.left() > 0 {
            stamp.echo = Some((time(reader.varint()?), Duration::from_micros(reader.varint()?)));
        }
        Ok(stamp)
    }
}

/// An unknown class from a later release decodes as `Urgent`.
impl Codec for Class {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_u8(*self as u8);
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        Ok(Self::ALL.get(usize::from(reader.u8()?)).copied().unwrap_or(Self::Urgent))
    }
}
