//! Measures a write outage as `gap` does, with the connections of this folder.

use super::call::Call;
use super::connection::Connection;
use crate::load::gap;
use rustix::process::Signal;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use xtask::Result;

/// The time without writes after `signal`, which goes to the process that `leader` names just before.
///
/// A write takes an idle connection to its member or opens one, so the outage includes connecting again, and for
/// ZooKeeper a new session. The key 0 must exist.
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
