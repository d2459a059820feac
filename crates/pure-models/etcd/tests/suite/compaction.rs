//! Tests which history a compaction removes, and which it keeps.

use crate::build::{
    Keyspace, all, at, delete, one, op_delete, op_put, put, span, story, text, txn,
};
use crate::shortcuts::Shortcuts;
use base::Revision;
use base::prng::Prng;
use etcd::{Command, Compact, KvError, OpResult, Response, WatchFilter};
use model::contract::{DataModel, NotRetained};
use std::collections::BTreeSet;

fn compact(keyspace: &mut Keyspace, revision: u64) -> Response {
    let revision = Revision(revision);
    keyspace.apply(&Command::Compact(Compact { revision, physical: false }))
}

fn filter() -> WatchFilter {
    WatchFilter { range: all(), no_put: false, no_delete: false, want_previous: true }
}

/// Returns a keyspace with revisions 2 to 7. `a` is written three times, `b` is deleted at 5, and
/// `c` is deleted at 7.
fn sample() -> Keyspace {
    let mut keyspace = Keyspace::with(&[("a", "1"), ("b", "1"), ("a", "2")]);
    keyspace.delete(delete(one("b")));
    keyspace.put(put("c", "1"));
    keyspace.delete(delete(one("c")));
    keyspace
}

fn sweep(keyspace: &mut Keyspace, budget: usize) -> u32 {
    let mut slices = 1;
    while keyspace.0.sweep(budget) {
        keyspace.0.validate();
        slices += 1;
    }
    keyspace.0.validate();
    slices
}

#[test]
fn compacted_revision_stays_readable_and_older_ones_are_rejected() {
    let mut keyspace = sample();
    let response = compact(&mut keyspace, 4);
    assert_eq!((response.result, response.revision), (Ok(OpResult::Compact), Revision(7)));
    let oldest = Revision(4);
    assert_eq!(keyspace.rejected(&at(3, all())), KvError::Compacted { oldest });
    for _ in 0..2 {
        assert_eq!(text(&keyspace.range(&at(4, all())).kvs), "a=2 b=1");
        assert_eq!(text(&keyspace.range(&at(5, all())).kvs), "a=2");
        assert_eq!(keyspace.range(&at(4, span("a", "c"))).count, 2);
        sweep(&mut keyspace, 1);
    }
}

#[test]
fn revision_bump_keeps_the_data_and_compacts_all_earlier_revisions() {
    for compacted in [None, Some(4), Some(7)] {
        let mut keyspace = sample();
        compacted.into_iter().for_each(|revision| drop(compact(&mut keyspace, revision)));
        keyspace.0.raise(1_000);
        keyspace.0.validate();
        assert_eq!(text(&keyspace.range(&crate::build::query(all())).kvs), "a=2");
        let revision = keyspace.0.revision();
        assert_eq!((revision, keyspace.0.store.compacted()), (Revision(1_007), Some(revision)));
        let oldest = Revision(1_007);
        assert_eq!(keyspace.rejected(&at(7, all())), KvError::Compacted { oldest });
        let mut frozen = model::machine::snapshot::Frozen::of(&keyspace.0);
        let mut restore = model::machine::snapshot::Restore::<etcd::Data>::new(base::KeyspaceId(0));
        while let Some(chunk) = frozen.next_chunk() {
            restore.add(&chunk).unwrap();
        }
        assert_eq!(restore.finish().unwrap().hash(), keyspace.0.hash());
        keyspace.put(put("a", "3"));
        keyspace.0.validate();
        assert_eq!(text(&keyspace.range(&at(1_008, all())).kvs), "a=3");
    }
}

#[test]
fn compaction_rejects_future_and_already_compacted_revisions() {
    let mut keyspace = sample();
    assert_eq!(compact(&mut keyspace, 8).result, Err(KvError::FutureRevision));
    assert!(compact(&mut keyspace, 0).result.is_ok(), "zero once");
    let oldest = Revision(1);
    assert_eq!(compact(&mut keyspace, 0).result, Err(KvError::Compacted { oldest }));
    assert!(compact(&mut keyspace, 7).result.is_ok(), "the newest one");
    let oldest = Revision(7);
    for revision in [0, 6, 7] {
        assert_eq!(compact(&mut keyspace, revision).result, Err(KvError::Compacted { oldest }));
    }
}

