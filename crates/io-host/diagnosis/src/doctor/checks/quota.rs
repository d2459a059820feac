//! Checks quota usage, history size and active alarms.

use crate::cluster_status::{ClusterStatus, DEFAULT};
use crate::doctor::facts::ClusterFacts;
use crate::doctor::finding::{Finding, Found, Severity};
use crate::memory::LowMemory;
use crate::text::size::size;
use base::memory::MemoryShares;
use proto::cause::condition::MemberCondition;
use proto::trimaranpb::{Held, Keyspace};
use std::collections::BTreeSet;

/// The quota usage, in percent, at which a keyspace is reported.
const QUOTA_WARNING_PERCENT: u64 = 80;

/// The history size above which a cluster without a quota is reported.
const HISTORY_BYTES: u64 = 512 << 20;

/// The space used by the `default` keyspace, in bytes.
struct QuotaUsage {
    held: u64,
    /// The number of bytes that a compaction would free.
    history: u64,
    /// Whether automatic compaction is enabled, or `None` if unknown.
    auto_compacts: Option<bool>,
    /// The smallest quota configured on any member.
    quota: Option<u64>,
}

impl QuotaUsage {
    fn of(cluster: &ClusterFacts) -> Self {
        let bytes = |bytes: i64| u64::try_from(bytes).unwrap_or_default();
        let held = cluster.responding().map(|(_, status)| bytes(status.db_size_in_use)).max();
        let quotas = cluster.responding().map(|(_, status)| bytes(status.db_size_quota));
        let reported = cluster.with_metrics().filter_map(|(_, it)| it.history.zip(it.history_kept));
        let most = reported.max_by(|a, b| a.0.total_cmp(&b.0));
        Self {
            held: held.unwrap_or_default(),
            history: most.map_or(0, |(history, _)| history as u64),
            auto_compacts: most.map(|(_, kept)| kept > 0.0),
            quota: quotas.filter(|quota| *quota > 0).min(),
        }
    }

    /// Returns a suggestion for freeing up space.
    fn hint(&self, cluster: &ClusterFacts) -> String {
        match 2 * self.history > self.held {
            true => format!("trimaran ctl compaction {}", cluster.revision()),
            false => {
                let larger = self.quota.unwrap_or_default().saturating_mul(2);
                format!("{}, or start members with --quota-backend-bytes {larger}", self.deletion())
            }
        }
    }

    /// Returns a suggestion for freeing the space used by live data. Deleted keys remain in the
    /// history until it is compacted.
    const fn deletion(&self) -> &'static str {
        if matches!(self.auto_compacts, Some(true)) {
            "delete keys"
        } else {
            "delete keys and compact"
        }
    }
}

/// Returns a suggestion for freeing up space in a keyspace other than `default`.
fn keyspace_hint(cluster: &ClusterFacts, keyspace: &Keyspace, held: &Held) -> String {
    let name = &keyspace.name;
    let deletion = match name.as_str() {
        "zookeeper" => "delete znodes",
        _ if is_like_default(keyspace) => QuotaUsage::of(cluster).deletion(),
        _ if keyspace.shards.len() > 1 => "delete keys (use `del --each-shard` for ranges)",
        _ => "delete keys",
    };
    let larger = held.quota.max(held.stored).saturating_mul(2 * keyspace.shards.len() as u64);
    format!("{deletion}, or run: trimaran keyspace set {name} --quota {larger}")
}

/// Returns true if the keyspace has exactly etcd's semantics, meaning that clients compact it and
/// alarms stay active until disarmed.
fn is_like_default(keyspace: &Keyspace) -> bool {
    keyspace.shards.len() == 1 && !matches!(keyspace.name.as_str(), "zookeeper" | "consul")
}

