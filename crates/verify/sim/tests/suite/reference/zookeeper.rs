//! Compares the ZooKeeper state machine with its reference model.

use super::{KEYSPACE, Reached, apply, pick, restart, some};
use base::Revision;
use base::prng::Prng;
use model::contract::DataModel;
use sim::reference::zookeeper::ZooKeeperModel;
use std::ops::Range;
use zookeeper::permission::ALL;
use zookeeper::{
    Acl, Acls, Attachment, Change, Code, Command, Credentials, Identity, Machine, Mode, Op,
    Outcome, Path, Query, Read, Scheme, WatchKind,
};

const STEPS: u64 = 500;

/// These paths test key ordering: `-` sorts before `/`, and `0` sorts immediately after it.
const PATHS: [&str; 12] = [
    "/a",
    "/a",
    "/a/b",
    "/a/b",
    "/a/c",
    "/a/b/c",
    "/a-",
    "/a-/b",
    "/a0",
    "/b",
    "/b/a",
    "/a/b0000000001",
];
const ODD_PATHS: [&str; 13] = [
    "/",
    "/a/",
    "//a",
    "/a/.",
    "/a/..",
    "/a\u{1}",
    "/\u{e000}",
    "/\u{e9}",
    "/zookeeper",
    "/zookeeper/config",
    "/zookeeper/quota",
    "/zookeeper/quota/a/zookeeper_limits",
    "/zookeeper/quota/a/zookeeper_stats",
];
const DATA: [&str; 5] = [
    "",
    "x",
    "some data",
    "count=-1,bytes=-1=;byteHardLimit=40;countHardLimit=-1",
    "count=1,bytes=1=;byteHardLimit=-1;countHardLimit=3",
];

