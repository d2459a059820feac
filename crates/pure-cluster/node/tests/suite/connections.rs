//! Tests ordered connections, using the ZooKeeper data model.

use crate::harness::{Cluster, about, plain};
use crate::scaling::metadata;
use crate::users::{change, revoke, secure, user};
use base::{GroupId, KeyspaceId};
use bytes::Bytes;
use metadata::keyspace::{KeyspaceChange, NewKeyspace, Partition, ServiceKind};
use metadata::rebuild::{CancelReason, RebuildKind, RebuildPlan, RebuildStage, RebuildUpdate};
use metadata::users::{Access, Permission, Scope, UsersChange};
use model::Consistency;
use node::event::{
    Body, Change, ClientInput, ClientOutput, CloseReason, ConnectionId, Event, Request, Response,
    ServiceResponse,
};
use std::time::Duration;
use zookeeper::{
    Acl, Attachment, Code, Command, Identity, Mode, Op, Outcome, Query, Read, Reply, Scheme,
    WatchKind, permission,
};

const TIMEOUT: Duration = Duration::from_secs(6);

struct Scene {
    cluster: Cluster,
    group: GroupId,
    last: u64,
}

#[derive(Clone, Copy)]
struct Client {
    at: usize,
    id: ConnectionId,
    session: Attachment,
    user: Option<&'static str>,
}

fn keyspace() -> KeyspaceId {
    KeyspaceId::named("tree")
}

fn create(path: &str, mode: Mode, is_sequential: bool) -> Op {
    let acls = [Acl::world(permission::ALL)].into();
    Op::Create { path: path.to_owned().into(), data: None, acls, mode, is_sequential }
}

fn set(path: &'static str) -> Op {
    Op::SetData { path: path.into(), data: None, version: -1 }
}

fn watch(path: &'static str, kind: WatchKind) -> Read {
    Read::Watch { path: path.into(), kind, since: 0 }
}

impl Scene {
    fn new(replicas: usize) -> Self {
        let mut cluster = Cluster::new();
        let name = "tree".into();
        let service = ServiceKind::ZooKeeper;
        let replicas = Some(replicas);
        let new = NewKeyspace {
            name,
            service,
            shards: 1,
            replicas,
            partition: Partition::default(),
            protocol: None,
        };
        let made = cluster.execute(0, plain(Body::ChangeKeyspaces(KeyspaceChange::Create(new))));
        let Response::Keyspaces(all) = made else { panic!("{made:?}") };
        let mut scene = Self { cluster, group: all[0].shards[0].group, last: 0 };
        scene.pass(Duration::from_secs(2));
        scene
    }

    fn pass(&mut self, span: Duration) {
        let end = self.cluster.now + span;
        self.cluster.run(|it| it.now >= end);
    }

    fn node(&self, leads: bool) -> usize {
        let is = |at: &usize| {
            self.cluster.nodes[*at].as_ref().is_some_and(|it| it.lane.leads(self.group) == leads)
        };
        (0..3).find(is).unwrap()
    }

    fn input(&mut self, client: Client, input: ClientInput) {
        self.cluster.step(client.at, Event::Client { id: client.id, input });
    }

    fn send(&mut self, client: Client, body: Body, level: Consistency) {
        let request = about(keyspace(), body).with(level);
        let request =
            Request { caller: client.user.map_or(request.caller.clone(), user), ..request };
        self.input(client, ClientInput::Request(request.into()));
    }

    fn write(&mut self, client: Client, op: Op) {
        self.write_all(client, vec![op]);
    }

    fn write_all(&mut self, client: Client, ops: Vec<Op>) {
        let session = client.session;
        let transactions = vec![ops];
        let command = Command::Write { session, credentials: [].into(), time_ms: 0, transactions };
        self.send(client, Body::Write(command.into()), Consistency::LINEARIZABLE);
    }

    fn read(&mut self, client: Client, read: Read) {
        self.read_all(client, vec![read]);
    }

    fn read_all(&mut self, client: Client, reads: Vec<Read>) {
        let query = Query::Read { session: Some(client.session), credentials: [].into(), reads };
        self.send(client, Body::Read(query.into()), Consistency::SESSION);
    }

