//! Reports how long writes were unavailable after a node failure.

mod outage;

use super::cluster::node::DevNode;
use super::cluster::probe::{LeaderInfo, Probe, leader};
use super::cluster::state::DevState;
use crate::failure::Failure;
use crate::output::write;
use ingress::task;
use outage::{LIMIT, TIMEOUT, first_write};
use placement::tolerance::majority;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

/// An injected fault and the nodes that remain.
pub(super) struct Loss<'a> {
    /// When the fault was injected.
    pub(super) at: Instant,
    /// The leader before the fault.
    pub(super) before: Option<LeaderInfo>,
    /// The nodes that are still running.
    pub(super) left: Vec<DevNode>,
    /// The total number of nodes in the cluster.
    pub(super) size: usize,
    pub(super) state: &'a DevState,
}

impl Loss<'_> {
    /// Returns the largest set of running nodes that can reach each other. Ties go to the side with
    /// the previous leader.
    fn largest_side(&self) -> Vec<DevNode> {
        let side = |node: &DevNode| {
            let reaches = |other: &&DevNode| !self.state.faults.separates(&node.name, &other.name);
            self.left.iter().filter(reaches).cloned().collect::<Vec<_>>()
        };
        let led = |node: &DevNode| self.before.as_ref().is_some_and(|it| it.name == node.name);
        let sides = self.left.iter().map(side);
        sides.max_by_key(|side| (side.len(), side.iter().any(led))).unwrap_or_default()
    }
}

/// Reports how long it takes until a write succeeds, and whether the leader has changed.
pub(super) async fn report_recovery(loss: Loss<'_>) -> Result<(), Failure> {
    let side = loss.largest_side();
    let lives = |leader: &LeaderInfo| side.iter().any(|node| node.name == leader.name);
    let needed = majority(loss.size);
    if side.len() < needed {
        let left = side.len();
        let size = loss.size;
        let (are, hint) = if left < loss.left.len() {
            ("connected", "`heal`")
        } else {
            ("running", "`start MEMBER`")
        };
        return write(format!(
            "          writes are unavailable: {left} of {size} members are {are}, but a quorum \
             requires {needed}; try {hint}\n"
        ));
    }
    let probes: Vec<Probe> = side.iter().map(|node| Probe::new(node, TIMEOUT)).collect();
    let own = probes.clone();
    let at = loss.at;
    let writes = task::spawn(async move {
        let tries: Vec<_> = own.iter().map(|probe| || probe.clone().writes()).collect();
        first_write(&tries, at).await
    });
    // With authentication enabled, the status request fails too, so the previous leader is unknown.
    if let Some(probe) = probes.first().filter(|_| loss.before.is_none())
        && probe.is_rejected().await
    {
        writes.abort();
        return write(
            "          cannot measure the outage: authentication is enabled, and `dev` only has \
             credentials with --secure\n",
        );
    }
    let leads = match loss.before {
        Some(ref before) if lives(before) => None,
        ref before => timeout(LIMIT, next_leader(&probes, before.as_ref())).await.ok(),
    };
    let led_at = loss.at.elapsed();
    let leads =
        leads.map(|LeaderInfo { name, term }| format!("{name} is the leader (term {term})"));
    match (writes.await.ok().flatten(), leads) {
        (Some(took), Some(leads)) if took < led_at => {
            // The leader was observed after the first write, so the time of its election is unknown.
            write(format!("{} writes accepted again; {leads}\n", stamp(took)))
        }
        (took, leads) => {
            if let Some(leads) = leads {
                write(format!("{} {leads}\n", stamp(led_at)))?;
            }
            match took {
                Some(took) if loss.before.as_ref().is_some_and(lives) => {
                    write(format!("{} writes accepted; the leader was not affected\n", stamp(took)))
                }
                Some(took) => write(format!("{} writes accepted again\n", stamp(took))),
                None => write(format!("{} no write has succeeded yet\n", stamp(at.elapsed()))),
            }
        }
    }
}

/// Waits until the leader or term differs from `before`.
async fn next_leader(probes: &[Probe], before: Option<&LeaderInfo>) -> LeaderInfo {
    loop {
        match leader(probes).await {
            Some(found) if Some(&found) != before => return found,
            _ => sleep(Duration::from_millis(2)).await,
        }
    }
}

/// Formats an elapsed time, such as `+331 ms`, padded to a fixed width.
pub(super) fn stamp(took: Duration) -> String {
    format!("{:<9}", format!("+{} ms", took.as_millis()))
}
