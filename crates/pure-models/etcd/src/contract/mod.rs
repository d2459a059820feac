//! Implements the [`model::contract`] traits, which are a node's only interface to the etcd data
//! model. It uses all other folders.

mod requests;

use crate::apply::budget::ResponseBudget;
use crate::apply::state::Data;
use crate::apply::{delete_key, plan_values, run, run_txn};
use crate::error::KvError;
use crate::read::watch::{self, Events, WatchFilter};
use crate::read::{range, scan};
use crate::request::check::{check, check_range, check_txn};
use crate::request::quota::cost;
use crate::request::{AlarmChange, Command, LeaseQuery, LeaseStatus, Query, RangeQuery, Txn};
use crate::response::{OpResult, Response};
use crate::store::Change;
use crate::store::pair::Pair;
use base::Revision;
use bytes::Bytes;
use model::contract::{DataModel, Executed, NotRetained, Page, Response as _};
use model::digest::digest;
use model::session::{ALL_SESSIONS, SessionChange, Sessions};
use model::value::{ValueHandle, ValueNeeds};
use model::{AclCoverage, Alarm, KeyRange, LargeValues, Meter, Summary};

/// The work charged per stored byte, chosen so that writing a small version costs roughly
/// [`Meter::WRITE`].
const WORK_PER_STORED_BYTE: u64 = 4;

impl DataModel for Data {
    const SERVICE: u8 = 1;
    const HAS_ACLS: bool = false;
    const HAS_LARGE_VALUES: bool = true;
    const SHARDED: bool = true;
    /// No separate limit is needed. Everything in a response has been visited, so the work
    /// allowance already bounds its size.
    const RESPONSE_BYTES_MAX: u64 = u64::MAX;
    type Command = Command;
    type Query = Query;
    type Response = Response;
    type Filter = WatchFilter;

    fn apply(
        &mut self,
        command: &Command,
        log_time: u64,
        is_awaited: &dyn Fn() -> bool,
        meter: &mut Meter,
    ) -> Executed<Response> {
        let mut budget = ResponseBudget::new(is_awaited, meter);
        let before = self.bytes_held();
        let result = check(command).and_then(|()| run(self, command, log_time, &mut budget, meter));
        // Every put and every deletion adds a version.
        meter.charge(WORK_PER_STORED_BYTE * self.bytes_held().saturating_sub(before));
        let is_dropped = budget.is_dropped();
        meter.needs.add(budget.needs);
        Executed { response: self.respond(result), is_dropped }
    }

    /// Runs the command on a copy of the state, since the values in a response depend on earlier
    /// writes in the same transaction.
    fn rehearse(&self, command: &Command, is_awaited: &dyn Fn() -> bool, meter: &mut Meter) {
        if plan_values(self, command, meter) && meter.needs.is_met() {
            let mut of_copy = self.meter();
            of_copy.keeps_response = meter.keeps_response;
            self.clone().apply(command, 0, is_awaited, &mut of_copy);
            meter.needs.add(of_copy.needs);
        }
    }

    fn large_values(&self) -> LargeValues {
        self.store.large_values()
    }

    fn set_large_value_bytes(&mut self, bytes: usize) {
        self.store.large_value_bytes = bytes;
    }

    fn value_named(&self, name: &[u8]) -> Option<ValueHandle> {
        let named = Pair::named(name);
        self.store.kept(named.key(), named.modified())?.large().cloned()
    }

    fn describe_value(&self, name: &[u8]) -> alloc::string::String {
        const DESCRIBED_KEY_BYTES: usize = 512;
        let named = Pair::named(name);
        let key = named.key();
        alloc::format!(
            "{} at revision {}",
            key.get(..DESCRIBED_KEY_BYTES).unwrap_or(key).escape_ascii(),
            named.modified().0
        )
    }

    fn discard_value(&mut self, name: &[u8]) {
        delete_key(self, Pair::named(name).key());
    }

    /// Makes a full clone. Hashing an old revision requires the history, which a frozen state does
    /// not have.
    fn clone_for_reads(&self) -> Self {
        self.clone()
    }

    fn evaluate(&self, query: &Query, meter: &mut Meter) -> Response {
        meter.charge(match query {
            Query::LeaseKeys(id, _) => self.leases.work_of_keys(*id),
            Query::Leases => self.leases.work_of_scan(),
            Query::HashKv(_) => self.store.bytes_held(),
            _ => 0,
        });
        let response = self.respond(match query {
            _ if meter.is_interrupted() => Err(KvError::TxnTooExpensive),
            Query::Range(query) => self.range(query, meter),
            Query::Txn(txn) => {
                base::invariant!(I60, txn.is_read());
                check_txn(txn).and_then(|()| self.read_txn(txn, meter))
            }
            Query::LeaseKeys(id, status) => {
                Ok(OpResult::Lease { status: *status, keys: self.leases.keys(*id) })
            }
            Query::Leases => Ok(OpResult::Leases(self.leases.owned().map(|it| it.id).collect())),
            Query::EndedLeases(ids) => Ok(OpResult::Leases(
                ids.iter()
                    .copied()
                    .filter(|id| self.leases.time(*id).is_none_or(|it| it.ttl_ms == 0))
                    .collect(),
            )),
            Query::Alarms => Ok(OpResult::Alarms(self.alarms.list())),
            Query::HashKv(at) => {
                let store = &self.store;
                let at = at.unwrap_or(self.revision());
                let hash = |()| OpResult::HashKv {
                    hash: store.hash_of_pairs(at),
                    at,
                    compacted: store.compacted(),
                };
                range::check_revision(store, at).map(hash)
            }
            // These queries are served by the leader's timers.
            Query::Lease(_) | Query::LeaseTtl(_) => Err(KvError::LeaseNotFound),
        });
        // Never reject a response for its size, since it shares its keys and values with the state.
        let _ = meter.respond(response.bytes());
        response
    }

