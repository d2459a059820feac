//! Tests rebuilds, in which a keyspace gets new shards because it is reshaped, restored or
//! recovered.

#![expect(
    clippy::result_large_err,
    reason = "the tests match on the response that refused a change"
)]

use super::closed;
use super::driver::KEY;
use super::{Client, EntryPoint, History, Keyspace, Site, rows};
use crate::backup_all::backup;
use crate::harness::{pair, plain, protocol};
use crate::scaling::{id, metadata};
use base::{GroupId, Index, NodeId};
use consensus::kind::ProtocolKind;
use metadata::keyspace::{KeyspaceChange, KeyspaceError, NewKeyspace, Partition};
use metadata::rebuild::{
    CancelReason, LostShard, RebuildKind, RebuildPlan, RebuildStage, RebuildUpdate,
};
use metadata::users::UsersChange;
use model::Unavailable;
use model::contract::Response as _;
use model::machine::rebuild::{RebuildAction, RebuildStep, ShardPhase};
use node::event::{Body, Caller, Consistency, Request, Response, StateQuery, WatchEvent};
use node::request::export::Upload;
use node::state::machine::GroupMachine;
use node::state::restore::StateRestore;
use recovery::backup::{Found, ShardUpload};
use std::time::Duration;

rows!(
    a_reshape_keeps_keys_locks_and_idempotent_writes,
    a_restore_replaces_the_data_and_delays_locks,
);

const NAMED: [Keyspace; 4] =
    [Keyspace::OneShard, Keyspace::ManyShards, Keyspace::ZooKeeper, Keyspace::Consul];
const LINEARIZABLE: Consistency = Consistency::LINEARIZABLE;
const REBUILDING: Response =
    Response::Error(model::RequestError::Unavailable(Unavailable::Rebuilding));
const LOCKS_DELAYED: Response =
    Response::Error(model::RequestError::Unavailable(Unavailable::LocksDelayed));
const NOT_LOST: Response = Response::KeyspaceUnchanged(KeyspaceError::NotLost);

pub(super) fn groups(site: &Site, keyspace: Keyspace) -> Vec<GroupId> {
    metadata(&site.cluster)
        .keyspaces()
        .get(keyspace.id())
        .unwrap()
        .shards
        .iter()
        .map(|it| it.group)
        .collect()
}

pub(super) fn plan(site: &Site, keyspace: Keyspace, kind: RebuildKind) -> RebuildPlan {
    RebuildPlan::new(kind, Some(groups(site, keyspace)[0]))
}

pub(super) fn change(site: &mut Site, change: KeyspaceChange) -> Result<(), Response> {
    let at = site.running()[0];
    match site.cluster.execute(at, crate::harness::as_administrator(Body::ChangeKeyspaces(change)))
    {
        Response::Keyspaces(_) => Ok(()),
        other => Err(other),
    }
}

/// Starts a rebuild that changes the protocol. For a sharded keyspace, it also changes the number
/// of shards.
pub(super) fn try_begin(
    site: &mut Site,
    keyspace: Keyspace,
    plan: RebuildPlan,
) -> Result<Index, Response> {
    let protocol = ProtocolKind::ALL.iter().copied().find(|it| *it != protocol());
    let shards = match groups(site, keyspace).len() {
        1 => 1,
        3 => 4,
        _ => 3,
    };
    let new = NewKeyspace { shards, protocol, ..keyspace.definition().unwrap() };
    change(site, KeyspaceChange::BeginRebuild(new, plan.into(), Default::default()))?;
    Ok(metadata(&site.cluster).rebuilds().newest().unwrap().id)
}

pub(super) fn await_end(site: &mut Site) -> RebuildStage {
    for _ in 0..200 {
        match metadata(&site.cluster).rebuilds().newest().unwrap() {
            it if it.is_running() => site.wait(Duration::from_millis(500)),
            it => return it.stage,
        }
    }
    panic!("{:?}{}", metadata(&site.cluster).rebuilds().newest(), site.cluster.summary());
}

fn reshape(site: &mut Site, keyspace: Keyspace) {
    try_begin(site, keyspace, plan(site, keyspace, RebuildKind::Reshape)).unwrap();
    assert_eq!(await_end(site), RebuildStage::Done, "{keyspace:?}");
}

