//! Tests authorization in whole clusters. A revoked permission must no longer be honoured on any
//! node.

use crate::harness::links::Links;
use crate::harness::{Cluster, KEYSPACE, about, get, pair, put};
use base::{GroupId, KeyspaceId, WatchKey};
use bytes::Bytes;
use etcd::{Command, DeleteRange, KeyRange, LeaseGrant, Put, RangeQuery, Txn, TxnOp, WatchFilter};
use journal::memory::MemoryDisk;
use metadata::keyspace::{KeyspaceChange, NewKeyspace, Partition, ServiceKind};
use metadata::users::{
    Access, Permission, Scope, UsersChange, UsersError, UsersQuery, UsersResponse,
};
use model::{Consistency, Forbidden, Unavailable};
use node::event::{
    Body, Caller, Class, Event, Filter, MemberChange, MemberError, Request, RequestError, Response,
    ServiceResponse, StateQuery, WatchEvent, WatchOpen,
};
use std::time::Duration;

pub(crate) fn user(name: &'static str) -> Caller {
    Caller::User { name: name.into(), since: u64::MAX }
}

fn of(caller: &Caller, request: Request) -> Request {
    Request { caller: caller.clone(), ..request }
}

pub(crate) fn change(cluster: &mut Cluster, at: usize, change: UsersChange) {
    let request = of(&user("root"), about(KEYSPACE, Body::ChangeUsers(change)));
    assert_eq!(cluster.execute(at, request), Response::Users(Ok(UsersResponse::Done)));
}

pub(crate) fn permission(keyspace: KeyspaceId) -> Permission {
    let scope = Scope { keyspace, key: "a".into(), range_end: "b".into() };
    Permission { scope, access: Access::ReadWrite }
}

/// Returns a cluster with authentication enabled, in which `ann` may access keys with the prefix
/// `a`.
fn secured() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.run(Cluster::led);
    secure(&mut cluster, &[0, 1, 2]);
    cluster
}

/// Adds the test users and enables authentication, sending the requests to these nodes in turn.
pub(crate) fn secure(cluster: &mut Cluster, nodes: &[usize]) {
    let add = |name: &'static str| UsersChange::AddUser { name: name.into(), password: None };
    let grant = |user: &'static str, role: &'static str| UsersChange::GrantRole {
        user: user.into(),
        role: role.into(),
    };
    for (at, made) in [
        add("root"),
        grant("root", "root"),
        add("ann"),
        UsersChange::AddRole("a".into()),
        UsersChange::GrantPermission { role: "a".into(), permission: permission(KEYSPACE) },
        grant("ann", "a"),
        UsersChange::Enable { secret: "secret".into() },
    ]
    .into_iter()
    .enumerate()
    {
        change(cluster, nodes[at % nodes.len()], made);
    }
}

pub(crate) fn revoke() -> UsersChange {
    UsersChange::RevokeRole { user: "ann".into(), role: "a".into() }
}

fn is_done(response: &Response) -> bool {
    matches!(response, Response::Service(ServiceResponse::Etcd(reply)) if reply.result.is_ok())
}

fn live(cluster: &mut Cluster, time: Duration) {
    let until = cluster.now + time;
    cluster.run(|cluster| cluster.now >= until);
}

#[test]
fn every_node_allows_only_what_the_roles_of_the_caller_permit() {
    let mut cluster = secured();
    let ann = user("ann");
    let root = user("root");
    for at in 0..3 {
        assert!(is_done(&cluster.execute(at, of(&ann, put("a1", "x")))));
        assert!(is_done(&cluster.execute(at, of(&root, put("b1", "x")))));
        for level in [Consistency::LINEARIZABLE, Consistency::EVENTUAL] {
            assert!(is_done(&cluster.execute(at, of(&ann, get("a1", level)))));
            let denied = cluster.execute(at, of(&ann, get("b1", level)));
            assert_eq!(denied, Response::Error(RequestError::Forbidden(Forbidden::Denied)));
            assert_eq!(
                cluster.execute(at, get("a1", level)),
                Response::Error(RequestError::Forbidden(Forbidden::Unauthenticated))
            );
        }
        let denied = cluster.execute(at, of(&ann, put("b1", "y")));
        assert_eq!(denied, Response::Error(RequestError::Forbidden(Forbidden::Denied)));
        let snapshot = about(KEYSPACE, Body::Read(StateQuery::Snapshot { partial: false }));
        let denied = cluster.execute(at, of(&ann, snapshot));
        assert_eq!(denied, Response::Error(RequestError::Forbidden(Forbidden::Denied)));
    }
    let nobody = cluster.execute(0, of(&user("bob"), put("a1", "x")));
    assert_eq!(nobody, Response::Error(RequestError::Forbidden(Forbidden::Denied)));
}

/// The permission check happens before it is known which branch will run.
#[test]
fn a_transaction_needs_permissions_for_both_branches() {
    let mut cluster = secured();
    let delete = |key: &'static str| {
        let range = KeyRange::One(key.into());
        TxnOp::DeleteRange(DeleteRange { range, want_previous: false })
    };
    for (success, failure, may) in [("a1", "a2", true), ("a1", "b1", false), ("b1", "a1", false)] {
        let success = vec![delete(success)];
        let failure = vec![delete(failure)];
        let txn = Command::Txn(Txn { compare: Vec::new(), success, failure });
        let response =
            cluster.execute(0, of(&user("ann"), about(KEYSPACE, Body::Write(txn.into()))));
        assert_eq!(is_done(&response), may, "{response:?}");
    }
}

