//! Says whether a cluster is open or closed, and what a caller without credentials can do at each listener. `rights` judges
//! one listener, and `apis` names what that means for each API.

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
use rights::Circumstances;
pub use rights::{AnonymousRights, Power};
use std::collections::BTreeMap;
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
    /// The members that have not listed their listeners.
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
    has_insecure_flag: bool,
}

/// A way in which some members are open to the network.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Opening {
    /// The way.
    pub kind: OpeningKind,
    /// The names of the members.
    pub nodes: Vec<String>,
    /// Whether their operator has accepted it: with `--open` for clients, or with `--insecure` for peers.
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
            match status.exposures.get(&node.member.id) {
                Some(reported) => all.add(node, reported, status),
                None => all.unlisted.push(node.name()),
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
                has_insecure_flag: member.has_insecure_flag,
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

    /// For each API that a member serves, the most that an unauthenticated client can do at any of its listeners.
    ///
    /// Peer ports do not count. They serve no API, and [`Self::openings`] reports those that verify no certificates.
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
            // A backup and a restore bypass the ACLs of every API.
            all.values_mut().for_each(|it| *it = DataAccess::Full);
        }
        all
    }

    /// Who can administer the cluster, and then what unauthenticated clients can do in each API. It is empty if that is unknown.
    pub fn summary(&self) -> Vec<String> {
        let Some(is_closed) = self.is_closed() else { return Vec::new() };
        let first = if !is_closed {
            "open: every caller that can connect has full access"
        } else if self.has_users == Some(false) {
            "administration needs a member's socket"
        } else {
            "administration needs root or a member's socket"
        };
        let mut lines = vec![first.to_owned()];
        let apis = self.apis();
        // The first line of an open cluster says it all, unless its listeners require certificates.
        if is_closed || apis.values().any(|it| *it != DataAccess::Full) {
            lines.extend(
                apis.iter().map(|(api, access)| format!("unauthenticated {api} clients: {access}")),
            );
        }
        lines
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
            let is_chosen = match kind {
                // In an open cluster, the peer port gives a caller nothing that `--open` does not.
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
    /// Whether only the member's machine can reach it.
    pub fn is_local(&self) -> bool {
        // Only a Unix socket has another kind of address.
        let address = self.report.address.parse::<SocketAddr>().ok();
        address.is_none_or(|it| it.ip().to_canonical().is_loopback())
    }

    /// Its TLS in a word. With `mutual` it requires a certificate.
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