    /// Takes the next output without granting more credit.
    fn next(&mut self, client: Client) -> ClientOutput {
        self.cluster.run(|it| it.outputs.get(&client.id).is_some_and(|all| !all.is_empty()));
        self.cluster.outputs.get_mut(&client.id).unwrap().pop_front().unwrap()
    }

    fn reply(&mut self, client: Client) -> Reply {
        match self.next(client) {
            ClientOutput::Response(Ok(ServiceResponse::ZooKeeper(mut it))) => it.replies.remove(0),
            other => panic!("{other:?}"),
        }
    }

    fn outcome(&mut self, client: Client) -> Outcome {
        self.reply(client).outcomes.remove(0)
    }

    /// Returns the path of the next output, which must be a watch event.
    fn event(&mut self, client: Client) -> Bytes {
        match self.next(client) {
            ClientOutput::Event(Change::ZooKeeper(change)) => change.path.bytes().clone(),
            other => panic!("{other:?}"),
        }
    }

    /// Enables authentication. Returns a connection for `root`, and one for `ann`, who may read
    /// paths with the prefix `/a`.
    fn with_users(&mut self) -> [Client; 2] {
        secure(&mut self.cluster, &[0]);
        let scope = Scope { keyspace: keyspace(), key: "/a".into(), range_end: "/b".into() };
        let permission = Permission { scope, access: Access::Read };
        change(&mut self.cluster, 0, UsersChange::GrantPermission { role: "a".into(), permission });
        ["root", "ann"].map(|name| Client { user: Some(name), ..self.connect(0, 0) })
    }

    fn connect(&mut self, at: usize, id: i64) -> Client {
        self.last += 1;
        let session = Attachment { id, owner: Default::default() };
        let client = Client { at, id: ConnectionId(self.last), session, user: None };
        self.input(client, ClientInput::Open(keyspace()));
        let timeout_ms = TIMEOUT.as_millis() as u64;
        let connect =
            Command::Connect { id, secret: "secret".into(), timeout_ms, seen: 0, source: 0 };
        self.send(client, Body::Write(connect.into()), Consistency::LINEARIZABLE);
        let Reply { zxid, outcomes } = self.reply(client);
        let [Outcome::Connected { id, .. }] = outcomes[..] else { panic!("{outcomes:?}") };
        Client { session: Attachment { id, owner: zxid }, ..client }
    }
}

#[test]
#[ignore = "long"]
fn pipelined_requests_are_applied_once_and_in_order_across_a_leader_crash() {
    for events_before_death in 0..40 {
        let mut scene = Scene::new(3);
        let leader = scene.node(true);
        let client = scene.connect(scene.node(false), 0);
        scene.write(client, create("/q", Mode::Persistent, false));
        scene.reply(client);
        for number in 0..30 {
            scene.write(client, create("/q/", Mode::Persistent, true));
            if number % 10 == 9 {
                scene.read(client, Read::Descendants { path: "/q".into() });
            }
        }
        let mut events = 0..events_before_death;
        scene.cluster.run(|_| events.next().is_none());
        scene.cluster.kill(leader);
        for number in 0..30 {
            let outcome = scene.outcome(client);
            assert!(
                matches!(&outcome, Outcome::Created { path, .. } if *path == format!("/q/{number:010}")),
                "{outcome:?}"
            );
            if number % 10 == 9 {
                assert_eq!(scene.outcome(client), Outcome::Count { count: number + 1 });
            }
        }
    }
}

