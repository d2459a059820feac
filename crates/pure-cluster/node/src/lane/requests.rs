//! Runs requests through the pipeline: authorize, route, execute and respond.
//!
//! Every request takes this path, whether it comes from a client, a peer or the lane itself. If
//! there were several entry points, each would have to repeat the permission and cluster version
//! checks, and one might omit them. A component that needs to issue a request therefore queues a
//! *subrequest*, together with a *continuation* that says how to handle the response. All responses
//! pass through one queue, and go from there to a client or a continuation.

use super::{Lane, diverged};
use crate::event::{Action, Load, NO_TERM, Response, Served, WatchEvent, WatchOpen};
use crate::host::ReplicaHost;
use crate::job::{JobKind, SnapshotQuery};
use crate::pipeline::authorizer::users_are_trusted;
use crate::pipeline::execute;
use crate::pipeline::execute::{ExecuteResult, Execution};
use crate::pipeline::router;
use crate::pipeline::router::parts::CallKind;
use crate::pipeline::router::references;
use crate::pipeline::subrequests::ChangeOfUsers;
use crate::pipeline::subrequests::{Continuation, QueuedRequest, Subrequests};
use crate::pipeline::values;
use crate::pipeline::watch_table;
use crate::request::admission::QueuedResponse;
use crate::request::{Body, MemberChange, Request, StateQuery, cost};
use alloc::boxed::Box;
use alloc::vec::Vec;
use base::{GroupId, KeyspaceId, RequestId, Time, WatchKey};
use metadata::state::change::Change;
use model::BadRequest;
use model::contract::{Command as _, Query as _};

impl Lane {
    /// Runs a request through the pipeline. A stage that returns `Ok(None)` has taken ownership of
    /// the request, and the response arrives later through [`Lane::deliver_responses`].
    pub(super) fn on_request(
        &mut self,
        now: Time,
        id: RequestId,
        mut request: Box<Request>,
        out: &mut Vec<Action>,
    ) {
        // The access checks of this node and its peers read before a migration.
        let is_node_read =
            || Subrequests::is_subrequest(id) && matches!(request.body, Body::Read(_));
        let is_closed = self.is_isolated() || self.is_migrating() && !is_node_read();
        if is_closed && !diverged::serves(&request) {
            return self.host.requests.reject(id, diverged::REJECTION);
        }
        let Self { host, authorizer, router, subrequests, .. } = self;
        host.net.on_client();
        if let Body::Write(command) = &mut request.body {
            command.upgrade(host.version);
        }
        let routed = match authorizer.authorize(host, subrequests, now, id, request) {
            // Check the version before routing, because the node that serves the request may be
            // unable to decode it.
            Ok(Some(request)) if request.since() > host.version => {
                Err(BadRequest::NeedsUpgrade.into())
            }
            Ok(Some(request)) => router.route(host, subrequests, now, id, request),
            waiting_or_rejected => waiting_or_rejected,
        };
        let mut request = match routed {
            Ok(Some(request)) => request,
            Ok(None) => return,
            Err(why) => return host.requests.reject(id, why),
        };
        let group = request.group();
        let response = match self.execute(now, id, group, &mut request, out) {
            Ok(None) => return,
            Ok(Some(response)) => response,
            Err(why) => Response::Error(why),
        };
        self.host.requests.respond(id, self.host.groups.served_locally(group), response);
    }

