//! Tests watches and large responses on a node that does not hold the shard.

use crate::harness::links::Links;
use crate::harness::{Cluster, about, options, pair, plain, result, revision};
use crate::{scaling, users};
use base::limits::WATCH_BACKLOG_BYTES_MAX;
use base::{GroupId, KeyspaceId, NodeId, Revision, WatchKey};
use etcd::{
    Change, Command, Compact, DeleteRange, KeyRange, OpResult, Put, Query, RangeQuery, WatchFilter,
};
use metadata::keyspace::{KeyspaceChange, NewKeyspace, Partition, ServiceKind};
use metadata::users::UsersChange;
use node::event::{
    BadRequest, Body, Caller, Event, Events, Forbidden, MemberChange, Request, Response,
    StateQuery, Unavailable, WatchEvent, WatchOpen,
};
use node::lane::Lane;
use std::time::Duration;

const ORDERS: &str = "orders";
const PLENTY: u32 = 10_000;

/// A cluster with a single-shard keyspace.
struct Scene {
    cluster: Cluster,
    keyspace: KeyspaceId,
    group: GroupId,
    /// The shard's leader. `relay` is a node without a replica.
    holder: usize,
    relay: usize,
    caller: Caller,
}

impl Scene {
    /// Starts three nodes, or one more than `replicas` if that is larger.
    fn new(replicas: usize) -> Self {
        let mut cluster = Cluster::new();
        if replicas == 3 {
            let add = MemberChange::Add { peer_urls: vec!["http://d:2380".into()], learner: false };
            let joined = cluster.execute(0, plain(Body::ChangeMembers(add)));
            let Response::Joined { node, members } = joined else { panic!("{joined:?}") };
            let fourth = cluster.join(node, members);
            let members =
                |cluster: &Cluster| lane(cluster, fourth).members(GroupId::METADATA).cloned();
            cluster.run(|it| members(it).is_some_and(|it| it.votes(node) && !it.is_joint()));
        }
        let new = NewKeyspace {
            name: ORDERS.into(),
            service: ServiceKind::Etcd,
            shards: 1,
            replicas: Some(replicas),
            partition: Partition::default(),
            protocol: None,
        };
        let made = cluster.execute(0, plain(Body::ChangeKeyspaces(KeyspaceChange::Create(new))));
        let Response::Keyspaces(keyspaces) = made else { panic!("{made:?}") };
        let group = keyspaces[0].shards[0].group;
        let keyspace = KeyspaceId::named(ORDERS);
        let caller = Caller::Anonymous;
        let mut scene = Self { cluster, keyspace, group, holder: 0, relay: 0, caller };
        scene.put("first");
        scene.pass(2);
        let find = |is: &dyn Fn(&Lane) -> bool| {
            (0..scene.cluster.nodes.len()).find(|at| is(lane(&scene.cluster, *at))).unwrap()
        };
        let holder = find(&|it| it.leads(group));
        let relay = find(&|it| it.applied(group).is_none());
        Self { holder, relay, ..scene }
    }

    /// Starts three voters and a standby, and uses the `default` keyspace.
    fn with_standby() -> Self {
        let cluster = scaling::cluster_of(4);
        let group = GroupId::DEFAULT;
        let holder = (0..4).find(|at| lane(&cluster, *at).leads(group)).unwrap();
        let relay = (0..4).find(|at| !lane(&cluster, *at).holds(group)).unwrap();
        let keyspace = KeyspaceId::DEFAULT;
        let caller = Caller::Anonymous;
        Self { cluster, keyspace, group, holder, relay, caller }
    }

    fn submit(&mut self, at: usize, body: Body) -> Response {
        let request = about(self.keyspace, body);
        self.cluster.execute(at, Request { caller: self.caller.clone(), ..request })
    }

    fn write(&mut self, command: Command) -> u64 {
        revision(&self.submit(self.holder, Body::Write(command.into()))).0
    }

    fn put(&mut self, key: &str) -> u64 {
        self.write(Command::Put(pair(key, "v")))
    }

    fn put_mebibyte(&mut self, key: &str) -> u64 {
        self.write(Command::Put(Put { value: Some(vec![7; 1 << 20].into()), ..pair(key, "") }))
    }

    fn compact(&mut self, revision: u64) {
        self.write(Command::Compact(Compact { revision: Revision(revision), physical: true }));
    }

