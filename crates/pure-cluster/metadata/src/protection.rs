//! Defines whether a cluster without users is open or closed to unauthenticated clients, and which
//! node settings close it.

/// The access that clients without credentials have while authentication is disabled. A cluster's
/// level never decreases unless an administrator opens it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
#[repr(u8)]
pub enum Protection {
    /// Unauthenticated clients have full access, as in etcd.
    #[default]
    Open = 0,
    /// Enforced in the same way as [`Self::Closed`]. Release 0.2 allows access to etcd keys at this
    /// level, and the value still appears in logs and checkpoints.
    ClosedExceptEtcd = 1,
    /// Unauthenticated clients can only read the cluster's description and use the APIs that have
    /// their own ACLs.
    Closed = 2,
}

base::variants!(Protection { 0 => Open, 1 => ClosedExceptEtcd, 2 => Closed });

/// The settings of a node that determine whether its cluster is open or closed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct AccessConfig {
    /// True if `--open` is set, in which case none of this node's settings closes the cluster.
    pub is_open: bool,
    /// True if the node serves the ZooKeeper API, or has a Consul setting for ACLs or client
    /// certificates.
    pub has_closing_setting: bool,
    /// True if `--root-password-file` is set, in which case the node may only start in a cluster
    /// that has authentication enabled.
    pub requires_users: bool,
}

impl AccessConfig {
    /// Returns the protection level that this node requests for its cluster.
    #[must_use]
    pub const fn level(self) -> Protection {
        if self.has_closing_setting && !self.is_open {
            Protection::Closed
        } else {
            Protection::Open
        }
    }

    /// Returns the level that this node enforces, given the cluster's recorded level. The result is
    /// either `Open` or `Closed`.
    #[must_use]
    pub const fn enforced(self, of_cluster: Protection) -> Protection {
        match of_cluster {
            Protection::Open => self.level(),
            Protection::ClosedExceptEtcd | Protection::Closed => Protection::Closed,
        }
    }

    /// Returns true if these settings could conflict with the cluster's state, so the node has to
    /// check that state before it becomes ready.
    #[must_use]
    pub fn needs_start_check(self) -> bool {
        self.requires_users || self.level() == Protection::Closed
    }
}
