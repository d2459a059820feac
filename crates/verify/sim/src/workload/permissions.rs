//! A workload that repeatedly grants and revokes a user's permission during faults.
//!
//! An administrator creates a keyspace and a user, grants the user a role with access to the
//! keyspace, deletes the role, and grants a new one. The user keeps sending requests, whether or
//! not they are permitted. Since the user is the keyspace's only writer, the expected state is
//! simple to compute ([`ExpectedPermission`]). After the faults end, every node must serve the user
//! again.
//!
//! ```text
//!   create role --> grant permission --> grant role to user --> delete role
//!        ^                                                           |
//!        +------------- read the keyspace several times <------------+
//! ```
//!
//! A request without a response may take effect much later. Role names are therefore never reused,
//! so that a late change to a deleted role has no effect.
//!
//! Once authentication is enabled, an anonymous intruder sends all kinds of requests, including to
//! nodes that have just started. The administrator and the user deliberately use the same sequence
//! numbers for their writes.

use super::pending::{Pending, Sent};
use super::{Driver, Workload};
use crate::check::etcd::retries;
use crate::check::permissions;
use crate::check::permissions::ExpectedPermission;
use crate::record::Violation;
use crate::record::describe;
use crate::record::history::etcd_result;
use crate::record::name;
use crate::workload::generate;
use crate::world::{Message, Observed, World};
use base::prng::Prng;
use base::{GroupId, KeyspaceId, RequestId, Time};
use bytes::Bytes;
use core::fmt;
use core::time::Duration;
use etcd::{Command, KeyRange, OpResult, Put, Query, RangeQuery, Txn, TxnOp};
use metadata::keyspace::{KeyspaceChange, KeyspaceError, NewKeyspace, Partition, ServiceKind};
use metadata::users::{Access, Permission, ROOT, Scope, UsersChange, UsersError, UsersQuery};
use model::{Consistency, Forbidden, RequestError};
use node::event::{Body, Caller, MemberChange, Request, Response, StateQuery};
use std::collections::BTreeMap;

/// The name of both the keyspace and its user.
pub(super) const NAME: &str = "ann";

/// The number of actors: the administrator, the clients that act as the user, and the intruder.
const ACTORS: usize = 5;
const INTRUDER: usize = ACTORS - 1;

/// The deadline for the final checks, in election timeouts.
const ELECTIONS_MAX: u32 = 200;

/// The administrator's steps, in order. The steps from `Role` onward repeat in a loop.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum AdminStep {
    /// Enables authentication. This comes before creating the keyspace, because a node that has not
    /// applied it yet serves weak reads to anyone.
    Begin,
    Keyspace,
    User,
    Role,
    GrantPermission,
    GrantRole,
    DeleteRole,
    /// Reads the keyspace this many more times.
    Read(u64),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum PermissionRequest {
    /// A step performed by the administrator.
    Step(AdminStep),
    /// A user request that requires the permission.
    Use { weak: bool },
    /// An idempotent put by the user, which requires the permission.
    IdempotentPut,
    /// A user request that is never permitted.
    Forbidden,
    /// A no-op transaction by the administrator, with the same sequence number as one of the user's
    /// puts.
    SameNumber,
}

/// The timer for an actor's next request.
struct ActorDue(usize);

/// The permission workload.
#[derive(Debug)]
pub(crate) struct PermissionWorkload {
    prng: Prng,
    stage: AdminStep,
    /// The number of the role that is currently being granted or revoked.
    role: u64,
    permission: ExpectedPermission,
    /// The time since which authentication has been enabled.
    secured: Option<Time>,
    /// A counter for generating unique keys.
    last: u64,
    pending: Pending<PermissionRequest>,
    /// The target node of each of the intruder's pending requests.
    intrusions: BTreeMap<RequestId, usize>,
    stopped: bool,
    /// During the final check, the number of nodes that have served the user.
    served: Option<usize>,
}

impl Workload for PermissionWorkload {
    fn on_message(&mut self, message: &Message, world: &mut World) {
        if let Some(ActorDue(actor)) = message.get() {
            self.on_timer(*actor, world);
        }
    }

    fn on_observed(&mut self, observed: &Observed, world: &mut World) {
        match observed {
            Observed::Response { id, response, .. } => self.on_response(*id, response, world),
            Observed::Down { node } => {
                self.intrusions.retain(|_, at| at != node);
                for sent in self.pending.take_lost(*node) {
                    self.schedule_next(sent.actor, world);
                }
            }
            _ => {}
        }
    }

    fn stop(&mut self, _world: &mut World) {
        self.stopped = true;
    }

