//! Compares the Consul state machine with its reference model, and checks that each query's index
//! is consistent with its result.

use super::{KEYSPACE, Reached, apply, pick, restart, some};
use base::Revision;
use base::prng::Prng;
use consul::{
    AclPolicy, AclRole, Action, AgentRun, Check, Command, DefaultPolicy, Enrollment, Event, Grant,
    Health, Machine, Monitor, Node, Op, Query, Read, Rejection, Report, Resource, Response, Row,
    Rule, Secret, Service, Session, Target, Token, Update, Uuid, Value, Verb,
};
use model::contract::DataModel;
use sim::reference::consul::ConsulModel;
use std::ops::Range;
use std::sync::Arc;

const STEPS: u64 = 600;

const KEYS: [&str; 6] = ["a", "a", "a/", "a/b", "ab", "b"];
const NODES: [&str; 5] = ["n", "n", "n", "N", "n2"];
const SERVICES: [&str; 5] = ["web", "web", "Web", "db", "consul"];
const CHECKS: [&str; 4] = ["c", "c", "d", "serfHealth"];
const SECRETS: [&str; 4] = ["root", "one", "two", "anonymous"];
const RESOURCES: [Resource; 7] = [
    Resource::Key,
    Resource::Key,
    Resource::Service,
    Resource::Node,
    Resource::Session,
    Resource::Event,
    Resource::Acl,
];

fn text(prng: &mut Prng, all: &[&str]) -> String {
    pick(prng, all).into()
}

/// Returns a random ID. The range includes the IDs of the management policy and the anonymous
/// token.
fn id(prng: &mut Prng) -> Uuid {
    Uuid(prng.between(1, 5).into())
}

fn status(prng: &mut Prng) -> Health {
    pick(prng, &[Health::Passing, Health::Passing, Health::Warning, Health::Critical])
}

fn node(prng: &mut Prng) -> Node {
    Node {
        name: text(prng, &NODES),
        id: text(prng, &["a", "a", "a", "b"]),
        address: text(prng, &["10.0.0.1", "10.0.0.1", "10.0.0.2"]),
        ..Node::default()
    }
}

fn service(prng: &mut Prng) -> Service {
    Service {
        node: text(prng, &NODES),
        id: text(prng, &SERVICES),
        name: text(prng, &SERVICES),
        tags: some(prng, 1, |_| "tag".into()),
        ..Service::default()
    }
}

fn check(prng: &mut Prng) -> Check {
    Check {
        node: text(prng, &NODES),
        id: text(prng, &CHECKS),
        status: status(prng),
        output: text(prng, &["", "fine", "slow"]),
        service_id: text(prng, &["", "web", "web", "db"]),
        monitor: Monitor { kind: text(prng, &["", "ttl"]), ..Monitor::default() },
        ..Check::default()
    }
}

fn op(prng: &mut Prng, machine: &Machine) -> Op {
    use Verb::{
        Cas, CheckIndex, CheckNotExists, CheckSession, Delete, DeleteCas, DeleteTree, Get,
        GetOrEmpty, GetTree, Lock, Register, Set, Unlock,
    };
    let (target, verbs): (Target, &[Verb]) = match prng.below(12) {
        0..=4 => (
            Target::Pair {
                key: text(prng, &KEYS),
                value: pick(prng, &["", "x"]).into(),
                flags: prng.below(2),
                session: prng.chance(9, 10).then(|| id(prng)),
            },
            &[
                Set,
                Cas,
                Lock,
                Lock,
                Lock,
                Lock,
                Lock,
                Unlock,
                Unlock,
                Get,
                GetOrEmpty,
                GetTree,
                CheckIndex,
                CheckSession,
                CheckNotExists,
                Delete,
                DeleteTree,
                DeleteCas,
            ],
        ),
        5 => (
            Target::Node(node(prng).into()),
            &[Set, Set, Register, Register, Cas, Get, Delete, DeleteCas],
        ),
        6 | 7 => (
            Target::Service(service(prng).into()),
            &[Set, Set, Register, Register, Cas, Get, Delete, DeleteCas],
        ),
        _ => (
            Target::Check(check(prng).into()),
            &[Set, Set, Register, Register, Cas, Get, Delete, DeleteCas],
        ),
    };
    let current = machine.query(&Read::Txn(vec![Op::new(Get, target.clone())]).into());
    let current = current.rows.first().map_or(0, |row| row.modified.0);
    Op { verb: pick(prng, verbs), index: pick(prng, &[current, current, 0, 1]), target }
}

