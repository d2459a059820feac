//! The parameters of the theme `startup`.

use core::fmt;

/// How the nodes are configured.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Dialect {
    /// The founders have `--initial-cluster`, and the others `--join`.
    #[default]
    Listed,
    /// All have both, and `--bootstrap-signal`.
    Signalled,
    /// All have a `zoo.cfg`.
    Numbered,
    /// All have `-bootstrap-expect`, and each other in `-retry-join`.
    Expected,
    /// The first has `-bootstrap-expect` or `-bootstrap`, and the others join it.
    Invited,
    /// All have `-bootstrap-expect 3`, and the first two in `-retry-join`. Each further server makes its own list of founders.
    TwoSeeds,
}

/// The cluster that is to form, and how much happens to it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StartupParams {
    /// How it is configured.
    pub dialect: Dialect,
    /// Its size. Each member has a second machine, for copies of its disk.
    pub members: usize,
    /// How many of them found it.
    pub founders: usize,
    /// How many episodes follow the founding.
    pub episodes: u64,
}

impl fmt::Display for StartupParams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { dialect, members, founders, episodes } = self;
        write!(
            f,
            "  script {episodes} episodes, {members} members, {founders} founders, {dialect:?}"
        )
    }
}
