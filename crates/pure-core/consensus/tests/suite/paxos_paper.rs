//! Checks the Paxos safety requirements (Lamport, "Paxos made simple", 2001, 2.1 and 2.2) for every
//! slot in randomized runs.
//!
//! P2c, which determines the value that may be proposed, is tested in `paxos.rs`. The tests there
//! cover both the case where no acceptor in the majority has accepted a value and the case where
//! one has.

use crate::world::choose_mutant;
use crate::world::run::Run;
use base::{Ballot, Index};
use consensus::contract::Write;
use consensus::entry::{Entry, EntryKind};
use consensus::protocol::ProtocolKind;
use std::collections::BTreeMap;

fn runs() -> Vec<Run> {
    choose_mutant();
    let runs: Vec<Run> = (0..60).map(|seed| Run::new(ProtocolKind::Paxos, seed)).collect();
    let twice = |run: &Run| {
        let accepted = accepted(run);
        let again = |(_, entry, ballot): &(usize, Entry, Ballot)| {
            accepted.iter().any(|it| it.1.index == entry.index && it.2 != *ballot)
        };
        accepted.iter().any(again)
    };
    assert!(runs.iter().filter(|run| twice(run)).count() > 20, "too few runs re-accepted a slot");
    runs
}

/// Returns every acceptance in the run, as the node, the entry and the ballot.
fn accepted(run: &Run) -> Vec<(usize, Entry, Ballot)> {
    let of = |(node, disk): (usize, &Vec<Write>)| {
        let mut here = BTreeMap::new();
        let mut all = Vec::new();
        for write in disk {
            match write {
                Write::Slot { entry, accepted, .. } => {
                    here.insert(entry.index, entry.clone());
                    all.push((node, entry.clone(), *accepted));
                }
                Write::Again { first, last, accepted, .. } => {
                    let row = here.range(first..=last).map(|(_, entry)| entry.clone());
                    all.extend(row.map(|entry| (node, entry, *accepted)));
                }
                _ => {}
            }
        }
        all
    };
    run.disks.iter().enumerate().flat_map(of).collect()
}

/// Returns the entry in each slot that a majority accepted under a single ballot, with the lowest
/// such ballot.
fn committed(run: &Run) -> BTreeMap<Index, (Ballot, Entry)> {
    let accepted = accepted(run);
    let mut committed: BTreeMap<Index, (Ballot, Entry)> = BTreeMap::new();
    for (_, entry, ballot) in &accepted {
        let same = |it: &&(usize, Entry, Ballot)| it.1.index == entry.index && it.2 == *ballot;
        let mut nodes: Vec<usize> = accepted.iter().filter(same).map(|it| it.0).collect();
        nodes.dedup();
        let known = committed.get(&entry.index).map(|(lowest, _)| *lowest);
        if nodes.len() > 1 && known.is_none_or(|known| *ballot < known) {
            committed.insert(entry.index, (*ballot, entry.clone()));
        }
    }
    committed
}

/// "Only a value that has been proposed may be chosen." Opening entries and no-ops are exempt.
#[test]
fn only_a_value_that_has_been_proposed_is_chosen() {
    for run in runs() {
        for (_, entry) in committed(&run).values().filter(|it| it.1.kind == EntryKind::Command) {
            let same = |it: &crate::world::run::Broadcast| it.body.as_bytes() == entry.body;
            assert!(run.broadcast.iter().any(same), "{entry:?}");
        }
    }
}

/// "Only a single value is chosen."
#[test]
fn only_a_single_value_is_chosen() {
    for run in runs() {
        let accepted = accepted(&run);
        let committed = committed(&run);
        for (node, entry, ballot) in &accepted {
            let same = |it: &&(usize, Entry, Ballot)| it.1.index == entry.index && it.2 == *ballot;
            let others = accepted.iter().filter(same).filter(|it| it.0 != *node).count();
            if let Some((_, value)) = committed.get(&entry.index).filter(|_| others > 0) {
                assert_eq!(value, entry, "two majorities accepted different values");
            }
        }
    }
}

/// "A process never learns that a value has been chosen unless it actually has been."
#[test]
fn only_chosen_values_are_learned() {
    for run in runs() {
        let committed = committed(&run);
        for entry in run.delivered.iter().flatten() {
            assert_eq!(committed.get(&entry.index).map(|(_, value)| value), Some(entry));
        }
    }
}

/// P1: "An acceptor must accept the first proposal that it receives." At that point it has not
/// promised a higher ballot, so its disk starts with the first ballot.
#[test]
fn p1_the_first_proposal_is_accepted() {
    let mut world = crate::world::World::new(ProtocolKind::Paxos, 3, 1);
    world.elect(1);
    let first =
        |write: &Write| matches!(write, Write::Slot { entry, .. } if entry.index == Index(1));
    for node in world.nodes.values() {
        assert!(node.disk.iter().any(|(_, write)| first(write)), "{}", node.id);
    }
}

/// P1a: an acceptor accepts a proposal if and only if it has not promised a higher ballot.
#[test]
fn p1a_acceptor_never_accepts_below_its_promised_ballot() {
    for run in runs() {
        for disk in &run.disks {
            let mut promised = Ballot::default();
            for write in disk {
                match write {
                    Write::Vote { ballot, .. } => {
                        assert!(*ballot > promised, "the promised ballot did not increase");
                        promised = *ballot;
                    }
                    Write::Slot { accepted, .. } | Write::Again { accepted, .. } => {
                        assert_eq!(*accepted, promised);
                    }
                    _ => {}
                }
            }
        }
    }
}

/// P2, P2a and P2b: once a value is chosen, every proposal with a higher ballot that is issued,
/// accepted or chosen has that value.
#[test]
fn p2_every_higher_ballot_proposes_the_chosen_value() {
    let mut again = 0;
    for run in runs() {
        let committed = committed(&run);
        for (_, entry, ballot) in accepted(&run) {
            let known = committed.get(&entry.index).filter(|(lowest, _)| ballot > *lowest);
            if let Some((_, value)) = known {
                again += 1;
                assert_eq!(value, &entry, "different value accepted under {ballot}");
            }
        }
    }
    assert!(again > 20, "too few values were re-proposed: {again}");
}