/// Before proposing a removal, a node checks that the remaining members form a quorum. It must do
/// so for authenticated requests too.
#[test]
fn a_removal_that_risks_quorum_is_rejected_with_authentication_enabled() {
    let mut cluster = secured();
    let leader = cluster.leader();
    let gone = (leader + 1) % 3;
    let id = cluster.nodes[gone].as_ref().unwrap().me;
    cluster.kill((leader + 2) % 3);
    live(&mut cluster, Duration::from_secs(2));
    let remove = about(KEYSPACE, Body::ChangeMembers(MemberChange::Remove(id)));
    let response = cluster.execute(leader, of(&user("root"), remove));
    assert_eq!(
        response,
        Response::Error(RequestError::Unavailable(Unavailable::AtRisk)),
        "one of two would be left"
    );
}

/// The partitioned node has not learned of the revocation, and its clients keep sending requests.
#[test]
fn a_revoked_permission_is_not_honoured_by_a_node_that_was_partitioned() {
    let mut cluster = secured();
    let ann = user("ann");
    let behind = (cluster.leader() + 1) % 3;
    let other = (behind + 1) % 3;
    cluster.cut = Some(behind);
    change(&mut cluster, other, revoke());
    let denied = cluster.execute(other, of(&ann, put("a1", "late")));
    assert_eq!(denied, Response::Error(RequestError::Forbidden(Forbidden::Denied)));
    let late = [put("a1", "late"), get("a1", Consistency::LINEARIZABLE)];
    let late = late.map(|request| cluster.submit(behind, of(&ann, request)));
    live(&mut cluster, Duration::from_millis(200));
    cluster.cut = None;
    cluster.run(|cluster| late.iter().all(|id| cluster.responses.contains_key(id)));
    for id in late {
        assert!(!is_done(&cluster.responses[&id]), "{:?}", cluster.responses[&id]);
    }
    live(&mut cluster, Duration::from_secs(2));
    let read = cluster.execute(behind, of(&user("root"), get("a1", Consistency::LINEARIZABLE)));
    assert!(!format!("{read:?}").contains("late"), "{read:?}");
    let denied = cluster.execute(behind, of(&ann, put("a1", "late")));
    assert_eq!(denied, Response::Error(RequestError::Forbidden(Forbidden::Denied)));
}

#[test]
fn a_repeated_role_revocation_returns_role_not_granted() {
    let mut cluster = secured();
    change(&mut cluster, 0, revoke());
    let request = of(&user("root"), about(KEYSPACE, Body::ChangeUsers(revoke())));
    let response = cluster.execute(1, request);
    assert_eq!(response, Response::Users(Err(UsersError::RoleNotGranted)));
}

fn watch(cluster: &mut Cluster, at: usize, key: u64, caller: &Caller) {
    let range = KeyRange::One(Bytes::from_static(b"a1"));
    let filter = WatchFilter { range, no_put: false, no_delete: false, want_previous: false };
    let caller = caller.clone();
    let keyspace = KEYSPACE;
    let filter = Filter::Etcd(filter);
    let open = WatchOpen { caller, keyspace, shard: None, filter, from: None, credit: 9 };
    cluster.step(at, Event::Watch { key: WatchKey(key), open });
}

#[test]
fn weak_reads_and_watches_end_within_five_seconds_of_a_revocation() {
    let mut cluster = secured();
    let ann = user("ann");
    let behind = (cluster.leader() + 1) % 3;
    let other = (behind + 1) % 3;
    live(&mut cluster, Duration::from_secs(1));
    watch(&mut cluster, behind, 1, &ann);
    watch(&mut cluster, other, 2, &ann);
    watch(&mut cluster, other, 3, &user("root"));
    watch(&mut cluster, other, 4, &Caller::Anonymous);
    let ended = |cluster: &Cluster, key| {
        let mut all = cluster.watched.iter().filter(|it| it.0 == WatchKey(key));
        all.find_map(|(_, event)| match event {
            WatchEvent::Error(why) => Some(*why),
            _ => None,
        })
    };
    cluster.run(|cluster| cluster.watched.len() == 4);
    assert_eq!([1, 2, 3].map(|key| ended(&cluster, key)), [None; 3]);
    assert_eq!(ended(&cluster, 4), Some(RequestError::Forbidden(Forbidden::Unauthenticated)));
    assert!(is_done(&cluster.execute(behind, of(&ann, get("a1", Consistency::EVENTUAL)))));
    cluster.cut = Some(behind);
    change(&mut cluster, other, revoke());
    live(&mut cluster, Duration::from_secs(5));
    assert_eq!(
        ended(&cluster, 1),
        Some(RequestError::Unavailable(Unavailable::RightsUnconfirmed)),
        "it cannot know any more"
    );
    assert_eq!(ended(&cluster, 2), Some(RequestError::Forbidden(Forbidden::Denied)));
    assert_eq!(ended(&cluster, 3), None);
    let weak = cluster.execute(behind, of(&ann, get("a1", Consistency::EVENTUAL)));
    assert_eq!(weak, Response::Error(RequestError::Unavailable(Unavailable::RightsUnconfirmed)));
    for (levels, why) in [
        ("session", Unavailable::RightsUnconfirmed),
        ("bounded=1h", Unavailable::RightsUnconfirmed),
        ("linearizable<20ms,eventual", Unavailable::ConsistencyNotMet),
    ] {
        let weak = cluster.execute(behind, of(&ann, get("a1", levels.parse().unwrap())));
        assert_eq!(weak, Response::Error(why.into()), "{levels}");
    }
}

