//! Randomly adds, removes, drains and crashes nodes while clients write to a single-shard and a
//! sharded keyspace. No acknowledged write may be lost, and all remaining nodes must end up with
//! the same data.

use crate::harness::pair;
use crate::harness::{Cluster, about, get, plain};
use base::prng::Prng;
use base::{GroupId, KeyspaceId, NodeId};
use consensus::kind::ProtocolKind;
use etcd::{Command, KeyRange, KvError, LeaseGrant, OpResult, Put, Query, RangeQuery};
use metadata::keyspace::{KeyspaceChange, NewKeyspace, Partition, ServiceKind};
use model::UnknownOutcome;
use node::event::{
    Body, Consistency, Member, MemberChange, Request, RequestError, Response, ServiceResponse,
    StateQuery,
};
use node::lane::boot::Booted;
use std::collections::BTreeSet;
use std::time::Duration;

const STEPS: usize = 72;
const ORDERS: &str = "orders";
/// The maximum number of nodes, including the three initial members.
const NODES_MAX: usize = 12;

struct Run {
    cluster: Cluster,
    prng: Prng,
    /// The node that is down because it crashed, if any.
    off: Option<usize>,
    acknowledged: Vec<(KeyspaceId, &'static str)>,
    /// A lease with attached keys in all shards. It is revoked at the end.
    lease: i64,
    leased: usize,
    /// The number of keys that are not attached to the lease.
    unleased: usize,
    changes: usize,
    /// How often a member was removed right after another needed member had crashed, before the
    /// leader could notice. The cluster is then unavailable until the crashed member returns.
    stuck: usize,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut cluster = Cluster::new();
        let mut prng = Prng::new(seed);
        cluster.put(0, "first", "v");
        let new = NewKeyspace {
            name: ORDERS.into(),
            service: ServiceKind::Etcd,
            shards: 1 + prng.below(6) as usize,
            replicas: Some(1 + prng.below(3) as usize),
            partition: Partition::default(),
            protocol: prng.pick(ProtocolKind::ALL).copied(),
        };
        let made = cluster.execute(0, plain(Body::ChangeKeyspaces(KeyspaceChange::Create(new))));
        assert!(matches!(made, Response::Keyspaces(_)), "{made:?}");
        let grant = Command::LeaseGrant(LeaseGrant { id: 0, ttl_s: 100_000 });
        let granted = cluster.execute(0, in_orders(grant));
        let Response::Service(ServiceResponse::Etcd(etcd::Response {
            result: Ok(OpResult::LeaseGrant { id: lease, .. }),
            ..
        })) = granted
        else {
            panic!("{granted:?}")
        };
        Self {
            cluster,
            prng,
            off: Default::default(),
            acknowledged: Default::default(),
            lease,
            leased: 0,
            unleased: 0,
            changes: 0,
            stuck: 0,
        }
    }

    /// Runs the scenario. Returns the number of membership changes, and how often the cluster was
    /// stuck.
    fn go(mut self) -> (usize, usize) {
        for step in 0..STEPS {
            match self.prng.below(12) {
                0..=3 => self.write(step),
                4 => self.join(),
                5 => self.remove(),
                6 | 7 => self.crash(),
                8 => self.drain(),
                9 => self.pass_time(),
                _ => self.start(),
            }
        }
        self.start();
        self.settle();
        (self.changes, self.stuck)
    }

    /// Returns the running nodes, including those that are still joining.
    fn alive(&self) -> Vec<usize> {
        (0..self.cluster.nodes.len()).filter(|at| self.cluster.nodes[*at].is_some()).collect()
    }

    fn any(&mut self) -> usize {
        let alive = self.alive();
        *self.prng.pick(&alive).unwrap()
    }

    fn write(&mut self, step: usize) {
        let key: &'static str = format!("k{step}").leak();
        let at = self.any();
        let keyspace = *self.prng.pick(&[KeyspaceId::DEFAULT, KeyspaceId::named(ORDERS)]).unwrap();
        let hangs = keyspace != KeyspaceId::DEFAULT && self.prng.below(3) == 0;
        let lease = Some(if hangs { self.lease } else { 0 });
        let command = Command::Put(Put { lease, ..pair(key, "v") });
        let response =
            self.cluster.respond_or_gone(at, about(keyspace, Body::Write(command.into())));
        if let Response::Service(ServiceResponse::Etcd(reply)) = response {
            assert!(reply.result.is_ok(), "{key} on {lease:?}: {reply:?}");
            self.leased += usize::from(hangs);
            self.unleased += usize::from(!hangs && keyspace != KeyspaceId::DEFAULT);
            self.acknowledged.push((keyspace, key));
        }
    }

