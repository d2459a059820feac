//! Implements defragmentation, which removes the garbage from the files of all replicas on a node.
//!
//! Compaction does not free any disk space until checkpoints have replaced the files that contain
//! the old data. Callers of the etcd `Defragment` RPC expect the space to be free when the call
//! returns. The request is therefore exempt from the node's request timeout for as long as the
//! caller waits, unless an unreadable value blocks the work.

use super::ReplicaHost;
use crate::event::{Request, RequestError, Response};
use crate::host::groups::Groups;
use crate::request::admission::Requests;
use crate::request::cost;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::{GroupId, RequestId, Time};
use model::Unavailable;

/// Tracks the defragmentation requests on a node.
#[derive(Debug, Default)]
pub(crate) struct Defragmentation {
    /// The admitted requests that are waiting for defragmentation to finish.
    waiting: Vec<RequestId>,
}

impl Defragmentation {
    /// Starts a defragmentation. It continues even if the caller disconnects.
    pub(crate) fn begin(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        id: RequestId,
        request: &Request,
    ) -> Result<(), RequestError> {
        host.requests.admit(now, id, request, request.group(), cost::RESPONSE)?;
        self.waiting.push(id);
        for replica in host.groups.all_mut() {
            replica.checkpoints.defragment(replica.machine().applied());
        }
        host.wake_if(now, |it| it.checkpoints.is_defragmenting());
        Ok(())
    }

    /// Responds to the waiting requests once all replicas have finished. Called once per heartbeat
    /// interval.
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

    /// Removes the defragmentation requests from `expired` and extends their deadlines. They fail
    /// instead if an unreadable value is blocking progress.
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
