//! Tests `recover quorum` on directories whose logs are damaged, quarantined, outdated or from
//! another directory.

use crate::harness::{Cluster, options, plain, revision};
use crate::keyspaces::{all_is_there, create, is_done, put, rescued, wanted};
use crate::scaling::{metadata, wait};
use base::codec::Codec;
use base::{GroupId, Index};
use journal::disk::{Disk, DiskOp};
use journal::memory::MemoryDisk;
use metadata::keyspace::KeyspaceChange;
use metadata::rebuild::{CancelReason, RebuildKind, RebuildPlan, RebuildUpdate};
use metadata::state::change::Change;
use model::Version;
use model::machine::rebuild::{RebuildAction, RebuildStep, ShardPhase};
use node::event::{Body, Response};
use node::lane::boot::{BootOptions, Supported};
use recovery::rescue::{self, CopySummary, RescueError, RescuePlan, Survivor};
use std::time::Duration;

const SEGMENT_BYTES: u64 = 1 << 15;

fn look(disk: &MemoryDisk) -> Survivor {
    rescue::look(Box::new(disk.clone()), None, SEGMENT_BYTES).unwrap()
}

fn plan(disks: &[MemoryDisk]) -> RescuePlan {
    rescue::choose(&disks.iter().map(look).collect::<Vec<_>>()).unwrap()
}

fn default_of(disks: &[MemoryDisk]) -> CopySummary {
    plan(disks).shards.remove(0).held.unwrap()
}

/// Starts three nodes and writes these keys, each with the value `<key>`.
fn cluster_with(keys: impl IntoIterator<Item = String>) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.run(Cluster::led);
    for key in keys {
        let value = format!("<{key}>");
        revision(&cluster.put(0, key.leak(), value.leak()));
    }
    wait(&mut cluster, Duration::from_secs(2));
    cluster
}

fn keys(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|number| format!("k{number}"))
}

fn stop_all(cluster: &mut Cluster) {
    (0..3).for_each(|at| cluster.kill(at));
}

/// Corrupts the record that contains the value of `key`.
fn damage(disk: &mut MemoryDisk, key: &str) {
    damage_record(disk, format!("<{key}>").as_bytes());
}

/// Corrupts the first log record that contains these bytes.
pub(crate) fn damage_record(disk: &mut MemoryDisk, bytes: &[u8]) {
    damage_occurrence(disk, bytes, 0);
}

/// Corrupts an occurrence of these bytes in the log, counting from zero.
fn damage_occurrence(disk: &mut MemoryDisk, bytes: &[u8], number: usize) {
    let found = occurrences(disk, bytes).into_iter().nth(number);
    let (file, offset) = found.expect("the bytes are in the log");
    assert!(disk.rot(&file, offset as u64, 1));
}

/// Returns the file and offset of each occurrence of these bytes in the log.
fn occurrences(disk: &MemoryDisk, bytes: &[u8]) -> Vec<(String, usize)> {
    let mut found = Vec::new();
    for (file, content) in disk.contents().filter(|(file, _)| file.starts_with("wal-")) {
        let matches = content.windows(bytes.len()).enumerate().filter(|(_, it)| *it == bytes);
        found.extend(matches.map(|(offset, _)| (file.to_owned(), offset)));
    }
    found
}

/// Copies the log of `from` into `to` as a quarantined log.
fn plant_quarantined(from: &MemoryDisk, to: &mut MemoryDisk) {
    for (file, content) in from.contents().filter(|(file, _)| file.starts_with("wal-")) {
        let content = content.to_vec().into();
        to.sync(DiskOp::Replace { file: format!("lost-{file}"), content }).unwrap();
    }
}

#[test]
fn a_rescue_loses_only_the_damaged_tail_regardless_of_restarts() {
    let mut cluster = cluster_with(keys(20));
    stop_all(&mut cluster);
    cluster.disks.iter_mut().take(3).for_each(|disk| damage(disk, "k19"));
    for restarts in 0..3 {
        let kept = default_of(&cluster.disks[..3]);
        assert_eq!((kept.keys, kept.is_quarantined), (19, restarts > 0));
        (0..3).for_each(|at| cluster.start(at));
        wait(&mut cluster, Duration::from_secs(2));
        stop_all(&mut cluster);
    }
}