/// A deletion at the compacted revision is still an event, and a watch may start there.
#[test]
fn a_watch_may_start_at_the_compacted_revision_and_not_before() {
    let mut keyspace = sample();
    compact(&mut keyspace, 5);
    for _ in 0..2 {
        let changes = |from| keyspace.0.changes(&filter(), Revision(from), 100);
        assert_eq!(changes(4), Err(NotRetained { oldest: Revision(5) }));
        let page = changes(5).unwrap();
        assert_eq!(story(&page.events), ["5: -b", "6: c=1", "7: -c"]);
        let previous = |at: usize| page.events[at].changes[0].previous.clone();
        assert_eq!(previous(0), None, "the pair before is compacted");
        assert_eq!(previous(2).map(|kv| kv.modified()), Some(Revision(6)));
        sweep(&mut keyspace, 100);
    }
}

#[test]
fn hashes_and_size_do_not_depend_on_sweep_progress() {
    let mut one = sample();
    // Add keys, so that the sweep does not walk the index, which would take only one slice.
    for key in 'd'..='m' {
        one.put(put(&key.to_string(), "1"));
    }
    let mut other = Keyspace(one.0.clone());
    for revision in [4, 6, 7] {
        compact(&mut one, revision);
        compact(&mut other, revision);
        one.0.sweep(1);
        assert_eq!(one.0.hash(), other.0.hash());
        assert_eq!(one.0.summary().bytes, other.0.summary().bytes);
    }
    assert!(sweep(&mut one, 1) > 1, "in slices");
    assert!(one.0.is_swept() && !other.0.is_swept());
    assert_eq!(one.0.hash(), other.0.hash());
    assert_eq!(one.0.hash_at(Revision(7)), other.0.hash_at(Revision(7)));
    assert!(one.0.hash_at(Revision(6)).is_err());
}

/// A comparison of members may read one before a compaction and another after it. etcd keeps the
/// hashes of compacted revisions for this reason.
#[test]
fn compaction_does_not_change_the_hash_of_retained_revisions() {
    let mut keyspace = sample();
    let hash = |keyspace: &Keyspace, at| keyspace.0.hash_at(Revision(at)).unwrap();
    let before: Vec<u64> = (1..=7).map(|at| hash(&keyspace, at)).collect();
    assert_eq!(before.iter().collect::<BTreeSet<_>>().len(), 7, "each state is another one");
    for revision in [4, 6, 7] {
        compact(&mut keyspace, revision);
        for at in revision..=7 {
            assert_eq!(hash(&keyspace, at), before[at as usize - 1], "{at} of {revision}");
        }
        sweep(&mut keyspace, 100);
        assert_eq!(hash(&keyspace, revision), before[revision as usize - 1]);
    }
}

#[test]
fn compaction_frees_space() {
    let mut keyspace = Keyspace::with(&[("a", "1")]);
    let alone = keyspace.0.summary().bytes;
    for _ in 0..10 {
        keyspace.put(put("a", "2"));
    }
    assert!(keyspace.0.summary().bytes > 8 * alone);
    compact(&mut keyspace, 12);
    assert!(keyspace.0.summary().bytes <= alone);
    keyspace.delete(delete(one("a")));
    compact(&mut keyspace, 13);
    assert_eq!(keyspace.0.summary().bytes, 0);
}

/// A large deletion is a single revision, but a sweep must not process it in a single slice.
#[test]
fn sweep_can_pause_inside_a_revision_and_resume_after_a_new_compaction() {
    let mut keyspace = Keyspace::new();
    keyspace.txn_ok(txn(Vec::from_iter(('a'..='z').map(|it| op_put(&it.to_string(), "1")))));
    keyspace.delete(delete(all()));
    keyspace.put(put("a", "2"));
    compact(&mut keyspace, 3);
    let mut slices = 0;
    while keyspace.0.sweep(1) {
        slices += 1;
        keyspace.0.validate();
        // Raise the compaction target while the deletions at revision 3 may be only partly swept.
        let mut moved = Keyspace(keyspace.0.clone());
        compact(&mut moved, 4);
        sweep(&mut moved, 1);
        assert_eq!(text(&moved.range(&at(4, all())).kvs), "a=2");
    }
    assert!(slices > 5, "{slices} slices");
}

