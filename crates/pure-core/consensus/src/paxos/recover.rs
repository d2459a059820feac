//! Recovers a Multi-Paxos replica from its persistent state.

use super::Paxos;
use super::state::{Core, Follower, PaxosState, Role};
use super::window::{AcceptedSlot, SlotWindow};
use crate::contract::{Outbox, Setup, Stable};
use crate::replica::open::{OpenError, check_voters, vote_body, vote_fields};
use base::codec::CodecError;
use base::{Ballot, Index, Lsn, NodeId};
use bytes::Bytes;

impl Paxos {
    /// Opens the replica as a follower with no known leader. The first step reports the recovered
    /// commit index. Entries above that index are recovered as accepted, but not as chosen.
    pub(crate) fn open(setup: Setup, mut stable: Stable) -> Result<Self, OpenError> {
        check_voters(&setup)?;
        let promise = stable.vote.clone().map(read_promise).transpose();
        let (promised, known) = promise.map_err(OpenError::Vote)?.unzip();
        // A replica that has lost its promises falls back to the ballot of its checkpoint.
        let promise_unwritten = setup.non_voting
            && promised < Some(stable.base.ballot)
            && stable.base.index > Index::ZERO;
        let promised = if promise_unwritten { Some(stable.base.ballot) } else { promised };
        check_entries(&stable, promised)?;
        let base = stable.base.index;
        let mut window = SlotWindow::behind(base);
        for (entry, accepted) in stable.entries.drain(..).zip(stable.accepted.drain(..)) {
            window.put(AcceptedSlot { entry, accepted, lsn: Lsn::ZERO });
        }
        let chosen = stable.committed.max(known.unwrap_or_default()).min(window.dense_end(base));
        let state = PaxosState {
            promised: promised.unwrap_or_default(),
            kept: promised.is_some() && !promise_unwritten,
            restore_unwritten: core::mem::take(&mut stable.restore_unwritten),
            seen: promised.unwrap_or_default().round,
            led: false,
            written: Lsn::ZERO,
            window,
            held: base,
            durable_held: base,
            pending_commit: Index::ZERO,
        };
        let mut core = Core::new(setup, stable, state, promise_unwritten);
        core.learn(chosen, &mut Outbox::default());
        core.log.recover_commit(chosen);
        core.advance_held();
        Ok(Self { core, role: Role::Follower(Follower::default()) })
    }

    /// Returns the ballot and the encoded promise with which to bootstrap a group. The ballot is
    /// the first round and has no owner.
    pub(crate) fn bootstrap() -> (Ballot, Bytes) {
        let ballot = Ballot::new(BOOTSTRAP_ROUND, NodeId::ZERO);
        (ballot, vote_body(ballot, Index::ZERO))
    }

    /// Re-encodes a promise with the same ballot and a commit index of zero.
    pub(crate) fn without_log(promise: &Bytes) -> Result<Bytes, CodecError> {
        let (ballot, _) = read_promise(promise.clone())?;
        Ok(vote_body(ballot, Index::ZERO))
    }
}

/// The round of the bootstrap ballot. Every real proposer uses a higher round.
const BOOTSTRAP_ROUND: u64 = 1;

/// Decodes a promise into its ballot and the commit index at the time it was made.
fn read_promise(body: Bytes) -> Result<(Ballot, Index), CodecError> {
    vote_fields(body)
}

/// Checks that the recovered indexes ascend from the base, and that each entry was accepted under a
/// ballot between its original ballot and the promised one.
fn check_entries(stable: &Stable, promised: Option<Ballot>) -> Result<(), OpenError> {
    let mut before = stable.base.index;
    if stable.entries.len() != stable.accepted.len() {
        return Err(OpenError::Entry(before.next()));
    }
    for (entry, accepted) in stable.entries.iter().zip(&stable.accepted) {
        if entry.index <= before || entry.ballot > *accepted {
            return Err(OpenError::Entry(entry.index));
        }
        if promised.is_none_or(|promised| *accepted > promised) {
            return Err(OpenError::Amnesia);
        }
        before = entry.index;
    }
    if before > Index::ZERO && promised.is_none() { Err(OpenError::Amnesia) } else { Ok(()) }
}