/// Reshapes all named keyspaces. The sharded one is reshaped twice, so that it ends up with its
/// original shard count.
pub(super) fn reshape_all(site: &mut Site) {
    NAMED.into_iter().chain([Keyspace::ManyShards]).for_each(|it| reshape(site, it));
}

pub(super) fn read(site: &mut Site, client: Client, key: &str) -> Option<String> {
    client.read(site, key, LINEARIZABLE).unwrap().map(|it| String::from_utf8(it.into()).unwrap())
}

fn a_reshape_keeps_keys_locks_and_idempotent_writes(site: &mut Site) {
    for keyspace in NAMED {
        let client = site.client(keyspace, EntryPoint::Follower).unwrap();
        let release = client.lock(site, "/lock").unwrap();
        let numbered = Request {
            sequence: Some((7, 1)),
            ..client.write_request(site, KEY, "numbered").unwrap()
        };
        let first = client.send(site, numbered.clone()).unwrap();
        client.write(site, KEY, "later").unwrap();
        let watch = client.watch(site, KEY);
        let old = groups(site, keyspace);

        reshape(site, keyspace);
        assert!(groups(site, keyspace).iter().all(|it| !old.contains(it)));
        assert_eq!(client.send(site, numbered), Ok(first), "{keyspace:?}");
        for at in site.running() {
            let client = Client { keyspace, at };
            assert_eq!(read(site, client, KEY).as_deref(), Some("later"), "{client:?}");
            assert_eq!(client.read(site, KEY, Consistency::EVENTUAL), Ok(Some("later".into())));
            assert_eq!(read(site, client, "/lock").as_deref(), Some("holder"), "{client:?}");
        }
        // The watches of an etcd keyspace continue, which `online_rebuild` tests.
        if matches!(keyspace, Keyspace::ZooKeeper | Keyspace::Consul) {
            let ended = (watch, WatchEvent::Error(Unavailable::Rebuilding.into()));
            site.cluster.run(|it| it.watched.contains(&ended));
        }
        for mut command in release {
            // A ZooKeeper client reconnects after a rebuild.
            if let any_model::Command::ZooKeeper(zookeeper::Command::Close { session }) =
                &mut command
            {
                *session = client.resume(site, session.id).unwrap();
            }
            client.run(site, command).unwrap();
        }
        site.wait(Duration::from_secs(2));
        assert_eq!(
            read(site, client, "/lock").is_some(),
            keyspace == Keyspace::Consul,
            "{keyspace:?}"
        );
    }
    site.assert_serves();
}

fn saved(site: &mut Site, keyspace: Keyspace) -> Vec<ShardUpload> {
    let all = groups(site, keyspace);
    let shard = |group| {
        let found = backup(&mut site.cluster, group);
        let Found::Head(head) = found[0] else { panic!("no head") };
        let mut restore = StateRestore::new(group, head.service.unwrap() as u8);
        found.iter().for_each(|it| {
            if let Found::Chunk(chunk) = it {
                restore.add(chunk).unwrap()
            }
        });
        let Ok(GroupMachine::Service(state)) = restore.finish(head.place.index) else {
            panic!("no state")
        };
        ShardUpload::new(*state)
    };
    all.into_iter().map(shard).collect()
}

/// Uploads the shards, omitting the first `skipped` pages.
fn upload(site: &mut Site, rebuild: Index, shards: Vec<ShardUpload>, skipped: usize) {
    let fingerprint = shards.iter().map(ShardUpload::fingerprint).reduce(|a, b| a.and(b)).unwrap();
    for page in shards.into_iter().flatten().skip(skipped) {
        // The new shards may have no leaders yet.
        let request = plain(Body::Upload(Upload { rebuild, round: 0, page }.into()));
        assert!((0..10).any(|_| site.cluster.execute(0, request.clone()) == Response::Done));
    }
    change(site, KeyspaceChange::UpdateRebuild(rebuild, RebuildUpdate::Uploaded(fingerprint)))
        .unwrap();
}