    fn change(&mut self, change: KeyspaceChange) {
        let response = self.submit(self.holder, Body::ChangeKeyspaces(change));
        assert!(matches!(response, Response::Keyspaces(_)), "{response:?}");
    }

    fn id(&self, at: usize) -> NodeId {
        self.cluster.nodes[at].as_ref().unwrap().me
    }

    /// Requests a watch that includes previous values.
    fn request_watch(
        &mut self,
        at: usize,
        key: u64,
        range: KeyRange,
        from: Option<u64>,
        credit: u32,
    ) {
        let filter = WatchFilter { range, no_put: false, no_delete: false, want_previous: true };
        let caller = self.caller.clone();
        let keyspace = self.keyspace;
        let open = WatchOpen {
            caller,
            keyspace,
            shard: None,
            filter: filter.into(),
            from: from.map(Revision),
            credit,
        };
        self.cluster.step(at, Event::Watch { key: WatchKey(key), open });
    }

    /// Opens a watch on one key at the relay, and returns its first event.
    fn watch(&mut self, key: u64, watched: &str, from: Option<u64>) -> WatchEvent {
        self.request_watch(self.relay, key, one(watched), from, PLENTY);
        self.wait_for(key, |_| true)
    }

    fn wait_for(&mut self, key: u64, is: impl Fn(&WatchEvent) -> bool) -> WatchEvent {
        let find = |cluster: &Cluster| events(cluster, key).find(|it| is(it)).cloned();
        self.cluster.run(|cluster| find(cluster).is_some());
        find(&self.cluster).unwrap()
    }

    /// Waits until a watch has received exactly these revisions.
    fn expect(&mut self, key: u64, revisions: &[u64]) {
        self.cluster.run(|cluster| changes(cluster, key).len() >= revisions.len());
        let told: Vec<_> =
            changes(&self.cluster, key).iter().map(|it| it.kv.modified().0).collect();
        assert_eq!(told, revisions);
    }

    /// Runs for `seconds`, and returns the number of frames delivered in that time.
    fn pass(&mut self, seconds: u64) -> usize {
        let end = self.cluster.now + Duration::from_secs(seconds);
        let mut frames = 0;
        self.cluster.run(|cluster| {
            frames +=
                usize::from(matches!(cluster.outgoing.front(), Some((_, Event::Frame { .. }))));
            cluster.now >= end
        });
        frames
    }
}

fn lane(cluster: &Cluster, at: usize) -> &Lane {
    &cluster.nodes[at].as_ref().unwrap().lane
}

fn one(key: &str) -> KeyRange {
    KeyRange::One(key.to_owned().into())
}

fn events(cluster: &Cluster, key: u64) -> impl Iterator<Item = &WatchEvent> {
    cluster.watched.iter().filter(move |(of, _)| of.0 == key).map(|(_, event)| event)
}

fn changes(cluster: &Cluster, key: u64) -> Vec<Change> {
    let of = |event: &WatchEvent| match event {
        WatchEvent::Changes { changes: Events::Etcd(all), .. } => all.to_vec(),
        _ => Vec::new(),
    };
    events(cluster, key).flat_map(of).flat_map(|it| it.changes.to_vec()).collect()
}

fn is_error(event: &WatchEvent) -> bool {
    matches!(event, WatchEvent::Error(_))
}

#[test]
fn a_relayed_watch_gets_the_same_events_as_a_local_watch() {
    let mut scene = Scene::new(1);
    let old = scene.put("a");
    assert_eq!(scene.watch(1, "a", None), WatchEvent::Opened { revision: Revision(old) });
    scene.watch(2, "a", Some(old));
    scene.watch(3, "b", Some(old + 3));
    scene.request_watch(scene.holder, 4, one("a"), Some(old), PLENTY);
    let [a, _, b] = ["a", "b", "b"].map(|key| scene.put(key));
    let deleted =
        scene.write(Command::DeleteRange(DeleteRange { range: one("a"), want_previous: false }));
    scene.expect(1, &[a, deleted]);
    scene.expect(2, &[old, a, deleted]);
    scene.expect(3, &[b]);
    let relayed = changes(&scene.cluster, 2);
    assert_eq!(relayed, changes(&scene.cluster, 4));
    assert!(relayed[2].deleted && relayed[2].previous.is_some());
    // Polls never return changes to unwatched keys.
    let newest = Revision(scene.put("z"));
    let all = vec![WatchKey(1), WatchKey(2), WatchKey(3)];
    scene.cluster.step(scene.relay, Event::Progress { all: all.clone() });
    let progress = scene.wait_for(1, |it| matches!(it, WatchEvent::Progress { .. }));
    assert_eq!(progress, WatchEvent::Progress { revision: newest, all });
}