#[test]
fn a_rescue_uses_one_log_up_to_its_gap_and_reports_the_entries_beyond_it() {
    let mut cluster = cluster_with(keys(20));
    stop_all(&mut cluster);
    // Between them, the logs contain every entry.
    for (at, key) in ["k5", "k12", "k8"].into_iter().enumerate() {
        damage(&mut cluster.disks[at], key);
    }
    let kept = default_of(&cluster.disks[..3]);
    assert_eq!((kept.keys, kept.lost_entries), (12, 8));
    assert_eq!(kept.node, look(&cluster.disks[1]).name());
}

#[test]
fn a_rescue_reports_the_entries_that_may_never_have_been_committed() {
    let mut cluster = cluster_with(keys(3));
    let leads = |at: &usize| crate::scaling::lane(&cluster, *at).leads(base::GroupId::DEFAULT);
    let leader = (0..3).find(leads).unwrap();
    (0..3).filter(|at| *at != leader).for_each(|at| _ = cluster.kill_unheard(at));
    cluster.submit(leader, crate::harness::put("unacknowledged", "value"));
    wait(&mut cluster, Duration::from_secs(1));
    cluster.kill(leader);
    let kept = default_of(&cluster.disks[..3]);
    assert_eq!((kept.keys, kept.unconfirmed_entries), (4, 1));
    assert_eq!(kept.committed_revision.0 + 1, kept.revision.0);
}

#[test]
fn damage_to_the_records_of_one_group_does_not_affect_other_groups() {
    let mut cluster = cluster_with(keys(5));
    crate::scaling::create(&mut cluster, 0, 1, 3);
    wait(&mut cluster, Duration::from_secs(2));
    stop_all(&mut cluster);
    let intact = plan(&cluster.disks[..1]);
    damage(&mut cluster.disks[0], "k2");
    let damaged = plan(&cluster.disks[..1]);
    assert_eq!(damaged.shards[0].held.as_ref().unwrap().keys, 2);
    assert_eq!((&damaged.metadata, &damaged.shards[1..]), (&intact.metadata, &intact.shards[1..]));
}

#[test]
fn a_log_that_a_crash_left_half_quarantined_is_read_as_a_whole() {
    let mut cluster = cluster_with(keys(300));
    stop_all(&mut cluster);
    let intact = default_of(&cluster.disks[..1]);
    let disk = &mut cluster.disks[0];
    let mut segments = disk.pieces(0).into_iter().map(|it| it.file).collect::<Vec<_>>();
    segments.dedup();
    assert!(segments.len() > 1, "{segments:?}");
    let from = segments.remove(0);
    disk.sync(DiskOp::Rename { to: format!("lost-{from}"), from }).unwrap();
    assert_eq!(default_of(&cluster.disks[..1]).keys, intact.keys);
}

#[test]
fn an_old_quarantined_log_does_not_replace_newer_data() {
    let mut cluster = cluster_with(keys(5));
    let old = cluster.disks[0].clone();
    for key in keys(1500) {
        revision(&cluster.put(0, key.leak(), "newer"));
    }
    wait(&mut cluster, Duration::from_secs(2));
    stop_all(&mut cluster);
    let intact = default_of(&cluster.disks[..1]);
    plant_quarantined(&old, &mut cluster.disks[0]);
    assert_eq!(default_of(&cluster.disks[..1]), intact);
}

#[test]
fn the_quarantined_log_of_another_data_directory_is_ignored_and_reported() {
    let mut cluster = cluster_with(keys(5));
    cluster.kill(0);
    cluster.run(Cluster::led);
    revision(&cluster.put(1, "later", "value"));
    wait(&mut cluster, Duration::from_secs(2));
    let foreign = cluster.disks[1].clone();
    plant_quarantined(&foreign, &mut cluster.disks[0]);
    assert_eq!(default_of(&cluster.disks[..1]).keys, 5);
    assert!(look(&cluster.disks[0]).ignored()[0].contains("belongs to another data directory"));
}

#[test]
fn directories_of_two_clusters_with_the_same_id_are_rejected() {
    let first = cluster_with(keys(1));
    let mut second = Cluster::started(|name, seed| crate::harness::options(name, seed + 1_000));
    second.run(Cluster::led);
    wait(&mut second, Duration::from_secs(2));
    let survivors = [look(&first.disks[0]), look(&second.disks[1])];
    assert_eq!(survivors[0].cluster(), survivors[1].cluster());
    assert!(matches!(rescue::choose(&survivors), Err(RescueError::ReusedClusterId(..))));
}

