//! Extracts the values used by the checks from a member's `/metrics` page.

/// The metrics of a single member. Every value is optional, because the member may be running an
/// older version, or etcd.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct MemberMetrics {
    /// The Trimaran version.
    pub version: Option<String>,
    /// The member's clock offset.
    pub clock: Option<Clock>,
    /// The member's uptime, in seconds.
    pub age: Option<f64>,
    /// The log sync latency histogram, as (upper bound in seconds, cumulative count) pairs.
    pub syncs: Vec<(f64, f64)>,
    /// The number of bytes that a compaction would free.
    pub history: Option<f64>,
    /// The history retention period in seconds, or 0 if automatic compaction is disabled.
    pub history_kept: Option<f64>,
    /// The number of open file descriptors, and the limit.
    pub files: Option<(f64, f64)>,
    /// The machine's total memory or the cgroup memory limit, in bytes.
    pub memory_limit: Option<f64>,
    /// The resident memory size, in bytes.
    pub memory: Option<f64>,
    /// The free and total disk space, in bytes.
    pub disk: Option<(f64, f64)>,
    /// The free disk space recommended by the sizing guide, in bytes.
    pub disk_needed: Option<f64>,
    /// The number of damaged checkpoints detected during or since startup.
    pub damaged_checkpoints: Option<f64>,
    /// The total size of large values in bytes. These are stored on disk rather than in memory.
    pub on_disk: Option<f64>,
    /// The number of requested large values that cannot be read.
    pub unreadable_values: Option<f64>,
    /// The number of value chunks that have no intact copy.
    pub damaged_chunks: Option<f64>,
    /// Seconds since the last complete backup, or `None` if the member has not seen a backup since
    /// it started.
    pub backup_age: Option<f64>,
    /// Days until the client or peer certificate expires, whichever comes first.
    pub certificate: Option<i64>,
    /// Days until the first of the member's trusted CAs expires.
    pub authority: Option<i64>,
    /// The TLS files that failed to reload, as (port, file kind) pairs.
    pub unloaded: Vec<(String, String)>,
    /// The IDs of the peers whose host names do not resolve.
    pub unresolved: Vec<u64>,
}

/// The offset between a member's clock and the local clock, in seconds.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Clock {
    /// The offset, which is positive if the member's clock is ahead.
    pub ahead: f64,
    /// The measurement uncertainty, which is half the round-trip time.
    pub uncertainty: f64,
}

impl MemberMetrics {
    /// Parses a metrics page. `requested` and `responded` are the request and response times, in
    /// seconds since the Unix epoch.
    pub fn read(page: &str, requested: f64, responded: f64) -> Self {
        let number = |name: &str| value(page, name)?.parse::<f64>().ok();
        let now = number("trimaran_clock_seconds");
        let clock = now.map(|time| Clock {
            ahead: time - (requested + responded) / 2.0,
            uncertainty: (responded - requested).abs() / 2.0,
        });
        Self {
            version: quoted(page, "trimaran_version{version="),
            clock,
            age: now.zip(number("process_start_time_seconds")).map(|(now, began)| now - began),
            syncs: syncs(page),
            history: number("trimaran_history_bytes"),
            history_kept: number("trimaran_history_kept_seconds"),
            files: number("process_open_fds").zip(number("process_max_fds")),
            memory_limit: number("trimaran_memory_limit_bytes").filter(|bytes| *bytes > 0.0),
            memory: number("process_resident_memory_bytes"),
            disk: number("trimaran_disk_free_bytes").zip(number("trimaran_disk_bytes")),
            disk_needed: number("trimaran_disk_needed_bytes"),
            damaged_checkpoints: number("trimaran_damaged_checkpoints_total"),
            on_disk: number("trimaran_value_stored_bytes"),
            unreadable_values: number("trimaran_values_unreadable"),
            damaged_chunks: number("trimaran_value_chunks_damaged"),
            backup_age: now
                .zip(number("trimaran_last_backup_seconds").filter(|it| *it > 0.0))
                .map(|(now, stored)| now - stored),
            certificate: days_left(page, "trimaran_certificate_expiry_seconds{"),
            authority: days_left(page, "trimaran_authority_expiry_seconds{"),
            unloaded: raised(page, "trimaran_tls_reload_failed{port=")
                .filter_map(|labels| labels.split_once("\",file=\""))
                .map(|(port, file)| (port.to_owned(), file.to_owned()))
                .collect(),
            unresolved: raised(page, "trimaran_peer_unresolved{To=")
                .filter_map(|id| u64::from_str_radix(id.trim_start_matches('n'), 16).ok())
                .collect(),
        }
    }
}

