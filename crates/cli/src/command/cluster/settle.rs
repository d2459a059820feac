//! Waits until shards have reached their planned members.

use super::shards::cluster_status;
use crate::command::context::ClientContext;
use crate::command::write;
use crate::failure::Failure;
use diagnosis::cluster_status::ClusterStatus;
use std::io::Write;
use std::time::{Duration, Instant};
use tokio::time::sleep;

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// After this long without progress, the likely cause is printed.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The progress of an operation.
pub(crate) struct Progress {
    /// For people; it is written whenever it changes.
    pub(crate) line: String,
    /// Whether there is nothing more to wait for.
    pub(crate) done: bool,
}

impl Progress {
    /// `there` is (done, total), or `None` if `what` no longer exists.
    pub(crate) fn there(what: &str, there: Option<(usize, usize)>) -> Result<Self, Failure> {
        let (some, all) =
            there.ok_or_else(|| Failure::error(format!("{what} is not there any more")))?;
        Ok(Self { line: format!("{what}: {some} of {all} there"), done: some == all })
    }
}

/// How many shards a member holds that is to hold none.
pub(crate) fn shards_left(name: &str, id: u64, cluster_status: &ClusterStatus) -> String {
    match cluster_status.shards_at(id) {
        0 => format!("{name} holds no shards any more"),
        1 => format!("{name}: 1 shard is still there"),
        left => format!("{name}: {left} shards are still there"),
    }
}

/// Polls until done, without a time limit. If the user interrupts the command, the cluster continues the operation.
pub(crate) async fn settle(
    caller: &ClientContext,
    out: &mut (dyn Write + Send),
    progress: impl Fn(&ClusterStatus) -> Result<Progress, Failure>,
) -> Result<(), Failure> {
    let (mut printed, mut since) = (String::new(), Some(Instant::now()));
    loop {
        let cluster_status = cluster_status(caller).await?;
        let Progress { line, done } = progress(&cluster_status)?;
        if line != printed {
            write(out, format!("{line}\n").as_bytes())?;
            (printed, since) = (line, Some(Instant::now()));
        } else if since.is_some_and(|since| since.elapsed() > STALL_TIMEOUT) {
            write(out, stuck(&cluster_status.leaderless()).as_bytes())?;
            since = None;
        }
        if done {
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Nothing has changed for long; `leaderless` are the shards that nobody leads.
fn stuck(leaderless: &[String]) -> String {
    let seconds = STALL_TIMEOUT.as_secs();
    let (why, hint) = match leaderless {
        [] => (String::new(), "trimaran events"),
        [one] => (format!(": {one} has no leader"), "trimaran shard ls"),
        all => (format!(": {} have no leader", all.join(", ")), "trimaran shard ls"),
    };
    format!("no change for {seconds} s{why}; waiting on\n  try: {hint}\n")
}

#[cfg(test)]
mod tests {
    use super::{Progress, stuck};

    #[test]
    fn who_waits_for_long_is_told_why() {
        let output = stuck(&["orders 11".into()]);
        assert_eq!(
            output,
            "no change for 30 s: orders 11 has no leader; waiting on\n  try: trimaran shard ls\n"
        );
        assert!(stuck(&[]).starts_with("no change for 30 s; waiting on"));
        assert!(stuck(&["a 0".into(), "a 1".into()]).contains("a 0, a 1 have no leader"));
    }

    #[test]
    fn what_is_gone_is_not_waited_for() {
        assert!(Progress::there("orders", None).is_err());
        let progress = Progress::there("orders", Some((2, 2))).expect("it is there");
        assert_eq!((progress.line.as_str(), progress.done), ("orders: 2 of 2 there", true));
    }
}