/// Regression test: heartbeats use a separate connection and can overtake entries. A node treated
/// them as proof that its permissions were current, and kept serving a user while the revocation
/// was queued behind other entries.
#[test]
fn a_node_that_gets_heartbeats_but_no_entries_stops_serving_within_five_seconds() {
    let mut cluster = secured();
    let ann = user("ann");
    live(&mut cluster, Duration::from_secs(1));
    let leads = |at: usize, group| cluster.nodes[at].as_ref().unwrap().lane.leads(group);
    let follows = |at: &usize| !leads(*at, GroupId::METADATA) && !leads(*at, GroupId::DEFAULT);
    let behind = (0..3).find(follows).unwrap();
    watch(&mut cluster, behind, 1, &ann);
    let read = of(&ann, get("a1", Consistency::EVENTUAL));
    assert!(is_done(&cluster.execute(behind, read.clone())));
    let mut links = Links::new(Duration::from_millis(1), 1_000_000);
    for from in 0..3 {
        links.occupy((from, behind, Class::Bulk), cluster.now + Duration::from_secs(8));
    }
    cluster.links = Some(links);
    change(&mut cluster, (behind + 1) % 3, revoke());
    live(&mut cluster, Duration::from_secs(5));
    assert_eq!(
        cluster.execute(behind, read.clone()),
        Response::Error(RequestError::Unavailable(Unavailable::RightsUnconfirmed))
    );
    let ended =
        (WatchKey(1), WatchEvent::Error(RequestError::Unavailable(Unavailable::RightsUnconfirmed)));
    assert_eq!(cluster.watched.last(), Some(&ended));
    live(&mut cluster, Duration::from_secs(5));
    assert_eq!(
        cluster.execute(behind, read),
        Response::Error(RequestError::Forbidden(Forbidden::Denied))
    );
}

/// When a paused process resumes, it receives stale heartbeats from its leader.
#[test]
fn a_paused_node_rejects_weak_reads_until_it_reconfirms_permissions() {
    let mut cluster = secured();
    let ann = user("ann");
    let behind = (cluster.leader() + 1) % 3;
    live(&mut cluster, Duration::from_secs(1));
    watch(&mut cluster, behind, 1, &ann);
    let read =
        |cluster: &mut Cluster| cluster.execute(behind, of(&ann, get("a1", Consistency::EVENTUAL)));
    assert!(is_done(&read(&mut cluster)));
    let heartbeat =
        |event: &(usize, Event)| event.0 == behind && matches!(event.1, Event::Frame { .. });
    cluster.run(|cluster| cluster.outgoing.iter().any(heartbeat));
    cluster.now += Duration::from_secs(6);
    cluster.run(|cluster| !cluster.outgoing.iter().any(heartbeat));
    assert_eq!(
        read(&mut cluster),
        Response::Error(RequestError::Unavailable(Unavailable::RightsUnconfirmed))
    );
    let ended =
        (WatchKey(1), WatchEvent::Error(RequestError::Unavailable(Unavailable::RightsUnconfirmed)));
    assert_eq!(cluster.watched.last(), Some(&ended));
    live(&mut cluster, Duration::from_secs(2));
    assert!(is_done(&read(&mut cluster)));
}

#[test]
fn using_or_revoking_a_lease_needs_permission_on_all_its_keys() {
    let mut cluster = secured();
    let ann = user("ann");
    let root = user("root");
    let write = |command: Command| about(KEYSPACE, Body::Write(command.into()));
    let hang = |key: &'static str, lease| {
        let value = Some(Bytes::from_static(b"v"));
        let put = Put { key: key.into(), value, lease: Some(lease), want_previous: false };
        write(Command::Put(put))
    };
    for id in [7, 8] {
        let grant = write(Command::LeaseGrant(LeaseGrant { id, ttl_s: 600 }));
        assert!(is_done(&cluster.execute(0, of(&ann, grant))));
        assert!(is_done(&cluster.execute(1, of(&ann, hang("a1", id)))));
    }
    assert!(is_done(&cluster.execute(2, of(&root, hang("b1", 8)))));
    for (id, may) in [(7, true), (8, false)] {
        let more = cluster.execute(0, of(&ann, hang("a2", id)));
        assert_eq!(is_done(&more), may, "{more:?}");
        let revoked = cluster.execute(1, of(&ann, write(Command::LeaseRevoke { id })));
        assert_eq!(is_done(&revoked), may, "{revoked:?}");
    }
}

/// A keyspace with one replica per shard. `ann` may access keys with the prefix `a`, and `bob`
/// those with the prefix `b`.
struct Orders {
    cluster: Cluster,
}

