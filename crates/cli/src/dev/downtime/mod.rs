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

/// A fault and the remaining nodes.
pub(super) struct Loss<'a> {
    /// The time of the failure.
    pub(super) at: Instant,
    /// The previous leader.
    pub(super) before: Option<LeaderInfo>,
    /// The nodes that run.
    pub(super) left: Vec<DevNode>,
    /// How many nodes the cluster has.
    pub(super) size: usize,
    pub(super) state: &'a DevState,
}

impl Loss<'_> {
    /// The largest group of running nodes that reach each other. Of equal ones, that of the previous leader.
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

/// Prints when a new leader is elected and when writes are accepted again.
pub(super) async fn report_recovery(loss: Loss<'_>) -> Result<(), Failure> {
    let side = loss.largest_side();
    let lives = |leader: &LeaderInfo| side.iter().any(|node| node.name == leader.name);
    let needed = majority(loss.size);
    if side.len() < needed {
        let left = side.len();
        let size = loss.size;
        let (are, remedy) = if left < loss.left.len() {
            ("connected", "`heal`")
        } else {
            ("running", "`start` one")
        };
        return write(format!(
            "          writes are unavailable: {left} of {size} nodes are {are} and {needed} are needed; \
             {remedy}\n"
        ));
    }
    let probes: Vec<Probe> = side.iter().map(|node| Probe::new(node, TIMEOUT)).collect();
    let own = probes.clone();
    let at = loss.at;
    let writes = task::spawn(async move {
        let tries: Vec<_> = own.iter().map(|probe| || probe.clone().writes()).collect();
        first_write(&tries, at).await
    });
    // With authentication, the status does not name the leader either.
    if let Some(probe) = probes.first().filter(|_| loss.before.is_none())
        && probe.is_refused().await
    {
        writes.abort();
        return write(
            "          the outage is not measured: authentication is on, and only `dev --secure` has a user\n",
        );
    }
    let leads = match loss.before {
        Some(ref before) if lives(before) => None,
        ref before => timeout(LIMIT, next_leader(&probes, before.as_ref())).await.ok(),
    };
    let led_at = loss.at.elapsed();
    let leads = leads.map(|LeaderInfo { name, term }| format!("{name} leads (term {term})"));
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
                Some(took) => write(format!("{} writes accepted again\n", stamp(took))),
                None => write(format!("{} no write was accepted so far\n", stamp(at.elapsed()))),
            }
        }
    }
}

/// Waits for a leader other than the one before.
async fn next_leader(probes: &[Probe], before: Option<&LeaderInfo>) -> LeaderInfo {
    loop {
        match leader(probes).await {
            Some(found) if Some(&found) != before => return found,
            _ => sleep(Duration::from_millis(2)).await,
        }
    }
}

/// The elapsed time, such as `+331 ms`, padded to a fixed width.
pub(super) fn stamp(took: Duration) -> String {
    format!("{:<9}", format!("+{} ms", took.as_millis()))
}