/// A sweep must keep up with writers, no matter how small its slices are.
#[test]
fn sweep_finishes_within_about_half_as_many_new_writes() {
    // The sweep walks the index if there is one key, but not if every write creates a new key.
    for (keys, expected) in [(1, 4..=6), (u64::MAX, 15..=21)] {
        let mut keyspace = Keyspace::new();
        let write = |keyspace: &mut Keyspace| {
            let first = 10 * keyspace.0.revision().0;
            for number in first..first + 10 {
                let command = Command::Put(put(&(number % keys).to_string(), "1"));
                keyspace.0.run(0, &keyspace.0.encode_own(&command)).unwrap();
            }
        };
        (0..40).for_each(|_| write(&mut keyspace));
        compact(&mut keyspace, 400);
        let turns = (1..).find(|_| {
            write(&mut keyspace);
            !keyspace.0.sweep(1)
        });
        assert!(turns.is_some_and(|it| expected.contains(&it)), "{turns:?} turns of 10 writes");
        keyspace.0.validate();
    }
}

/// Interrupts index walks and searches with writes and compactions. The validation detects both
/// lost versions and leftover garbage.
#[test]
fn interrupted_sweeps_remove_exactly_the_garbage_of_hot_and_cold_keys() {
    let mut prng = Prng::new(1);
    let mut keyspace = Keyspace::new();
    for _ in 0..300 {
        let writes = if prng.chance(1, 4) { 60 } else { 2 };
        for _ in 0..writes {
            let keys = if prng.chance(1, 2) { 2 } else { 80 };
            let key = prng.below(keys).to_string();
            let op = if prng.chance(1, 3) { op_delete(one(&key)) } else { op_put(&key, "1") };
            keyspace.0.run(0, &keyspace.0.encode_own(&Command::Txn(txn([op])))).unwrap();
        }
        let revision = keyspace.0.revision().0.saturating_sub(prng.below(5));
        compact(&mut keyspace, revision);
        let slices = if prng.chance(1, 2) { 1000 } else { prng.below(8) };
        for _ in 0..slices {
            keyspace.0.sweep(1);
        }
        keyspace.0.validate();
    }
}

/// Compacting at the middle revision halves the size of the history, regardless of the sizes of
/// individual changes.
#[test]
fn middle_revision_halves_the_history_by_bytes() {
    let mut keyspace = Keyspace::with(&[]);
    assert_eq!(keyspace.0.store.middle(), Revision(1), "nothing yet");
    for _ in 0..50 {
        keyspace.put(put("a", "small"));
    }
    let large = "-".repeat(10_000);
    for _ in 0..10 {
        keyspace.put(put("b", &large));
    }
    let mut before = keyspace.0.store.bytes_of_history();
    assert!((90_000..150_000).contains(&before), "{before}");
    for _ in 0..2 {
        let middle = keyspace.0.store.middle();
        assert!((52..61).contains(&middle.0), "{middle}");
        compact(&mut keyspace, middle.0);
        let after = keyspace.0.store.bytes_of_history();
        assert!(after <= before / 2 + 11_000 && after >= before / 2 - 22_000, "{before}, {after}");
        before = after;
    }
    let newest = keyspace.0.revision();
    compact(&mut keyspace, newest.0);
    assert_eq!((keyspace.0.store.bytes_of_history(), keyspace.0.store.middle()), (0, newest));
}

/// The next space-triggered compaction waits for the sweep, so a few large values must not fill the
/// quota in the meantime.
#[test]
fn a_large_write_makes_the_sweep_free_many_small_changes() {
    let mut keyspace = Keyspace::with(&[("a", "1"); 200]);
    compact(&mut keyspace, 201);
    keyspace.put(put("b", "small"));
    assert!(keyspace.0.sweep(0));
    keyspace.put(put("b", "v".repeat(50_000).leak()));
    assert!(!keyspace.0.sweep(0));
}
