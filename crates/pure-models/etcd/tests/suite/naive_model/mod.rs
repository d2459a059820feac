//! Tests the state machine against a naive model, and the encoding against random commands and
//! random bytes.

mod encoding;
mod naive;
mod on_disk;
mod snapshot;
mod strategy;

use crate::shortcuts::{Shortcuts, encode};
use base::{Index, KeyspaceId, Revision};
use bytes::Bytes;
use etcd::{
    Change, Command, KeyRange, KvError, Machine, OpResult, RangeQuery, Response, WatchFilter,
};
use model::contract::{DataModel, NotRetained};
use model::{BadRequest, Envelope, RequestError};
use naive::Naive;
use proptest::collection::vec;
use proptest::prelude::*;
use std::cell::Cell;

/// Applies a command as the next entry. The log time in seconds equals the entry's index.
fn apply(machine: &mut Machine, command: &Command) -> Response {
    apply_idempotent(machine, command, None).unwrap()
}

fn apply_idempotent(
    machine: &mut Machine,
    command: &Command,
    sequence: Option<(u64, u64)>,
) -> Result<Response, RequestError> {
    let body = encode(&Envelope { sequence, ..Envelope::default() }, command);
    machine.run(log_time_at(machine.applied().next()), &body)
}

/// Returns the log time at an index, in milliseconds. It advances by one second per entry.
const fn log_time_at(index: Index) -> u64 {
    index.0 * 1_000
}

fn everything(revision: Revision) -> RangeQuery {
    RangeQuery {
        revision: Some(revision),
        ..RangeQuery::of(KeyRange::From(Bytes::from_static(b"\0")))
    }
}

fn is_as_at(machine: &Machine, naive: &Naive, revision: Revision) {
    let response = machine.range(&everything(revision));
    let Ok(OpResult::Range(response)) = response.result else { panic!("{response:?}") };
    assert_eq!(response.kvs, naive.state(revision).into_values().collect::<Vec<_>>());
}

/// The cases that a run must cover to be meaningful.
#[derive(Default)]
struct Coverage {
    changed: Cell<u32>,
    duplicate: Cell<u32>,
    nested: Cell<u32>,
    deleted: Cell<u32>,
    old_range: Cell<u32>,
    compacted: Cell<u32>,
    ended: Cell<u32>,
    key_on_lease: Cell<u32>,
    no_space: Cell<u32>,
    again: Cell<u32>,
    gap: Cell<u32>,
    swept: Cell<u32>,
}

fn count(cell: &Cell<u32>, met: bool) {
    cell.set(cell.get() + u32::from(met));
}

#[test]
#[ignore = "long"]
fn state_machine_matches_the_naive_model() {
    let met = Coverage::default();
    let sweeps = prop_oneof![Just(0usize), 1usize..3];
    let step = (strategy::command(), strategy::query(), strategy::numbering(), sweeps);
    let steps = vec(step, 1..50);
    let halfway = any::<prop::sample::Index>();
    proptest!(ProptestConfig::with_cases(1500), |(steps in steps, halfway in halfway)| {
        let mut machine = Machine::new(KeyspaceId(0));
        let mut naive = Naive::new();
        let mut unswept = machine.clone();
        let halfway = halfway.index(steps.len());
        let mut kept = None;
        for (at, (command, query, numbering, budget)) in steps.iter().enumerate() {
            if at == halfway {
                kept = Some((machine.clone(), naive.clone(), machine.hash()));
            }
            let before = machine.revision();
            let sequence = numbering.map(|(client, step)| {
                let last = naive.last_write.get(&client).map_or(0, |last_write| last_write.0);
                (client, last.saturating_add_signed(step))
            });
            let again = sequence.is_some_and(|(client, it)| {
                naive.last_write.get(&client).is_some_and(|last_write| last_write.0 == it)
            });
            let log_time = log_time_at(machine.applied().next());
            let wanted = match sequence {
                Some((client, sequence)) => naive.apply_idempotent(command, log_time, client, sequence),
                None => Ok(naive.apply(command, log_time)),
            };
            let response = apply_idempotent(&mut machine, command, sequence);
            prop_assert_eq!(&response, &wanted, "{:?}", command);
            prop_assert_eq!(apply_idempotent(&mut unswept, command, sequence), wanted);
            prop_assert_eq!(machine.range(query), naive.query(query), "{:?}", query);
            prop_assert_eq!(unswept.range(query), naive.query(query), "{:?}", query);
            if *budget > 0 {
                count(&met.swept, machine.sweep(*budget));
            }
            prop_assert_eq!(machine.hash(), unswept.hash());
            prop_assert_eq!(machine.summary().bytes, unswept.summary().bytes);
            is_same_beside(&machine, &naive);
            let hangs = |id| !machine.leases.keys(id).is_empty();
            count(&met.key_on_lease, (1..4).any(hangs));
            count(&met.again, again);
            count(&met.gap, response == Err(BadRequest::SequenceGap.into()));
            response.iter().for_each(|it| note(&met, it, machine.revision() > before));
            let old = query.revision.is_some_and(|at| at < machine.revision() && at.0 > 1);
            count(&met.old_range, old && !query.range.is_empty());
        }
        unswept.validate();
        while machine.sweep(3) {
            machine.validate();
        }
        prop_assert!(machine.is_swept());
        machine.validate();
        for revision in naive.oldest().0..=naive.revision.0 {
            is_as_at(&machine, &naive, Revision(revision));
            is_as_at(&unswept, &naive, Revision(revision));
            let hash = machine.hash_at(Revision(revision));
            prop_assert_eq!(hash, unswept.hash_at(Revision(revision)));
        }
        let (kept, then, hash) = kept.unwrap();
        kept.validate();
        is_as_at(&kept, &then, then.revision);
        prop_assert_eq!(kept.hash(), hash, "a snapshot does not move");
    });
    assert_all_met(&met);
}

