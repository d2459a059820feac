//! Maintains references to leases that one shard owns and another shard's keys use.
//!
//! ```text
//!   put k with lease L       -- has L ended? -->          the shard of L
//!                            -- L lives elsewhere -->     the shard of k      once, then the put follows
//!
//!   every second, the shard of k     -- which of these have ended? -->   the shard of L
//!                                    <- L --  and the keys of L are deleted
//! ```
//!
//! The shard that a lease's id hashes to owns the lease, renews it and expires it. Any other shard with an attached
//! key holds a *reference*. The cluster assigns lease ids and never reuses one, so an ended lease stays ended and a
//! delayed message about that is still correct.

use crate::apply::state::Data;
use crate::error::KvError;
use crate::request::{Command, LeaseGrant, Query};
use crate::response::{OpResult, Response};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::GroupId;
use base::limits::SESSIONS_PER_ENTRY_MAX;
use model::Shards;

/// The number of a shard's references that one round verifies.
const VERIFIED_AT_ONCE: usize = 4096;

/// The capacity of the cache of known references. A miss costs one message.
const KNOWN_MAX: usize = 1 << 16;

/// A node's cache of the references that shards hold, and its progress in verifying them.
#[derive(Debug, Default)]
pub struct References {
    /// The (shard, lease) references known to exist, or to have existed until the lease ended.
    known: BTreeSet<(GroupId, i64)>,
    /// The last verified lease id of each shard.
    verified: BTreeMap<GroupId, i64>,
}

/// The references that a shard lacks before it can do a write.
#[derive(Debug)]
pub struct MissingReferences {
    group: GroupId,
    /// The leases, each with the number of its shard.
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
    /// The references that shard `own` of a keyspace, which `group` replicates, may lack for this command.
    #[must_use]
    pub fn missing(
        &self,
        shards: &Shards,
        own: usize,
        group: GroupId,
        command: &Command,
    ) -> Option<MissingReferences> {
        let leases = command.leases().into_iter().map(|id| (id, shards.of_session(id)));
        let lacks = |(id, home): &(i64, usize)| *home != own && !self.known.contains(&(group, *id));
        let left: Vec<(i64, usize)> = leases.filter(lacks).collect();
        (!left.is_empty()).then_some(MissingReferences { group, left })
    }

    /// The queries, by shard number, with which a shard's leader checks whether its referenced leases have ended.
    /// Each call resumes where the last one stopped.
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
    /// The next shard to query and the query; `None` when all references exist.
    #[must_use]
    pub fn next(&self) -> Option<(usize, Query)> {
        let (lease, home) = self.left.last()?;
        Some((*home, Query::EndedLeases(Vec::from([*lease]))))
    }

    /// Handles the response to [`MissingReferences::next`], or to the [`ReferenceStep::Write`] that followed it.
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

/// The commands that expire the leases which a [`References::verify`] query reported as ended.
#[must_use]
pub fn after_verifying(response: &Response) -> Vec<Command> {
    let Ok(OpResult::Leases(ended)) = &response.result else { return Vec::new() };
    let expire = |ids: &[i64]| Command::LeaseExpire { ids: ids.to_vec() };
    ended.chunks(SESSIONS_PER_ENTRY_MAX).map(expire).collect()
}
