//! Runs a typical workload for a configurable time, and checks that a node's resource usage does
//! not grow. It tracks memory, threads, open files, metric series, disk space and put latency.
//!
//! Two of the three nodes are killed and restarted in turn. The first node is never killed, so that
//! any leak in its process accumulates.
//!
//! `cargo xtask test` runs this for a minute, and `cargo xtask soak --minutes 60` for an hour.

mod growth;
mod mix;
mod other_apis;
mod probe;

use crate::harness::{Cluster, send};
use growth::{Series, median};
use mix::Mix;
use rustix::process::Signal;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

/// The sampling interval.
const EVERY: Duration = Duration::from_secs(1);
/// The number of samples between two kills, and between a kill and the restart.
const KILL_EVERY: usize = 10;
const AWAY: usize = 2;
/// Flags that make log segments and checkpoints small enough to be replaced many times a minute.
const SMALL: [&str; 4] = ["--with", "segment-bytes=2097152", "--with", "checkpoint-bytes=1048576"];
/// The minimum duration for checking latency. In shorter runs, latency mostly reflects the load on
/// the machine.
const MINUTES_FOR_LATENCY: f64 = 10.0;

#[test]
#[ignore = "long"]
fn steady_mixed_workload_causes_no_resource_growth() {
    let minutes =
        std::env::var("TRIMARAN_SOAK_MINUTES").map_or(1.0, |it| it.parse().expect("minutes"));
    let runtime = Runtime::new().expect("a runtime");
    let cluster = Cluster::up_with("soak", 3, &SMALL);
    let (mix, tasks) = Mix::start(&runtime, &cluster);
    let mut measured = Measured::new(&cluster);
    let begun = Instant::now();
    for number in 1usize.. {
        let at = EVERY * u32::try_from(number).expect("a few million seconds");
        std::thread::sleep(at.saturating_sub(begun.elapsed()));
        measured.add(&mix);
        disturb(&cluster, number);
        if number.is_multiple_of(60) {
            println!("after {} minutes: {:?}\n{}", number / 60, mix.done(), measured.table());
        }
        if begun.elapsed().as_secs_f64() >= minutes * 60.0 {
            break;
        }
    }
    mix.stop();
    tasks.into_iter().for_each(|task| runtime.block_on(task).expect("no client panics"));
    println!("{:?}\n{}", mix.done(), measured.table());
    let idle: Vec<_> = mix.done().into_iter().filter(|(_, count)| *count == 0).collect();
    assert!(idle.is_empty(), "never done: {idle:?}");
    let growing = measured.growing(minutes >= MINUTES_FOR_LATENCY);
    assert!(growing.is_empty(), "these grow: {growing:?}\n{}", measured.table());
}

/// Kills or restarts a node if one is due.
fn disturb(cluster: &Cluster, number: usize) {
    let victim = if (number / KILL_EVERY).is_multiple_of(2) { "n2" } else { "n3" };
    if number % KILL_EVERY == KILL_EVERY - 1 - AWAY {
        send(cluster.node(victim).pid.expect("node is running"), Signal::KILL);
    } else if number % KILL_EVERY == KILL_EVERY - 1 {
        cluster.dev(&["start", victim]).ok();
    }
}

/// The resource usage of the node that is never killed, and the disk usage of all nodes.
struct Measured<'a> {
    cluster: &'a Cluster,
    pid: i32,
    endpoint: String,
    memory: Series,
    threads: Series,
    files: Series,
    removed: Series,
    metrics: Series,
    disk: Series,
    latency: Series,
}

impl<'a> Measured<'a> {
    fn new(cluster: &'a Cluster) -> Self {
        let node = cluster.node("n1");
        Self {
            cluster,
            pid: node.pid.expect("node is running"),
            endpoint: node.endpoint,
            memory: Series::new("memory", "MiB", 10.0, 16.0),
            // Snapshots are encoded by a thread pool whose threads exit after ten idle seconds.
            threads: Series::new("threads", "", 0.0, 6.0),
            files: Series::new("open files", "", 0.0, 8.0),
            removed: Series::new("removed and open files", "", 0.0, 0.0),
            metrics: Series::new("series of metrics", "", 5.0, 0.0),
            disk: Series::new("disk of all nodes", "MiB", 10.0, 8.0),
            latency: Series::new("median time of a put", "ms", 50.0, 2.0),
        }
    }

    fn add(&mut self, mix: &Mix) {
        let data = |name: &str| probe::disk(&self.cluster.dir.join(name));
        self.disk.values.push(["n1", "n2", "n3"].map(data).iter().sum());
        self.memory.values.push(probe::memory(self.pid));
        self.threads.values.push(probe::status(self.pid, "Threads"));
        self.files.values.push(probe::open_files(self.pid));
        self.removed.values.push(probe::removed_files(self.pid));
        self.metrics.values.push(probe::series(&self.endpoint));
        let latencies = mix.take_latencies();
        // There are no latency samples while there is no leader.
        if !latencies.is_empty() {
            self.latency.values.push(median(&latencies));
        }
    }

    fn all(&self) -> [&Series; 7] {
        let Self { memory, threads, files, removed, metrics, disk, latency, .. } = self;
        [memory, threads, files, removed, metrics, disk, latency]
    }

    fn growing(&self, with_latency: bool) -> Vec<&'static str> {
        let judged =
            self.all().into_iter().filter(|it| with_latency || it.name != self.latency.name);
        judged.filter(|series| series.grows()).map(|series| series.name).collect()
    }

    /// Formats the median of each third of the samples as a table.
    fn table(&self) -> String {
        let head = "                              first     middle       last    allowed";
        self.all().iter().fold(head.to_owned(), |table, series| format!("{table}\n{series}"))
    }
}
