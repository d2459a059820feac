//! Determines whether a cluster is open or closed, and what an unauthenticated client can do on
//! each listener. `rights` evaluates a single listener, and `apis` defines the access levels for
//! each API.

mod apis;
mod rights;
#[cfg(test)]
mod tests;

use crate::cluster_status::ClusterStatus;
use crate::health::node::NodeHealth;
pub use apis::{Api, DataAccess};
use proto::trimaranpb::exposure::Level;
use proto::trimaranpb::listener_report::Kind;
use proto::trimaranpb::{Exposure, ListenerReport};
pub(crate) use rights::AwaitedBootstrap;
use rights::ListenerContext;
pub use rights::{AnonymousRights, Power};
use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;

/// The network exposure of all responding members.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterExposure {
    has_users: Option<bool>,
    /// The lowest protection level enforced by any member.
    level: Option<Level>,
    /// The listeners of all members, grouped by member.
    pub listeners: Vec<ExposedListener>,
    /// The names of the members that did not report their listeners.
    pub unlisted: Vec<String>,
}

/// A member's listener and the access that it allows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExposedListener {
    /// The member's name.
    pub node: String,
    /// The listener as reported by the member.
    pub report: ListenerReport,
    /// The permissions of an unauthenticated client on this listener.
    pub rights: AnonymousRights,
    has_open_flag: bool,
    has_insecure_flag: bool,
}

/// An exposure to the network that affects one or more members.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Opening {
    /// The kind of exposure.
    pub kind: OpeningKind,
    /// The names of the affected members.
    pub nodes: Vec<String>,
    /// True if the operator opted in, with `--open` for client ports or `--insecure` for peer
    /// ports.
    pub is_chosen: bool,
}

/// A kind of network exposure.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OpeningKind {
    /// A client port grants this administrative privilege to every client.
    Clients(Power),
    /// Authentication is enabled, but a client port does not use TLS.
    PlainClients,
    /// A peer port does not verify certificates.
    Peers,
}

impl ClusterExposure {
    pub(super) fn new(
        nodes: &[NodeHealth],
        status: Option<&ClusterStatus>,
        has_users: Option<bool>,
    ) -> Self {
        let mut all = Self { has_users, level: None, listeners: Vec::new(), unlisted: Vec::new() };
        let Some(status) = status else { return all };
        for node in nodes {
            match status.exposures.get(&node.member.id) {
                Some(reported) => all.add(node, reported, status),
                None => all.unlisted.push(node.name()),
            }
        }
        all
    }

    fn add(&mut self, node: &NodeHealth, member: &Exposure, status: &ClusterStatus) {
        self.level = Some(member.enforced().min(self.level.unwrap_or(Level::Closed)));
        let circumstances = ListenerContext { member, status, has_users: self.has_users };
        for report in &member.listeners {
            self.listeners.push(ExposedListener {
                node: node.name(),
                report: report.clone(),
                rights: circumstances.rights_at(report),
                has_open_flag: member.has_open_flag,
                has_insecure_flag: member.has_insecure_flag,
            });
        }
    }

    /// Returns whether the cluster is closed, or `None` if this is unknown. A single open member
    /// makes the whole cluster open.
    pub fn is_closed(&self) -> Option<bool> {
        if self.has_users == Some(true) || self.level? != Level::Open {
            return Some(true);
        }
        self.has_users
    }