    /// Lets time pass, during which shards move and long-absent nodes are replaced.
    fn pass_time(&mut self) {
        let until = self.cluster.now + Duration::from_secs(1 + self.prng.below(30));
        self.cluster.run(|cluster| cluster.now >= until);
    }

    fn drain(&mut self) {
        let members = self.members();
        let node = self.prng.pick(&members).unwrap().id;
        let on = self.prng.below(2) == 0;
        let at = self.any();
        let drain = KeyspaceChange::Drain { node, on };
        self.cluster.respond_or_gone(at, plain(Body::ChangeKeyspaces(drain)));
    }

    fn members(&mut self) -> Vec<Member> {
        for attempt in 0..40 {
            if attempt == 20 && self.off.is_some() {
                self.stuck += 1;
                self.start();
            }
            let at = self.any();
            let request = plain(Body::Read(StateQuery::Members)).with(Consistency::LINEARIZABLE);
            if let Response::Members(members) = self.cluster.respond_or_gone(at, request) {
                return members;
            }
        }
        panic!("nobody says who belongs to the cluster:{}", self.cluster.summary());
    }

    fn change(&mut self, change: MemberChange) -> Response {
        let at = self.any();
        let response = self.cluster.respond_or_gone(at, plain(Body::ChangeMembers(change)));
        self.changes +=
            usize::from(matches!(response, Response::Members(_) | Response::Joined { .. }));
        response
    }

    fn join(&mut self) {
        let count = self.cluster.nodes.len();
        if count == NODES_MAX || self.members().len() > 4 {
            return;
        }
        let peer_urls = vec![format!("http://joiner-{count}:2380")];
        if let Response::Joined { node, members } =
            self.change(MemberChange::Add { peer_urls, learner: false })
        {
            self.cluster.join(node, members);
        }
    }

    fn remove(&mut self) {
        let members = self.members();
        if members.len() > 2 {
            let node = self.prng.pick(&members).unwrap().id;
            self.change(MemberChange::Remove(node));
        }
    }

    /// Crashes a node. Only one node is down at a time, and only if the others form a quorum.
    fn crash(&mut self) {
        let members = self.members();
        let at = self.any();
        let nodes = || self.cluster.nodes.iter().flatten();
        let dying = self.cluster.nodes[at].as_ref().unwrap().me;
        let stays = |id| id != dying && nodes().any(|node| node.me == id);
        let enough = |group| {
            let leader = nodes().find(|node| node.lane.leads(group));
            let members = leader.and_then(|node| node.lane.members(group));
            members.is_some_and(|members| members.is_quorum(stays))
        };
        // The groups may be about to apply a membership change.
        let staying = members.iter().filter(|member| stays(member.id)).count();
        let shards = nodes().flat_map(|node| (2..8).map(GroupId).filter(|it| node.lane.leads(*it)));
        let groups: BTreeSet<GroupId> =
            shards.chain([GroupId::METADATA, GroupId::DEFAULT]).collect();
        // A shard without a leader may be about to elect one.
        let held =
            (2..8).map(GroupId).filter(|it| nodes().any(|node| node.lane.applied(*it).is_some()));
        let all_led = held.collect::<BTreeSet<_>>().is_subset(&groups);
        let enough = all_led && groups.into_iter().all(enough);
        if self.off.is_none() && enough && 2 * staying > members.len() {
            self.cluster.kill(at);
            self.off = Some(at);
        }
    }

    fn start(&mut self) {
        if let Some(at) = self.off.take() {
            self.cluster.start(at);
        }
    }

    /// Checks that every member has all data. A node that was removed while down may know no peer
    /// that could notify it, and a node that was added may never have been told.
    fn settle(&mut self) {
        let members: Vec<NodeId> = self.members().iter().map(|member| member.id).collect();
        let runs = |id: &NodeId| self.cluster.nodes.iter().flatten().any(|node| node.me == *id);
        let members: Vec<NodeId> = members.into_iter().filter(runs).collect();
        self.cluster.run(|cluster| {
            let all = cluster.nodes.iter().flatten().filter(|node| members.contains(&node.me));
            let all: Vec<_> = all.collect();
            let same = |group| {
                let mut states = all.iter().map(|it| it.lane.state_hash(group));
                let first = states.next();
                states.all(|state| Some(state) == first)
            };
            let votes = |group| {
                all.iter().all(|it| {
                    let now = it.lane.members(group).unwrap();
                    !now.is_joint() && now.voters() == members
                })
            };
            let groups = [GroupId::METADATA, GroupId::DEFAULT];
            all.len() == members.len() && groups.into_iter().all(|it| same(it) && votes(it))
        });
        let is_member = |node: &Option<Booted>| node.as_ref().is_some_and(|it| it.me == members[0]);
        let at = self.cluster.nodes.iter().position(is_member).unwrap();
        for (keyspace, key) in std::mem::take(&mut self.acknowledged) {
            let request = Request { keyspace, ..get(key, Consistency::LINEARIZABLE) };
            let response = long_timeout(&mut self.cluster, at, &request);
            let Response::Service(ServiceResponse::Etcd(etcd::Response {
                result: Ok(OpResult::Range(found)),
                ..
            })) = &response
            else {
                panic!("{key} of {keyspace}: {response:?}{}", self.cluster.summary())
            };
            assert_eq!(found.count, 1, "{key} of {keyspace} was acknowledged and is lost");
        }
        self.end_lease(at);
        self.end_moves(at);
    }

