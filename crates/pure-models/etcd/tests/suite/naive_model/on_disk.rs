//! Tests a state machine with all values on disk and no cache against the naive model.

use super::naive::Naive;
use super::{log_time_at, strategy};
use crate::build::{all, op_delete, op_put, put, query, txn};
use crate::shortcuts::encode;
use base::checksum::content_id;
use base::{ChunkId, GroupId, KeyspaceId};
use bytes::Bytes;
use etcd::{Command, DeleteRange, Machine, Put, Query, RangeQuery, Response, TxnOp};
use model::chunk::layout::ValueLayout;
use model::contract::DataModel;
use model::machine::snapshot::Frozen;
use model::value::{LoadedBytes, LoadedValue, ValueChunk, ValueLocation, ValueNeeds};
use model::{Envelope, RequestError, UnknownOutcome};
use proptest::collection::vec;
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::sync::Arc;

struct Replica {
    machine: Machine,
    disk: BTreeMap<ChunkId, Bytes>,
    is_awaited: bool,
    read_bytes: u64,
}

impl Replica {
    fn new(is_awaited: bool) -> Self {
        let mut machine = Machine::new(KeyspaceId(0));
        machine.set_large_value_bytes(1);
        Self { machine, disk: BTreeMap::new(), is_awaited, read_bytes: 0 }
    }

    fn store_values(&mut self) {
        let mut frozen = Frozen::of(&self.machine);
        while frozen.next_state_chunk().is_some() {}
        let mut layout = ValueLayout::incremental(frozen.take_values());
        while let Some((plain, values)) = layout.next_values() {
            let chunk =
                Arc::new(ValueChunk::new(GroupId::DEFAULT, content_id(&plain), plain.len() as u32));
            for it in values {
                drop(
                    it.value
                        .store_at(ValueLocation { chunk: Arc::clone(&chunk), offset: it.offset }),
                );
            }
            self.disk.insert(chunk.id, plain);
        }
    }

    fn load(&mut self, needs: ValueNeeds) -> Vec<LoadedValue> {
        let read = needs.missing.iter().map(|value| {
            let ValueLocation { chunk, offset } = value.place().unwrap();
            self.read_bytes += value.bytes();
            let content = self.disk.get(&chunk.id).unwrap();
            value.load(&content.slice(value.range_at(offset)), &LoadedBytes::default()).unwrap()
        });
        read.chain(needs.held).collect()
    }

    fn apply(
        &mut self,
        command: &Command,
        sequence: Option<(u64, u64)>,
    ) -> Result<Response, RequestError> {
        let body = encode(&Envelope { sequence, ..Envelope::default() }, command);
        let is_awaited = self.is_awaited;
        let mut _held = Vec::new();
        let _needs = loop {
            match self.machine.needs(&body, &|| is_awaited) {
                needs if needs.is_met() => break needs,
                needs => _held = self.load(needs),
            }
        };
        let index = self.machine.applied().next();
        let applied = self.machine.apply(index, log_time_at(index), &body, &|| is_awaited).unwrap();
        self.store_values();
        applied.map(Option::unwrap)
    }

    fn range(&mut self, query: &RangeQuery) -> Response {
        let mut _held = Vec::new();
        loop {
            let mut meter = self.machine.meter();
            let response = self.machine.evaluate(&Query::Range(query.clone()), &mut meter);
            if meter.needs.is_met() {
                return response;
            }
            _held = self.load(meter.needs);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(150))]

    #[test]
    fn values_on_disk_change_no_response(steps in vec((strategy::command(), strategy::query()), 1..40)) {
        let mut replica = Replica::new(true);
        let mut naive = Naive::new();
        for (command, query) in &steps {
            let wanted = naive.apply(command, log_time_at(replica.machine.applied().next()));
            prop_assert_eq!(replica.apply(command, None), Ok(wanted), "{:?}", command);
            prop_assert_eq!(replica.range(query), naive.query(query), "{:?}", query);
        }
        replica.machine.validate();
    }
}

/// The state must not depend on which replica has a waiting client, so a response is cached either
/// with all of its values or not at all.
#[test]
fn a_replica_without_the_client_reads_only_what_a_cached_response_may_hold() {
    const VALUE_BYTES: u64 = 20 << 10;
    for count in [1, 3, 4, 5, 40] {
        let [mut awaited, mut other] = [true, false].map(Replica::new);
        for number in 0..count {
            let value = Some(vec![number; VALUE_BYTES as usize].into());
            let write = Command::Put(Put { value, ..put(&format!("{number}"), "") });
            assert_eq!(awaited.apply(&write, None), other.apply(&write, None));
        }
        let delete = Command::DeleteRange(DeleteRange { range: all(), want_previous: true });
        let response = awaited.apply(&delete, Some((7, 1)));
        let dropped = other.apply(&delete, Some((7, 1)));
        assert!(dropped == response || dropped == Err(UnknownOutcome::OutcomeLost.into()));
        assert_eq!(
            (awaited.read_bytes, other.read_bytes),
            (u64::from(count) * VALUE_BYTES, u64::from(count.min(4)) * VALUE_BYTES)
        );
        assert_eq!(awaited.apply(&delete, Some((7, 1))), other.apply(&delete, Some((7, 1))));
        assert_eq!(awaited.machine.hash(), other.machine.hash());
    }
}

#[test]
fn a_limited_range_finds_the_values_uncovered_by_an_earlier_deletion() {
    let mut replica = Replica::new(true);
    let mut naive = Naive::new();
    let first = TxnOp::Range(RangeQuery { limit: 1, ..query(all()) });
    let puts = txn([op_put("a", "1"), op_put("b", "2"), op_put("c", "3"), op_put("d", "4")]);
    for command in [puts, txn([op_delete(crate::build::span("a", "d")), first])].map(Command::Txn) {
        assert_eq!(replica.apply(&command, None), Ok(naive.apply(&command, 0)));
    }
    assert_eq!(replica.read_bytes, 1);
}

#[test]
fn a_range_comparison_stops_soon_after_the_first_difference_and_is_bounded() {
    let mut replica = Replica::new(true);
    for number in 0..66 {
        let value = Some(vec![1; 1 << 20].into());
        replica.apply(&Command::Put(Put { value, ..put(&format!("{number}"), "") }), None).unwrap();
    }
    let mut compare = |how| {
        let compare =
            vec![etcd::Compare { range: all(), how, with: etcd::CompareWith::Value("x".into()) }];
        let txn =
            etcd::Txn { compare, success: vec![etcd::TxnOp::Put(put("k", ""))], failure: vec![] };
        (replica.apply(&Command::Txn(txn), None).unwrap().result.is_ok(), replica.read_bytes >> 20)
    };
    assert_eq!(compare(etcd::CompareHow::Equal), (true, 1));
    assert_eq!(compare(etcd::CompareHow::NotEqual), (false, 65));
}