    /// Checks that every node serves the user once more.
    fn verify(&mut self, driver: &mut Driver) {
        self.stopped = false;
        self.served = Some(0);
        (0..ACTORS).for_each(|actor| driver.world.set_timer(Duration::ZERO, ActorDue(actor)));
        let end = driver.world.now() + driver.world.params.election_budget() * ELECTIONS_MAX;
        if !driver.run_until(self, end, |it, world| it.served >= Some(world.size())) {
            driver.world.violations.extend(self.late(&driver.world));
        }
        self.stopped = true;
    }
}

impl PermissionWorkload {
    /// Creates the workload and schedules its first requests.
    pub(crate) fn new(prng: Prng, world: &mut World) -> Self {
        (0..ACTORS).for_each(|actor| world.set_timer(world.params.election, ActorDue(actor)));
        let stage = AdminStep::Begin;
        let role = 0;
        let last = 0;
        let stopped = false;
        let served = None;
        Self {
            prng,
            stage,
            role,
            permission: Default::default(),
            secured: Default::default(),
            last,
            pending: Default::default(),
            intrusions: Default::default(),
            stopped,
            served,
        }
    }

    fn on_response(&mut self, id: RequestId, response: &Response, world: &mut World) {
        if let Some(node) = self.intrusions.remove(&id) {
            world.counts.intrusions += 1;
            world.violations.extend(permissions::check_anonymous(node, response));
        }
        let Some(Sent { node, actor, at, kind }) = self.pending.take(id) else { return };
        if let Some(found) = self.check_response(node, at, kind, response, world) {
            let what = format!("{}, responding to {kind}: {}", name(node), found.what);
            world.violations.push(Violation::new("permissions", what));
        }
        self.schedule_next(actor, world);
    }

    /// Returns a violation for the node that did not serve the user in time.
    fn late(&self, world: &World) -> Option<Violation> {
        let node = self.served.filter(|node| *node < world.size())?;
        let node = name(node);
        let stage = self.stage;
        let what = format!(
            "{node} did not serve the user within {ELECTIONS_MAX} election timeouts (the \
             administrator's current step: {stage}){}",
            world.hosts.shards()
        );
        Some(Violation::new("permissions", what))
    }

    /// Sends an actor's next request.
    fn on_timer(&mut self, actor: usize, world: &mut World) {
        if self.stopped || self.pending.has(actor) {
            return;
        }
        let Some(any) = self.prng.pick(&world.up()).copied() else {
            return self.schedule_next(actor, world);
        };
        let node = self.served.filter(|node| actor > 0 && *node < world.size()).unwrap_or(any);
        let (requested, request) = match actor {
            0 => self.administrate(world),
            INTRUDER if self.secured.is_none() => return self.schedule_next(actor, world),
            INTRUDER => {
                self.intrude(any, world);
                return self.schedule_next(actor, world);
            }
            _ => self.next(),
        };
        if !self.pending.send(actor, node, requested, request, world) {
            self.schedule_next(actor, world);
        }
    }

    fn schedule_next(&mut self, actor: usize, world: &mut World) {
        let long = actor == 0 && self.stage == AdminStep::DeleteRole;
        let most = if long { world.params.election * 4 } else { world.params.election / 4 };
        // Sometimes keep the permission revoked for so long that even serializable reads must fail.
        let looks = matches!(self.stage, AdminStep::Read(_)) && actor == 0;
        let rest = if looks && self.prng.chance(1, 32) { Duration::from_secs(6) } else { most };
        let wait = self.prng.span(Duration::ZERO, rest);
        world.set_timer(wait, ActorDue(actor));
    }

    fn role(&self) -> Bytes {
        format!("role-{}", self.role).into()
    }

    /// Returns the administrator's next request.
    fn administrate(&mut self, world: &World) -> (PermissionRequest, Request) {
        let change = |change| generate::of_cluster(Body::ChangeUsers(change));
        let request = match self.stage {
            AdminStep::Keyspace => {
                // If members can leave, the remaining nodes must be able to hold all replicas.
                let most = (world.size() - usize::from(world.params.changes_members())).min(3);
                let new = NewKeyspace {
                    name: NAME.into(),
                    service: ServiceKind::Etcd,
                    shards: self.prng.between(1, 3) as usize,
                    replicas: Some(most),
                    partition: Partition::default(),
                    protocol: None,
                };
                generate::of_cluster(Body::ChangeKeyspaces(KeyspaceChange::Create(new)))
            }
            AdminStep::Begin => change(UsersChange::Begin {
                password: Bytes::from_static(b"hash"),
                secret: Bytes::from_static(b"secret"),
            }),
            AdminStep::User => change(UsersChange::AddUser { name: NAME.into(), password: None }),
            AdminStep::Role => {
                // Use a new name for each attempt, because an earlier one may take effect late.
                self.role += 1;
                change(UsersChange::AddRole(self.role()))
            }
            AdminStep::GrantPermission => {
                let key = Bytes::from_static(b"0");
                let range_end = Bytes::from_static(b"a");
                let scope = Scope { keyspace: keyspace(), key, range_end };
                let permission = Permission { scope, access: Access::ReadWrite };
                change(UsersChange::GrantPermission { role: self.role(), permission })
            }
            AdminStep::GrantRole => {
                self.permission.on_given();
                change(UsersChange::GrantRole { user: NAME.into(), role: self.role() })
            }
            AdminStep::DeleteRole => change(UsersChange::DeleteRole(self.role())),
            AdminStep::Read(_) => generate::keys_of(keyspace()),
        };
        (PermissionRequest::Step(self.stage), request)
    }