#[test]
fn a_log_that_is_damaged_again_during_its_repair_is_kept_along_with_the_first() {
    let mut cluster = cluster_with(keys(5));
    cluster.kill(0);
    damage(&mut cluster.disks[0], "k1");
    cluster.run(Cluster::led);
    revision(&cluster.put(1, "later", "<later>"));
    revision(&cluster.put(1, "last", "<last>"));
    cluster.start(0);
    // The repair would finish as soon as the node caught up, so restore its marker and the first
    // log afterwards.
    let under_repair = cluster.disks[0].clone();
    wait(&mut cluster, Duration::from_secs(3));
    stop_all(&mut cluster);
    let is_of_repair = |file: &str| file.starts_with("lost-") || file == "node.healing";
    for (file, content) in under_repair.contents().filter(|(file, _)| is_of_repair(file)) {
        let content = content.to_vec().into();
        cluster.disks[0].sync(DiskOp::Replace { file: file.into(), content }).unwrap();
    }
    damage(&mut cluster.disks[0], "last");
    cluster.start(0);
    cluster.kill(0);
    let kept = default_of(&cluster.disks[..1]);
    assert_eq!((kept.keys, kept.is_quarantined), (6, true));
}

fn begin_resharding(cluster: &mut Cluster, keys: &[String]) {
    let old = create(cluster, 0, wanted(2, None))[0].group(0);
    assert!(keys.iter().all(|key| is_done(&cluster.execute(0, put(key)))));
    let plan = RebuildPlan::new(RebuildKind::Reshape, old);
    let change = KeyspaceChange::BeginRebuild(wanted(3, None), plan.into(), Default::default());
    let response = cluster.execute(0, plain(Body::ChangeKeyspaces(change)));
    assert!(matches!(response, Response::Keyspaces(_)), "{response:?}");
}

/// Returns the log entry that moves a shard into `phase`.
fn encode_step(rebuild: Index, phase: ShardPhase) -> Vec<u8> {
    let mut bytes = Vec::new();
    RebuildStep { rebuild, action: RebuildAction::Enter(phase) }.put(&mut bytes);
    bytes
}

/// Returns the keyspace of each shard that a rescue from this disk reports as kept.
fn kept_shards(disk: &MemoryDisk) -> Vec<String> {
    rescue::choose(&[look(disk)]).unwrap().shards.into_iter().map(|it| it.keyspace).collect()
}

/// Stops the first node and leaves only its log, as if no checkpoint had been written yet.
fn kill_before_checkpoints(cluster: &mut Cluster) {
    cluster.kill(0);
    let disk = &mut cluster.disks[0];
    let files = disk.contents().map(|(file, _)| file.to_owned());
    let files = files.filter(|it| it.starts_with("state-")).collect();
    disk.sync(DiskOp::Remove { files }).unwrap();
}

/// Regression test: the report listed the new shards as kept, but they were dropped, along with
/// every write since the resharding.
#[test]
fn a_rescue_keeps_the_new_shards_if_only_the_entry_for_the_switch_is_lost() {
    let mut cluster = Cluster::new();
    let keys: Vec<_> = (0..20).map(|number| format!("customer-{number}/name")).collect();
    begin_resharding(&mut cluster, &keys[..10]);
    assert_eq!(kept_shards(&cluster.disks[0]), ["default", "orders", "orders"]);
    cluster.run(|it| !metadata(it).rebuilds().newest().unwrap().is_running());
    assert!(keys[10..].iter().all(|key| is_done(&cluster.execute(0, put(key)))));
    wait(&mut cluster, Duration::from_secs(1));

    let rebuild = metadata(&cluster).rebuilds().newest().unwrap().clone();
    let switch = RebuildUpdate::Switch(rebuild.highest_revision);
    let entry = Change::UpdateRebuild(rebuild.id, switch).encode();
    kill_before_checkpoints(&mut cluster);
    damage_record(&mut cluster.disks[0], &entry);
    assert!(plan(&cluster.disks[..1]).metadata.lost_entries > 0);
    assert_eq!(kept_shards(&cluster.disks[0]), ["default", "orders", "orders", "orders"]);
    let (mut alone, _) = rescued(&mut cluster, &[0]);
    all_is_there(&mut alone, 0, 20);

    // If a new shard is damaged too, the complete old shards are used, and the report says so. The
    // key appears first in the log of an old shard, and then in that of a new one.
    damage_occurrence(&mut cluster.disks[0], keys[0].as_bytes(), 1);
    assert_eq!(plan(&cluster.disks[..1]).unknown_groups.len(), 3);
    // If the old shards are incomplete as well, the new ones have more of the recent writes.
    damage_record(&mut cluster.disks[0], keys[0].as_bytes());
    assert_eq!(plan(&cluster.disks[..1]).unknown_groups, []);
}

