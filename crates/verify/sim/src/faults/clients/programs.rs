//! The programs that use the cluster. Each has its own client, so that an idle program cannot
//! benefit from the members that a busy one discovers.

use super::driver::{CoreDriver, LIBRARY};
use super::history::{ClientHistory, WriteOutcome};
use super::runtime::unless;
use super::transport::Transport;
use crate::record::history::etcd_result;
use base::Revision;
use bytes::Bytes;
use client_core::{Profile, RETRY_PAUSE, Renewal};
use core::cell::{Cell, RefCell};
use core::ops::ControlFlow;
use core::time::Duration;
use etcd::{Command, KeyRange, LeaseGrant, OpResult, Put, Query, RangeQuery};
use node::event::{Response, ServiceResponse};
use proto::cause::{CallEffect, Cause};
use proto::etcdserverpb::WatchResponse;
use std::rc::Rc;

/// The maximum delay between two writes by a program.
const WRITE_PAUSE_MAX: Duration = Duration::from_millis(1_500);

/// The maximum time for which a program holds the lock.
const HOLD_TIME_MAX: Duration = Duration::from_secs(15);

/// The lease TTLs in seconds: the default for a lock, and a TTL that is too short to outlast a
/// timed-out call.
const LEASE_TTLS_S: [u64; 2] = [10, 7];

/// How long a program's calls may keep failing before that is a violation.
const OUTAGE_MAX: Duration = Duration::from_secs(15);

/// The state shared between the programs and the checks.
#[derive(Default)]
pub(super) struct Programs {
    pub(super) history: RefCell<ClientHistory>,
    pub(super) is_stopping: Cell<bool>,
    /// The number of writers and lock contenders that are still running.
    pub(super) busy: Cell<usize>,
    is_locked: Cell<bool>,
}

/// A lease that was just granted.
struct GrantedLease {
    id: i64,
    renewal: Renewal,
}

/// Returns the range of keys under `folder/`.
pub(super) fn keys_below(folder: &str) -> KeyRange {
    KeyRange::Span { start: format!("{folder}/").into(), end: format!("{folder}0").into() }
}

impl Programs {
    /// Starts three instances of each program: a library client with one endpoint, a library client
    /// with all endpoints, and a proxy client with either.
    pub(super) fn start(transport: &Transport<'_>) -> Rc<Self> {
        let programs = Rc::new(Self::default());
        let runtime = &transport.runtime;
        let members = transport.params.members;
        let of_proxy = if runtime.prng().chance(1, 2) { 1 } else { members };
        for (profile, count) in [(LIBRARY, 1), (LIBRARY, members), (Profile::Proxy, of_proxy)] {
            let client = |program: &str| {
                let kind = if profile == LIBRARY { "library" } else { "proxy" };
                let first = runtime.prng().below(members as u64) as usize;
                let endpoints = (first..first + count).map(|it| it % members).collect();
                let name = format!("{program} ({kind}, {count} of {members} endpoints)");
                CoreDriver::new(name, transport, profile, endpoints)
            };
            runtime.spawn(Rc::clone(&programs).write_keys(client("writer")));
            runtime.spawn(Rc::clone(&programs).watch_keys(client("watcher")));
            runtime.spawn(Rc::clone(&programs).contend(client("contender")));
            runtime.spawn(hold_lease(client("holder")));
        }
        programs
    }

    /// Writes each key exactly once, so that a key's version shows how many times that write took
    /// effect.
    async fn write_keys(self: Rc<Self>, client: Rc<CoreDriver<'_>>) {
        self.busy.update(|it| it + 1);
        while !self.is_stopping.get() {
            persist(&client, async || {
                let key = Bytes::from(format!("data/{}", client.runtime.world().number()));
                let result = client.write(put(key.clone(), 0)).await;
                let outcome = match &result {
                    Ok(response) => WriteOutcome::Acknowledged(revision_of(response)),
                    Err(cause) if cause.effect() == CallEffect::None => WriteOutcome::Rejected,
                    Err(_) => WriteOutcome::Unknown,
                };
                self.history.borrow_mut().writes.insert(key, outcome);
                result
            })
            .await;
            client.runtime.sleep_up_to(WRITE_PAUSE_MAX).await;
        }
        self.busy.update(|it| it - 1);
    }

