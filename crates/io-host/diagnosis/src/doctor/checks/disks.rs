//! Checks sync latency, damaged checkpoints, free disk space, file descriptor usage and backup age.

use crate::doctor::facts::ClusterFacts;
use crate::doctor::finding::{Found, Severity};
use crate::text::size::size;

/// Syncs slower than this noticeably delay writes, and can disrupt elections if they are frequent.
pub(super) const SLOW_SECONDS: f64 = 0.032;
/// Syncs slower than this approach the election timeout. etcd's alerting rules use the same
/// threshold.
pub(super) const STALLING_SECONDS: f64 = 0.5;

/// The minimum number of samples needed to compute a 99th percentile.
const SYNCS_MIN: f64 = 200.0;

/// The minimum number of samples needed to compute a median. A slow disk produces few samples, so
/// the median is used as a lower bound until there are enough for a 99th percentile.
const SYNCS_FOR_MEDIAN_MIN: f64 = 10.0;

/// The fraction of the file descriptor limit above which a member is reported.
const FILES_SHARE: f64 = 0.8;

/// The minimum fraction of a disk that should be free.
const FREE_SHARE: f64 = 0.1;
/// A large disk is not reported, even if the free fraction is low, as long as it has this many
/// bytes to spare beyond what the member needs.
const AMPLE_BYTES: f64 = 10e9;
/// The free space assumed to be needed by members running release 0.1, which do not report this
/// value.
const SPARE_BYTES: f64 = 256.0 * 1024.0 * 1024.0;

/// Reports members with a high p99 sync latency since startup.
pub(super) fn syncs(cluster: &ClusterFacts) -> Found {
    let mut known = cluster.with_metrics().filter(|(_, it)| !it.syncs.is_empty()).peekable();
    known.peek()?;
    let findings = known.filter_map(|(node, metrics)| {
        let seconds = p99_bound(&metrics.syncs)?;
        let severity =
            if seconds >= STALLING_SECONDS { Severity::Warning } else { Severity::Notice };
        let name = node.name();
        let problem = format!("the p99 sync latency of {name} is above {:.0} ms", seconds * 1e3);
        let impact = "writes are slower, because each write must be synced to disk on a majority of \
             members";
        let hint = format!("give the member a dedicated disk, and measure its latency by running this on \
             {name}: {MEASURE}");
        (seconds >= SLOW_SECONDS).then(|| severity.finding(problem, impact, hint))
    });
    Some(findings.collect())
}

const MEASURE: &str = "trimaran doctor --data-dir DIR";

/// Returns the highest bucket bound that is exceeded by more than 1% of syncs.
fn p99_bound(syncs: &[(f64, f64)]) -> Option<f64> {
    let all = syncs.last().map(|(_, count)| *count).filter(|all| *all >= SYNCS_FOR_MEDIAN_MIN)?;
    let share = if all >= SYNCS_MIN { 0.01 } else { 0.5 };
    let slower = syncs.iter().filter(|(_, count)| all - count > all * share);
    slower.map(|(bound, _)| *bound).reduce(f64::max)
}

/// Reports members with damaged checkpoints or unreadable large values. Damaged checkpoints are
/// replaced automatically, but the underlying disk problem may persist.
pub(super) fn checkpoints(cluster: &ClusterFacts) -> Found {
    let known =
        cluster.with_metrics().filter_map(|(node, it)| Some((node, it.damaged_checkpoints?)));
    let mut known = known.peekable();
    known.peek()?;
    let findings = known.filter(|(_, count)| *count > 0.0).map(|(node, _)| {
        let problem = format!("{} has detected a damaged checkpoint since it started", node.name());
        let impact = "the checkpoint is rewritten automatically, but the disk may lose more data";
        let hint = "check or replace the disk; the member's log identifies the affected file or shard. \
             Restarting the member clears this finding";
        Severity::Warning.finding(problem, impact, hint)
    });
    let damaged = cluster
        .with_metrics()
        .filter(|(_, it)| it.unreadable_values > Some(0.0) || it.damaged_chunks > Some(0.0));
    let unreadable = damaged.map(|(node, _)| {
        let problem = format!("{} has large values that cannot be read from disk", node.name());
        let impact = "the member is trying to fetch them from its peers. If no peer has a copy of a \
             value, reading it fails, and a write that compares it halts the shard";
        let hint = "start any members that are down, and wait. If the problem persists, run `trimaran \
             doctor --lost-keys`, delete or overwrite the listed keys, and compact (keyspaces \
             with multiple shards require --auto-compaction-retention). If a shard has halted \
             on all members, see `trimaran recover quorum --drop-lost-values`";
        Severity::Critical.finding(problem, impact, hint)
    });
    Some(unreadable.chain(findings).collect())
}

