//! A workload in which tenants repeatedly create a keyspace, write to it, delete it, and re-create
//! it under the same name.
//!
//! A re-created keyspace must start empty and keep its writes ([`ExpectedContents`]). Every second
//! keyspace is a counter. After the faults end, all of the keyspaces are deleted. No node may then
//! keep any of their data, even if it was down at the time, and the logs must forget them as
//! segments are dropped ([`leftovers`]). Finally, all nodes restart, and each must serve a new
//! keyspace.
//!
//! A deletion with an unknown outcome may take effect at any later time, so its tenant switches to
//! a new name.

use crate::check::deleted::{ExpectedContents, leftovers};
use crate::record::describe;
use crate::record::{Violation, name};
use crate::workload::pending::{Pending, Sent};
use crate::workload::{Driver, Signal, Workload, generate};
use crate::world::{Message, Observed, World};
use any_model::counter::Command::Add;
use base::prng::Prng;
use base::{GroupId, KeyspaceId, RequestId};
use core::fmt;
use core::time::Duration;
use etcd::{Command, OpResult, Put};
use metadata::keyspace::{
    Keyspace, KeyspaceChange, KeyspaceError, NewKeyspace, Partition, ServiceKind,
};
use model::{BadRequest, RequestError};
use node::event;
use node::event::{Body, Request, Response, ServiceResponse, StateQuery};
use std::collections::BTreeSet;

/// The prefix of the tenants' keyspace names.
const PREFIX: &str = "tenant-";

const TENANTS: usize = 2;

/// The maximum number of writes and reads between two deletions.
const REQUESTS_MAX: u64 = 16;

/// The deadline for the final checks, in election timeouts.
const ELECTIONS_MAX: u32 = 400;

#[derive(Clone, PartialEq, Eq, Debug)]
enum ChurnRequest {
    Create,
    Put(u64),
    Keys,
    Delete,
    /// Deletes an abandoned keyspace, if it exists.
    Abandon,
    List,
}

/// The final checks, in order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ChurnCheck {
    /// All tenant keyspaces can be deleted.
    Delete,
    /// All nodes remove the data of the deleted keyspaces.
    Forget,
    /// A new keyspace can be created after all nodes have restarted.
    Create,
    /// This node serves the new keyspace.
    Serve(usize),
    Done,
}

/// A client that repeatedly re-creates its keyspace.
#[derive(Debug)]
struct Tenant {
    /// The name of its keyspace.
    name: String,
    /// The data model of its keyspace.
    service: ServiceKind,
    /// The number of shards in its keyspace, or `None` if the keyspace does not exist.
    shards: Option<usize>,
    /// The number of requests left before the keyspace is deleted.
    requests: u64,
    contents: ExpectedContents,
    /// Whether a create request has an unknown outcome, and may still take effect at any time.
    may_appear: bool,
}

/// The timer for an actor's next request.
struct ActorDue(usize);

/// The keyspace creation and deletion workload.
#[derive(Debug)]
pub(crate) struct ChurnWorkload {
    prng: Prng,
    /// A counter for generating unique keys and names.
    last: u64,
    tenants: Vec<Tenant>,
    pending: Pending<ChurnRequest>,
    /// The keyspaces that are no longer used, but may still exist.
    abandoned: Vec<String>,
    final_check: Option<ChurnCheck>,
    /// The groups that remain after all tenant keyspaces have been deleted.
    living: BTreeSet<GroupId>,
}

impl Workload for ChurnWorkload {
    fn on_message(&mut self, message: &Message, world: &mut World) {
        if let Some(ActorDue(actor)) = message.get() {
            self.on_timer(*actor, world);
        }
    }

    fn on_observed(&mut self, observed: &Observed, world: &mut World) {
        match observed {
            Observed::Response { id, response, .. } => self.on_response(*id, response, world),
            Observed::Down { node } => {
                for sent in self.pending.take_lost(*node) {
                    self.on_unknown(sent.actor, &sent.kind);
                    self.schedule_next(sent.actor, world);
                }
            }
            _ => {}
        }
    }

    fn stop(&mut self, _world: &mut World) {
        self.final_check = Some(ChurnCheck::Done);
    }

