//! Tests that every kind of entry keeps its released encoding. Add a sample here for each new kind.

use crate::harness::fixtures::assert_unchanged;
use crate::harness::pair;
use base::{ClusterIdentity, GroupId, Incarnation, Index, KeyspaceId, NodeId, Revision};
use bytes::Bytes;
use consensus::kind::ProtocolKind;
use metadata::bootstrap::{Bootstrap, MemberSpec};
use metadata::keyspace::{Keyspace, Partition, ServiceKind, Shard};
use metadata::member::{Member, Role, Site};
use metadata::protection::Protection;
use metadata::state::change::Change;
use metadata::users::{Caller, UsersChange};
use metadata::version::{Supported, Version};
use model::contract::DataModel;
use model::machine::entry::{self, Payload};
use model::machine::rebuild::{RebuildAction, RebuildStep, ShardPhase};
use model::quota::{AlarmEffect, Rejection, Shortage};
use model::servers::{Leaving, Reconfiguration, Server};
use model::{Alarm, AlarmKind, Envelope, KeyRange};

fn assert_commands<M: DataModel<Command: PartialEq>>(name: &str, commands: Vec<M::Command>) {
    let envelope = Envelope {
        keyspace: KeyspaceId(5),
        caller: "ann".into(),
        auth_revision: 3,
        wall_ms: 9,
        sequence: Some((7, 8)),
        user_since: 2,
        session_keys: Some(4),
    };
    let encode = |command| {
        let body = entry::encode::<M>(&envelope, &command);
        assert_eq!(entry::decode::<M>(body.clone()).unwrap().1, Payload::Command(command));
        body
    };
    let mut bodies: Vec<Bytes> = commands.into_iter().map(encode).collect();
    bodies.push(entry::encode_fence(&envelope, 6));
    for shortage in [Shortage::Quota { node: NodeId(9), needed: 7 }, Shortage::Memory(NodeId(9))] {
        bodies.push(entry::encode_rejection(
            &envelope,
            Rejection { shortage, effect: AlarmEffect::Latch },
        ));
    }
    assert_unchanged(name, &bodies);
}

#[test]
fn rebuild_steps_keep_their_encoding_and_versions() {
    let samples: Vec<(RebuildAction, &[u8], Version)> = vec![
        (RebuildAction::Enter(ShardPhase::Sealed), &[3, 3], Version::V1),
        (RebuildAction::AllowLocks, &[4], Version::V1),
        (RebuildAction::ShortenLockDelay(9), &[5, 9], Version::V2),
        (RebuildAction::SealAndDetach, &[6], Version::V2),
        (RebuildAction::BeginRound(9), &[7, 9], Version::V3),
        (RebuildAction::Update { round: 9, page: Default::default() }, &[0, 0, 0], Version::V3),
    ];
    let state = any_model::State::new(ServiceKind::Etcd, KeyspaceId::default());
    for (action, bytes, version) in samples {
        let step = RebuildStep { rebuild: Index(7), action };
        let body = entry::encode_rebuild(&Envelope::default(), &step);
        assert!(body.ends_with(bytes), "{step:?}: {body:?}");
        assert_eq!(state.since(&body), Some(version));
    }
}

#[test]
fn evictions_of_clients_keep_their_encoding_and_version() {
    let body = entry::encode_evict_clients(&Envelope::default(), Index(9));
    assert!(body.ends_with(&[252, 9]), "{body:?}");
    let state = any_model::State::new(ServiceKind::Etcd, KeyspaceId::default());
    assert_eq!(state.since(&body), Some(Version::V4));
}

