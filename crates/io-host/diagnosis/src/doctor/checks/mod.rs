//! The list of all checks. Findings of equal severity are reported in the order listed here.

mod access;

mod connections;
mod disks;
mod divergence;
pub mod machine;
mod members;
mod quota;
mod shards;
mod skew;
mod votes;
mod zones;

use super::command_line;
use super::discovery;
use super::facts::ClusterFacts;
use super::finding::{Check, DoctorReport};
use machine::MachineFacts;

const CLUSTER: &[Check<ClusterFacts>] = &[
    ("clusters", members::clusters),
    ("leaders", shards::leaders),
    ("dns", connections::dns),
    ("tls", connections::tls),
    ("members", members::unreachable),
    ("names", members::names),
    ("leader-links", members::without_leader),
    ("peer-links", members::unconnected),
    ("errors", members::errors),
    ("alarms", quota::alarms),
    ("data", divergence::differ),
    ("quota", quota::quota),
    ("memory", quota::memory),
    ("history", quota::history),
    ("lag", members::lag),
    ("disks", disks::syncs),
    ("checkpoints", disks::checkpoints),
    ("space", disks::space),
    ("files", disks::files),
    ("replicas", shards::copies),
    ("moves", shards::moves),
    ("placement", shards::hosts),
    ("hosts", votes::machines),
    ("zones", zones::majorities),
    ("backups", disks::backups),
    ("rebuild", shards::rebuild),
    ("maintenance", members::still_in_maintenance),
    ("voters", votes::count),
    ("learners", votes::learners),
    ("leader-balance", shards::leader_skew),
    ("hot-shard", shards::hot),
    ("skewed-data", shards::skewed),
    ("clocks", skew::clocks),
    ("versions", skew::versions),
    ("upgrade", skew::upgrade),
    ("certificates", access::certificates),
    ("revocations", access::revocations),
    ("password", access::root_password),
    ("encryption", access::encryption),
    ("access", access::open),
    ("acls", access::gaps),
    ("settings", command_line::of_members),
    ("roles", access::without_roles),
    ("agents", discovery::agents),
    ("agentless", discovery::agentless),
    ("sessions", discovery::sessions),
    ("agent-tokens", discovery::tokenless),
    ("policies", discovery::policies),
];

const MACHINE: &[Check<MachineFacts>] = &[
    ("directory", machine::directory),
    ("lock", machine::holder),
    ("file-system", machine::file_system),
    ("syncs", machine::syncs),
    ("space", machine::space),
    ("files", machine::files),
    ("memory", machine::memory),
    ("cpus", machine::cpus),
];

/// Runs the cluster checks.
pub fn cluster(facts: &ClusterFacts) -> DoctorReport {
    let remark = "all members are on one machine, which is only suitable for development";
    let remark = facts.is_for_development().then(|| remark.to_owned());
    let exposure = Some(facts.health.exposure());
    DoctorReport { exposure, ..DoctorReport::new(CLUSTER, facts, remark) }
}

/// Runs the machine checks.
pub fn machine(facts: &MachineFacts) -> DoctorReport {
    DoctorReport::new(MACHINE, facts, facts.sync_summary())
}
