//! Checks for clock skew and version skew between members.

use crate::doctor::facts::ClusterFacts;
use crate::doctor::finding::{Finding, Found, Severity};
use crate::doctor::metrics::Clock;
use crate::upgrade::{FINISH, OLDEST, Upgrade};
use std::collections::BTreeMap;

/// The maximum acceptable clock skew. Synchronized clocks differ by only milliseconds.
const CLOCK_SKEW_SECONDS_MAX: f64 = 1.0;

/// Reports clock skew that is too large to be explained by round-trip times.
pub(super) fn clocks(cluster: &ClusterFacts) -> Found {
    let clocks: Vec<(String, Clock)> =
        cluster.with_metrics().filter_map(|(node, it)| Some((node.name(), it.clock?))).collect();
    if clocks.len() < 2 && cluster.health.nodes.len() > 1 {
        return None;
    }
    let most = |clock: &Clock| clock.ahead - clock.uncertainty;
    let least = |clock: &Clock| clock.ahead + clock.uncertainty;
    let first = clocks.iter().max_by(|a, b| most(&a.1).total_cmp(&most(&b.1)))?;
    let last = clocks.iter().min_by(|a, b| least(&a.1).total_cmp(&least(&b.1)))?;
    let apart = most(&first.1) - least(&last.1);
    let finding = (apart > CLOCK_SKEW_SECONDS_MAX).then(|| {
        let problem = format!("the clock on {} is {apart:.0} s ahead of {}", first.0, last.0);
        let impact = "logs and events from these members cannot be ordered reliably, and they disagree \
             about when certificates expire";
        Severity::Notice.finding(problem, impact, "run `timedatectl set-ntp true` on both machines")
    });
    Some(finding.into_iter().collect())
}

/// Reports members that run different versions.
pub(super) fn versions(cluster: &ClusterFacts) -> Found {
    let mut versions: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (node, metrics) in cluster.with_metrics() {
        let version = metrics.version.as_deref().unwrap_or("an older version");
        versions.entry(version).or_default().push(node.name());
    }
    match versions.len() {
        0 => return None,
        1 => return Some(Vec::new()),
        _ => {}
    }
    let runs = |(version, names): (&&str, &Vec<String>)| format!("{}: {version}", names.join(", "));
    let problem = versions.iter().map(runs).collect::<Vec<_>>().join("; ");
    let impact = "members should only run different versions during an upgrade";
    let hint = "upgrade one member at a time, running `trimaran status --wait` after each";
    Some(vec![Severity::Notice.finding(problem, impact, hint)])
}

/// Reports an upgrade that was started but not finished, or a cluster that is too old for one.
///
/// A dry run of a command line cannot detect the latter, because it is recorded in the cluster's
/// metadata rather than in a member's configuration.
pub(super) fn upgrade(cluster: &ClusterFacts) -> Found {
    let upgrade = cluster.health.upgrade.as_ref()?;
    let finding = upgrade.is_under_way().then(|| {
        let impact = "the new release's features are disabled, and members can still be rolled back to \
             the old release";
        let hint = match upgrade.awaited.as_slice() {
            [] => FINISH.to_owned(),
            names => format!("upgrade or remove {}, then run: {FINISH}", names.join(", ")),
        };
        Severity::Notice.finding(upgrade.to_string(), impact, hint)
    });
    Some(too_old(upgrade).or(finding).into_iter().collect())
}

/// Reports a cluster whose version is too old for a rolling upgrade to this release.
fn too_old(upgrade: &Upgrade) -> Option<Finding> {
    let problem = format!("cluster version {} is too old for a rolling upgrade", upgrade.current);
    let impact = "members that are restarted with this release will fail to start";
    let hint = if upgrade.target >= OLDEST && upgrade.awaited.is_empty() {
        FINISH
    } else {
        "stop all members and migrate the data; see docs/operate/upgrade-from-0.2.md"
    };
    (upgrade.current < OLDEST).then(|| Severity::Critical.finding(problem, impact, hint))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::facts::tests::{cluster, nodes};

    fn with(reported: &[(f64, f64)]) -> Found {
        let mut cluster = cluster(nodes(reported.len() as u64));
        for (metrics, (ahead, uncertainty)) in cluster.metrics.values_mut().zip(reported) {
            metrics.clock = Some(Clock { ahead: *ahead, uncertainty: *uncertainty });
        }
        clocks(&cluster)
    }

    #[test]
    fn clock_skew_is_reported_only_beyond_the_measurement_uncertainty() {
        assert_eq!(with(&[(7.0, 0.1), (7.2, 0.1), (6.9, 0.1)]), Some(Vec::new()));
        assert_eq!(with(&[(0.0, 0.1), (2.0, 1.5), (0.0, 0.1)]), Some(Vec::new()));
        let found = with(&[(0.3, 0.0), (0.0, 0.0), (-9.0, 0.0)]).unwrap();
        assert_eq!(found[0].problem, "the clock on n1 is 9 s ahead of n3");
        assert_eq!(clocks(&cluster(nodes(3))), None, "no member reports its clock");
    }

    #[test]
    fn an_unfinished_upgrade_names_the_next_step() {
        let mut cluster = cluster(nodes(3));
        assert_eq!(upgrade(&cluster), Some(Vec::new()));
        cluster.health.upgrade =
            Some(Upgrade { current: 3, target: 4, awaited: vec!["n2".into()] });
        let hint = "upgrade or remove n2, then run: trimaran upgrade finish";
        assert_eq!(upgrade(&cluster).unwrap()[0].hint, hint);
    }

    #[test]
    fn a_version_that_is_too_old_is_critical_and_names_the_next_step() {
        for (current, target, hint) in [(1, 1, "migrate"), (2, 2, "migrate"), (2, 3, FINISH)] {
            let mut cluster = cluster(nodes(3));
            cluster.health.upgrade = Some(Upgrade { current, target, awaited: Vec::new() });
            let [finding] = &upgrade(&cluster).unwrap()[..] else { panic!("one finding") };
            assert!(finding.severity == Severity::Critical && finding.hint.contains(hint));
        }
    }

    #[test]
    fn mixed_versions_are_reported_with_their_members() {
        let mut cluster = cluster(nodes(3));
        for metrics in cluster.metrics.values_mut() {
            metrics.version = Some("0.2.0".into());
        }
        assert_eq!(versions(&cluster), Some(Vec::new()));
        cluster.metrics.get_mut(&2).unwrap().version = Some("0.1.0".into());
        assert_eq!(versions(&cluster).unwrap()[0].problem, "n2: 0.1.0; n1, n3: 0.2.0");
        cluster.metrics.clear();
        assert_eq!(versions(&cluster), None);
    }
}
