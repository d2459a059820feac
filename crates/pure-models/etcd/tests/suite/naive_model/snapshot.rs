//! Tests that a state machine restored from a snapshot is identical to the original, for any
//! history.

use super::{apply_idempotent, count, everything, strategy};
use crate::shortcuts::Shortcuts;
use base::checksum::hash64;
use base::{KeyspaceId, Revision};
use bytes::Bytes;
use etcd::{KeyRange, Machine, WatchFilter};
use model::chunk::SnapshotError;
use model::contract::DataModel;
use model::machine::snapshot::{Frozen, Restore};
use proptest::collection::vec;
use proptest::prelude::*;
use std::cell::Cell;
use std::collections::BTreeMap;

fn chunks(machine: &Machine) -> Vec<Bytes> {
    let mut frozen = Frozen::of(machine);
    std::iter::from_fn(|| frozen.next_chunk()).collect()
}

fn restore(chunks: &[Bytes]) -> Result<Machine, SnapshotError> {
    let mut restore = Restore::<etcd::Data>::new(KeyspaceId(0));
    chunks.iter().try_for_each(|chunk| restore.add(chunk))?;
    restore.finish()
}

/// Asserts that two state machines agree on everything that a client or another replica can query.
fn is_same(one: &Machine, other: &Machine) {
    assert_eq!(one.applied(), other.applied());
    assert_eq!(one.log_time(), other.log_time());
    assert_eq!(one.revision(), other.revision());
    assert_eq!(one.store.compacted(), other.store.compacted());
    assert_eq!(one.store.keys(), other.store.keys());
    assert_eq!(one.hash(), other.hash());
    assert_eq!(one.summary().bytes, other.summary().bytes);
    assert_eq!(one.summary().alarms, other.summary().alarms);
    assert!(one.leases.owned().eq(other.leases.owned()));
    for lease in one.leases.owned() {
        assert_eq!(one.leases.keys(lease.id), other.leases.keys(lease.id));
    }
    let oldest = one.store.compacted().unwrap_or_default();
    let filter = WatchFilter {
        range: KeyRange::From(Bytes::from_static(b"\0")),
        no_put: false,
        no_delete: false,
        want_previous: true,
    };
    for revision in (0..=one.revision().0).map(Revision) {
        assert_eq!(one.hash_at(revision), other.hash_at(revision));
        assert_eq!(one.range(&everything(revision)), other.range(&everything(revision)));
        let pages = [one, other].map(|it| it.changes(&filter, revision, usize::MAX));
        let pages = pages.map(|page| page.map(|page| (page.events, page.next)));
        assert_eq!(pages[0], pages[1]);
        assert_eq!(pages[0].is_ok(), revision >= oldest);
    }
}

/// The cases that a run must cover to be meaningful.
#[derive(Default)]
struct Coverage {
    unswept: Cell<u32>,
    compacted: Cell<u32>,
    leased: Cell<u32>,
    again: Cell<u32>,
    rejected: Cell<u32>,
}

