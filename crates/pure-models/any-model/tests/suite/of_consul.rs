//! Tests the Consul data model with requests from a node, and from tokens that are unknown,
//! anonymous, narrowly scoped with many policies, or unrestricted.

use crate::subject::{Subject, assert_every_kind, for_seeds, skewed, text};
use base::Revision;
use base::prng::Prng;
use consul::{
    AclPolicy, AclRole, Action, AgentRun, Check, Command, Data, DefaultPolicy, Enrollment, Event,
    Grant, Health, Node, Op, Query, Read, Report, Resource, Rule, Secret, Service, Session, Target,
    Token, Update, Uuid, Verb,
};
use model::contract::DataModel;

#[test]
fn every_request_is_charged_for_its_resource_use() {
    for_seeds(0..1, 128, check);
}

#[test]
#[ignore = "long"]
fn every_request_to_a_large_state_is_charged_for_its_resource_use() {
    for_seeds(1..2, 2000, check);
}

/// The index of a list also depends on its tombstones.
#[test]
fn a_list_of_many_tombstones_is_interrupted() {
    for_seeds(0..1, 1000, |_, rows| {
        let mut subject = Subject::<Data>::new();
        for number in 0..rows {
            for verb in [Verb::Set, Verb::Delete] {
                let op = Op::new(verb, pair(&format!("k{number}"), String::new(), 0));
                subject.apply(&txn(vec![op]).into());
            }
        }
        subject.check_queries(&[Read::Keys("k".into()).into()]);
    });
}

/// Regression test: a one-letter tag used 23 times the memory that was accounted for, and did so
/// again in every check of its service.
#[test]
#[ignore = "long"]
fn memory_of_short_strings_in_lists_and_maps_is_accounted_for() {
    for_seeds(0..1, 16, |_, rows| {
        let texts = || (0..500).map(|it| it.to_string());
        let set = |target| Command::from(txn(vec![Op::new(Verb::Set, target)]));
        let instance = |id: u64| Service {
            node: "n0".into(),
            id: format!("i{id}"),
            name: "s0".into(),
            ..Service::default()
        };
        let tagged = |id| Service { tags: texts().collect(), ..instance(id) };
        let described =
            |id| Service { meta: texts().map(|it| (it, String::new())).collect(), ..instance(id) };
        let check = |id: u64| Check {
            node: "n0".into(),
            id: format!("c{id}"),
            service_id: format!("i{id}"),
            ..Check::default()
        };
        let mut subject = Subject::<Data>::new();
        subject.apply(&set(Target::Node(node(0).into())));
        let mut store = |target: &dyn Fn(u64) -> Target| {
            subject.check_stored(&(0..rows).map(|id| set(target(id))).collect::<Vec<_>>());
        };
        store(&|id| Target::Service(tagged(id).into()));
        store(&|id| Target::Check(check(id).into()));
        store(&|id| Target::Service(described(rows + id).into()));
        subject.check_decoded(&Read::Instances("s0".into()).into());
    });
}

const SESSION_TTL_MS: u64 = 1000;
const AGENT_INTERVAL_MS: u64 = 10;

pub(crate) const VERBS: [Verb; 14] = [
    Verb::Set,
    Verb::Cas,
    Verb::Lock,
    Verb::Unlock,
    Verb::Get,
    Verb::GetOrEmpty,
    Verb::GetTree,
    Verb::CheckIndex,
    Verb::CheckSession,
    Verb::CheckNotExists,
    Verb::Delete,
    Verb::DeleteTree,
    Verb::DeleteCas,
    Verb::Register,
];

pub(crate) fn txn(ops: Vec<Op>) -> Action {
    Action::Txn { ops, wants_rows: true }
}

pub(crate) fn pair(key: &str, value: String, session: u64) -> Target {
    Target::Pair {
        key: key.into(),
        value: value.into(),
        flags: 0,
        session: Some(Uuid(session.into())),
    }
}

