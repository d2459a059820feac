//! Tests the data model through its state machine. Every command is encoded for the log and decoded
//! again.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "in a test a panic is the message"
)]

use base::KeyspaceId;
use model::Version;
use model::contract::{Change as _, Command as _, DataModel};
use model::machine::snapshot::{Frozen, Restore};
use model::session::ConnectionId;
use zookeeper::permission::{ALL, READ};
use zookeeper::{
    Acl, Attachment, Code, Command, EPHEMERALS_PER_ENTRY_MAX, Identity, Machine, Mode, Op, Outcome,
    Query, Read, Response, Scheme, WatchKind, Watches,
};

struct Tree {
    machine: Machine,
    session: Attachment,
    credentials: Vec<Identity>,
}

fn create_with(path: &str, mode: Mode, acl: Acl) -> Op {
    let is_sequential = path.ends_with('-');
    Op::Create {
        path: path.to_owned().into(),
        data: Some("four".into()),
        acls: [acl].into(),
        mode,
        is_sequential,
    }
}

fn create(path: &str) -> Op {
    create_with(path, Mode::Persistent, Acl::world(ALL))
}

fn delete(path: &'static str, version: i32) -> Op {
    Op::Delete { path: path.into(), version }
}

fn set(path: &'static str, data: &'static str) -> Op {
    Op::SetData { path: path.into(), data: Some(data.into()), version: -1 }
}

fn connect(id: i64, secret: &'static str, seen: i64) -> Command {
    Command::Connect { id, secret: secret.into(), timeout_ms: 4000, seen, source: 0 }
}

fn identity(scheme: Scheme, id: &'static str) -> Identity {
    Identity { scheme, id: id.into() }
}

impl Tree {
    fn new() -> Self {
        let session = Attachment { id: 1, owner: base::Revision(1) };
        let mut tree =
            Self { machine: Machine::new(KeyspaceId(2)), session, credentials: Vec::new() };
        tree.apply(&connect(0, "secret", 0));
        tree
    }

    fn apply(&mut self, command: &Command) -> Response {
        let index = self.machine.applied().next();
        let body = self.machine.encode_own(command);
        self.machine.apply(index, 0, &body, &|| true).unwrap().unwrap().unwrap()
    }

    fn write(&mut self, ops: Vec<Op>) -> Response {
        self.write_at(Version::NEWEST, ops)
    }

    /// Applies the command that a node would propose at this cluster version.
    fn write_at(&mut self, version: Version, ops: Vec<Op>) -> Response {
        let session = self.session;
        let credentials = self.credentials.clone().into();
        let mut command =
            Command::Write { session, credentials, time_ms: 7, transactions: vec![ops] };
        command.upgrade(version);
        assert!(command.since() <= version);
        self.apply(&command)
    }

    fn query(&self, read: Read) -> Query {
        Query::Read {
            session: None,
            credentials: self.credentials.clone().into(),
            reads: vec![read],
        }
    }

    fn read(&self, read: Read) -> Outcome {
        self.machine.query(&self.query(read)).replies.remove(0).outcomes.remove(0)
    }

    fn restored(&self) -> Machine {
        let mut frozen = Frozen::of(&self.machine);
        let mut restore = Restore::new(KeyspaceId(2));
        while let Some(chunk) = frozen.next_chunk() {
            restore.add(&chunk).unwrap();
        }
        restore.finish().unwrap()
    }
}

#[test]
fn an_operation_fails_with_the_same_first_error_as_in_zookeeper() {
    let mut tree = Tree::new();
    let open = Acl::world(ALL);
    let closed = Acl::world(READ);
    tree.write(vec![create("/a"), create("/a/b"), create_with("/e", Mode::Ephemeral, open)]);
    tree.write(vec![create_with("/closed", Mode::Persistent, closed)]);
    for (op, code) in [
        (create("/missing/."), Code::NoNode),
        (create("/closed/."), Code::NoAuth),
        (create("/a/."), Code::BadArguments),
        (create("/a/"), Code::BadArguments),
        (create("/a/\u{1}"), Code::BadArguments),
        (create("/"), Code::NodeExists),
        (create("/e/child"), Code::NoChildrenForEphemerals),
        (delete("/zookeeper/quota", -1), Code::BadArguments),
        (delete("/closed/missing", -1), Code::NoAuth),
        (delete("/a", 3), Code::BadVersion),
        (delete("/a", 0), Code::NotEmpty),
        (set("a", ""), Code::BadArguments),
        (set("/zookeeper/config", ""), Code::NoAuth),
    ] {
        assert_eq!(tree.write(vec![op.clone()]).failure(), Some(code), "{op:?}");
    }
}

