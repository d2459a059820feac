//! Implements `Observe`, which reports every leader of an election and every proclaimed value, in
//! order. When a leader's key is deleted, its successor is read at that exact revision, so
//! short-lived leaders are not missed.

use crate::etcd::recipe::{
    self, LastRequest, Next, Outcome, Watch, found_key, oldest_or_newest, queue, read,
};
use alloc::vec;
use alloc::vec::Vec;
use base::Revision;
use bytes::Bytes;
use core::convert::Infallible;
use etcd::{Changes, KeyRange, KeyValue, KvError, RangeQuery};

/// The state machine for an `Observe` stream.
#[derive(Debug, Default)]
pub struct Observer {
    name: Bytes,
    /// The revision at which to read the leader, or `None` for the current revision.
    at: Option<Revision>,
    /// Whether there is a leader. If so, only its key is watched.
    has_leader: bool,
    /// The create and mod revisions of the last reported key.
    last_reported: Option<(Revision, Revision)>,
    request: LastRequest,
}

/// An observed leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ObservedLeader {
    /// The leader's key and value.
    pub kv: KeyValue,
    /// The revision of the observation.
    pub revision: Revision,
}

impl Observer {
    /// Creates an observer for the named election.
    #[must_use]
    pub fn new(name: &[u8]) -> Self {
        Self { name: Bytes::copy_from_slice(name), ..Self::default() }
    }

    /// Returns the first action.
    pub fn begin(&mut self) -> Next<Infallible> {
        self.read_leader(None)
    }

    /// Handles the outcome of an action and returns the next one. The caller must first send any
    /// leaders appended to `seen`.
    pub fn step(&mut self, outcome: Outcome, seen: &mut Vec<ObservedLeader>) -> Next<Infallible> {
        match outcome {
            Outcome::Response(response) => self.on_leader(response, seen),
            Outcome::Changes(changes) => self.on_changes(&changes, seen),
            Outcome::Lost => self.read_leader(None),
            Outcome::Error(why) => {
                let retry = self.request.retry(why);
                retry.unwrap_or_else(|| Next::End(Err(recipe::rejected(why))))
            }
        }
    }

    fn read_leader(&mut self, at: Option<Revision>) -> Next<Infallible> {
        self.at = at;
        self.request
            .send(read([RangeQuery { revision: at, ..oldest_or_newest(queue(&self.name), false) }]))
    }

    fn on_leader(
        &mut self,
        response: etcd::Response,
        seen: &mut Vec<ObservedLeader>,
    ) -> Next<Infallible> {
        if matches!(response.result, Err(KvError::Compacted { .. })) && self.at.is_some() {
            return self.read_leader(None);
        }
        let revision = self.at.unwrap_or(response.revision);
        let leader = match found_key(response) {
            Ok(leader) => leader,
            Err(why) => return Next::End(Err(why)),
        };
        self.has_leader = leader.is_some();
        let range = match leader {
            Some(kv) => {
                let range = KeyRange::One(kv.key.clone());
                self.report(kv, revision, seen);
                range
            }
            None => queue(&self.name),
        };
        Next::Watch(Watch { ranges: vec![range], from: revision.next(), no_put: false })
    }

    fn on_changes(&mut self, all: &[Changes], seen: &mut Vec<ObservedLeader>) -> Next<Infallible> {
        for Changes { revision, changes } in all {
            for change in changes.iter() {
                if !self.has_leader || change.deleted {
                    return self.read_leader(Some(*revision));
                }
                self.report(change.kv.clone().into(), *revision, seen);
            }
        }
        Next::Listen
    }

    fn report(&mut self, kv: KeyValue, revision: Revision, seen: &mut Vec<ObservedLeader>) {
        let this = Some((kv.create, kv.modified));
        if self.last_reported != this {
            self.last_reported = this;
            seen.push(ObservedLeader { kv, revision });
        }
    }
}