/// With one replica, the reader's node does not hold the shard.
#[test]
fn a_watch_misses_no_change_and_fires_before_any_response_shows_the_change() {
    for replicas in [3, 1] {
        let mut scene = Scene::new(replicas);
        let writer = scene.connect(scene.node(true), 0);
        let reader = scene.connect(scene.node(false), 0);
        scene.write(writer, create("/a", Mode::Persistent, false));
        scene.reply(writer);
        scene.pass(Duration::from_millis(100));
        for delay in 0..20 {
            scene.read(reader, Read::Exists { path: "/a".into(), watch: true });
            scene.write(writer, set("/a"));
            let Outcome::Stat { stat: seen } = scene.outcome(reader) else { panic!() };
            scene.write(writer, set("/a"));
            let mut events = 0..delay;
            scene.cluster.run(|_| events.next().is_none());
            scene.read(reader, Read::Exists { path: "/a".into(), watch: false });
            (0..2).for_each(|_| drop(scene.reply(writer)));
            let event = match (scene.next(reader), scene.next(reader)) {
                (ClientOutput::Event(Change::ZooKeeper(event)), ClientOutput::Response(_)) => event,
                (
                    ClientOutput::Response(Ok(ServiceResponse::ZooKeeper(it))),
                    ClientOutput::Event(Change::ZooKeeper(event)),
                ) => {
                    assert_eq!(it.replies[0].outcomes, [Outcome::Stat { stat: seen }]);
                    event
                }
                other => panic!("{other:?}"),
            };
            assert_eq!(event.zxid.0.cast_signed(), seen.mzxid + 1);
        }
    }
}

/// Regression test: on a node without a replica, a delayed response showed state that was older
/// than an event delivered before it.
#[test]
fn a_read_is_never_older_than_a_preceding_event() {
    let mut scene = Scene::new(1);
    let writer = scene.connect(scene.node(true), 0);
    let reader = scene.connect(scene.node(false), 0);
    scene.read(reader, watch("/a", WatchKind::Persistent));
    scene.reply(reader);
    scene.pass(Duration::from_millis(100));
    scene.cluster.run(|it| it.outgoing.is_empty());
    scene.read(reader, Read::Exists { path: "/a".into(), watch: false });
    let is_frame = |it: &(usize, Event)| it.0 == reader.at && matches!(it.1, Event::Frame { .. });
    scene.cluster.run(|it| it.outgoing.front().is_some_and(is_frame));
    let delayed = scene.cluster.outgoing.pop_front();
    scene.write(writer, create("/a", Mode::Persistent, false));
    assert_eq!(scene.event(reader), "/a");
    scene.cluster.outgoing.extend(delayed);
    let outcome = scene.outcome(reader);
    assert!(matches!(outcome, Outcome::Stat { .. }), "{outcome:?}");
}

/// With one replica, the reader's node does not hold the shard, and only learns from the response
/// that a write overtook the read.
#[test]
fn an_expensive_list_stays_ordered_with_its_events_and_delays_no_other_connection() {
    for (replicas, attempts) in [(3, 1), (1, 2)] {
        let mut scene = Scene::new(replicas);
        let at = scene.node(false);
        let writer = scene.connect(at, 0);
        let reader = scene.connect(at, 0);
        let child = create("/q/", Mode::Persistent, true);
        let mut ops = ["/a", "/q"].map(|it| create(it, Mode::Persistent, false)).to_vec();
        ops.extend(vec![child.clone(); 500]);
        scene.write_all(writer, ops);
        scene.reply(writer);
        scene.read(reader, Read::Exists { path: "/a".into(), watch: true });
        scene.reply(reader);
        scene.cluster.queries = Some([].into());
        scene.read(reader, Read::Children { path: "/q".into(), watch: true });
        for attempt in 1..=attempts {
            scene.cluster.await_queries(1);
            let last = (attempt == attempts).then(|| set("/a"));
            for op in [child.clone(), child.clone()].into_iter().chain(last) {
                scene.write(writer, op);
                scene.reply(writer);
            }
            assert!(scene.cluster.outputs[&reader.id].is_empty());
            scene.cluster.finish_query();
        }
        let Outcome::Children { names, .. } = scene.outcome(reader) else { panic!() };
        assert_eq!(names.count(), 500 + 2 * (attempts - 1));
        assert_eq!(scene.cluster.outputs[&reader.id].len(), 2, "each watch fires once");
        assert_eq!(scene.event(reader), "/q");
        assert_eq!(scene.event(reader), "/a");
        assert_eq!(scene.cluster.status(at).queues.watches, 0);
    }
}

