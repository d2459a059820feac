//! Tests encrypted data directories with wrong keys, and key rotation combined with crashes, full
//! disks and damage. The matrix covers the remaining cases.

use crate::checkpoints::three_voters;
use crate::harness::{Cluster, NAMES, options};
use crate::scaling::{grow, lane, wait};
use base::cipher::{KEY_BYTES, Key, MasterKeys};
use base::prng::Prng;
use journal::disk::{Disk, DiskOp};
use journal::memory::{MemoryDisk, TestCipher};
use node::event::{Event, Rotation};
use node::lane::boot::{BootError, BootOptions, boot};
use std::time::Duration;

pub(crate) const SECRET: &str = "a secret of a client";

/// Returns the master key with this number. All keys in a test share one cipher, so that its random
/// values never repeat.
pub(crate) fn key(number: u8) -> Key {
    thread_local!(static ANY: Key = TestCipher::master(0, &[]).current);
    ANY.with(|it| it.with_bytes([number; KEY_BYTES]))
}

pub(crate) fn master(current: u8, former: &[u8]) -> Option<MasterKeys> {
    Some(MasterKeys { current: key(current), former: former.iter().copied().map(key).collect() })
}

fn with_first_key(name: &str, seed: u64) -> BootOptions {
    BootOptions { master_keys: master(1, &[]), ..options(name, seed) }
}

fn with_both_keys(name: &str, seed: u64) -> BootOptions {
    BootOptions { master_keys: master(2, &[1]), ..options(name, seed) }
}

fn with_second_key(name: &str, seed: u64) -> BootOptions {
    BootOptions { master_keys: master(2, &[]), ..options(name, seed) }
}

pub(crate) fn rotate(cluster: &mut Cluster, at: usize, master: u8) {
    let rotation = Rotation { master: key(master), renews_data_key: true };
    let before = lane(cluster, at).encryption().handled;
    cluster.step(at, Event::RotateKeys(rotation.into()));
    cluster.run(|it| lane(it, at).encryption().handled > before);
}

/// Returns true if all files of all running nodes are encrypted with their current keys.
pub(crate) fn is_encrypted(cluster: &Cluster) -> bool {
    let states = cluster.nodes.iter().flatten().map(|it| it.lane.encryption());
    states.into_iter().all(|it| !it.has_plaintext && !it.is_rotating)
}

/// Returns the name of a file that contains these bytes.
pub(crate) fn file_with<'a>(disk: &'a MemoryDisk, part: &[u8]) -> Option<&'a str> {
    let has_part = |content: &[u8]| content.windows(part.len()).any(|it| it == part);
    disk.contents().find(|(_, content)| has_part(content)).map(|(name, _)| name)
}

/// Returns a cluster that has written checkpoints and recycled segments.
fn filled(options: fn(&str, u64) -> BootOptions) -> Cluster {
    let mut cluster = Cluster::started(options);
    cluster.run(Cluster::led);
    for number in 0..150 {
        let put = crate::harness::put(&format!("{}", number % 20), &SECRET.repeat(50));
        crate::harness::revision(&cluster.execute(0, put));
    }
    cluster.put(0, "last", SECRET);
    wait(&mut cluster, Duration::from_secs(1));
    cluster
}

fn restart(cluster: &mut Cluster, at: usize, options: fn(&str, u64) -> BootOptions) {
    cluster.kill(at);
    cluster.options = options;
    cluster.start(at);
}

#[test]
fn a_wrong_or_missing_key_prevents_startup_and_modifies_nothing() {
    let mut cluster = filled(with_first_key);
    cluster.kill(0);
    let disk = &mut cluster.disks[0];
    let before = disk.clone();
    for master_keys in [None, master(2, &[]), master(2, &[3])] {
        let booted = boot(disk, &BootOptions { master_keys, ..options("a", 9) }, cluster.now);
        assert!(matches!(booted, Err(BootError::Keys(_))));
        assert!(disk.contents().eq(before.contents()));
    }
    cluster.start(0);
    assert!(!lane(&cluster, 0).is_under_repair());
}

