//! Startup checks, startup errors and the vote record encoding, which are common to all protocols.

use crate::contract::{Setup, Stable};
use crate::entry::Place;
use alloc::vec::Vec;
use base::codec::{CodecError, Fixed, Format, Read, Reader, invalid};
use base::{Index, NodeId};
use bytes::Bytes;

/// The reason why a replica could not be opened. A failed attempt does not modify anything.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum OpenError {
    /// There are too many voters, or their IDs are zero or not in ascending order.
    #[error(
        "the voter list is invalid: it is too long, is not sorted by ID, or contains an invalid \
         ID"
    )]
    Voters,
    /// The vote record could not be decoded.
    #[error("the vote record is damaged: {0}")]
    Vote(CodecError),
    /// The entry at this index is inconsistent with the rest of the log.
    #[error("the log is damaged at {0}")]
    Entry(Index),
    /// A log or checkpoint exists, but the vote record is missing or has an earlier term. The
    /// replica has lost promises, so it could vote twice in the same term.
    #[error("the vote record is missing or older than the log")]
    Amnesia,
}

/// Checks that the voter IDs are valid, sorted and within the size limit.
pub(crate) fn check_voters(setup: &Setup) -> Result<(), OpenError> {
    let members = &setup.members;
    let voters = members.voters();
    let named = voters.iter().all(|voter| *voter > NodeId::ZERO) && setup.me > NodeId::ZERO;
    if !named || !members.is_ordered() {
        return Err(OpenError::Voters);
    }
    Ok(())
}

/// Validates a recovered Raft or Zab log. The entries must be contiguous from the base, their
/// ballots and log times must not decrease, and no entry may have a round above the promised
/// `round`. If the restore record is unwritten, the log must be empty.
pub(crate) fn check_contiguous(stable: &Stable, round: u64) -> Result<(), OpenError> {
    let mut before = stable.base;
    let mut log_time = stable.base_log_time;
    for entry in &stable.entries {
        let dense = entry.index == before.index.next() && !stable.restore_unwritten;
        if !dense || entry.ballot < before.ballot || entry.log_time < log_time {
            return Err(OpenError::Entry(entry.index));
        }
        before = Place { ballot: entry.ballot, index: entry.index };
        log_time = entry.log_time;
    }
    if before.ballot.round > round { Err(OpenError::Amnesia) } else { Ok(()) }
}

/// The current version of the vote record. No other version can be decoded.
const VOTE_VERSION: u8 = 1;

/// Encodes a vote record, which has two fixed-width fields in every protocol.
pub(crate) fn vote_body<A, B>(first: A, second: B) -> Bytes
where
    Fixed: Format<A> + Format<B>,
{
    let mut body = Vec::from([VOTE_VERSION]);
    Fixed::put(&first, &mut body);
    Fixed::put(&second, &mut body);
    body.into()
}

/// Decodes a vote record that was encoded by [`vote_body`].
pub(crate) fn vote_fields<A, B>(body: Bytes) -> Read<(A, B)>
where
    Fixed: Format<A> + Format<B>,
{
    let mut reader = Reader::new(body);
    let version = reader.u8()?;
    if version != VOTE_VERSION {
        return invalid("vote record version", version);
    }
    let fields = (Fixed::take(&mut reader)?, Fixed::take(&mut reader)?);
    reader.finish().map(|()| fields)
}