pub(crate) fn node(number: u64) -> Node {
    Node { name: format!("n{number}"), ..Node::default() }
}

pub(crate) fn service(node: u64, id: u64, name: u64) -> Target {
    Target::Service(
        Service {
            node: format!("n{node}"),
            id: format!("i{id}"),
            name: format!("s{name}"),
            ..Service::default()
        }
        .into(),
    )
}

/// Returns a check on the first node or on one of its services.
pub(crate) fn health_check(id: &str, service_id: &str, status: Health) -> Target {
    Target::Check(
        Check {
            node: "n0".into(),
            id: id.into(),
            service_id: service_id.into(),
            status,
            notes: "x".repeat(4096),
            ..Check::default()
        }
        .into(),
    )
}

pub(crate) fn session(id: u64) -> Action {
    let node_checks = vec!["c0".into()];
    Action::CreateSession(
        Session {
            id: Uuid(id.into()),
            node: "n0".into(),
            node_checks,
            ttl_ms: SESSION_TTL_MS,
            lock_delay_ns: 1,
            ..Session::default()
        }
        .into(),
    )
}

fn enroll(node: Node, started_ms: u64) -> Action {
    Action::Enroll(Enrollment { node, started_ms, interval_ms: AGENT_INTERVAL_MS }.into())
}

fn policy(number: u64) -> Box<AclPolicy> {
    let rule = |it| Rule {
        resource: Resource::Key,
        is_prefix: true,
        name: format!("k/{it}"),
        grant: Grant::Write,
    };
    let rules = (number..number + 16).map(rule).collect();
    AclPolicy {
        id: Uuid((100 + number).into()),
        name: format!("p{number}"),
        rules,
        ..AclPolicy::default()
    }
    .into()
}

fn role(policies: u64) -> Box<AclRole> {
    let policies = (0..policies).map(|it| format!("p{it}")).collect();
    AclRole { id: Uuid(20), name: "r".into(), policies, ..AclRole::default() }.into()
}

fn token(accessor: u128, secret: &str) -> Box<Token> {
    let policies = (0..64).map(|it| format!("p{it}")).collect();
    Token {
        accessor: Uuid(accessor),
        secret: Secret::of(secret),
        policies,
        service_identities: vec!["s0".into()],
        ..Token::default()
    }
    .into()
}

/// Generates a skewed state. One node has 128 checks and most of the instances, two services have
/// most of the instances, and two sessions hold most of the locks. There is one agent per row.
fn state(prng: &mut Prng, rows: u64) -> Subject<Data> {
    let mut subject = Subject::<Data>::new();
    let mut run = |action: Action| drop(subject.apply(&action.into()));
    let set = |target| txn(vec![Op::new(Verb::Set, target)]);
    (0..rows / 4).for_each(|it| run(set(Target::Node(node(it).into()))));
    run(set(service(0, 0, 0)));
    for number in 0..128 {
        // The node's last check slot is reserved for `serfHealth`.
        run(set(health_check(&format!("c{}", number % 127), "", Health::Passing)));
        run(set(health_check(&format!("own{number}"), "i0", Health::Passing)));
    }
    (0..rows / 4).for_each(|it| run(session(it)));
    for number in 1..rows {
        run(set(service(skewed(prng, rows / 4), number, skewed(prng, rows))));
        let pair = pair(&format!("k/{number}"), text(prng, 1 << 18), skewed(prng, rows / 4));
        run(txn(vec![Op::new(Verb::Lock, pair)]));
    }
    run(set(pair("k/", "x".repeat(512 << 10), 0)));
    for number in 0..rows {
        run(set(pair(&format!("gone/{number}"), String::new(), 0)));
    }
    run(txn(vec![Op::new(Verb::DeleteTree, pair("gone/", String::new(), 0))]));
    (0..rows).for_each(|it| run(enroll(node(it), 1)));
    // Make half of the agents suspect, so that an operator can remove them.
    let timers = subject.machine.sessions().unwrap().owned();
    let ids = timers.filter(|it| it.ttl_ms < SESSION_TTL_MS).step_by(2).map(|it| it.id).collect();
    subject.apply_at(AGENT_INTERVAL_MS * 3, &Action::Expire { ids }.into());
    let mut run = |action: Action| drop(subject.apply(&action.into()));
    run(Action::Bootstrap { token: token(10, "root"), default_policy: DefaultPolicy::Deny });
    (0..64).for_each(|it| run(Action::SetPolicy { policy: policy(it), is_update: false }));
    run(Action::SetRole { role: role(63), is_update: false });
    let narrow = Token { roles: vec!["r".into()], ..*token(11, "narrow") };
    run(Action::SetToken { token: narrow.into(), is_update: false });
    subject
}

