//! Has all replicas of the node remove their garbage, and replies when the files are gone.
//!
//! A compaction frees no disk space until checkpoints have replaced the files that hold the old data. The caller of
//! etcd's `Defragment` expects that space when the call returns. So the request outlasts the node's request timeout
//! while its caller waits, unless an unreadable value blocks the work.

use super::ReplicaHost;
use crate::event::{Request, RequestError, Response};
use crate::host::groups::Groups;
use crate::request::admission::Requests;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::{GroupId, RequestId, Time};
use model::Unavailable;

/// The defragmentation of a node.
#[derive(Debug, Default)]
pub(crate) struct Defragmentation {
    /// The admitted requests that wait for its end.
    waiting: Vec<RequestId>,
}

impl Defragmentation {
    /// Begins a defragmentation. It goes on if the caller leaves.
    pub(crate) fn begin(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        id: RequestId,
        request: &Request,
    ) -> Result<(), RequestError> {
        host.requests.admit(now, id, request, request.group(), size_of::<Response>())?;
        self.waiting.push(id);
        for replica in host.groups.all_mut() {
            replica.checkpoints.defragment(replica.machine().applied());
        }
        host.wake_if(now, |it| it.checkpoints.is_defragmenting());
        Ok(())
    }

    /// Replies if no replica has garbage left. Runs once per heartbeat interval.
    pub(crate) fn complete(&mut self, groups: &Groups, requests: &mut Requests) {
        if self.waiting.is_empty() || groups.iter().any(|(_, it)| it.checkpoints.is_defragmenting())
        {
            return;
        }
        for id in core::mem::take(&mut self.waiting) {
            let served = groups.served_locally(GroupId::METADATA);
            requests.complete(id, served, Response::Done);
        }
    }

    /// Takes the defragmentations out of the `expired` requests: they may take as long as their callers wait, unless a value cannot
    /// be moved.
    pub(crate) fn extend(
        &mut self,
        groups: &Groups,
        requests: &mut Requests,
        now: Time,
        expired: &mut BTreeSet<RequestId>,
    ) {
        if self.waiting.is_empty() {
            return;
        }
        let is_blocked = groups.iter().any(|(_, it)| {
            it.checkpoints.is_defragmenting() && it.checkpoints.has_unreadable_values()
        });
        let due: Vec<_> = self.waiting.extract_if(.., |id| expired.remove(id)).collect();
        for id in due {
            if !requests.has(id) {
                requests.finish(id);
            } else if is_blocked {
                requests.fail(id, Unavailable::ValueUnreadable);
            } else {
                requests.extend(now, id);
                self.waiting.push(id);
            }
        }
    }
}