    /// Returns the access state as used in JSON output.
    pub fn word(&self) -> &'static str {
        match self.is_closed() {
            Some(true) => "closed",
            Some(false) => "open",
            None => "unknown",
        }
    }

    /// Returns the broadest access that an unauthenticated client has to each API, across all
    /// listeners.
    ///
    /// Peer ports are excluded, since they do not serve an API. [`Self::openings`] reports peer
    /// ports that do not verify certificates.
    pub fn apis(&self) -> BTreeMap<Api, DataAccess> {
        let mut all = BTreeMap::new();
        let mut can_back_up = false;
        for listener in self.listeners.iter().filter(|it| it.report.kind() != Kind::Peer) {
            can_back_up |= listener.rights.administers == Some(Power::Everything);
            for (api, access) in &listener.rights.apis {
                let most = all.entry(*api).or_insert(*access);
                *most = (*most).max(*access);
            }
        }
        if can_back_up {
            // Backup and restore bypass the ACLs of every API.
            all.values_mut().for_each(|it| *it = DataAccess::Full);
        }
        all
    }

    /// Returns summary lines that describe who can administer the cluster and what unauthenticated
    /// clients can do in each API. Returns no lines if this is unknown.
    pub fn summary(&self) -> Vec<String> {
        let Some(is_closed) = self.is_closed() else { return Vec::new() };
        let first = if !is_closed {
            "open: anyone who can connect has full access"
        } else if self.has_users == Some(false) {
            "administration requires a member's Unix socket"
        } else {
            "administration requires the root user or a member's Unix socket"
        };
        let mut lines = vec![first.to_owned()];
        let apis = self.apis();
        // For an open cluster the first line is sufficient, unless its listeners require
        // certificates.
        if is_closed || apis.values().any(|it| *it != DataAccess::Full) {
            lines.extend(
                apis.iter().map(|(api, access)| format!("unauthenticated {api} clients: {access}")),
            );
        }
        lines
    }

    /// Returns true if all the information needed to determine the permissions is available.
    pub(crate) const fn is_complete(&self) -> bool {
        self.has_users.is_some() && self.level.is_some() && self.unlisted.is_empty()
    }

    /// Returns all known network exposures.
    pub fn openings(&self) -> Vec<Opening> {
        let mut all: Vec<Opening> = Vec::new();
        for listener in self.listeners.iter().filter(|it| !it.is_local()) {
            let Some(kind) = self.opening_at(listener) else { continue };
            let is_chosen = match kind {
                // In an open cluster, the peer port grants no more access than `--open` already
                // does.
                OpeningKind::Peers if self.is_closed() != Some(true) => {
                    listener.has_insecure_flag || listener.has_open_flag
                }
                OpeningKind::Peers => listener.has_insecure_flag,
                OpeningKind::Clients(_) | OpeningKind::PlainClients => listener.has_open_flag,
            };
            let node = listener.node.clone();
            match all.iter_mut().find(|it| it.kind == kind && it.is_chosen == is_chosen) {
                Some(known) if known.nodes.contains(&node) => {}
                Some(known) => known.nodes.push(node),
                None => all.push(Opening { kind, nodes: vec![node], is_chosen }),
            }
        }
        all
    }

    fn opening_at(&self, listener: &ExposedListener) -> Option<OpeningKind> {
        let ExposedListener { report, rights, .. } = listener;
        match report.kind() {
            Kind::Peer => (!report.requires_certificate).then_some(OpeningKind::Peers),
            Kind::Metrics | Kind::Dns | Kind::Socket => None,
            _ if self.has_users? => (!report.has_tls).then_some(OpeningKind::PlainClients),
            _ => rights.administers.map(OpeningKind::Clients),
        }
    }
}

impl ExposedListener {
    /// Returns true if the listener is only reachable from the member's own machine.
    pub fn is_local(&self) -> bool {
        // An address that does not parse is a Unix socket.
        let address = self.report.address.parse::<SocketAddr>().ok();
        address.is_none_or(|it| it.ip().to_canonical().is_loopback())
    }

    /// Returns the listener's TLS mode: `no`, `yes`, or `mutual` if it requires a client
    /// certificate.
    pub fn tls(&self) -> &'static str {
        if self.report.requires_certificate {
            "mutual"
        } else if self.report.has_tls {
            "yes"
        } else {
            "no"
        }
    }
}

impl fmt::Display for Opening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = self.nodes.join(", ");
        let power = match self.kind {
            OpeningKind::Clients(power) => power,
            OpeningKind::PlainClients => {
                return write!(f, "clients of {names} send passwords and data without TLS");
            }
            OpeningKind::Peers => {
                return write!(f, "the peer port of {names} does not verify certificates");
            }
        };
        let what = match power {
            Power::Everything | Power::OwnerOnly => "has full access",
            Power::Bootstrap => "can bootstrap the Consul ACLs",
            Power::Operator => "can remove servers through the Consul API",
            Power::Reconfig => "can change the membership with the ZooKeeper reconfig command",
            Power::Unknown => "has unknown permissions",
        };
        write!(f, "anyone who can reach {names} {what}")
    }
}