    /// Starts executing a request on this node. The body is moved out of `request`.
    fn execute(
        &mut self,
        now: Time,
        id: RequestId,
        group: GroupId,
        request: &mut Request,
        out: &mut Vec<Action>,
    ) -> ExecuteResult {
        let Self { host, control, router, subrequests, watches, .. } = self;
        // The rest of the request is still needed, so leave a placeholder body behind.
        let body = core::mem::replace(&mut request.body, Body::Status);
        let request = &*request;
        if matches!(body, Body::Read(StateQuery::Service(_))) {
            host.meter.count(&host.groups, now, request, Load::ONE_READ);
        }
        let Some(body) = router.read_quiescent(host, now, id, request, group, body)? else {
            return Ok(None);
        };
        let local = Execution { host, now, id, request, group, out };
        match body {
            Body::Write(command) => local.write(command),
            Body::Fence(auth_revision) => local.fence(auth_revision),
            Body::Rebuild(step) => local.rebuild(&step),
            Body::Upload(upload) => {
                router.uploads.start(host, subrequests, now, id, request, *upload)
            }
            Body::AllowLocks(keyspace) => {
                router.uploads.allow_locks(host, subrequests, now, id, request, keyspace)
            }
            Body::Read(StateQuery::Export(query)) if query.survivor.is_some() => {
                control.rebuilds.salvages.read(host, group, query)
            }
            Body::Poll(poll) => watches.poll(host, now, id, request, *poll),
            Body::Read(StateQuery::Service(query)) if query.session().is_some() => {
                local.query_leader(query)
            }
            Body::Read(query) => local.read(query),
            Body::Status => self.status(now, request.keyspace),
            Body::KeyspaceStatus => self.statuses.on_request(host, now, id, request),
            Body::Shards { scans_sessions } => {
                Ok(Some(execute::shards(host, now, &request.caller, scans_sessions)))
            }
            Body::Load => {
                Ok(Some(Response::Load(host.meter.keyspace_loads(&host.groups, &host.quotas, now))))
            }
            Body::Watches { bytes_max } => {
                Ok(Some(Response::Watches(self.clients.report(request.keyspace, bytes_max))))
            }
            Body::MoveLeader(to) => local.move_leader(to),
            Body::Defragment => self.defragmentation.begin(host, now, id, request).map(|()| None),
            Body::ChangeKeyspaces(change) => {
                control.change_keyspaces(host, now, id, request, change, out)
            }
            Body::ChangeMembers(change) => self.change_members(now, id, request, change, out),
            Body::ChangeUsers(change) => {
                host.requests.admit(now, id, request, group, cost::RESPONSE)?;
                let fence_before = host.groups.users().map_or(0, |it| it.fence());
                let requested = ChangeOfUsers {
                    client: id,
                    is_revocation: change.is_revocation(),
                    fence_before,
                };
                let write = subrequests.register(Continuation::UsersChanged(requested));
                if let Err(why) =
                    execute::write_metadata(host, now, write, request, &Change::Users(change), out)
                {
                    host.requests.reject(write, why);
                }
                Ok(None)
            }
        }
    }

    /// Returns this node's status, including the queue lengths of all components.
    fn status(&self, now: Time, keyspace: KeyspaceId) -> ExecuteResult {
        let ReplicaHost { groups, disk, .. } = &self.host;
        let group = router::first_local_shard(groups, keyspace)?;
        let repair = &self.control.repair;
        let mut status =
            execute::status(&self.host, now, group, repair.damage(), repair.divergence())?;
        self.watches.count(&mut status.queues);
        status.queues.watches += self.clients.watches();
        let stored = groups.iter().map(|(_, it)| it.machine().large_values().bytes);
        let stuck = groups.iter().filter(|(_, it)| it.is_missing_value(&disk.values));
        status.queues.values = disk.values.counts(stored.sum(), stuck.count());
        status.queues.backlog_bytes = groups.backlog_bytes();
        status.queues.request_bytes_max = self.host.requests.bytes_max;
        status.queues.memory = self.replica_memory();
        status.queues.expensive_reads = self.expensive_reads.count();
        status.queues.part_bytes = self.router.remote.part_bytes();
        Ok(Some(Response::Status(Box::new(status))))
    }

