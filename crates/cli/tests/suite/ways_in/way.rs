//! The ways to close a cluster, and what each must leave to a caller who is no user and has no right in an ACL.

use super::attempts::{Api, Attempt, Class};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Closing {
    /// The control: it serves all APIs with `--open`, and its ACLs allow everything.
    Nothing,
    /// It serves all APIs with `--open` and strict ACLs, and has users.
    Users,
    ZooKeeperListener,
    ZooCfg,
    ConsulAcls,
    ConsulCertificates,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Way {
    pub(super) closing: Closing,
    /// It is configured by Trimaran's flags instead of Consul's files, and client certificates name users.
    pub(super) has_own_flags: bool,
}

/// What must come of an attempt at a listener that serves its API.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Expected {
    Served,
    Refused,
    /// Any error will do.
    NotServed,
    /// Any response without a secret will do.
    NoSecret,
    /// It is permitted, and would change what the test compares.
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

    /// The keyspaces other than `default`.
    pub(super) fn keyspaces(self) -> Vec<&'static str> {
        let mut all = vec!["orders"];
        all.extend(self.has_zookeeper().then_some("zookeeper"));
        all.extend(self.has_consul().then_some("consul"));
        all
    }

    pub(super) fn expects(self, attempt: &Attempt) -> Expected {
        use Expected::{NoSecret, NotServed, Refused, Served, Skipped};
        match attempt.class {
            Class::Unserved => NotServed,
            // Each works only once, so the control makes them by themselves.
            _ if self.is_open() && attempt.mentions(&["acl/bootstrap", "agent/leave"]) => Skipped,
            // Only a member's certificate opens the peer port, also in an open cluster.
            _ if attempt.api == Api::Peer => Refused,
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
            | Class::Znode => Refused,
        }
    }
}
