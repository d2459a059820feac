//! The workloads that compare Trimaran with ZooKeeper.
//!
//! Most workloads share one cluster per system. The failover workloads use new clusters, because
//! ZooKeeper elections take longer with a large data tree. The memory workload also uses new
//! clusters.

use super::flags::{Flags, ZookeeperFlags};
use super::side::Side;
use super::suite::{Clusters, Curves, Stage, Suite, Workload};
use crate::harness::cluster::{Cluster, System};
use crate::harness::sample::{Sample, Unit, count, size};
use crate::harness::setup::Setup;
use crate::harness::zookeeper::{self as ensemble, FOR_MEMORY, FOR_SPEED};
use crate::load::plain::call::Call;
use crate::load::plain::closed;
use crate::load::plain::zookeeper::{
    BATCH, PARENT, SESSION_TIMEOUT_MS, children, create_batch, get, set, set_batch, swap, sync,
};
use crate::load::plan::Plan;
use crate::load::stats::timing::Timing;
use rustix::process::Signal;
use std::thread;
use std::time::Duration;
use xtask::Result;

/// The name of the ZooKeeper side of the comparison.
const PEER: &str = "zookeeper";
/// How long to wait for the allocators to return free pages to the kernel.
const RELEASE_DELAY: Duration = Duration::from_secs(2);
/// The number of sessions shared by the clients in the pipelined workloads.
const PIPELINED_SESSIONS: usize = 16;
/// The key number of the first znode with a large value.
const FIRST_LARGE: u64 = 90_000_000;

pub(super) const SUITE: Suite = Suite {
    name: PEER,
    peer: |setup| Ok(format!("ZooKeeper {}", ensemble::version(setup)?)),
    stages: &[
        Stage {
            start: start_for_load,
            clusters: Clusters::Shared,
            rows: &[
                ("zk-set", sets),
                ("zk-get", gets),
                ("zk-set-pipelined", pipelined_sets),
                ("zk-get-pipelined", pipelined_gets),
                ("zk-one-set", sets_of_one_client),
                ("zk-list", lists),
                ("zk-cas", swaps),
                ("zk-multi", multis),
                ("zk-set-large", large_sets),
                ("zk-get-large", large_gets),
            ],
        },
        Stage {
            start: start_for_faults,
            clusters: Clusters::Shared,
            rows: &[
                ("zk-kill", |flags, side| outage(flags, side, Signal::KILL)),
                ("zk-stop", |flags, side| outage(flags, side, Signal::STOP)),
            ],
        },
        Stage {
            start: |setup, flags, build| start(setup, flags, build, FOR_MEMORY),
            clusters: Clusters::Once,
            rows: &[("zk-memory", footprint)],
        },
    ],
};

pub(super) const CURVES: Curves = Curves {
    suite: &SUITE,
    start: start_for_load,
    workloads: [
        Workload {
            name: "setData",
            measure: |flags, side, row| {
                let plan = plan(flags, side, row)?;
                measure(&plan, &set(plan.val_size))
            },
        },
        Workload {
            name: "getData",
            measure: |flags, side, row| {
                let plan = plan(flags, side, row)?;
                measure(&plan, &get(plan.val_size, false))
            },
        },
    ],
};

fn start(
    setup: &Setup,
    flags: &Flags,
    build: Option<System<'_>>,
    java_options: &str,
) -> Result<Side> {
    let side = if let Some(system) = build {
        let timeout = format!("--zookeeper-max-session-timeout {SESSION_TIMEOUT_MS}");
        let cluster = Cluster::launch(setup, system, &timeout, &["--listen-zookeeper-urls=tcp"])?;
        Side { name: system.name(), cluster, find_leader: |it| it.leader_of("zookeeper") }
    } else {
        let ZookeeperFlags { tick, java, .. } = &flags.zookeeper;
        let cluster = ensemble::start(setup, *tick, &format!("{java_options} {java}"))?;
        Side { name: PEER, cluster, find_leader: ensemble::leader }
    };
    side.wait_until_serving(&sync())?;
    Ok(side)
}

fn start_for_faults(setup: &Setup, flags: &Flags, build: Option<System<'_>>) -> Result<Side> {
    let side = start(setup, flags, build, FOR_SPEED)?;
    create(flags, &side, "", 0, 1)?;
    Ok(side)
}

fn start_for_load(setup: &Setup, flags: &Flags, build: Option<System<'_>>) -> Result<Side> {
    let side = start(setup, flags, build, FOR_SPEED)?;
    let Plan { keys, clients, val_size, .. } = plan(flags, &side, "")?;
    create(flags, &side, "", 0, keys.max(clients as u64))?;
    create(flags, &side, PARENT, 0, flags.keys(10)?)?;
    create(flags, &side, "", FIRST_LARGE, plan(flags, &side, &flags.large())?.keys)?;
    // Trimaran also gets a short warm-up, so that neither system starts with untouched memory.
    let seconds = if side.name == PEER { flags.zookeeper.jit } else { flags.zookeeper.jit / 6 };
    if seconds == 0 {
        return Ok(side);
    }
    eprintln!("warming up {} for {seconds} s", side.name);
    let warm_up = |row: &str, call: Call, sixteenths: u64| {
        let row = format!("{row} --warmup 0 --seconds {}", (seconds * sixteenths / 16).max(1));
        measure(&plan(flags, &side, &row)?, &call)
    };
    // Run the less common request types first, because each new type makes the JVM discard compiled
    // code.
    warm_up(&flags.list()?, children(flags.keys(10)?), 1)?;
    warm_up(&multi_flags(flags)?, set_batch(val_size), 3)?;
    warm_up("", get(val_size, false), 3)?;
    warm_up("", set(val_size), 9)?;
    Ok(side)
}