    /// Proposes a membership change to the metadata group as a subrequest. The original request
    /// stays pending until the affected groups have carried out the change.
    fn change_members(
        &mut self,
        now: Time,
        id: RequestId,
        request: &Request,
        change: MemberChange,
        out: &mut Vec<Action>,
    ) -> ExecuteResult {
        let Self { host, control, subrequests, .. } = self;
        let group = GroupId::METADATA;
        host.requests.admit(now, id, request, group, cost::RESPONSE)?;
        control.replies.insert(id, change.clone(), host.requests.reply_by(now, request));
        let write = subrequests.register(Continuation::MembersChanged(id));
        match control.change_members(host, now, write, request, change, out) {
            Ok(None) => {}
            Ok(Some(rejection)) => {
                host.requests.respond(write, host.groups.served_locally(group), rejection)
            }
            Err(why) => host.requests.reject(write, why),
        }
        Ok(None)
    }

    pub(super) fn on_watch(
        &mut self,
        now: Time,
        key: WatchKey,
        open: WatchOpen,
        out: &mut Vec<Action>,
    ) {
        if router::is_unknown(&self.host.groups, open.keyspace) || !users_are_trusted(&self.host) {
            self.subrequests.submit(router::list_keyspaces(), Continuation::Watch { key, open });
            self.run_subrequests(now, out);
        } else {
            self.watches.open(&mut self.host, &mut self.authorizer, now, key, open, out);
        }
    }

    /// Runs all queued subrequests. This must follow every call that can add to `subrequests`.
    pub(super) fn run_subrequests(&mut self, now: Time, out: &mut Vec<Action>) {
        while let Some(QueuedRequest { id, request, shard }) = self.subrequests.pop() {
            let is_local = |shard| match (request.only_node(), &request.body) {
                (Some(node), _) => node == self.host.own.me,
                (None, Body::Poll(_)) => watch_table::polls_locally(&self.host, shard),
                (None, _) => self.host.can_serve(shard),
            };
            let Some(shard) = shard.filter(|shard| !is_local(*shard)) else {
                self.on_request(now, id, request, out);
                continue;
            };
            if let Err(why) = self.router.remote.call(&mut self.host, now, id, shard, &request) {
                self.host.requests.reject(id, why);
            }
        }
    }

    /// Starts the periodic subrequests and retries that are due on this tick.
    pub(super) fn retry_requests(&mut self, now: Time, out: &mut Vec<Action>) {
        let Self { host, router, revocations, subrequests, control, .. } = self;
        self.statuses.tick(host, now, out);
        router.remote.tick(host, subrequests, now);
        router.retry_quiescent_reads(host, subrequests, now);
        router.references.verify(&host.groups, subrequests, now);
        router.paused.tick(host, subrequests, now);
        control.rebuilds.tick(host, subrequests, now, out);
        revocations.tick(host, subrequests, now);
        self.access_check.tick(host, subrequests, now);
        // A conflict must stop the node while the earlier release can still open its data.
        if self.access_check.has_found_no_conflict(host) {
            crate::control::maybe_migrate(host, now, out);
        }
        self.run_subrequests(now, out);
    }

    /// Advances a rebuild, and retries the requests that it has paused, without waiting for the
    /// next tick. Returns true if there was anything to do.
    pub(super) fn resume_rebuild(&mut self, now: Time, out: &mut Vec<Action>) -> bool {
        let Self { host, router, subrequests, control, .. } = self;
        if !control.rebuilds.is_due(host, now) && !router.paused.is_due(host) {
            return false;
        }
        // Opening the new shards comes first, so that the retried writes follow it in the log.
        control.rebuilds.tick(host, subrequests, now, out);
        router.paused.tick(host, subrequests, now);
        self.run_subrequests(now, out);
        true
    }

    /// Delivers each queued response to its client, or to the continuation of its subrequest.
    pub(super) fn deliver_responses(&mut self, now: Time, out: &mut Vec<Action>) {
        while let Some(queued) = self.host.requests.next_response() {
            let Some(queued) = values::complete(&mut self.host, now, queued) else { continue };
            let Some(QueuedResponse { id, served, response }) =
                self.expensive_reads.admit(&mut self.host, now, queued)
            else {
                self.start_expensive_reads(out);
                continue;
            };
            if !Subrequests::is_subrequest(id) {
                out.push(Action::Respond { id, served, response });
            } else if let Some(continuation) = self.subrequests.complete(id) {
                self.continue_with(now, continuation, served, response, out);
                self.run_subrequests(now, out);
            }
        }
    }