    fn rejection(&self, command: &Command) -> Option<Response> {
        check(command).err().map(|why| self.respond(Err(why)))
    }

    fn stored_bytes(&self) -> u64 {
        self.bytes_held()
    }

    /// Every put adds a version, no matter how small its value. A put that keeps the existing value
    /// stores another copy of it.
    fn growth(&self, command: &Command) -> u64 {
        let mut growth = cost(command);
        let kept = |key| self.store.get(key, self.store.revision()).map_or(0, Pair::bytes);
        command.each_put(&mut |put| growth += if put.value.is_none() { kept(&put.key) } else { 0 });
        growth
    }

    fn no_space(&self) -> Response {
        self.respond(Err(KvError::NoSpace))
    }

    fn latch_alarm(&mut self, alarm: Alarm) -> bool {
        self.alarms.change(&AlarmChange { alarm, raise: true });
        true
    }

    fn changes_since(&self, from: Revision) -> Result<impl Iterator<Item = Change>, NotRetained> {
        watch::check_retained(&self.store, from)?;
        Ok(self.store.since(from).flat_map(|record| record.as_slice().iter().cloned()))
    }

    fn changes(
        &self,
        filter: &WatchFilter,
        from: Revision,
        revisions_max: usize,
    ) -> Result<Page<Events>, NotRetained> {
        watch::changes(&self.store, filter, from, revisions_max)
    }

    fn revision(&self) -> Revision {
        self.store.revision()
    }

    fn protection(&self) -> AclCoverage {
        AclCoverage::NONE
    }

    fn summary(&self) -> Summary {
        Summary {
            revision: self.revision(),
            keys: self.store.keys(),
            bytes: self.bytes_held(),
            history: self.store.bytes_of_history(),
            alarms: self.alarms.list(),
        }
    }

    fn hash(&self) -> u64 {
        digest(&[self.store.hash(self.revision()), self.leases.digest(), self.alarms.digest()])
    }

    fn raise(&mut self, by: u64) {
        // Checkpoints limit the revision to `i64::MAX`, so leave headroom for later writes.
        let raised = Revision(self.revision().0.saturating_add(by).min(i64::MAX as u64 / 4 * 3));
        let revision = raised.max(self.revision());
        if revision > self.revision() {
            self.store.jump_to(revision);
        } else if self.store.compacted() < Some(revision) {
            self.store.compact(revision);
        }
        while self.store.sweep(usize::MAX) {}
    }

    fn validate(&self) {
        self.store.validate();
        let everything = KeyRange::From(Bytes::new());
        let leased = self.store.pairs(&everything, self.revision()).filter(|kv| kv.lease() != 0);
        self.leases.validate(leased.map(|kv| (kv.key(), kv.lease())));
    }

    fn sweep(&mut self, budget: usize) -> bool {
        self.store.sweep(budget)
    }

    fn is_swept(&self) -> bool {
        self.store.is_swept()
    }

    fn sessions(&self) -> Option<&Sessions> {
        Some(&self.leases)
    }

    fn sessions_mut(&mut self) -> Option<&mut Sessions> {
        Some(&mut self.leases)
    }

    fn opened_session(response: &Response) -> Option<i64> {
        if let Ok(OpResult::LeaseGrant { id, .. }) = response.result { Some(id) } else { None }
    }

    fn session_command(change: SessionChange) -> Option<Command> {
        Some(match change {
            SessionChange::Expire { ids } => Command::LeaseExpire { ids },
            SessionChange::Renew { new_leader, ids } => Command::LeaseRenew { new_leader, ids },
        })
    }

    fn session_keys_query(id: i64) -> Option<Query> {
        Some(match id {
            ALL_SESSIONS => Query::LeaseKeys(id, LeaseStatus::default()),
            _ => Query::Lease(LeaseQuery { id, renew: false }),
        })
    }
}

impl Data {
    /// Reads a range, or starts a scan if it is large and the caller can read it in parts.
    fn range(&self, query: &RangeQuery, meter: &mut Meter) -> Result<OpResult, KvError> {
        check_range(&query.range).and_then(|()| range::check_window(&self.store, query))?;
        let result = scan::respond_or_scan(&self.store, query, meter);
        if meter.needs.is_too_large() {
            meter.needs = ValueNeeds::NONE;
            return Err(KvError::RangeTooLarge);
        }
        Ok(result.map_or_else(OpResult::Scan, OpResult::Range))
    }

    /// Executes a read-only transaction. It runs on a cheap copy of the state, so that reads and
    /// writes can share the same code.
    fn read_txn(&self, txn: &Txn, meter: &mut Meter) -> Result<OpResult, KvError> {
        let mut budget = ResponseBudget::new(&|| true, meter);
        let result = run_txn(&mut self.clone(), txn, &mut budget, meter);
        if budget.is_dropped() {
            return Err(KvError::TxnTooExpensive);
        }
        meter.needs.add(budget.needs);
        result
    }

    const fn respond(&self, result: Result<OpResult, KvError>) -> Response {
        Response { revision: self.store.revision(), result }
    }
}
