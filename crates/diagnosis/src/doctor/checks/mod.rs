//! Lists all checks. Findings of equal urgency are reported in this order.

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

use super::facts::Cluster;
use super::finding::{Check, DoctorReport};
use machine::MachineFacts;

const CLUSTER: &[Check<Cluster>] = &[
    ("clusters", members::clusters),
    ("leaders", shards::leaders),
    ("dns", connections::dns),
    ("tls", connections::tls),
    ("members", members::silent),
    ("links", members::without_leader),
    ("mesh", members::unconnected),
    ("troubles", members::troubles),
    ("alarms", quota::alarms),
    ("data", divergence::differ),
    ("quota", quota::quota),
    ("memory", quota::memory),
    ("history", quota::history),
    ("lag", members::lag),
    ("disks", disks::syncs),
    ("space", disks::space),
    ("files", disks::files),
    ("copies", shards::copies),
    ("homes", shards::hosts),
    ("machines", votes::machines),
    ("votes", votes::count),
    ("learners", votes::learners),
    ("crowds", shards::leader_skew),
    ("clocks", skew::clocks),
    ("versions", skew::versions),
    ("certificates", access::certificates),
    ("access", access::open),
    ("roles", access::without_roles),
];

const MACHINE: &[Check<MachineFacts>] = &[
    ("directory", machine::directory),
    ("holder", machine::holder),
    ("file-system", machine::file_system),
    ("syncs", machine::syncs),
    ("room", machine::space),
    ("files", machine::files),
    ("memory", machine::memory),
    ("cpus", machine::cpus),
];

/// Runs the cluster checks.
pub fn cluster(facts: &Cluster) -> DoctorReport {
    let remark = "all nodes are on one machine, which is for development";
    DoctorReport::new(CLUSTER, facts, facts.is_for_development().then(|| remark.to_owned()))
}

/// Whether a machine can be a node.
pub fn machine(facts: &MachineFacts) -> DoctorReport {
    DoctorReport::new(MACHINE, facts, facts.sync_summary())
}