    /// Starts jobs for queued expensive reads, as far as capacity allows.
    pub(super) fn start_expensive_reads(&mut self, out: &mut Vec<Action>) {
        while let Some(read) = self.expensive_reads.start(&mut self.host) {
            let mut job = SnapshotQuery { read: Box::new(read), encoding: None };
            match self.subrequests.continuation(job.read.id) {
                Some(Continuation::Peer { .. }) => {
                    job.encoding = Some(self.router.remote.budget(&self.host, CallKind::Read));
                }
                Some(Continuation::Client(id)) => self.clients.pause_events(*id),
                _ => {}
            }
            out.push(Action::job(JobKind::Query(job)));
        }
    }

    fn continue_with(
        &mut self,
        now: Time,
        continuation: Continuation,
        served: Option<Served>,
        response: Response,
        out: &mut Vec<Action>,
    ) {
        let Self { host, authorizer, router, revocations, subrequests, watches, .. } = self;
        match continuation {
            Continuation::Peer { call, group } => {
                router.remote.respond(host, now, call, group, served.as_ref(), response);
            }
            Continuation::Part(number) => router.gather(host, number, served, response),
            Continuation::Reference(write) => {
                router.references.on_response(host, subrequests, write, served, response);
            }
            Continuation::Verification(group) => {
                references::on_verified(subrequests, group, &response)
            }
            Continuation::UsersChanged(change) => {
                revocations.on_users_changed(host, subrequests, now, change, served, response);
            }
            Continuation::MembersChanged(id) => {
                self.control.replies.on_recorded(host, now, id, served, response)
            }
            Continuation::Fence(number, group) => {
                revocations.on_fence(&host.groups, &mut host.requests, number, group, &response)
            }
            Continuation::SessionKeys(session) => {
                authorizer.on_session_keys(host, subrequests, now, session, served, response);
            }
            Continuation::Route { id, request } => match response {
                Response::Keyspaces(all) if all.iter().any(|it| it.id == request.keyspace) => {
                    subrequests.resume(id, request, None);
                }
                Response::Error(why) => host.requests.reject(id, why),
                _ => host.requests.reject(id, BadRequest::NoSuchKeyspace),
            },
            Continuation::Watch { key, open } => match response {
                Response::Error(why) if users_are_trusted(host) => {
                    out.push(Action::Watch { key, term: NO_TERM, event: WatchEvent::Error(why) })
                }
                _ => watches.open(host, authorizer, now, key, open, out),
            },
            Continuation::Poll(group, number) => {
                watches.on_polled(host, group, number, served, response, out);
            }
            Continuation::Client(id) => {
                self.with_clients(now, out, |it, cx| it.on_response(cx, id, served, response));
            }
            Continuation::Renewal(id) => {
                self.with_clients(now, out, |it, cx| it.on_renewal(cx, id, &response));
            }
            Continuation::Feed(keyspace, number) => {
                self.with_clients(now, out, |it, cx| {
                    it.on_polled(cx, keyspace, number, served, response)
                });
            }
            Continuation::Attempt(request) => {
                router.paused.on_response(&mut host.requests, now, request, served, response)
            }
            Continuation::Upload(id) => {
                router.uploads.on_response(&host.groups, &mut host.requests, id, response)
            }
            Continuation::Rebuild(call) => {
                self.control.rebuilds.on_response(host, subrequests, now, call, response)
            }
            Continuation::AccessCheck => {
                self.access_check.on_response(host, subrequests, now, &response)
            }
            Continuation::Ignore => {}
        }
    }
}
