//! Builds the JSON cluster view from member reports. The reports are evaluated by `diagnosis`,
//! exactly as for `status` and `doctor`. The fields are documented in
//! docs/reference/dashboard-api.md.

mod history;
mod placement;

use crate::report::MemberReport;
use crate::series::Series;
use diagnosis::cluster_status::{ClusterStatus, member_name};
use diagnosis::doctor::checks;
use diagnosis::doctor::facts::{ClusterFacts, Discovery};
use diagnosis::doctor::finding::Finding;
use diagnosis::doctor::metrics::MemberMetrics;
use diagnosis::health::{ClusterHealth, NodeHealth};
use proto::etcdserverpb::Member;
use proto::trimaranpb::{Keyspace, Rebuild};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// The data that one node has collected from all members.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// The ID of the collecting node.
    pub me: u64,
    /// The time at which the members were queried, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// The known members, in display order.
    pub members: Vec<Member>,
    /// The known keyspaces, excluding `default`.
    pub keyspaces: Vec<Keyspace>,
    /// The data model of each keyspace, such as `zookeeper`, by keyspace name.
    pub models: BTreeMap<String, String>,
    /// The running rebuild, or the most recent one if none is running.
    pub rebuild: Option<Rebuild>,
    /// The IDs of the members that are draining or already drained.
    pub drained: Vec<u64>,
    /// Whether authentication is enabled.
    pub has_users: bool,
    /// The report of each responding member and the time it arrived, by member ID.
    pub reports: BTreeMap<u64, (u64, MemberReport)>,
}

fn rebuild(rebuild: &Rebuild) -> Value {
    json!({
        "keyspace": rebuild.name,
        "is_running": rebuild.stage() < proto::trimaranpb::rebuild::Stage::Done,
        "text": diagnosis::rebuild::describe(rebuild),
        "copied": diagnosis::rebuild::fraction_copied(rebuild),
    })
}

impl Survey {
    /// Returns how long the view is cached before the members are queried again. The interval grows
    /// with the size of the cluster, since larger clusters are more expensive to query.
    pub fn interval(&self) -> Duration {
        let replicas: usize =
            self.keyspaces.iter().flat_map(|it| &it.shards).map(|it| it.nodes.len()).sum();
        Duration::from_millis((self.members.len() * 200 + replicas * 2).max(1_000) as u64)
    }

    /// Returns the highest revision of `default` that all of its replicas have reached. The next
    /// survey compares their hashes at this revision.
    pub fn common_revision(&self) -> Option<i64> {
        let holders = self.members.iter().filter(|it| !it.is_standby);
        holders.filter_map(|it| Some(self.report(it.id)?.status.header.as_ref()?.revision)).min()
    }

    /// Returns the cluster view as JSON.
    pub fn view(&self) -> String {
        let facts = self.facts();
        let health = &facts.health;
        let exposure = health.exposure();
        let doctor = checks::cluster(&facts);
        let finding = |(check, Finding { severity, problem, impact, hint }): &(&str, Finding)| json!({ "severity": severity.word(), "check": check, "problem": problem, "impact": impact, "remedy": hint });
        let samples =
            self.reports.iter().map(|(id, (_, it))| (self.ahead_ms(*id) / 1000, &it.samples[..]));
        let view = json!({
            "at_ms": self.at_ms,
            "interval_ms": self.interval().as_millis() as u64,
            "seen_from": self.name(self.me),
            "health": {
                "state": health.state.word(),
                "sentence": health.sentence(),
                "problems": health.problems,
                "hint": health.hint,
                "access": exposure.summary(),
                "open": Value::from_iter(exposure.openings().iter().map(ToString::to_string)),
            },
            "doctor": { "summary": doctor.summary(), "findings": Value::from_iter(doctor.findings.iter().map(finding)) },
            "nodes": placement::nodes(self, &facts),
            "keyspaces": placement::keyspaces(self, health),
            "rebuild": self.rebuild.as_ref().map(rebuild),
            "series": Series::new(self.at_ms, samples),
            "events": history::events(self),
            "failovers": history::failovers(self),
        });
        view.to_string()
    }