/// Reports members that are close to their open file limit.
pub(super) fn files(cluster: &ClusterFacts) -> Found {
    let mut known =
        cluster.with_metrics().filter_map(|(node, it)| Some((node, it.files?))).peekable();
    known.peek()?;
    let findings = known.filter(|(_, (open, most))| *open > most * FILES_SHARE);
    let findings = findings.map(|(node, (open, most))| {
        let problem = format!("{} is using {open} of {most} file descriptors", node.name());
        let impact = "at the limit, the member cannot accept connections or open its data files";
        Severity::Warning.finding(
            problem,
            impact,
            "run `ulimit -n 65536` before starting the member",
        )
    });
    Some(findings.collect())
}

/// Reports members that are low on disk space, or have less free space than the sizing guide
/// recommends.
pub(super) fn space(cluster: &ClusterFacts) -> Found {
    let mut known = cluster
        .with_metrics()
        .filter_map(|(node, metrics)| {
            let (free, all) = metrics.disk.filter(|(_, all)| *all > 0.0)?;
            Some((node.name(), free, all, metrics.disk_needed.unwrap_or(SPARE_BYTES)))
        })
        .peekable();
    known.peek()?;
    let findings = known.filter_map(|(name, free, all, needs)| {
        let severity = if free < needs { Severity::Warning } else { Severity::Notice };
        let problem = format!(
            "the disk on {name} has only {} of {} free",
            size(free as u64),
            size(all as u64)
        );
        let impact = format!(
            "the member needs {} of free space to catch up after downtime; writes stop if the \
             disks of a majority are full",
            size(needs as u64)
        );
        let hint = "free up disk space, or move the data directory to a larger disk";
        let is_low = free < all * FREE_SHARE && free < needs + AMPLE_BYTES;
        (free < needs || is_low).then(|| severity.finding(problem, impact, hint))
    });
    Some(findings.collect())
}

/// One day, plus a grace period for the next daily backup to complete.
const BACKUP_AGE_SECONDS_MAX: f64 = 26.0 * 3600.0;