    /// Deletes all tenant keyspaces, and checks that they leave no data behind.
    fn verify(&mut self, driver: &mut Driver) {
        self.final_check = Some(ChurnCheck::Delete);
        driver.world.set_timer(Duration::ZERO, ActorDue(0));
        let end = driver.world.now() + driver.world.params.election_budget() * ELECTIONS_MAX;
        while driver.world.violations.is_empty() && self.final_check != Some(ChurnCheck::Done) {
            if self.final_check == Some(ChurnCheck::Forget) {
                driver.world.signal(Signal::FillLogs);
                driver.deliver_signals(self);
            }
            if !driver.step(self, end) {
                return driver.world.violations.extend(self.late(&driver.world));
            }
        }
    }
}

impl ChurnWorkload {
    /// Creates the tenants, which have no keyspaces yet, and schedules their first requests.
    pub(crate) fn new(prng: Prng, world: &mut World) -> Self {
        let tenants = Default::default();
        let mut churn = Self {
            prng,
            last: 0,
            tenants,
            pending: Default::default(),
            abandoned: Default::default(),
            final_check: None,
            living: Default::default(),
        };
        for tenant in 0..TENANTS {
            world.set_timer(world.params.election, ActorDue(tenant));
            let new = churn.tenant(tenant);
            churn.tenants.push(new);
        }
        churn
    }

    fn on_response(&mut self, id: RequestId, response: &Response, world: &mut World) {
        let Some(Sent { node, actor, kind, .. }) = self.pending.take(id) else { return };
        if let Some(what) = self.check_response(actor, &kind, response, world) {
            let keyspace = self.tenants.get(actor).map_or("", |tenant| tenant.name.as_str());
            let what = format!("{}, responding to {kind} for {keyspace}: {what}", name(node));
            world.violations.push(Violation::new("deleted", what));
        }
        self.schedule_next(actor, world);
    }

    /// Creates a tenant with a unique keyspace name.
    fn tenant(&mut self, at: usize) -> Tenant {
        self.last += 1;
        let name = format!("{PREFIX}{}", self.last);
        let contents = ExpectedContents::default();
        let service = if at == 0 { ServiceKind::Etcd } else { ServiceKind::Counter };
        Tenant { name, service, shards: None, requests: 0, contents, may_appear: false }
    }

    /// Returns a violation for the final check that did not pass in time.
    fn late(&self, world: &World) -> Option<Violation> {
        let what = match self.final_check? {
            ChurnCheck::Done => return None,
            ChurnCheck::Forget => return self.leftovers(world),
            ChurnCheck::Delete => "the keyspaces could not be deleted".into(),
            ChurnCheck::Create => "no keyspace could be created after all nodes restarted".into(),
            ChurnCheck::Serve(node) => format!("{} did not serve a new keyspace", name(node)),
        };
        let what =
            format!("{what} within {ELECTIONS_MAX} election timeouts{}", world.hosts.shards());
        Some(Violation::new("deleted", what))
    }

    fn leftovers(&self, world: &World) -> Option<Violation> {
        (0..world.size())
            .find_map(|node| leftovers(node, &world.hosts.at(node).disk.held(), &self.living))
    }

    /// Sends a tenant's next request.
    fn on_timer(&mut self, tenant: usize, world: &mut World) {
        if self.pending.has(tenant) {
            return;
        }
        let any = self.prng.pick(&world.up()).copied();
        let (node, requested, request) = match (self.final_check, any) {
            (Some(ChurnCheck::Done), _) => return,
            (Some(_), _) if tenant > 0 => return,
            (Some(ChurnCheck::Forget), _) => {
                if self.leftovers(world).is_none() {
                    (0..world.size()).for_each(|node| world.restart(node));
                    self.final_check = Some(ChurnCheck::Create);
                }
                return self.schedule_next(tenant, world);
            }
            (_, None) => return self.schedule_next(tenant, world),
            (Some(ChurnCheck::Serve(node)), _) => (node, ChurnRequest::Keys, self.keys(tenant)),
            (Some(ChurnCheck::Delete), Some(any)) => match self.abandoned.last().cloned() {
                Some(name) => (any, ChurnRequest::Abandon, delete(&name)),
                None => (
                    any,
                    ChurnRequest::List,
                    generate::of_cluster(Body::Read(StateQuery::Keyspaces)),
                ),
            },
            (Some(ChurnCheck::Create), Some(any)) => {
                (any, ChurnRequest::Create, self.create(tenant, world))
            }
            (None, Some(any)) => {
                let (requested, request) = self.next(tenant, world);
                (any, requested, request)
            }
        };
        if !self.pending.send(tenant, node, requested, request, world) {
            self.schedule_next(tenant, world);
        }
    }