/// Returns transactions that repeat each verb on each kind of row. Consecutive writes differ, so
/// that each one has an effect.
fn transactions(count: u64) -> Vec<Vec<Op>> {
    let status = |it: u64| [Health::Warning, Health::Critical][it as usize % 2];
    let targets: [&dyn Fn(u64) -> Target; 6] = [
        &|_| pair("k/", String::new(), 0),
        &|_| pair("gone/", String::new(), 0),
        &|it| Target::Node(Node { address: it.to_string(), ..node(0) }.into()),
        &|it| service(0, 0, it),
        &|it| health_check("c0", "", status(it)),
        &|it| health_check("own0", "i0", status(it)),
    ];
    let repeated =
        |verb| targets.map(|target| (0..count).map(|it| Op::new(verb, target(it))).collect());
    VERBS.into_iter().flat_map(repeated).collect()
}

fn reads() -> Vec<Read> {
    vec![
        Read::Pair("k/".into()),
        Read::Pairs("k/".into()),
        Read::Pairs("gone/".into()),
        Read::Keys(String::new()),
        Read::Session(Uuid(0)),
        Read::Sessions(None),
        Read::Sessions(Some("n0".into())),
        Read::Nodes,
        Read::Services,
        Read::Checks,
        Read::Instances("s0".into()),
        Read::InstancesWithoutChecks("s0".into()),
        Read::InstancesWithOwnChecks("s0".into()),
        Read::InstancesUnless("s0".into(), Revision::ZERO),
        Read::Node("n0".into()),
        Read::Agent("n0".into()),
        Read::Events,
        Read::OwnToken,
        Read::Tokens(None),
        Read::Policies,
        Read::Roles,
        Read::DefaultPolicy,
        Read::Permission(Resource::Node, "n0".into()),
        Read::SessionToRenew(Uuid(0)),
        Read::Presence("n0".into()),
        Read::PresenceAndBoot("n0".into()),
        Read::Agents,
        Read::OwnRights { node: "n0".into(), writes: true },
        Read::MayFailChecks {
            node: "n0".into(),
            checks: vec!["serfHealth".into()],
            writable: Some(vec![consul::RowRange { start: "".into(), end: None }]),
        },
        Read::MayControlAgent,
        Read::Renew(1),
    ]
}

fn actions(rows: u64) -> Vec<Action> {
    vec![
        session(u64::MAX),
        enroll(Node { id: "other".into(), ..node(0) }, 2),
        Action::DestroySession(Uuid(0)),
        Action::Fire(Event::default().into()),
        Action::Bootstrap { token: token(12, "new"), default_policy: DefaultPolicy::Deny },
        Action::SetDefaultPolicy(DefaultPolicy::Allow),
        Action::CloneToken { original: Uuid(11), token: token(12, "new") },
        Action::SetRole { role: role(64), is_update: true },
        Action::DeleteRole(Uuid(20)),
        Action::SetToken { token: token(12, "new"), is_update: false },
        Action::DeleteToken(Uuid(11)),
        Action::SetPolicy { policy: policy(0), is_update: true },
        Action::DeletePolicy(Uuid(100)),
        Action::MoveAgents((0..7).map(|it| Node { address: "moved".into(), ..node(it) }).collect()),
        Action::Members(
            (0..7).map(|it| (Node { address: "moved".into(), ..node(it) }, 1)).collect(),
        ),
        Action::Expire { ids: (1..=500).collect() },
        // The agent timers are numbered after the session timers.
        Action::Expire { ids: (rows / 4..).take(500).map(u64::cast_signed).collect() },
        Action::Renew { new_leader: true, ids: Vec::new() },
        Action::Renew { new_leader: true, ids: (1..=500).collect() },
    ]
}