fn restore_plan(site: &Site, keyspace: Keyspace) -> RebuildPlan {
    RebuildPlan {
        upload: Some(1),
        lock_delay_ms: Some(5_000),
        ..plan(site, keyspace, RebuildKind::Restore)
    }
}

fn a_restore_replaces_the_data_and_delays_locks(site: &mut Site) {
    for keyspace in NAMED {
        let client = site.client(keyspace, EntryPoint::Follower).unwrap();
        client.lock(site, "/saved-lock").unwrap();
        let shards = saved(site, keyspace);
        let rebuild = try_begin(site, keyspace, restore_plan(site, keyspace)).unwrap();
        let mistake = client.write_request(site, KEY, "mistake").unwrap();
        let before = client.send(site, mistake).unwrap().revision();
        upload(site, rebuild, shards, 0);
        assert_eq!(await_end(site), RebuildStage::Done, "{keyspace:?}");

        assert_eq!(read(site, client, KEY).as_deref(), Some("first"), "{keyspace:?}");
        let write = client.write_request(site, KEY, "next").unwrap();
        assert!(client.send(site, write).unwrap().revision() > before, "{keyspace:?}");
        assert_eq!(client.lock(site, "/lock").err(), Some(LOCKS_DELAYED));
        site.wait(Duration::from_secs(6));
        client.lock(site, "/saved-lock").unwrap();
    }
}

fn restore_with_delay(site: &mut Site, keyspace: Keyspace, delay: Duration) {
    let shards = saved(site, keyspace);
    let lock_delay_ms = Some(delay.as_millis() as u64);
    let plan = RebuildPlan { lock_delay_ms, ..restore_plan(site, keyspace) };
    let rebuild = try_begin(site, keyspace, plan).unwrap();
    upload(site, rebuild, shards, 0);
    assert_eq!(await_end(site), RebuildStage::Done, "{keyspace:?}");
}

/// Regression test: the elapsed part of the lock delay was only tracked in the replicas' memory.
#[test]
fn a_restart_neither_repeats_nor_shortens_the_lock_delay() {
    let site = &mut Site::bootstrapped(3);
    let client = Client { keyspace: Keyspace::OneShard, at: 0 };
    restore_with_delay(site, client.keyspace, Duration::from_secs(20));
    site.wait(Duration::from_secs(12));
    (0..3).for_each(|at| site.cluster.kill(at));
    (0..3).for_each(|at| site.cluster.start(at));
    site.wait(Duration::from_secs(6));
    assert_eq!(client.lock(site, "/lock").err(), Some(LOCKS_DELAYED));
    site.wait(Duration::from_secs(7));
    client.lock(site, "/lock").unwrap();
}

#[test]
fn the_lock_delay_can_be_lifted_through_any_member() {
    let site = &mut Site::new(History::Bootstrapped);
    for keyspace in NAMED {
        restore_with_delay(site, keyspace, Duration::MAX);
        let at = site.client(keyspace, EntryPoint::WithoutReplica).map_or(0, |it| it.at);
        let client = Client { keyspace, at };
        assert_eq!(client.lock(site, "/lock").err(), Some(LOCKS_DELAYED));
        assert_eq!(
            site.cluster.execute(at, plain(Body::AllowLocks(keyspace.id()))),
            Response::Done
        );
        // Use enough locks to have some in each shard.
        (0..8).for_each(|it| drop(client.lock(site, &format!("/lock-{it}")).unwrap()));
    }
}

fn step(site: &mut Site, group: GroupId, rebuild: Index, phase: ShardPhase) {
    let step = RebuildStep { rebuild, action: RebuildAction::Enter(phase) };
    let at = site
        .running()
        .into_iter()
        .find(|at| crate::scaling::lane(&site.cluster, *at).leads(group))
        .unwrap();
    let request = Request::new(Caller::Node, base::KeyspaceId(group.0), Body::Rebuild(step.into()));
    assert_eq!(site.cluster.execute(at, request), Response::Done);
}

