//! A workload in which tenants repeatedly create a keyspace, write to it, delete it and re-create it under the same
//! name.
//!
//! A re-created keyspace must start empty and keep its writes ([`ExpectedContents`]). Every other keyspace is a counter.
//! After healing, all of them are deleted. No node may then keep any of their data, even if it was down at the time,
//! and logs must forget them as segments are dropped ([`leftovers`]). Finally all nodes restart, and each must serve
//! a new keyspace.
//!
//! A deletion with an unknown outcome may take effect at any later time, so its tenant switches to a new name.

use crate::check::deleted::{ExpectedContents, leftovers};
use crate::record::Violation;
use crate::record::name;
use crate::workload::generate;
use crate::world::{Timer, World};
use base::prng::Prng;
use base::{GroupId, KeyspaceId, RequestId};
use core::time::Duration;
use kv::command::{Command, OpReply, Put, Reply, RequestError};
use metadata::keyspace::{
    Keyspace, KeyspaceChange, KeyspaceError, NewKeyspace, Partition, ServiceKind,
};
use node::event::{self, Answer, Body, Query, Request, Response, StateQuery};
use service::counter::Add;
use std::collections::{BTreeMap, BTreeSet};

/// How the names of these keyspaces begin.
const PREFIX: &str = "tenant-";

const TENANTS: usize = 2;

/// Writes and reads between two deletions, at the most.
const REQUESTS_MAX: u64 = 16;

/// The deadline of the final checks, in election timeouts.
pub(crate) const ELECTIONS_MAX: u32 = 400;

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
    /// All of these keyspaces can be deleted,
    Delete,
    /// all nodes forget them,
    Forget,
    /// a new one can be made after all nodes have started again,
    Create,
    /// and this node serves it.
    Serve(usize),
    Nothing,
}

/// A client that repeatedly re-creates its keyspace.
#[derive(Debug)]
struct Tenant {
    /// The name of its keyspace.
    name: String,
    /// What that holds.
    service: ServiceKind,
    /// How many shards it has, if it is there.
    shards: Option<usize>,
    /// Requests until it is deleted.
    requests: u64,
    contents: ExpectedContents,
    /// Whether it was created is unknown: that may still happen, at any time.
    may_appear: bool,
}

/// The keyspace creation and deletion workload.
#[derive(Debug)]
pub struct ChurnWorkload {
    prng: Prng,
    /// An election timeout.
    election_timeout: Duration,
    /// The most shards of a keyspace.
    shards_max: u64,
    /// Grows with every key and every name.
    last: u64,
    tenants: Vec<Tenant>,
    /// The node, tenant and kind of each pending request.
    waiting: BTreeMap<RequestId, (usize, usize, ChurnRequest)>,
    /// Unused keyspaces that may still exist.
    abandoned: Vec<String>,
    final_check: Option<ChurnCheck>,
    /// The groups that are left when all of these keyspaces are deleted.
    living: BTreeSet<GroupId>,
}

impl ChurnWorkload {
    /// Creates tenants without keyspaces and schedules their first requests.
    pub fn new(shards_max: u64, election_timeout: Duration, prng: Prng, world: &mut World) -> Self {
        (0..TENANTS)
            .for_each(|tenant| world.set_timer(election_timeout, Timer::ChurnWorkload(tenant)));
        let (tenants, waiting, abandoned, living) = Default::default();
        let (last, final_check) = (0, None);
        let mut churn = Self {
            prng,
            election_timeout,
            shards_max,
            last,
            tenants,
            waiting,
            abandoned,
            final_check,
            living,
        };
        for tenant in 0..TENANTS {
            let new = churn.tenant(tenant);
            churn.tenants.push(new);
        }
        churn
    }

    /// A new tenant with a unique name.
    fn tenant(&mut self, at: usize) -> Tenant {
        self.last += 1;
        let (name, contents) = (format!("{PREFIX}{}", self.last), ExpectedContents::default());
        let service = if at == 0 { ServiceKind::Etcd } else { ServiceKind::Counter };
        Tenant { name, service, shards: None, requests: 0, contents, may_appear: false }
    }