#[test]
fn golden_etcd_entries_are_unchanged() {
    use etcd::{Command, Compare, CompareHow, CompareWith, DeleteRange, RangeQuery, Txn, TxnOp};
    let range = KeyRange::Span { start: "a".into(), end: "b".into() };
    let delete = DeleteRange { range: range.clone(), want_previous: true };
    let compare = |with| Compare { range: range.clone(), how: CompareHow::Less, with };
    let compare = [
        CompareWith::Version(1),
        CompareWith::Create(2),
        CompareWith::Modified(3),
        CompareWith::Value("v".into()),
        CompareWith::Lease(4),
    ]
    .map(compare);
    let success = vec![TxnOp::Put(pair("k", "v")), TxnOp::Range(RangeQuery::of(range.clone()))];
    let failure = vec![TxnOp::DeleteRange(delete.clone())];
    let alarm = Alarm { member: 7, kind: AlarmKind::Corrupt };
    let commands = vec![
        Command::Put(pair("k", "v")),
        Command::DeleteRange(delete),
        Command::Txn(Txn { compare: compare.into(), success, failure }),
        Command::Compact(etcd::Compact { revision: Revision(3), physical: true }),
        Command::LeaseGrant(etcd::LeaseGrant { id: 4, ttl_s: 60 }),
        Command::LeaseRevoke { id: 4 },
        Command::LeaseExpire { ids: vec![4, 5] },
        Command::LeaseRenew { new_leader: true, ids: vec![4] },
        Command::Alarm(etcd::AlarmChange { alarm, raise: true }),
    ];
    assert_commands::<etcd::Data>("entries-etcd", commands);
}

#[test]
fn golden_zookeeper_entries_are_unchanged() {
    use zookeeper::{Acl, Attachment, Code, Command, Mode, Op, permission};
    let session = Attachment { id: 4, owner: Revision(2) };
    let acls = || [Acl::world(permission::ALL)].into();
    let create = |mode| Op::Create {
        path: "/a".into(),
        data: Some("v".into()),
        acls: acls(),
        mode,
        is_sequential: true,
    };
    let modes = [Mode::Persistent, Mode::Ephemeral, Mode::Container, Mode::Ttl { ms: 9 }];
    let others = vec![
        Op::Delete { path: "/a".into(), version: 1 },
        Op::SetData { path: "/a".into(), data: None, version: -1 },
        Op::SetAcl { path: "/a".into(), acls: acls(), version: 2 },
        Op::Check { path: "/a".into(), version: 3 },
        Op::Fail { code: Code::NoAuth },
    ];
    let transactions = vec![modes.map(create).into(), others];
    let commands = vec![
        Command::Connect { id: 4, secret: "secret".into(), timeout_ms: 6000, seen: 3, source: 2 },
        Command::Close { session },
        Command::Write { session, credentials: [].into(), time_ms: 9, transactions },
        Command::Expire { ids: vec![4, 5] },
        Command::Renew { new_leader: true, ids: vec![4] },
        Command::Clean,
        Command::Configure { text: "server.1".into(), after: 0 },
        Command::WriteQuotas {
            session,
            credentials: [].into(),
            time_ms: 9,
            transactions: vec![vec![Op::Delete { path: "/zookeeper/quota/a".into(), version: 1 }]],
        },
        Command::WriteQuotasV4 {
            session,
            credentials: [].into(),
            time_ms: 9,
            transactions: vec![],
        },
    ];
    assert_commands::<zookeeper::Data>("entries-zookeeper", commands);
}

fn actions_of_agents(
    node: consul::Node,
    service: consul::Service,
    check: consul::Check,
) -> Vec<consul::Action> {
    use consul::{Action, AgentRun, Check, Enrollment, Health, Monitor, Report, Update};
    let agent = || AgentRun { node: "n".into(), started_ms: 9 };
    let reconcile = |update| Action::Reconcile { agent: agent(), sequence: 2, update };
    let monitor =
        Monitor { kind: "tcp".into(), definition: "{}".into(), interval_ms: 5, timeout_ms: 4 };
    let checks = vec![Check { monitor, ..check }];
    let report = Report { id: "c".into(), status: Health::Warning, output: "o".into() };
    let enrollment = Enrollment { node: node.clone(), started_ms: 9, interval_ms: 1000 }.into();
    let context = consul::HeartbeatContext {
        boot_id: Some(consul::Uuid(7)),
        seen_revision: base::Revision(5),
    };
    vec![
        Action::Heartbeat { enrollment, context },
        Action::Replace(Enrollment { node: node.clone(), started_ms: 9, interval_ms: 1000 }.into()),
        Action::Enroll(Enrollment { node, started_ms: 9, interval_ms: 1000 }.into()),
        reconcile(Update::Define { service: Some(service.into()), checks }),
        reconcile(Update::Report(vec![report])),
        reconcile(Update::Remove { services: vec!["s".into()], checks: vec!["c".into()] }),
        Action::Leave(agent()),
        Action::ForceLeave { node: "n".into(), prunes: true },
    ]
}

