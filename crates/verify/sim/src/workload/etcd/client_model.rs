//! Models one client, which chooses its next request and updates its state from the responses.
//!
//! Ordinary clients read and write keys. Lease holders create a lease, attach a key, renew the
//! lease for a while, and then let it end. A client that uses idempotent writes retries with the
//! same sequence number until it learns the outcome.

use crate::params::LoadParams;
use crate::record::history::etcd_result;
use crate::record::history::{Op, Operation, Outcome, SequenceNumber};
use crate::workload::generate;
use base::Revision;
use base::prng::Prng;
use core::time::Duration;
use etcd::{Alarm, AlarmChange, Command, Compact, LeaseGrant, LeaseQuery, OpResult, Put};
use model::BadRequest;
use node::event::{Consistency, RequestError, Response, ServiceResponse};

/// The longest lease TTL that clients request, in seconds.
pub(crate) const TTL_S_MAX: u64 = 2;

/// The number of recent lease IDs that clients remember.
const LEASES_KNOWN: usize = 6;

/// The state shared by all clients.
#[derive(Debug)]
pub(crate) struct SharedClientState {
    pub(crate) params: LoadParams,
    pub(crate) prng: Prng,
    /// The newest revision in any response.
    pub(crate) known: Revision,
    /// Whether the quota may be exceeded.
    pub(crate) quota: bool,
    leases: Vec<i64>,
    alarms: Vec<Alarm>,
    /// A counter for generating unique values.
    pub(crate) values: u64,
}

/// A lease that a client holds.
#[derive(Clone, Copy, Debug)]
struct HeldLease {
    id: i64,
    ttl: Duration,
    key_attached: bool,
    /// The number of remaining renewals.
    renewals: u64,
}

/// The state of one client.
#[derive(Debug)]
pub(crate) struct ClientModel {
    /// The client ID and sequence number of its last write, if it uses idempotent writes.
    number: SequenceNumber,
    /// A write that must be retried because its outcome is unknown.
    retry: Option<Operation>,
    holder: bool,
    held: Option<HeldLease>,
}

impl SharedClientState {
    pub(crate) const fn new(params: LoadParams, prng: Prng, quota: bool) -> Self {
        let known = Revision(1);
        Self { params, prng, known, quota, leases: Vec::new(), alarms: Vec::new(), values: 0 }
    }

    pub(crate) fn value(&mut self) -> String {
        self.values += 1;
        let large = self.prng.chance(self.params.large, 10_000);
        let length = match self.params.bytes {
            _ if large => self.prng.between(300_000, 700_000),
            0 => 0,
            most => self.prng.below(most),
        };
        format!("v{}{}", self.values, "-".repeat(length as usize))
    }

    fn learn(&mut self, response: &Response) {
        match response {
            etcd_result!(Ok(OpResult::Alarms(alarms))) => self.alarms.clone_from(alarms),
            Response::Service(ServiceResponse::Etcd(reply)) => {
                self.known = self.known.max(reply.revision);
                if let Ok(OpResult::LeaseGrant { id, .. }) = &reply.result {
                    self.leases.push(*id);
                    let old = self.leases.len().saturating_sub(LEASES_KNOWN);
                    self.leases.drain(..old);
                }
            }
            _ => {}
        }
    }

    fn write(&mut self) -> Command {
        let Self { prng, params, known, .. } = self;
        if prng.chance(params.compactions, 10_000) {
            let oldest = known.0.saturating_sub(20);
            let near = Revision(prng.between(oldest, known.0));
            let odd = prng.pick(&[Revision(0), Revision(known.0 + 9)]).copied();
            let revision = odd.filter(|_| prng.chance(1, 10)).unwrap_or(near);
            return Command::Compact(Compact { revision, physical: prng.chance(1, 3) });
        }
        if self.quota && self.prng.chance(1, 12) {
            return self.reclaim_space();
        }
        if self.params.holders > 0 && self.prng.chance(1, 20) {
            let id = self.some_lease();
            return match self.prng.below(3) {
                0 => Command::LeaseGrant(LeaseGrant { id, ttl_s: 1 }),
                _ => Command::LeaseRevoke { id },
            };
        }
        let value = self.value();
        let command = generate::command(&mut self.prng, self.params.keys, &value, &self.leases);
        if self.quota { generate::maybe_swap_branches(&self.prng, command) } else { command }
    }

    /// Returns a command that an operator would use to recover from an exceeded quota.
    fn reclaim_space(&mut self) -> Command {
        match (self.prng.below(3), self.alarms.first()) {
            (0, _) => Command::Compact(Compact { revision: self.known, physical: false }),
            (1, Some(alarm)) => Command::Alarm(AlarmChange { alarm: *alarm, raise: false }),
            _ => Command::DeleteRange(etcd::DeleteRange {
                range: generate::everything(),
                want_previous: false,
            }),
        }
    }

    fn some_lease(&mut self) -> i64 {
        self.prng.pick(&self.leases).copied().unwrap_or(404)
    }

