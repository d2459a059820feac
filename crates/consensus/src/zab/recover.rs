//! Rebuilds a replica from its persistent state.

use super::Zab;
use super::state::{Core, Follower, Role, VOTE_VERSION, vote_body};
use crate::contract::{Setup, Stable};
use crate::election::backoff::ElectionBackoff;
use crate::entry::Place;
use crate::log::Log;
use crate::message::kind::ProtocolKind;
use crate::replica::open::{OpenError, check_voters};
use crate::replica::read_index::ReadRequests;
use crate::replica::trim::Trim;
use base::codec::{CodecError, Reader};
use base::prng::Prng;
use base::{Ballot, Index, Lsn, NodeId};
use bytes::Bytes;

impl Zab {
    /// Opens the replica as a follower without a leader, with the commit index recorded in the log. Of an election in
    /// progress, only the promise survives.
    pub fn open(setup: Setup, stable: Stable) -> Result<Self, OpenError> {
        check_voters(ProtocolKind::Zab, &setup)?;
        let (promised, accepted) = match stable.vote.clone() {
            Some(body) => read_vote(body).map_err(OpenError::Vote)?,
            None => (Ballot::ZERO, Ballot::ZERO),
        };
        // A replica that lost its promises adopts the ballot of its checkpoint.
        let promise_unwritten = setup.non_voting && stable.base.ballot.round > promised.round;
        let promised = if promise_unwritten { stable.base.ballot } else { promised };
        check_entries(&stable, promised)?;
        let Setup { me, members, timing, retention, seed, non_voting } = setup;
        let Stable { base, base_clock, stale, entries, chosen, durable, .. } = stable;
        let mut log = Log::recovered((base, base_clock), members, stale, entries);
        log.recover_commit(chosen);
        // Nodes with the same seed must not draw the same timeouts.
        let prng = Prng::new(seed ^ me.0.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let core = Core {
            me,
            non_voting,
            isolated: false,
            timing,
            prng,
            promised,
            accepted,
            promised_by: Lsn::ZERO,
            accepted_by: Lsn::ZERO,
            promise_unwritten,
            durable_epoch: promised.round,
            seen: 0,
            backoff: ElectionBackoff::default(),
            durable,
            log,
            trim: Trim::new(retention, base.index),
            pending_commit: Index::ZERO,
            ctx: None,
        };
        let role = Role::Follower(Follower {
            leader: None,
            heard: None,
            deadline: None,
            up_to_date: false,
            reads: ReadRequests::default(),
        });
        Ok(Self::new(core, role))
    }

    /// The ballot and promise for bootstrapping a group: the state is accepted in the first epoch, which has no
    /// leader.
    pub(crate) fn founding() -> (Ballot, Bytes) {
        let ballot = Ballot::new(FOUNDING_EPOCH, NodeId::ZERO);
        (ballot, vote_body(ballot, ballot).into())
    }

    /// f.p alone: no log was accepted.
    pub(crate) fn without_log(vote: &Bytes) -> Result<Bytes, CodecError> {
        let (promised, _) = read_vote(vote.clone())?;
        Ok(vote_body(promised, Ballot::ZERO).into())
    }
}

/// Every leader has a later epoch.
const FOUNDING_EPOCH: u64 = 1;

/// f.p and f.a, as a vote record holds them.
pub fn read_vote(body: Bytes) -> Result<(Ballot, Ballot), CodecError> {
    let mut reader = Reader::new(body);
    let version = reader.u8()?;
    if version != VOTE_VERSION {
        let got = u64::from(version);
        return Err(CodecError::Invalid { what: "version of a vote record", got });
    }
    let promised = Ballot::new(reader.u64()?, NodeId(reader.u64()?));
    let accepted = Ballot::new(reader.u64()?, NodeId(reader.u64()?));
    reader.finish()?;
    if accepted != promised && accepted.round >= promised.round {
        return Err(CodecError::Invalid { what: "accepted epoch", got: accepted.round });
    }
    Ok((promised, accepted))
}

/// Checks that entries are contiguous from the base, ballots and clocks never decrease, no epoch exceeds the promised
/// one, and a stale log is empty.
fn check_entries(stable: &Stable, promised: Ballot) -> Result<(), OpenError> {
    let (mut before, mut clock) = (stable.base, stable.base_clock);
    for entry in &stable.entries {
        let dense = entry.index == before.index.next() && stable.stale.is_none();
        if !dense || entry.ballot < before.ballot || entry.clock < clock {
            return Err(OpenError::Entry(entry.index));
        }
        (before, clock) = (Place { ballot: entry.ballot, index: entry.index }, entry.clock);
    }
    if before.ballot.round > promised.round { Err(OpenError::Amnesia) } else { Ok(()) }
}
