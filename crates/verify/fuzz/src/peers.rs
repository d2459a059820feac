//! Fuzzes the peer protocol: handshakes, frames, and the log entries and queries they carry.

use crate::input::{parts, with_crc};
use crate::shard::{self, KEYSPACE};
use any_model::{Command, Filter, Query, ServiceKind, State};
use base::codec::{Codec, Reader};
use bytes::Bytes;
use consensus::members::Members;
use metadata::state::Metadata;
use metadata::state::change::Change;
use node::peer::hello::Hello;
use node::peer::summary::reencode;

/// Decodes the input as a handshake without its checksum, a frame, or the body of a membership
/// entry.
pub(crate) fn frames(input: &[u8]) -> Option<()> {
    let bytes = Bytes::copy_from_slice(input);
    if let Ok(hello) = Hello::decode(&with_crc(input)) {
        assert_eq!(Hello::decode(&hello.encode()), Ok(hello));
    } else if let Some(frame) = reencode(&bytes) {
        assert_eq!(reencode(&frame), Some(frame));
    } else {
        let members = Members::decode(&bytes).ok()?;
        assert_eq!(Members::decode(&members.encode()), Ok(members));
    }
    Some(())
}

/// Applies the input to a state machine. The first byte selects the service, with unknown values
/// selecting the metadata state machine. Each part of the remaining input is one step.
pub(crate) fn entries(input: &[u8]) -> Option<()> {
    let (service, steps) = input.split_first()?;
    let steps = parts(steps).map(Bytes::copy_from_slice);
    let rejected = match ServiceKind::from_u8(*service) {
        Some(service) => {
            let mut state = State::new(service, KEYSPACE);
            let rejected = steps.filter(|bytes| step(&mut state, bytes).is_none()).count();
            shard::assert_valid(&state, KEYSPACE);
            rejected
        }
        None => {
            let mut metadata = Metadata::default();
            let rejected = steps.filter(|body| change(&mut metadata, body).is_none()).count();
            shard::assert_valid_metadata(&metadata);
            rejected
        }
    };
    (rejected == 0).then_some(())
}

/// Executes one step. A tag byte selects a command (`C`), a raw log entry (`E`), a query (`Q`) or a
/// watch filter (`W`).
fn step(state: &mut State, bytes: &Bytes) -> Option<()> {
    let mut reader = Reader::new(bytes.clone());
    match reader.u8().ok()? {
        b'C' => _ = shard::write(state, &Command::take(&mut reader).ok()?),
        b'E' => _ = shard::apply(state, &reader.rest()),
        b'Q' => _ = shard::read(state, &Query::take(&mut reader).ok()?),
        b'W' => {
            let filter = Filter::take(&mut reader).ok()?;
            shard::assert_round_trip(&filter);
            _ = state.changes(&filter, base::Revision(1), 100);
        }
        _ => return None,
    }
    Some(())
}

fn change(metadata: &mut Metadata, body: &Bytes) -> Option<()> {
    let (caller, change) = Change::decode_authorized(body).ok()?;
    assert_eq!(Change::decode(&change.encode_for(&caller)).as_ref(), Ok(&change));
    metadata.apply(metadata.applied().next(), Some(change));
    Some(())
}
