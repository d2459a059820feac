//! Checks the Consul catalog for failed hosts, and for nodes and sessions that would not be cleaned
//! up if their host failed. Also checks the stored ACL policies.

use super::facts::{Agents, ClusterFacts, Listing};
use super::finding::{Found, Severity};

/// The maximum number of names listed in a finding, and the maximum length of each name.
const NAMES_MAX: usize = 10;
const NAME_CHARS_MAX: usize = 80;

/// The message template for a finding about a [`Listing`].
struct Wording {
    severity: Severity,
    /// The singular and plural forms of the problem.
    one: &'static str,
    several: &'static str,
    impact: &'static str,
    hint: &'static str,
}

const FAILED: Wording = Wording {
    severity: Severity::Warning,
    one: "host has failed",
    several: "hosts have failed",
    impact: "when an agent stops sending heartbeats, its services become critical and its sessions \
         are invalidated; the host is deleted after three days",
    hint: "start the agent and check that it can reach a server's client port; if the host is \
         permanently gone, run: consul force-leave NAME",
};

const AGENTLESS: Wording = Wording {
    severity: Severity::Notice,
    one: "node passes serfHealth without an agent",
    several: "nodes pass serfHealth without an agent",
    impact: "without an agent, a node's services and sessions stay healthy even after its host fails",
    hint: "start `trimaran agent --name NAME` on the host; if the host is gone, remove the node \
         with PUT /v1/catalog/deregister",
};

const SESSIONS: Wording = Wording {
    severity: Severity::Notice,
    one: "session has neither a TTL nor serfHealth",
    several: "sessions have neither a TTL nor serfHealth",
    impact: "these sessions keep their locks even after their host fails",
    hint: "set a TTL in the client that creates the session; if the client is gone, run: curl -X \
         PUT $CONSUL_HTTP_ADDR/v1/session/destroy/ID",
};

const TOKENLESS: Wording = Wording {
    severity: Severity::Notice,
    one: "agent has no token",
    several: "agents have no token",
    impact: "if the default policy is changed to deny, heartbeats without a token will be rejected, \
         which removes the agent's services from DNS and invalidates its sessions",
    hint: "before switching to deny, run `consul acl token create -node-identity NAME:DATACENTER` \
         and set acl.tokens.agent on the host to the new token",
};

const POLICIES: Wording = Wording {
    severity: Severity::Critical,
    one: "ACL policy does not grant what its text says",
    several: "ACL policies do not grant what their text says",
    impact: "an earlier release skipped the rules that it could not read, which may include denials",
    hint: "correct the rules, and store them with: consul acl policy update -name NAME -rules @FILE",
};

/// Reports agents that have stopped sending heartbeats.
pub(super) fn agents(cluster: &ClusterFacts) -> Found {
    let Agents { alive, spared, failed } = &cluster.discovery.agents;
    let failed = found(cluster, failed, &FAILED);
    if *spared == 0 {
        return failed;
    }
    let unheard = Severity::Warning.finding(
        format!(
            "fewer than half of the agents are sending heartbeats ({alive} responsive, {spared} \
             unresponsive but not yet marked as failed)"
        ),
        "failed hosts stay in DNS and keep their locks; after ten minutes, all unresponsive \
         hosts are marked as failed",
        "check that the hosts can reach the servers' client ports, and that the agents' tokens \
         and certificates are valid",
    );
    Some([unheard].into_iter().chain(failed.into_iter().flatten()).collect())
}

/// Reports nodes whose `serfHealth` check is not maintained by an agent, such as nodes imported
/// from another catalog.
pub(super) fn agentless(cluster: &ClusterFacts) -> Found {
    found(cluster, &cluster.discovery.agentless, &AGENTLESS)
}

/// Reports sessions that would survive the failure of their host.
pub(super) fn sessions(cluster: &ClusterFacts) -> Found {
    found(cluster, &cluster.discovery.sessions, &SESSIONS)
}

/// Reports agents that only work because the default ACL policy is `allow`.
pub(super) fn tokenless(cluster: &ClusterFacts) -> Found {
    let status = cluster.health.cluster_status.as_ref()?;
    // Before ACLs are bootstrapped, only servers configured with `allow` report agents without a
    // token.
    if cluster.discovery.tokenless.names.is_empty()
        && !status.with_acls().any(|(_, shard)| shard.anonymous_writes)
    {
        return Some(Vec::new());
    }
    found(cluster, &cluster.discovery.tokenless, &TOKENLESS)
}

/// Reports policies that were stored although they could not be read in full.
pub(super) fn policies(cluster: &ClusterFacts) -> Found {
    if cluster.health.cluster_status.as_ref()?.with_acls().all(|(name, _)| name != "consul") {
        return Some(Vec::new());
    }
    found(cluster, &cluster.discovery.policies, &POLICIES)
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
    Some(vec![wording.severity.finding(problem, wording.impact, wording.hint)])
}

/// Formats a list of names. The names come from other hosts, so escape them to prevent terminal
/// control sequences.
fn listed(names: &[String]) -> String {
    let printable =
        |name: &String| name.chars().take(NAME_CHARS_MAX).flat_map(char::escape_debug).collect();
    let shown = names.iter().take(NAMES_MAX).map(printable).collect::<Vec<String>>().join(", ");
    match names.len().saturating_sub(NAMES_MAX) {
        0 => shown,
        rest => format!("{shown} and {rest} more"),
    }
}
