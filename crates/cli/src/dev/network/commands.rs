//! Implements `slow`, `partition` and `heal`, both at the prompt and as `trimaran dev` subcommands.

use super::{dialler, relay};
use crate::dev::actions::{current_leader, removed, running};
use crate::dev::cluster::faults::{Faults, parse_sides};
use crate::dev::cluster::state::{ClusterDir, DevState};
use crate::dev::downtime::{self, Loss, stamp};
use crate::failure::Failure;
use crate::output::write;
use flags::duration;
use std::time::{Duration, Instant};

/// Maximum delay. Anything longer is indistinguishable from a partition.
const DELAY_MAX: Duration = Duration::from_secs(60);

/// Delays all traffic to a node, from both clients and other nodes. A zero delay removes the fault.
pub(crate) async fn slow(home: &ClusterDir, name: &str, delay: &str) -> Result<(), Failure> {
    let by = duration::parse(delay).map_err(Failure::arguments)?;
    if by > DELAY_MAX {
        return Err(Failure::arguments(format!(
            "{delay} is too long; the maximum delay is {}s\n  try: `pause {name}`",
            DELAY_MAX.as_secs()
        )));
    }
    home.load_existing()?.member(name)?;
    if by.is_zero() {
        change(home, |faults| faults.slow.retain(|node, _| node != name)).await?;
        return write(format!("traffic to {name} is no longer delayed\n"));
    }
    change(home, |faults| faults.slow.extend([(name.to_owned(), by)])).await?;
    write(format!("traffic to {name} is now delayed by {} ms\n", by.as_millis()))
}

/// Replaces any existing partition, and reports how long writes were unavailable on the largest
/// side.
pub(crate) async fn partition(home: &ClusterDir, sides: &str) -> Result<(), Failure> {
    let state = home.load_existing()?;
    let sides = parse_sides(sides, &state.names())?;
    // If the relays cannot tell which node opened a connection, they would let all traffic through.
    if let Some(member) = state.nodes.first() {
        dialler::scan(&state, member.node.peer_port)
            .map_err(|error| Failure::io("list the connections between the members", &error))?;
    }
    let before = current_leader(&state).await;
    let size = state.nodes.len() - removed(&state).await.len();
    let at = Instant::now();
    let state = change(home, |faults| faults.sides = sides).await?;
    write(format!("{} {}\n", stamp(Duration::ZERO), state.faults))?;
    downtime::report_recovery(Loss { at, before, left: running(&state), size, state: &state }).await
}

/// Heals the partition and removes all delays.
pub(crate) async fn heal(home: &ClusterDir) -> Result<(), Failure> {
    if home.load_existing()?.faults.is_empty() {
        return write("the network has no faults\n");
    }
    change(home, |faults| *faults = Faults::default()).await?;
    write("the network is healed\n")
}

/// Updates the stored faults, and waits until the relays of all running nodes have applied them.
async fn change(home: &ClusterDir, edit: impl FnOnce(&mut Faults)) -> Result<DevState, Failure> {
    let lock = home.lock()?;
    let mut state = home.load_existing()?;
    if !state.any_alive() {
        let start = home.command("-d");
        return Err(Failure::error(format!(
            "the cluster is not running\n  try: run `{start}` first"
        )));
    }
    if !state.is_relayed() {
        return Err(Failure::error(format!(
            "cannot inject network faults because this cluster runs without relays\n  \
             try: run `{}`, then start the cluster again, without --direct",
            home.command("stop")
        )));
    }
    edit(&mut state.faults);
    home.store(&lock, &state)?;
    drop(lock);
    let running = running(&state);
    for node in state.plan() {
        relay::reload(&node, running.contains(&node)).await?;
    }
    Ok(state)
}