#[test]
fn failed_multi_changes_nothing_and_only_creates_advance_sequence_numbers() {
    let mut tree = Tree::new();
    tree.write(vec![create("/q"), create("/q/n-"), delete("/q/n-0000000000", 0)]);
    let hash = tree.machine.hash();
    let next = tree.machine.revision().next();
    let failed = tree.write(vec![create("/q/n-"), delete("/x", -1), create("/y")]);
    assert_eq!(
        failed.replies[0].outcomes,
        [Outcome::Done, Code::NoNode.into(), Code::RuntimeInconsistency.into()]
    );
    assert_eq!((tree.machine.hash(), tree.machine.changes_since(next).unwrap().count()), (hash, 0));
    tree.write(vec![create("/q/n-")]);
    let Outcome::Children { names, stat } =
        tree.read(Read::Children { path: "/q".into(), watch: false })
    else {
        panic!()
    };
    assert_eq!((names, stat.cversion, stat.pzxid), (["n-0000000001"].iter().collect(), 3, 3));
}

/// Names are copied into the response, so even a short list can be too expensive for the event loop.
#[test]
fn a_list_of_a_few_long_names_is_interrupted() {
    let mut tree = Tree::new();
    tree.write(vec![create("/q")]);
    for number in 0..20 {
        tree.write(vec![create(&format!("/q/{number:010000}"))]);
    }
    let mut meter = tree.machine.meter();
    meter.interrupt_after = Some(base::limits::READ_WORK_INLINE);
    let query = tree.query(Read::Children { path: "/q".into(), watch: false });
    tree.machine.evaluate(&query, &mut meter);
    assert!(meter.is_interrupted());
}

#[test]
fn session_resume_needs_the_password_and_a_zxid_that_is_not_ahead() {
    let mut tree = Tree::new();
    assert_eq!(tree.apply(&connect(1, "guess", 0)).failure(), Some(Code::SessionExpired));
    assert_eq!(tree.apply(&connect(99, "secret", 99)).failure(), Some(Code::SessionExpired));
    assert_eq!(tree.apply(&connect(1, "secret", 2)).failure(), Some(Code::DataInconsistency));
    assert_eq!(tree.apply(&connect(1, "secret", 1)).failure(), None);
    assert_eq!(tree.write(vec![create("/late")]).failure(), Some(Code::SessionMoved));
}

/// ZOOKEEPER-4306: closing such a session permanently stopped a ZooKeeper ensemble.
#[test]
fn ephemerals_of_a_large_session_are_deleted_in_batches_across_a_restore() {
    let mut tree = Tree::new();
    tree.write(vec![
        create_with("/e-", Mode::Ephemeral, Acl::world(ALL));
        EPHEMERALS_PER_ENTRY_MAX + 3000
    ]);
    assert_eq!(tree.restored().summary(), tree.machine.summary());
    tree.apply(&Command::Close { session: tree.session });
    assert_eq!(tree.machine.summary().keys, 4 + 3000);
    tree.machine = tree.restored();
    tree.apply(&Command::Clean);
    assert_eq!(tree.machine.summary().bytes, Machine::new(KeyspaceId(2)).summary().bytes);
}

#[test]
fn a_hard_quota_counts_the_subtree_and_not_its_neighbours() {
    let mut tree = Tree::new();
    tree.write(["/a", "/a/b", "/a0", "/a.", "/a./b", "/zookeeper/quota/a"].map(create).into());
    tree.write(
        ["limits", "stats"].map(|it| create(&format!("/zookeeper/quota/a/zookeeper_{it}"))).into(),
    );
    tree.write(vec![set(
        "/zookeeper/quota/a/zookeeper_limits",
        "count=-1,bytes=-1=;byteHardLimit=14;countHardLimit=3",
    )]);
    let results = [
        create("/a/b/c"),
        create("/a/d"),
        set("/a", "seven..."),
        set("/a", "six..."),
        create("/a0/b"),
    ];
    let exceeded = Some(Code::QuotaExceeded);
    assert_eq!(
        results.map(|op| tree.write(vec![op]).failure()),
        [None, exceeded, exceeded, None, None]
    );
    let usage =
        tree.read(Read::Data { path: "/zookeeper/quota/a/zookeeper_stats".into(), watch: false });
    assert!(matches!(usage, Outcome::Data { data: Some(text), .. } if text == "count=3,bytes=14"));
}

const LIMITS: &str = "/zookeeper/quota/open/app/zookeeper_limits";