    fn schedule_next(&mut self, tenant: usize, world: &mut World) {
        let wait = self.prng.span(Duration::ZERO, world.params.election / 4);
        world.set_timer(wait, ActorDue(tenant));
    }

    /// Returns a tenant's next request.
    fn next(&mut self, at: usize, world: &World) -> (ChurnRequest, Request) {
        let Some(tenant) = self.tenants.get_mut(at).filter(|tenant| tenant.shards.is_some()) else {
            let abandoned = self.abandoned.last().filter(|_| self.prng.chance(1, 4));
            return match abandoned {
                Some(name) => (ChurnRequest::Abandon, delete(name)),
                None => (ChurnRequest::Create, self.create(at, world)),
            };
        };
        if tenant.requests == 0 {
            return (ChurnRequest::Delete, delete(&tenant.name));
        }
        tenant.requests -= 1;
        if self.prng.chance(1, 3) {
            return (ChurnRequest::Keys, self.keys(at));
        }
        self.last += 1;
        let keyspace = KeyspaceId::named(&tenant.name);
        if tenant.service == ServiceKind::Counter {
            let add = event::Command::Counter(Add(1));
            return (ChurnRequest::Put(self.last), generate::request(keyspace, Body::Write(add)));
        }
        let put = Put {
            key: format!("{:08}", self.last).into(),
            value: Some(vec![7; self.prng.below(2_000) as usize].into()),
            lease: Some(0),
            want_previous: false,
        };
        (
            ChurnRequest::Put(self.last),
            generate::request(keyspace, Body::Write(Command::Put(put).into())),
        )
    }

    fn create(&mut self, at: usize, world: &World) -> Request {
        // If members can leave, the remaining nodes must be able to hold all replicas.
        let replicas_max = (world.size() - usize::from(world.params.changes_members())).min(3);
        let new = NewKeyspace {
            name: self.tenants.get(at).map(|tenant| tenant.name.clone()).unwrap_or_default(),
            service: self.tenants.get(at).map(|tenant| tenant.service).unwrap_or_default(),
            shards: self.prng.between(1, world.params.churn) as usize,
            replicas: Some(self.prng.between(1, replicas_max as u64) as usize),
            partition: Partition::default(),
            protocol: None,
        };
        generate::of_cluster(Body::ChangeKeyspaces(KeyspaceChange::Create(new)))
    }

    fn keys(&self, at: usize) -> Request {
        let tenant = self.tenants.get(at);
        let keyspace = KeyspaceId::named(tenant.map_or("", |tenant| tenant.name.as_str()));
        match tenant.map(|tenant| tenant.service) {
            Some(ServiceKind::Counter) => {
                generate::request(keyspace, Body::Read(any_model::counter::Query.into()))
            }
            _ => generate::keys_of(keyspace),
        }
    }

    fn on_unknown(&mut self, at: usize, requested: &ChurnRequest) {
        let Some(tenant) = self.tenants.get_mut(at) else { return };
        match requested {
            ChurnRequest::Create => tenant.may_appear = true,
            ChurnRequest::Put(key) => tenant.contents.on_write(*key, false),
            ChurnRequest::Delete => {
                let new = self.tenant(at);
                let old = self.tenants.get_mut(at).map(|tenant| core::mem::replace(tenant, new));
                self.abandoned.extend(old.map(|tenant| tenant.name));
            }
            ChurnRequest::Keys | ChurnRequest::Abandon | ChurnRequest::List => {}
        }
    }

