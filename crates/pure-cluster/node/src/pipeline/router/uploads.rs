//! Fans out a request to several shards, either to upload a page of items or to end a lock delay.
//!
//! The shards commit independently, so some may succeed while others fail. The request succeeds
//! only if all of them do. After an error, the caller can safely retry the whole request.

use crate::event::Response;
use crate::host::ReplicaHost;
use crate::host::groups::Groups;
use crate::pipeline::execute::ExecuteResult;
use crate::pipeline::subrequests::{Continuation, Subrequests};
use crate::request::admission::Requests;
use crate::request::export::Upload;
use crate::request::{Body, Request, cost};
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::{GroupId, Index, KeyspaceId, NodeId, RequestId, Time};
use metadata::keyspace::KeyspaceError;
use metadata::rebuild::{Rebuild, RebuildStage};
use metadata::users::Caller;
use model::machine::rebuild::{RebuildAction, RebuildStep};
use model::transfer::TransferPage;
use model::{BadRequest, Unavailable};

/// The number of shards that each pending request is still waiting for. Each is an admitted
/// request.
#[derive(Default, Debug)]
pub(crate) struct Uploads(BTreeMap<RequestId, usize>);

impl Uploads {
    /// Distributes a page's items to the new shards, and responds once all shards have committed
    /// them. The page can be resent after an error.
    pub(crate) fn start(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
        id: RequestId,
        request: &Request,
        Upload { rebuild, round, page }: Upload,
    ) -> ExecuteResult {
        let metadata =
            host.metadata().filter(|it| it.applied() >= rebuild).ok_or(Unavailable::Rebuilding)?;
        let takes_items = |it: &&Rebuild| {
            it.id == rebuild
                && (it.stage == RebuildStage::Uploading
                    || it.can_be_cancelled() && request.caller == Caller::Node)
        };
        let Some(keyspace) = metadata
            .rebuilds()
            .newest()
            .filter(takes_items)
            .and_then(|it| host.groups.keyspace(it.target()))
        else {
            return Ok(Some(Response::KeyspaceUnchanged(KeyspaceError::NoRebuild)));
        };
        let spread = keyspace.spread();
        let mut parts: BTreeMap<GroupId, Vec<_>> = BTreeMap::new();
        let mut bytes = 0;
        for item in page.items {
            bytes += item.body.len();
            let numbers = item.shard(&spread).map_or(0..spread.count, |it| it..it + 1);
            numbers
                .filter_map(|it| keyspace.group(it))
                .for_each(|group| parts.entry(group).or_default().push(item.clone()));
        }
        if parts.is_empty() {
            return Ok(Some(Response::Done));
        }
        let holders: BTreeSet<NodeId> =
            keyspace.shards.iter().flat_map(|it| &it.nodes).copied().collect();
        host.disk.space.admit_page(bytes as u64, host.disk.least_headroom(holders))?;
        host.requests.admit(now, id, request, GroupId::METADATA, bytes)?;
        for (group, items) in parts {
            let page = TransferPage { items, next: None, ..page };
            let action = match round {
                0 => RebuildAction::Fill(page),
                _ => RebuildAction::Update { round, page },
            };
            self.send(subrequests, id, group, RebuildStep { rebuild, action });
        }
        Ok(None)
    }

    /// Ends the lock delay in every shard of a keyspace. The request can be retried after an error.
    pub(crate) fn allow_locks(
        &mut self,
        host: &mut ReplicaHost,
        subrequests: &mut Subrequests,
        now: Time,
        id: RequestId,
        request: &Request,
        keyspace: KeyspaceId,
    ) -> ExecuteResult {
        let shards = &host.groups.keyspace(keyspace).ok_or(BadRequest::NoSuchKeyspace)?.shards;

        host.requests.admit(now, id, request, GroupId::METADATA, cost::REQUEST)?;
        for shard in shards {
            // A group has at most one lock delay, so the step does not need to identify the
            // rebuild.
            let step = RebuildStep { rebuild: Index::ZERO, action: RebuildAction::AllowLocks };
            self.send(subrequests, id, shard.group, step);
        }
        Ok(None)
    }

    fn send(
        &mut self,
        subrequests: &mut Subrequests,
        id: RequestId,
        group: GroupId,
        step: RebuildStep,
    ) {
        *self.0.entry(id).or_default() += 1;
        let request = Request::of_node(group, Body::Rebuild(Box::new(step)));
        subrequests.submit_to(group, request, Continuation::Upload(id));
    }

    /// Handles one shard's response. The request completes with the last response or the first
    /// error.
    pub(crate) fn on_response(
        &mut self,
        groups: &Groups,
        requests: &mut Requests,
        id: RequestId,
        response: Response,
    ) {
        let Some(left) = self.0.get_mut(&id) else { return };
        *left -= 1;
        if *left == 0 || response != Response::Done {
            self.0.remove(&id);
            requests.complete(id, groups.served_locally(GroupId::METADATA), response);
        }
    }
}