/// Returns a tree in which only `ann` has permissions on `/open/app`. The caller is anonymous, and
/// `/zookeeper/quota` is open.
fn tree_with_protected_app() -> Tree {
    let mut tree = Tree::new();
    let of_ann = Acl { permissions: ALL, identity: identity(Scheme::Sasl, "ann") };
    tree.credentials = vec![of_ann.identity.clone()];
    let mut ops = vec![create("/open"), create_with("/open/app", Mode::Persistent, of_ann)];
    ops.extend(
        ["/open/app/public", "/zookeeper/quota/open", "/zookeeper/quota/open/app"].map(create),
    );
    assert_eq!(tree.write(ops).failure(), None);
    tree.credentials.clear();
    tree
}

/// Regression test: an anonymous client could set a hard quota that blocked the owner's writes, and
/// the owner could not remove it.
#[test]
fn changing_a_quota_needs_admin_on_its_subtree() {
    let mut tree = tree_with_protected_app();
    let acls = [Acl::world(ALL)].into();
    for op in [
        create(LIMITS),
        set(LIMITS, "countHardLimit=100"),
        Op::SetAcl { path: LIMITS.into(), acls, version: -1 },
        delete(LIMITS, -1),
        // The parent is open, but its limit would apply to the protected child.
        create("/zookeeper/quota/open/zookeeper_limits"),
        // The subtree does not exist yet, so the ACL of its nearest ancestor applies.
        create("/zookeeper/quota/open/app/later"),
        create("/zookeeper/quota/open/app/later/zookeeper_limits"),
        create("/zookeeper/quota/open/app/zookeeper_stats"),
        create("/zookeeper/quota/open/app/zookeeper_stats/child"),
    ] {
        tree.credentials.clear();
        assert_eq!(tree.write(vec![op.clone()]).failure(), Some(Code::NoAuth), "{op:?}");
        let multi = tree.write(vec![create("/undone"), op.clone()]);
        assert_eq!(Vec::from_iter(multi.outcomes().cloned()), [Outcome::Done, Code::NoAuth.into()]);
        tree.credentials = vec![identity(Scheme::Sasl, "ann")];
        assert_eq!(tree.write(vec![op.clone()]).failure(), None, "{op:?}");
    }
}

#[test]
fn a_quota_on_an_open_subtree_needs_no_permission_on_its_ancestors() {
    let mut tree = tree_with_protected_app();
    assert_eq!(
        tree.write(vec![create("/zookeeper/quota/open/app")]).failure(),
        Some(Code::NodeExists)
    );
    let ops = ["", "/zookeeper_limits"]
        .map(|it| create(&format!("/zookeeper/quota/open/app/public{it}")));
    assert_eq!(tree.write(ops.into()).failure(), None);
}

#[test]
fn quota_writes_are_applied_as_in_release_0_2_before_cluster_version_3() {
    let mut tree = tree_with_protected_app();
    assert_eq!(tree.write_at(Version::V2, vec![create(LIMITS)]).failure(), None);
}

#[test]
fn an_acl_admits_its_identities_and_the_super_user() {
    for (named, caller, is_allowed) in [
        (identity(Scheme::Ip, "10.1.0.0/16"), identity(Scheme::Ip, "10.1.2.3"), true),
        (identity(Scheme::Ip, "10.1.0.0/16"), identity(Scheme::Ip, "10.2.2.3"), false),
        (identity(Scheme::Ip, "0.0.0.0/0"), identity(Scheme::Ip, "::1"), false),
        (identity(Scheme::Sasl, "kafka"), identity(Scheme::X509, "kafka"), false),
        (identity(Scheme::Digest, "a:b"), identity(Scheme::Digest, "a:b"), true),
        (identity(Scheme::Digest, "a:b"), identity(Scheme::Super, ""), true),
        (identity(Scheme::Digest, "a:b"), identity(Scheme::Digest, "a:b").salted(&[1; 16]), true),
        (identity(Scheme::Digest, "a:b"), identity(Scheme::Digest, "a:c").salted(&[1; 16]), false),
        (identity(Scheme::Sasl, "a:b"), identity(Scheme::Digest, "a:b").salted(&[1; 16]), false),
    ] {
        let mut tree = Tree::new();
        tree.write(vec![create_with(
            "/a",
            Mode::Persistent,
            Acl { permissions: ALL, identity: named.clone() },
        )]);
        tree.credentials.push(caller);
        let outcome = tree.read(Read::Exists { path: "/a".into(), watch: false });
        assert_eq!(outcome != Code::NoAuth.into(), is_allowed, "{named:?}");
    }
}

