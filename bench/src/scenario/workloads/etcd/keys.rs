//! Workloads that read and write individual keys.

use super::measure::{check, measure_writes, with_clients};
use crate::harness::cluster::{anonymous_memory, mean_mib, peak_of};
use crate::harness::compaction::with_compactions;
use crate::harness::sample::{Sample, Unit, count, size};
use crate::load::plan::{Plan, Verb};
use crate::load::request::workload::{distinct, put, put_all, range, scattered, value};
use crate::load::run;
use crate::load::stats::timing::Timing;
use crate::load::worker::clients::{Clients, Turn};
use crate::scenario::workloads::flags::Flags;
use crate::scenario::workloads::side::Side;
use base::prng::Prng;
use std::cell::{Cell, RefCell};
use std::thread;
use std::time::{Duration, Instant};
use xtask::Result;

/// The number of puts per transaction, which is the default limit in etcd.
const PUTS_PER_TXN: u64 = 128;
const LOOP_CPU: &str = "trimaran_event_loop_cpu_seconds_total";
const ONE_CLIENT: &str = "--clients 1 --conns 1 --keys 1000";

pub(super) fn puts(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let plan = filled(flags, side, Verb::Put)?;
    let name = format!("put of {}", size(plan.val_size));
    let Some(seconds) = flags.compact_every else {
        let memory_mib = side.memory_mib();
        return Ok(measure_load(name, side, &plan)?.with_memory(memory_mib));
    };
    // Compaction keeps the history bounded, so it is fair to report the peak memory of the run.
    let interval = Duration::from_secs(seconds);
    let name = format!("{name}, with a compaction every {seconds} s");
    let device_bytes = || -> Result<f64> {
        side.cluster.settle()?;
        // Some file systems have no block device.
        Ok(side.cluster.device_bytes().unwrap_or(f64::NAN))
    };
    let bytes = device_bytes()?;
    let revision = side.cluster.revision()?;
    let (sample, compacted) =
        with_compactions(&side.cluster, interval, || measure_load(name, side, &plan));
    let sample = sample?;
    compacted?;
    let puts = (side.cluster.revision()? - revision) as f64;
    let bytes_per_put = (device_bytes()? - bytes) / puts;
    Ok(sample.with("written to the shared device per put", Unit::Bytes, bytes_per_put))
}

/// Measures puts, and then compacts them so that the history does not grow from run to run.
pub(super) fn puts_for_curve(flags: &Flags, side: &Side, row: &str) -> Result<Timing> {
    let timing = Timing::of(&run::measure(&flags.plan(side, 0, row)?)?)?;
    let cluster = &side.cluster;
    cluster.client(&format!("ctl compaction --physical {}", cluster.revision()?))?;
    cluster.settle()?;
    Ok(timing)
}

pub(super) fn gets_for_curve(flags: &Flags, side: &Side, row: &str) -> Result<Timing> {
    Timing::of(&run::measure(&Plan { verb: Verb::Get, ..flags.plan(side, 0, row)? })?)
}

pub(super) fn gets(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let plan = filled(flags, side, Verb::Get)?;
    measure_load(format!("linearizable get of {}", size(plan.val_size)), side, &plan)
}

/// Runs the plan, and also measures the CPU time of the leader's event loop. The event loop limits
/// throughput no matter how many cores are available.
fn measure_load(name: String, side: &Side, plan: &Plan) -> Result<Sample> {
    let leader = side.leader()?;
    thread::scope(|scope| {
        let load = scope.spawn(|| run::measure(plan));
        thread::sleep(Duration::from_secs(plan.warmup));
        let before = leader.metric(LOOP_CPU)?;
        let start = Instant::now();
        thread::sleep(Duration::from_secs(plan.seconds));
        let cores = (leader.metric(LOOP_CPU)? - before) / start.elapsed().as_secs_f64();
        let timing = Timing::of(&load.join().map_err(|_| "the load thread panicked")??)?;
        // etcd and Trimaran 0.1 do not export this metric.
        let limit = if cores > 0.0 { timing.per_second / cores } else { f64::NAN };
        Ok(Sample::throughput(name, timing)
            .with_p50(timing)
            .with_p99(timing)
            .with("CPU time of the leader's event loop", Unit::Micros, 1e6 / limit)
            .with("estimate: the rate at which that loop fills a core", Unit::PerSecond, limit))
    })
}

/// Writes all keys and returns a plan for the `bench load` generator, which has the lowest CPU
/// overhead.
pub(super) fn filled(flags: &Flags, side: &Side, verb: Verb) -> Result<Plan> {
    with_clients(flags, side, "", async |clients| {
        clients.fill().await?;
        Ok(Plan { verb, rate: flags.rate, ..clients.plan.clone() })
    })
}

/// Returns the load flags for a store of large values, which has 3 GB by default.
fn large_store(flags: &Flags) -> Result<String> {
    Ok(format!("--clients 64 --val-size 15000 --keys {}", 2 * flags.keys(1)?))
}