/// Names the keyspace with the most data in the selected shards, as an addition to a hint. `default`
/// needs no mention, because the other commands use it unless they are told otherwise.
fn where_to_delete(status: &ClusterStatus, is_selected: impl Fn(u64, &Held) -> bool) -> String {
    let stored =
        |group| status.of(group).filter(|it| is_selected(group, it)).map_or(0, |it| it.stored);
    let total = |it: &&Keyspace| it.shards.iter().map(|it| stored(it.group)).sum::<u64>();
    match status.keyspaces.iter().max_by_key(total).filter(|it| total(it) > stored(DEFAULT)) {
        Some(it) if it.shards.len() > 1 => {
            format!(" (start with {}, and use `del --each-shard` for ranges)", it.name)
        }
        Some(it) => format!(" (start with {})", it.name),
        None => String::new(),
    }
}

/// Reports alarms in keyspaces other than `default`, and members that raised an alarm by reaching
/// their memory limit.
fn keyspace_alarms(cluster: &ClusterFacts) -> Vec<Finding> {
    let Some(status) = &cluster.health.cluster_status else { return Vec::new() };
    let all = status.keyspaces.iter().flat_map(|it| status.shards_of(it));
    let members = all.chain(status.of(DEFAULT)).map(|held| held.out_of_memory);
    let members: BTreeSet<u64> = members.filter(|id| *id != 0).collect();
    let out_of_memory = |id| {
        let name = cluster.name(id);
        let place = where_to_delete(status, |_, held| held.out_of_memory == id);
        let hint = format!(
            "{}{place}, or restart {name} with more memory (and a higher --memory-limit, if set); \
             the alarm then clears automatically",
            QuotaUsage::of(cluster).deletion()
        );
        let problem = format!("{name} has reached its memory limit");
        let impact = "some or all of its shards reject writes that need more space";
        Severity::Critical.finding(problem, impact, hint)
    };
    let full = |keyspace: &Keyspace| {
        // Full disks are reported separately.
        let has_alarm = |it: &&Held| it.read_only && it.out_of_memory == 0 && it.full.is_empty();
        let held = status.shards_of(keyspace).filter(has_alarm).max_by_key(|it| it.stored)?;
        let name = &keyspace.name;
        let then = match is_like_default(keyspace) {
            true => format!("then run: trimaran --keyspace {name} ctl alarm disarm"),
            false => "the alarm then clears automatically".to_owned(),
        };
        let problem = format!("an alarm is active in keyspace {name}");
        let hint = format!("{}; {then}", keyspace_hint(cluster, keyspace, held));
        let impact = "writes that need more space are rejected";
        Some(Severity::Critical.finding(problem, impact, hint))
    };
    members.into_iter().map(out_of_memory).chain(status.keyspaces.iter().filter_map(full)).collect()
}

/// Reports active alarms. All members report the same alarms for `default`.
pub(super) fn alarms(cluster: &ClusterFacts) -> Found {
    let mut alarms = BTreeSet::new();
    for error in cluster.health.nodes.iter().flat_map(|node| node.errors()) {
        if let MemberCondition::Alarm { member, kind } = error.condition {
            alarms.insert((member, kind));
        }
    }
    if let Some(held) = cluster.health.cluster_status.as_ref().and_then(|it| it.of(DEFAULT)) {
        alarms.remove(&(held.out_of_memory, "NOSPACE"));
    }
    let full = |id: u64| {
        let mut status = cluster.responding().filter(|(node, _)| node.member.id == id);
        status.any(|(node, _)| node.reports(MemberCondition::NoSpace))
    };
    let finding = |(id, kind): (u64, &str)| {
        let (impact, hint) = match kind {
            "NOSPACE" if full(id) => (
                "too few members have free disk space, so writes are rejected; linearizable \
                 reads also fail if this member's log is behind",
                "free up disk space on the member; the alarm then clears automatically".to_owned(),
            ),
            "NOSPACE" => (
                "all members reject writes until the alarm is disarmed",
                format!(
                    "{}; then run: trimaran ctl alarm disarm",
                    QuotaUsage::of(cluster).hint(cluster)
                ),
            ),
            _ => (
                "the members may have inconsistent data",
                "compare the members with `trimaran ctl endpoint hashkv --cluster`. For each \
                 member that differs, keep a copy of its data directory and replace it; then \
                 run: trimaran ctl alarm disarm"
                    .to_owned(),
            ),
        };
        let problem = format!("alarm {kind} is active on {}", cluster.name(id));
        Severity::Critical.finding(problem, impact, hint)
    };
    Some(alarms.into_iter().map(finding).chain(keyspace_alarms(cluster)).collect())
}

