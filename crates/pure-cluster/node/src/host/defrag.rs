//! Has all replicas of the node remove their garbage, and replies when the files are gone.
//!
//! A compaction frees no disk space until checkpoints have replaced the files that hold the old data. The caller of
//! etcd's `Defragment` expects that space when the call returns. So the request outlasts the node's request timeout
//! while its caller waits, unless an unreadable value blocks the work.

use super::ReplicaHost;
use crate::event::{Request, RequestError, Response};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::{GroupId, RequestId, Time};
use model::Unavailable;

impl ReplicaHost {
    /// Begins a defragmentation. It goes on if the caller leaves.
    pub(crate) fn defragment(
        &mut self,
        now: Time,
        id: RequestId,
        request: &Request,
    ) -> Result<(), RequestError> {
        self.requests.admit(now, id, request, request.group(), size_of::<Response>())?;
        self.defrag_requests.push(id);
        for replica in self.groups.all_mut() {
            replica.checkpoints.defragment(replica.machine().applied());
        }
        self.wake_if(now, |it| it.checkpoints.is_defragmenting());
        Ok(())
    }

    /// Replies if no replica has garbage left. Runs once per heartbeat interval.
    pub(crate) fn complete_defragmentation(&mut self) {
        if self.defrag_requests.is_empty()
            || self.groups.iter().any(|(_, it)| it.checkpoints.is_defragmenting())
        {
            return;
        }
        for id in core::mem::take(&mut self.defrag_requests) {
            let served = self.served_locally(GroupId::METADATA);
            self.requests.complete(id, served, Response::Done);
        }
    }

    /// Takes the defragmentations out of the `expired` requests: they may take as long as their callers wait, unless a value cannot
    /// be moved.
    pub(crate) fn extend_defragmentation(&mut self, now: Time, expired: &mut BTreeSet<RequestId>) {
        if self.defrag_requests.is_empty() {
            return;
        }
        let is_blocked = self.groups.iter().any(|(_, it)| {
            it.checkpoints.is_defragmenting() && it.checkpoints.has_unreadable_values()
        });
        let due: Vec<_> = self.defrag_requests.extract_if(.., |id| expired.remove(id)).collect();
        for id in due {
            if !self.requests.has(id) {
                self.requests.finish(id);
            } else if is_blocked {
                self.requests.fail(id, Unavailable::ValueUnreadable);
            } else {
                self.requests.extend(now, id);
                self.defrag_requests.push(id);
            }
        }
    }
}