#[test]
fn a_compaction_ends_only_the_watches_that_need_old_history() {
    let mut scene = Scene::new(1);
    scene.watch(1, "a", None);
    scene.pass(1);
    // The response with the first put is lost, and the replica compacts all three puts before the
    // next poll.
    scene.cluster.cut = Some(scene.relay);
    let written = [(); 3].map(|()| scene.put("a"));
    scene.compact(written[2]);
    scene.cluster.cut = None;
    scene.cluster.reconnect(scene.holder, scene.relay);
    scene.expect(1, &written);
    scene.watch(2, "a", Some(written[0]));
    let end = scene.wait_for(2, |it| !matches!(it, WatchEvent::Opened { .. }));
    assert_eq!(end, WatchEvent::NotRetained { oldest: Revision(written[2]) });
}

#[test]
fn a_watch_continues_when_its_source_replica_pauses_or_dies() {
    for freezes in [true, false] {
        let mut scene = Scene::new(3);
        scene.watch(1, "a", None);
        let first = scene.put("a");
        let old = scene.holder;
        scene.expect(1, &[first]);
        scene.pass(1);
        if freezes {
            scene.cluster.cut = Some(old)
        } else {
            scene.cluster.kill(old)
        }
        let group = scene.group;
        let since = scene.cluster.now;
        let leader = |it: &Cluster| (0..4).find(|at| *at != old && lane(it, *at).leads(group));
        scene.cluster.run(|cluster| leader(cluster).is_some());
        scene.holder = leader(&scene.cluster).unwrap();
        let second = scene.put("a");
        scene.expect(1, &[first, second]);
        assert!(scene.cluster.now.since(since) < Duration::from_secs(2), "it waited for a timeout");
    }
}

#[test]
fn a_watch_follows_its_shard_away_from_its_node_and_back() {
    let mut scene = Scene::new(1);
    let home = scene.holder;
    let away = scene.relay;
    let group = scene.group;
    scene.request_watch(home, 1, one("a"), None, PLENTY);
    scene.request_watch(home, 2, one("idle"), None, PLENTY);
    scene.request_watch(home, 3, one("a"), None, 1);
    let mut written = vec![scene.put("a"), scene.put("a")];
    scene.compact(written[1]);
    for (from, to) in [(home, away), (away, home)] {
        scene.change(KeyspaceChange::Place { group, nodes: vec![scene.id(to)] });
        scene.cluster.run(|it| lane(it, from).applied(group).is_none());
        scene.holder = to;
        written.push(scene.put("a"));
        scene.expect(1, &written);
    }
    let idle = scene.put("idle");
    scene.expect(2, &[idle]);
    scene.expect(3, &written[..1]);
    scene.cluster.step(home, Event::Credit { keys: vec![WatchKey(3)], batches: PLENTY });
    scene.expect(3, &written);
    let is_open = |it: &&(_, WatchEvent)| matches!(it.1, WatchEvent::Opened { .. });
    assert_eq!(scene.cluster.watched.iter().filter(is_open).count(), 3);
}

#[test]
#[ignore = "long"]
fn ten_thousand_relayed_watches_share_one_poll_and_use_few_requests() {
    const MANY: u64 = 10_000;
    let mut scene = Scene::new(1);
    let from = scene.put("k7");
    let relay = scene.relay;
    let frames = |scene: &mut Scene| {
        scene.pass(3);
        (0..20).map(|_| (scene.put("k5000"), scene.pass(1)).1).sum::<usize>()
    };
    scene.watch(MANY, "k5000", None);
    let with_one = frames(&mut scene);
    for key in 0..MANY {
        scene.request_watch(relay, key, one(&format!("k{key}")), Some(from), PLENTY);
    }
    // All watches read history first, and nothing else delays those reads.
    let mut most = 0;
    for _ in 0..60 {
        let mut events = 0..500;
        scene.cluster.run(|_| events.next().is_none());
        most = most.max(scene.cluster.status(relay).queues.requests);
    }
    assert!((16..=18).contains(&most), "{most} requests at once");
    scene.expect(7, &[from]);
    let with_many = frames(&mut scene);
    assert!(with_many < with_one + 100, "{with_many} frames, and {with_one} with one watch");
    assert_eq!(changes(&scene.cluster, 5000).len(), 40);
    assert_eq!(scene.cluster.status(relay).queues.watches_relayed, MANY as usize + 1);
}

