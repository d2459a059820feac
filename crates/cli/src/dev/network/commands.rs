//! Implements `slow`, `partition` and `heal`, for the prompt and for other terminals.

use super::relay;
use crate::dev::actions::{current_leader, removed, running};
use crate::dev::cluster::faults::{Faults, parse_sides};
use crate::dev::cluster::state::{ClusterDir, DevState};
use crate::dev::downtime::{self, Loss, stamp};
use crate::failure::Failure;
use crate::output::write;
use flags::duration;
use std::time::{Duration, Instant};

/// The longest delay. A longer one cannot be told from a partition.
const DELAY_MAX: Duration = Duration::from_secs(60);

/// Delays everything that a node receives, from clients and from other nodes. A delay of zero ends that.
pub(crate) async fn slow(home: &ClusterDir, name: &str, delay: &str) -> Result<(), Failure> {
    let by = duration::parse(delay).map_err(Failure::arguments)?;
    if by > DELAY_MAX {
        return Err(Failure::arguments(format!(
            "{delay} is too long; the longest delay is {DELAY_MAX:?}\n  try: `pause {name}`"
        )));
    }
    home.load_existing()?.member(name)?;
    if by.is_zero() {
        change(home, |faults| faults.slow.retain(|node, _| node != name)).await?;
        return write(format!("{name} is not slow any more\n"));
    }
    change(home, |faults| faults.slow.extend([(name.to_owned(), by)])).await?;
    write(format!("{name} receives everything {} ms late\n", by.as_millis()))
}

/// Replaces the partition, and reports how long writes were unavailable on its largest side.
pub(crate) async fn partition(home: &ClusterDir, sides: &str) -> Result<(), Failure> {
    let state = home.load_existing()?;
    let sides = parse_sides(sides, &state.names())?;
    let before = current_leader(&state).await;
    let size = state.nodes.len() - removed(&state).await.len();
    let at = Instant::now();
    let state = change(home, |faults| faults.sides = sides).await?;
    write(format!("{} {}\n", stamp(Duration::ZERO), state.faults))?;
    downtime::report_recovery(Loss { at, before, left: running(&state), size, state: &state }).await
}

/// Ends the partition and all delays.
pub(crate) async fn heal(home: &ClusterDir) -> Result<(), Failure> {
    if home.load_existing()?.faults.is_empty() {
        return write("the network has no faults\n");
    }
    change(home, |faults| *faults = Faults::default()).await?;
    write("the network is healed\n")
}

/// Stores other faults, and returns once the relays of the running nodes apply them.
async fn change(home: &ClusterDir, edit: impl FnOnce(&mut Faults)) -> Result<DevState, Failure> {
    let lock = home.lock()?;
    let mut state = home.load_existing()?;
    if !state.any_alive() {
        let start = home.command("-d");
        return Err(Failure::error(format!("no node is running\n  try: `{start}` first")));
    }
    if !state.relayed {
        return Err(Failure::error(format!(
            "this cluster runs without relays, so its network cannot be disturbed\n  \
             try: `{}`, then start it without --direct",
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