/// Builds a plan with one connection per client, unless `--conns` is given.
fn plan(flags: &Flags, side: &Side, row: &str) -> Result<Plan> {
    let mut plan = flags.plan(side, 0, row)?;
    plan.conns.get_or_insert(plan.clients);
    Ok(plan)
}

fn measure(plan: &Plan, call: &Call) -> Result<Timing> {
    Timing::of(&closed::measure(plan, call)?)
}

/// Creates at least the given number of znodes under `parent`, starting at key number `first`.
fn create(flags: &Flags, side: &Side, parent: &str, first: u64, znodes: u64) -> Result {
    let plan =
        plan(flags, side, &format!("--clients 8 --conns 8 --keys {}", znodes.div_ceil(BATCH)))?;
    closed::for_each_key(&plan, &create_batch(parent, plan.val_size).shifted(first / BATCH))
}

fn sets(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let plan = plan(flags, side, "")?;
    let timing = measure(&plan, &set(plan.val_size))?;
    Ok(Sample::throughput(format!("setData of {}", size(plan.val_size)), timing))
}

fn gets(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let plan = plan(flags, side, "")?;
    let timing = measure(&plan, &get(plan.val_size, false))?;
    Ok(Sample::throughput(format!("getData of {}", size(plan.val_size)), timing))
}

fn pipelined_sets(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let plan = plan(flags, side, &format!("--conns {PIPELINED_SESSIONS}"))?;
    let timing = measure(&plan, &set(plan.val_size))?;
    Ok(Sample::throughput(format!("setData, pipelined in {PIPELINED_SESSIONS} sessions"), timing))
}

fn pipelined_gets(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let plan = plan(flags, side, &format!("--conns {PIPELINED_SESSIONS}"))?;
    let timing = measure(&plan, &get(plan.val_size, false))?;
    Ok(Sample::throughput(format!("getData, pipelined in {PIPELINED_SESSIONS} sessions"), timing))
}

fn sets_of_one_client(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let plan = plan(flags, side, "--clients 1 --conns 1")?;
    Ok(Sample::latency("setData, one client alone", measure(&plan, &set(plan.val_size))?))
}

fn lists(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let plan = plan(flags, side, &flags.list()?)?;
    let timing = measure(&plan, &children(plan.keys))?;
    Ok(Sample::throughput(format!("getChildren of {} znodes", count(plan.keys)), timing))
}

fn swaps(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let plan = plan(flags, side, "")?;
    let report = closed::measure_swaps(&plan, &get(plan.val_size, false), swap)?;
    Ok(Sample::throughput("getData, then setData of that version", Timing::of(&report)?))
}

fn multi_flags(flags: &Flags) -> Result<String> {
    Ok(format!("--clients 16 --conns 16 --keys {}", flags.keys(1)? / BATCH))
}

fn multis(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let plan = plan(flags, side, &multi_flags(flags)?)?;
    let timing = measure(&plan, &set_batch(plan.val_size))?;
    Ok(Sample::throughput(format!("multi of {BATCH} setData"), timing))
}

fn large_sets(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let plan = plan(flags, side, &flags.large())?;
    let timing = measure(&plan, &set(plan.val_size).shifted(FIRST_LARGE))?;
    Ok(Sample::throughput(format!("setData of {}", size(plan.val_size)), timing))
}

fn large_gets(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let plan = plan(flags, side, &flags.large())?;
    closed::for_each_key(&plan, &set(plan.val_size).shifted(FIRST_LARGE))?;
    let timing = measure(&plan, &get(plan.val_size, false).shifted(FIRST_LARGE))?;
    Ok(Sample::throughput(format!("getData of {}", size(plan.val_size)), timing))
}

fn outage(flags: &Flags, side: &mut Side, signal: Signal) -> Result<Sample> {
    let write = set(plan(flags, side, "")?.val_size);
    side.outage(&sync(), &write, signal)
}

/// Measures the mean memory usage of the three nodes, with the sessions spread across all of them.
fn footprint(flags: &Flags, side: &mut Side) -> Result<Sample> {
    let ZookeeperFlags { znodes, watches, sessions, .. } = flags.zookeeper;
    create(flags, side, "", 0, znodes)?;
    let mut plan =
        plan(flags, side, &format!("--clients {sessions} --conns {sessions} --keys {watches}"))?;
    plan.endpoints = side.addresses(0);
    let [znodes, watches, sessions] = [znodes, watches, sessions].map(count);
    let name = format!("memory with {znodes} znodes, {watches} watches and {sessions} sessions");
    let resident_mib = || {
        thread::sleep(RELEASE_DELAY);
        side.memory_mib()
    };
    closed::hold(&plan, &get(plan.val_size, true), || {
        let loaded = resident_mib();
        let collected = match side.name {
            PEER => ensemble::collect_garbage(&side.cluster).map(|()| resident_mib())?,
            _ => loaded,
        };
        let sample = Sample::new(name, Unit::Mebibytes, loaded);
        Ok(sample.with("after a full collection in ZooKeeper", Unit::Mebibytes, collected))
    })
}
