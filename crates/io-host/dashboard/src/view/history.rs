//! Merges the event and failover histories of all members.

use super::Survey;
use crate::report::{EVENTS_MAX, FailoverRecord};
use diagnosis::cluster_status::{DEFAULT, METADATA};
use diagnosis::summary::{with_names, with_shard_names};
use proto::trimaranpb::Event;
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::BTreeMap;

const FAILOVERS_MAX: usize = 200;

/// The keyspace name and shard number of each group, by group ID. The metadata group has no
/// keyspace.
type Shards<'a> = BTreeMap<u64, (Option<&'a str>, u32)>;

fn shards(survey: &Survey) -> Shards<'_> {
    let mut shards = Shards::from([(METADATA, (None, 0)), (DEFAULT, (Some("default"), 0))]);
    for keyspace in &survey.keyspaces {
        let numbered = keyspace.shards.iter().zip(0..);
        shards.extend(
            numbered.map(|(shard, number)| (shard.group, (Some(keyspace.name.as_str()), number))),
        );
    }
    shards
}

pub(super) fn events(survey: &Survey) -> Value {
    let mut all = Vec::new();
    for (id, (_, report)) in &survey.reports {
        all.extend(report.events.iter().map(|event| (*id, event)));
    }
    all.sort_by_key(|(_, event)| event.at_ms);
    let event = |(id, Event { at_ms, code, text }): (u64, &Event)| json!({ "at_ms": at_ms, "node": survey.name(id), "code": code, "text": with_names(&with_shard_names(text, &survey.keyspaces), &survey.members) });
    all.into_iter().rev().take(EVENTS_MAX).map(event).collect()
}

pub(super) fn failovers(survey: &Survey) -> Value {
    let shards = shards(survey);
    let mut all = best_records(survey);
    all.retain(|it| shards.contains_key(&it.group));
    // A single node failure can cause hundreds of shard failovers. Reserve space for `default` and
    // the metadata group so that their failovers are not pushed out.
    all.sort_by_key(|it| Reverse(it.at_ms));
    let (mut kept, of_shards): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|it| it.group <= DEFAULT);
    kept.truncate(FAILOVERS_MAX / 2);
    kept.extend(of_shards.into_iter().take(FAILOVERS_MAX - kept.len()));
    kept.sort_by_key(|it| Reverse(it.at_ms));
    let ms = |micros: u64| micros as f64 / 1000.0;
    let failover = |it: &FailoverRecord| {
        let (keyspace, shard) = shards.get(&it.group).copied().unwrap_or_default();
        json!({
            "at_ms": it.at_ms,
            "keyspace": keyspace,
            "shard": shard,
            "term": it.term,
            "from": survey.name(it.from),
            "to": survey.name(it.to),
            "cause": it.cause,
            "detected_ms": ms(it.detected_us),
            "elected_ms": ms(it.elected_us),
            "outage_ms": ms(it.outage_us),
        })
    };
    kept.into_iter().map(failover).collect()
}

/// Returns the most accurate record of each leader change.
///
/// The new leader's record is preferred, followed by that of the first follower to apply the new
/// leader's entry. The old leader's record is ignored if another node took over, since it may have
/// been paused or partitioned the whole time.
fn best_records(survey: &Survey) -> Vec<&FailoverRecord> {
    let mut all = Vec::new();
    for (id, (_, report)) in &survey.reports {
        all.extend(report.failovers.iter().map(|record| (*id, record)));
    }
    all.retain(|(id, it)| *id == it.to || *id != it.from);
    all.sort_by_key(|(id, it)| (it.group, it.term, *id != it.to, it.at_ms));
    all.dedup_by_key(|(_, it)| (it.group, it.term));
    all.into_iter().map(|(_, record)| record).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::MemberReport;

    /// Returns the displayed outage for a failover from node 1 to node 2, as reported by the given
    /// nodes. Each node reports its own ID as the outage.
    fn shown(reporters: &[u64]) -> Vec<u64> {
        let report = |id: &u64| {
            let record = FailoverRecord {
                from: 1,
                to: 2,
                at_ms: 9 - id,
                outage_us: *id,
                ..FailoverRecord::default()
            };
            (*id, (0, MemberReport { failovers: vec![record], ..MemberReport::default() }))
        };
        let survey =
            Survey { reports: reporters.iter().map(report).collect(), ..Survey::default() };
        best_records(&survey).iter().map(|it| it.outage_us).collect()
    }

    #[test]
    fn failover_is_shown_once_preferring_the_new_leaders_record() {
        assert_eq!(
            [shown(&[1, 2, 3, 4]), shown(&[1, 3, 4]), shown(&[1])],
            [vec![2], vec![4], vec![]]
        );
    }
}