    /// Waits until every shard has reached its assigned nodes, including shards that are moving off
    /// removed nodes.
    fn end_moves(&mut self, at: usize) {
        for _ in 0..120 {
            let Response::Keyspaces(all) =
                long_timeout(&mut self.cluster, at, &plain(Body::Read(StateQuery::Keyspaces)))
            else {
                panic!("nobody knows the keyspaces:{}", self.cluster.summary())
            };
            if all.iter().flat_map(|keyspace| &keyspace.shards).all(|shard| !shard.moving) {
                return;
            }
            let until = self.cluster.now + Duration::from_millis(500);
            self.cluster.run(|cluster| cluster.now >= until);
        }
        panic!("a shard moves forever:{}", self.cluster.summary());
    }

    /// Revokes the lease, and checks that exactly its keys are deleted from all shards.
    fn end_lease(&mut self, at: usize) {
        let orders = KeyspaceId::named(ORDERS);
        let count = |cluster: &mut Cluster| {
            let query = Query::Range(RangeQuery::of(KeyRange::From("k".into())));
            let request = about(orders, Body::Read(query.into()));
            match long_timeout(cluster, at, &request) {
                Response::Service(ServiceResponse::Etcd(etcd::Response {
                    result: Ok(OpResult::Range(found)),
                    ..
                })) => found.count as usize,
                other => panic!("{other:?}"),
            }
        };
        let before = count(&mut self.cluster);
        let revoke = in_orders(Command::LeaseRevoke { id: self.lease });
        let first = self.cluster.execute(at, revoke.clone());
        let again = is_unknown(&first);
        let revoked = if again { long_timeout(&mut self.cluster, at, &revoke) } else { first };
        let Response::Service(ServiceResponse::Etcd(etcd::Response { result, .. })) = &revoked
        else {
            panic!("{revoked:?}")
        };
        // Only a retry may find that the lease was already revoked.
        let done = again && *result == Err(KvError::LeaseNotFound);
        assert!(done || result.is_ok(), "{revoked:?}");
        let mut left = before;
        for _ in 0..20 {
            left = count(&mut self.cluster);
            let until = self.cluster.now + Duration::from_millis(500);
            self.cluster.run(|cluster| cluster.now >= until);
        }
        // A write with an unknown outcome may also have attached a key.
        assert!(left <= before - self.leased, "{left} of {before}, {} hung", self.leased);
        let free = self.unleased;
        assert!(left >= free, "{left} are left, {free} did not hang on it");
    }
}

/// Returns true if the request may have been applied, because the leader changed or the node
/// handling it disappeared.
fn is_unknown(response: &Response) -> bool {
    matches!(
        response,
        Response::Error(
            RequestError::Unknown(UnknownOutcome::LeaderChanged)
                | RequestError::Unknown(UnknownOutcome::OutcomeLost)
        )
    )
}

/// Sends a request and, like a client, retries it if a shard changes its leader.
fn long_timeout(cluster: &mut Cluster, at: usize, request: &Request) -> Response {
    for _ in 0..5 {
        let response = cluster.execute(at, request.clone());
        if !is_unknown(&response) {
            return response;
        }
    }
    panic!("shards move all the time")
}

fn in_orders(command: Command) -> Request {
    about(KeyspaceId::named(ORDERS), Body::Write(command.into()))
}

#[test]
#[ignore = "long"]
fn no_write_is_lost_under_random_membership_changes_and_crashes() {
    let first = std::env::var("FIRST").map_or(0, |it| it.parse().unwrap());
    let seeds: u64 = if std::env::var_os("TRIMARAN_FULL_SIZE").is_some() { 50 } else { 13 };
    let mut changes = 0;
    let mut stuck = 0;
    for seed in first..first + seeds {
        let run = std::panic::catch_unwind(|| Run::new(seed).go());
        assert!(run.is_ok(), "seed {seed}");
        let run = run.unwrap_or_default();
        changes += run.0;
        stuck += run.1;
    }
    println!("{changes} changes of members, {stuck} times nothing went on");
    assert!(stuck <= 1 + seeds as usize / 100, "{stuck} times nothing went on");
    assert!(changes > 5 * seeds as usize, "{changes} changes");
}
