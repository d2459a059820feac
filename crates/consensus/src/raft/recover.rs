//! Rebuilds a replica from its persistent state.

use super::Raft;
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
use base::{Ballot, Lsn, NodeId};
use bytes::Bytes;

impl Raft {
    /// Opens the replica as a follower without a leader. The commit index need not be persistent (Raft, figure 2),
    /// but the one recorded in the log is used immediately.
    pub fn open(setup: Setup, stable: Stable) -> Result<Self, OpenError> {
        check_voters(ProtocolKind::Raft, &setup)?;
        let (term, vote) = match stable.vote.clone() {
            Some(body) => read_vote(body).map_err(OpenError::Vote)?,
            None => (0, None),
        };
        // A replica that lost its promises adopts the ballot of its checkpoint.
        let promise_unwritten = setup.non_voting && stable.base.ballot.round > term;
        let (term, vote) =
            if promise_unwritten { (stable.base.ballot.round, None) } else { (term, vote) };
        check_entries(&stable, term)?;
        let Setup { me, members, timing, retention, seed, non_voting } = setup;
        let Stable { base, base_clock, stale, entries, chosen, durable, .. } = stable;
        let mut log = Log::recovered((base, base_clock), members, stale, entries);
        log.recover_commit(chosen);
        // Nodes with the same seed must not draw the same timeouts.
        let prng = Prng::new(seed ^ me.0.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let held = log.commit();
        let core = Core {
            me,
            non_voting,
            isolated: false,
            timing,
            prng,
            term,
            vote,
            promised: Lsn::ZERO,
            promise_unwritten,
            durable_term: term,
            led: None,
            backoff: ElectionBackoff::default(),
            durable,
            log,
            trim: Trim::new(retention, base.index),
            ctx: None,
        };
        let role = Role::Follower(Follower {
            leader: None,
            heard: None,
            deadline: None,
            pending_commit: Place::default(),
            held,
            reads: ReadRequests::default(),
        });
        Ok(Self::new(core, role))
    }

    /// The ballot and promise for bootstrapping a group: the first term, which has no votes and no leader.
    pub(crate) fn founding() -> (Ballot, Bytes) {
        (Ballot::new(FOUNDING_TERM, NodeId::ZERO), vote_body(FOUNDING_TERM, None).into())
    }
}

/// Every leader has a later term.
const FOUNDING_TERM: u64 = 1;

fn read_vote(body: Bytes) -> Result<(u64, Option<NodeId>), CodecError> {
    let mut reader = Reader::new(body);
    let version = reader.u8()?;
    if version != VOTE_VERSION {
        let got = u64::from(version);
        return Err(CodecError::Invalid { what: "version of a vote record", got });
    }
    let (term, vote) = (reader.u64()?, NodeId(reader.u64()?));
    reader.finish()?;
    Ok((term, Some(vote).filter(|vote| *vote > NodeId::ZERO)))
}

/// Checks that entries are contiguous from the base, ballots and clocks never decrease, no term exceeds the promised
/// one, and a stale log is empty.
fn check_entries(stable: &Stable, term: u64) -> Result<(), OpenError> {
    let (mut before, mut clock) = (stable.base, stable.base_clock);
    for entry in &stable.entries {
        let dense = entry.index == before.index.next() && stable.stale.is_none();
        if !dense || entry.ballot < before.ballot || entry.clock < clock {
            return Err(OpenError::Entry(entry.index));
        }
        (before, clock) = (Place { ballot: entry.ballot, index: entry.index }, entry.clock);
    }
    if before.ballot.round > term { Err(OpenError::Amnesia) } else { Ok(()) }
}
