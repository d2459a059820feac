//! Checks sync latency, damaged checkpoints, free disk space, file descriptor usage and the age of backups.

use crate::doctor::facts::ClusterFacts;
use crate::doctor::finding::{Found, Severity};
use crate::size::size;

/// Slower syncs delay writes noticeably and, if frequent, disturb elections.
pub(super) const SLOW_SECONDS: f64 = 0.032;
/// Close to an election timeout; etcd's own alert has the same threshold.
pub(super) const HALTING_SECONDS: f64 = 0.5;

/// The minimum sample count for a 99th percentile.
const SYNCS_MIN: f64 = 200.0;

/// A slow disk has few samples. From so many on their median counts, which is not above the 99th percentile.
const SYNCS_FOR_MEDIAN_MIN: f64 = 10.0;

/// The share of the file descriptor limit that triggers a finding.
const FILES_SHARE: f64 = 0.8;

/// The minimum free share of a disk.
const FREE_SHARE: f64 = 0.1;
/// A small share of a large disk is no problem while this much is free beyond what the member needs.
const AMPLE_BYTES: f64 = 10e9;
/// The least that a member of release 0.1 needs, which does not report its need.
const SPARE_BYTES: f64 = 256.0 * 1024.0 * 1024.0;

/// Members whose p99 sync latency since their start is high.
pub(super) fn syncs(cluster: &ClusterFacts) -> Found {
    let mut known = cluster.with_metrics().filter(|(_, it)| !it.syncs.is_empty()).peekable();
    known.peek()?;
    let findings = known.filter_map(|(node, metrics)| {
        let seconds = hundredth(&metrics.syncs)?;
        let severity =
            if seconds >= HALTING_SECONDS { Severity::Warning } else { Severity::Notice };
        let name = node.name();
        let problem = format!("the p99 sync latency of {name} is above {:.0} ms", seconds * 1e3);
        let impact = "every write waits for the disks of a majority";
        let remedy = format!("give it a dedicated disk, and measure it on {name}: {MEASURE}");
        (seconds >= SLOW_SECONDS).then(|| severity.finding(problem, impact, remedy))
    });
    Some(findings.collect())
}

const MEASURE: &str = "trimaran doctor --data-dir DIR";

/// The highest bucket bound that more than 1% of the syncs exceed.
fn hundredth(syncs: &[(f64, f64)]) -> Option<f64> {
    let all = syncs.last().map(|(_, count)| *count).filter(|all| *all >= SYNCS_FOR_MEDIAN_MIN)?;
    let share = if all >= SYNCS_MIN { 0.01 } else { 0.5 };
    let slower = syncs.iter().filter(|(_, count)| all - count > all * share);
    slower.map(|(bound, _)| *bound).reduce(f64::max)
}

/// Members that have found a damaged checkpoint. They replace it, but its cause may remain.
pub(super) fn checkpoints(cluster: &ClusterFacts) -> Found {
    let known =
        cluster.with_metrics().filter_map(|(node, it)| Some((node, it.damaged_checkpoints?)));
    let mut known = known.peekable();
    known.peek()?;
    let findings = known.filter(|(_, count)| *count > 0.0).map(|(node, _)| {
        let problem = format!("{} has found a damaged checkpoint since it started", node.name());
        let impact = "it writes a new one, but its disk may lose more data";
        let remedy = "check or replace that disk; the node's log names the file or the shard, and a restart clears this finding";
        Severity::Warning.finding(problem, impact, remedy)
    });
    let damaged = cluster
        .with_metrics()
        .filter(|(_, it)| it.unreadable_values > Some(0.0) || it.damaged_chunks > Some(0.0));
    let unreadable = damaged.map(|(node, _)| {
        let problem = format!("{} has large values that its disk cannot give", node.name());
        let impact = "it asks its peers for them. If none has one, requests for it fail, and a write that compares it stops the shard";
        let remedy = "start the members that are down, and wait. If this stays, run trimaran doctor --lost-keys, delete or overwrite the keys that it lists, and compact (several shards need --auto-compaction-retention for that). If a shard has stopped on all members, see trimaran recover quorum --drop-lost-values";
        Severity::Critical.finding(problem, impact, remedy)
    });
    Some(unreadable.chain(findings).collect())
}

/// Members that are close to their limit of open files.
pub(super) fn files(cluster: &ClusterFacts) -> Found {
    let mut known =
        cluster.with_metrics().filter_map(|(node, it)| Some((node, it.files?))).peekable();
    known.peek()?;
    let findings = known.filter(|(_, (open, most))| *open > most * FILES_SHARE);
    let findings = findings.map(|(node, (open, most))| {
        let problem =
            format!("{} has {open} files and sockets open, of a limit of {most}", node.name());
        let impact = "at the limit it refuses clients and cannot open its own files";
        Severity::Warning.finding(problem, impact, "ulimit -n 65536 before it starts")
    });
    Some(findings.collect())
}

/// Members whose disks are smaller than the sizing guide asks for, or will soon be full.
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
        let problem = format!("{name}'s disk has {} of {} left", size(free as u64), size(all as u64));
        let impact = format!(
            "it needs {} free to catch up after any absence; writes stop when a majority of disks is full",
            size(needs as u64)
        );
        let remedy = "free space there, or move the data directory to a larger disk";
        let is_low = free < all * FREE_SHARE && free < needs + AMPLE_BYTES;
        (free < needs || is_low).then(|| severity.finding(problem, impact, remedy))
    });
    Some(findings.collect())
}

/// A day, and time for the next daily backup.
const BACKUP_AGE_SECONDS_MAX: f64 = 26.0 * 3600.0;

/// The age of the last complete backup. Members forget the last backup when they restart, so its age is unknown until one of them has run for long.
pub(super) fn backups(cluster: &ClusterFacts) -> Found {
    let metrics = || cluster.with_metrics().map(|(_, metrics)| metrics);
    let problem = match metrics().filter_map(|it| it.backup_age).min_by(f64::total_cmp) {
        Some(age) if age > BACKUP_AGE_SECONDS_MAX => {
            format!("the last complete backup was stored {:.0} hours ago", age / 3600.0)
        }
        Some(_) => return Some(Vec::new()),
        None if cluster.is_for_development() => return Some(Vec::new()),
        None if metrics().any(|it| it.age > Some(BACKUP_AGE_SECONDS_MAX)) => {
            "no complete backup was stored for more than a day".into()
        }
        None => return None,
    };
    let impact = "replicas do not protect against a mistaken deletion, or the loss of a majority";
    let remedy = "read the log of the backup job, or set one up: trimaran snapshot schedule --help";
    Some(vec![Severity::Notice.finding(problem, impact, remedy)])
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
        assert_eq!(with(&[(0.512, 1.0), (f64::INFINITY, 9.0)]), Some(Vec::new()), "too few");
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
            Some((Severity::Notice, "n1's disk has 9.0 GB of 100 GB left".into()))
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
        assert_eq!(problem, "n1 has 801 files and sockets open, of a limit of 1000");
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
    fn the_newest_backup_that_a_member_knows_counts() {
        assert_eq!(backup_findings(100.0, [Some(50.0), Some(1.0), None]), Some(0));
        assert_eq!(backup_findings(100.0, [Some(50.0), Some(30.0), None]), Some(1));
        assert_eq!(backup_findings(100.0, [None; 3]), Some(1));
        assert_eq!(backup_findings(1.0, [None; 3]), None);
    }
}
