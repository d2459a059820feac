//! Members that are removed. One that lives gives up its shards first, as a drained one does; one that
//! is dead goes at once, and copies are made of those that are left.
//!
//! ```text
//!   holds shards --drain--> others hold them --> leaves
//!        |
//!        +--dead, and each shard has a majority without it--> leaves at once
//! ```
//!
//! What has been done stands in the directory. Whoever asks again, at any node, goes on from there.

use super::{Planner, Step, View};
use crate::event::{MemberError, Note, Response};
use crate::keyspace::Shard;
use crate::metadata::Change;
use alloc::vec::Vec;
use base::{NodeId, RequestId, Time};

/// After so many election timeouts of silence a member counts as dead here: a process that is started
/// again is back before.
const DEAD_AFTER: u32 = 2;

/// A member that is to leave, and the request that waits for that.
#[derive(Debug)]
pub(super) struct Removal {
    id: RequestId,
    node: NodeId,
    /// Whoever asks hears by then how it is.
    until: Time,
    /// The directory has said that it is to hold no shards.
    drained: bool,
    /// When the directory may be told so again: who led it may have been replaced.
    tell_after: Time,
}

/// What comes next.
enum Next {
    /// For others to have its shards, if it is drained already; else to know whether it lives.
    Wait {
        drained: bool,
    },
    Drain,
    Propose(Change),
    End(MemberError),
}

impl Planner {
    /// Somebody wants a member to leave, and hears until then how it is.
    pub(crate) fn remove_member(
        &mut self,
        view: &View<'_>,
        (id, node): (RequestId, NodeId),
        steps: &mut Vec<Step>,
    ) {
        let removal =
            Removal { id, node, until: view.wait_until(), drained: false, tell_after: view.now };
        self.go_on_removing(view, removal, steps);
    }

    /// Shards may have got where they should be.
    pub(super) fn remove_members(&mut self, view: &View<'_>, steps: &mut Vec<Step>) {
        for removal in core::mem::take(&mut self.removals) {
            self.go_on_removing(view, removal, steps);
        }
    }

    fn go_on_removing(&mut self, view: &View<'_>, mut removal: Removal, steps: &mut Vec<Step>) {
        let Removal { id, node, .. } = removal;
        if !view.host.requests.has(id) {
            return;
        }
        match next(view, &removal) {
            Next::End(why) => return steps.push(Step::Respond(id, Response::Unchanged(why))),
            Next::Propose(change) => {
                if matches!(change, Change::Remove { dead: true, .. }) && !view.is_there(node) {
                    steps.push(Step::Note(Note::GivenUp { node }));
                } else if removal.drained {
                    base::sometimes!(ShardsGivenUp);
                }
                return steps.push(Step::Change(id, change));
            }
            Next::Drain if view.now < removal.tell_after => {}
            Next::Drain => {
                removal.tell_after = view.now + view.host.election_timeout() * 2;
                steps.push(Step::Announce(Vec::from([Change::Drain { node, on: true }])));
            }
            Next::Wait { drained } => removal.drained = drained,
        }
        self.removals.push(removal);
    }
}

fn next(view: &View<'_>, removal: &Removal) -> Next {
    let Removal { node, until, drained, .. } = *removal;
    let (metadata, keyspaces) = (view.metadata, view.metadata.keyspaces());
    // What is not known here is for the leader of the metadata group to say.
    if !metadata.has(node) || !keyspaces.know(node) {
        return Next::Propose(Change::Remove { node, dead: false });
    }
    let heard = view.is_there(node);
    let silence = view.host.connectivity.silence(view.now, node);
    let dead = !heard && silence >= view.host.election_timeout() * DEAD_AFTER;
    if base::mutant!(CopiesDroppedFirst, dead, true) {
        let spared = keyspaces.shards().all(|shard| does_without(view, shard, node));
        return match spared {
            true => Next::Propose(Change::Remove { node, dead: true }),
            false => Next::End(MemberError::NoMajority),
        };
    }
    match keyspaces.is_drained(node) {
        false if drained => Next::End(MemberError::CalledOff),
        _ if until <= view.now => Next::End(MemberError::HoldsShards),
        drained if drained || !heard => Next::Wait { drained },
        _ if metadata.can_drain(node) => Next::Drain,
        _ => Next::End(MemberError::TooFewHolders),
    }
}

/// Whether a shard keeps its majority without this node, if it is one of those who hold it.
fn does_without(view: &View<'_>, shard: &Shard, node: NodeId) -> bool {
    let there = |holder| holder != node && view.is_there(holder);
    shard.since(node).is_none() || shard.has_majority(there)
}