#[test]
fn each_watch_kind_gets_its_events_except_for_unreadable_znodes() {
    let watch = |kind| Read::Watch { path: "/a".into(), kind, since: i64::MAX };
    for (read, expected) in [
        (watch(WatchKind::Data), "Data /a"),
        (watch(WatchKind::Children), "Children /a"),
        (
            watch(WatchKind::Persistent),
            "Children /a,Data /a,Children /a,Children /a,Children /a,Deleted /a",
        ),
        (watch(WatchKind::Recursive), "Created /a/b,Data /a,Deleted /a/b,Deleted /a"),
    ] {
        let mut tree = Tree::new();
        let mut watches = Watches::default();
        let mut events = Vec::new();
        tree.write(vec![create("/a")]);
        let query = tree.query(read);
        let from = tree.machine.revision().next();
        watches.on_read(ConnectionId(1), &query, &mut tree.machine.query(&query));
        let secret = create_with("/a/secret", Mode::Persistent, Acl::world(ALL - READ));
        tree.write(vec![
            create("/a/b"),
            set("/a", ""),
            secret,
            delete("/a/secret", 0),
            delete("/a/b", 0),
            delete("/a", 1),
        ]);
        for change in tree.machine.changes_since(from).unwrap() {
            let text = format!("{:?} {}", change.event, change.path.bytes().escape_ascii());
            watches.on_change(&change, None, &mut |_, _| events.push(text.clone()));
        }
        assert_eq!(events.join(","), expected);
        watches.remove(ConnectionId(1));
        assert_eq!(watches.count(), 0);
    }
}

#[test]
fn connections_with_several_watches_get_one_event_each_in_order() {
    let mut tree = Tree::new();
    let mut watches = Watches::default();
    tree.write(vec![create("/a")]);
    for (id, path, kind) in [
        (1, "/", WatchKind::Recursive),
        (2, "/", WatchKind::Recursive),
        (2, "/a", WatchKind::Persistent),
        (3, "/a", WatchKind::Data),
    ] {
        let query = tree.query(Read::Watch { path: path.into(), kind, since: i64::MAX });
        watches.on_read(ConnectionId(id), &query, &mut tree.machine.query(&query));
    }
    let from = tree.machine.revision().next();
    tree.write(vec![set("/a", "1"), set("/a", "2")]);
    let mut notified = Vec::new();
    for change in tree.machine.changes_since(from).unwrap() {
        watches.on_change(&change, None, &mut |id, _| notified.push(id.0));
    }
    assert_eq!(notified, [1, 2, 3, 1, 2]);
    watches.validate();
}

/// Regression test: anyone could open an unlimited number of sessions, even without authenticating.
#[test]
fn source_at_its_session_limit_is_throttled_until_a_session_closes() {
    let mut tree = Tree::new();
    let is_admitted = |_: &u32| tree.apply(&connect(0, "secret", 0)).failure().is_none();
    assert_eq!((0..40_000).take_while(is_admitted).count(), 32_767);
    tree.machine = tree.restored();
    assert_eq!(tree.apply(&connect(0, "secret", 0)).failure(), Some(Code::Throttled));
    let other = Command::Connect { id: 0, secret: "".into(), timeout_ms: 1, seen: 0, source: 1 };
    assert_eq!(tree.apply(&other).failure(), None);
    assert_eq!(tree.apply(&connect(2, "secret", 0)).failure(), None);
    tree.apply(&Command::Close { session: tree.session });
    let failures = [(); 2].map(|()| tree.apply(&connect(0, "secret", 0)).failure());
    assert_eq!(failures, [None, Some(Code::Throttled)]);
}

/// Regression test: the changes of one zxid, each with its ACL, produced a 70 MB response to a
/// polling node.
#[test]
fn the_changes_of_one_zxid_are_bounded_in_bytes() {
    let large = |mode| {
        let mut op = create_with("/n-", mode, Acl::world(ALL));
        let Op::Create { acls, .. } = &mut op else { panic!() };
        let identity = Identity { scheme: Scheme::Sasl, id: vec![b'a'; 4000].into() };
        *acls = [Acl::world(ALL), Acl { permissions: ALL, identity }].into();
        op
    };
    for mode in [Mode::Ephemeral, Mode::Ttl { ms: 1 }] {
        let mut tree = Tree::new();
        let rejected = tree.write(vec![large(mode); 4000]);
        assert_eq!(rejected.failure(), Some(Code::MarshallingError));
        (0..4).for_each(|_| assert_eq!(tree.write(vec![large(mode); 1000]).failure(), None));
        let mut command = Command::Close { session: tree.session };
        while tree.machine.summary().keys > 4 {
            let index = tree.machine.applied().next();
            let from = tree.machine.revision().next();
            let body = tree.machine.encode_own(&std::mem::replace(&mut command, Command::Clean));
            tree.machine.apply(index, 1000, &body, &|| true).unwrap().unwrap();
            let bytes: u64 = tree.machine.changes_since(from).unwrap().map(|it| it.bytes()).sum();
            assert!((1..7 << 20).contains(&bytes), "{bytes}");
        }
    }
}
