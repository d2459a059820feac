//! Closed-loop load, where each client sends a new request as soon as it receives a response.
//!
//! Clients that share a connection pipeline their requests. Only the ZooKeeper protocol supports
//! this.

use super::call::{Call, Transport, next_serial};
use super::connection::{Connection, join};
use super::window::{Window, set_up};
use super::{http, zookeeper};
use crate::load::plan::{Plan, share};
use crate::load::request::workload::KEY_STRIDE;
use crate::load::run::block_on;
use crate::load::stats::report::Report;
use futures_util::future::join_all;
use std::cell::Cell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::timeout;
use xtask::Result;

/// The first of the key numbers that no workload writes.
const FIRST_UNWRITTEN: u64 = 70_000_000;
/// The maximum number of blocking queries to start at a time, so that the servers have no backlog
/// when the run begins.
pub(super) const STARTING_MAX: u64 = 60;
/// How long to wait before assuming that a blocking query was accepted.
const REJECTION_WAIT: Duration = Duration::from_millis(500);

/// Sends `call` for pseudo-random keys for the duration of the plan.
pub(crate) fn measure(plan: &Plan, call: &Call) -> Result<Report> {
    block_on(async {
        let mut connections =
            set_up(Connection::open_many(&plan.endpoints, plan.conns(), call)).await?;
        let _queries = set_up(open_idle_watches(plan, call, &mut connections)).await?;
        let window = Rc::new(Window::new(plan));
        let mut tasks = JoinSet::new();
        for (index, mut connection) in connections.into_iter().enumerate() {
            let depth = share(plan.clients, plan.conns(), index);
            let window = Rc::clone(&window);
            let call = call.clone();
            let keys = plan.keys;
            // Start each connection at a different key to reduce contention.
            let mut key = next_serial().wrapping_mul(KEY_STRIDE).rotate_right(16) % keys;
            tasks.spawn_local(async move {
                let next_key = |now| {
                    key = (key + KEY_STRIDE) % keys;
                    (now < window.end).then_some(key)
                };
                let record = |sent, now| window.record(sent, now);
                drive(&mut connection, &call, depth, next_key, record).await?;
                Ok(connection)
            });
        }
        let mut finished = Vec::new();
        let load = async { join(tasks).await.map(|connections| finished = connections) };
        let report = window.measure(plan, load).await?;
        if let Transport::Session(..) = call.transport {
            set_up(close_sessions(finished)).await?;
        }
        Ok(report)
    })
}

/// Ends ZooKeeper sessions, which would otherwise accumulate over the runs of a benchmark.
async fn close_sessions(mut connections: Vec<Connection>) -> Result {
    let close = zookeeper::close_session();
    for connection in &mut connections {
        connection.send(&close, 0).await?;
    }
    for connection in &mut connections {
        // The server may close the connection without a response.
        let _ = connection.receive(&close).await;
    }
    Ok(())
}

/// Opens the plan's idle watches. ZooKeeper sessions hold them on their own connections. Consul needs a
/// connection for each blocking query, so those are returned.
async fn open_idle_watches(
    plan: &Plan,
    call: &Call,
    connections: &mut [Connection],
) -> Result<Vec<Connection>> {
    match call.transport {
        Transport::Session(..) => {
            let mut keys = FIRST_UNWRITTEN..;
            for connection in connections {
                for key in keys.by_ref().take(plan.idle_watches_per_connection()) {
                    connection.call(&zookeeper::add_watch(key), key).await?;
                }
            }
            Ok(Vec::new())
        }
        Transport::Tcp => {
            // This index is never reached, so the queries block whether or not their keys exist.
            let query = http::blocking_get(1 << 60);
            let mut queries = Vec::new();
            let mut keys = FIRST_UNWRITTEN..;
            // Open them in batches, because a server closes excess connections that send nothing.
            while queries.len() < plan.idle_watches {
                let count = (plan.idle_watches - queries.len()).min(STARTING_MAX as usize);
                let batch = Connection::open_many(&plan.endpoints, count, &query).await?;
                for (mut connection, key) in batch.into_iter().zip(keys.by_ref()) {
                    connection.send(&query, key).await?;
                    queries.push(connection);
                }
                // Wait for the server, so that it has no backlog when the run begins.
                if let Some(first) = connections.first_mut() {
                    first.call(call, 0).await?;
                }
            }
            // A server that has reached its limit rejects the last query.
            if let Some(last) = queries.last_mut()
                && timeout(REJECTION_WAIT, last.receive(&query)).await.is_ok()
            {
                return Err("an idle blocking query was answered".into());
            }
            Ok(queries)
        }
        Transport::Udp => Ok(Vec::new()),
    }
}

