//! A state machine under test, and the resource bounds that every request must stay within.

use base::KeyspaceId;
use base::codec::{Codec, CodecError, Reader};
use base::limits::TXN_READ_BYTES;
use base::prng::Prng;
use model::Meter;
use model::contract::{DataModel, Response};
use model::machine::Machine;
use model::tree::count_visits;
use std::fmt::Debug;
use std::ops::Range;
use std::sync::Mutex;

/// The number of bytes that a request may allocate per unit of work, including memory that it frees
/// again.
const BYTES_PER_WORK: u64 = 8;
/// The additional allocations and visits allowed for any request.
const FREE_BYTES: u64 = 128 << 10;
const FREE_VISITS: u64 = 512;
/// The work that a request may do per stored byte, on top of the meter's constant. Deleting small
/// rows comes closest to this bound.
const WORK_PER_STORED_BYTE: u64 = 32;

/// Serializes the tests, because visits are counted process-wide. A test that uses a state machine
/// outside [`for_seeds`] must lock it too.
pub(crate) static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());

/// Runs `test` for each seed, passing the number of rows that its state should have.
pub(crate) fn for_seeds(seeds: Range<u64>, rows: u64, test: fn(&mut Prng, u64)) {
    let _alone = ONE_AT_A_TIME.lock();
    for seed in seeds {
        println!("seed {seed}");
        test(&mut Prng::new(seed), rows);
    }
}

/// Returns a number below `bound`: 0 half of the time, 1 a quarter of the time, and uniformly
/// distributed otherwise.
pub(crate) fn skewed(prng: &mut Prng, bound: u64) -> u64 {
    match prng.below(4) {
        0 | 1 => 0,
        2 => 1,
        _ => prng.below(bound),
    }
}

/// Returns a string that is almost always short, but occasionally up to `bytes_max` bytes long.
pub(crate) fn text(prng: &mut Prng, bytes_max: u64) -> String {
    let bound = if prng.chance(1, 100) { bytes_max } else { 32 };
    "x".repeat(prng.below(bound) as usize)
}

#[derive(Clone)]
pub(crate) struct Subject<M: DataModel> {
    pub(crate) machine: Machine<M>,
}

/// The resources that a request actually used.
struct Usage {
    allocated: u64,
    visits: u64,
}

impl Usage {
    fn of(work: impl FnOnce()) -> Self {
        let mut allocated = 0;
        let visits = count_visits(|| allocated = allocation_counter::measure(work).bytes_total);
        Self { allocated, visits }
    }
}

impl<M: DataModel<Command: PartialEq, Query: PartialEq>> Subject<M> {
    pub(crate) fn new() -> Self {
        Self { machine: Machine::new(KeyspaceId(2)) }
    }

    /// Applies a command that must succeed.
    pub(crate) fn apply(&mut self, command: &M::Command) -> M::Response {
        self.apply_at(0, command)
    }

    /// Applies a command that must succeed, at the given log time.
    pub(crate) fn apply_at(&mut self, log_time: u64, command: &M::Command) -> M::Response {
        let body = self.machine.encode_own(command);
        let applied = self.machine.apply(self.machine.applied().next(), log_time, &body, &|| true);
        let response = applied.unwrap().unwrap().unwrap();
        assert!(response.is_ok(), "{}: {response:?}", short(command));
        response
    }

    /// Checks that the memory retained by `commands` is accounted for, both in the estimate before
    /// they are proposed and after they are applied.
    pub(crate) fn check_stored(&mut self, commands: &[M::Command]) {
        let before = self.machine.stored_bytes();
        let mut expected = 0;
        let usage = allocation_counter::measure(|| {
            for command in commands {
                expected += M::growth(&self.machine, command);
                self.apply(command);
            }
        });
        let held = usage.bytes_current.unsigned_abs();
        let counted = self.machine.stored_bytes() - before;
        let facts = format!("held {held}, counted {counted}, expected {expected}");
        assert!(held <= counted * 3 / 2 + FREE_BYTES && counted <= expected * 3 / 2, "{facts}");
    }

    /// Checks that the accounted size of a response covers its memory use after another node has
    /// decoded it.
    pub(crate) fn check_decoded(&self, query: &M::Query) {
        let response = self.machine.evaluate(query, &mut self.machine.meter());
        let mut reader = Reader::new(encode(&response).into());
        let mut decoded = None;
        let usage = allocation_counter::measure(|| decoded = M::Response::take(&mut reader).ok());
        let counted = decoded.unwrap().bytes();
        let held = usage.bytes_current.unsigned_abs();
        assert!(response.is_ok() && held <= counted * 3 / 2, "held {held}, counted {counted}");
    }

