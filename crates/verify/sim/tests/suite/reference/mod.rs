//! Differential tests: random commands and queries of every kind must get the same responses from a
//! production state machine and from its reference model, also across checkpoints.

#![allow(clippy::unwrap_used, reason = "in a test a panic is the message")]

mod consul;
mod zookeeper;

use base::KeyspaceId;
use base::prng::Prng;
use model::contract::DataModel;
use model::machine::Machine;
use model::machine::snapshot::{Frozen, Restore};
use std::collections::BTreeSet;
use std::fmt::Debug;

const KEYSPACE: KeyspaceId = KeyspaceId(2);

/// Applies a command through its encoding for the log.
fn apply<M: DataModel>(
    machine: &mut Machine<M>,
    command: &M::Command,
    log_time: u64,
) -> M::Response {
    let body = machine.encode_own(command);
    machine.apply(machine.applied().next(), log_time, &body, &|| true).unwrap().unwrap().unwrap()
}

/// Checks the invariants of a state, and replaces it by what its checkpoint restores.
fn restart<M: DataModel>(machine: &mut Machine<M>) {
    machine.validate();
    let mut frozen = Frozen::of(machine);
    let mut restore = Restore::<M>::new(KEYSPACE);
    while let Some(chunk) = frozen.next_chunk() {
        restore.add(&chunk).unwrap();
    }
    let restored = restore.finish().unwrap();
    restored.validate();
    assert_eq!(restored.hash(), machine.hash());
    *machine = restored;
}

fn pick<T: Clone>(prng: &mut Prng, items: &[T]) -> T {
    prng.pick(items).unwrap().clone()
}

/// Up to `most` items.
fn some<T>(prng: &mut Prng, most: u64, mut item: impl FnMut(&mut Prng) -> T) -> Vec<T> {
    (0..prng.between(0, most)).map(|_| item(prng)).collect()
}

/// The variants of enums that a test has seen, so that it cannot pass with requests that all fail
/// alike.
#[derive(Default)]
struct Reached(BTreeSet<String>);

impl Reached {
    fn add(&mut self, variant: &impl Debug) {
        self.0
            .insert(format!("{variant:?}").chars().take_while(char::is_ascii_alphabetic).collect());
    }

    #[track_caller]
    fn assert_has(&self, names: &str) {
        let missing: Vec<&str> =
            names.split_whitespace().filter(|it| !self.0.contains(*it)).collect();
        assert!(missing.is_empty(), "no seed has reached {missing:?}");
    }
}