/// The number of successful and failed requests in a [`flood`].
#[derive(Clone, Copy, Default)]
pub(crate) struct Outcomes {
    pub(crate) served: u64,
    pub(crate) failed: u64,
}

/// Sends `call` repeatedly on each connection until `is_over` is set. Reconnects after a failed
/// request.
pub(crate) fn flood(plan: &Plan, call: &Call, is_over: &AtomicBool) -> Result<Outcomes> {
    let outcomes = Cell::new(Outcomes::default());
    let client = async |address: &String| -> Result {
        let mut connection = Connection::open(address, call).await?;
        while !is_over.load(Ordering::Relaxed) {
            connection.call(call, next_serial() % plan.keys).await?;
            outcomes.update(|it| Outcomes { served: it.served + 1, ..it });
        }
        Ok(())
    };
    let addresses = plan.endpoints.iter().cycle().take(plan.conns());
    let clients = addresses.map(async |address| {
        while client(address).await.is_err() && !is_over.load(Ordering::Relaxed) {
            outcomes.update(|it| Outcomes { failed: it.failed + 1, ..it });
        }
    });
    block_on(async { Ok(join_all(clients).await) })?;
    Ok(outcomes.get())
}

/// Measures compare-and-swap loops. Each connection reads its own key, then writes it if the index
/// has not changed.
///
/// `swap` builds the conditional write from the value size and the expected index.
pub(crate) fn measure_swaps(
    plan: &Plan,
    read: &Call,
    swap: fn(usize, u64) -> Call,
) -> Result<Report> {
    block_on(async {
        let mut connections =
            set_up(Connection::open_many(&plan.endpoints, plan.conns(), read)).await?;
        let _queries = set_up(open_idle_watches(plan, read, &mut connections)).await?;
        let window = Rc::new(Window::new(plan));
        let mut tasks = JoinSet::new();
        for (key, mut connection) in (0..).zip(connections) {
            let window = Rc::clone(&window);
            let read = read.clone();
            let size = plan.val_size;
            tasks.spawn_local(async move {
                let mut start = Instant::now();
                while start < window.end {
                    let index = connection.call(&read, key).await?.index;
                    connection.call(&swap(size, index), key).await?;
                    let end = Instant::now();
                    window.record(std::mem::replace(&mut start, end), end);
                }
                Ok(())
            });
        }
        window.measure(plan, join(tasks)).await
    })
}

/// Sends `call` once for each key in the plan.
pub(crate) fn for_each_key(plan: &Plan, call: &Call) -> Result {
    hold(plan, call, || Ok(()))
}

/// Sends `call` once for each key in the plan, then runs `work` while the connections are still
/// open.
pub(crate) fn hold<T>(plan: &Plan, call: &Call, work: impl FnOnce() -> Result<T>) -> Result<T> {
    block_on(async {
        let _connections = set_up(send_all(plan, call)).await?;
        work()
    })
}

/// Sends `call` once for each key in the plan, and returns the open connections.
pub(super) async fn send_all(plan: &Plan, call: &Call) -> Result<Vec<Connection>> {
    let connections = Connection::open_many(&plan.endpoints, plan.conns(), call).await?;
    let mut tasks = JoinSet::new();
    for (index, mut connection) in connections.into_iter().enumerate() {
        let call = call.clone();
        let depth = share(plan.clients, plan.conns(), index);
        let mut keys = (index as u64..plan.keys).step_by(plan.conns());
        tasks.spawn_local(async move {
            drive(&mut connection, &call, depth, |_| keys.next(), |_, _| ()).await?;
            Ok(connection)
        });
    }
    join(tasks).await
}

/// Keeps `depth` requests in flight until `next_key` returns `None`. Calls `record` with the start
/// and end time of each request.
async fn drive(
    connection: &mut Connection,
    call: &Call,
    depth: usize,
    mut next_key: impl FnMut(Instant) -> Option<u64>,
    record: impl Fn(Instant, Instant),
) -> Result {
    let mut in_flight = VecDeque::with_capacity(depth);
    let mut now = Instant::now();
    loop {
        while in_flight.len() < depth {
            let Some(key) = next_key(now) else { break };
            connection.push(call, key);
            in_flight.push_back(now);
        }
        if in_flight.is_empty() {
            return Ok(());
        }
        connection.flush().await?;
        connection.receive(call).await?;
        now = Instant::now();
        loop {
            record(
                in_flight.pop_front().ok_or("received a response without a matching request")?,
                now,
            );
            if connection.received(call)?.is_none() {
                break;
            }
        }
    }
}