pub(super) fn fill_large_store(flags: &Flags, side: &Side) -> Result {
    with_clients(flags, side, &large_store(flags)?, async |clients| clients.fill().await)?;
    side.cluster.settle()
}

/// Measures random updates. The memory excludes mapped files, because etcd maps its whole database.
pub(super) fn updates_of_large_store(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let cluster = &side.cluster;
    let interval = Duration::from_secs(flags.compact_every.unwrap_or(10));
    let row = large_store(flags)?;
    let update = || {
        with_clients(flags, side, &row, async |clients| {
            let value = value(clients.plan.val_size, false);
            let prng = RefCell::new(Prng::new(cluster.revision()?));
            let update = async |Turn { channel, number, .. }: Turn<'_>| {
                let key = prng.borrow_mut().below(clients.plan.keys);
                Ok(channel.put(&put(key, &distinct(&value, number))).await.map(drop)?)
            };
            let name = format!("update among {} values of 15 kB", count(clients.plan.keys));
            Ok((name, clients.measure(update).await?))
        })
    };
    let ((updated, compacted), peaks) =
        peak_of(anonymous_memory, &cluster.pids(), || with_compactions(cluster, interval, update));
    let (name, timing) = updated?;
    compacted?;
    cluster.settle()?;
    Ok(Sample::throughput(name, timing).with_p99(timing).with_memory(mean_mib(&peaks)))
}

pub(super) fn large_puts(flags: &Flags, side: &mut Side) -> Result<Sample> {
    with_clients(flags, side, &flags.large(), async |clients| {
        let (timing, memory_mib) = measure_puts(side, clients).await?;
        let sample = Sample::throughput(format!("put of {}", size(clients.plan.val_size)), timing);
        Ok(sample.with_p50(timing).with_p99(timing).with_memory(memory_mib))
    })
}

pub(super) fn large_gets(flags: &Flags, side: &mut Side) -> Result<Sample> {
    with_clients(flags, side, &flags.large(), async |clients| {
        let name = format!("linearizable get of {}", size(clients.plan.val_size));
        Ok(Sample::throughput(name, measure_gets(clients).await?))
    })
}

pub(super) fn puts_of_one_client(flags: &Flags, side: &mut Side) -> Result<Sample> {
    with_clients(flags, side, ONE_CLIENT, async |clients| {
        let (timing, memory_mib) = measure_puts(side, clients).await?;
        Ok(Sample::latency("put, one client alone", timing)
            .with_p99(timing)
            .with_memory(memory_mib))
    })
}

pub(super) fn gets_of_one_client(flags: &Flags, side: &mut Side) -> Result<Sample> {
    with_clients(flags, side, ONE_CLIENT, async |clients| {
        let timing = measure_gets(clients).await?;
        Ok(Sample::latency("linearizable get, one client alone", timing).with_p99(timing))
    })
}

async fn measure_puts(side: &Side, clients: &Clients) -> Result<(Timing, f64)> {
    let value = value(clients.plan.val_size, false);
    let newest = Cell::new(0);
    measure_writes(side, clients, 200, async |Turn { channel, number, .. }| {
        let value = distinct(&value, number);
        let before = newest.get();
        let revision = channel.put(&put(scattered(number, clients.plan.keys), &value)).await?;
        newest.set(revision.max(newest.get()));
        check(revision > before, "a put did not advance the revision")
    })
    .await
}

async fn measure_gets(clients: &Clients) -> Result<Timing> {
    clients.fill().await?;
    let values = clients.filled_values();
    let get = async |Turn { channel, number, .. }: Turn<'_>| {
        let key = scattered(number, clients.plan.keys);
        let value = values.get(key as usize).ok_or("key was not preloaded")?;
        let request = range(key, false);
        let found = channel.call(&request).await?.kvs;
        let is_right = matches!(&found[..], [it] if it.key == request.key && it.value == value);
        check(is_right, "a get returned the wrong key or value")
    };
    clients.measure(get).await
}

pub(super) fn transactions(flags: &Flags, side: &mut Side) -> Result<Sample> {
    with_clients(flags, side, "--clients 16 --conns 16", async |clients| {
        let value = value(clients.plan.val_size, false);
        let keys = clients.plan.keys;
        let write = async |Turn { channel, number, .. }: Turn<'_>| {
            // A transaction must not write the same key twice. Consecutive numbers always map to
            // distinct keys.
            let numbers = number * PUTS_PER_TXN..(number + 1) * PUTS_PER_TXN;
            let keys = numbers.map(|number| scattered(number, keys.max(PUTS_PER_TXN)));
            let response = channel.call(&put_all(keys, &value)).await?;
            let is_whole = response.succeeded && response.responses.len() as u64 == PUTS_PER_TXN;
            check(is_whole, "a transaction did not apply all of its puts")
        };
        let (timing, memory_mib) = measure_writes(side, clients, 100, write).await?;
        let name = format!("transaction of {PUTS_PER_TXN} puts");
        Ok(Sample::throughput(name, timing).with_memory(memory_mib))
    })
}