/// Reports if the last complete backup is too old.
///
/// Members do not remember the last backup across restarts. If no member knows of a backup, the
/// result is inconclusive until at least one member has been running for longer than the threshold.
pub(super) fn backups(cluster: &ClusterFacts) -> Found {
    let metrics = || cluster.with_metrics().map(|(_, metrics)| metrics);
    let problem = match metrics().filter_map(|it| it.backup_age).min_by(f64::total_cmp) {
        Some(age) if age > BACKUP_AGE_SECONDS_MAX => {
            format!("the last complete backup was taken {:.0} hours ago", age / 3600.0)
        }
        Some(_) => return Some(Vec::new()),
        None if cluster.is_for_development() => return Some(Vec::new()),
        None if metrics().any(|it| it.age > Some(BACKUP_AGE_SECONDS_MAX)) => {
            "no backup has completed in more than a day".into()
        }
        None => return None,
    };
    let impact =
        "replication does not protect against accidental deletion or the loss of a majority";
    let hint = "check the backup job's log, or schedule backups (see `trimaran snapshot schedule \
         --help`)";
    Some(vec![Severity::Notice.finding(problem, impact, hint)])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::facts::tests::{cluster, nodes};

    fn with(syncs: &[(f64, f64)]) -> Found {
        let mut cluster = cluster(nodes(3));
        cluster.metrics.get_mut(&2).unwrap().syncs = syncs.to_vec();
        super::syncs(&cluster)
    }

    #[test]
    fn disk_is_reported_as_slow_by_its_p99_sync_latency() {
        let last = (f64::INFINITY, 1000.0);
        assert_eq!(with(&[(0.032, 991.0), (0.064, 999.0), last]), Some(Vec::new()));
        let slow = with(&[(0.016, 10.0), (0.032, 900.0), (0.064, 980.0), (0.128, 999.0), last]);
        let slow = &slow.unwrap()[0];
        assert_eq!(slow.problem, "the p99 sync latency of n2 is above 64 ms");
        assert_eq!(slow.severity, Severity::Notice);
        assert_eq!(with(&[(0.512, 900.0), last]).unwrap()[0].severity, Severity::Warning);
        assert_eq!(
            with(&[(0.512, 1.0), (f64::INFINITY, 9.0)]),
            Some(Vec::new()),
            "too few samples"
        );
        assert_eq!(
            with(&[(0.512, 2.0), (f64::INFINITY, 12.0)]).unwrap()[0].severity,
            Severity::Warning
        );
        assert_eq!(with(&[(0.512, 11.0), (f64::INFINITY, 12.0)]), Some(Vec::new()));
        assert_eq!(with(&[]), None);
    }

    #[test]
    fn a_nearly_full_disk_is_reported() {
        let mut cluster = cluster(nodes(3));
        assert_eq!(space(&cluster), None);
        let mut reported = |free, all| {
            cluster.metrics.get_mut(&1).unwrap().disk = Some((free, all));
            cluster.metrics.get_mut(&1).unwrap().disk_needed = Some(0.7e9);
            space(&cluster).unwrap().first().map(|it| (it.severity, it.problem.clone()))
        };
        assert_eq!(reported(20e9, 100e9), None);
        assert_eq!(reported(20e9, 1000e9), None);
        assert_eq!(
            reported(9e9, 100e9),
            Some((Severity::Notice, "the disk on n1 has only 9.0 GB of 100 GB free".into()))
        );
        assert_eq!(reported(0.2e9, 1e9).unwrap().0, Severity::Warning);
    }

    #[test]
    fn a_member_near_its_file_limit_is_reported() {
        let mut cluster = cluster(nodes(3));
        assert_eq!(files(&cluster), None);
        cluster.metrics.get_mut(&1).unwrap().files = Some((800.0, 1000.0));
        assert_eq!(files(&cluster), Some(Vec::new()));
        cluster.metrics.get_mut(&1).unwrap().files = Some((801.0, 1000.0));
        let problem = &files(&cluster).unwrap()[0].problem;
        assert_eq!(problem, "n1 is using 801 of 1000 file descriptors");
    }

    fn backup_findings(uptime_hours: f64, backup_hours: [Option<f64>; 3]) -> Option<usize> {
        let mut cluster = cluster(nodes(3));
        for (metrics, hours) in cluster.metrics.values_mut().zip(backup_hours) {
            metrics.age = Some(uptime_hours * 3600.0);
            metrics.backup_age = hours.map(|it| it * 3600.0);
        }
        backups(&cluster).map(|it| it.len())
    }

    #[test]
    fn backup_age_is_taken_from_the_most_recent_report() {
        assert_eq!(backup_findings(100.0, [Some(50.0), Some(1.0), None]), Some(0));
        assert_eq!(backup_findings(100.0, [Some(50.0), Some(30.0), None]), Some(1));
        assert_eq!(backup_findings(100.0, [None; 3]), Some(1));
        assert_eq!(backup_findings(1.0, [None; 3]), None);
    }
}
