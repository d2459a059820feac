//! Defines whether a cluster without users is open or closed, and which settings of a node close it.

/// What a caller without credentials may do while authentication is disabled. A cluster's level only rises, unless an
/// administrator opens it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
#[repr(u8)]
pub enum Protection {
    /// It may do everything, as in etcd.
    #[default]
    Open = 0,
    /// Enforced like [`Self::Closed`]. Release 0.2 serves etcd keys at this level, and logs and checkpoints still hold it.
    ClosedExceptEtcd = 1,
    /// It may read the description of the cluster, and use the APIs that have ACLs of their own.
    Closed = 2,
}

base::variants!(Protection { 0 => Open, 1 => ClosedExceptEtcd, 2 => Closed });

/// The settings of one node that open or close its cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct AccessConfig {
    /// `--open`: no setting of this node closes the cluster.
    pub is_open: bool,
    /// The node serves ZooKeeper's API, or has one of Consul's settings for ACLs or client certificates.
    pub has_closing_setting: bool,
    /// `--root-password-file`: the node may start only in a cluster that has authentication enabled.
    pub requires_users: bool,
}

impl AccessConfig {
    /// The level that the node asks its cluster for.
    #[must_use]
    pub const fn level(self) -> Protection {
        if self.has_closing_setting && !self.is_open {
            Protection::Closed
        } else {
            Protection::Open
        }
    }

    /// The level that the node enforces in a cluster of this level: either open or closed.
    #[must_use]
    pub const fn enforced(self, of_cluster: Protection) -> Protection {
        match of_cluster {
            Protection::Open => self.level(),
            Protection::ClosedExceptEtcd | Protection::Closed => Protection::Closed,
        }
    }

    /// Whether the state of the cluster can rule these settings out, so that the node must read it before it becomes ready.
    #[must_use]
    pub fn needs_start_check(self) -> bool {
        self.requires_users || self.level() == Protection::Closed
    }
}