/// Three state machines apply the same commands. One sweeps occasionally, one never sweeps, and one
/// is occasionally restored from its own snapshot.
#[test]
#[ignore = "long"]
fn restored_snapshot_behaves_like_the_original_state_machine() {
    let met = Coverage::default();
    let sweeps = prop_oneof![Just(0usize), 1usize..4];
    let thaws = prop::bool::weighted(0.15);
    let step = (strategy::command(), strategy::numbering(), sweeps, thaws);
    proptest!(ProptestConfig::with_cases(800), |(steps in vec(step, 1..60))| {
        let mut machines = [(); 3].map(|()| Machine::new(KeyspaceId(0)));
        let mut last_write = BTreeMap::new();
        for (command, numbering, budget, thaws) in &steps {
            let sequence = numbering.map(|(client, step)| {
                let last: u64 = last_write.get(&client).copied().unwrap_or(0);
                (client, last.saturating_add_signed(step))
            });
            let results = machines.each_mut().map(|it| apply_idempotent(it, command, sequence));
            prop_assert_eq!(&results[0], &results[1]);
            prop_assert_eq!(&results[0], &results[2]);
            if let Some((client, number)) = sequence {
                let last = last_write.entry(client).or_insert(0);
                count(&met.again, *last == number && number > 0);
                *last = if number == *last + 1 { number } else { *last };
            }
            machines[0].sweep(*budget);
            if *thaws {
                machines[2].sweep(*budget);
                machines[2] = restore(&chunks(&machines[2])).unwrap();
                machines[2].validate();
            }
            count(&met.unswept, !machines[1].is_swept());
        }
        let told = chunks(&machines[0]);
        prop_assert_eq!(&told, &chunks(&machines[1]));
        prop_assert_eq!(&told, &chunks(&machines[2]));
        let again = restore(&told).unwrap();
        again.validate();
        prop_assert!(again.is_swept());
        prop_assert_eq!(&told, &chunks(&again));
        for machine in &machines {
            is_same(machine, &again);
        }
        count(&met.compacted, again.store.compacted() > Some(Revision(1)));
        let hangs = |id| !again.leases.keys(id).is_empty();
        count(&met.leased, (1..4).any(hangs));
    });
    for (what, met) in [
        ("unswept", &met.unswept),
        ("compacted", &met.compacted),
        ("key on a lease", &met.leased),
        ("again", &met.again),
    ] {
        assert!(met.get() > 50, "{what} was met {} times", met.get());
    }
}

/// Returns the chunk with a recomputed checksum.
fn resealed(bytes: &[u8]) -> Bytes {
    let content = bytes.get(..bytes.len().saturating_sub(8)).unwrap_or_default();
    [content, &hash64(content).to_le_bytes()].concat().into()
}

#[test]
#[ignore = "long"]
fn corrupted_chunks_are_rejected_or_restore_a_valid_state() {
    let met = Coverage::default();
    let step = (strategy::command(), strategy::numbering());
    let change = (any::<prop::sample::Index>(), any::<prop::sample::Index>(), 1u8..=255);
    let cases = ProptestConfig::with_cases(1500);
    proptest!(cases, |(steps in vec(step, 1..25), changes in vec(change, 1..3))| {
        let mut machine = Machine::new(KeyspaceId(0));
        for (command, numbering) in &steps {
            let _ = apply_idempotent(&mut machine, command, numbering.map(|(client, _)| (client, 1)));
        }
        let mut told = chunks(&machine);
        for (which, at, by) in changes {
            let which = which.index(told.len());
            let mut bytes = told[which].to_vec();
            let at = at.index(bytes.len());
            bytes[at] ^= by;
            told[which] = bytes.into();
            prop_assert!(restore(&told).is_err(), "a change at {at} of {which}");
            told[which] = resealed(&told[which]);
        }
        match restore(&told) {
            Err(_) => count(&met.rejected, true),
            Ok(other) => {
                other.validate();
                prop_assert_eq!(told, chunks(&other), "one state has one encoding");
            }
        }
    });
    assert!(met.rejected.get() > 1000, "refused {} times", met.rejected.get());
}

proptest! {
    #[test]
    fn random_bytes_are_rejected_as_chunks(tail in vec(any::<u8>(), 0..300), kind in 0u8..7) {
        prop_assert!(restore(&[tail.clone().into()]).is_err());
        // Use a valid head chunk, to reach deeper into the decoder.
        let empty = chunks(&Machine::new(KeyspaceId(0)));
        let bytes = [b"TRIMST\x02", &[kind][..], &tail, &[0; 8]].concat();
        prop_assert!(restore(&[empty[0].clone(), resealed(&bytes)]).is_err());
        prop_assert!(restore(&[resealed(&bytes)]).is_err());
    }
}
