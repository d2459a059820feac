//! Checks for clock skew and version skew between members.

use crate::doctor::facts::ClusterFacts;
use crate::doctor::finding::{Finding, Found, Severity};
use crate::doctor::metrics::Clock;
use crate::upgrade::{FINISH, Upgrade};
use proto::trimaranpb::exposure::Level;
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

/// Reports an upgrade that was started but not finished, and anything that must change before the
/// members can be upgraded to this release.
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
    let obstacles = [version_1(upgrade), anonymous_etcd(cluster), disabled_auth(cluster, upgrade)];
    Some(obstacles.into_iter().chain([finding]).flatten().collect())
}

/// Reports a cluster that is still at the version of release 0.1.
fn version_1(upgrade: &Upgrade) -> Option<Finding> {
    let problem = "cluster version 1 is no longer supported";
    let impact = "members that are restarted with this release will fail to start";
    let hint = format!("upgrade all members to 0.2 first, then run: {FINISH}");
    (upgrade.current == 1).then(|| Severity::Critical.finding(problem, impact, hint))
}

/// Reports a closed cluster whose members still serve anonymous etcd clients, as release 0.2 can.
/// This is only a warning, because the cluster may not have any such clients.
fn anonymous_etcd(cluster: &ClusterFacts) -> Option<Finding> {
    let mut reports = cluster.health.cluster_status.as_ref()?.exposures.values();
    let is_allowed = cluster.health.has_users != Some(true)
        && reports.any(|it| it.enforced() == Level::ClosedExceptEtcd);
    let problem = "the cluster is closed, but still serves anonymous etcd clients";
    let impact = "upgraded members will reject those clients or fail to start";
    let hint = "if you store etcd keys, enable users first; see docs/operate/upgrade-from-0.2.md";
    is_allowed.then(|| Severity::Warning.finding(problem, impact, hint))
}

/// Reports a cluster in which `--root-password-file` has no effect. Release 0.2 ignored the flag
/// there, but this release refuses to start. Members do not report whether they have the flag, so
/// this is only a warning, and it ends once all of them have been upgraded.
fn disabled_auth(cluster: &ClusterFacts, upgrade: &Upgrade) -> Option<Finding> {
    let auth = cluster.auth_status.as_ref()?;
    let has_old_member = upgrade.current < 3 && (upgrade.target < 3 || !upgrade.awaited.is_empty());
    // The auth revision starts at 1, and increases with every change to a user or role.
    let is_affected = has_old_member && !auth.enabled && auth.auth_revision > 1;
    let problem = "authentication is disabled, but users or roles have been modified";
    let impact = "members that have --root-password-file will fail to start after the upgrade";
    let hint = "if any member has that flag, remove it or enable users; see docs/operate/upgrade-from-0.2.md";
    is_affected.then(|| Severity::Warning.finding(problem, impact, hint))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::facts::tests::{cluster, nodes};
    use proto::etcdserverpb::AuthStatusResponse;
    use proto::trimaranpb::Exposure;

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
            Some(Upgrade { current: 2, target: 3, awaited: vec!["n2".into()] });
        let hint = "upgrade or remove n2, then run: trimaran upgrade finish";
        assert_eq!(upgrade(&cluster).unwrap()[0].hint, hint);
    }

    #[test]
    fn cluster_version_1_is_critical() {
        let mut cluster = cluster(nodes(3));
        cluster.health.upgrade = Some(Upgrade { current: 1, target: 1, awaited: Vec::new() });
        assert_eq!(upgrade(&cluster).unwrap()[0].severity, Severity::Critical);
    }

    #[test]
    fn anonymous_etcd_access_is_reported_until_users_are_enabled() {
        let mut cluster = cluster(nodes(3));
        let exposure = Exposure { enforced: Level::ClosedExceptEtcd.into(), ..Default::default() };
        cluster.health.cluster_status.as_mut().unwrap().exposures.insert(1, exposure);
        assert_eq!(upgrade(&cluster).unwrap()[0].severity, Severity::Warning);
        cluster.health.has_users = Some(true);
        assert_eq!(upgrade(&cluster), Some(Vec::new()));
    }

    #[test]
    fn disabled_authentication_is_reported_until_all_members_are_upgraded() {
        let is_reported = |enabled, auth_revision, target, awaited: &[&str]| {
            let mut cluster = cluster(nodes(3));
            cluster.auth_status = Some(AuthStatusResponse { header: None, enabled, auth_revision });
            let awaited = awaited.iter().map(ToString::to_string).collect();
            cluster.health.upgrade = Some(Upgrade { current: 2, target, awaited });
            upgrade(&cluster).unwrap().iter().any(|it| it.impact.contains("--root-password-file"))
        };
        assert!(is_reported(false, 4, 2, &[]));
        assert!(is_reported(false, 4, 3, &["n2"]));
        assert!(!is_reported(false, 4, 3, &[]), "all members have been upgraded");
        assert!(!is_reported(false, 1, 2, &[]), "the flag can still enable authentication");
        assert!(!is_reported(true, 4, 2, &[]));
    }

    #[test]
    fn disabled_authentication_is_not_reported_during_an_upgrade_from_version_3() {
        let mut cluster = cluster(nodes(3));
        cluster.auth_status =
            Some(AuthStatusResponse { header: None, enabled: false, auth_revision: 4 });
        cluster.health.upgrade =
            Some(Upgrade { current: 3, target: 4, awaited: vec!["n2".into()] });
        let severities: Vec<_> = upgrade(&cluster).unwrap().iter().map(|it| it.severity).collect();
        assert_eq!(severities, [Severity::Notice]);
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
