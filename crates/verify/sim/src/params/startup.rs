//! The parameters of the `startup` theme.

use core::fmt;

/// The style of cluster configuration that the nodes use.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Dialect {
    /// The initial members use `--initial-cluster`, and the other nodes use `--join`.
    #[default]
    Listed,
    /// All nodes use `--initial-cluster`, `--join` and `--bootstrap-signal`.
    Signalled,
    /// All nodes use a `zoo.cfg`.
    Numbered,
    /// All nodes use `-bootstrap-expect`, and list each other in `-retry-join`.
    Expected,
    /// The first node uses `-bootstrap-expect` or `-bootstrap`, and the others join it.
    Invited,
    /// All nodes use `-bootstrap-expect 3`, and list only the first two in `-retry-join`. Each
    /// additional server therefore computes a different list of initial members.
    TwoSeeds,
}

/// The cluster to bootstrap, and the number of episodes to run against it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StartupParams {
    /// The configuration style.
    pub dialect: Dialect,
    /// The number of members. Each member also has a spare machine, on which copies of its disk are
    /// started.
    pub members: usize,
    /// The number of initial members.
    pub initial_members: usize,
    /// The number of episodes after the bootstrap.
    pub episodes: u64,
}

impl fmt::Display for StartupParams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { dialect, members, initial_members, episodes } = self;
        let dialect = match dialect {
            Dialect::Listed => "--initial-cluster and --join",
            Dialect::Signalled => "--bootstrap-signal",
            Dialect::Numbered => "zoo.cfg",
            Dialect::Expected => "-bootstrap-expect on every node",
            Dialect::Invited => "-bootstrap-expect or -bootstrap on the first node",
            Dialect::TwoSeeds => "-bootstrap-expect and two seed nodes",
        };
        write!(
            f,
            "  script    {episodes} episodes, {members} members ({initial_members} initial), \
             configured with {dialect}"
        )
    }
}