impl Orders {
    fn new(shards: usize) -> Self {
        let mut cluster = secured();
        let new = NewKeyspace {
            name: "orders".into(),
            service: ServiceKind::Etcd,
            shards,
            replicas: Some(1),
            partition: Partition::default(),
            protocol: None,
        };
        let create = about(KEYSPACE, Body::ChangeKeyspaces(KeyspaceChange::Create(new)));
        assert!(matches!(cluster.execute(0, of(&user("root"), create)), Response::Keyspaces(_)));
        let of_ann = permission(KeyspaceId::named("orders"));
        let scope = Scope { key: "b".into(), range_end: "c".into(), ..of_ann.scope.clone() };
        let of_bob = Permission { scope, access: Access::ReadWrite };
        for made in [
            UsersChange::GrantPermission { role: "a".into(), permission: of_ann },
            UsersChange::AddUser { name: "bob".into(), password: None },
            UsersChange::AddRole("b".into()),
            UsersChange::GrantPermission { role: "b".into(), permission: of_bob },
            UsersChange::GrantRole { user: "bob".into(), role: "b".into() },
        ] {
            change(&mut cluster, 0, made);
        }
        live(&mut cluster, Duration::from_secs(2));
        Self { cluster }
    }

    fn request(name: &'static str, body: Body) -> Request {
        of(&user(name), about(KeyspaceId::named("orders"), body))
    }

    fn execute(&mut self, name: &'static str, body: Body) -> Response {
        self.cluster.execute(0, Self::request(name, body))
    }

    fn grant(&mut self, name: &'static str) -> i64 {
        let grant = Command::LeaseGrant(LeaseGrant { id: 0, ttl_s: 600 });
        match crate::harness::result(self.execute(name, Body::Write(grant.into()))) {
            etcd::OpResult::LeaseGrant { id, .. } => id,
            other => panic!("{other:?}"),
        }
    }

    /// Sends one request per lease concurrently, and returns which of them succeeded.
    fn each(&mut self, name: &'static str, ids: &[i64], body: impl Fn(i64) -> Body) -> Vec<bool> {
        let query = |id: &i64| self.cluster.submit(0, Self::request(name, body(*id)));
        let requested: Vec<_> = ids.iter().map(query).collect();
        self.cluster.run(|it| requested.iter().all(|id| it.responses.contains_key(id)));
        requested.iter().map(|id| is_done(&self.cluster.responses[id])).collect()
    }
}

fn renewal(id: i64) -> Body {
    Body::Read(etcd::Query::Lease(etcd::LeaseQuery { id, renew: true }).into())
}

fn attachment(prefix: &str, id: i64) -> Body {
    let put = Put { lease: Some(id), ..pair(&format!("{prefix}{id}"), "v") };
    Body::Write(Command::Put(put).into())
}

fn revocation(id: i64) -> Body {
    Body::Write(Command::LeaseRevoke { id }.into())
}

/// Regression test: the permission check for a user read the lease's keys from all shards.
#[test]
fn a_user_lease_needs_no_more_shards_than_a_root_lease() {
    let mut orders = Orders::new(6);
    let ids: Vec<i64> = (0..20).map(|_| orders.grant("ann")).collect();
    assert!(!orders.each("ann", &ids, |id| attachment("a", id)).contains(&false));
    orders.cluster.kill(2);
    live(&mut orders.cluster, Duration::from_secs(2));

    // The keys that `bob` may not access could be in an unavailable shard.
    assert!(!orders.each("bob", &ids, |id| attachment("b", id)).contains(&true));
    assert!(!orders.each("bob", &ids, renewal).contains(&true));
    assert!(!orders.each("ann", &ids, revocation).contains(&true));
    for body in [renewal, |id| attachment("a-second", id)] {
        let of_ann = orders.each("ann", &ids, body);
        let of_root = orders.each("root", &ids, body);
        assert!(of_root.contains(&true) && of_root.contains(&false), "{of_root:?}");
        assert_eq!(of_ann, of_root);
    }
}

#[test]
fn a_lease_that_predates_grants_needs_no_more_shards_than_a_newer_one() {
    let mut orders = Orders::new(6);
    let ids: Vec<i64> = (0..20).map(|_| orders.grant("ann")).collect();
    let mut more = permission(KeyspaceId::named("orders"));
    (more.scope.key, more.scope.range_end) = ("x".into(), "y".into());
    for grant in [
        UsersChange::GrantPermission { role: "a".into(), permission: more },
        UsersChange::GrantRole { user: "ann".into(), role: "b".into() },
    ] {
        change(&mut orders.cluster, 0, grant);
    }
    orders.cluster.kill(2);
    live(&mut orders.cluster, Duration::from_secs(2));

    let of_ann = orders.each("ann", &ids, renewal);
    assert!(of_ann.contains(&true));
    assert_eq!(of_ann, orders.each("root", &ids, renewal));
    assert!(!orders.each("bob", &ids, renewal).contains(&true));
}

/// No attached key can be forbidden to such a user, so it does not matter who granted the lease.
#[test]
fn a_user_who_may_write_every_key_renews_any_lease_that_root_can() {
    let mut orders = Orders::new(6);
    let ids: Vec<i64> = (0..20).map(|_| orders.grant("root")).collect();
    let mut all = permission(KeyspaceId::named("orders"));
    all.scope.key = "\0".into();
    all.scope.range_end = "\0".into();
    let grant = UsersChange::GrantPermission { role: "a".into(), permission: all };
    change(&mut orders.cluster, 0, grant);
    orders.cluster.kill(2);
    live(&mut orders.cluster, Duration::from_secs(2));

    for body in [renewal, |id| attachment("a", id)] {
        let of_ann = orders.each("ann", &ids, body);
        assert!(of_ann.contains(&true));
        assert_eq!(of_ann, orders.each("root", &ids, body));
    }
}

