//! Checks the hosts of Consul's catalog, and looks for what would outlive its host.

use super::facts::{Agents, ClusterFacts, Listing};
use super::finding::{Found, Severity};

/// A finding names so many, with so many characters each.
const NAMES_MAX: usize = 10;
const NAME_CHARS_MAX: usize = 80;

/// The words of a finding about a [`Listing`].
struct Wording {
    severity: Severity,
    /// The problem in the singular, and in the plural.
    one: &'static str,
    several: &'static str,
    impact: &'static str,
    remedy: &'static str,
}

const FAILED: Wording = Wording {
    severity: Severity::Warning,
    one: "host has failed",
    several: "hosts have failed",
    impact: "the servers do not hear the agent of such a host: its services are critical, its sessions end, and after three days it is deleted",
    remedy: "start its agent, and check that it reaches the client port of a server; if the host is gone for good: consul force-leave NAME",
};

const AGENTLESS: Wording = Wording {
    severity: Severity::Notice,
    one: "node passes serfHealth without an agent",
    several: "nodes pass serfHealth without an agent",
    impact: "the services and sessions of such a node stay healthy when its host has died",
    remedy: "start `trimaran agent --name NAME` on its host; if that is gone, remove the node with PUT /v1/catalog/deregister",
};

const SESSIONS: Wording = Wording {
    severity: Severity::Notice,
    one: "session has neither a TTL nor serfHealth",
    several: "sessions have neither a TTL nor serfHealth",
    impact: "such a session keeps its locks when its host has died",
    remedy: "make its client set a TTL; if that is gone: curl -X PUT $CONSUL_HTTP_ADDR/v1/session/destroy/ID",
};

const TOKENLESS: Wording = Wording {
    severity: Severity::Notice,
    one: "agent has no token",
    several: "agents have no token",
    impact: "the default policy deny would refuse the heartbeats of such an agent: its services would leave DNS, and its sessions would end",
    remedy: "before you set deny: consul acl token create -node-identity NAME:DATACENTER, and put that into acl.tokens.agent on its host",
};

/// Agents that the servers do not hear.
pub(super) fn agents(cluster: &ClusterFacts) -> Found {
    let Agents { alive, spared, failed } = &cluster.discovery.agents;
    let failed = found(cluster, failed, &FAILED);
    if *spared == 0 {
        return failed;
    }
    let unheard = Severity::Warning.finding(format!(
            "the servers hear less than half of the agents: {alive} heard, {spared} not heard but spared"
        ),
        "a dead host stays in DNS and keeps its locks; after ten minutes, all hosts that are not heard fail",
        "check the network between the hosts and the client ports of the servers, and the agents' tokens and certificates",
    );
    Some([unheard].into_iter().chain(failed.into_iter().flatten()).collect())
}

/// Nodes whose `serfHealth` nothing keeps current, such as those copied from another catalog.
pub(super) fn agentless(cluster: &ClusterFacts) -> Found {
    found(cluster, &cluster.discovery.agentless, &AGENTLESS)
}

/// Sessions that the death of their host does not end.
pub(super) fn sessions(cluster: &ClusterFacts) -> Found {
    found(cluster, &cluster.discovery.sessions, &SESSIONS)
}

/// Agents that depend on the default policy `allow`.
pub(super) fn tokenless(cluster: &ClusterFacts) -> Found {
    let status = cluster.health.cluster_status.as_ref()?;
    // Before the bootstrap, only a server that is set to `allow` names agents.
    if cluster.discovery.tokenless.names.is_empty()
        && !status.with_acls().any(|(_, shard)| shard.anonymous_writes)
    {
        return Some(Vec::new());
    }
    found(cluster, &cluster.discovery.tokenless, &TOKENLESS)
}

fn found(cluster: &ClusterFacts, listing: &Listing, wording: &Wording) -> Found {
    let Listing { names, is_complete } = listing;
    if names.is_empty() {
        return (*is_complete || !cluster.health.cluster_status.as_ref()?.has_consul())
            .then(Vec::new);
    }
    let least = if *is_complete { "" } else { "at least " };
    let count = names.len();
    let problem = if count == 1 { wording.one } else { wording.several };
    let problem = format!("{least}{count} {problem} ({})", listed(names));
    Some(vec![wording.severity.finding(problem, wording.impact, wording.remedy)])
}

/// Other hosts choose the names, and must not control the terminal.
fn listed(names: &[String]) -> String {
    let printable =
        |name: &String| name.chars().take(NAME_CHARS_MAX).flat_map(char::escape_debug).collect();
    let shown = names.iter().take(NAMES_MAX).map(printable).collect::<Vec<String>>().join(", ");
    match names.len().saturating_sub(NAMES_MAX) {
        0 => shown,
        rest => format!("{shown} and {rest} more"),
    }
}
