//! Maintains lease references, which let keys in one shard be attached to a lease owned by another
//! shard.
//!
//! ```text
//!   put k with lease L       -- has L ended? -->          L's shard
//!                            -- add reference to L -->    k's shard   only once, followed by the put
//!
//!   every second, k's shard          -- which of these have ended? -->   L's shard
//!                                    <- L --  and the keys attached to L are deleted
//! ```
//!
//! A lease is owned by the shard that its ID hashes to, and only that shard renews and expires it.
//! Every other shard with an attached key holds a *reference* to the lease. Lease IDs are assigned
//! by the cluster and never reused, so a message reporting that a lease has ended remains correct
//! no matter how long it is delayed.

use crate::apply::state::Data;
use crate::error::KvError;
use crate::request::{Command, LeaseGrant, Query};
use crate::response::{OpResult, Response};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::GroupId;
use base::limits::SESSIONS_PER_ENTRY_MAX;
use model::Shards;

/// The maximum number of references to verify per shard in one round.
const VERIFIED_AT_ONCE: usize = 4096;

/// The capacity of the cache of known references. A miss costs one message.
const KNOWN_MAX: usize = 1 << 16;

/// A node's cache of the lease references held by each shard, along with its progress in verifying
/// them.
#[derive(Debug, Default)]
pub struct References {
    /// The (shard, lease) references known to exist, or to have existed until the lease ended.
    known: BTreeSet<(GroupId, i64)>,
    /// The last verified lease ID of each shard.
    verified: BTreeMap<GroupId, i64>,
}

/// The lease references that a shard has to create before it can apply a write.
#[derive(Debug)]
pub struct MissingReferences {
    group: GroupId,
    /// The remaining leases, each with the number of the shard that owns it.
    left: Vec<(i64, usize)>,
}

/// The next step in resolving a missing reference.
#[derive(Debug)]
pub enum ReferenceStep<C, R> {
    /// The shard must apply this command, which creates the reference.
    Write(C),
    /// The reference exists. Continue with [`MissingReferences::next`].
    Next,
    /// The write fails with this response.
    Rejected(R),
}

impl References {
    /// Returns the references that this command needs and that may not exist yet. `own` is the
    /// number of the command's shard, and `group` is the group that replicates it.
    #[must_use]
    pub fn missing(
        &self,
        shards: &Shards,
        own: usize,
        group: GroupId,
        command: &Command,
    ) -> Option<MissingReferences> {
        let leases = command.leases().into_iter().map(|id| (id, shards.of_session(id)));
        let is_missing =
            |(id, home): &(i64, usize)| *home != own && !self.known.contains(&(group, *id));
        let left: Vec<(i64, usize)> = leases.filter(is_missing).collect();
        (!left.is_empty()).then_some(MissingReferences { group, left })
    }

    /// Returns the queries that a shard's leader sends to check whether its referenced leases have
    /// ended, each with its target shard. Each call resumes where the previous one stopped.
    pub fn verify(&mut self, shards: &Shards, group: GroupId, state: &Data) -> Vec<(usize, Query)> {
        let from = self.verified.get(&group).map_or(i64::MIN, |last| last.saturating_add(1));
        let ids: Vec<i64> = state.leases.references(from).take(VERIFIED_AT_ONCE).collect();
        match ids.last().filter(|_| ids.len() == VERIFIED_AT_ONCE) {
            Some(last) => self.verified.insert(group, *last),
            None => self.verified.remove(&group),
        };
        let mut by_home: BTreeMap<usize, Vec<i64>> = BTreeMap::new();
        for id in ids {
            by_home.entry(shards.of_session(id)).or_default().push(id);
        }
        by_home.into_iter().map(|(home, ids)| (home, Query::EndedLeases(ids))).collect()
    }

    /// Resets the verification progress of a shard that this node no longer leads.
    pub fn stop_verifying(&mut self, group: GroupId) {
        self.verified.remove(&group);
    }
}

impl MissingReferences {
    /// Returns the next shard to query along with the query, or `None` once all references exist.
    #[must_use]
    pub fn next(&self) -> Option<(usize, Query)> {
        let (lease, home) = self.left.last()?;
        Some((*home, Query::EndedLeases(Vec::from([*lease]))))
    }

    /// Handles the response to [`MissingReferences::next`], or to the [`ReferenceStep::Write`] that
    /// followed it.
    pub fn on_response<C: From<Command>, R: From<Response>>(
        &mut self,
        references: &mut References,
        response: Response,
    ) -> ReferenceStep<C, R> {
        let Some((lease, _)) = self.left.last().copied() else { return ReferenceStep::Next };
        match &response.result {
            Ok(OpResult::Leases(ended)) if ended.is_empty() => {
                ReferenceStep::Write(Command::LeaseGrant(LeaseGrant { id: lease, ttl_s: 0 }).into())
            }
            Ok(OpResult::Leases(_)) => ReferenceStep::Rejected(
                Response { result: Err(KvError::LeaseNotFound), ..response }.into(),
            ),
            Ok(_) | Err(KvError::LeaseExists) => {
                base::sometimes!(RemoteLeaseAttached);
                self.left.pop();
                if references.known.len() >= KNOWN_MAX {
                    references.known.clear();
                }
                references.known.insert((self.group, lease));
                ReferenceStep::Next
            }
            Err(_) => ReferenceStep::Rejected(response.into()),
        }
    }
}

/// Returns the commands that expire the leases reported as ended by a [`References::verify`] query.
#[must_use]
pub fn after_verifying(response: &Response) -> Vec<Command> {
    let Ok(OpResult::Leases(ended)) = &response.result else { return Vec::new() };
    let expire = |ids: &[i64]| Command::LeaseExpire { ids: ids.to_vec() };
    ended.chunks(SESSIONS_PER_ENTRY_MAX).map(expire).collect()
}