    async fn watch_keys(self: Rc<Self>, client: Rc<CoreDriver<'_>>) {
        self.history.borrow_mut().watches.entry(client.name.clone()).or_default();
        let record = |response: &WatchResponse| {
            let mut history = self.history.borrow_mut();
            let watch = history.watches.entry(client.name.clone()).or_default();
            if let Some(header) = response.header.filter(|_| response.created) {
                watch.created_at = Revision(header.revision.cast_unsigned());
            }
            for kv in response.events.iter().flat_map(|it| &it.kv) {
                watch.revisions.push(Revision(kv.mod_revision.cast_unsigned()));
                client.runtime.world().counts.batches += 1;
            }
            ControlFlow::Continue(())
        };
        client.watch(&keys_below("data"), 0, record).await;
    }

    /// Repeatedly acquires the lock, with a new lease each time.
    async fn contend(self: Rc<Self>, client: Rc<CoreDriver<'_>>) {
        self.busy.update(|it| it + 1);
        while !self.is_stopping.get() {
            let GrantedLease { id, renewal } = grant(&client).await;
            let renewals = Box::pin(client.keep_alive(id, renewal));
            unless(renewals, Box::pin(self.hold_lock(&client, id))).await;
            // If this fails, the next contender waits for the lease to expire.
            drop(client.write(Command::LeaseRevoke { id }).await);
        }
        self.busy.update(|it| it - 1);
    }

    /// Holds the lock using the client library's recipe: the oldest key holds the lock, and every
    /// other contender watches its predecessor.
    async fn hold_lock(&self, client: &Rc<CoreDriver<'_>>, lease: i64) {
        let key = Bytes::from(format!("lock/{lease}"));
        persist(client, async || client.write(put(key.clone(), lease)).await).await;
        await_turn(client, &key).await;
        if self.is_locked.replace(true) {
            client.fail("clients/lock", "acquired a lock that another program holds");
        }
        client.runtime.world().counts.lock_handovers += 1;
        if !self.is_stopping.get() {
            client.runtime.sleep_up_to(HOLD_TIME_MAX).await;
        }
        // Check that the key still exists.
        await_turn(client, &key).await;
        self.is_locked.set(false);
    }
}

/// Waits until `key` is the oldest in the lock's queue.
async fn await_turn(client: &Rc<CoreDriver<'_>>, key: &Bytes) {
    let query = Query::Range(RangeQuery::of(keys_below("lock")));
    loop {
        let response = persist(client, async || client.read(query.clone()).await).await;
        let next = revision_of(&response).0.cast_signed() + 1;
        let etcd_result!(Ok(OpResult::Range(queue))) = response else {
            unreachable!("a range query returns a range");
        };
        let Some(own) = queue.kvs.iter().find(|it| it.key == key) else {
            return client.fail("clients/lock", "its key disappeared from the lock queue");
        };
        let older = queue.kvs.iter().filter(|it| it.create < own.create);
        let Some(predecessor) = older.max_by_key(|it| it.create) else { return };
        let until_changed = |response: &WatchResponse| {
            if response.events.is_empty() {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        };
        client.watch(&KeyRange::One(predecessor.key.clone()), next, until_changed).await;
    }
}

/// Keeps one lease alive for the whole run, without ever accessing a key.
async fn hold_lease(client: Rc<CoreDriver<'_>>) {
    let GrantedLease { id, renewal } = grant(&client).await;
    client.keep_alive(id, renewal).await;
}

async fn grant(client: &Rc<CoreDriver<'_>>) -> GrantedLease {
    let runtime = &client.runtime;
    let ttl_s = runtime.prng().pick(&LEASE_TTLS_S).copied().unwrap_or_default();
    persist(client, async || {
        let id = runtime.world().number().cast_signed();
        let renewal = Renewal::new(runtime.now(), ttl_s.cast_signed());
        client.write(Command::LeaseGrant(LeaseGrant { id, ttl_s })).await?;
        Ok(GrantedLease { id, renewal })
    })
    .await
}

/// Retries a call until it succeeds. Individual calls may fail during an election.
async fn persist<T>(client: &CoreDriver<'_>, call: impl AsyncFn() -> Result<T, Cause>) -> T {
    let end = client.runtime.now() + OUTAGE_MAX;
    loop {
        match call().await {
            Ok(value) => return value,
            Err(cause) if client.runtime.now() >= end => {
                let what = format!(
                    "all calls failed for {OUTAGE_MAX:?}\n    last error: {}",
                    cause.name()
                );
                client.fail("clients/progress", &what);
            }
            Err(_) => {}
        }
        client.runtime.sleep(RETRY_PAUSE).await;
    }
}

const fn put(key: Bytes, lease: i64) -> Command {
    Command::Put(Put { key, value: Some(Bytes::new()), lease: Some(lease), want_previous: false })
}

fn revision_of(response: &Response) -> Revision {
    match response {
        Response::Service(ServiceResponse::Etcd(response)) => response.revision,
        other => unreachable!("expected an etcd response: {other:?}"),
    }
}
