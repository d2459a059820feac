//! Says whether a cluster is open or closed, and what a caller without credentials can do at each listener. `rights` judges
//! one listener, and `v1` the members of release 0.1, which do not list theirs.

mod rights;
#[cfg(test)]
mod tests;
mod v1;

use crate::cluster_status::ClusterStatus;
use crate::health::node::NodeHealth;
use proto::trimaranpb::exposure::Level;
use proto::trimaranpb::listener_report::Kind;
use proto::trimaranpb::{Exposure, ListenerReport};
pub(crate) use rights::AwaitedBootstrap;
use rights::Circumstances;
pub use rights::{AnonymousRights, Power};
use std::fmt;
use std::net::SocketAddr;

/// The exposure of all members that respond.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterExposure {
    has_users: Option<bool>,
    /// The lowest one that a member enforces.
    level: Option<Level>,
    /// The listeners, member by member.
    pub listeners: Vec<ExposedListener>,
    /// The members that have not listed their listeners. Those of release 0.1 never do.
    pub unlisted: Vec<String>,
}

/// One listener of a member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExposedListener {
    /// The name of the member.
    pub node: String,
    /// What the member reports.
    pub report: ListenerReport,
    /// What a caller without credentials can do there.
    pub rights: AnonymousRights,
    has_open_flag: bool,
}

/// A way in which some members are open to the network.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Opening {
    /// The way.
    pub kind: OpeningKind,
    /// The names of the members.
    pub nodes: Vec<String>,
    /// Whether `--open` covers it on all of them that know the flag.
    pub is_chosen: bool,
}

/// What is open to the network.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OpeningKind {
    /// A port for clients gives this power to every caller.
    Clients(Power),
    /// There are users, and a port for clients without TLS.
    PlainClients,
    /// A peer port verifies no certificates.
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
            if let Some(reported) = status.exposures.get(&node.member.id) {
                all.add(node, reported, status);
                continue;
            }
            all.unlisted.push(node.name());
            if let Some(ports) = status.open_ports.get(&node.member.id) {
                all.add(node, &v1::exposure(*ports, status), status);
            }
        }
        all
    }

    fn add(&mut self, node: &NodeHealth, member: &Exposure, status: &ClusterStatus) {
        self.level = Some(member.enforced().min(self.level.unwrap_or(Level::Closed)));
        let circumstances = Circumstances { member, status, has_users: self.has_users };
        for report in &member.listeners {
            self.listeners.push(ExposedListener {
                node: node.name(),
                report: report.clone(),
                rights: circumstances.rights_at(report),
                has_open_flag: member.has_open_flag,
            });
        }
    }

    /// `None` if that is unknown. One open member makes the cluster open.
    pub fn is_closed(&self) -> Option<bool> {
        if self.has_users == Some(true) || self.level? != Level::Open {
            return Some(true);
        }
        self.has_users
    }

    /// The state in output for scripts.
    pub fn word(&self) -> &'static str {
        match self.is_closed() {
            Some(true) => "closed",
            Some(false) => "open",
            None => "unknown",
        }
    }

    /// The state and what it means, if it is known.
    pub fn sentence(&self) -> Option<&'static str> {
        Some(if !self.is_closed()? {
            "open: every caller that can connect has full access"
        } else if self.has_users != Some(false) {
            "closed: administration needs root or a member's socket"
        } else if self.level == Some(Level::Closed) {
            "closed: administration and etcd's keys need a member's socket"
        } else {
            "closed: administration needs a member's socket; etcd's keys need no user"
        })
    }

    /// Whether everything that the rights depend on is known.
    pub(crate) const fn is_complete(&self) -> bool {
        self.has_users.is_some() && self.level.is_some() && self.unlisted.is_empty()
    }

    /// The known ways in which members are open to the network.
    pub fn openings(&self) -> Vec<Opening> {
        let mut all: Vec<Opening> = Vec::new();
        for listener in self.listeners.iter().filter(|it| !it.is_local()) {
            let Some(kind) = self.opening_at(listener) else { continue };
            // `--open` says nothing about a peer port that bypasses what has closed the cluster.
            let is_covered = kind != OpeningKind::Peers || self.is_closed() != Some(true);
            let is_chosen = listener.has_open_flag && is_covered;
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
    /// Whether only the member's machine can reach it.
    pub fn is_local(&self) -> bool {
        let address = &self.report.address;
        match address.parse::<SocketAddr>() {
            Ok(address) => address.ip().to_canonical().is_loopback(),
            Err(_) => address != v1::ADDRESS,
        }
    }

    /// Its TLS in a word. With `mutual` it requires a certificate.
    pub fn tls(&self) -> &'static str {
        if self.report.requires_certificate {
            "mutual"
        } else if self.report.has_tls {
            "yes"
        } else if self.report.address == v1::ADDRESS && self.report.kind() == Kind::Peer {
            "unknown"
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
                return write!(
                    f,
                    "the peer port of {names} verifies no certificates and trusts every caller"
                );
            }
        };
        let what = match power {
            Power::Everything => "has full access",
            Power::Bootstrap => "can bootstrap Consul's ACLs",
            Power::Operator => "can remove servers through Consul's API",
            Power::Reconfig => "can change the members with ZooKeeper's reconfig",
            Power::Unknown => "has rights that are not known here",
        };
        write!(f, "anyone who can reach {names} {what}")
    }
}