    pub(crate) fn check_queries(&self, queries: &[M::Query]) {
        for query in queries {
            let mut meter = self.machine.meter();
            let mut response = None;
            let usage = Usage::of(|| response = Some(self.machine.evaluate(query, &mut meter)));
            let response = response.unwrap();
            self.check(query, &usage, meter.work(), &response);
            self.check_interruption(query, &response);
            assert!(
                response.bytes() <= meter.work() + FREE_BYTES + 16 * encode(query).len() as u64,
                "{}",
                short(query)
            );
        }
    }

    /// Checks that a read stops soon after exceeding its allowance and is never silently truncated,
    /// and that a snapshot is cheap and returns the same response.
    fn check_interruption(&self, query: &M::Query, expected: &M::Response) {
        for work_max in [0, 3 * Meter::VISIT, 40 * Meter::VISIT] {
            let mut meter = self.machine.meter();
            meter.interrupt_after = Some(work_max);
            let mut response = None;
            let visits = count_visits(|| response = Some(self.machine.evaluate(query, &mut meter)));
            let visits_max = work_max / Meter::STEP + encode(query).len() as u64 + FREE_VISITS;
            assert!(visits <= visits_max, "{visits} visits: {}", short(query));
            let is_whole = || response.unwrap().bytes() == expected.bytes();
            assert!(meter.is_interrupted() || is_whole(), "{}", short(query));
        }
        let mut snapshot = None;
        let usage = Usage::of(|| snapshot = Some(self.machine.clone_for_reads()));
        assert!(usage.allocated < 4 << 10, "a snapshot allocated {} bytes", usage.allocated);
        let snapshot = snapshot.unwrap();
        let response = snapshot.evaluate(query, &mut snapshot.meter());
        assert!(encode(&response) == encode(expected), "{}", short(query));
    }

    /// Applies each command to a copy of the state, after all timers have expired. `first` is
    /// applied beforehand, so that the copy's history has spare capacity.
    pub(crate) fn check_commands(&self, first: &M::Command, commands: &[M::Command]) {
        for command in commands {
            let mut copy = self.clone();
            copy.apply(first);
            let machine = &mut copy.machine;
            let before = M::hash(machine);
            let body = machine.encode_own(command);
            let mut applied = None;
            let usage = Usage::of(|| {
                applied = Some(machine.apply(machine.applied().next(), 1 << 40, &body, &|| true))
            });
            let response = applied.unwrap().unwrap().unwrap().unwrap();
            self.check(command, &usage, machine.last_work(), &response);
            assert!(response.is_ok() || M::hash(machine) == before, "{}", short(command));
        }
    }

    fn check<R: Codec + Debug + PartialEq>(
        &self,
        request: &R,
        usage: &Usage,
        work: u64,
        response: &M::Response,
    ) {
        let Usage { allocated, visits } = *usage;
        let stored = self.machine.stored_bytes();
        let request_bytes = encode(request).len() as u64;
        let bytes = response.bytes();
        let facts = || {
            format!(
                "work {work}, allocated {allocated}, visits {visits}, response {bytes}, stored {stored}: {}",
                short(request)
            )
        };
        // A decoded request is larger than its encoding.
        assert!(
            allocated <= BYTES_PER_WORK * work + 64 * request_bytes + FREE_BYTES,
            "{}",
            facts()
        );
        assert!(visits <= work / Meter::STEP + request_bytes + FREE_VISITS, "{}", facts());
        let work_max = 3 * TXN_READ_BYTES + WORK_PER_STORED_BYTE * stored;
        assert!(work <= work_max, "{}", facts());
        assert!(
            bytes <= M::RESPONSE_BYTES_MAX.min(work_max) + 64 * request_bytes + FREE_BYTES,
            "{}",
            facts()
        );
        // Requests for a multi-part response are never forwarded to another node.
        let is_forwarded =
            R::take(&mut Reader::new(encode(request).into())).as_ref() == Ok(request);
        assert!(
            !is_forwarded || encode(response).len() as u64 <= bytes + Meter::STEP,
            "{}",
            facts()
        );
    }
}

/// Asserts that `samples` covers every kind. An encoding starts with its kind, and no other
/// first
/// byte is valid.
pub(crate) fn assert_every_kind<T: Codec>(samples: &[T]) {
    for kind in 0..=u8::MAX {
        let taken = T::take(&mut Reader::new(vec![kind].into()));
        let exists = !matches!(taken, Err(CodecError::Invalid { .. }));
        assert!(
            !exists || samples.iter().any(|it| encode(it)[0] == kind),
            "no {} of kind {kind}",
            std::any::type_name::<T>()
        );
    }
}

fn encode(value: &impl Codec) -> Vec<u8> {
    let mut bytes = Vec::new();
    value.put(&mut bytes);
    bytes
}

fn short(value: &impl Debug) -> String {
    format!("{value:?}").chars().take(400).collect()
}
