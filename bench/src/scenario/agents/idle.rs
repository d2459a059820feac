//! Measures the server-side cost of many idle agents.

use super::fleet::{get, start_servers};
use crate::harness::cluster::{Node, memory};
use crate::harness::setup::Setup;
use crate::load::plain::agents::SimulatedAgents;
use crate::load::stats::cpu;

use std::thread::sleep;
use std::time::Duration;
use xtask::Result;

const WINDOW: Duration = Duration::from_secs(30);

/// Runs `count` idle agents and prints each server's CPU and memory usage. Fails if any agent is
/// marked as failed.
pub(super) fn measure(setup: &Setup, count: u32) -> Result {
    let servers = start_servers(setup)?;
    let http = servers.nodes.first().ok_or("no servers are running")?.address(0);
    let alive = || get(&http, "/v1/health/state/passing");
    let crowd = SimulatedAgents::start(servers.endpoints(), count);
    let expected = count as usize + servers.nodes.len();
    let before = servers.wait("register every agent", || {
        sleep(Duration::from_secs(1));
        alive().ok().filter(|it| it.as_array().is_some_and(|all| all.len() == expected))
    });
    let before =
        before.map_err(|error| format!("{error}{}", crowd.failure().unwrap_or_default()))?;
    // Wait for every agent to finish its initial sync with the catalog.
    sleep(Duration::from_secs(5));
    let leader = servers.leader_of("consul")?.pid();
    let used = || servers.pids().iter().map(|it| cpu::used(&[*it])).collect::<Result<Vec<_>>>();
    let start = used()?;
    sleep(WINDOW);
    let end = used()?;
    if let Some(error) = crowd.failure() {
        return Err(error.into());
    }
    if alive()? != before {
        return Err("an idle agent was incorrectly marked as failed".into());
    }
    println!("\n{count} idle agents:");
    for (pid, (start, end)) in servers.nodes.iter().map(Node::pid).zip(start.into_iter().zip(end)) {
        let role = if pid == leader { "leader" } else { "follower" };
        let cores = end.saturating_sub(start).div_duration_f64(WINDOW);
        println!("  {role}: {cores:.2} cores, {} MiB", memory(pid) >> 20);
    }
    Ok(())
}