    /// Sends an anonymous request. The intruder does not wait for responses, because a node that
    /// cannot respond right now is the most likely to have outdated auth state.
    fn intrude(&mut self, node: usize, world: &mut World) {
        let read = |query| generate::of_cluster(Body::Read(query));
        let change = |change| generate::of_cluster(Body::ChangeUsers(change));
        let snapshot = || Body::Read(StateQuery::Snapshot { partial: false });
        let other = world.hosts.at(self.prng.below(world.size() as u64) as usize).id;
        let request = match self.prng.below(12) {
            0 => change(UsersChange::Disable),
            1 => change(UsersChange::GrantRole { user: NAME.into(), role: ROOT.into() }),
            2 => {
                let peer_urls = vec!["http://intruder:1".into()];
                generate::of_cluster(Body::ChangeMembers(MemberChange::Add {
                    peer_urls,
                    learner: true,
                }))
            }
            3 => generate::of_cluster(Body::ChangeMembers(MemberChange::Remove(other))),
            4 => generate::of_cluster(Body::ChangeKeyspaces(KeyspaceChange::Remove(keyspace()))),
            5 => generate::of_cluster(Body::MoveLeader(other)),
            6 => generate::request(KeyspaceId(GroupId::METADATA.0), snapshot()),
            7 => generate::of_cluster(snapshot()),
            8 => read(StateQuery::Users(UsersQuery::Users)),
            9 => read(StateQuery::Members),
            10 => read(Query::Alarms.into()),
            _ => Request { caller: Caller::Anonymous, ..self.same_number() },
        };
        if let Some(id) = world.request_unchanged(node, request) {
            self.intrusions.insert(id, node);
        }
    }

    /// Builds a no-op write with the same key and sequence number as a recent or upcoming put by
    /// the user.
    fn same_number(&mut self) -> Request {
        let number = self.prng.between(self.last.saturating_sub(4), self.last + 4);
        let read = TxnOp::Range(RangeQuery::of(KeyRange::One(format!("{number:08}").into())));
        let txn = Txn { compare: Vec::new(), success: vec![read], failure: Vec::new() };
        let request = generate::request(keyspace(), Body::Write(Command::Txn(txn).into()));
        Request { sequence: Some((number, 1)), ..request }
    }

    /// Returns the user's next request.
    fn next(&mut self) -> (PermissionRequest, Request) {
        let caller = Caller::User { name: NAME.into(), since: u64::MAX };
        self.last += 1;
        let put = |key: String| Put {
            key: key.into(),
            value: Some(Bytes::new()),
            lease: Some(0),
            want_previous: false,
        };
        let own = put(format!("{:08}", self.last));
        let write = |command: Command| generate::request(keyspace(), Body::Write(command.into()));
        let drawn = if self.served.is_some() { 0 } else { self.prng.below(9) };
        let (requested, request) = match drawn {
            0 | 1 => (PermissionRequest::Use { weak: false }, write(Command::Put(own))),
            2 | 3 => {
                let sequence = Some((self.last, 1));
                (PermissionRequest::IdempotentPut, Request { sequence, ..write(Command::Put(own)) })
            }
            7 => return (PermissionRequest::SameNumber, self.same_number()),
            4 => (PermissionRequest::Use { weak: false }, generate::keys_of(keyspace())),
            5 | 6 => {
                let read = generate::keys_of(keyspace()).with(Consistency::EVENTUAL);
                (PermissionRequest::Use { weak: true }, read)
            }
            _ => {
                // Permissions are checked before it is known which branch will be taken.
                let own = vec![TxnOp::Put(own)];
                let other = vec![TxnOp::Put(put("other".into()))];
                let txn = Txn { compare: Vec::new(), success: own, failure: other };
                (PermissionRequest::Forbidden, write(Command::Txn(txn)))
            }
        };
        (requested, Request { caller, ..request })
    }

