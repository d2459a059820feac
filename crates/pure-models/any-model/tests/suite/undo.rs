//! Tests that a failed transaction restores the previous state exactly, no matter where or why it
//! fails.

use crate::subject::for_seeds;
use crate::{of_consul, of_zookeeper};
use base::limits::TXN_READ_BYTES;
use base::prng::Prng;
use base::{KeyspaceId, Revision};
use bytes::Bytes;
use consul::{Health, Rejection, Target, Verb};
use model::Meter;
use model::contract::{DataModel, Response};
use model::machine::Machine;
use model::machine::snapshot::Frozen;
use zookeeper::permission::{ADMIN, ALL};
use zookeeper::{Acl, Attachment, Code, Mode, Op, Outcome};

#[test]
fn a_failed_multi_leaves_the_previous_state() {
    for_seeds(0..2, 1500, multis);
}

#[test]
fn a_failed_consul_transaction_leaves_the_previous_state() {
    for_seeds(0..2, 600, transactions);
}

fn multis(prng: &mut Prng, count: u64) {
    let mut data = zookeeper::Data::default();
    let session = Attachment { id: 1, owner: Revision(1) };
    let write = |ops| of_zookeeper::write(session, &[].into(), vec![ops]);
    let mut undone = Vec::new();
    for time in 0..count {
        if time % 100 == 0 {
            data = zookeeper::Data::default();
            apply(&mut data, &of_zookeeper::connect(), time, TXN_READ_BYTES);
        }
        // Most random operations fail. Keep only a few of those, so that the transaction fails
        // late.
        let mut trial = data.clone();
        let mut ops = Vec::new();
        for _ in 0..prng.below(24) {
            let op = znode_op(prng);
            let mut meter = trial.meter();
            let tried = trial.apply(&write(vec![op.clone()]), time, &|| true, &mut meter);
            if tried.response.is_ok() || prng.chance(1, 8) {
                ops.push(op);
            }
        }
        let response = apply(&mut data, &write(ops), time, allowance(prng));
        if response.outcomes().next() == Some(&Outcome::Done) {
            undone.extend(response.failure());
        }
        apply(&mut data, &zookeeper::Command::Clean, time * 20, TXN_READ_BYTES);
    }
    for code in [
        Code::BadArguments,
        Code::BadVersion,
        Code::InvalidAcl,
        Code::MarshallingError,
        Code::NoAuth,
        Code::NoChildrenForEphemerals,
        Code::NoNode,
        Code::NodeExists,
        Code::NotEmpty,
        Code::QuotaExceeded,
    ] {
        assert!(undone.contains(&code), "{code:?}");
    }
}

fn znode_op(prng: &mut Prng) -> Op {
    let limits = "/zookeeper/quota/a/zookeeper_limits";
    let paths =
        ["/a", "/a/b", "/a/b/c", "/a/d", "/e", "/e/n-", "/a/", "/zookeeper/quota/a", limits];
    let path = *prng.pick(&paths).unwrap();
    let data = *prng.pick(&["", "countHardLimit=2", "byteHardLimit=20"]).unwrap();
    let acls = [Acl::world(if prng.chance(1, 8) { ADMIN } else { ALL })].into();
    let version = if prng.chance(1, 4) { 1 } else { -1 };
    let modes = [Mode::Persistent, Mode::Ephemeral, Mode::Container, Mode::Ttl { ms: 9000 }];
    match prng.below(12) {
        0..4 => of_zookeeper::create(path, data.into(), acls, *prng.pick(&modes).unwrap()),
        4..7 => Op::Delete { path: path.into(), version },
        7..9 => Op::SetData { path: path.into(), data: Some(data.into()), version },
        9 => Op::SetAcl { path: path.into(), acls, version },
        10 => Op::Check { path: path.into(), version },
        _ => Op::Fail { code: Code::InvalidAcl },
    }
}

fn transactions(prng: &mut Prng, count: u64) {
    let mut data = consul::Data::default();
    let node = Target::Node(of_consul::node(0).into());
    let check = of_consul::health_check("c0", "", Health::Passing);
    let register = of_consul::txn([node, check].map(|it| consul::Op::new(Verb::Set, it)).into());
    let mut undone = Vec::new();
    for time in 0..count {
        // Sessions are invalidated along with the node or its check, which stops their timers and
        // starts lock delay timers.
        for action in [register.clone(), of_consul::session(prng.below(2))] {
            apply(&mut data, &action.into(), time, TXN_READ_BYTES);
        }
        let ops = (0..prng.between(1, 16)).map(|_| row_op(prng)).collect();
        let response = apply(&mut data, &of_consul::txn(ops).into(), time, allowance(prng));
        undone.extend(response.failures.into_iter().filter(|it| it.op > 0).map(|it| it.why));
    }
    for why in [
        Rejection::Exists,
        Rejection::Locked,
        Rejection::LockDelay,
        Rejection::Missing,
        Rejection::NotHolder,
        Rejection::Stale,
        Rejection::TooCostly,
        Rejection::UnknownSession,
    ] {
        assert!(undone.contains(&why), "{why:?}");
    }
}

fn row_op(prng: &mut Prng) -> consul::Op {
    let status = *prng.pick(&[Health::Passing, Health::Critical]).unwrap();
    let target = match prng.below(12) {
        0 => Target::Node(of_consul::node(prng.below(2)).into()),
        1 => of_consul::service(0, prng.below(2), prng.below(2)),
        2 => of_consul::health_check("c0", "", status),
        3 => of_consul::health_check("own", "i0", status),
        _ => {
            // Use a few large values to overflow the list of replaced rows.
            let bytes = if prng.chance(1, 6) { 500_000 } else { prng.below(3) as usize };
            let key = prng.pick(&["k", "k/a", "k/b", "other"]).unwrap();
            of_consul::pair(key, "x".repeat(bytes), prng.below(2))
        }
    };
    let any = *prng.pick(&of_consul::VERBS).unwrap();
    let verbs = [Verb::Set, Verb::Set, Verb::Lock, Verb::Delete, any];
    consul::Op::new(*prng.pick(&verbs).unwrap(), target)
}

/// Returns a work allowance that is sometimes small enough for the meter to abort the transaction.
fn allowance(prng: &mut Prng) -> u64 {
    if prng.chance(1, 5) { prng.below(16 * Meter::WRITE) } else { TXN_READ_BYTES }
}

/// Applies a command. If it fails, asserts that the state equals a clone taken beforehand.
fn apply<M: DataModel>(
    data: &mut M,
    command: &M::Command,
    time: u64,
    allowance: u64,
) -> M::Response {
    data.sessions_mut().unwrap().begin_entry();
    let before = data.clone();
    let mut meter = Meter::new(0, M::RESPONSE_BYTES_MAX);
    meter.charge(TXN_READ_BYTES - allowance);
    let response = data.apply(command, time, &|| true, &mut meter).response;
    if !response.is_ok() {
        data.validate();
        assert_eq!(data.hash(), before.hash());
        assert_eq!(data.summary(), before.summary());
        assert_eq!(data.changes_since(before.revision().next()).unwrap().count(), 0);
        assert!(data.sessions().unwrap().touched().is_empty());
        assert!(checkpoint(data.clone()) == checkpoint(before));
    }
    response
}

fn checkpoint<M: DataModel>(data: M) -> Vec<Bytes> {
    let mut frozen = Frozen::of(&Machine::with(KeyspaceId(2), data));
    std::iter::from_fn(|| frozen.next_chunk()).collect()
}
