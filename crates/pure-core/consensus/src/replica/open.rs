//! Defines the startup checks and errors that all protocols share.

use crate::contract::{Setup, Stable};
use crate::entry::Place;
use alloc::vec::Vec;
use base::codec::{CodecError, Fixed, Format, Read, Reader, invalid};
use base::{Index, NodeId};
use bytes::Bytes;

/// Why a replica cannot start. Nothing was changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum OpenError {
    /// The voters are not ascending, or too many.
    #[error("the voters must be ascending and few")]
    Voters,
    /// The vote record cannot be read.
    #[error("the vote record is damaged: {0}")]
    Vote(CodecError),
    /// The entry at this index is inconsistent with the rest of the log.
    #[error("the log is damaged at {0}")]
    Entry(Index),
    /// A log or checkpoint exists, but the vote record is missing or from an earlier term. Promises were lost, so the
    /// replica could vote twice in a term.
    #[error("the vote record is older than the log")]
    Amnesia,
}

/// Checks the number and order of voters.
pub(crate) fn check_voters(setup: &Setup) -> Result<(), OpenError> {
    let members = &setup.members;
    let voters = members.voters();
    let named = voters.iter().all(|voter| *voter > NodeId::ZERO) && setup.me > NodeId::ZERO;
    if !named || !members.is_ordered() {
        return Err(OpenError::Voters);
    }
    Ok(())
}

/// Checks that entries are contiguous from the base, ballots and clocks never decrease, no round exceeds the promised
/// one, and a log that lacks its restore record is empty.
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

/// The version of the vote records that this code writes, and the only one it reads.
const VOTE_VERSION: u8 = 1;

/// Encodes a vote record. In each protocol it has two fields of fixed width.
pub(crate) fn vote_body<A, B>(first: A, second: B) -> Bytes
where
    Fixed: Format<A> + Format<B>,
{
    let mut body = Vec::from([VOTE_VERSION]);
    Fixed::put(&first, &mut body);
    Fixed::put(&second, &mut body);
    body.into()
}

/// The inverse of [`vote_body`].
pub(crate) fn vote_fields<A, B>(body: Bytes) -> Read<(A, B)>
where
    Fixed: Format<A> + Format<B>,
{
    let mut reader = Reader::new(body);
    let version = reader.u8()?;
    if version != VOTE_VERSION {
        return invalid("version of a vote record", version);
    }
    let fields = (Fixed::take(&mut reader)?, Fixed::take(&mut reader)?);
    reader.finish().map(|()| fields)
}
