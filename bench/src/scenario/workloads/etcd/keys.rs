//! Workloads that read and write individual keys.

use super::measure::{check, measure_writes, with_clients};
use crate::harness::compaction::with_compactions;
use crate::harness::sample::{Sample, Unit, size};
use crate::load::plan::{Plan, Verb};
use crate::load::request::workload::{distinct, put, put_all, range, scattered, value};
use crate::load::run;
use crate::load::stats::timing::Timing;
use crate::load::worker::clients::{Clients, Turn};
use crate::scenario::workloads::flags::Flags;
use crate::scenario::workloads::side::Side;
use std::cell::Cell;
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
    let (sample, compacted) =
        with_compactions(&side.cluster, interval, || measure_load(name, side, &plan));
    let sample = sample?;
    compacted?;
    Ok(sample)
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
fn filled(flags: &Flags, side: &Side, verb: Verb) -> Result<Plan> {
    with_clients(flags, side, "", async |clients| {
        clients.fill().await?;
        Ok(Plan { verb, rate: flags.rate, ..clients.plan.clone() })
    })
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