/// Fails the disk at each operation of a conversion or rotation in turn, and then simulates a power
/// loss.
#[test]
#[ignore = "long"]
fn a_crash_at_any_step_of_a_rotation_loses_nothing() {
    for is_plain in [true, false] {
        let disks = filled(if is_plain { options } else { with_first_key }).disks;
        for step in 0.. {
            let mut cluster =
                Cluster::with(disks.clone(), if is_plain { options } else { with_first_key });
            cluster.run(Cluster::led);
            if is_plain {
                restart(&mut cluster, 0, with_second_key);
            }
            let mut left: u64 = step;
            cluster.sick = Some(Box::new(move |at, op, disk| {
                let fails = at == 0 && left == 0;
                left = left.saturating_sub((at == 0).into());
                if fails && disk.unsynced().next().is_none() {
                    disk.begin(op.clone());
                }
                fails
            }));
            if !is_plain {
                let rotation = Rotation { master: key(2), renews_data_key: true };
                cluster.step(0, Event::RotateKeys(rotation.into()));
            }
            let is_done = |it: &Cluster| {
                let state = lane(it, 0).encryption();
                state.master_key == Some(key(2).id()) && !state.is_rotating
            };
            cluster.run(|it| it.disks[0].unsynced().next().is_some() || is_done(it));
            let was_done = is_done(&cluster);
            cluster.kill(0);
            cluster.sick = None;
            cluster.disks[0].crash(&mut Prng::new(step));
            cluster.options = with_both_keys;
            cluster.start(0);
            let node = cluster.nodes[0].as_ref().unwrap();
            assert!(
                !node.lane.is_under_repair() && node.damaged.is_empty(),
                "step {step}: {}",
                node.report
            );
            cluster.run(is_done);
            restart(&mut cluster, 0, with_second_key);
            assert!(cluster.nodes[0].as_ref().unwrap().damaged.is_empty(), "step {step}");
            assert_eq!(file_with(&cluster.disks[0], SECRET.as_bytes()), None, "step {step}");
            cluster.kill(1);
            cluster.run(Cluster::led);
            assert_eq!(cluster.get(0, "last").as_deref(), Some(SECRET.as_bytes()), "step {step}");
            if was_done {
                assert!(step > 15, "a rotation of only {step} steps");
                break;
            }
        }
    }
}

#[test]
fn after_a_rotation_no_file_refers_to_the_old_data_key() {
    let mut cluster = filled(with_first_key);
    let old = lane(&cluster, 0).encryption().data_key;
    assert!(file_with(&cluster.disks[0], &old.0.to_le_bytes()).is_some());
    rotate(&mut cluster, 0, 2);
    rotate(&mut cluster, 0, 2);
    cluster.run(is_encrypted);
    assert_eq!(file_with(&cluster.disks[0], &old.0.to_le_bytes()), None);
    assert!(cluster.disks[0].contents().all(|(name, _)| !name.contains(&old.to_string())));
    restart(&mut cluster, 0, with_second_key);
    assert_eq!(cluster.get(0, "last").as_deref(), Some(SECRET.as_bytes()));
}

#[test]
fn a_conversion_keeps_uncommitted_entries_and_needs_no_quorum() {
    let mut cluster = filled(options);
    let leader = cluster.leader();
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    others.into_iter().for_each(|at| _ = cluster.kill_unheard(at));
    cluster.submit(leader, crate::harness::put("uncommitted", SECRET));
    wait(&mut cluster, Duration::from_millis(50));
    restart(&mut cluster, leader, with_first_key);
    cluster.run(is_encrypted);
    assert_eq!(file_with(&cluster.disks[leader], SECRET.as_bytes()), None);
    restart(&mut cluster, leader, with_first_key);
    cluster.start(others[0]);
    cluster.run(Cluster::led);
    assert_eq!(cluster.get(leader, "uncommitted").as_deref(), Some(SECRET.as_bytes()));
}

