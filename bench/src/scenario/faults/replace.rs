//! Measures how long it takes to rebuild the replicas of a failed node that held 1 GiB, and how
//! this affects latency.

use crate::harness::cluster::client;
use crate::harness::dev::{Dev, DevNode};
use crate::harness::setup::{LoadFlags, Setup};
use crate::load::gap::send_signal;
use crate::load::plan::Plan;
use crate::load::run::measure;
use rustix::process::Signal;
use serde_json::Value;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};
use xtask::Result;

/// How long the cluster waits before replacing a failed node.
const GRACE: Duration = Duration::from_secs(10);
/// The load during the measurement, as a fraction of the maximum throughput.
const LOAD_SHARE: f64 = 0.3;
const TIMEOUT: Duration = Duration::from_secs(600);

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    load: LoadFlags,
}

pub(crate) fn run(setup: &Setup, args: &Args) -> Result {
    let flags = format!("--with replace-after={GRACE:?} --with quota-backend-bytes=8589934592");
    let dev = Dev::start(setup, "replace", &format!("--direct -n 4 {flags}"))?;
    let mut nodes = dev.nodes()?;
    let DevNode { name: victim, pid, .. } = nodes.pop().ok_or("`dev list` returned no nodes")?;
    let endpoints = nodes.iter().map(|node| node.endpoint.as_str()).collect::<Vec<_>>().join(",");
    client(&dev.trimaran, &endpoints, "keyspace create data --shards 12 --replicas 3")?;
    let load = args.load.over("put --keyspace data --keys 1400000 --val-size 1024 --seconds 40");
    let puts =
        |more: &str| measure(&Plan::from_args(&format!("{load} --endpoints {endpoints} {more}"))?);
    let maximum = puts("--preload --seconds 5")?.per_second;
    let rate = format!("--rate {:.0}", (maximum * LOAD_SHARE).max(1.0));
    let before = puts(&rate)?;
    print!("maximum: {maximum:.0} puts/s\nbefore {victim} is killed:\n{before}");
    send_signal(pid, Signal::KILL)?;
    let killed = Instant::now();
    thread::sleep(GRACE - Duration::from_secs(1));
    let (restored, during) = thread::scope(|scope| {
        let during = scope.spawn(|| puts(&rate));
        (wait_until_restored(&dev.trimaran, &endpoints, &victim), during.join())
    });
    let during = during.map_err(|_| "the load generator panicked")??;
    print!("during the replacement:\n{during}");
    let seconds = restored?.duration_since(killed + GRACE).as_secs_f64();
    println!("recovery time after the grace period: {seconds:.2} s");
    let ratio = during.latency_us.p99 / before.latency_us.p99;
    println!("p99 latency ratio (during / before): {ratio:.2}");
    Ok(())
}

/// Waits until no shard is assigned to the victim or still moving, and returns the time at which
/// that happened.
fn wait_until_restored(trimaran: &Path, endpoints: &str, victim: &str) -> Result<Instant> {
    let start = Instant::now();
    while start.elapsed() < TIMEOUT {
        thread::sleep(Duration::from_millis(250));
        if is_restored(&client(trimaran, endpoints, "shard list -w json")?, victim)? {
            return Ok(Instant::now());
        }
    }
    Err(format!("replicas were not rebuilt within {TIMEOUT:?}").into())
}

fn is_restored(json: &str, victim: &str) -> Result<bool> {
    let shards: Vec<Value> = serde_json::from_str(json)?;
    let settled = |nodes: &str| !nodes.split(' ').any(|word| word == victim || word == "(moving)");
    let restored =
        |shard: &Value| shard.get("members").and_then(Value::as_str).is_some_and(settled);
    Ok(!shards.is_empty() && shards.iter().all(restored))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_are_restored_when_none_is_on_the_victim_or_moving() {
        let restored = |nodes| is_restored(&format!(r#"[{{"members":"{nodes}"}}]"#), "n4").unwrap();
        assert_eq!(
            ["n1 n2 n3", "n1 n2 n4", "n1 n2 n3 (moving)"].map(restored),
            [true, false, false]
        );
        assert!(!is_restored("[]", "n4").unwrap());
    }
}