fn session(prng: &mut Prng) -> Session {
    Session {
        id: id(prng),
        node: text(prng, &NODES),
        node_checks: some(prng, 1, |prng| text(prng, &CHECKS)),
        service_checks: prng.chance(1, 4).then(|| text(prng, &CHECKS)).into_iter().collect(),
        lock_delay_ns: pick(prng, &[0, 1, 4_000_000_000, 60_000_000_000]),
        deletes_keys: prng.chance(1, 2),
        ttl_ms: pick(prng, &[0, 1000]),
        ..Session::default()
    }
}

/// Returns random references to policies or roles, by ID or by name.
fn links(prng: &mut Prng) -> Vec<String> {
    let link = |prng: &mut Prng| {
        if prng.chance(1, 3) { id(prng).to_string() } else { text(prng, &["p", "Q"]) }
    };
    if prng.chance(1, 3) { Vec::new() } else { some(prng, 2, link) }
}

/// Returns random service identities. Sometimes there are so many that a token and its role
/// together exceed the limit.
fn service_identities(prng: &mut Prng) -> Vec<String> {
    if prng.chance(1, 5) {
        vec!["db".into(); 130]
    } else {
        some(prng, 1, |prng| text(prng, &SERVICES))
    }
}

fn token(prng: &mut Prng) -> Token {
    Token {
        accessor: id(prng),
        secret: Secret::of(pick(prng, &SECRETS)),
        secret_text: None,
        description: text(prng, &["", "a", "b"]),
        policies: links(prng),
        roles: links(prng),
        service_identities: service_identities(prng),
        node_identities: some(prng, 1, |prng| text(prng, &NODES)),
        is_local: prng.chance(1, 2),
        created_ms: pick(prng, &[0, 1, 5000]),
        ttl_ms: pick(prng, &[0, 0, 5000]),
        timer: 0,
    }
}

fn acl_action(prng: &mut Prng) -> Action {
    let is_update = prng.chance(1, 2);
    let default_policy = pick(prng, &[DefaultPolicy::Allow, DefaultPolicy::Deny]);
    let name = text(prng, &["p", "P", "q", "r"]);
    let mut token = Box::new(token(prng));
    match prng.below(32) {
        0 => {
            token.accessor = Uuid(3);
            token.secret = Secret::of("root");
            token.roles.clear();
            Action::Bootstrap { token, default_policy }
        }
        1 | 2 => Action::SetDefaultPolicy(default_policy),
        3..=12 => {
            if is_update && prng.chance(3, 4) {
                token.secret = Secret::default();
            }
            Action::SetToken { token, is_update }
        }
        13..=15 => Action::CloneToken { original: id(prng), token },
        16 | 17 => Action::DeleteToken(id(prng)),
        18..=23 => {
            let rules = some(prng, 12, rule);
            let policy = AclPolicy { id: id(prng), name, rules, ..AclPolicy::default() };
            Action::SetPolicy { policy: policy.into(), is_update }
        }
        24 => Action::DeletePolicy(id(prng)),
        25 => Action::DeleteRole(id(prng)),
        _ => {
            let Token { description, policies, service_identities, node_identities, .. } = *token;
            let role = AclRole {
                id: id(prng),
                name,
                description,
                policies,
                service_identities,
                node_identities,
            };
            Action::SetRole { role: role.into(), is_update }
        }
    }
}

fn rule(prng: &mut Prng) -> Rule {
    let resource = pick(prng, &RESOURCES);
    let names: &[&str] = match resource {
        _ if prng.chance(1, 3) => &[""],
        Resource::Key | Resource::Event => &KEYS,
        Resource::Service => &SERVICES,
        Resource::Node | Resource::Session => &NODES,
        _ => &[""],
    };
    let grant = pick(prng, &[Grant::Read, Grant::Write, Grant::Write, Grant::Deny]);
    Rule { resource, is_prefix: prng.chance(2, 3), name: text(prng, names), grant }
}

fn update(prng: &mut Prng) -> Update {
    let report = |prng: &mut Prng| Report {
        id: text(prng, &CHECKS),
        status: status(prng),
        output: text(prng, &["up", "down"]),
    };
    match prng.below(5) {
        0 | 1 => Update::Define {
            service: prng.chance(2, 3).then(|| service(prng).into()),
            checks: some(prng, 2, check),
        },
        2 | 3 => Update::Report(some(prng, 4, report)),
        _ => Update::Remove {
            services: some(prng, 1, |prng| text(prng, &SERVICES)),
            checks: some(prng, 2, |prng| text(prng, &CHECKS)),
        },
    }
}