#[test]
fn lease_access_depends_on_its_keys_unless_it_is_sharded_and_granted_with_equal_permissions() {
    let denied = Response::Error(Forbidden::Denied.into());
    for shards in [1, 6] {
        let mut orders = Orders::new(shards);
        let [own, shared, of_root] = ["ann", "ann", "root"].map(|it| orders.grant(it));
        for id in [own, shared, of_root] {
            assert!(is_done(&orders.execute("ann", attachment("a", id))));
            assert!(is_done(&orders.execute("ann", renewal(id))));
            assert_eq!(orders.execute("bob", attachment("b", id)), denied);
            assert_eq!(orders.execute("bob", renewal(id)), denied);
        }

        assert!(is_done(&orders.execute("root", attachment("b", shared))));
        assert_eq!(is_done(&orders.execute("ann", renewal(shared))), shards > 1);
        assert_eq!(orders.execute("ann", revocation(shared)), denied);
        let list = etcd::Query::Lease(etcd::LeaseQuery { id: shared, renew: false });
        assert_eq!(orders.execute("ann", Body::Read(list.into())), denied);

        change(&mut orders.cluster, 0, revoke());
        assert_eq!(orders.execute("ann", renewal(own)), denied);
    }
}

/// Regression test: each request built its own list of the keys, so a user without permissions
/// could consume unbounded memory.
#[test]
fn concurrent_lease_requests_share_one_key_lookup_but_are_authorized_separately() {
    let mut cluster = secured();
    let ann = user("ann");
    let root = user("root");
    let write = |command: Command| about(KEYSPACE, Body::Write(command.into()));
    let hang = |key: &str| write(Command::Put(Put { lease: Some(7), ..pair(key, "v") }));
    let add = UsersChange::AddUser { name: "bob".into(), password: None };
    change(&mut cluster, 0, add);
    let grant = write(Command::LeaseGrant(LeaseGrant { id: 7, ttl_s: 600 }));
    assert!(is_done(&cluster.execute(0, of(&ann, grant))));
    assert!(is_done(&cluster.execute(0, of(&ann, hang("a1")))));
    let revoke = of(&user("bob"), write(Command::LeaseRevoke { id: 7 }));
    let mut both = || (cluster.submit(0, of(&ann, hang("a2"))), cluster.submit(0, revoke.clone()));
    let requested: Vec<_> = (0..50).map(|_| both()).collect();
    let Response::Status(status) = cluster.execute(0, of(&root, about(KEYSPACE, Body::Status)))
    else {
        panic!("no status")
    };
    assert_eq!(status.queues.requests, 100 + 1);
    for (allowed, denied) in requested {
        cluster.run(|it| it.responses.contains_key(&allowed) && it.responses.contains_key(&denied));
        assert!(is_done(&cluster.responses[&allowed]));
        assert_eq!(
            cluster.responses[&denied],
            Response::Error(RequestError::Forbidden(Forbidden::Denied))
        );
    }
}

/// Otherwise, keys that were attached after the check would be deleted.
#[test]
fn a_lease_revoke_fails_if_its_keys_changed_after_the_permission_check() {
    let mut cluster = secured();
    let write = |command: Command| of(&user("root"), about(KEYSPACE, Body::Write(command.into())));
    let grant = Command::LeaseGrant(LeaseGrant { id: 7, ttl_s: 600 });
    assert!(is_done(&cluster.execute(0, write(grant))));
    let auth_revision = Some(u64::MAX);
    for (session_keys, may) in [(Some(1), false), (Some(0), true)] {
        let request =
            Request { auth_revision, session_keys, ..write(Command::LeaseRevoke { id: 7 }) };
        assert_eq!(is_done(&cluster.execute(0, request)), may);
    }
}

/// Otherwise, anyone who can read a backup could sign tokens, even for `root`.
#[test]
fn a_backup_contains_the_users_but_not_the_token_signing_key() {
    let mut cluster = secured();
    let everything = Body::Read(StateQuery::Snapshot { partial: false });
    let metadata = KeyspaceId(GroupId::METADATA.0);
    let saved = cluster.execute(0, of(&user("root"), about(metadata, everything)));
    let Response::Snapshot(mut snapshot) = saved else { panic!("{saved:?}") };
    let chunk = snapshot.next_chunk().unwrap();
    let has = |text: &[u8]| chunk.windows(text.len()).any(|some| some == text);
    assert!(has(b"ann") && !has(b"secret"));
}

#[test]
fn users_and_authentication_survive_a_cluster_restart() {
    let mut cluster = secured();
    for at in 0..3 {
        cluster.kill(at);
    }
    (0..3).for_each(|at| cluster.start(at));
    cluster.run(Cluster::led);
    let query = Body::Read(StateQuery::Users(UsersQuery::User("ann".into())));
    let response = cluster.execute(0, of(&user("ann"), about(KEYSPACE, query)));
    assert_eq!(response, Response::Users(Ok(UsersResponse::Names(vec!["a".into()]))));
    assert_eq!(
        cluster.execute(1, put("a1", "x")),
        Response::Error(RequestError::Forbidden(Forbidden::Unauthenticated))
    );
}

