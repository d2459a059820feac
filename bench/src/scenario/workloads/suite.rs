//! Describes the rows that compare Trimaran with one peer, and the clusters that they run on.

use super::flags::Flags;
use super::side::Side;
use crate::harness::cluster::System;
use crate::harness::sample::Sample;
use crate::harness::setup::Setup;
use xtask::Result;

/// A row's name on the command line, and one run of it. The run fails if a response is wrong.
pub(super) type Row = (&'static str, fn(&Flags, &mut Side) -> Result<Sample>);

/// All rows for one peer.
pub(super) struct Suite {
    /// The peer's name on the command line.
    pub(super) name: &'static str,
    /// The peer's name and version.
    pub(super) peer: fn(&Setup) -> Result<String>,
    pub(super) stages: &'static [Stage],
}

/// Rows that need the same kind of cluster.
pub(super) struct Stage {
    /// Starts and prepares this build of Trimaran, or the peer if there is none.
    pub(super) start: fn(&Setup, &Flags, Option<System<'_>>) -> Result<Side>,
    pub(super) clusters: Clusters,
    pub(super) rows: &'static [Row],
}

/// How long the clusters of a stage live.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Clusters {
    /// Every run has a new cluster, and the other system is not running.
    PerRun,
    /// The same, and each system runs only once.
    Once,
    /// One cluster of each system serves all rows, because it takes long to prepare.
    Shared,
}

impl Suite {
    pub(super) fn rows(&self) -> impl Iterator<Item = &'static Row> + use<> {
        self.stages.iter().flat_map(|stage| stage.rows)
    }
}