/// A page of history is always out of date by the time it arrives, so the watch must get the
/// remaining events from the backlog.
#[test]
fn new_changes_are_kept_for_a_watch_that_is_behind() {
    let mut scene = Scene::new(1);
    let mut written = vec![scene.put("a")];
    scene.request_watch(scene.relay, 1, one("a"), Some(written[0]), 1);
    scene.expect(1, &written);
    scene.request_watch(scene.relay, 2, one("b"), Some(written[0]), 0);
    scene.wait_for(2, |_| true);
    written.push(scene.put("a"));
    scene.put("b");
    scene.pass(1);
    assert!(scene.cluster.status(scene.relay).queues.watch_backlog_bytes > 0);
    scene.cluster.step(scene.relay, Event::Credit { keys: vec![WatchKey(1)], batches: 1 });
    scene.expect(1, &written);
    let kept = scene.cluster.status(scene.relay).queues.watch_backlog_bytes;
    assert!(kept > 0, "nothing is kept for the watch that is behind");
}

#[test]
#[ignore = "long"]
fn a_client_that_does_not_read_costs_bounded_memory_and_misses_nothing() {
    let mut scene = Scene::new(1);
    scene.request_watch(scene.relay, 1, one("a"), None, 1);
    scene.wait_for(1, |_| true);
    // Including the previous values, this is 80 MiB.
    let written: Vec<_> = (0..40).map(|_| scene.put_mebibyte("a")).collect();
    scene.pass(1);
    scene.expect(1, &written[..1]);
    let kept = scene.cluster.status(scene.relay).queues.watch_backlog_bytes;
    assert!((WATCH_BACKLOG_BYTES_MAX / 2..=WATCH_BACKLOG_BYTES_MAX).contains(&kept), "{kept}");
    scene.cluster.step(scene.relay, Event::Credit { keys: vec![WatchKey(1)], batches: PLENTY });
    scene.expect(1, &written);
}

#[test]
fn a_range_and_a_revision_may_be_larger_than_a_frame() {
    let mut scene = Scene::new(1);
    let newest = (0..9).map(|at| scene.put_mebibyte(&format!("k{at}"))).last();
    let range = KeyRange::From("k".into());
    let read = Body::Read(Query::Range(RangeQuery::of(range.clone())).into());
    scene.cluster.repeats = Some(scene.relay);
    let found = scene.submit(scene.relay, read.clone());
    assert!(found == scene.submit(scene.holder, read));
    assert!(matches!(result(found), OpResult::Range(found) if found.kvs.len() == 9));
    scene.cluster.repeats = Some(scene.holder);
    scene.request_watch(scene.relay, 1, range.clone(), newest.map(|it| it + 1), PLENTY);
    let deleted = scene.write(Command::DeleteRange(DeleteRange { range, want_previous: false }));
    scene.expect(1, &[deleted; 9]);
    let hash = Body::Read(Query::HashKv(None).into());
    assert_eq!(scene.submit(scene.relay, hash.clone()), scene.submit(scene.holder, hash));
    assert!(matches!(scene.submit(scene.relay, Body::Status), Response::Status(_)));
}

/// Regression test: each poll timed out before its response arrived, and the next response queued
/// up behind that one. A poll may legitimately take many timeouts on a slow link, and detecting a
/// lost poll used to take just as long.
#[test]
fn a_lost_poll_response_delays_events_by_about_one_request_timeout() {
    let mut scene = Scene::new(1);
    scene.watch(1, "a", None);
    scene.pass(1);
    let relay = scene.relay;
    let holder = scene.holder;
    let request = about(scene.keyspace, Body::Write(Command::Put(pair("a", "v")).into()));
    let id = scene.cluster.submit(holder, request);
    let since = scene.cluster.now;
    scene.cluster.run(|cluster| cluster.responses.contains_key(&id));
    scene.cluster.outgoing.retain(|(to, _)| *to != relay);
    scene.cluster.run(|cluster| !changes(cluster, 1).is_empty());
    let delay = scene.cluster.now.since(since);
    let timeout = options("a", 1).request_timeout;
    assert!(timeout / 4 < delay && delay < timeout * 2, "{delay:?}");
}

