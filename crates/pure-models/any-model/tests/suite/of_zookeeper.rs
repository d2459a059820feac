//! Tests the ZooKeeper data model with callers that have no identity, many identities, or the
//! superuser identity.

use crate::subject::{Subject, assert_every_kind, for_seeds, skewed, text};
use base::prng::Prng;
use zookeeper::{
    Acl, Acls, Attachment, Code, Command, Credentials, Data, Identity, Mode, Op, Outcome, Path,
    Query, Read, Scheme, WatchKind, permission,
};

#[test]
fn every_request_is_charged_for_its_resource_use() {
    for_seeds(0..1, 800, check);
}

#[test]
#[ignore = "long"]
fn every_request_to_a_large_state_is_charged_for_its_resource_use() {
    for_seeds(1..2, 5000, check);
}

#[test]
fn memory_of_long_acls_is_accounted_for() {
    for_seeds(0..1, 64, |_, rows| {
        let mut subject = Subject::<Data>::new();
        let reply = subject.apply(&connect()).replies.remove(0);
        let [Outcome::Connected { id, .. }] = reply.outcomes[..] else { panic!("{reply:?}") };
        let session = Attachment { id, owner: reply.zxid };
        let entry = |it: u64| Acl {
            permissions: permission::ALL,
            identity: Identity { scheme: Scheme::Sasl, id: it.to_string().into() },
        };
        let path = |number| format!("/{number}");
        let guarded = |number| {
            let acls = (number..number + 127).map(entry).chain([Acl::world(permission::ALL)]);
            let op = create(&path(number), String::new(), acls.collect(), Mode::Persistent);
            write(session, &[].into(), vec![vec![op]])
        };
        subject.check_stored(&(0..rows).map(guarded).collect::<Vec<_>>());
        let reads = (0..rows).map(|it| Read::Acl { path: path(it).into() }).collect();
        subject.check_decoded(&Query::Read { session: None, credentials: [].into(), reads });
    });
}

pub(crate) fn connect() -> Command {
    Command::Connect { id: 0, secret: "secret".into(), timeout_ms: 1000, seen: 0, source: 0 }
}

pub(crate) fn open() -> Acls {
    [Acl::world(permission::ALL)].into()
}

fn user(number: usize) -> Identity {
    Identity { scheme: Scheme::Sasl, id: format!("{number:0200}").into() }
}

pub(crate) fn create(path: &str, data: String, acls: Acls, mode: Mode) -> Op {
    Op::Create {
        path: path.to_owned().into(),
        data: Some(data.into()),
        acls,
        mode,
        is_sequential: path.ends_with('-'),
    }
}

pub(crate) fn write(
    session: Attachment,
    credentials: &Credentials,
    transactions: Vec<Vec<Op>>,
) -> Command {
    Command::Write { session, credentials: credentials.clone(), time_ms: 0, transactions }
}

/// Generates a skewed state. One znode has most of the children, one is large, one has a long ACL,
/// and one is deeply nested. Two sessions own most of the ephemeral znodes.
fn state(prng: &mut Prng, rows: u64, deep: &str) -> (Subject<Data>, Attachment) {
    let mut subject = Subject::<Data>::new();
    let mut sessions = Vec::new();
    for _ in 0..rows / 2 {
        let reply = subject.apply(&connect()).replies.remove(0);
        let [Outcome::Connected { id, .. }] = reply.outcomes[..] else { panic!("{reply:?}") };
        sessions.push(Attachment { id, owner: reply.zxid });
    }
    let plain = |path: &str| create(path, String::new(), open(), Mode::Persistent);
    let guarded = (0..128).map(|it| Acl { permissions: permission::ALL, identity: user(it) });
    let mut ops = vec![
        plain("/wide"),
        plain("/zookeeper/quota/wide"),
        create("/large", "x".repeat(1_000_000), open(), Mode::Persistent),
        create("/guarded", String::new(), guarded.collect(), Mode::Persistent),
    ];
    ops.extend((2..=deep.len()).step_by(2).map(|end| plain(&deep[..end])));
    subject.apply(&write(sessions[0], &[].into(), vec![ops]));
    for _ in 0..rows {
        let mode = if prng.chance(1, 4) { Mode::Ttl { ms: 1 } } else { Mode::Ephemeral };
        let op = create("/wide/n-", text(prng, 1 << 16), open(), mode);
        subject.apply(&write(
            sessions[skewed(prng, rows / 2) as usize],
            &[].into(),
            vec![vec![op]],
        ));
    }
    (subject, sessions[0])
}

fn reads(path: &str) -> Vec<Read> {
    let path = || Path::from(path.to_owned());
    vec![
        Read::Exists { path: path(), watch: false },
        Read::Data { path: path(), watch: false },
        Read::Children { path: path(), watch: false },
        Read::Acl { path: path() },
        Read::ChildPage { path: path(), from: "".into() },
        Read::Descendants { path: path() },
        Read::Ephemerals { prefix: path().bytes().clone() },
        Read::Watch { path: path(), kind: WatchKind::Children, since: 0 },
        Read::FindWatch { path: path(), kinds: Vec::new(), remove: false },
        Read::Denied,
        Read::Configuration,
    ]
}

fn ops(path: &str) -> Vec<Op> {
    let child = create(&format!("{path}/n-"), String::new(), open(), Mode::Persistent);
    let path = || Path::from(path.to_owned());
    vec![
        child,
        Op::Delete { path: path(), version: -1 },
        Op::SetData { path: path(), data: Some("data".into()), version: -1 },
        Op::SetAcl { path: path(), acls: open(), version: -1 },
        Op::Check { path: path(), version: -1 },
        Op::Fail { code: Code::BadArguments },
    ]
}

fn check(prng: &mut Prng, rows: u64) {
    let deep = "/d".repeat(200);
    let (subject, session) = state(prng, rows, &deep);
    let ids: Vec<i64> = (1..=500).collect();
    let mut queries = vec![Query::Renew { id: session.id }, Query::Statistics];
    let lift = || vec![vec![Op::Delete { path: "/zookeeper/quota/wide".into(), version: -1 }]];
    let mut commands = vec![
        connect(),
        Command::Close { session },
        Command::Expire { ids: ids.clone() },
        Command::Renew { new_leader: true, ids },
        Command::Clean,
        Command::Configure { text: "server.1".into(), after: 0 },
        Command::WriteQuotas { session, credentials: [].into(), time_ms: 0, transactions: lift() },
        Command::WriteQuotasV4 {
            session,
            credentials: [].into(),
            time_ms: 0,
            transactions: lift(),
        },
    ];
    let superuser = Identity { scheme: Scheme::Super, id: "".into() };
    let callers: [Credentials; 3] = [[].into(), (127..143).map(user).collect(), [superuser].into()];
    for credentials in callers {
        for path in ["/wide", "/large", "/guarded", &deep] {
            for count in [1, (rows as usize / 40).min(8192)] {
                queries.extend(reads(path).into_iter().map(|read| Query::Read {
                    session: Some(session),
                    credentials: credentials.clone(),
                    reads: vec![read; count],
                }));
                commands.extend(
                    ops(path)
                        .into_iter()
                        .map(|op| write(session, &credentials, vec![vec![op; count]])),
                );
            }
        }
        queries.push(Query::Sessions {
            from: 0,
            sessions_max: 10_000,
            paths_max: 10_000,
            credentials,
        });
    }
    assert_every_kind(&reads("/"));
    assert_every_kind(&ops("/"));
    assert_every_kind(&queries);
    assert_every_kind(&commands);
    subject.check_queries(&queries);
    subject.check_commands(&connect(), &commands);
}