fn action_of_agent(prng: &mut Prng, revision: Revision) -> Action {
    let started_ms = pick(prng, &[1, 2, 2, 2]);
    let agent = AgentRun { node: text(prng, &NODES), started_ms };
    let heartbeat = |prng: &mut Prng| {
        Box::new(Enrollment { node: node(prng), started_ms, interval_ms: pick(prng, &[1, 100]) })
    };
    match prng.below(16) {
        12.. => {
            let boot_id = pick(prng, &[None, Some(1), Some(1), Some(2)]).map(Uuid);
            let age = pick(prng, &[0, 0, 0, 1, 5, 50]);
            let seen_revision = Revision(revision.0.saturating_sub(age));
            let context = consul::HeartbeatContext { boot_id, seen_revision };
            Action::Heartbeat { enrollment: heartbeat(prng), context }
        }
        0..=2 => Action::Enroll(heartbeat(prng)),
        3 => Action::Replace(heartbeat(prng)),
        4 => Action::Leave(agent),
        5 => Action::ForceLeave { node: agent.node, prunes: prng.chance(1, 2) },
        6 => Action::MoveAgents(some(prng, 2, node)),
        _ => Action::Reconcile { agent, sequence: prng.below(100), update: update(prng) },
    }
}

fn action(prng: &mut Prng, machine: &Machine) -> Action {
    let timers: Vec<i64> =
        machine.sessions().unwrap().owned().map(|it| it.id).chain([0, 1]).collect();
    let ids = some(prng, 3, |prng| pick(prng, &timers));

    match prng.below(140) {
        0..=11 => Action::CreateSession(session(prng).into()),
        12..=14 => Action::DestroySession(id(prng)),
        15 => Action::Fire(
            Event { id: id(prng), name: text(prng, &KEYS), payload: "x".into() }.into(),
        ),
        16..=31 | 120..=139 => acl_action(prng),
        32 => Action::Members(some(prng, 2, |prng| (node(prng), prng.below(2)))),
        33..=41 | 66..=72 => action_of_agent(prng, machine.revision()),
        42..=50 => Action::Expire { ids },
        51..=53 => Action::Renew { new_leader: prng.chance(1, 2), ids },
        54..=65 => Action::Txn {
            ops: some(prng, 4, |prng| op(prng, machine)),
            wants_rows: prng.chance(3, 4),
        },
        _ => Action::Txn { ops: vec![op(prng, machine)], wants_rows: prng.chance(3, 4) },
    }
}

fn caller(prng: &mut Prng) -> Option<Secret> {
    prng.chance(1, 2).then(|| Secret::of(pick(prng, &SECRETS)))
}

fn read(prng: &mut Prng, machine: &Machine) -> Read {
    let mut ops = some(prng, 4, |prng| op(prng, machine));
    ops.retain(|op| !op.verb.writes());
    let all = [
        Read::Pair(text(prng, &KEYS)),
        Read::Pairs(text(prng, &["", "a", "a/"])),
        Read::Keys(text(prng, &["", "a", "a/"])),
        Read::InstancesWithoutChecks(text(prng, &SERVICES)),
        Read::InstancesWithOwnChecks(text(prng, &SERVICES)),
        Read::Txn(ops),
        Read::Session(id(prng)),
        Read::Sessions(prng.chance(1, 2).then(|| text(prng, &NODES))),
        Read::Nodes,
        Read::Services,
        Read::Checks,
        Read::Instances(text(prng, &SERVICES)),
        Read::InstancesUnless(text(prng, &SERVICES), Revision::ZERO),
        Read::Node(text(prng, &NODES)),
        Read::Agent(text(prng, &NODES)),
        Read::Events,
        Read::OwnToken,
        Read::Tokens(prng.chance(1, 2).then(|| id(prng))),
        Read::Policies,
        Read::Roles,
        Read::DefaultPolicy,
        Read::Permission(pick(prng, &RESOURCES), text(prng, &KEYS)),
        Read::SessionToRenew(id(prng)),
        Read::Presence(text(prng, &NODES)),
        Read::PresenceAndBoot(text(prng, &NODES)),
        Read::Agents,
        Read::OwnRights { node: text(prng, &NODES), writes: true },
        Read::MayFailChecks {
            node: text(prng, &NODES),
            checks: vec![text(prng, &CHECKS), text(prng, &CHECKS)],
            writable: Some(vec![consul::RowRange {
                start: format!("key/{}", text(prng, &KEYS)).into(),
                end: None,
            }]),
        },
    ];
    pick(prng, &all)
}

/// Clears the parts of a response that the reference model does not produce.
fn plain(mut response: Response) -> Response {
    response.index = response.revision;
    for row in response.rows.iter_mut().filter(|row| row.pair().is_none()) {
        Arc::make_mut(row).key.clear();
    }
    for failure in &mut response.failures {
        if let Rejection::Conflict(text) = &mut failure.why {
            text.clear();
        }
    }
    response
}

