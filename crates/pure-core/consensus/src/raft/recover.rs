//! Recovers a Raft replica from its persistent state.

use super::Raft;
use super::state::{Core, Follower, Following, RaftState, Role};
use crate::contract::{Setup, Stable};
use crate::replica::open::{OpenError, check_contiguous, check_voters, vote_body, vote_fields};
use base::codec::CodecError;
use base::{Ballot, NodeId};
use bytes::Bytes;

impl Raft {
    /// Opens the replica as a follower with no known leader. Raft does not require the commit index
    /// to be persistent (figure 2), but using the one recorded in the log allows entries to be
    /// applied before a leader is elected.
    pub(crate) fn open(setup: Setup, stable: Stable) -> Result<Self, OpenError> {
        check_voters(&setup)?;
        let (term, vote) = match stable.vote.clone() {
            Some(body) => read_vote(body).map_err(OpenError::Vote)?,
            None => (0, None),
        };
        // A replica that has lost its promises falls back to the term of its checkpoint.
        let promise_unwritten = setup.non_voting && stable.base.ballot.round > term;
        let (term, vote) =
            if promise_unwritten { (stable.base.ballot.round, None) } else { (term, vote) };
        check_contiguous(&stable, term)?;
        let state = RaftState { term, vote, durable_term: term, led: None };
        let core = Core::new(setup, stable, state, promise_unwritten);
        let state = Following { held: core.log.commit(), ..Following::default() };
        Ok(Self { core, role: Role::Follower(Follower { state, ..Follower::default() }) })
    }

    /// Returns the ballot and the encoded promise with which to bootstrap a group. They represent
    /// the first term, which has no votes and no leader.
    pub(crate) fn bootstrap() -> (Ballot, Bytes) {
        (Ballot::new(BOOTSTRAP_TERM, NodeId::ZERO), vote_body(BOOTSTRAP_TERM, NodeId::ZERO))
    }
}

/// The term in which a group is bootstrapped from existing data. Every real leader has a higher
/// term.
const BOOTSTRAP_TERM: u64 = 1;

fn read_vote(body: Bytes) -> Result<(u64, Option<NodeId>), CodecError> {
    let (term, vote) = vote_fields(body)?;
    Ok((term, Some(vote).filter(|vote| *vote > NodeId::ZERO)))
}