/// The upload never finishes, so the test controls each step of the rebuild.
#[test]
fn a_sealed_shard_rejects_writes_and_a_retired_one_rejects_reads_until_a_cancel() {
    let site = &mut Site::new(History::Bootstrapped);
    let keyspace = Keyspace::OneShard;
    let client = site.client(keyspace, EntryPoint::WithoutReplica).unwrap();
    let grant = etcd::Command::LeaseGrant(etcd::LeaseGrant { id: 5, ttl_s: 8 });
    client.run(site, grant.into()).unwrap();
    client
        .run(site, etcd::Command::Put(etcd::Put { lease: Some(5), ..pair("leased", "v") }).into())
        .unwrap();
    let rebuild = try_begin(site, keyspace, restore_plan(site, keyspace)).unwrap();
    let other = try_begin(site, Keyspace::Consul, restore_plan(site, Keyspace::Consul));
    assert_eq!(other, Err(Response::KeyspaceUnchanged(KeyspaceError::Rebuilding)));

    site.wait(Duration::from_secs(6));
    step(site, site.group(keyspace), rebuild, ShardPhase::Sealed);
    assert_eq!(client.write(site, KEY, "refused"), Err(REBUILDING));
    site.wait(Duration::from_secs(5));
    assert_eq!(read(site, client, "leased").as_deref(), Some("v"));
    step(site, site.group(keyspace), rebuild, ShardPhase::Retired);
    assert_eq!(client.write(site, KEY, "refused"), Err(REBUILDING));
    assert_eq!(client.read(site, KEY, LINEARIZABLE), Err(REBUILDING));

    change(
        site,
        KeyspaceChange::UpdateRebuild(rebuild, RebuildUpdate::Cancel(CancelReason::Operator)),
    )
    .unwrap();
    assert_eq!(read(site, client, KEY).as_deref(), Some("first"));
    // The lease has its full TTL again.
    site.wait(Duration::from_secs(6));
    assert_eq!(read(site, client, "leased").as_deref(), Some("v"));
    site.assert_serves();
}

#[test]
fn an_upload_with_a_missing_page_leaves_the_keyspace_unchanged() {
    let site = &mut Site::new(History::Bootstrapped);
    let keyspace = Keyspace::OneShard;
    let old = groups(site, keyspace);
    let shards = saved(site, keyspace);
    let rebuild = try_begin(site, keyspace, restore_plan(site, keyspace)).unwrap();
    upload(site, rebuild, shards, 1);
    assert_eq!(await_end(site), RebuildStage::Cancelled(CancelReason::Mismatch));
    assert_eq!(groups(site, keyspace), old);
    site.assert_serves();
}

/// The member cannot be replaced while one of its former shards has no quorum.
#[test]
#[ignore = "long"]
fn new_shards_avoid_a_member_with_a_wiped_disk() {
    let site = &mut Site::bootstrapped(5);
    site.settle();
    let keyspace = Keyspace::ManyShards;
    let holders = site.nodes(Keyspace::OneShard, EntryPoint::Follower);
    let wiped = id(&site.cluster, holders[0]);
    holders.iter().for_each(|at| site.cluster.kill(*at));
    site.cluster.disks[holders[0]] = journal::memory::MemoryDisk::new();
    site.cluster.start(holders[0]);
    site.wait(Duration::from_secs(5));
    let at = site.running().into_iter().find(|at| *at != holders[0]).unwrap();
    let begin = KeyspaceChange::BeginRebuild(
        keyspace.definition().unwrap(),
        restore_plan(site, keyspace).into(),
        Default::default(),
    );
    site.cluster.execute(at, plain(Body::ChangeKeyspaces(begin)));
    let created = NewKeyspace { name: "created".into(), ..keyspace.definition().unwrap() };
    site.cluster.execute(at, plain(Body::ChangeKeyspaces(KeyspaceChange::Create(created))));
    let newest = metadata(&site.cluster);
    for id in [newest.rebuilds().newest().unwrap().target(), base::KeyspaceId::named("created")] {
        let new = newest.keyspaces().get(id).unwrap();
        assert!(new.shards.iter().all(|it| !it.nodes.contains(&wiped)), "{new:?}");
    }
}