#[test]
fn a_partitioned_lock_holder_is_disconnected_before_its_lock_is_released() {
    for is_leader in [false, true] {
        let mut scene = Scene::new(3);
        let at = scene.node(is_leader);
        let holder = scene.connect(at, 0);
        let other = scene.connect((at + 1) % 3, 0);
        scene.write(holder, create("/lock", Mode::Ephemeral, false));
        scene.reply(holder);
        scene.pass(Duration::from_millis(200));
        scene.read(
            other,
            Read::Watch { path: "/lock".into(), kind: WatchKind::Persistent, since: 0 },
        );
        scene.reply(other);
        let mut last_pong = scene.cluster.now;
        let mut closed = None;
        for round in 0.. {
            scene.cluster.cut = (round >= 100).then_some(at);
            scene.input(holder, ClientInput::Ping);
            scene.input(other, ClientInput::Ping);
            scene.pass(Duration::from_millis(100));
            for output in scene.cluster.outputs.remove(&holder.id).unwrap_or_default() {
                match output {
                    ClientOutput::Pong => last_pong = scene.cluster.now,
                    output => closed = Some(output),
                }
            }
            let outputs = scene.cluster.outputs.remove(&other.id).unwrap_or_default();
            if let Some(output) = outputs.iter().find(|it| **it != ClientOutput::Pong) {
                assert!(
                    round > 100 && matches!(output, ClientOutput::Event(_)),
                    "{round}: {output:?}"
                );
                break;
            }
            assert!(round < 400, "the session never expires");
        }
        assert_eq!(closed, Some(ClientOutput::Closed(CloseReason::Unconfirmed)));
        assert!(
            scene.cluster.now.since(last_pong) > TIMEOUT * 2 / 3,
            "the client would still trust its session"
        );
    }
}

#[test]
fn a_session_moves_with_its_ephemeral_znodes_and_its_old_connection_is_closed() {
    let mut scene = Scene::new(3);
    let old = scene.connect(0, 0);
    scene.write(old, create("/mine", Mode::Ephemeral, false));
    scene.reply(old);
    let new = scene.connect(1, old.session.id);
    assert_eq!(scene.next(old), ClientOutput::Closed(CloseReason::Detached));
    scene.read(new, Read::Ephemerals { prefix: "/".into() });
    assert_eq!(scene.outcome(new), Outcome::Paths { paths: ["/mine"].iter().collect() });
    scene.write(Client { session: old.session, ..new }, set("/mine"));
    assert_eq!(scene.outcome(new), Code::SessionMoved.into());
}

/// The request starts a renewal, which may find that the session has already been closed.
#[test]
fn closing_an_idle_session_gets_a_response() {
    for leads in [true, false] {
        let mut scene = Scene::new(3);
        let client = scene.connect(scene.node(leads), 0);
        scene.pass(TIMEOUT * 2 / 5);
        let close = Command::Close { session: client.session };
        scene.send(client, Body::Write(close.into()), Consistency::LINEARIZABLE);
        let outcome = scene.outcome(client);
        assert!(!matches!(outcome, Outcome::Failed { .. }), "{outcome:?}");
    }
}

#[test]
fn responses_are_paused_while_a_client_does_not_read() {
    let mut scene = Scene::new(3);
    let client = scene.connect(0, 0);
    scene.write(
        client,
        Op::SetData { path: "/".into(), data: Some(Bytes::from(vec![0; 10_000])), version: -1 },
    );
    scene.reply(client);
    (0..50).for_each(|_| scene.read(client, Read::Data { path: "/".into(), watch: false }));
    scene.pass(Duration::from_millis(200));
    assert!((20..30).contains(&scene.cluster.outputs[&client.id].len()));
    scene.input(client, ClientInput::Credit(u64::MAX));
    (0..50).for_each(|_| drop(scene.reply(client)));
}

#[test]
fn the_leader_deletes_a_znode_after_its_ttl_and_a_container_after_its_last_child() {
    let mut scene = Scene::new(3);
    let client = scene.connect(0, 0);
    let modes = [
        ("/ttl", Mode::Ttl { ms: 3000 }),
        ("/unused", Mode::Container),
        ("/used", Mode::Container),
    ];
    for (path, mode) in modes.into_iter().chain([("/used/child", Mode::Ephemeral)]) {
        scene.write(client, create(path, mode, false));
        scene.reply(client);
    }
    for (wait, left) in
        [(1, &["ttl", "unused", "used", "zookeeper"][..]), (25, &["unused", "zookeeper"])]
    {
        scene.pass(Duration::from_secs(wait));
        let client = scene.connect(1, 0);
        scene.read(client, Read::Children { path: "/".into(), watch: false });
        let Outcome::Children { names, .. } = scene.outcome(client) else { panic!() };
        assert_eq!(names, left.iter().collect());
    }
}

