//! Bounds the number of tree searches and allocations for etcd puts, gets and sweeps.

use crate::subject::{Subject, for_seeds};
use allocation_counter::{AllocationInfo, measure};
use bytes::Bytes;
use etcd::{Command, Compact, Data, KeyRange, Put, Query, RangeQuery};
use model::contract::DataModel;
use model::tree::{count_searches, count_visits};

const KEYS: u64 = 3000;

#[derive(Debug, Default)]
struct Usage {
    searches: u64,
    visits: u64,
    memory: AllocationInfo,
}

impl Usage {
    fn of(work: impl FnOnce()) -> Self {
        let mut it = Self::default();
        it.visits = count_visits(|| it.searches = count_searches(|| it.memory = measure(work)));
        println!("{it:?}");
        it
    }
}

/// Returns a 65-byte key, which is typical for Kubernetes.
fn key(number: u64) -> Bytes {
    format!("/registry/pods/{number:050}").into()
}

fn put(number: u64) -> Command {
    let value = Some("value".into());
    Command::Put(Put { key: key(number), value, lease: Some(0), want_previous: false })
}

/// Writes keys, and compacts all revisions except the last.
fn write(subject: &mut Subject<Data>, numbers: impl Iterator<Item = u64>) {
    for number in numbers {
        subject.apply(&put(number));
    }
    let revision = subject.machine.revision().prev();
    subject.apply(&Command::Compact(Compact { revision, physical: false }));
}

fn sweep(subject: &mut Subject<Data>) -> Usage {
    let usage = Usage::of(|| while subject.machine.sweep(256) {});
    subject.machine.validate();
    usage
}

fn filled(keys: u64) -> Subject<Data> {
    let mut subject = Subject::new();
    write(&mut subject, 0..keys);
    assert!(sweep(&mut subject).searches <= 1 + keys / 256, "a new key leaves no garbage");
    subject
}

#[test]
fn a_put_searches_the_index_and_the_history_once_and_a_get_only_the_index() {
    for_seeds(0..1, KEYS, |_, keys| {
        let mut machine = filled(keys).machine;
        let bodies: Vec<_> = (0..keys).map(|it| machine.encode_own(&put(it))).collect();
        let puts = Usage::of(|| {
            for body in &bodies {
                machine.apply(machine.applied().next(), 0, body, &|| true).unwrap().unwrap();
            }
        });
        // The fractions allow for sampling the sums and for new tree nodes.
        assert!(puts.searches <= 2 * keys + keys / 30);
        // The three allocations are the key-value pair, the list of changes, and the array of older
        // versions.
        assert!(puts.memory.count_total <= 3 * keys + keys / 5);
        assert!(puts.memory.bytes_current.unsigned_abs() <= 220 * keys);

        let query = Query::Range(RangeQuery::of(KeyRange::One(key(1))));
        let get = Usage::of(|| assert!(machine.query(&query).result.is_ok()));
        assert!(get.searches == 1 && get.memory.count_total <= 2);
    });
}

#[test]
fn a_sweep_of_a_lot_of_garbage_searches_and_allocates_only_once_per_slice() {
    for_seeds(0..1, KEYS, |prng, keys| {
        let mut subject = filled(keys);
        write(&mut subject, (0..2 * keys).map(|_| prng.below(keys)));
        let usage = sweep(&mut subject);
        assert!(usage.searches <= 20 && usage.memory.count_total <= 20);
    });
}

#[test]
fn a_sweep_of_little_garbage_visits_no_other_key() {
    for_seeds(0..1, KEYS, |prng, keys| {
        let mut subject = filled(keys);
        write(&mut subject, (0..20).map(|_| prng.below(keys)));
        let usage = sweep(&mut subject);
        assert!(usage.searches <= 21 && usage.visits <= 60);
    });
}

#[test]
fn many_versions_of_one_key_are_swept_in_slices_and_not_copied_for_a_snapshot() {
    for_seeds(0..1, 5000, |_, versions| {
        let mut subject = filled(1);
        write(&mut subject, (0..versions).map(|_| 0));
        let mut copy = subject.clone();
        assert!(Usage::of(|| drop(copy.apply(&put(0)))).memory.bytes_total < 8 * versions);
        drop(copy);
        while !subject.machine.is_swept() {
            let slice = Usage::of(|| _ = subject.machine.sweep(32));
            assert!(slice.searches <= 5 && slice.visits <= 300);
            assert!(slice.memory.count_current >= -350, "too much is freed at once");
        }
        subject.machine.validate();
    });
}