/// Returns agent actions. Most come from the first node's agent and contain the maximum number of
/// items per call.
fn actions_of_agents() -> Vec<Action> {
    let agent = || AgentRun { node: "n0".into(), started_ms: 1 };
    let reconcile = |update| Action::Reconcile { agent: agent(), sequence: 1, update };
    let ids = |prefix: &'static str| (0..64).map(move |it| format!("{prefix}{it}"));
    let report = |id| Report { id, status: Health::Critical, output: "x".repeat(4096) };
    let renamed = Service { id: "i0".into(), name: "renamed".into(), ..Service::default() };
    let own = |id| Check { id, service_id: "i0".into(), ..Check::default() };
    let of_node = |id| Check { id, ..Check::default() };
    vec![
        enroll(node(u64::MAX), 1),
        enroll(Node { meta: [("k".into(), "v".into())].into(), ..node(0) }, 2),
        reconcile(Update::Define {
            service: Some(renamed.into()),
            checks: ids("own").map(own).collect(),
        }),
        reconcile(Update::Define { service: None, checks: ids("c").map(of_node).collect() }),
        reconcile(Update::Report(ids("c").map(report).collect())),
        reconcile(Update::Report(ids("own").map(report).collect())),
        reconcile(Update::Remove { services: ids("i").collect(), checks: Vec::new() }),
        reconcile(Update::Remove { services: Vec::new(), checks: ids("c").collect() }),
        Action::Heartbeat {
            enrollment: Enrollment { node: node(0), started_ms: 2, interval_ms: AGENT_INTERVAL_MS }
                .into(),
            context: consul::HeartbeatContext {
                boot_id: None,
                seen_revision: base::Revision(1 << 40),
            },
        },
        Action::Replace(
            Enrollment { node: node(0), started_ms: 2, interval_ms: AGENT_INTERVAL_MS }.into(),
        ),
        Action::Leave(agent()),
        Action::ForceLeave { node: "n0".into(), prunes: false },
        Action::ForceLeave { node: "n0".into(), prunes: true },
    ]
}

fn check(prng: &mut Prng, rows: u64) {
    let subject = state(prng, rows);
    // Check that the actions succeed, since a rejected action costs nothing and would prove
    // nothing.
    actions_of_agents().into_iter().for_each(|it| drop(subject.clone().apply(&it.into())));
    let mut reads = reads();
    let mut actions = [actions(rows), actions_of_agents()].concat();
    for ops in [1, (rows / 32).min(128)].into_iter().flat_map(transactions) {
        if !ops[0].verb.writes() {
            reads.push(Read::Txn(ops.clone()));
        }
        actions.push(txn(ops));
    }
    assert_every_kind(&VERBS);
    assert_every_kind(&reads);
    assert_every_kind(&actions);
    let first = txn(vec![Op::new(Verb::Set, pair("first", String::new(), 0))]).into();
    for secret in [None, Some("unknown"), Some(""), Some("narrow"), Some("root")] {
        let token = secret.map(Secret::of);
        let queries: Vec<_> = reads.iter().cloned().map(|read| Query { token, read }).collect();
        let commands: Vec<_> = actions
            .iter()
            .cloned()
            .map(|action| Command { token, action, writable: None })
            .collect();
        subject.check_queries(&queries);
        subject.check_commands(&first, &commands);
    }
}