/// Regression test: the client lost all of the watches that it was re-registering.
#[test]
fn a_forbidden_read_does_not_fail_the_other_reads_of_its_batch() {
    let mut scene = Scene::new(3);
    let [root, ann] = scene.with_users();
    let paths = ["/secret", "/a", "/zookeeper"];
    scene.read_all(ann, paths.map(|it| watch(it, WatchKind::Exists)).into());
    let denied = Outcome::from(Code::NoAuth);
    assert_eq!(scene.reply(ann).outcomes, [denied.clone(), Outcome::Done, denied]);
    scene.write_all(root, ["/secret", "/a"].map(|it| create(it, Mode::Persistent, false)).into());
    assert_eq!(scene.event(ann), "/a");
}

/// Regression test: a revocation closed every connection that had a watch.
#[test]
fn a_revocation_stops_watch_events_only_for_the_affected_user() {
    let mut scene = Scene::new(3);
    let [root, ann] = scene.with_users();
    for client in [root, ann] {
        scene.read(client, watch("/a", WatchKind::Persistent));
        scene.reply(client);
    }
    change(&mut scene.cluster, 0, revoke());
    scene.pass(Duration::from_millis(500));
    scene.write(root, create("/a", Mode::Persistent, false));
    assert_eq!(scene.event(root), "/a");
    scene.reply(root);
    // Any event would be delivered before this response.
    scene.read_all(ann, Vec::new());
    scene.reply(ann);
}

#[test]
fn a_watch_from_before_auth_was_enabled_closes_its_connection_when_it_fires() {
    let mut scene = Scene::new(3);
    let early = scene.connect(0, 0);
    scene.read(early, watch("/", WatchKind::Recursive));
    scene.reply(early);
    let [root, _] = scene.with_users();
    scene.write(root, create("/a", Mode::Persistent, false));
    assert_eq!(scene.next(early), ClientOutput::Closed(CloseReason::RightsChanged));
}

#[test]
fn a_client_that_reads_no_events_is_closed_while_other_watches_fire_once() {
    let mut scene = Scene::new(3);
    let writer = scene.connect(0, 0);
    let deaf = scene.connect(0, 0);
    // An event's size includes its ACL.
    let identity = Identity { scheme: Scheme::Sasl, id: vec![b'a'; 4000].into() };
    let acls = [Acl::world(permission::ALL), Acl { permissions: permission::ALL, identity }].into();
    scene.write(writer, Op::SetAcl { path: "/".into(), acls, version: -1 });
    scene.reply(writer);
    let herd: Vec<Client> = (0..200).map(|_| scene.connect(0, 0)).collect();
    for client in &herd {
        scene.read(*client, Read::Data { path: "/".into(), watch: true });
        scene.reply(*client);
    }
    scene.read(deaf, watch("/", WatchKind::Persistent));
    scene.reply(deaf);
    for _ in 0..20 {
        scene.write_all(writer, vec![set("/"); 1000]);
        assert_eq!(scene.reply(writer).outcomes.len(), 1000);
        scene.input(writer, ClientInput::Credit(u64::MAX));
    }
    let outputs = &scene.cluster.outputs;
    assert_eq!(outputs[&deaf.id].back(), Some(&ClientOutput::Closed(CloseReason::EventsLost)));
    assert!(outputs[&deaf.id].iter().map(ClientOutput::bytes).sum::<u64>() < 65 << 20);
    for client in herd {
        assert_eq!(scene.event(client), "/");
        assert!(scene.cluster.outputs[&client.id].is_empty());
    }
}