/// Reports keyspaces whose fullest shard is close to its quota. For `default`, history is excluded
/// if it is compacted automatically.
pub(super) fn quota(cluster: &ClusterFacts) -> Found {
    let usage = QuotaUsage::of(cluster);
    let finding = |name: &str, held: u64, quota: u64, hint: String| {
        let percent = held
            .saturating_mul(100)
            .checked_div(quota)
            .filter(|it| *it >= QUOTA_WARNING_PERCENT)?;
        let problem = format!("{name} has used {percent}% of its {} quota", size(quota));
        let impact = "writes will be rejected when the quota is reached";
        Some(Severity::Warning.finding(problem, impact, hint))
    };
    let gone = if usage.auto_compacts == Some(true) { usage.history } else { 0 };
    let held = usage.held.saturating_sub(gone);
    let mut findings =
        Vec::from_iter(finding("default", held, usage.quota.unwrap_or(0), usage.hint(cluster)));
    let Some(status) = &cluster.health.cluster_status else { return Some(findings) };
    for keyspace in &status.keyspaces {
        let shards = keyspace.shards.iter().enumerate();
        let reported = shards.filter_map(|(number, shard)| Some((number, status.of(shard.group)?)));
        if let Some((number, held)) = reported.max_by_key(|(_, held)| held.stored) {
            let name = format!("shard {number} of {}", keyspace.name);
            findings.extend(finding(
                &name,
                held.stored,
                held.quota,
                keyspace_hint(cluster, keyspace, held),
            ));
        }
    }
    Some(findings)
}

/// Reports members whose data has almost filled their memory, or could do so within its quota.
///
/// The estimate assumes that `default` grows to its quota while the other shards stay the same
/// size. It also assumes that the proportion of large values, which are kept on disk, does not
/// change.
pub(super) fn memory(cluster: &ClusterFacts) -> Found {
    let mut findings = Vec::new();
    let low = LowMemory::find(&cluster.health);
    for (node, status) in cluster.responding() {
        let id = node.member.id;
        let name = node.name();
        if let Some(low) = low.iter().find(|it| it.id == id) {
            let impact =
                "at the limit, some or all of its shards reject writes that need more space";
            let deletion = QuotaUsage::of(cluster).deletion();
            let shards = cluster.health.cluster_status.as_ref();
            let place = shards.map(|it| where_to_delete(it, |group, _| it.holds(id, group)));
            let place = place.unwrap_or_default();
            let hint =
                format!("{deletion}{place}, add a member, or restart {name} with more memory");
            findings.push(Severity::Warning.finding(low.to_string(), impact, hint));
            continue;
        }
        let limit = cluster.metrics.get(&id)?.memory_limit? as u64;
        let shards = cluster.health.cluster_status.as_ref().map_or(0, |it| it.bytes_at(id));
        let with_shards =
            |bytes: i64| u64::try_from(bytes).unwrap_or_default().saturating_add(shards);
        let on_disk = cluster.metrics.get(&id)?.on_disk.unwrap_or_default();
        let in_memory = (1.0 - on_disk / with_shards(status.db_size_in_use).max(1) as f64).max(0.0);
        let needed =
            |bytes: i64| MemoryShares::limit_for((with_shards(bytes) as f64 * in_memory) as u64);
        if limit >= needed(status.db_size_quota) {
            continue;
        }
        let severity = if limit < needed(status.db_size_in_use) {
            Severity::Warning
        } else {
            Severity::Notice
        };
        let limit_text = size(limit);
        let needed = size(needed(status.db_size_quota));
        let problem = format!(
            "{name} is limited to {limit_text} of memory, but needs {needed} to reach its \
                 quota"
        );
        let hint = match ((MemoryShares::data_for(limit) as f64 / in_memory.max(0.01)) as u64)
            .saturating_sub(shards)
        {
            0 => "add more memory".to_owned(),
            quota => {
                format!("add more memory, or start every member with --quota-backend-bytes {quota}")
            }
        };
        findings.push(severity.finding(
            problem,
            "writes will be rejected before the quota is reached",
            hint,
        ));
    }
    Some(findings)
}