    fn facts(&self) -> ClusterFacts {
        let mut metrics = BTreeMap::new();
        let mut hashes = BTreeMap::new();
        for (id, (arrived_ms, report)) in &self.reports {
            let requested = self.at_ms as f64 / 1000.0;
            let responded = *arrived_ms as f64 / 1000.0;
            metrics.insert(*id, MemberMetrics::read(&report.metrics, requested, responded));
            let is_holder = self.members.iter().any(|it| it.id == *id && !it.is_standby);
            hashes.extend(report.hash.filter(|_| is_holder).map(|hash| (*id, hash)));
        }
        ClusterFacts {
            health: self.health(),
            metrics,
            hashes,
            // Any user can see this view, but only root may list users. If authentication is
            // disabled, roles are irrelevant.
            without_roles: (!self.has_users).then(Vec::new),
            authority: None,
            obstacles: BTreeMap::new(),
            // Likewise, not every user is allowed to read hosts and sessions.
            discovery: Discovery::default(),
        }
    }

    fn health(&self) -> ClusterHealth {
        let mut shards =
            ClusterStatus::new(self.keyspaces.clone(), self.members.clone(), self.drained.clone());
        for (id, (_, report)) in &self.reports {
            shards.add_report(*id, report.keyspaces.clone());
        }
        let node = |member: &Member| NodeHealth {
            member: member.clone(),
            status: self.report(member.id).map(|it| it.status.clone()),
            misrouted_url: None,
            liveness: shards.liveness(member),
        };
        let protocol = self.report(self.me).map_or("unknown", |it| &it.protocol);
        let health =
            ClusterHealth::new(self.members.iter().map(node).collect(), protocol, Some(shards));
        ClusterHealth { has_users: Some(self.has_users), ..health.with_member_list_from(self.me) }
    }

    fn report(&self, id: u64) -> Option<&MemberReport> {
        self.reports.get(&id).map(|(_, report)| report)
    }

    /// Returns the minimum offset between a member's clock and the local clock that is consistent
    /// with the round-trip time, in milliseconds. The offset is negative if the member's clock is
    /// behind.
    fn ahead_ms(&self, id: u64) -> i64 {
        let Some((arrived_ms, report)) = self.reports.get(&id) else { return 0 };
        report.now_ms.wrapping_sub(report.now_ms.min(*arrived_ms).max(self.at_ms)) as i64
    }

    /// Returns the member's name, or its ID if it has no name or has been removed.
    fn name(&self, id: u64) -> String {
        member_name(&self.members, id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use diagnosis::cluster_status::{DEFAULT, METADATA};
    use proto::trimaranpb::Held;

    /// Regression test: right after a member was partitioned, the view showed it as unreachable but
    /// still claimed that the cluster could tolerate one failure.
    #[test]
    fn unresponsive_member_does_not_count_towards_fault_tolerance() {
        let member = |id| Member {
            id,
            name: format!("n{id}"),
            client_urls: vec!["http://n:1".into()],
            ..Member::default()
        };
        let mut report = MemberReport::default();
        report.status.leader = 1;
        let all = vec![1, 2, 3];
        report.keyspaces.held = vec![Held {
            group: DEFAULT,
            leader: 1,
            voters: all.clone(),
            reached: all,
            ..Held::default()
        }];
        report.keyspaces.metadata =
            Some(Held { group: METADATA, ..report.keyspaces.held[0].clone() });
        for (responding, sentence) in [
            (3, "healthy: can tolerate 1 member failure"),
            (2, "degraded: fault tolerance is unknown"),
        ] {
            let reports = (1..=responding).map(|id| (id, (0, report.clone()))).collect();
            let survey = Survey {
                me: 1,
                members: (1..=3).map(member).collect(),
                reports,
                ..Survey::default()
            };
            assert_eq!(survey.facts().health.sentence(), sentence);
        }
    }

    /// The dashboard queries other members over the peer connections, so it cannot see the other
    /// side of a partition.
    #[test]
    fn view_reports_that_the_member_is_cut_off() {
        let member = |id| Member { id, name: format!("n{id}"), ..Member::default() };
        let alone =
            |group| Held { group, voters: vec![1, 2, 3], reached: vec![1], ..Held::default() };
        let mut report = MemberReport::default();
        report.keyspaces.metadata = Some(alone(METADATA));
        report.keyspaces.held = vec![alone(DEFAULT)];
        let members = (1..=3).map(member).collect();
        let survey =
            Survey { me: 1, members, reports: [(1, (0, report))].into(), ..Survey::default() };
        let view = survey.view();
        assert!(view.contains("unknown: n1 is cut off"), "{view}");
        assert!(!view.contains("no quorum") && !view.contains("recover quorum"), "{view}");
    }
}