#[test]
fn golden_consul_entries_are_unchanged() {
    use consul::{AclPolicy, Action, Check, Command, Event, Node, Op, Secret};
    use consul::{AclRole, DefaultPolicy, Service, Session, Target, Token, Uuid, Verb};
    let id = Uuid(7);
    let name = || "n".to_owned();
    let node = Node { name: name(), address: "10.0.0.1".into(), ..Node::default() };
    let service = Service { node: name(), id: "s".into(), port: 80, ..Service::default() };
    let check = Check { node: name(), id: "c".into(), output: "o".into(), ..Check::default() };
    let pair = Target::Pair { key: "k".into(), value: "v".into(), flags: 3, session: Some(id) };
    let ops = vec![
        Op { verb: Verb::Cas, index: 5, target: pair },
        Op::new(Verb::Register, Target::Node(node.clone().into())),
        Op::new(Verb::Set, Target::Service(service.clone().into())),
        Op::new(Verb::Delete, Target::Check(check.clone().into())),
    ];
    let token = Box::new(Token { accessor: id, policies: vec![name()], ..Token::default() });
    let policy = Box::new(AclPolicy { id, name: name(), ..AclPolicy::default() });
    let role = Box::new(AclRole { id, name: name(), policies: vec![name()], ..AclRole::default() });
    let actions = [
        Action::CreateSession(Session { id, node: name(), ..Session::default() }.into()),
        Action::DestroySession(id),
        Action::Fire(Event { id, name: name(), ..Event::default() }.into()),
        Action::Bootstrap { token: token.clone(), default_policy: DefaultPolicy::Allow },
        Action::SetDefaultPolicy(DefaultPolicy::Deny),
        Action::CloneToken { original: id, token: token.clone() },
        Action::SetRole { role, is_update: false },
        Action::DeleteRole(id),
        Action::SetToken { token, is_update: true },
        Action::DeleteToken(id),
        Action::SetPolicy { policy, is_update: false },
        Action::DeletePolicy(id),
        Action::Members(vec![(node.clone(), 2)]),
        Action::MoveAgents(vec![node.clone()]),
        Action::Expire { ids: vec![4, 5] },
        Action::Renew { new_leader: true, ids: vec![4] },
    ];
    let action = Action::Txn { ops, wants_rows: true };
    let txn = Command { token: Some(Secret([1; 32])), action, writable: None };
    let writable = Some(vec![consul::RowRange { start: "a".into(), end: Some("b".into()) }]);
    let confined = Command { token: None, action: Action::DestroySession(id), writable };
    let actions = actions.into_iter().chain(actions_of_agents(node, service, check));
    let commands = actions.map(Command::from).chain([txn, confined]).collect();
    assert_commands::<consul::Data>("entries-consul", commands);
}

fn changes_of_users() -> Vec<UsersChange> {
    let name = || Bytes::from("ann");
    let role = || Bytes::from("r");
    let password = || Bytes::from("hash");
    let secret = || Bytes::from("secret");
    let permission = crate::users::permission(KeyspaceId(5));
    vec![
        UsersChange::Enable { secret: secret() },
        UsersChange::Begin { password: password(), secret: secret() },
        UsersChange::SetSecret(secret()),
        UsersChange::Disable,
        UsersChange::Open,
        UsersChange::Close,
        UsersChange::AddUser { name: name(), password: Some(password()) },
        UsersChange::DeleteUser(name()),
        UsersChange::ChangePassword { name: name(), password: password() },
        UsersChange::GrantRole { user: name(), role: role() },
        UsersChange::RevokeRole { user: name(), role: role() },
        UsersChange::AddRole(role()),
        UsersChange::DeleteRole(role()),
        UsersChange::RevokePermission { role: role(), scope: permission.scope.clone() },
        UsersChange::GrantPermission { role: role(), permission },
    ]
}

