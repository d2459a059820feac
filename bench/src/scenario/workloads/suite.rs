//! Defines suites of workloads that compare Trimaran with one other system, and the clusters they
//! run on.

use super::flags::Flags;
use super::side::Side;
use crate::harness::cluster::System;
use crate::harness::sample::Sample;
use crate::harness::setup::Setup;
use crate::load::stats::timing::Timing;
use xtask::Result;

/// A workload, as its command-line name and a function that performs one run. The run fails if any
/// response is incorrect.
pub(super) type Row = (&'static str, fn(&Flags, &mut Side) -> Result<Sample>);

/// Starts and prepares a cluster of the given Trimaran build, or of the other system if the build
/// is `None`.
pub(super) type Start = fn(&Setup, &Flags, Option<System<'_>>) -> Result<Side>;

/// All workloads that compare Trimaran with one other system.
pub(super) struct Suite {
    /// The name of the other system on the command line.
    pub(super) name: &'static str,
    /// Returns the display name and version of the other system.
    pub(super) peer: fn(&Setup) -> Result<String>,
    pub(super) stages: &'static [Stage],
}

/// A group of workloads that need the same cluster setup.
pub(super) struct Stage {
    pub(super) start: Start,
    pub(super) clusters: Clusters,
    pub(super) rows: &'static [Row],
}

/// The lifetime of a stage's clusters.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Clusters {
    /// Every run uses a new cluster, and only one system is running at a time.
    PerRun,
    /// Like `PerRun`, but each system is only measured once.
    Once,
    /// All workloads share one cluster per system, because preparing a cluster is slow.
    Shared,
}

impl Suite {
    /// Returns the display name of the system that Trimaran is compared with.
    pub(super) fn peer_name(&self, setup: &Setup, flags: &Flags) -> Result<String> {
        match flags.baseline {
            Some(_) => Ok(format!("baseline ({} API)", self.name)),
            None => (self.peer)(setup),
        }
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = &'static Row> + use<> {
        self.stages.iter().flat_map(|stage| stage.rows)
    }
}

/// A workload that is measured with each number of clients.
pub(super) struct Workload {
    pub(super) name: &'static str,
    /// Performs one run with the given `bench load` flags.
    pub(super) measure: fn(&Flags, &Side, &str) -> Result<Timing>,
}

/// The curves that compare Trimaran with one other system.
pub(super) struct Curves {
    pub(super) suite: &'static Suite,
    pub(super) start: Start,
    pub(super) workloads: [Workload; 2],
}