#[test]
fn a_copy_that_exceeds_the_quota_is_cancelled() {
    let site = &mut Site::new(History::Bootstrapped);
    let client = Client { keyspace: Keyspace::OneShard, at: 0 };
    (0..20).for_each(|it| client.write(site, &format!("/{it}"), &"v".repeat(1_000)).unwrap());
    let quota = |quota| KeyspaceChange::SetQuota { keyspace: client.keyspace.id(), quota };
    change(site, quota(Some(10_000))).unwrap();
    try_begin(site, client.keyspace, plan(site, client.keyspace, RebuildKind::Reshape)).unwrap();
    assert_eq!(await_end(site), RebuildStage::Cancelled(CancelReason::NoSpace));
    change(site, quota(None)).unwrap();
    site.wait(Duration::from_secs(2));
    site.assert_serves();
}

fn as_root(site: &mut Site, request: Request) -> Response {
    let caller = Caller::User { name: "root".into(), since: u64::MAX };
    site.cluster.execute(site.running()[0], Request { caller, ..request })
}

fn change_users(site: &mut Site, change: UsersChange) -> Response {
    as_root(site, plain(Body::ChangeUsers(change)))
}

fn enable_authentication(site: &mut Site) {
    let begin = UsersChange::Begin { password: "hash".into(), secret: "secret".into() };
    assert!(matches!(change_users(site, begin), Response::Users(Ok(_))));
}

/// Returns the state of an etcd shard, restored from a snapshot of its leader.
pub(super) fn leader_state(site: &mut Site, keyspace: Keyspace) -> any_model::State {
    let group = site.group(keyspace);
    let request = Request::new(
        Caller::Node,
        base::KeyspaceId(group.0),
        Body::Read(StateQuery::Snapshot { partial: false }),
    );
    let at = site.nodes(keyspace, EntryPoint::Leader)[0];
    let Response::Snapshot(mut snapshot) = site.cluster.execute(at, request) else {
        panic!("no snapshot")
    };
    let mut restore =
        any_model::Restore::new(any_model::ServiceKind::Etcd, base::KeyspaceId(group.0));
    std::iter::from_fn(|| snapshot.next_chunk()).for_each(|chunk| restore.add(&chunk).unwrap());
    restore.finish().unwrap()
}

/// Returns true if the shard itself knows the latest revocation, and therefore rejects requests
/// from nodes that do not.
fn is_fenced(site: &mut Site, keyspace: Keyspace) -> bool {
    let state = leader_state(site, keyspace);
    let fence = metadata(&site.cluster).users().fence();
    fence > 0 && state.fence() == fence
}

#[test]
fn a_revocation_is_pending_in_a_shard_without_a_quorum_until_it_has_a_leader_again() {
    let site = &mut Site::bootstrapped(5);
    site.settle();
    enable_authentication(site);
    let followers = site.nodes(Keyspace::OneShard, EntryPoint::Follower);
    followers.iter().for_each(|at| site.cluster.kill(*at));
    site.wait(Duration::from_secs(3));
    assert!(matches!(
        change_users(site, UsersChange::AddRole("clerk".into())),
        Response::Users(Ok(_))
    ));
    let deleted = change_users(site, UsersChange::DeleteRole("clerk".into()));
    assert!(
        matches!(&deleted, Response::RevocationPending(shards) if shards.iter().any(|it| it.keyspace == "one")),
        "{deleted:?}"
    );
    assert!(matches!(
        change_users(site, UsersChange::AddRole("other".into())),
        Response::Users(Ok(_))
    ));
    followers.iter().for_each(|at| site.cluster.start(*at));
    site.wait(Duration::from_secs(5));
    assert!(is_fenced(site, Keyspace::OneShard));
}

#[test]
fn new_shards_reject_requests_authorized_before_the_last_revocation() {
    let site = &mut Site::new(History::Bootstrapped);
    let keyspace = Keyspace::OneShard;
    enable_authentication(site);
    let rebuild = KeyspaceChange::BeginRebuild(
        keyspace.definition().unwrap(),
        plan(site, keyspace, RebuildKind::Reshape).into(),
        Default::default(),
    );
    assert!(matches!(as_root(site, plain(Body::ChangeKeyspaces(rebuild))), Response::Keyspaces(_)));
    site.cluster.run(|it| {
        metadata(it).rebuilds().newest().is_some_and(|it| it.stage == RebuildStage::Done)
    });
    assert!(is_fenced(site, keyspace));
}