#[test]
#[expect(clippy::too_many_lines, reason = "one line for each kind of change")]
fn golden_metadata_entries_are_unchanged() {
    let node = NodeId(9);
    let group = GroupId(2);
    let urls = || vec!["http://a:1".to_owned()];
    let spec = MemberSpec { name: "a".into(), peer_urls: urls() };
    let keyspace = Keyspace {
        quota: Some(1 << 20),
        id: KeyspaceId::named("orders"),
        name: "orders".into(),
        partition: Partition::default(),
        service: ServiceKind::Etcd,
        protocol: ProtocolKind::Zab,
        replicas: 1,
        has_automatic_replicas: true,
        shards: vec![Shard::new(vec![node], node)],
    };
    let supported = Supported { oldest: Version(1), newest: Version(2) };
    let server =
        Server { number: 1, peer_url: "http://a:1".into(), is_observer: true, details: "2".into() };
    let changes = [
        Change::Bootstrap(Bootstrap::new("t", ProtocolKind::Raft, &[spec]).unwrap()),
        Change::Publish { node, client_urls: urls(), supported },
        Change::RaiseVersion(Version(2)),
        Change::Migrate { from: Version(1), to: Version(4) },
        Change::Identify(ClusterIdentity(7)),
        Change::RememberAcls(model::acl_memory::SeenAcls { group, index: Index(3), denies: true }),
        Change::Unresponsive { node, on: true },
        Change::Leave(node),
        Change::Protect { node, level: Protection::Closed },
        Change::InheritProtection(Protection::ClosedExceptEtcd),
        Change::Incarnation { node, incarnation: Incarnation(3) },
        Change::Join(Member::new(node, "a".into(), urls())),
        Change::Arrive(Member { role: Role::Standby, ..Member::new(node, "a".into(), urls()) }),
        Change::Followed { node, since: Index(4) },
        Change::Retire { node, kept: 3 },
        Change::Moved { node, peer_urls: urls() },
        Change::Promote(node),
        Change::Demote(node),
        Change::Confirm(vec![server.clone()]),
        Change::Reconfigure {
            change: Reconfiguration {
                version: Some(3),
                joining: vec![server],
                leaving: Leaving::These(vec![2]),
            },
            seed: 9,
        },
        Change::Vote { from: None, to: Some(node), after: Index(3) },
        Change::LimitVoters(5),
        Change::Offline { node, on: true },
        Change::Dead { node, on: true },
        Change::Remove { node, dead: true },
        Change::Move { node, peer_urls: urls() },
        Change::Describe { node, name: "a".into(), site: Site { zone: "east".into(), weight: 3 } },
        Change::CreateKeyspace(keyspace),
        Change::DeleteKeyspace(KeyspaceId(7)),
        Change::Cleared { node, until: Index(4) },
        Change::Stored { node, first_group: group },
        Change::Assign { group, nodes: vec![node], leader: node },
        Change::Settled { group, assigned: Index(4) },
        Change::Drain { node, on: true },
        Change::SetQuota { keyspace: KeyspaceId(7), quota: Some(1 << 20) },
        Change::Replicate { keyspace: KeyspaceId(7), replicas: 3 },
        Change::Place { group, nodes: vec![node] },
    ];
    let user = Caller::User { name: "ann".into(), since: 5 };
    let of_users = changes_of_users().into_iter().map(|it| (user.clone(), Change::Users(it)));
    let encode = |(caller, change): (Caller, Change)| {
        let body = change.encode_for(&caller);
        assert_eq!(Change::decode_authorized(&body), Ok((caller, change)));
        body
    };
    let all = changes.into_iter().map(|it| (Caller::Node, it)).chain(of_users);
    assert_unchanged("entries-metadata", &Vec::from_iter(all.map(encode)));
}
