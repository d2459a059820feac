//! Differential tests, which send random commands and queries to a production state machine and its
//! reference model. Both must return the same responses, even after the state machine has been
//! restored from a checkpoint.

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

/// Encodes a command as a log entry and applies it.
fn apply<M: DataModel>(
    machine: &mut Machine<M>,
    command: &M::Command,
    log_time: u64,
) -> M::Response {
    let body = machine.encode_own(command);
    machine.apply(machine.applied().next(), log_time, &body, &|| true).unwrap().unwrap().unwrap()
}

/// Simulates a restart by writing a checkpoint and restoring the state machine from it. Checks the
/// invariants before and after.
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

/// Generates up to `most` random items.
fn some<T>(prng: &mut Prng, most: u64, mut item: impl FnMut(&mut Prng) -> T) -> Vec<T> {
    (0..prng.between(0, most)).map(|_| item(prng)).collect()
}

/// The names of the enum variants that a test has seen. Checking them prevents a test from passing
/// because all of its requests fail in the same way.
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