/// Regression test: the complete new shards were dropped without any mention in the report, and the
/// damaged old ones were used instead.
#[test]
fn a_rescue_replaces_damaged_old_shards_with_complete_new_ones_that_never_opened() {
    let mut cluster = Cluster::new();
    let keys: Vec<_> = (0..10).map(|number| format!("customer-{number}/name")).collect();
    begin_resharding(&mut cluster, &keys);
    cluster.run(|it| !metadata(it).rebuilds().newest().unwrap().is_running());
    wait(&mut cluster, Duration::from_secs(1));

    let rebuild = metadata(&cluster).rebuilds().newest().unwrap().clone();
    let switch = Change::UpdateRebuild(rebuild.id, RebuildUpdate::Switch(rebuild.highest_revision));
    let open = encode_step(rebuild.id, ShardPhase::Open);
    kill_before_checkpoints(&mut cluster);
    damage_record(&mut cluster.disks[0], &switch.encode());
    while !occurrences(&cluster.disks[0], &open).is_empty() {
        damage_record(&mut cluster.disks[0], &open);
    }
    assert_eq!(kept_shards(&cluster.disks[0]), ["default", "orders", "orders"]);

    damage_record(&mut cluster.disks[0], keys[0].as_bytes());
    assert_eq!(kept_shards(&cluster.disks[0]), ["default", "orders", "orders", "orders"]);
    let (mut alone, _) = rescued(&mut cluster, &[0]);
    all_is_there(&mut alone, 0, 10);
}

#[test]
fn a_rescue_does_not_use_the_complete_new_shards_of_a_cancelled_resharding() {
    let mut cluster = Cluster::new();
    let keys: Vec<_> = (0..10).map(|number| format!("customer-{number}/name")).collect();
    begin_resharding(&mut cluster, &keys);
    let rebuild = metadata(&cluster).rebuilds().newest().unwrap().id;
    // Retiring the old shards is the last step before the switch.
    let retire = encode_step(rebuild, ShardPhase::Retired);
    cluster.run(|it| it.disks.iter().any(|disk| !occurrences(disk, &retire).is_empty()));
    let cancel = RebuildUpdate::Cancel(CancelReason::Operator);
    let change = KeyspaceChange::UpdateRebuild(rebuild, cancel.clone());
    let response = cluster.execute(0, plain(Body::ChangeKeyspaces(change)));
    assert!(matches!(response, Response::Keyspaces(_)), "{response:?}");
    cluster.run(|it| !metadata(it).rebuilds().newest().unwrap().is_running());
    wait(&mut cluster, Duration::from_secs(1));

    kill_before_checkpoints(&mut cluster);
    damage_record(&mut cluster.disks[0], &Change::UpdateRebuild(rebuild, cancel).encode());
    damage_record(&mut cluster.disks[0], keys[0].as_bytes());
    assert_eq!(kept_shards(&cluster.disks[0]), ["default", "orders", "orders"]);
}

/// Regression test: the shard was reported as kept, although it was missing keys of any age.
#[test]
fn a_rescue_reports_a_shard_as_lost_if_its_initial_copy_is_damaged() {
    let mut cluster = Cluster::new();
    begin_resharding(&mut cluster, &["customer-0/name".into()]);
    cluster.run(|it| !metadata(it).rebuilds().newest().unwrap().is_running());
    wait(&mut cluster, Duration::from_secs(1));
    kill_before_checkpoints(&mut cluster);
    // Damage the key in the log of the old shard, and then in that of the new one.
    for _ in 0..2 {
        damage_record(&mut cluster.disks[0], b"customer-0/name");
    }
    assert_eq!(rescued(&mut cluster, &[0]).1.len(), 1);
}

