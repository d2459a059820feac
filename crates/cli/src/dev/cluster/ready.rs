//! Waits until the nodes of a dev cluster are ready.

use super::probe::{LeaderInfo, Probe, leader};
use super::state::{ClusterDir, DevMember};
use crate::failure::Failure;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Interval between readiness checks.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Timeout for a single request.
const TIMEOUT: Duration = Duration::from_millis(500);
/// Overall timeout. It is generous so that slow machines do not cause failures.
const LIMIT: Duration = Duration::from_secs(60);

/// Waits until each node [is ready](Probe::is_ready).
pub(crate) async fn wait(
    home: &ClusterDir,
    members: &[DevMember],
) -> Result<Option<LeaderInfo>, Failure> {
    let until = Instant::now() + LIMIT;
    let probes: Vec<Probe> =
        members.iter().map(|member| Probe::new(&member.node, TIMEOUT)).collect();
    for (member, probe) in members.iter().zip(&probes) {
        while !probe.is_ready().await && !probe.is_rejected().await {
            // This member may be waiting for one that has exited.
            if let Some(exited) = members.iter().find(|it| it.alive().is_none()) {
                return Err(failure(home, exited, "exited"));
            }
            if Instant::now() >= until {
                let what = format!("was not ready within {} s", LIMIT.as_secs());
                return Err(failure(home, member, &what));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
    Ok(leader(&probes).await)
}

fn failure(home: &ClusterDir, member: &DevMember, what: &str) -> Failure {
    let name = &member.node.name;
    let path = home.log(&member.node);
    Failure::error(format!("{name} {what}; last lines of {}:\n{}", path.display(), tail(&path)))
}

/// Returns the last lines of a log file.
fn tail(path: &std::path::Path) -> String {
    const LINES: usize = 10;
    let text = std::fs::read(path).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let lines: Vec<&str> = text.lines().collect();
    let from = lines.len().saturating_sub(LINES);
    lines.iter().skip(from).map(|line| format!("  {line}\n")).collect()
}