/// Returns the value of an unlabeled metric.
fn value<'a>(page: &'a str, name: &str) -> Option<&'a str> {
    page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))
}

/// Returns the labels of each series that starts with `begins` and has the value 1. The outer
/// quotes are stripped.
fn raised<'a>(page: &'a str, begins: &'a str) -> impl Iterator<Item = &'a str> {
    page.lines()
        .filter_map(move |line| line.strip_prefix(begins)?.strip_prefix('"')?.strip_suffix("\"} 1"))
}

/// Returns the quoted string that follows `begins`.
fn quoted(page: &str, begins: &str) -> Option<String> {
    let rest = page.lines().find_map(|line| line.strip_prefix(begins)?.strip_prefix('"'))?;
    rest.split_once('"').map(|(text, _)| text.to_owned())
}

/// Returns the number of whole days until the earliest timestamp among the series that start with
/// `begins`, according to the member's clock.
fn days_left(page: &str, begins: &str) -> Option<i64> {
    let now = value(page, "trimaran_clock_seconds")?.parse::<f64>().ok()?;
    let ends = |line: &str| {
        let (_, time) = line.strip_prefix(begins)?.split_once("} ")?;
        time.parse::<f64>().ok()
    };
    let first = page.lines().filter_map(ends).min_by(f64::total_cmp)?;
    #[expect(clippy::cast_possible_truncation, reason = "a time in days is small")]
    let days = ((first - now) / (24.0 * 3600.0)).floor() as i64;
    Some(days)
}

fn syncs(page: &str) -> Vec<(f64, f64)> {
    let bucket = |line: &str| {
        let rest = line.strip_prefix("etcd_disk_wal_fsync_duration_seconds_bucket{le=\"")?;
        let (bound, count) = rest.split_once("\"} ")?;
        Some((bound.parse().ok()?, count.parse().ok()?))
    };
    page.lines().filter_map(bucket).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = "\
# HELP trimaran_version Which trimaran this is: 1.
trimaran_version{version=\"0.1.0\"} 1
trimaran_clock_seconds 1003.5
process_start_time_seconds 1000.5
trimaran_certificate_expiry_seconds{shown_to=\"clients\"} 864000
trimaran_certificate_expiry_seconds{shown_to=\"peers\"} 270000
trimaran_history_bytes 12
trimaran_history_kept_seconds 3600
etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.001\"} 9
etcd_disk_wal_fsync_duration_seconds_bucket{le=\"+Inf\"} 12
process_open_fds 48
process_max_fds 20000
trimaran_disk_free_bytes 5
trimaran_disk_bytes 9
";

    #[test]
    fn member_metrics_are_parsed_from_the_metrics_page() {
        let read = MemberMetrics::read(PAGE, 1000.0, 1001.0);
        assert_eq!(read.version.as_deref(), Some("0.1.0"));
        assert_eq!(read.clock, Some(Clock { ahead: 3.0, uncertainty: 0.5 }));
        assert_eq!(read.age, Some(3.0));
        assert_eq!(read.syncs, [(0.001, 9.0), (f64::INFINITY, 12.0)]);
        assert_eq!((read.history, read.history_kept), (Some(12.0), Some(3600.0)));
        assert_eq!(read.files, Some((48.0, 20000.0)));
        assert_eq!(read.disk, Some((5.0, 9.0)));
        assert_eq!(read.certificate, Some(3), "the peer certificate expires first");
    }

    #[test]
    fn missing_metrics_stay_unknown() {
        for page in ["", "trimaran_clock_seconds", "trimaran_clock_seconds x\n\u{0}", "{}\" 1"] {
            assert_eq!(MemberMetrics::read(page, 0.0, 0.0), MemberMetrics::default(), "{page:?}");
        }
    }
}
