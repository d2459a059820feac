//! Generates a worker's operations and checks their responses.

use super::response::{has_field, unframed};
use super::template::{PREFIX, Template, framed, key};
use crate::load::error::CallError;
use crate::load::plan::{Consistency, Plan, STAMP, Verb};
use crate::load::stats::recorder::{Kind, Success};
use crate::load::wire::request::Method;
use base::prng::Prng;
use bytes::{Bytes, BytesMut};
use client::wire::compare::{CompareResult, CompareTarget, TargetUnion};
use client::wire::request_op::Request;
use client::wire::response_op::Response;
use client::wire::{Compare, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse};
use prost::Message;
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Instant;

/// The field number of `kvs` in a `RangeResponse`.
const KVS: u32 = 2;
/// The placeholder for the timestamp in a template.
const NO_TIME: [u8; STAMP] = [0xfe; STAMP];

/// A large prime, whose multiples visit all keys in a scattered order.
pub(crate) const KEY_STRIDE: u64 = 2_654_435_761;

/// The last known revision of each key, shared by all workers.
pub(crate) type Revisions = Rc<RefCell<HashMap<u64, i64>>>;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Mix {
    /// Writes this worker's share of the keys once.
    Preload {
        next: u64,
        step: u64,
    },
    Put,
    Get,
    Half,
    Txn,
}

#[derive(Debug)]
pub(crate) struct Workload {
    mix: Mix,
    keys: u64,
    random: Prng,
    space: BytesMut,
    put: Template,
    get: Template,
    value: Bytes,
    known: Revisions,
    /// The reference time. Timestamps are nanoseconds since this instant.
    origin: Instant,
}

#[derive(Debug)]
pub(crate) struct Operation {
    pub(crate) kind: Kind,
    pub(crate) key: u64,
    pub(crate) body: Bytes,
}

pub(crate) fn method(kind: Kind) -> Method {
    match kind {
        Kind::Put | Kind::Event => Method::Put,
        Kind::Get => Method::Range,
        Kind::Txn => Method::Txn,
    }
}

impl Workload {
    pub(crate) fn new(plan: &Plan, worker: u64, known: Revisions, origin: Instant) -> Option<Self> {
        let mix = match plan.verb {
            Verb::Put | Verb::Watch | Verb::Listen => Mix::Put,
            Verb::Get => Mix::Get,
            Verb::Mixed => Mix::Half,
            Verb::Txn => Mix::Txn,
        };
        Self::of(plan, mix, worker, known, origin)
    }

    /// Returns the workload for this worker's share of the preload, and the number of keys in that
    /// share.
    pub(crate) fn preload(plan: &Plan, worker: u64, workers: u64) -> Option<(Self, u64)> {
        let share = plan.keys.saturating_sub(worker).div_ceil(workers.max(1));
        let mix = Mix::Preload { next: worker, step: workers };
        Some((Self::of(plan, mix, worker, Revisions::default(), Instant::now())?, share))
    }

    fn of(plan: &Plan, mix: Mix, worker: u64, known: Revisions, origin: Instant) -> Option<Self> {
        let stamped = plan.has_watchers().then_some(NO_TIME.as_slice());
        let value = value(plan.val_size, stamped.is_some());
        let put = put(0, &value);
        let get = range(0, plan.consistency == Consistency::S);
        Some(Self {
            mix,
            keys: plan.keys,
            random: Prng::new(plan.seed.wrapping_add(worker << 32)),
            space: BytesMut::new(),
            put: Template::new(&put, stamped)?,
            get: Template::new(&get, None)?,
            value,
            known,
            origin,
        })
    }

    pub(crate) fn next(&mut self, due: Instant) -> Operation {
        let (kind, key) = self.draw();
        let body = match kind {
            Kind::Put | Kind::Event => {
                let stamp = due.saturating_duration_since(self.origin).as_nanos();
                self.put.fill(&mut self.space, key, u64::try_from(stamp).unwrap_or(u64::MAX))
            }
            Kind::Get => self.get.fill(&mut self.space, key, 0),
            Kind::Txn => framed(&self.txn(key)),
        };
        Operation { kind, key, body }
    }

    fn draw(&mut self) -> (Kind, u64) {
        if let Mix::Preload { next, step } = &mut self.mix {
            let key = *next;
            *next = next.saturating_add(*step);
            return (Kind::Put, key);
        }
        let kind = match self.mix {
            Mix::Half if self.random.below(2) == 0 => Kind::Get,
            Mix::Get => Kind::Get,
            Mix::Txn => Kind::Txn,
            Mix::Half | Mix::Put | Mix::Preload { .. } => Kind::Put,
        };
        (kind, self.random.below(self.keys))
    }