/// Reports history that is not being compacted, or not fast enough.
///
/// Automatic compaction keeps the history below half of the quota. If it is disabled, a client may
/// be compacting instead, in which case there is little history.
pub(super) fn history(cluster: &ClusterFacts) -> Found {
    let QuotaUsage { history, auto_compacts, quota, .. } = QuotaUsage::of(cluster);
    let auto_compacts = auto_compacts?;
    let most = match quota {
        Some(quota) if auto_compacts => quota / 8 * 5,
        Some(quota) => quota / 8,
        None if auto_compacts => u64::MAX,
        None => HISTORY_BYTES,
    };
    if history <= most {
        return Some(Vec::new());
    }
    let amount = size(history);
    let now = format!("trimaran ctl compaction {}", cluster.revision());
    let (problem, impact, hint) = match auto_compacts {
        true => (
            format!("history has grown to {amount}, and compaction is not keeping up"),
            "old revisions count towards the quota, leaving less space for live data",
            now,
        ),
        false => (
            format!("history has grown to {amount}, and automatic compaction is disabled"),
            "history will eventually fill the quota, and writes will be rejected",
            format!("{now}, and start members with --auto-compaction-retention 1h"),
        ),
    };
    Some(vec![Severity::Warning.finding(problem, impact, hint)])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::facts::tests::{cluster, nodes};

    /// Returns the facts for a cluster with a quota of 1000 bytes.
    fn holding(held: i64, history: f64, kept: f64) -> ClusterFacts {
        let mut some = nodes(3);
        for status in some.iter_mut().filter_map(|node| node.status.as_mut()) {
            status.db_size_in_use = held;
        }
        let mut cluster = cluster(some);
        for metrics in cluster.metrics.values_mut() {
            metrics.history = Some(history);
            metrics.history_kept = Some(kept);
        }
        cluster
    }

    #[test]
    fn every_alarm_is_reported_once_with_a_hint() {
        let mut some = nodes(3);
        for status in some.iter_mut().filter_map(|node| node.status.as_mut()) {
            status.errors = vec!["etcdserver: no leader".into()];
        }
        assert_eq!(alarms(&cluster(some.clone())), Some(Vec::new()));
        for status in some.iter_mut().filter_map(|node| node.status.as_mut()) {
            let raised = ["memberID:2 alarm:NOSPACE", "memberID:3 alarm:CORRUPT"];
            status.errors = raised.map(String::from).to_vec();
        }
        let mut full = some.clone();
        full[1].status.as_mut().unwrap().errors.push("the disk of this member is full".into());
        assert!(alarms(&cluster(full)).unwrap()[0].hint.starts_with("free up disk space"));
        let found = alarms(&cluster(some)).unwrap();
        let reported: Vec<&str> = found.iter().map(|finding| finding.problem.as_str()).collect();
        assert_eq!(reported, ["alarm NOSPACE is active on n2", "alarm CORRUPT is active on n3"]);
        assert!(
            found[0]
                .hint
                .ends_with("--quota-backend-bytes 2000; then run: trimaran ctl alarm disarm")
        );
    }

    #[test]
    fn history_counts_towards_the_quota_only_without_automatic_compaction() {
        assert_eq!(quota(&holding(799, 0.0, 3600.0)), Some(Vec::new()));
        assert_eq!(quota(&holding(900, 400.0, 3600.0)), Some(Vec::new()));
        let found = quota(&holding(850, 0.0, 3600.0)).unwrap();
        assert_eq!(found[0].problem, "default has used 85% of its 1.0 kB quota");
        assert!(found[0].hint.ends_with("--quota-backend-bytes 2000"));
        let found = quota(&holding(900, 600.0, 0.0)).unwrap();
        assert_eq!(found[0].hint, "trimaran ctl compaction 500");
    }

    #[test]
    fn a_member_whose_memory_is_too_small_for_its_quota_is_reported() {
        let with = |limit: u64, held: i64| {
            let mut some = nodes(1);
            let status = some[0].status.as_mut().unwrap();
            status.db_size_quota = 2 << 30;
            status.db_size_in_use = held;
            let mut cluster = cluster(some);
            cluster.metrics.get_mut(&1).unwrap().memory_limit = Some(limit as f64);
            memory(&cluster).unwrap().pop()
        };
        assert_eq!(with(6 << 30, 0), None);
        let found = with(768 << 20, 0).unwrap();
        assert_eq!(found.severity, Severity::Notice);
        assert!(found.hint.ends_with("--quota-backend-bytes 213909504"), "{found:?}");
        assert_eq!(with(768 << 20, 600 << 20).unwrap().severity, Severity::Warning);
        assert_eq!(memory(&cluster(nodes(1))), None, "the limit is unknown");
    }

    #[test]
    fn a_member_whose_data_has_almost_filled_its_memory_is_reported() {
        let with = |used| {
            let mut cluster = cluster(nodes(1));
            cluster.metrics.get_mut(&1).unwrap().memory_limit = Some(1e12);
            let usage = proto::trimaranpb::DataMemory { used, limit: 8_000_000 };
            cluster.health.cluster_status.get_or_insert_default().memory.insert(1, usage);
            memory(&cluster).unwrap().pop().map(|it| it.problem)
        };
        assert_eq!(with(6_999_999), None);
        let expected = "n1 uses 7.0 MB of the 8.0 MB of memory that it has for data";
        assert_eq!(with(7_000_000).as_deref(), Some(expected));
        assert!(with(8_500_000).unwrap().ends_with("more than the 8.0 MB that it has for data"));
    }

    #[test]
    fn a_memory_alarm_names_the_largest_stopped_keyspace() {
        let hint = |of_default| {
            let mut cluster = cluster(nodes(3));
            let status = cluster.health.cluster_status.get_or_insert_default();
            let shards = vec![proto::trimaranpb::Shard { group: 9, ..Default::default() }];
            status.keyspaces.push(Keyspace { name: "hog".into(), shards, ..Keyspace::default() });
            let held = |group, stored| Held {
                group,
                stored,
                leader: 1,
                out_of_memory: 2,
                ..Held::default()
            };
            status.add(vec![held(9, 100), held(DEFAULT, of_default)], Some(1));
            keyspace_alarms(&cluster).remove(0).hint
        };
        assert!(hint(10).contains("(start with hog)"), "{}", hint(10));
        assert!(!hint(1000).contains("hog"));
    }

    #[test]
    fn uncompacted_history_is_reported_before_it_fills_the_quota() {
        assert_eq!(history(&holding(900, 125.0, 0.0)), Some(Vec::new()));
        let found = history(&holding(900, 126.0, 0.0)).unwrap();
        assert_eq!(
            found[0].problem,
            "history has grown to 126 B, and automatic compaction is disabled"
        );
        assert_eq!(history(&holding(900, 500.0, 3600.0)), Some(Vec::new()));
        let found = history(&holding(900, 700.0, 3600.0)).unwrap();
        assert_eq!(
            found[0].problem,
            "history has grown to 700 B, and compaction is not keeping up"
        );
        assert_eq!(history(&cluster(nodes(3))), None, "no member reports its history size");
    }
}