    /// Handles a response. Returns a description of the violation, if there is one.
    fn check_response(
        &mut self,
        at: usize,
        requested: &ChurnRequest,
        response: &Response,
        world: &mut World,
    ) -> Option<String> {
        let tenant = self.tenants.get_mut(at)?;
        match (requested, response) {
            (
                ChurnRequest::Keys | ChurnRequest::Put(_),
                Response::Error(RequestError::Bad(BadRequest::NoSuchKeyspace)),
            ) => {
                return Some("an existing keyspace was reported as not found".into());
            }
            (_, Response::Error(_)) => self.on_unknown(at, requested),
            (ChurnRequest::Create, Response::Keyspaces(all)) => {
                let made = all.iter().find(|it| it.name == tenant.name);
                let Some(made) = made else { return Some("the new keyspace is not listed".into()) };
                tenant.shards = Some(made.shards.len());
                self.on_created(at);
            }
            (ChurnRequest::Create, Response::KeyspaceUnchanged(KeyspaceError::Exists)) => {
                if !tenant.may_appear {
                    return Some("a deleted keyspace was reported as existing".into());
                }
                tenant.shards = Some(0);
                self.on_created(at);
            }
            (ChurnRequest::Create, Response::KeyspaceUnchanged(_)) => {}
            (
                ChurnRequest::Put(key),
                Response::Service(
                    ServiceResponse::Etcd(etcd::Response {
                        result: Ok(OpResult::Put { .. }), ..
                    })
                    | ServiceResponse::Counter(_),
                ),
            ) => {
                tenant.contents.on_write(*key, true);
            }
            (ChurnRequest::Keys, Response::Service(response)) => {
                let found = match response {
                    ServiceResponse::Etcd(etcd::Response {
                        result: Ok(OpResult::Range(found)),
                        ..
                    }) => tenant.contents.check(&generate::numbers(found)),
                    ServiceResponse::Counter(count) => tenant.contents.check_count(count.sum),
                    _ => return Some(describe::unexpected(&Response::Service(response.clone()))),
                };
                self.on_served(world);
                return found.map(|violation| violation.what);
            }
            (ChurnRequest::Delete, Response::Keyspaces(all)) => {
                world.counts.deleted += tenant.shards.take().unwrap_or_default() as u64;
                let stays = all.iter().any(|it| it.name == tenant.name);
                return stays.then(|| "the deleted keyspace is still listed".into());
            }
            (ChurnRequest::Abandon, Response::Keyspaces(_) | Response::KeyspaceUnchanged(_)) => {
                self.abandoned.pop();
            }
            (ChurnRequest::List, Response::Keyspaces(all)) => self.on_list(all),
            (_, other) => return Some(describe::unexpected(other)),
        }
        None
    }

    /// Advances the final read check to the next node.
    fn on_served(&mut self, world: &World) {
        if let Some(ChurnCheck::Serve(node)) = self.final_check {
            let next = node + 1;
            let all = next >= world.size();
            self.final_check = Some(if all { ChurnCheck::Done } else { ChurnCheck::Serve(next) });
        }
    }

    fn on_created(&mut self, at: usize) {
        let requests = self.prng.below(REQUESTS_MAX);
        if let Some(tenant) = self.tenants.get_mut(at) {
            tenant.contents.on_created();
            tenant.requests = requests;
        }
        if self.final_check == Some(ChurnCheck::Create) {
            self.final_check = Some(ChurnCheck::Serve(0));
        }
    }

    /// Marks the remaining tenant keyspaces for deletion.
    fn on_list(&mut self, all: &[Keyspace]) {
        let names = all.iter().map(|keyspace| &keyspace.name);
        self.abandoned.extend(names.filter(|name| name.starts_with(PREFIX)).cloned());
        if self.abandoned.is_empty() && self.pending.is_empty() {
            let shards = all.iter().flat_map(|keyspace| &keyspace.shards).map(|shard| shard.group);
            self.living = shards.chain([GroupId::METADATA, GroupId::DEFAULT]).collect();
            self.final_check = Some(ChurnCheck::Forget);
        }
    }
}

fn delete(name: &str) -> Request {
    generate::of_cluster(Body::ChangeKeyspaces(KeyspaceChange::Remove(KeyspaceId::named(name))))
}

impl fmt::Display for ChurnRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Create => "a create request",
            Self::Put(_) => "a put",
            Self::Keys => "a read of all keys",
            Self::Delete | Self::Abandon => "a delete request",
            Self::List => "a list request",
        })
    }
}