/// Regression test: a replica without state writes no checkpoint, so these chunks were never
/// removed and kept the old key in use.
#[test]
#[ignore = "long"]
fn the_chunks_of_an_abandoned_first_fetch_do_not_block_a_rotation() {
    const STANDBY: usize = 3;
    let mut cluster = filled(|name, seed| BootOptions {
        master_keys: master(1, &[]),
        ..three_voters(name, seed)
    });
    grow(&mut cluster, 4, false);
    for _ in 0..3000 {
        cluster.put(0, "last", SECRET);
    }
    let is_of_default = |file: &str| file.starts_with("state-1-");
    cluster.sick = Some(Box::new(move |at, op, _| {
        at == STANDBY && matches!(op, DiskOp::Read { file, .. } if is_of_default(file))
    }));
    let has_chunks = |it: &Cluster| it.disks[STANDBY].contents().any(|it| is_of_default(it.0));
    cluster.kill(0);
    cluster.run(has_chunks);
    cluster.kill(1);
    cluster.kill(2);
    wait(&mut cluster, Duration::from_secs(10));
    cluster.sick = None;
    assert!(has_chunks(&cluster));

    rotate(&mut cluster, STANDBY, 2);
    cluster.run(is_encrypted);
    assert!(!has_chunks(&cluster));
    cluster.start(1);
    cluster.start(2);
    cluster.run(|it| lane(it, STANDBY).holds(base::GroupId::DEFAULT) && it.led());
    assert_eq!(cluster.get(STANDBY, "last").as_deref(), Some(SECRET.as_bytes()));
}

#[test]
fn a_new_data_key_is_rejected_if_the_disk_has_no_space_for_the_copies() {
    let mut cluster =
        filled(|name, seed| BootOptions { reserve_bytes: 1 << 16, ..with_first_key(name, seed) });
    let used = cluster.disks[0].used();
    cluster.disks[0].limit(Some(used + (1 << 16)));
    wait(&mut cluster, Duration::from_secs(2));
    let rotation = Rotation { master: key(2), renews_data_key: true };
    cluster.step(0, Event::RotateKeys(rotation.into()));
    let state = lane(&cluster, 0).encryption();
    assert!(state.failure.is_some_and(|it| it.contains("disk space")) && !state.is_rotating);
}

#[test]
fn a_conversion_waits_for_disk_space_and_reports_the_remaining_plaintext() {
    let mut cluster = filled(options);
    restart(&mut cluster, 0, with_first_key);
    let used = cluster.disks[0].used();
    cluster.disks[0].limit(Some(used - (1 << 15)));
    wait(&mut cluster, Duration::from_secs(10));
    let has_plaintext = file_with(&cluster.disks[0], SECRET.as_bytes()).is_some();
    assert!(has_plaintext && lane(&cluster, 0).encryption().has_plaintext);
    cluster.disks[0].limit(None);
    cluster.run(|it| !lane(it, 0).encryption().has_plaintext);
    assert_eq!(file_with(&cluster.disks[0], SECRET.as_bytes()), None);
}

#[test]
fn a_rotation_on_a_full_disk_is_rejected_and_keeps_the_old_keys() {
    let mut cluster = filled(with_first_key);
    let before = lane(&cluster, 0).encryption();
    cluster.disks[0].limit(Some(0));
    rotate(&mut cluster, 0, 2);
    let after = lane(&cluster, 0).encryption();
    assert!(after.failure.is_some() && after.master_key == before.master_key, "{after:?}");
    assert!(after.data_key == before.data_key && !after.is_rotating, "{after:?}");
}

#[test]
fn a_quarantined_log_counts_as_plaintext_until_the_node_is_repaired() {
    let mut cluster = filled(options);
    (0..3).for_each(|at| cluster.kill(at));
    let disk = &mut cluster.disks[0];
    let (floor, _) = disk.list().unwrap().into_iter().find(|it| it.0.ends_with(".floor")).unwrap();
    disk.sync(DiskOp::Replace { file: floor, content: "damage".into() }).unwrap();
    cluster.options = with_first_key;
    cluster.start(0);
    wait(&mut cluster, Duration::from_secs(10));
    let state = lane(&cluster, 0).encryption();
    assert!(state.has_plaintext && state.progress.unwrap().awaits_repair, "{state:?}");
    (1..3).for_each(|at| cluster.start(at));
    cluster.run(is_encrypted);
    for (name, disk) in NAMES.iter().zip(&cluster.disks) {
        assert_eq!(file_with(disk, SECRET.as_bytes()), None, "{name}");
    }
}