#[test]
fn a_batch_that_exceeds_the_quota_is_applied_one_by_one_and_keeps_its_connection() {
    let mut scene = Scene::new(3);
    let client = scene.connect(scene.node(false), 0);
    scene.write(client, create("/old", Mode::Persistent, false));
    scene.reply(client);
    let change = KeyspaceChange::SetQuota { keyspace: keyspace(), quota: Some(100) };
    scene.cluster.execute(client.at, plain(Body::ChangeKeyspaces(change)));
    // The first write is in flight while the others are queued.
    scene.write(client, set("/old"));
    scene.write(client, create("/new", Mode::Persistent, false));
    scene.write(client, Op::Delete { path: "/old".into(), version: -1 });
    scene.write(client, create("/new", Mode::Persistent, false));
    assert!(matches!(scene.outcome(client), Outcome::Stat { .. }));
    for expected in [Code::QuotaExceeded.into(), Outcome::Done, Code::QuotaExceeded.into()] {
        assert_eq!(scene.outcome(client), expected);
    }
}

/// Connects a writer and `watchers` watchers of `/a` to a node.
fn watched_znode(scene: &mut Scene, at: usize, watchers: usize) -> (Client, Vec<Client>) {
    let writer = scene.connect(at, 0);
    scene.write(writer, create("/a", Mode::Persistent, false));
    scene.reply(writer);
    let watcher = |_| {
        let watcher = scene.connect(at, 0);
        scene.read(watcher, watch("/a", WatchKind::Persistent));
        scene.reply(watcher);
        watcher
    };
    (writer, (0..watchers).map(watcher).collect())
}

/// Regression test: with 200 watchers, a transaction of 2,000 changes made one turn last seconds,
/// so every group elected a new leader.
#[test]
fn events_for_many_watchers_are_spread_over_turns() {
    const CHANGES: usize = 1000;
    // The second node has no replica.
    for (replicas, leads) in [(3, true), (1, false)] {
        let mut scene = Scene::new(replicas);
        let at = scene.node(leads);
        let (writer, watchers) = watched_znode(&mut scene, at, 20);
        scene.write_all(writer, vec![set("/a"); CHANGES]);
        scene.cluster.run(|it| !it.outputs[&watchers[0].id].is_empty());
        let in_first_turn = scene.cluster.outputs[&watchers[0].id].len();
        assert!(in_first_turn < CHANGES / 2, "{in_first_turn}");

        assert_eq!(scene.reply(writer).outcomes.len(), CHANGES);
        for watcher in watchers {
            assert_eq!(scene.cluster.outputs[&watcher.id].len(), CHANGES);
        }
    }
}

#[test]
fn watchers_are_closed_when_too_many_changes_are_queued_and_other_clients_continue() {
    let mut scene = Scene::new(3);
    let at = scene.node(true);
    let (writer, watchers) = watched_znode(&mut scene, at, 20);
    // A change's size includes the ACL of its znode, and every ACL entry must be checked for every
    // watcher.
    let entry = |number: usize| Acl {
        permissions: permission::ALL,
        identity: Identity { scheme: Scheme::Sasl, id: format!("{number:032}").into() },
    };
    let acls = (0..127).map(entry).chain([Acl::world(permission::ALL)]).collect();
    scene.write(writer, Op::SetAcl { path: "/a".into(), acls, version: -1 });
    scene.reply(writer);
    let writers: Vec<_> = (0..16).map(|_| scene.connect(at, 0)).collect();
    writers.iter().for_each(|it| scene.write_all(*it, vec![set("/a"); 500]));
    for writer in writers {
        assert_eq!(scene.reply(writer).outcomes.len(), 500);
    }
    for watcher in watchers {
        let last = scene.cluster.outputs[&watcher.id].back();
        assert!(matches!(last, Some(ClientOutput::Closed(CloseReason::EventsLost))), "{last:?}");
    }
}

/// Regression test: four small transactions delayed the responses to all other clients by 25 s.
#[test]
fn watchers_are_closed_when_their_events_are_far_behind() {
    let mut scene = Scene::new(3);
    let at = scene.node(true);
    let (writer, watchers) = watched_znode(&mut scene, at, 40);
    scene.write_all(writer, vec![set("/a"); 2000]);
    scene.cluster.run(|it| !it.outputs[&watchers[0].id].is_empty());
    let election_timeout = crate::harness::options("", 0).timing.election;
    let mut closed_after = |timeouts: u32| {
        scene.cluster.now += election_timeout * timeouts;
        scene.cluster.step(at, Event::Timeout);
        match scene.cluster.outputs[&watchers[0].id].back() {
            Some(ClientOutput::Closed(reason)) => Some(*reason),
            _ => None,
        }
    };
    // A pause counts as one slow turn.
    assert_eq!(
        [2, 1, 1, 1, 1].map(&mut closed_after),
        [None, None, None, None, Some(CloseReason::EventsLost)]
    );
    assert_eq!(scene.reply(writer).outcomes.len(), 2000);
}