/// Reshards a keyspace, and plans a rescue from one directory that only has the old shards and one
/// whose old and new shards are both damaged.
fn plan_with_a_directory_that_missed_the_resharding(mut cluster: Cluster) -> RescuePlan {
    begin_resharding(&mut cluster, &["customer-0/name".into()]);
    let outdated = look(&cluster.disks[0]);
    cluster.run(|it| !metadata(it).rebuilds().newest().unwrap().is_running());
    wait(&mut cluster, Duration::from_secs(1));
    kill_before_checkpoints(&mut cluster);
    for _ in 0..2 {
        damage_record(&mut cluster.disks[0], b"customer-0/name");
    }
    rescue::choose(&[outdated, look(&cluster.disks[0])]).unwrap()
}

#[test]
fn a_rescue_falls_back_on_a_directory_that_has_the_old_shards_of_a_lost_keyspace() {
    let plan = plan_with_a_directory_that_missed_the_resharding(Cluster::new());
    let orders = Vec::from_iter(plan.shards.iter().filter(|it| it.keyspace == "orders"));
    assert_eq!(orders.len(), 2);
    assert!(orders.iter().all(|it| it.is_replaced && it.held.is_some()), "{orders:?}");
}

/// Version 3 does not record which shards a rebuild has replaced.
#[test]
fn a_rescue_of_version_3_points_out_a_directory_that_has_the_old_shards() {
    const V3: Supported = Supported { oldest: Version::V2, newest: Version::V3 };
    let cluster =
        Cluster::started(|name, seed| BootOptions { supported: V3, ..options(name, seed) });
    let plan = plan_with_a_directory_that_missed_the_resharding(cluster);
    assert_eq!(plan.older_copies, [("orders".to_owned(), "a".to_owned())]);
}

#[test]
fn a_replica_that_has_no_entry_is_not_reported_as_kept() {
    let mut cluster = cluster_with([]);
    let change = KeyspaceChange::Create(wanted(1, None));
    cluster.submit(0, plain(Body::ChangeKeyspaces(change)));
    let has_shard =
        |disk: &MemoryDisk| disk.groups_with_checkpoints().last() > Some(&GroupId::DEFAULT);
    cluster.run(|it| has_shard(&it.disks[0]));
    cluster.cut = Some(0);
    wait(&mut cluster, Duration::from_secs(2));
    assert!(is_done(&cluster.execute(1, put("key"))));
    cluster.kill(0);
    let orders = plan(&cluster.disks[..1]).shards.remove(1);
    assert_eq!(orders.held, None);
}

#[test]
fn a_stale_keyspace_is_reported_and_needs_consent_even_if_the_newer_metadata_is_lost() {
    assert!(plan_with_a_directory_that_missed_the_resharding(Cluster::new()).has_missing_shards());

    let mut cluster = cluster_with([]);
    let old = create(&mut cluster, 0, wanted(2, None))[0].group(0);
    wait(&mut cluster, Duration::from_secs(1));
    cluster.kill(2);
    wait(&mut cluster, Duration::from_secs(2));
    let reshape = RebuildPlan::new(RebuildKind::Reshape, old);
    let change = KeyspaceChange::BeginRebuild(wanted(3, None), reshape.into(), Default::default());
    cluster.execute(0, plain(Body::ChangeKeyspaces(change)));
    cluster.run(|it| !metadata(it).rebuilds().newest().unwrap().is_running());
    // Fill the log until its first segments are deleted.
    for _ in 0..200 {
        revision(&cluster.put(0, "filler", "x".repeat(2_000).leak()));
        wait(&mut cluster, Duration::from_millis(50));
    }
    cluster.kill(0);
    for slot in ["a", "b"] {
        assert!(cluster.disks[0].rot(&format!("state-0-{slot}.manifest"), 100, 1));
    }
    let plan = rescue::choose(&[look(&cluster.disks[0]), look(&cluster.disks[2])]).unwrap();
    let orders = Vec::from_iter(plan.shards.iter().filter(|it| it.keyspace == "orders"));
    assert!(orders.len() == 2 && orders.iter().all(|it| it.is_replaced), "{plan:?}");
}