/// Returns unauthenticated requests that affect the whole cluster. `member` is a member that holds
/// shards.
fn intrusions(member: base::NodeId) -> Vec<Request> {
    let snapshot = || Body::Read(StateQuery::Snapshot { partial: true });
    let peer_urls = vec!["http://intruder:2380".into()];
    let bodies = [
        Body::ChangeUsers(UsersChange::Disable),
        Body::ChangeUsers(UsersChange::GrantRole { user: "ann".into(), role: "root".into() }),
        Body::ChangeMembers(MemberChange::Add { peer_urls, learner: true }),
        Body::ChangeMembers(MemberChange::Remove(member)),
        Body::ChangeKeyspaces(KeyspaceChange::Drain { node: member, on: true }),
        Body::ChangeKeyspaces(KeyspaceChange::Create(keyspace("intruder"))),
        Body::Read(StateQuery::Users(UsersQuery::Users)),
        Body::Read(StateQuery::Members),
        snapshot(),
    ];
    let others = [about(KeyspaceId(GroupId::METADATA.0), snapshot()), put("a1", "intruder")];
    bodies.into_iter().map(|body| about(KEYSPACE, body)).chain(others).collect()
}

fn keyspace(name: &str) -> NewKeyspace {
    let service = ServiceKind::Etcd;
    let partition = Partition::default();
    NewKeyspace {
        name: name.into(),
        service,
        shards: 3,
        replicas: Some(2),
        partition,
        protocol: None,
    }
}

/// Sends the unauthenticated requests to the partitioned node, heals the partition, and asserts
/// that none of them is accepted.
fn assert_intrusions_rejected(cluster: &mut Cluster, at: usize) {
    let other = (at + 1) % 3;
    let requests = intrusions(cluster.nodes[other].as_ref().unwrap().me);
    let ids: Vec<_> = requests.iter().map(|it| cluster.submit(at, it.clone())).collect();
    live(cluster, Duration::from_millis(200));
    cluster.cut = None;
    for other in (0..3).filter(|other| *other != at) {
        cluster.reconnect(at, other);
        cluster.reconnect(other, at);
    }
    cluster.run(|cluster| ids.iter().all(|id| cluster.responses.contains_key(id)));
    for (id, request) in ids.iter().zip(requests) {
        let response = &cluster.responses[id];
        let rejected = matches!(
            response,
            Response::Error(RequestError::Forbidden(Forbidden::Unauthenticated))
                | Response::Unchanged(MemberError::NoMajority)
        );
        assert!(
            rejected || format!("{response:?}").contains("RightsChanged"),
            "{request:?}: {response:?}"
        );
    }
    assert_eq!(
        cluster.execute(other, put("a1", "x")),
        Response::Error(RequestError::Forbidden(Forbidden::Unauthenticated))
    );
}

/// Restarts a node with a wiped disk, partitioned from the others.
fn wipe(cluster: &mut Cluster, at: usize) {
    live(cluster, Duration::from_secs(1));
    cluster.kill(at);
    live(cluster, Duration::from_secs(2));
    cluster.disks[at] = MemoryDisk::new();
    cluster.cut = Some(at);
    cluster.start(at);
}

/// Regression test: such a node proposed a client's change as its own internal change, which
/// bypassed the permission check.
#[test]
fn a_node_on_an_empty_disk_rejects_unauthenticated_requests() {
    let mut cluster = secured();
    wipe(&mut cluster, 2);
    assert_intrusions_rejected(&mut cluster, 2);
}

/// Returns true if a node leads neither the metadata group nor `default`.
fn follows(cluster: &Cluster, at: usize) -> bool {
    let lane = &cluster.nodes[at].as_ref().unwrap().lane;
    !lane.leads(GroupId::METADATA) && !lane.leads(GroupId::DEFAULT)
}

#[test]
fn a_node_that_missed_auth_enable_rejects_unauthenticated_requests() {
    let mut cluster = Cluster::new();
    let create = Body::ChangeKeyspaces(KeyspaceChange::Create(NewKeyspace {
        replicas: Some(3),
        ..keyspace("k")
    }));
    assert!(matches!(cluster.execute(0, about(KEYSPACE, create)), Response::Keyspaces(_)));
    live(&mut cluster, Duration::from_secs(1));
    let behind = (0..3).find(|at| follows(&cluster, *at)).unwrap();
    cluster.cut = Some(behind);
    live(&mut cluster, Duration::from_secs(2));
    secure(&mut cluster, &[(behind + 1) % 3]);
    assert_intrusions_rejected(&mut cluster, behind);
}

/// Regression test: a removal starts with a drain, which the node used to propose as its own
/// internal change.
#[test]
fn an_anonymous_removal_racing_with_auth_enable_drains_no_member() {
    let mut cluster = secured();
    change(&mut cluster, 0, UsersChange::Disable);
    let create = Body::ChangeKeyspaces(KeyspaceChange::Create(keyspace("k")));
    assert!(matches!(cluster.execute(0, about(KEYSPACE, create)), Response::Keyspaces(_)));
    live(&mut cluster, Duration::from_secs(2));
    let member = cluster.nodes[1].as_ref().unwrap().me;
    cluster
        .submit(0, about(KEYSPACE, Body::ChangeUsers(UsersChange::Enable { secret: "s".into() })));
    let remove = about(KEYSPACE, Body::ChangeMembers(MemberChange::Remove(member)));
    assert_eq!(
        cluster.execute(0, remove),
        Response::Error(RequestError::Forbidden(Forbidden::Unauthenticated))
    );
    let drained = of(&user("root"), about(KEYSPACE, Body::Read(StateQuery::Drained)));
    assert_eq!(cluster.execute(0, drained), Response::Drained(Vec::new()));
}