/// Returns all but one of the nodes that hold the shard of [`KEY`]. The node with the lowest index
/// is left out.
fn majority(site: &Site, keyspace: Keyspace) -> Vec<usize> {
    let mut holders =
        [site.nodes(keyspace, EntryPoint::Leader), site.nodes(keyspace, EntryPoint::Follower)]
            .concat();
    holders.sort_unstable();
    holders.split_off(1)
}

/// Returns a plan that recovers the shards shared by these stopped nodes.
fn recovery_plan(site: &Site, keyspace: Keyspace, stopped: &[usize]) -> RebuildPlan {
    let removed: Vec<NodeId> = stopped.iter().map(|at| id(&site.cluster, *at)).collect();
    let survivor = |nodes: &[NodeId]| nodes.iter().copied().find(|it| !removed.contains(it));
    let shards = &metadata(&site.cluster).keyspaces().get(keyspace.id()).unwrap().shards;
    let lost = shards
        .iter()
        .filter(|it| removed.iter().all(|node| it.nodes.contains(node)))
        .map(|it| LostShard { group: it.group, survivor: survivor(&it.nodes), is_uploaded: false })
        .collect();
    RebuildPlan {
        lost,
        removed,
        margin: 1_000,
        lock_delay_ms: Some(5_000),
        ..plan(site, keyspace, RebuildKind::Recover)
    }
}

/// Regression test: the incomplete replica would have been used for its whole shard, and a backup
/// was ignored.
#[test]
fn an_incomplete_replica_does_not_count_as_a_survivor() {
    let site = &mut Site::bootstrapped(7);
    site.settle();
    let keyspace = Keyspace::OneShard;
    try_begin(site, keyspace, restore_plan(site, keyspace)).unwrap();
    site.wait(Duration::from_secs(2));
    let new = metadata(&site.cluster).rebuilds().newest().unwrap().first_group;
    let mut holders = site.running();
    holders.retain(|at| crate::scaling::lane(&site.cluster, *at).holds(new));
    holders[1..].iter().for_each(|at| site.cluster.kill(*at));
    site.wait(Duration::from_secs(3));
    let Response::Shards(held) =
        site.cluster.execute(holders[0], plain(Body::Shards { scans_sessions: false }))
    else {
        panic!("no status")
    };
    assert_eq!(held.iter().find(|it| it.group == new).unwrap().last.index, Index::ZERO);
}

/// Release 0.2 clients do not know that there are two hashing rules, so they would upload keys to
/// the wrong shards.
#[test]
fn the_cluster_chooses_the_hashing_rule_and_rejects_uploads_that_use_the_other() {
    let site = &mut Site::new(History::Bootstrapped);
    let keyspace = Keyspace::ManyShards;
    let partition = Partition { delimiter: b'/', depth: 1, skips_leading_delimiter: false };
    let begin = |site: &mut Site, plan: RebuildPlan| {
        let new = NewKeyspace { partition, ..keyspace.definition().unwrap() };
        change(site, KeyspaceChange::BeginRebuild(new, plan.into(), Default::default()))
    };
    begin(site, plan(site, keyspace, RebuildKind::Reshape)).unwrap();
    assert_eq!(await_end(site), RebuildStage::Done);
    let stored = metadata(&site.cluster).keyspaces().get(keyspace.id()).unwrap().partition;
    assert!(stored.skips_leading_delimiter);

    let group = groups(site, keyspace)[0];
    let lost = vec![LostShard { group, survivor: None, is_uploaded: true }];
    let recovery = RebuildPlan { lost, ..plan(site, keyspace, RebuildKind::Recover) };
    let outdated = Response::KeyspaceUnchanged(KeyspaceError::OutdatedClient);
    assert_eq!(begin(site, recovery), Err(outdated));
}

/// Regression test: an operator who could not reach the replicas assumed that they were lost.
#[test]
fn a_shard_that_has_a_leader_is_not_recovered() {
    let site = &mut Site::new(History::Bootstrapped);
    let keyspace = Keyspace::OneShard;
    let plan = recovery_plan(site, keyspace, &majority(site, keyspace));
    assert_eq!(try_begin(site, keyspace, plan), Err(NOT_LOST));
}

