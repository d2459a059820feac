//! Rebuilds a replica from its persistent state.

use super::Paxos;
use super::state::{Core, Follower, PROMISE_VERSION, Role, promise_body};
use super::window::{AcceptedSlot, SlotWindow};
use crate::contract::{Outbox, Setup, Stable};
use crate::election::backoff::ElectionBackoff;
use crate::log::Log;
use crate::message::kind::ProtocolKind;
use crate::replica::open::{OpenError, check_voters};
use crate::replica::read_index::ReadRequests;
use crate::replica::trim::Trim;
use alloc::vec::Vec;
use base::codec::{CodecError, Reader};
use base::prng::Prng;
use base::{Ballot, Index, Lsn, NodeId};
use bytes::Bytes;

impl Paxos {
    /// Opens the replica as a follower without a leader. The first step reports the recovered commit index; later
    /// entries are only accepted.
    pub fn open(setup: Setup, stable: Stable) -> Result<Self, OpenError> {
        check_voters(ProtocolKind::Paxos, &setup)?;
        let promise = stable.vote.clone().map(read_promise).transpose();
        let (promised, known) = promise.map_err(OpenError::Vote)?.unzip();
        // A replica that lost its promises adopts the ballot of its checkpoint.
        let promise_unwritten = setup.non_voting
            && promised < Some(stable.base.ballot)
            && stable.base.index > Index::ZERO;
        let promised = if promise_unwritten { Some(stable.base.ballot) } else { promised };
        check_entries(&stable, promised)?;
        let Setup { me, members, timing, retention, seed, non_voting } = setup;
        let Stable { base, base_clock, stale, entries, accepted, chosen, durable, .. } = stable;
        let mut window = SlotWindow::behind(base.index);
        for (entry, accepted) in entries.into_iter().zip(accepted) {
            window.put(AcceptedSlot { entry, accepted, lsn: Lsn::ZERO });
        }
        // Nodes with the same seed must not draw the same timeouts.
        let prng = Prng::new(seed ^ me.0.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        let chosen = chosen.max(known.unwrap_or_default()).min(dense(&window, base.index));
        let mut core = Core {
            me,
            non_voting,
            isolated: false,
            timing,
            prng,
            promised: promised.unwrap_or_default(),
            promise: Lsn::ZERO,
            kept: promised.is_some() && !promise_unwritten,
            stale: stale.is_some(),
            promise_unwritten,
            seen: promised.unwrap_or_default().round,
            led: false,
            backoff: ElectionBackoff::default(),
            durable,
            written: Lsn::ZERO,
            log: Log::recovered((base, base_clock), members, None, Vec::new()),
            window,
            held: base.index,
            durable_held: base.index,
            pending_commit: Index::ZERO,
            trim: Trim::new(retention, base.index),
            ctx: None,
        };
        core.learn(chosen, &mut Outbox::default());
        core.log.recover_commit(chosen);
        core.advance_held();
        let (leader, heard, deadline, reads) = (None, None, None, ReadRequests::default());
        Ok(Self::new(core, Role::Follower(Follower { leader, heard, deadline, reads })))
    }

    /// The ballot and promise for bootstrapping a group: the first round, which has no owner.
    pub(crate) fn founding() -> (Ballot, Bytes) {
        let ballot = Ballot::new(FOUNDING_ROUND, NodeId::ZERO);
        (ballot, promise_body(ballot, Index::ZERO).into())
    }

    /// Keeps the ballot and resets the commit index.
    pub(crate) fn without_log(promise: &Bytes) -> Result<Bytes, CodecError> {
        let (ballot, _) = read_promise(promise.clone())?;
        Ok(promise_body(ballot, Index::ZERO).into())
    }
}

/// Every proposer uses a later round.
const FOUNDING_ROUND: u64 = 1;

/// Decodes the promised ballot and the commit index at that time.
fn read_promise(body: Bytes) -> Result<(Ballot, Index), CodecError> {
    let mut reader = Reader::new(body);
    let version = reader.u8()?;
    if version != PROMISE_VERSION {
        let got = u64::from(version);
        return Err(CodecError::Invalid { what: "version of a promise record", got });
    }
    let ballot = Ballot::new(reader.u64()?, NodeId(reader.u64()?));
    let chosen = Index(reader.u64()?);
    reader.finish()?;
    Ok((ballot, chosen))
}

/// Checks that indexes ascend from the base, and that each accepted ballot lies between the entry's original ballot
/// and the promise.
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

/// The last index before the first gap.
fn dense(window: &SlotWindow, base: Index) -> Index {
    let mut index = base;
    while window.get(index.next()).is_some() {
        index = index.next();
    }
    index
}
