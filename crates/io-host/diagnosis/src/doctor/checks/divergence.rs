//! Checks that all members have the same data at the same revision.

use crate::doctor::facts::ClusterFacts;
use crate::doctor::finding::{Found, Severity};
use std::collections::BTreeMap;

/// Reports members whose data in the `default` keyspace differs. Hashes are only compared if both
/// the revision and the compaction revision match.
pub(super) fn differ(cluster: &ClusterFacts) -> Found {
    let mut alike: BTreeMap<(i64, i64), BTreeMap<u32, Vec<u64>>> = BTreeMap::new();
    for (id, status) in &cluster.hashes {
        let place = alike.entry((status.hash_revision, status.compact_revision)).or_default();
        place.entry(status.hash).or_default().push(*id);
    }
    let compared = |same: &BTreeMap<u32, Vec<u64>>| same.values().map(Vec::len).sum::<usize>() > 1;
    if cluster.health.nodes.len() > 1 && !alike.values().any(compared) {
        return None;
    }
    let different = alike.iter().filter(|(_, hashes)| hashes.len() > 1);
    let findings = different.map(|((revision, _), hashes)| {
        let names = |ids: &Vec<u64>| {
            let names: Vec<String> = ids.iter().map(|id| cluster.name(*id)).collect();
            names.join(", ")
        };
        let mut sides: Vec<&Vec<u64>> = hashes.values().collect();
        sides.sort_by_key(|ids| std::cmp::Reverse(ids.len()));
        let labels: Vec<String> = sides.iter().map(|ids| names(ids)).collect();
        let problem = format!("data at revision {revision} differs between {}", labels.join(" and "));
        let impact = "reads return different results on different members";
        // The majority is not necessarily right: a single member may have writes that the others
        // have lost.
        let hint = "keep a copy of the data directory from each side before doing anything else (see \
             docs/recover/damaged-disk.md)";
        Severity::Critical.finding(problem, impact, hint)
    });
    Some(findings.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::facts::tests::{cluster, nodes};
    use proto::etcdserverpb::HashKvResponse;

    /// Runs the check with a (hash, compaction revision) pair for each member.
    fn hashed(all: &[(u32, i64)]) -> Found {
        let mut cluster = cluster(nodes(3));
        let status = |(hash, compact_revision): &(u32, i64)| HashKvResponse {
            hash: *hash,
            compact_revision: *compact_revision,
            hash_revision: 90,
            ..HashKvResponse::default()
        };
        cluster.hashes = (1..).zip(all.iter().map(status)).collect();
        differ(&cluster)
    }

    #[test]
    fn members_with_different_hashes_are_named() {
        assert_eq!(hashed(&[(7, 5), (7, 5), (7, 5)]), Some(Vec::new()));
        let found = hashed(&[(7, 5), (8, 5), (7, 5)]).unwrap();
        assert_eq!(found[0].problem, "data at revision 90 differs between n1, n3 and n2");
        assert!(found[0].hint.starts_with("keep a copy"), "n2 may have the only copy of a write");
        assert_eq!(found[0].severity, Severity::Critical);
    }

    #[test]
    fn hashes_after_different_compactions_are_not_compared() {
        assert_eq!(hashed(&[(7, 5), (8, 6), (7, 5)]), Some(Vec::new()));
        assert_eq!(hashed(&[(7, 5), (8, 6)]), None);
        assert_eq!(differ(&cluster(nodes(3))), None);
    }
}