fn path(prng: &mut Prng) -> Path {
    let paths: &[&'static str] = if prng.chance(1, 6) { &ODD_PATHS } else { &PATHS };
    pick(prng, paths).into()
}

fn identity(prng: &mut Prng, all: &[(Scheme, &'static str)]) -> Identity {
    let (scheme, id) = pick(prng, all);
    Identity { scheme, id: id.into() }
}

fn credentials(prng: &mut Prng) -> Credentials {
    let all = [
        (Scheme::Digest, "ann:hash"),
        (Scheme::Sasl, "bob"),
        (Scheme::X509, "bob"),
        (Scheme::Ip, "10.0.0.1"),
        (Scheme::Ip, "10.0.1.1"),
        (Scheme::Super, ""),
    ];
    some(prng, 3, |prng| identity(prng, &all)).into()
}

fn acls(prng: &mut Prng) -> Acls {
    let all = [
        (Scheme::World, "anyone"),
        (Scheme::Digest, "ann:hash"),
        (Scheme::Sasl, "bob"),
        (Scheme::Ip, "10.0.0.0/24"),
        (Scheme::Ip, "10.0.1.1"),
        (Scheme::Ip, "0.0.0.0/0"),
    ];
    if prng.chance(2, 3) {
        return [Acl::world(ALL)].into();
    }
    let count = prng.between(1, 3);
    (0..count)
        .map(|_| Acl { permissions: prng.below(32) as i32, identity: identity(prng, &all) })
        .collect()
}

fn op(prng: &mut Prng) -> Op {
    let path = path(prng);
    let data = prng.chance(4, 5).then(|| pick(prng, &DATA).into());
    let version = pick(prng, &[-1, -1, -1, -1, 0, 1, 2]);
    let modes = [
        Mode::Persistent,
        Mode::Persistent,
        Mode::Ephemeral,
        Mode::Container,
        Mode::Ttl { ms: 2000 },
    ];
    match prng.below(24) {
        0..=10 => Op::Create {
            path,
            data,
            acls: acls(prng),
            mode: pick(prng, &modes),
            is_sequential: prng.chance(1, 8),
        },
        11..=15 => Op::Delete { path, version },
        16..=19 => Op::SetData { path, data, version },
        20 => Op::SetAcl { path, acls: acls(prng), version },
        21 | 22 => Op::Check { path, version },
        _ => Op::Fail { code: Code::InvalidAcl },
    }
}

/// Returns the operations that set a quota on `/a`.
fn quota(prng: &mut Prng) -> Vec<Op> {
    let create = |name| Op::Create {
        path: format!("/zookeeper/quota/a{name}").into(),
        data: Some(pick(prng, &DATA).into()),
        acls: [Acl::world(ALL)].into(),
        mode: Mode::Persistent,
        is_sequential: false,
    };
    ["", "/zookeeper_limits", "/zookeeper_stats"].map(create).into()
}

fn transaction(prng: &mut Prng) -> Vec<Op> {
    match prng.below(100) {
        0 => quota(prng),
        1..=25 => some(prng, 4, op),
        _ => vec![op(prng)],
    }
}

/// Picks one of the most recent attachments. Its session may have moved or ended since.
fn session(prng: &mut Prng, attachments: &[Attachment]) -> Attachment {
    let back = pick(prng, &[0, 0, 0, 0, 1, 1, 2, 3]);
    attachments.iter().rev().nth(back).copied().unwrap_or(Attachment { id: 1, owner: Revision(1) })
}

fn command(prng: &mut Prng, attachments: &[Attachment], zxid: Revision) -> Command {
    let ids = some(prng, 4, |prng| session(prng, attachments).id);
    let session = session(prng, attachments);
    match prng.below(40) {
        0..=4 => Command::Connect {
            id: pick(prng, &[0, 0, session.id]),
            secret: pick(prng, &["right", "right", "right", "wrong"]).into(),
            timeout_ms: pick(prng, &[1000, 4000, 16_000]),
            seen: zxid.0.cast_signed() + pick(prng, &[-1, 0, 0, 0, 1]),
            source: prng.below(2),
        },
        5 => Command::Close { session },
        6 | 7 => Command::Expire { ids },
        8 => Command::Renew { new_leader: prng.chance(1, 2), ids },
        9 | 10 => Command::Clean,
        11 => Command::Configure { text: pick(prng, &["one", "two"]).into(), after: 0 },
        12..=18 => Command::WriteQuotasV4 {
            session,
            credentials: credentials(prng),
            time_ms: prng.below(1000).cast_signed(),
            transactions: vec![transaction(prng)],
        },
        19..=25 => Command::WriteQuotas {
            session,
            credentials: credentials(prng),
            time_ms: prng.below(1000).cast_signed(),
            transactions: vec![transaction(prng)],
        },
        _ => Command::Write {
            session,
            credentials: credentials(prng),
            time_ms: prng.below(1000).cast_signed(),
            transactions: (0..prng.between(1, 3)).map(|_| transaction(prng)).collect(),
        },
    }
}

fn read(prng: &mut Prng, zxid: Revision) -> Read {
    use WatchKind::{Children, Data, Exists, Persistent, Recursive};
    let path = path(prng);
    let kind = pick(prng, &[Data, Exists, Children, Persistent, Recursive]);
    match prng.below(12) {
        0 => Read::Exists { path, watch: false },
        1 | 2 => Read::Data { path, watch: false },
        3 => Read::Children { path, watch: true },
        4 => Read::Acl { path },
        5 => Read::ChildPage { path, from: pick(prng, &["", "b", "b0"]).into() },
        6 => Read::Descendants { path },
        7 => Read::Ephemerals { prefix: path.bytes().clone() },
        8 | 9 => {
            Read::Watch { path, kind, since: zxid.0.saturating_sub(prng.below(8)).cast_signed() }
        }
        10 => Read::FindWatch { path, kinds: vec![kind], remove: false },
        _ => pick(prng, &[Read::Denied, Read::Configuration]),
    }
}

fn query(prng: &mut Prng, attachments: &[Attachment], zxid: Revision) -> Query {
    let credentials = credentials(prng);
    let session = session(prng, attachments);
    match prng.below(10) {
        0 => Query::Statistics,
        1 => Query::Sessions {
            from: pick(prng, &[0, session.id]),
            sessions_max: prng.below(20),
            paths_max: prng.below(6),
            credentials,
        },
        _ => Query::Read {
            session: prng.chance(3, 4).then_some(session),
            credentials,
            reads: some(prng, 12, |prng| read(prng, zxid)),
        },
    }
}

fn compare(seed: u64, reached: &mut Reached) {
    let mut prng = Prng::new(seed);
    let mut machine = Machine::new(KEYSPACE);
    let mut model = ZooKeeperModel::default();
    let mut attachments = Vec::new();
    let mut log_time = 0;
    for step in 0..STEPS {
        // Advance by round amounts, so that the log time often equals a deadline exactly.
        log_time += pick(&mut prng, &[0, 0, 1, 125, 500, 2000]);
        let before = model.zxid();
        let command = command(&mut prng, &attachments, before);
        let written = apply(&mut machine, &command, log_time);
        assert_eq!(written, model.apply(&command, log_time), "{seed}/{step}: {command:?}");
        let changes: Vec<Change> = machine.changes_since(before.next()).unwrap().collect();
        assert_eq!(changes, model.changes_after(before), "{seed}/{step}: {command:?}");
        if let Some(Outcome::Connected { id, .. }) = written.outcomes().next() {
            attachments.push(Attachment { id: *id, owner: model.zxid() });
        }
        if !changes.is_empty() {
            reached.add(&command);
        }
        if prng.chance(1, 25) {
            restart(&mut machine);
        }
        let query = query(&mut prng, &attachments, model.zxid());
        let response = machine.query(&query);
        assert_eq!(response, model.query(&query), "{seed}/{step}: {query:?}");
        for outcome in written.outcomes().chain(response.outcomes()) {
            match outcome {
                Outcome::Failed { code } => reached.add(code),
                _ => reached.add(outcome),
            }
        }
    }
    restart(&mut machine);
}

fn compare_all(seeds: Range<u64>) {
    let mut reached = Reached::default();
    seeds.for_each(|seed| compare(seed, &mut reached));
    reached.assert_has(
        "Connect Close Write Expire Clean Configure \
         Created Stat Data Children Acl Paths Count Missed ChildPage SessionPage Statistics \
         RuntimeInconsistency DataInconsistency BadArguments NoNode NoAuth BadVersion NoChildrenForEphemerals \
         NodeExists NotEmpty SessionExpired SessionMoved QuotaExceeded",
    );
}

#[test]
fn znodes_and_sessions_match_the_reference_model() {
    compare_all(0..8);
}

#[test]
#[ignore = "long"]
fn znodes_and_sessions_match_the_reference_model_for_many_seeds() {
    compare_all(8..200);
}
