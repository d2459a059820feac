//! The ways to close a cluster, and what each one allows a caller who is not a user and has no ACL
//! permissions.

use super::attempts::{Api, Attempt, Class};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Closing {
    /// The control case. The cluster serves all APIs with `--open`, and its ACLs allow everything.
    Nothing,
    /// The cluster serves all APIs with `--open` and strict ACLs, and has users.
    Users,
    ZooKeeperListener,
    ZooCfg,
    ConsulAcls,
    ConsulCertificates,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Way {
    pub(super) closing: Closing,
    /// Whether the cluster is configured with Trimaran flags instead of Consul files, and client
    /// certificates name users.
    pub(super) has_own_flags: bool,
}

/// The expected result of an attempt on a listener that serves its API.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Expected {
    Served,
    Rejected,
    /// Any error is acceptable.
    NotServed,
    /// Any response that contains no secret is acceptable.
    NoSecret,
    /// The attempt is not made, because it is permitted and would change the state that the test
    /// compares.
    Skipped,
}

impl Way {
    pub(super) fn is_open(self) -> bool {
        self.closing == Closing::Nothing
    }

    pub(super) fn has_users(self) -> bool {
        self.closing == Closing::Users
    }

    pub(super) const fn has_zookeeper(self) -> bool {
        !matches!(self.closing, Closing::ConsulAcls | Closing::ConsulCertificates)
    }

    pub(super) const fn has_consul(self) -> bool {
        !matches!(self.closing, Closing::ZooKeeperListener | Closing::ZooCfg)
    }

    pub(super) fn has_consul_acls(self) -> bool {
        self.has_consul() && self.closing != Closing::ConsulCertificates
    }

    /// Returns the keyspaces other than `default`.
    pub(super) fn keyspaces(self) -> Vec<&'static str> {
        let mut all = vec!["orders"];
        all.extend(self.has_zookeeper().then_some("zookeeper"));
        all.extend(self.has_consul().then_some("consul"));
        all
    }

    pub(super) fn expects(self, attempt: &Attempt) -> Expected {
        use Expected::{NoSecret, NotServed, Rejected, Served, Skipped};
        match attempt.class {
            Class::Unserved => NotServed,
            // Each of these only works once, so the control case makes them separately.
            _ if self.is_open() && attempt.mentions(&["acl/bootstrap", "agent/leave"]) => Skipped,
            // The peer port requires a member certificate, even in an open cluster.
            _ if attempt.api == Api::Peer => Rejected,
            _ if self.is_open() => Served,
            Class::Probe => Served,
            Class::Description | Class::PublicZnode if !self.has_users() => Served,
            Class::ConsulRead if !self.has_consul_acls() => Served,
            Class::ConsulRight if !self.has_consul_acls() && attempt.mentions(&["raft/peer"]) => {
                Served
            }
            Class::ConsulRight if !self.has_consul_acls() => Skipped,
            Class::Harmless | Class::ConsulRead => NoSecret,
            Class::Description
            | Class::Keys
            | Class::Administration
            | Class::ConsulRight
            | Class::PublicZnode
            | Class::Znode => Rejected,
        }
    }
}
