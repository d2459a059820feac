//! Says how far a cluster without users is closed, and what the configuration of a node asks for.

/// What a caller without credentials may do while authentication is disabled. A higher level allows less.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
#[repr(u8)]
pub enum Protection {
    /// It may do everything, as in etcd.
    #[default]
    Open = 0,
    /// Like [`Self::Closed`], but it may use etcd's keys too.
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
    /// `--anonymous-etcd`: whether this node serves etcd's keys in a closed cluster without users.
    pub anonymous_etcd: Option<bool>,
    /// The node serves ZooKeeper's API, or has one of Consul's settings for ACLs or client certificates.
    pub has_closing_setting: bool,
    /// `--root-password-file`: the node may start only in a cluster that has authentication enabled.
    pub requires_users: bool,
}

impl AccessConfig {
    /// The level that the node asks its cluster for.
    #[must_use]
    pub fn level(self) -> Protection {
        if self.is_open || !self.has_closing_setting {
            Protection::Open
        } else if self.anonymous_etcd == Some(true) {
            Protection::ClosedExceptEtcd
        } else {
            Protection::Closed
        }
    }

    /// The level that the node enforces in a cluster of this level.
    #[must_use]
    pub fn enforced(self, of_cluster: Protection) -> Protection {
        match (self.level().max(of_cluster), self.anonymous_etcd) {
            (level @ Protection::Open, _) | (level, None) => level,
            (_, Some(true)) => Protection::ClosedExceptEtcd,
            (_, Some(false)) => Protection::Closed,
        }
    }

    /// Whether the state of the cluster can rule these settings out, so that the node must read it before it becomes ready.
    #[must_use]
    pub fn needs_start_check(self) -> bool {
        self.requires_users || self.level() == Protection::Closed && self.anonymous_etcd.is_none()
    }
}