#[test]
fn watch_events_arrive_even_if_their_transfer_outlasts_the_request_timeout() {
    let mut scene = Scene::new(1);
    let written = scene.put_mebibyte("a");
    scene.cluster.links = Some(Links::new(Duration::from_millis(1), 100_000));
    scene.watch(1, "a", Some(written));
    scene.expect(1, &[written]);
}

#[test]
fn a_standby_serves_the_hash_and_the_snapshot_of_a_voter() {
    let mut scene = Scene::with_standby();
    let newest = (0..5).map(|at| scene.put_mebibyte(&format!("k{at}"))).last();
    let hash = Body::Read(Query::HashKv(None).into());
    assert_eq!(scene.submit(scene.relay, hash.clone()), scene.submit(scene.holder, hash));
    let [relayed, own] = [scene.relay, scene.holder].map(|at| {
        let response = scene.submit(at, Body::Read(StateQuery::Snapshot { partial: false }));
        let Response::Snapshot(mut it) = response else { panic!("{response:?}") };
        let chunks: Vec<_> = std::iter::from_fn(|| it.next_chunk()).collect();
        ((it.revision(), it.keys(), it.place, it.log_time, it.service(), it.protocol), chunks)
    });
    assert_eq!((Some(relayed.0.0.0), &relayed.0), (newest, &own.0));
    assert!(relayed.1 == own.1);
}

#[test]
fn watches_continue_when_a_standby_replaces_a_voter() {
    let mut scene = Scene::with_standby();
    let group = scene.group;
    let standby = scene.relay;
    let voter = (0..4).find(|at| ![scene.holder, standby].contains(at)).unwrap();
    scene.watch(1, "a", None);
    scene.request_watch(voter, 2, one("a"), None, PLENTY);
    let mut written = vec![scene.put("a")];
    scene.expect(1, &written);
    scene.cluster.cut = Some(voter);
    scene.cluster.run(|it| lane(it, standby).holds(group));
    scene.pass(1);
    written.push(scene.put("a"));
    scene.cluster.cut = None;
    for other in (0..4).filter(|at| *at != voter) {
        scene.cluster.reconnect(other, voter);
        scene.cluster.reconnect(voter, other);
    }
    scene.cluster.run(|it| !lane(it, voter).holds(group));
    written.push(scene.put("a"));
    [1, 2].into_iter().for_each(|key| scene.expect(key, &written));
    assert!(lane(&scene.cluster, voter).is_relaying(group));
}

#[test]
fn a_deleted_keyspace_ends_its_watches_at_every_node() {
    let mut scene = Scene::new(1);
    scene.watch(1, "a", None);
    scene.request_watch(scene.holder, 2, one("a"), None, PLENTY);
    scene.change(KeyspaceChange::Remove(KeyspaceId::named(ORDERS)));
    for key in [1, 2] {
        let end = scene.wait_for(key, is_error);
        assert_eq!(end, WatchEvent::Error(BadRequest::NoSuchKeyspace.into()));
    }
    assert!(!lane(&scene.cluster, scene.relay).is_relaying(scene.group));
}

#[test]
fn without_a_reachable_replica_only_a_new_watch_without_a_revision_is_rejected() {
    let mut scene = Scene::new(1);
    scene.watch(1, "a", None);
    let from = scene.put("b") + 1;
    scene.cluster.kill(scene.holder);
    assert_eq!(scene.watch(2, "a", None), WatchEvent::Error(Unavailable::Elsewhere.into()));
    assert!(matches!(scene.watch(3, "a", Some(from)), WatchEvent::Opened { .. }));
    scene.cluster.start(scene.holder);
    let written = scene.put("a");
    [1, 3].into_iter().for_each(|key| scene.expect(key, &[written]));
}

