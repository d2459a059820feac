//! Measures the time from a write until the blocking query on that key returns. There is one query
//! per key.

use super::call::Call;
use super::closed::{STARTING_MAX, send_all};
use super::connection::{Connection, join};
use super::http;
use super::window::{Window, set_up};
use crate::load::plan::Plan;
use crate::load::run::block_on;
use crate::load::stats::report::Report;
use crate::load::worker::timer::Timer;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::sleep;
use xtask::Result;

/// State shared by the writers and the blocking queries.
struct Run {
    window: Window,
    /// For each key with a write that its query has not reported yet, the scheduled time of the
    /// oldest such write.
    unseen: RefCell<BTreeMap<u64, Instant>>,
    is_over: Cell<bool>,
}

/// Writes the keys in round-robin order at the plan's rate, with one writer per connection, and
/// measures the query latency. The keys must already exist.
pub(crate) fn measure(plan: &Plan) -> Result<Report> {
    let rate = plan.rate.ok_or("blocking queries require --rate")?;
    let put = http::put(plan.val_size);
    block_on(async {
        let readers = set_up(start_queries(plan)).await?;
        let writers = set_up(Connection::open_many(&plan.endpoints, plan.conns(), &put)).await?;
        let unseen = Default::default();
        let is_over = Default::default();
        let run = Rc::new(Run { window: Window::new(plan), unseen, is_over });
        let mut queries = JoinSet::new();
        let mut writes = JoinSet::new();
        for (connection, key, index) in readers {
            queries.spawn_local(query(Rc::clone(&run), connection, key, index));
        }
        for (first, connection) in (0..).zip(writers) {
            let start = run.window.start;
            let keys = plan.keys;
            let write = move |n| (start + Duration::from_nanos(n * 1_000_000_000 / rate), n % keys);
            let schedule = (first..).step_by(plan.conns()).map(write);
            writes.spawn_local(write_all(Rc::clone(&run), connection, put.clone(), schedule));
        }
        let load = async {
            join(writes).await?;
            while !run.unseen.borrow().is_empty() {
                sleep(Duration::from_millis(5)).await;
            }
            Ok(())
        };
        let report = tokio::select! {
            report = run.window.measure(plan, load) => report?,
            Some(ended) = queries.join_next() => return ended?.and(Err("a blocking query ended unexpectedly".into())),
        };
        // Consul keeps a query and its socket open after the client disconnects, so end each query
        // with a final write.
        run.is_over.set(true);
        set_up(send_all(plan, &put)).await?;
        set_up(join(queries)).await?;
        Ok(report)
    })
}

/// Opens a connection for each key, reads the key, and sends the first blocking query. Returns each
/// connection with its key and index.
async fn start_queries(plan: &Plan) -> Result<Vec<(Connection, u64, u64)>> {
    let get = http::consistent_get(plan.val_size);
    let mut started = Vec::new();
    for first in (0..plan.keys).step_by(STARTING_MAX as usize) {
        let count = STARTING_MAX.min(plan.keys - first) as usize;
        let mut connections = Connection::open_many(&plan.endpoints, count, &get).await?;
        for (key, connection) in (first..).zip(&mut connections) {
            connection.send(&get, key).await?;
        }
        for (key, mut connection) in (first..).zip(connections) {
            let index = connection.receive(&get).await?.index;
            connection.send(&http::blocking_get(index), key).await?;
            started.push((connection, key, index));
        }
    }
    Ok(started)
}

/// Waits for the outstanding query's response and sends the next query, until the run is over.
async fn query(run: Rc<Run>, mut connection: Connection, key: u64, mut index: u64) -> Result {
    let mut call = http::blocking_get(index);
    loop {
        let next = connection.receive(&call).await?.index;
        if next <= index {
            return Err(format!(
                "a blocking query for index {index} returned index {next}, which is not newer"
            )
            .into());
        }
        if let Some(due) = run.unseen.borrow_mut().remove(&key) {
            run.window.record(due, Instant::now());
        }
        if run.is_over.get() {
            return Ok(());
        }
        index = next;
        call = http::blocking_get(next);
        connection.send(&call, key).await?;
    }
}

/// Writes each key at its scheduled time, or as soon as the previous write completes if that is
/// later.
async fn write_all(
    run: Rc<Run>,
    mut connection: Connection,
    put: Call,
    schedule: impl Iterator<Item = (Instant, u64)>,
) -> Result {
    let mut timer = Timer::new()?;
    for (due, key) in schedule.take_while(|(due, _)| *due < run.window.end) {
        poll_fn(|cx| timer.poll_until(due, cx)).await?;
        run.unseen.borrow_mut().entry(key).or_insert(due);
        connection.call(&put, key).await?;
    }
    Ok(())
}
