//! The requirements of Paxos, sentence by sentence (Lamport, "Paxos made simple", 2001, 2.1
//! and 2.2), each for every place of the log, asked of runs that chance decides. The two halves
//! of P2c, which says what may be proposed, are in `paxos.rs`: where nobody of a majority has
//! accepted anything, and where somebody has.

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
    assert!(runs.iter().filter(|run| twice(run)).count() > 20, "few places are accepted again");
    runs
}

/// Everything that was ever accepted: by which node, what, under which ballot.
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

/// What a majority has accepted under one ballot, and the lowest of these.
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

/// "Only a value that has been proposed may be chosen": but for what opens a ballot or fills
/// a hole.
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
                assert_eq!(value, entry, "two majorities");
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

/// P1: "An acceptor must accept the first proposal that it receives." It has promised nothing
/// higher than the first ballot, and its disk begins with that.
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

/// P1a: a proposal is accepted if and only if nothing higher was promised.
#[test]
fn p1a_acceptor_never_accepts_below_its_promised_ballot() {
    for run in runs() {
        for disk in &run.disks {
            let mut promised = Ballot::default();
            for write in disk {
                match write {
                    Write::Vote { ballot, .. } => {
                        assert!(*ballot > promised, "a promise is taken back");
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

/// P2, P2a and P2b: once a value is chosen, every proposal of a higher ballot that anybody
/// issues, hence accepts or sees chosen, has that value.
#[test]
fn p2_every_higher_ballot_proposes_the_chosen_value() {
    let mut again = 0;
    for run in runs() {
        let committed = committed(&run);
        for (_, entry, ballot) in accepted(&run) {
            let known = committed.get(&entry.index).filter(|(lowest, _)| ballot > *lowest);
            if let Some((_, value)) = known {
                again += 1;
                assert_eq!(value, &entry, "under {ballot}");
            }
        }
    }
    assert!(again > 20, "little was proposed again: {again}");
}