#[test]
#[ignore = "long"]
fn a_shard_without_a_quorum_is_recovered_from_its_survivor() {
    for keyspace in NAMED {
        let site = &mut Site::bootstrapped(7);
        site.settle();
        change(site, KeyspaceChange::Replicate { keyspace: keyspace.id(), replicas: 3 }).unwrap();
        recover_from_survivor(site, keyspace);
    }
}

#[test]
#[ignore = "long"]
fn an_encrypted_shard_with_values_on_disk_is_recovered_from_its_survivor() {
    let site = &mut Site::bootstrapped(7);
    site.encrypt();
    recover_from_survivor(site, Keyspace::ManyShards);
}

fn recover_from_survivor(site: &mut Site, keyspace: Keyspace) {
    site.settle();
    let writer = Client { keyspace, at: 0 };
    writer.lock(site, "/lock").unwrap();
    (0..30).for_each(|it| writer.write(site, &format!("/{it}"), "value").unwrap());
    let stopped = majority(site, keyspace);
    let plan = recovery_plan(site, keyspace, &stopped);
    let removed = plan.removed.clone();
    stopped.iter().for_each(|at| site.cluster.kill(*at));
    site.wait(Duration::from_secs(3));

    let with_minority = RebuildPlan { removed: removed[..1].to_vec(), ..plan.clone() };
    assert_eq!(try_begin(site, keyspace, with_minority), Err(NOT_LOST));
    try_begin(site, keyspace, plan).unwrap();
    assert_eq!(await_end(site), RebuildStage::Done, "{keyspace:?}");

    assert_eq!(writer.lock(site, "/lock").err(), Some(LOCKS_DELAYED), "{keyspace:?}");
    for key in 0..30 {
        assert_eq!(read(site, writer, &format!("/{key}")).as_deref(), Some("value"));
    }
    let write = writer.write_request(site, KEY, "next").unwrap();
    assert!(writer.send(site, write).unwrap().revision().0 > 1_000);
    let Response::Members(members) =
        site.cluster.execute(0, plain(Body::Read(StateQuery::Members)))
    else {
        panic!()
    };
    assert!(members.iter().all(|it| !removed.contains(&it.id)));
    stopped.iter().for_each(|at| site.cluster.start(*at));
    site.cluster.run(|it| stopped.iter().all(|at| it.removed.contains(at)));
    assert_eq!(read(site, writer, KEY).as_deref(), Some("next"));
    site.wait(Duration::from_secs(6));
    writer.lock(site, "/lock").unwrap();
}

/// Regression test: the coordinator retries a switch whose response was lost, and used to wait
/// forever for the retry.
#[test]
fn a_switch_may_be_repeated_but_not_cancelled() {
    let site = &mut Site::new(History::Bootstrapped);
    reshape(site, Keyspace::OneShard);
    let new = groups(site, Keyspace::OneShard);
    let id = metadata(&site.cluster).rebuilds().newest().unwrap().id;
    let mut update = |update| change(site, KeyspaceChange::UpdateRebuild(id, update));
    assert_eq!(update(RebuildUpdate::Switch(1)), Ok(()));
    assert_eq!(
        update(RebuildUpdate::Cancel(CancelReason::Operator)),
        Err(Response::KeyspaceUnchanged(KeyspaceError::NoRebuild))
    );
    assert_eq!(groups(site, Keyspace::OneShard), new);
}

#[test]
fn only_administrators_can_access_the_new_shard_of_a_closed_cluster() {
    let site = &mut Site::bootstrapped(3);
    closed::close_at(site, 0);
    try_begin(site, Keyspace::Consul, restore_plan(site, Keyspace::Consul)).unwrap();
    site.wait(Duration::from_secs(2));
    let keyspace = metadata(&site.cluster).rebuilds().newest().unwrap().target();
    let set_quota = Body::ChangeKeyspaces(KeyspaceChange::SetQuota { keyspace, quota: Some(1) });
    for at in site.running() {
        for request in [plain(set_quota.clone()), closed::backup(keyspace)] {
            assert_eq!(site.cluster.execute(at, request), closed::REFUSED);
        }
    }
}