#[test]
fn a_node_on_an_empty_disk_reports_its_status_and_permits_nothing_else() {
    let mut cluster = secured();
    wipe(&mut cluster, 2);
    watch(&mut cluster, 2, 1, &Caller::Anonymous);
    let is_root = Body::Read(StateQuery::Users(UsersQuery::Right(metadata::users::Need::Root)));
    for request in [about(KEYSPACE, is_root).with(Consistency::EVENTUAL), put("a1", "x")] {
        assert_eq!(
            cluster.execute(2, request),
            Response::Error(RequestError::Unavailable(Unavailable::NoLeader))
        );
    }
    let rejected =
        (WatchKey(1), WatchEvent::Error(RequestError::Unavailable(Unavailable::RightsUnconfirmed)));
    assert_eq!(cluster.watched, [rejected]);
    assert_eq!(cluster.status(2).leader, None);
}

#[test]
fn a_node_whose_own_log_has_no_users_serves_weak_reads_without_a_majority() {
    let mut cluster = Cluster::new();
    assert!(is_done(&cluster.put(0, "a1", "x")));
    live(&mut cluster, Duration::from_secs(1));
    (0..3).for_each(|at| cluster.kill(at));
    cluster.start(0);
    watch(&mut cluster, 0, 1, &Caller::Anonymous);
    // Like a weak read, the watch first waits for a leader to appear.
    cluster.run(|it| !it.watched.is_empty());
    assert!(matches!(cluster.watched[..], [(_, WatchEvent::Opened { .. })]));
    assert!(is_done(&cluster.execute(0, get("a1", Consistency::EVENTUAL))));
}

/// Each group has its own log, so `default` may be ahead of the metadata on a node.
#[test]
fn a_node_that_gets_data_but_no_metadata_ends_anonymous_watches() {
    let mut cluster = Cluster::new();
    assert!(is_done(&cluster.put(0, "a1", "public")));
    live(&mut cluster, Duration::from_secs(1));
    let behind = (0..3).find(|at| follows(&cluster, *at)).unwrap();
    let other = (behind + 1) % 3;
    watch(&mut cluster, behind, 1, &Caller::Anonymous);
    // The fence is the only part of `auth enable` that such a node sees.
    let fence = Body::Fence(9);
    assert!(cluster.execute(other, Request::new(Caller::Node, KEYSPACE, fence)) == Response::Done);
    let secret = Request { auth_revision: Some(9), ..put("a1", "secret") };
    assert!(is_done(&cluster.execute(other, secret)));
    live(&mut cluster, Duration::from_secs(1));
    watch(&mut cluster, behind, 2, &Caller::Anonymous);
    let ended = [1, 2].map(|key| {
        (
            WatchKey(key),
            WatchEvent::Error(RequestError::Unavailable(Unavailable::RightsUnconfirmed)),
        )
    });
    assert_eq!(cluster.watched[1..], ended);
}

/// Regression test: the first revocation made all in-flight requests fail with "revision of auth
/// store is old".
#[test]
fn concurrent_revocations_all_succeed() {
    for enabled in [false, true] {
        let mut cluster = if enabled { secured() } else { Cluster::new() };
        let roles = ["x", "y", "z"].map(Bytes::from);
        roles.iter().for_each(|it| change(&mut cluster, 0, UsersChange::AddRole(it.clone())));
        let request = |body| of(&user("root"), about(KEYSPACE, body));
        let deletions = roles.map(|it| request(Body::ChangeUsers(UsersChange::DeleteRole(it))));
        let list = request(Body::Read(StateQuery::Users(UsersQuery::Roles)));
        let all = deletions.into_iter().chain([list]).enumerate();
        let ids: Vec<_> = all.map(|(at, it)| cluster.submit(at % 3, it)).collect();
        cluster.run(|cluster| ids.iter().all(|id| cluster.responses.contains_key(id)));
        for id in ids {
            assert!(
                matches!(cluster.responses[&id], Response::Users(Ok(_))),
                "{:?}",
                cluster.responses[&id]
            );
        }
        let in_flight = Request { auth_revision: Some(0), ..put("a1", "x") };
        assert_eq!(is_done(&cluster.execute(0, in_flight)), !enabled);
    }
}

