//! Measures write outages in the same way as `gap`, but over the ZooKeeper and Consul protocols.

use super::call::Call;
use super::connection::Connection;
use crate::load::gap;
use rustix::process::Signal;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use xtask::Result;

/// Sends `signal` to the process returned by `leader`, and returns how long writes were
/// unavailable. Key 0 must exist.
///
/// Each write reuses an idle connection to its member or opens a new one, so the outage includes
/// the time to reconnect and, for ZooKeeper, to create a new session.
pub(crate) fn measure(
    addresses: &[String],
    write: &Call,
    leader: impl FnOnce() -> Result<u32>,
    signal: Signal,
) -> Result<Duration> {
    let member = |address: &String| {
        Arc::new(Member { address: address.clone(), write: write.clone(), idle: Mutex::default() })
    };
    let members = addresses.iter().map(member).collect();
    gap::measure_with(members, |member, _| write_at(member), leader, signal)
}

struct Member {
    address: String,
    write: Call,
    idle: Mutex<Vec<Connection>>,
}

async fn write_at(member: Arc<Member>) -> Result {
    let reused = member.idle.lock().await.pop();
    let mut connection = match reused {
        Some(connection) => connection,
        None => Connection::open(&member.address, &member.write).await?,
    };
    connection.call(&member.write, 0).await?;
    member.idle.lock().await.push(connection);
    Ok(())
}
