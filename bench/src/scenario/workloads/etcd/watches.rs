//! Watch workloads.

use super::measure::{check, measure_writes, with_clients};
use crate::harness::sample::{Sample, count};
use crate::load::request::template::{PREFIX, key};
use crate::load::request::workload::{compare_and_swap, put, scattered, value};
use crate::load::stats::timing::Timing;
use crate::load::watchers::events::{Events, measure_delays};
use crate::load::watchers::stream::prefix;
use crate::load::worker::clients::{Clients, Turn, Until};
use crate::scenario::workloads::flags::Flags;
use crate::scenario::workloads::side::Side;
use client::wire::{PutRequest, WatchCreateRequest};
use std::cell::RefCell;
use std::collections::BTreeMap;
use tokio::sync::Mutex;
use xtask::Result;

const ONE_CLIENT: &str = "--clients 1 --conns 1";
/// The number of distinct keys in the history, and how many of them the `history-keys` workload
/// watches.
const HISTORY_KEYS: u64 = 1000;
const HISTORY_WATCHES: u64 = 200;

/// Measures compare-and-swap as Kubernetes uses it. Each client updates its own key, and a single
/// watch receives all changes.
pub(super) fn swaps(flags: &Flags, side: &mut Side) -> Result<Sample> {
    with_clients(flags, side, "", async |clients| {
        let mut events = Events::open(&clients.plan, &[prefix(PREFIX)]).await?;
        let value = value(clients.plan.val_size, false);
        let known = RefCell::new(BTreeMap::new());
        let written = RefCell::new(Vec::new());
        let swap = async |Turn { channel, client, .. }: Turn<'_>| {
            let seen = known.borrow().get(&client).copied().unwrap_or(0);
            let response = channel.call(&compare_and_swap(client, seen, &value)).await?;
            let revision = response.header.ok_or("response is missing its header")?.revision;
            known.borrow_mut().insert(client, revision);
            written.borrow_mut().push(revision);
            check(
                response.succeeded,
                "a compare-and-swap failed even though there are no competing writers",
            )
        };
        let (timing, memory_mib) = measure_writes(side, clients, 2000, swap).await?;
        let mut written = written.take();
        written.sort_unstable();
        check(
            events.revisions(written.len()).await? == written,
            "the received events do not match the writes",
        )?;
        Ok(Sample::throughput("compare-and-swap under a watch", timing).with_memory(memory_mib))
    })
}

pub(super) fn many_keys(flags: &Flags, side: &mut Side) -> Result<Sample> {
    with_clients(flags, side, &format!("{ONE_CLIENT} {}", flags.paced()), async |clients| {
        let timing = measure_delays(&clients.plan, clients.channel()?).await?;
        let name = format!("{} watched keys: from a put to its event", count(clients.plan.keys));
        Ok(Sample::latency(name, timing).with_p99(timing))
    })
}

pub(super) fn many_prefixes(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let prefixes = flags.keys(10)?;
    let folder = |number| [key(number), b"/".to_vec()].concat();
    let watches: Vec<_> = (0..prefixes).map(|number| prefix(&folder(number))).collect();
    let leaf = |number| [folder(scattered(number, prefixes)), b"leaf".to_vec()].concat();
    let timing = put_and_receive(flags, side, &watches, leaf, 1)?;
    Ok(Sample::latency(
        format!("{} watched prefixes: from a put to its event", count(prefixes)),
        timing,
    ))
}

pub(super) fn one_key(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let watch = watch_of(0, 0);
    let watches = flags.keys(100)?;
    let all = vec![watch; watches as usize];
    let timing = put_and_receive(flags, side, &all, |_| key(0), all.len())?;
    Ok(Sample::latency(
        format!("{} watches of one key: from a put to all events", count(watches)),
        timing,
    ))
}

fn watch_of(number: u64, start_revision: i64) -> WatchCreateRequest {
    WatchCreateRequest { key: key(number).into(), start_revision, ..Default::default() }
}

/// Measures a single client that writes a key and then waits for the `receivers` events caused by
/// that write.
fn put_and_receive(
    flags: &Flags,
    side: &Side,
    watches: &[WatchCreateRequest],
    key_of: impl Fn(u64) -> Vec<u8>,
    receivers: usize,
) -> Result<Timing> {
    with_clients(flags, side, ONE_CLIENT, async |clients| {
        let events = Mutex::new(Events::open(&clients.plan, watches).await?);
        let value = value(clients.plan.val_size, false);
        let operation = async |Turn { channel, number, .. }: Turn<'_>| {
            let request = PutRequest { key: key_of(number).into(), ..put(0, &value) };
            let revision = channel.put(&request).await?;
            let received = events.lock().await.revisions(receivers).await?;
            check(
                received.iter().all(|it| *it == revision),
                "received an event with the wrong revision",
            )
        };
        clients.measure(operation).await
    })
}

pub(super) fn history_of_prefix(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let history = write_history(flags, side)?;
    let start_revision = history.first().map_or(0, |it| it.0);
    let watch = WatchCreateRequest { start_revision, ..prefix(PREFIX) };
    let timing = catch_up(flags, side, &[watch], history.iter().map(|it| it.0).collect())?;
    Ok(Sample::latency(
        format!("a watch catches up on {} revisions", count(history.len() as u64)),
        timing,
    ))
}

pub(super) fn history_of_keys(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let history = write_history(flags, side)?;
    let start_revision = history.first().map_or(0, |it| it.0);
    let watches: Vec<_> = (0..HISTORY_WATCHES).map(|it| watch_of(it, start_revision)).collect();
    let watched = history.iter().filter(|it| it.1 < HISTORY_WATCHES).map(|it| it.0);
    let timing = catch_up(flags, side, &watches, watched.collect())?;
    let revisions = count(history.len() as u64);
    Ok(Sample::latency(
        format!("{HISTORY_WATCHES} watches of one key each start {revisions} revisions back"),
        timing,
    ))
}

/// Writes a history of puts, and returns the revision and key number of each one in revision order.
fn write_history(flags: &Flags, side: &Side) -> Result<Vec<(i64, u64)>> {
    with_clients(flags, side, "", async |clients: &Clients| {
        let value = value(clients.plan.val_size, false);
        let history = RefCell::new(Vec::new());
        let write = async |Turn { channel, number, .. }: Turn<'_>| {
            let revision = channel.put(&put(number % HISTORY_KEYS, &value)).await?;
            history.borrow_mut().push((revision, number % HISTORY_KEYS));
            Ok(())
        };
        clients.run(Until::Count(flags.keys(10)?), write).await?;
        let mut history = history.take();
        history.sort_unstable();
        Ok(history)
    })
}

/// Measures a single client that repeatedly connects, creates the watches, and receives the events
/// for the `expected` revisions.
fn catch_up(
    flags: &Flags,
    side: &Side,
    watches: &[WatchCreateRequest],
    expected: Vec<i64>,
) -> Result<Timing> {
    with_clients(flags, side, &format!("{ONE_CLIENT} --warmup 0"), async |clients| {
        let operation = async |_: Turn<'_>| {
            let mut events = Events::request(&clients.plan, watches).await?;
            let mut received = events.revisions(expected.len()).await?;
            // Events are only ordered within a single watch.
            if watches.len() > 1 {
                received.sort_unstable();
            }
            check(received == expected, "the received events do not match the history")
        };
        clients.measure(operation).await
    })
}