fn assert_all_met(met: &Coverage) {
    for (what, met) in [
        ("changed", &met.changed),
        ("duplicate", &met.duplicate),
        ("nested", &met.nested),
        ("deleted", &met.deleted),
        ("old range", &met.old_range),
        ("compacted", &met.compacted),
        ("ended", &met.ended),
        ("key on a lease", &met.key_on_lease),
        ("no space", &met.no_space),
        ("again", &met.again),
        ("gap", &met.gap),
        ("swept in part", &met.swept),
    ] {
        assert!(met.get() > 50, "{what} was met {} times", met.get());
    }
}

/// Asserts that the leases and alarms match the model.
fn is_same_beside(machine: &Machine, naive: &Naive) {
    assert_eq!(machine.store.compacted(), naive.compacted);
    assert_eq!(machine.summary().alarms, naive.alarms.iter().copied().collect::<Vec<_>>());
    let leases: Vec<_> = machine.leases.owned().map(|lease| (lease.id, lease.ttl_ms)).collect();
    let wanted = naive.leases.values().map(|lease| (lease.id, lease.ttl_ms));
    let (live, remote_leases): (Vec<_>, Vec<_>) = wanted.partition(|(_, ttl_ms)| *ttl_ms > 0);
    assert_eq!(leases, live);
    assert!(machine.leases.references(0).eq(remote_leases.iter().map(|(id, _)| *id)));
    for id in 0..4 {
        assert_eq!(machine.leases.time(id), naive.leases.get(&id).copied());
        assert!(id == 0 || machine.leases.keys(id) == naive.hanging(id));
    }
}

fn note(met: &Coverage, response: &Response, changed: bool) {
    count(&met.changed, changed);
    count(&met.compacted, matches!(response.result, Ok(OpResult::Compact)));
    count(&met.no_space, response.result == Err(KvError::NoSpace));
    let ends = matches!(response.result, Ok(OpResult::LeaseRevoke | OpResult::LeaseExpire { .. }));
    count(&met.ended, ends && changed);
    count(&met.duplicate, response.result == Err(KvError::DuplicateKey));
    if let Ok(OpResult::Txn(txn)) = &response.result {
        count(&met.nested, txn.results.iter().any(|response| matches!(response, OpResult::Txn(_))));
    }
    count(
        &met.deleted,
        matches!(&response.result, Ok(OpResult::DeleteRange { deleted, .. }) if *deleted > 0),
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    /// Two state machines that applied the same commands have the same hash, and one more change
    /// gives a different hash.
    #[test]
    fn equal_histories_have_equal_hashes(commands in vec(strategy::command(), 1..30)) {
        let mut machines = [Machine::new(KeyspaceId(0)), Machine::new(KeyspaceId(0))];
        for command in &commands {
            let before = machines[0].hash();
            let results = machines.each_mut().map(|machine| {
                let was = machine.clone();
                let response = apply(machine, command);
                let changed = machine.revision() > was.revision()
                    || machine.store.compacted() != was.store.compacted()
                    || machine.summary().alarms != was.summary().alarms
                    || !machine.leases.owned().eq(was.leases.owned())
                    || !machine.leases.references(0).eq(was.leases.references(0));
                (response, changed)
            });
            prop_assert_eq!(&results[0], &results[1]);
            prop_assert_eq!(machines[0].hash(), machines[1].hash());
            prop_assert_eq!(machines[0].hash() != before, results[0].1);
            prop_assert_eq!(machines[0].summary().bytes, machines[1].summary().bytes);
        }
    }

    /// Concatenating pages of any size gives the complete filtered history.
    #[test]
    fn watch_pages_of_any_size_add_up_to_the_filtered_history(
        commands in vec(strategy::command(), 1..30),
        filter in strategy::filter(),
        from in 0u64..10,
        sizes in vec(0usize..5, 1..5),
    ) {
        let mut machine = Machine::new(KeyspaceId(0));
        let mut naive = Naive::new();
        for command in &commands {
            apply(&mut machine, command);
            naive.apply(command, log_time_at(machine.applied()));
        }
        let mut seen = Vec::new();
        let mut next = Revision(from);
        if let Some(oldest) = naive.compacted.filter(|oldest| next < *oldest) {
            prop_assert_eq!(machine.changes(&filter, next, 1), Err(NotRetained { oldest }));
            next = oldest;
        }
        let from = next.0;
        for size in sizes.iter().cycle() {
            if next > machine.revision() {
                break;
            }
            let page = machine.changes(&filter, next, *size).unwrap();
            prop_assert!(page.next > next && page.events.len() <= (*size).max(1));
            for batch in page.events.iter() {
                prop_assert!((next..page.next).contains(&batch.revision));
                next = batch.revision.next();
                seen.extend(batch.changes.iter().cloned());
            }
            next = page.next;
        }
        prop_assert_eq!(seen, wanted(&naive, &filter, from));
        let end = machine.changes(&filter, next, 1).unwrap();
        prop_assert_eq!((end.events.len(), end.next), (0, next), "nothing is new");
    }
}

fn wanted(naive: &Naive, filter: &WatchFilter, from: u64) -> Vec<Change> {
    let mut wanted = naive.changes.clone();
    wanted.retain(|change| change.kv.modified().0 >= from);
    wanted.retain(|change| naive::inside(&filter.range, change.kv.key()));
    wanted.retain(|change| !(if change.deleted { filter.no_delete } else { filter.no_put }));
    for change in &mut wanted {
        if !filter.want_previous || naive.compacted == Some(change.kv.modified()) {
            change.previous = None;
        }
    }
    wanted
}