    fn next_read(&mut self) -> Operation {
        if self.params.holders > 0 && self.prng.chance(1, 10) {
            let id = self.some_lease();
            return match self.prng.below(3) {
                0 => Operation::Leases,
                1 => Operation::Lease(LeaseQuery { id, renew: true }),
                _ => Operation::Lease(LeaseQuery { id, renew: false }),
            };
        }
        if self.quota && self.prng.chance(1, 10) {
            return Operation::Alarms;
        }
        let query = generate::query(&mut self.prng, self.params.keys, self.known);
        let weak = self.prng.chance(1, 3);
        Operation::Read(query, if weak { Consistency::EVENTUAL } else { Consistency::LINEARIZABLE })
    }
}

impl ClientModel {
    pub(crate) fn new(caller: usize, common: &mut SharedClientState) -> Self {
        let numbers = common.prng.chance(common.params.numbered, 10_000);
        let number = numbers.then_some((caller as u64 + 1, 0));
        Self { number, retry: None, holder: caller >= common.params.clients, held: None }
    }

    /// Returns true if an idempotent write still needs a definite outcome.
    pub(crate) const fn needs_retry(&self) -> bool {
        self.retry.is_some()
    }

    /// Returns true if the next request depends on the outcome of the previous one, so that it
    /// cannot be pipelined.
    pub(crate) const fn is_sequential(&self) -> bool {
        self.holder || self.needs_retry()
    }

    pub(crate) fn next_request(&mut self, common: &mut SharedClientState) -> Operation {
        if let Some(retry) = &self.retry {
            return retry.clone();
        }
        let what = if self.holder {
            self.next_lease_request(common)
        } else if common.prng.chance(3, 5) {
            Operation::Write(common.write(), None)
        } else {
            common.next_read()
        };
        match (what, &mut self.number) {
            (Operation::Write(command, _), Some((client, last))) => {
                *last += 1;
                let what = Operation::Write(command, Some((*client, *last)));
                self.retry = Some(what.clone());
                what
            }
            (what, _) => what,
        }
    }

    fn next_lease_request(&mut self, common: &mut SharedClientState) -> Operation {
        let Some(held) = &mut self.held else {
            let id = 0;
            let ttl_s = common.prng.between(1, TTL_S_MAX);
            return Operation::Write(Command::LeaseGrant(LeaseGrant { id, ttl_s }), None);
        };
        let id = held.id;
        if !core::mem::replace(&mut held.key_attached, true) {
            let key = format!("k{}", common.prng.below(common.params.keys)).into();
            let value = common.value();
            let put = generate::put(&mut common.prng, key, &value);
            return Operation::Write(Command::Put(Put { lease: Some(id), ..put }), None);
        }
        if held.renewals > 0 {
            held.renewals -= 1;
            return Operation::Lease(LeaseQuery { id, renew: true });
        }
        self.held = None;
        match common.prng.below(3) {
            0 => Operation::Write(Command::LeaseRevoke { id }, None),
            _ => Operation::Lease(LeaseQuery { id, renew: false }),
        }
    }

    /// Returns the delay before the next request.
    pub(crate) fn pause(&self, common: &mut SharedClientState) -> Duration {
        let SharedClientState { prng, params, .. } = common;
        match &self.held {
            Some(held) if held.key_attached && self.retry.is_none() => {
                // Some renewals are late, so that the lease has expired or is about to.
                let late = prng.chance(1, 6);
                let (low, high) = if late {
                    (held.ttl * 9 / 10, held.ttl * 11 / 10)
                } else {
                    (held.ttl / 5, held.ttl / 2)
                };
                prng.span(low, high)
            }
            _ => prng.span(Duration::ZERO, params.think_time),
        }
    }

    /// Updates the client's state with the outcome of its last request.
    pub(crate) fn on_outcome(&mut self, op: &Op, common: &mut SharedClientState) {
        let numbered = matches!(&op.what, Operation::Write(_, Some(_)));
        if numbered && op.outcome == Outcome::Failed(RequestError::Bad(BadRequest::TooLarge)) {
            // No attempt was accepted, so a smaller write can reuse the sequence number.
            let free = self.retry.take().and(self.number.as_mut());
            free.into_iter().for_each(|(_, last)| *last -= 1);
        }
        if let Outcome::Failed(RequestError::Bad(
            why @ (BadRequest::SequenceOld | BadRequest::SequenceGap),
        )) = op.outcome
        {
            self.retry = None;
            if why == BadRequest::SequenceGap {
                // The sequence cannot be continued, so switch to a new client ID.
                self.number = self.number.map(|(client, _)| (client + 1_000, 0));
            }
        }
        let Outcome::Ok(response) = &op.outcome else { return };
        common.learn(response);
        if numbered {
            self.retry = None;
        }
        match response {
            etcd_result!(Ok(OpResult::LeaseGrant { id, ttl_s })) => {
                let renewals = common.prng.below(5);
                let ttl = Duration::from_secs(*ttl_s);
                self.held = self.holder.then_some(HeldLease {
                    id: *id,
                    ttl,
                    key_attached: false,
                    renewals,
                });
            }
            etcd_result!(Ok(OpResult::Lease { status, .. })) if status.ttl_s == 0 => {
                self.held = None
            }
            _ => {}
        }
    }
}