    /// Builds a compare-and-swap against the key's last known revision.
    fn txn(&self, number: u64) -> TxnRequest {
        let seen = self.known.borrow().get(&number).copied().unwrap_or_default();
        compare_and_swap(number, seen, &self.value)
    }

    /// Checks a response. For a transaction, this also updates the key's last known revision.
    pub(crate) fn check_response(
        &self,
        kind: Kind,
        key: u64,
        body: &[u8],
    ) -> Result<Success, CallError> {
        let message = unframed(body)?;
        match kind {
            Kind::Put | Kind::Event => Ok(Success::Done),
            Kind::Get if has_field(message, KVS)? => Ok(Success::Done),
            Kind::Get => Err(CallError::NoKey),
            Kind::Txn => self.learn(key, message),
        }
    }

    fn learn(&self, key: u64, message: &[u8]) -> Result<Success, CallError> {
        let response = TxnResponse::decode(message).map_err(|_| CallError::BadResponse)?;
        let (revision, success) = if response.succeeded {
            (response.header.map(|header| header.revision), Success::Done)
        } else {
            (read_revision(&response), Success::Conflict)
        };
        let mut known = self.known.borrow_mut();
        let known = known.entry(key).or_default();
        *known = revision.ok_or(CallError::BadResponse)?.max(*known);
        Ok(success)
    }
}

/// Returns the key's revision, as read by the transaction's failure branch.
fn read_revision(response: &TxnResponse) -> Option<i64> {
    match response.responses.first()?.response.as_ref()? {
        Response::ResponseRange(range) => {
            Some(range.kvs.first().map_or(0, |pair| pair.mod_revision))
        }
        _ => None,
    }
}

/// Builds a transaction that writes the key if it was last modified at revision `seen`, and reads
/// it otherwise.
pub(crate) fn compare_and_swap(number: u64, seen: i64, value: &Bytes) -> TxnRequest {
    swap_key(key(number).into(), seen, value.clone())
}

/// Like [`compare_and_swap`], but for an arbitrary key.
pub(crate) fn swap_key(key: Bytes, seen: i64, value: Bytes) -> TxnRequest {
    let compare = Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::ModRevision(seen)),
        ..Compare::default()
    };
    let read = RangeRequest { key: key.clone(), ..RangeRequest::default() };
    let write = PutRequest { key, value, ..PutRequest::default() };
    TxnRequest {
        compare: vec![compare],
        success: vec![RequestOp { request: Some(Request::RequestPut(write)) }],
        failure: vec![RequestOp { request: Some(Request::RequestRange(read)) }],
    }
}

/// Builds a transaction that writes the given keys.
pub(crate) fn put_all(numbers: impl IntoIterator<Item = u64>, value: &Bytes) -> TxnRequest {
    let write = |number| RequestOp { request: Some(Request::RequestPut(put(number, value))) };
    TxnRequest { success: numbers.into_iter().map(write).collect(), ..TxnRequest::default() }
}

/// Returns a copy of `value` that starts with `number`. Values must be distinct because a store may
/// deduplicate identical ones.
pub(crate) fn distinct(value: &Bytes, number: u64) -> Bytes {
    let mut copy = value.to_vec();
    copy.iter_mut().zip(format!("{number:x}.").bytes()).for_each(|(place, digit)| *place = digit);
    copy.into()
}

/// Builds a linearizable read of all keys that the load generator uses.
pub(crate) fn all_keys() -> RangeRequest {
    let range_end = client::prefix_end(PREFIX).into();
    RangeRequest { key: PREFIX.into(), range_end, ..RangeRequest::default() }
}

/// Maps a number to a key. Any `keys` consecutive numbers map to a permutation of `0..keys`.
pub(crate) fn scattered(number: u64, keys: u64) -> u64 {
    (u128::from(number) * u128::from(KEY_STRIDE) % u128::from(keys)) as u64
}

pub(crate) fn put(number: u64, value: &Bytes) -> PutRequest {
    PutRequest { key: key(number).into(), value: value.clone(), ..PutRequest::default() }
}

pub(crate) fn range(number: u64, serializable: bool) -> RangeRequest {
    RangeRequest { key: key(number).into(), serializable, ..RangeRequest::default() }
}

/// Generates a value of random letters, so that it does not compress well. If `stamped` is true,
/// the value starts with the timestamp placeholder.
pub(crate) fn value(size: usize, stamped: bool) -> Bytes {
    let mut random = Prng::new(size as u64);
    let letter = |_| b'a' + u8::try_from(random.below(26)).unwrap_or_default();
    let mut value: Vec<u8> = (0..size).map(letter).collect();
    if let Some(place) = value.get_mut(..STAMP).filter(|_| stamped) {
        place.copy_from_slice(&NO_TIME);
    }
    value.into()
}
