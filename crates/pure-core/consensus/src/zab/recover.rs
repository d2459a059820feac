//! Recovers a Zab replica from its persistent state.

use super::Zab;
use super::state::{Core, Follower, Role, ZabState};
use crate::contract::{Setup, Stable};
use crate::replica::open::{OpenError, check_contiguous, check_voters, vote_body, vote_fields};
use base::codec::CodecError;
use base::{Ballot, Index, Lsn, NodeId};
use bytes::Bytes;

impl Zab {
    /// Opens the replica as a follower with no known leader, using the commit index recorded in the
    /// log. If an election was in progress, only its promise is recovered.
    pub(crate) fn open(setup: Setup, stable: Stable) -> Result<Self, OpenError> {
        check_voters(&setup)?;
        let (promised, accepted) = match stable.vote.clone() {
            Some(body) => read_vote(body).map_err(OpenError::Vote)?,
            None => (Ballot::ZERO, Ballot::ZERO),
        };
        // A replica that has lost its promises falls back to the epoch of its checkpoint.
        let promise_unwritten = setup.non_voting && stable.base.ballot.round > promised.round;
        let promised = if promise_unwritten { stable.base.ballot } else { promised };
        check_contiguous(&stable, promised.round)?;
        let state = ZabState {
            promised,
            accepted,
            accepted_by: Lsn::ZERO,
            durable_epoch: promised.round,
            seen: 0,
            pending_commit: Index::ZERO,
        };
        let core = Core::new(setup, stable, state, promise_unwritten);
        Ok(Self { core, role: Role::Follower(Follower::default()) })
    }

    /// Returns the ballot and the encoded promise with which to bootstrap a group. The initial
    /// state is treated as accepted in the first epoch, which has no leader.
    pub(crate) fn bootstrap() -> (Ballot, Bytes) {
        let ballot = Ballot::new(BOOTSTRAP_EPOCH, NodeId::ZERO);
        (ballot, vote_body(ballot, ballot))
    }

    /// Re-encodes a vote record with the same promised epoch (f.p) and no accepted epoch (f.a).
    pub(crate) fn without_log(vote: &Bytes) -> Result<Bytes, CodecError> {
        let (promised, _) = read_vote(vote.clone())?;
        Ok(vote_body(promised, Ballot::ZERO))
    }
}

/// The epoch in which a group is bootstrapped from existing data. Every real leader has a higher
/// epoch.
const BOOTSTRAP_EPOCH: u64 = 1;

/// Decodes a vote record into the promised epoch (f.p) and the accepted epoch (f.a).
pub fn read_vote(body: Bytes) -> Result<(Ballot, Ballot), CodecError> {
    let (promised, accepted): (Ballot, Ballot) = vote_fields(body)?;
    if accepted != promised && accepted.round >= promised.round {
        return Err(CodecError::Invalid { what: "accepted epoch", got: accepted.round });
    }
    Ok((promised, accepted))
}