/// Regression test: by sending another client's ID and sequence number, a caller could get that
/// client's cached response or use up its next sequence number.
#[test]
fn client_sequence_numbers_are_scoped_to_their_user() {
    let mut cluster = secured();
    assert!(is_done(&cluster.execute(0, of(&user("root"), put("b1", "secret")))));
    let numbered = |caller: &Caller, sequence, request| Request {
        sequence: Some((7, sequence)),
        ..of(caller, request)
    };
    let txn = |success| {
        let txn = Txn { compare: Vec::new(), success, failure: Vec::new() };
        about(KEYSPACE, Body::Write(Command::Txn(txn).into()))
    };
    let read = txn(vec![TxnOp::Range(RangeQuery::of(KeyRange::One("b1".into())))]);
    // Both writes are in the leader's log before the first is applied.
    let leader = cluster.leader();
    let first = cluster.submit(leader, numbered(&user("root"), 1, read.clone()));
    for sequence in [1, 2] {
        let response = cluster.execute(leader, numbered(&user("ann"), sequence, txn(Vec::new())));
        assert!(is_done(&response) && !format!("{response:?}").contains("secret"), "{response:?}");
    }
    let anonymous = cluster.execute(0, numbered(&Caller::Anonymous, 1, txn(Vec::new())));
    assert_eq!(anonymous, Response::Error(RequestError::Forbidden(Forbidden::Unauthenticated)));
    assert_eq!(cluster.execute(1, numbered(&user("root"), 1, read)), cluster.responses[&first]);
    assert!(is_done(&cluster.execute(2, numbered(&user("root"), 2, put("b1", "next")))));
    let read = cluster.execute(0, of(&user("root"), get("b1", Consistency::LINEARIZABLE)));
    assert!(format!("{read:?}").contains("next"), "{read:?}");
}

/// A node proposes a new token key after a login, which any user can trigger.
#[test]
fn a_new_token_key_does_not_enable_authentication() {
    let mut cluster = secured();
    change(&mut cluster, 0, UsersChange::Disable);
    let body = Body::ChangeUsers(UsersChange::SetSecret("late".into()));
    let response = cluster.execute(0, Request::new(Caller::Node, KEYSPACE, body));
    assert_eq!(response, Response::Users(Err(UsersError::Disabled)));
}

/// Regression test: the new key reached the removed member if a client logged in immediately.
#[test]
fn a_removed_member_never_receives_the_current_signing_key() {
    let key_of = |cluster: &Cluster, at: usize| {
        cluster.nodes[at].as_ref().unwrap().lane.metadata().unwrap().users().identity().secret
    };
    for offset in 0..3 {
        let mut cluster = secured();
        let removed = (cluster.leader() + offset) % 3;
        let at = (removed + 1) % 3;
        let id = cluster.nodes[removed].as_ref().unwrap().me;
        let removal = about(KEYSPACE, Body::ChangeMembers(MemberChange::Remove(id)));
        cluster.submit(at, of(&user("root"), removal));
        cluster.run(|it| key_of(it, at).is_empty());

        let key = Bytes::from_static(b"the key after the removal");
        let login = Body::ChangeUsers(UsersChange::SetSecret(key.clone()));
        cluster.execute(at, Request::new(Caller::Node, KEYSPACE, login));
        cluster.run(|it| key_of(it, at) == key && it.removed.contains(&removed));
        let has_key = |at: usize| {
            let mut files = cluster.disks[at].contents();
            files.any(|(_, content)| content.windows(key.len()).any(|it| it == key))
        };
        assert!(has_key(at) && !has_key(removed));
    }
}

#[test]
fn a_member_that_is_cut_off_stops_trusting_the_signing_key() {
    let mut cluster = secured();
    let is_trusted = |it: &Cluster, at| it.key_trusted.get(&at) > Some(&it.now);
    cluster.run(|it| is_trusted(it, 2));
    cluster.cut = Some(2);
    let until = cluster.now + Duration::from_secs(5);
    cluster.run(|it| it.now >= until && is_trusted(it, 0));
    assert!(!is_trusted(&cluster, 2));
    cluster.cut = None;
    cluster.run(|it| is_trusted(it, 2));
}

/// Regression test: the disk of a lost member could still sign tokens for the recovered cluster.
#[test]
fn a_quorum_recovery_discards_the_signing_key() {
    let (recovered, _) = crate::keyspaces::rescued(&mut secured(), &[0]);
    let identity = recovered.nodes[0].as_ref().unwrap().lane.metadata().unwrap().users().identity();
    assert!(identity.enabled && identity.secret.is_empty());
}

/// Regression test: by reusing a client ID, a user could get the cached response of a deleted user
/// with the same name.
#[test]
fn a_recreated_user_gets_no_cached_response_of_the_deleted_user() {
    let mut cluster = secured();
    let numbered = of(&user("ann"), Request { sequence: Some((7, 1)), ..put("a1", "x") });
    let first = cluster.execute(0, numbered.clone());
    assert!(is_done(&first));
    assert_eq!(cluster.execute(1, numbered.clone()), first);
    change(&mut cluster, 1, UsersChange::DeleteUser("ann".into()));
    change(&mut cluster, 1, UsersChange::AddUser { name: "ann".into(), password: None });
    change(&mut cluster, 1, UsersChange::GrantRole { user: "ann".into(), role: "a".into() });
    assert_eq!(
        cluster.execute(1, numbered),
        Response::Error(model::BadRequest::SequenceOld.into())
    );
}

/// Regression test: an empty transaction revealed the revision to an anonymous caller.
#[test]
fn an_empty_transaction_requires_authentication() {
    let mut cluster = secured();
    let txn = Txn { compare: Vec::new(), success: Vec::new(), failure: Vec::new() };
    let read = about(KEYSPACE, Body::Read(etcd::Query::Txn(txn).into()));
    assert_eq!(
        cluster.execute(0, read.clone()),
        Response::Error(Forbidden::Unauthenticated.into())
    );
    assert!(is_done(&cluster.execute(0, of(&user("ann"), read))));
}
