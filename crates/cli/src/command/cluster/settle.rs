//! Waits for shards to finish moving to their assigned members.

use super::shards::cluster_status;
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::output::write;
use diagnosis::cluster_status::ClusterStatus;
use std::time::{Duration, Instant};
use tokio::time::sleep;

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// If there is no progress for this long, print the likely cause.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The progress of an operation.
pub(crate) struct Progress {
    /// The progress message, which is printed whenever it changes. Empty messages are skipped.
    pub(crate) line: String,
    /// Whether the operation has finished.
    pub(crate) done: bool,
}

impl Progress {
    /// Reports that `some` out of `all` shards or replicas of `what` are in place.
    pub(crate) fn in_place(what: &str, some: usize, all: usize) -> Self {
        Self { line: format!("{what}: {some} of {all} in place"), done: some == all }
    }
}

/// Returns the progress message for a draining member.
pub(crate) fn shards_left(name: &str, id: u64, cluster_status: &ClusterStatus) -> String {
    match cluster_status.shards_at(id) {
        0 => format!("{name} is drained"),
        1 => format!("{name}: 1 shard remaining"),
        left => format!("{name}: {left} shards remaining"),
    }
}

/// Polls until the operation finishes, with no time limit. If the user interrupts the command, the
/// operation continues in the cluster.
pub(crate) async fn settle(
    context: &ClientContext,
    progress: impl Fn(&ClusterStatus) -> Result<Progress, Failure>,
) -> Result<(), Failure> {
    let mut printed = String::new();
    let mut since = Some(Instant::now());
    loop {
        let cluster_status = cluster_status(context).await?;
        let Progress { line, done } = progress(&cluster_status)?;
        if line != printed && !line.is_empty() {
            write(format!("{line}\n"))?;
            printed = line;
            since = Some(Instant::now());
        } else if since.is_some_and(|since| since.elapsed() > STALL_TIMEOUT) {
            for stalled in cluster_status.stalled_moves() {
                write(format!("{stalled}\n"))?;
            }
            write(stuck(&cluster_status.leaderless()))?;
            since = None;
        }
        if done {
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the message for a stalled operation, listing any shards that have no leader.
fn stuck(leaderless: &[String]) -> String {
    let seconds = STALL_TIMEOUT.as_secs();
    let (why, hint) = match leaderless {
        [] => (String::new(), "trimaran events"),
        [one] => (format!(": {one} has no known leader"), "trimaran shard list"),
        all => (format!(": {} have no known leader", all.join(", ")), "trimaran shard list"),
    };
    format!("no progress for {seconds} s{why}; still waiting\n  try: {hint}\n")
}

#[cfg(test)]
mod tests {
    use super::stuck;

    #[test]
    fn stall_message_names_the_shards_without_a_leader() {
        let output = stuck(&["orders 11".into()]);
        assert_eq!(
            output,
            "no progress for 30 s: orders 11 has no known leader; still waiting\n  try: trimaran shard list\n"
        );
        assert!(stuck(&[]).starts_with("no progress for 30 s; still waiting"));
        assert!(stuck(&["a 0".into(), "a 1".into()]).contains("a 0, a 1 have no known leader"));
    }
}