/// A blocking query and its most recent result.
struct Blocked {
    read: Read,
    index: Revision,
    rows: Vec<Row>,
}

impl Blocked {
    fn all() -> Vec<Self> {
        let reads = [
            Read::Pair("a".into()),
            Read::Pairs("a".into()),
            Read::Sessions(None),
            Read::Nodes,
            Read::Services,
            Read::Checks,
            Read::Instances("web".into()),
            Read::Instances("consul".into()),
            Read::Node("n".into()),
            Read::Events,
            Read::Tokens(None),
            Read::Roles,
            Read::DefaultPolicy,
            Read::Agents,
        ];
        reads.map(|read| Self { read, index: Revision::ZERO, rows: Vec::new() }).into()
    }

    /// Runs the query again and checks its index. The index must never decrease, and must equal the
    /// latest revision if the last command changed the result.
    fn follow(&mut self, machine: &Machine, model: &ConsulModel, context: &dyn Fn() -> String) {
        let query = self.read.clone().into();
        let response = machine.query(&query);
        let index = response.index;
        let response = plain(response);
        assert_eq!(response, model.query(&query), "{}: {query:?}", context());
        // These queries only include node rows for filtering, so changes to those rows do not
        // count.
        let lists_nodes = !matches!(self.read, Read::Services | Read::Checks);
        let rows = response.rows.iter().filter(|row| lists_nodes || row.node().is_none());
        let rows: Vec<Row> = rows.map(|row| awaited(row)).collect();
        let least =
            if rows == self.rows { self.index } else { model.revision().max(self.index.next()) };
        assert!(
            (least..=model.revision()).contains(&index),
            "{}: {query:?} has {index}",
            context()
        );
        self.index = index;
        self.rows = rows;
    }
}

/// Returns a copy of the row without the fields whose changes need not wake a blocking query.
fn awaited(row: &Row) -> Row {
    let mut row = row.clone();
    match &mut row.value {
        Value::Check(check) => check.output.clear(),
        Value::Presence(agent) => agent.sequence = 0,
        _ => {}
    }
    row
}

fn compare(seed: u64, reached: &mut Reached) {
    let mut prng = Prng::new(seed);
    let mut machine = Machine::new(KEYSPACE);
    let mut model = ConsulModel::default();
    let mut blocked = Blocked::all();
    let mut log_time = 0;
    for step in 0..STEPS {
        // Advance by round amounts, so that the log time often equals a deadline exactly.
        log_time += pick(&mut prng, &[0, 0, 0, 1, 250, 1000]);
        let before = model.revision();
        let command = Command {
            token: caller(&mut prng),
            action: action(&mut prng, &machine),
            writable: None,
        };
        let context = || format!("{seed}/{step}: {command:?}");
        let written = plain(apply(&mut machine, &command, log_time));
        assert_eq!(written, model.apply(&command, log_time), "{}", context());
        if written.revision > before {
            reached.add(&command.action);
        }
        if prng.chance(1, 25) {
            restart(&mut machine);
        }
        blocked.iter_mut().for_each(|it| it.follow(&machine, &model, &context));
        let query = Query { token: caller(&mut prng), read: read(&mut prng, &machine) };
        let response = plain(machine.query(&query));
        let mut expected = model.query(&query);
        // The production code also sets this flag if the ACL rules could hide rows, even if none
        // were hidden.
        expected.is_filtered |= response.is_filtered && query.token.is_some();
        assert_eq!(response, expected, "{}: {query:?}", context());
        written.failures.iter().chain(&response.failures).for_each(|it| reached.add(&it.why));
        if response.is_filtered {
            reached.add(&format_args!("Filtered"));
        }
    }
    restart(&mut machine);
}

fn compare_all(seeds: Range<u64>) {
    let mut reached = Reached::default();
    seeds.for_each(|seed| compare(seed, &mut reached));
    reached.assert_has(
        "Txn CreateSession DestroySession Fire Bootstrap SetToken DeleteToken SetPolicy DeletePolicy Members Enroll Heartbeat \
         Reconcile Leave ForceLeave Expire Filtered Denied UnknownToken AclDisabled Stale Missing Exists Locked LockDelay NotHolder \
         UnknownSession Conflict SetRole DeleteRole CloneToken SetDefaultPolicy",
    );
}

#[test]
fn pairs_catalog_and_acls_match_the_reference_model() {
    compare_all(1..10);
}

#[test]
#[ignore = "long"]
fn pairs_catalog_and_acls_match_the_reference_model_for_many_seeds() {
    compare_all(0..100);
}