impl Scene {
    fn change_keyspaces(&mut self, change: KeyspaceChange) {
        let changed = self.cluster.execute(0, plain(Body::ChangeKeyspaces(change)));
        assert!(matches!(changed, Response::Keyspaces(_)), "{changed:?}");
    }

    /// Starts a rebuild that is stuck in its copy phase for several seconds, because the new shard
    /// has no disk space.
    fn begin_slow_copy(&mut self, replicas: usize) {
        self.change_keyspaces(KeyspaceChange::SetQuota { keyspace: keyspace(), quota: Some(1) });
        let new = NewKeyspace {
            name: "tree".into(),
            service: ServiceKind::ZooKeeper,
            shards: 1,
            replicas: Some(replicas),
            partition: Partition::default(),
            protocol: None,
        };
        let plan = RebuildPlan::new(RebuildKind::Reshape, Some(self.group));
        self.change_keyspaces(KeyspaceChange::BeginRebuild(new, plan.into(), Default::default()));
        self.pass(Duration::from_secs(2));
    }

    fn stage(&self) -> RebuildStage {
        metadata(&self.cluster).rebuilds().newest().unwrap().stage
    }
}

/// Regression test: resuming a session required a write, so a client that had lost its member could
/// not even read until the copy finished.
#[test]
fn a_session_moves_during_a_copy_and_its_old_connection_never_writes_again() {
    let cancelled = RebuildStage::Cancelled(CancelReason::Operator);
    let cases = [3, 1].into_iter().flat_map(|it| [(it, RebuildStage::Done), (it, cancelled)]);
    for (replicas, end) in cases {
        let mut scene = Scene::new(replicas);
        let old = scene.connect(scene.node(true), 0);
        scene.write(old, create("/lock", Mode::Ephemeral, false));
        scene.reply(old);
        scene.begin_slow_copy(replicas);
        let lock = || Read::Exists { path: "/lock".into(), watch: false };
        scene.read(old, lock());
        assert!(matches!(scene.outcome(old), Outcome::Stat { .. }));
        scene.write(old, create("/late", Mode::Persistent, false));

        let moved = scene.connect(scene.node(false), old.session.id);
        scene.read(moved, lock());
        assert!(matches!(scene.outcome(moved), Outcome::Stat { .. }));
        assert_eq!(scene.stage(), RebuildStage::Copying);

        let rebuild = metadata(&scene.cluster).rebuilds().newest().unwrap().clone();
        scene.change_keyspaces(if end == cancelled {
            KeyspaceChange::UpdateRebuild(rebuild.id, RebuildUpdate::Cancel(CancelReason::Operator))
        } else {
            KeyspaceChange::SetQuota { keyspace: rebuild.target(), quota: None }
        });
        scene.change_keyspaces(KeyspaceChange::SetQuota { keyspace: keyspace(), quota: None });
        for client in [old, moved] {
            assert_eq!(scene.next(client), ClientOutput::Closed(CloseReason::Detached));
        }
        scene.pass(Duration::from_secs(1));
        assert_eq!(scene.stage(), end);

        // Simulate a write that was delayed in the network and arrives before the client has
        // resumed its session.
        let delayed = Command::Close { session: old.session };
        let rejected = scene.cluster.execute(0, about(keyspace(), Body::Write(delayed.into())));
        let Response::Service(ServiceResponse::ZooKeeper(rejected)) = rejected else { panic!() };
        assert_eq!(rejected.replies[0].outcomes, [Outcome::Failed { code: Code::SessionMoved }]);
        let last = scene.connect(0, old.session.id);
        scene.write(last, create("/late", Mode::Persistent, false));
        assert!(matches!(scene.outcome(last), Outcome::Created { .. }));
        scene.read(last, lock());
        assert!(matches!(scene.outcome(last), Outcome::Stat { .. }));
    }
}