    /// Nothing new is made or deleted.
    pub const fn stop(&mut self) {
        if self.final_check.is_none() {
            self.final_check = Some(ChurnCheck::Nothing);
        }
    }

    /// Starts the final checks, after healing.
    pub fn finish(&mut self, world: &mut World) {
        self.final_check = Some(ChurnCheck::Delete);
        world.set_timer(Duration::ZERO, Timer::ChurnWorkload(0));
    }

    /// Whether the final checks have passed.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.final_check == Some(ChurnCheck::Nothing)
    }

    /// Whether the current check needs writes, so that logs drop segments.
    #[must_use]
    pub fn wants_writes(&self) -> bool {
        self.final_check == Some(ChurnCheck::Forget)
    }

    /// Reports the final check that is unmet at the deadline.
    pub fn late(&self, world: &World) -> Option<Violation> {
        let what = match self.final_check? {
            ChurnCheck::Nothing => return None,
            ChurnCheck::Forget => return self.leftovers(world),
            ChurnCheck::Delete => "keyspaces cannot be deleted".into(),
            ChurnCheck::Create => {
                "no keyspace can be made after all nodes have started again".into()
            }
            ChurnCheck::Serve(node) => format!("{} does not serve a new keyspace", name(node)),
        };
        let what = format!("{what} within {ELECTIONS_MAX} election timeouts{}", world.shards());
        Some(Violation::new("deleted", what))
    }

    fn leftovers(&self, world: &World) -> Option<Violation> {
        (0..world.size()).find_map(|node| leftovers(node, &world.held(node), &self.living))
    }

    /// Sends a tenant's next request.
    pub fn on_timer(&mut self, tenant: usize, world: &mut World) {
        if self.waiting.values().any(|(_, other, _)| *other == tenant) {
            return;
        }
        let any = self.prng.pick(&world.up()).copied();
        let (node, asked, request) = match (self.final_check, any) {
            (Some(ChurnCheck::Nothing), _) => return,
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
                let (asked, request) = self.next(tenant, world);
                (any, asked, request)
            }
        };
        match world.ask(node, request) {
            Some(id) => drop(self.waiting.insert(id, (node, tenant, asked))),
            None => self.schedule_next(tenant, world),
        }
    }

    fn schedule_next(&mut self, tenant: usize, world: &mut World) {
        let wait = self.prng.span(Duration::ZERO, self.election_timeout / 4);
        world.set_timer(wait, Timer::ChurnWorkload(tenant));
    }

    /// What a tenant asks next.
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
        let replicas_max = (world.size() - usize::from(world.changes_members())).min(3);
        let new = NewKeyspace {
            name: self.tenants.get(at).map(|tenant| tenant.name.clone()).unwrap_or_default(),
            service: self.tenants.get(at).map(|tenant| tenant.service).unwrap_or_default(),
            shards: self.prng.between(1, self.shards_max) as usize,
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
                generate::request(keyspace, Body::Read(Query::Count.into()))
            }
            _ => generate::keys_of(keyspace),
        }
    }

    /// Handles a response and returns whether it belongs to this workload.
    pub fn on_answer(&mut self, id: RequestId, answer: &Response, world: &mut World) -> bool {
        let Some((node, tenant, asked)) = self.waiting.remove(&id) else { return false };
        if let Some(what) = self.check_response(tenant, &asked, answer, world) {
            let keyspace = self.tenants.get(tenant).map(|tenant| tenant.name.as_str());
            let keyspace = keyspace.unwrap_or_default();
            let what = format!("{}, asked {keyspace} for {asked:?}: {what}", name(node));
            world.violations.push(Violation::new("deleted", what));
        }
        self.schedule_next(tenant, world);
        true
    }

    /// Handles a node crash: the outcomes of its pending requests stay unknown.
    pub fn on_gone(&mut self, node: usize, world: &mut World) {
        let lost = self.waiting.iter().filter(|(_, (at, ..))| *at == node);
        let lost: Vec<RequestId> = lost.map(|(id, _)| *id).collect();
        for (_, tenant, asked) in
            lost.iter().filter_map(|id| self.waiting.remove(id)).collect::<Vec<_>>()
        {
            self.on_unknown(tenant, &asked);
            self.schedule_next(tenant, world);
        }
    }

    fn on_unknown(&mut self, at: usize, asked: &ChurnRequest) {
        let Some(tenant) = self.tenants.get_mut(at) else { return };
        match asked {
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

    /// Processes a response and describes the violation, if any.
    fn check_response(
        &mut self,
        at: usize,
        asked: &ChurnRequest,
        answer: &Response,
        world: &mut World,
    ) -> Option<String> {
        let tenant = self.tenants.get_mut(at)?;
        match (asked, answer) {
            (
                ChurnRequest::Keys | ChurnRequest::Put(_),
                Response::Error(RequestError::NoSuchKeyspace),
            ) => {
                return Some("it is there".into());
            }
            (_, Response::Error(_)) => self.on_unknown(at, asked),
            (ChurnRequest::Create, Response::Keyspaces(all)) => {
                let made = all.iter().find(|it| it.name == tenant.name);
                let Some(made) = made else { return Some("it is not there".into()) };
                tenant.shards = Some(made.shards.len());
                self.on_created(at);
            }
            (ChurnRequest::Create, Response::KeyspaceUnchanged(KeyspaceError::Exists)) => {
                if !tenant.may_appear {
                    return Some("it was deleted".into());
                }
                tenant.shards = Some(0);
                self.on_created(at);
            }
            (ChurnRequest::Create, Response::KeyspaceUnchanged(_)) => {}
            (
                ChurnRequest::Put(key),
                Response::Service(
                    Answer::Kv(Reply { result: Ok(OpReply::Put { .. }), .. }) | Answer::Count(_),
                ),
            ) => {
                tenant.contents.on_write(*key, true);
            }
            (ChurnRequest::Keys, Response::Service(answer)) => {
                let found = match answer {
                    Answer::Kv(Reply { result: Ok(OpReply::Range(found)), .. }) => {
                        tenant.contents.check(&generate::numbers(found))
                    }
                    Answer::Count(count) => tenant.contents.check_count(count.sum),
                    other => return Some(format!("{other:?}")),
                };
                self.on_served(world);
                return found.map(|violation| violation.what);
            }
            (ChurnRequest::Delete, Response::Keyspaces(all)) => {
                world.counts.deleted += tenant.shards.take().unwrap_or_default() as u64;
                let stays = all.iter().any(|it| it.name == tenant.name);
                return stays.then(|| "it is there still".into());
            }
            (ChurnRequest::Abandon, Response::Keyspaces(_) | Response::KeyspaceUnchanged(_)) => {
                self.abandoned.pop();
            }
            (ChurnRequest::List, Response::Keyspaces(all)) => self.on_list(all),
            (_, other) => return Some(format!("{other:?}")),
        }
        None
    }

    /// Advances the final read check to the next node.
    fn on_served(&mut self, world: &World) {
        if let Some(ChurnCheck::Serve(node)) = self.final_check {
            let next = node + 1;
            let all = next >= world.size();
            self.final_check =
                Some(if all { ChurnCheck::Nothing } else { ChurnCheck::Serve(next) });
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
        if self.abandoned.is_empty() && self.waiting.is_empty() {
            let shards = all.iter().flat_map(|keyspace| &keyspace.shards).map(|shard| shard.group);
            self.living = shards.chain([GroupId::METADATA, GroupId::DEFAULT]).collect();
            self.final_check = Some(ChurnCheck::Forget);
        }
    }
}

fn delete(name: &str) -> Request {
    generate::of_cluster(Body::ChangeKeyspaces(KeyspaceChange::Remove(KeyspaceId::named(name))))
}