/// The metadata assigns the shard to a node that has no replica yet. That node declines the polls
/// that it receives, and also sends its own.
#[test]
fn a_poll_that_every_assigned_node_declines_is_rate_limited() {
    let mut scene = Scene::new(1);
    let holder = scene.holder;
    let relay = scene.relay;
    let group = scene.group;
    let idle = scene.pass(2);
    // The new replica cannot start while its disk is stalled, and the old replica is gone.
    scene.cluster.stalled.insert(relay);
    scene.change(KeyspaceChange::Place { group, nodes: vec![scene.id(relay)] });
    scene.cluster.kill(holder);
    let third = 3 - holder - relay;
    [relay, third]
        .into_iter()
        .for_each(|at| scene.request_watch(at, at as u64, one("a"), Some(3), PLENTY));
    let frames = scene.pass(2);
    assert!(frames < 2 * idle, "{frames} frames, and {idle} without watches");
    scene.cluster.unstall();
    scene.cluster.start(holder);
    scene.cluster.run(|it| lane(it, holder).applied(group).is_none());
    let written = scene.put("a");
    [relay, third].into_iter().for_each(|at| scene.expect(at as u64, &[written]));
}

#[test]
fn relayed_watches_leave_their_shard_quiescent() {
    let mut scene = Scene::new(2);
    scene.watch(1, "a", None);
    scene.pass(5);
    let holder = scene.holder;
    let end = scene.cluster.now + Duration::from_secs(10);
    let quiescent = lane(&scene.cluster, holder).quiescent();
    assert_eq!(quiescent, 3, "the metadata, default and the shard");
    scene.cluster.run(|cluster| {
        assert_eq!(lane(cluster, holder).quiescent(), quiescent);
        cluster.now >= end
    });
}

#[test]
fn the_relaying_node_checks_the_permissions_of_a_watch() {
    let mut scene = Scene::new(1);
    users::secure(&mut scene.cluster, &[scene.relay]);
    let permission = users::permission(KeyspaceId::named(ORDERS));
    let grant = UsersChange::GrantPermission { role: "a".into(), permission };
    users::change(&mut scene.cluster, scene.relay, grant);
    scene.pass(1);
    let denied = WatchEvent::Error(Forbidden::Denied.into());
    scene.caller = users::user("ann");
    scene.watch(1, "a", None);
    assert_eq!(scene.watch(2, "b", None), denied);
    // The poll now returns changes that only root may see.
    scene.caller = users::user("root");
    scene.watch(3, "b", None);
    let [b, a] = ["b", "a"].map(|key| scene.put(key));
    scene.expect(1, &[a]);
    users::change(&mut scene.cluster, scene.holder, users::revoke());
    assert_eq!(scene.wait_for(1, is_error), denied);
    let [_, later] = ["a", "b"].map(|key| scene.put(key));
    scene.expect(3, &[b, later]);
    scene.expect(1, &[a]);
}

/// The node still allows every caller, and only the shard's fence shows that authentication is
/// enabled.
#[test]
fn a_node_that_missed_auth_enable_relays_nothing() {
    use node::peer::summary::{What, frame_summary};
    let mut scene = Scene::new(1);
    scene.watch(1, "a", None);
    let holder = scene.holder;
    let relay = scene.relay;
    scene.cluster.cut = Some(relay);
    scene.pass(2);
    users::secure(&mut scene.cluster, &[holder]);
    scene.caller = users::user("root");
    scene.put("a");
    scene.cluster.cut = None;
    scene.cluster.reconnect(holder, relay);
    let has_metadata = |cluster: &Cluster| match cluster.outgoing.front() {
        Some((to, Event::Frame { frame, .. })) if *to == relay => frame_summary(frame)
            .iter()
            .any(|it| it.group == GroupId::METADATA && matches!(it.what, What::ProtocolMessage(_))),
        _ => false,
    };
    let end = scene.cluster.now + Duration::from_secs(10);
    while events(&scene.cluster, 1).count() < 2 && scene.cluster.now < end {
        scene.cluster.run(|it| has_metadata(it) || events(it, 1).count() > 1 || it.now >= end);
        scene.cluster.outgoing.pop_front();
    }
    let end = events(&scene.cluster, 1).nth(1);
    assert_eq!(end, Some(&WatchEvent::Error(Unavailable::RightsUnconfirmed.into())));
}
