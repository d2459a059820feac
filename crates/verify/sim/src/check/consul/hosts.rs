//! Checks what the servers conclude from reboots and from delayed heartbeats.

use super::history::History;
use super::log::Log;

/// A heartbeat ends only sessions that were requested in an earlier boot than its own.
pub(super) fn check_reboots(history: &History, log: &Log) -> Result<(), String> {
    for ended in &log.ended_by_reboot {
        let boot = history.session_boots.get(&ended.session);
        if boot.is_none_or(|boot| ended.reported_boot.is_none_or(|reported| *boot >= reported)) {
            return Err(format!("a heartbeat ended a session of boot {boot:?}: {ended:?}"));
        }
    }
    Ok(())
}

/// An agent that had stopped before its node was forced to leave does not bring the node back.
pub(super) fn check_forced_leaves(history: &History, log: &Log) -> Result<(), String> {
    for leave in &log.forced_leaves {
        for heartbeat in &history.late_heartbeats {
            if heartbeat.node == leave.node
                && heartbeat.agent_stopped < leave.at
                && heartbeat.revision > leave.revision
            {
                return Err(format!("{heartbeat:?} was accepted after {leave:?}"));
            }
        }
    }
    Ok(())
}
