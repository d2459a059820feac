//! Checks how the servers handle host reboots and delayed agent heartbeats.

use super::history::History;
use super::log::Log;
use crate::record::describe;

/// Checks that a heartbeat only ends sessions that were requested during an earlier boot of the
/// host.
pub(super) fn check_reboots(history: &History, log: &Log) -> Result<(), String> {
    for ended in &log.ended_by_reboot {
        let boot = history.session_boots.get(&ended.session);
        if boot.is_none_or(|boot| ended.reported_boot.is_none_or(|reported| *boot >= reported)) {
            return Err(format!(
                "a heartbeat from boot {} ended session {}, which was requested during boot {}",
                describe::optional(ended.reported_boot),
                ended.session,
                describe::optional(boot)
            ));
        }
    }
    Ok(())
}

/// Checks that a node does not rejoin after `force-leave` because of a heartbeat from an agent that
/// had already stopped.
pub(super) fn check_forced_leaves(history: &History, log: &Log) -> Result<(), String> {
    for leave in &log.forced_leaves {
        for heartbeat in &history.late_heartbeats {
            if heartbeat.node == leave.node
                && heartbeat.agent_stopped < leave.at
                && heartbeat.revision > leave.revision
            {
                return Err(format!(
                    "a heartbeat for node {} was accepted at revision {}, after the force-leave \
                     at revision {}, although its agent had already stopped",
                    leave.node, heartbeat.revision.0, leave.revision.0
                ));
            }
        }
    }
    Ok(())
}
