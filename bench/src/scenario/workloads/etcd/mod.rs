//! The workloads that compare Trimaran with etcd. Every run uses a new cluster, except for
//! `large-store`, which takes minutes to fill.

mod keys;
mod leases;
mod measure;
mod ranges;
mod watches;

use super::flags::Flags;
use super::side::{Side, outage_sample};
use super::suite::{Clusters, Curves, Stage, Suite, Workload};
use crate::harness::cluster::{Cluster, LARGEST_QUOTA, System};
use crate::harness::sample::Sample;
use crate::harness::setup::{Setup, version};
use crate::load::plan::Verb;
use crate::scenario::faults::failover::outage_ms;
use rustix::process::Signal;
use std::thread;
use std::time::Duration;
use xtask::Result;

pub(super) const SUITE: Suite = Suite {
    name: "etcd",
    peer: |setup| Ok(format!("etcd {}", version(&setup.etcd()?)?)),
    stages: &[
        Stage {
            start,
            clusters: Clusters::PerRun,
            rows: &[
                ("put", keys::puts),
                ("get", keys::gets),
                ("put-large", keys::large_puts),
                ("get-large", keys::large_gets),
                ("one-put", keys::puts_of_one_client),
                ("one-get", keys::gets_of_one_client),
                ("txn", keys::transactions),
                ("list-pages", ranges::lists_in_pages),
                ("list", ranges::lists_at_once),
                ("count", ranges::counts),
                ("cas", watches::swaps),
                ("watch-keys", watches::many_keys),
                ("watch-prefixes", watches::many_prefixes),
                ("watch-one", watches::one_key),
                ("history", watches::history_of_prefix),
                ("history-keys", watches::history_of_keys),
                ("lease-grant", leases::grants),
                ("keep-alive", leases::keep_alives),
                ("lock", leases::contended_lock),
                ("delete", ranges::single_deletes),
                ("delete-range", ranges::range_deletes),
                ("compaction", ranges::compaction),
                ("kill", |flags, side| outage(flags, side, Signal::KILL)),
                ("stop", |flags, side| outage(flags, side, Signal::STOP)),
            ],
        },
        Stage {
            start: |setup, flags, build| {
                let side = start(setup, flags, build)?;
                keys::fill_large_store(flags, &side)?;
                Ok(side)
            },
            clusters: Clusters::Shared,
            rows: &[("large-store", keys::updates_of_large_store)],
        },
    ],
};

pub(super) const CURVES: Curves = Curves {
    suite: &SUITE,
    start: |setup, flags, build| {
        let side = start(setup, flags, build)?;
        keys::filled(flags, &side, Verb::Put)?;
        Ok(side)
    },
    workloads: [
        Workload { name: "put", measure: keys::puts_for_curve },
        Workload { name: "get", measure: keys::gets_for_curve },
    ],
};

fn start(setup: &Setup, _: &Flags, build: Option<System<'_>>) -> Result<Side> {
    let system = build.unwrap_or(System::Etcd);
    let cluster = Cluster::start_with(setup, system, LARGEST_QUOTA)?;
    Ok(Side { name: system.name(), cluster, find_leader: Cluster::leader })
}

fn outage(flags: &Flags, side: &mut Side, signal: Signal) -> Result<Sample> {
    // The outage measurement includes its own one-second warm-up.
    thread::sleep(Duration::from_secs(flags.warmup.saturating_sub(1)));
    Ok(outage_sample(signal, outage_ms(&mut side.cluster, signal)?))
}