    fn check_response(
        &mut self,
        node: usize,
        at: Time,
        requested: PermissionRequest,
        response: &Response,
        world: &mut World,
    ) -> Option<Violation> {
        let done = match response {
            etcd_result!(Ok(reply)) => Some(reply),
            _ => None,
        };

        let wrong = |what: String| Some(Violation::new("permissions", what));
        match (requested, response) {
            (PermissionRequest::Use { weak }, _) if done.is_some() => {
                self.served = self.served.map(|served| served + usize::from(served == node));
                self.permission.on_served(at, weak)
            }
            (PermissionRequest::Use { .. }, _) => None,
            (PermissionRequest::IdempotentPut, _) => {
                retries::check_own_reply(true, done?).or_else(|| self.permission.on_served(at, false))
            }
            (PermissionRequest::SameNumber, _) => retries::check_own_reply(false, done?),
            (PermissionRequest::Forbidden, _) => done
                .filter(|_| self.secured.is_some_and(|secured| at > secured))
                .and_then(|_| wrong("a transaction with a forbidden branch succeeded".into())),
            (PermissionRequest::Step(_), Response::Error(RequestError::Forbidden(Forbidden::Denied) | RequestError::Forbidden(Forbidden::Unauthenticated))) => {
                wrong("the administrator was denied permission".into())
            }
            // The request may still take effect.
            (_, Response::Error(_) | Response::RevocationPending(_)) => None,
            (PermissionRequest::Step(AdminStep::Read(left)), _) => {
                let Some(OpResult::Range(found)) = done else { return wrong(describe::unexpected(response)) };
                self.stage = left.checked_sub(1).map_or(AdminStep::Role, AdminStep::Read);
                self.permission.on_read(at, &generate::numbers(found))
            }
            (PermissionRequest::Step(stage), Response::Users(Ok(_)) | Response::Keyspaces(_))
            // An earlier attempt succeeded.
            | (PermissionRequest::Step(stage @ AdminStep::Keyspace), Response::KeyspaceUnchanged(KeyspaceError::Exists))
            | (PermissionRequest::Step(stage @ AdminStep::User), Response::Users(Err(UsersError::UserExists)))
            | (PermissionRequest::Step(stage @ AdminStep::DeleteRole), Response::Users(Err(UsersError::RoleUnknown))) => {
                self.on_step(stage, world);
                None
            }
            (PermissionRequest::Step(AdminStep::Keyspace), Response::KeyspaceUnchanged(_)) => None,
            (PermissionRequest::Step(_), other) => wrong(describe::unexpected(other)),
        }
    }

    /// Advances to the next step after the administrator has completed `done`.
    fn on_step(&mut self, done: AdminStep, world: &mut World) {
        self.stage = match done {
            AdminStep::Keyspace => AdminStep::User,
            AdminStep::Begin => {
                self.secured = Some(world.now());
                AdminStep::Keyspace
            }
            AdminStep::User => AdminStep::Role,
            AdminStep::Role => AdminStep::GrantPermission,
            AdminStep::GrantPermission => AdminStep::GrantRole,
            // During the final check, the user keeps the permission.
            AdminStep::GrantRole if self.served.is_some() => AdminStep::GrantRole,
            AdminStep::GrantRole => AdminStep::DeleteRole,
            AdminStep::DeleteRole => {
                world.counts.revoked += 1;
                self.permission.on_lost(world.now());
                AdminStep::Read(self.prng.between(1, 4))
            }
            AdminStep::Read(left) => AdminStep::Read(left),
        };
    }
}

fn keyspace() -> KeyspaceId {
    KeyspaceId::named(NAME)
}

impl fmt::Display for AdminStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Begin => "enable authentication",
            Self::Keyspace => "create the keyspace",
            Self::User => "add the user",
            Self::Role => "add a role",
            Self::GrantPermission => "grant the permission",
            Self::GrantRole => "grant the role",
            Self::DeleteRole => "delete the role",
            Self::Read(_) => "read the keyspace",
        })
    }
}

impl fmt::Display for PermissionRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Step(step) => write!(f, "the administrator's request to {step}"),
            Self::Use { weak: true } => f.write_str("a serializable read by the user"),
            Self::Use { weak: false } => f.write_str("a request by the user"),
            Self::IdempotentPut => f.write_str("an idempotent put by the user"),
            Self::Forbidden => f.write_str("a forbidden request by the user"),
            Self::SameNumber => f.write_str("a write with another user's sequence number"),
        }
    }
}
