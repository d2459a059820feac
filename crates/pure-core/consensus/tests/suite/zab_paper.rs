//! Checks Zab's safety properties in randomized runs (Junqueira, Reed and Serafini, "Zab:
//! High-performance broadcast for primary-backup systems", DSN 2011, III-B and III-C).

use crate::world::choose_mutant;
use crate::world::run::{Broadcast, Run};
use consensus::entry::Entry;
use consensus::protocol::ProtocolKind;

/// Returns enough randomized runs that none of the properties holds vacuously.
fn runs() -> Vec<Run> {
    choose_mutant();
    let runs: Vec<Run> = (0..60).map(|seed| Run::new(ProtocolKind::Zab, seed)).collect();
    let epochs = |run: &Run| {
        let longest = run.delivered.iter().max_by_key(|it| it.len());
        let mut epochs: Vec<u64> =
            longest.into_iter().flatten().map(|entry| entry.ballot.round).collect();
        epochs.dedup();
        epochs.len()
    };
    assert!(
        runs.iter().filter(|run| epochs(run) > 1).count() > 20,
        "too few runs had more than one epoch"
    );
    runs
}

fn position(of: &Entry, all: &[Entry]) -> Option<usize> {
    all.iter().position(|entry| entry == of)
}

/// "If some process delivers ⟨v, z⟩, then some process has broadcast ⟨v, z⟩."
#[test]
fn integrity_only_broadcast_transactions_are_delivered() {
    for run in runs() {
        for entry in run.delivered.iter().flatten() {
            let same =
                |it: &&Broadcast| it.body.as_bytes() == entry.body && it.ballot == entry.ballot;
            assert_eq!(run.broadcast.iter().filter(same).count(), 1, "{entry:?}");
        }
    }
}

/// If a process delivers one transaction before another, then every process that delivers the
/// second delivers the first before it.
#[test]
fn total_order_all_processes_deliver_in_the_same_order() {
    for run in runs() {
        for (one, other) in
            run.delivered.iter().flat_map(|it| run.delivered.iter().map(move |x| (it, x)))
        {
            for (at, entry) in one.iter().enumerate() {
                if let Some(there) = position(entry, other) {
                    assert_eq!(
                        one[..at],
                        other[..there],
                        "delivery order differs before {entry:?}"
                    );
                }
            }
        }
    }
}

/// If two processes each deliver a transaction, then one of them delivers both.
#[test]
fn agreement_one_of_any_two_processes_delivers_everything_the_other_does() {
    for run in runs() {
        for one in &run.delivered {
            for other in &run.delivered {
                let (few, many) = if one.len() < other.len() { (one, other) } else { (other, one) };
                assert!(few.iter().all(|entry| many.contains(entry)), "{few:?} and {many:?}");
            }
        }
    }
}

/// A primary's transactions are delivered in the order in which it broadcast them, without gaps.
#[test]
fn local_primary_order_delivery_follows_the_primarys_broadcast_order() {
    for run in runs() {
        for delivered in &run.delivered {
            for (at, entry) in delivered.iter().enumerate() {
                let own = run.broadcast.iter().filter(|it| it.ballot == entry.ballot);
                let before = own.take_while(|it| it.body.as_bytes() != entry.body);
                for earlier in before {
                    let there = |it: &Entry| earlier.body.as_bytes() == it.body;
                    assert!(
                        delivered[..at].iter().any(there),
                        "{earlier:?} was not delivered before {entry:?}"
                    );
                }
            }
        }
    }
}

/// Transactions from an earlier primary are delivered before those from a later primary.
#[test]
fn global_primary_order_earlier_epochs_are_delivered_first() {
    for run in runs() {
        for delivered in &run.delivered {
            assert!(delivered.is_sorted_by_key(|entry| entry.ballot.round), "{delivered:?}");
        }
    }
}

/// Before a primary broadcasts, it has delivered every transaction from earlier primaries that any
/// process ever delivers.
#[test]
fn primary_integrity_primary_delivers_earlier_epochs_before_broadcasting() {
    for run in runs() {
        for Broadcast { ballot, body, delivered } in &run.broadcast {
            let earlier = |entry: &&Entry| entry.ballot.round < ballot.round;
            for entry in run.delivered.iter().flatten().filter(earlier) {
                assert!(
                    delivered.contains(entry),
                    "{body} was broadcast before {entry:?} was delivered"
                );
            }
        }
    }
}
