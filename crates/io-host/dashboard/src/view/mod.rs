//! Makes the JSON view of the cluster from the reports of its members. `diagnosis` judges them, as it does for `status` and
//! `doctor`. The fields are described in docs/reference/dashboard-api.md.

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
use proto::trimaranpb::Keyspace;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// What one node has collected.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// The id of that node.
    pub me: u64,
    /// When it asked the members, in milliseconds since 1970.
    pub at_ms: u64,
    /// The members that it knows, in the order in which they are shown.
    pub members: Vec<Member>,
    /// The keyspaces that it knows, besides `default`.
    pub keyspaces: Vec<Keyspace>,
    /// The data model of each of them, by name, such as `zookeeper`.
    pub models: BTreeMap<String, String>,
    /// The members that are to hold no shards.
    pub drained: Vec<u64>,
    /// Whether authentication is enabled.
    pub has_users: bool,
    /// The reports of the members that answered, by id, each with the time of its arrival.
    pub reports: BTreeMap<u64, (u64, MemberReport)>,
}

impl Survey {
    /// How long the view is served before the members are asked again. It grows with the cost of asking.
    pub fn interval(&self) -> Duration {
        let replicas: usize =
            self.keyspaces.iter().flat_map(|it| &it.shards).map(|it| it.nodes.len()).sum();
        Duration::from_millis((self.members.len() * 200 + replicas * 2).max(1_000) as u64)
    }

    /// The newest revision of `default` that all its replicas have; the next survey compares their hashes there.
    pub fn common_revision(&self) -> Option<i64> {
        let holders = self.members.iter().filter(|it| !it.is_standby);
        holders.filter_map(|it| Some(self.report(it.id)?.status.header.as_ref()?.revision)).min()
    }

    /// The JSON text of the view.
    pub fn view(&self) -> String {
        let facts = self.facts();
        let health = &facts.health;
        let exposure = health.exposure();
        let doctor = checks::cluster(&facts);
        let finding = |(check, Finding { severity, problem, impact, remedy }): &(&str, Finding)| json!({ "severity": severity.word(), "check": check, "problem": problem, "impact": impact, "remedy": remedy });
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
            let asked = self.at_ms as f64 / 1000.0;
            let answered = *arrived_ms as f64 / 1000.0;
            metrics.insert(*id, MemberMetrics::read(&report.metrics, asked, answered));
            let is_holder = self.members.iter().any(|it| it.id == *id && !it.is_standby);
            hashes.extend(report.hash.filter(|_| is_holder).map(|hash| (*id, hash)));
        }
        ClusterFacts {
            health: self.health(),
            metrics,
            hashes,
            // Every user sees this view, and only root may list users. Without authentication, roles do not matter.
            without_roles: (!self.has_users).then(Vec::new),
            authority: None,
            obstacles: BTreeMap::new(),
            // Nor may every user read hosts and sessions.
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

    /// By how much a member's clock is certainly ahead of this node's; negative if it is behind.
    fn ahead_ms(&self, id: u64) -> i64 {
        let Some((arrived_ms, report)) = self.reports.get(&id) else { return 0 };
        report.now_ms.wrapping_sub(report.now_ms.min(*arrived_ms).max(self.at_ms)) as i64
    }

    /// A member's name, or its id if it has none or has left.
    fn name(&self, id: u64) -> String {
        member_name(&self.members, id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use diagnosis::cluster_status::{DEFAULT, METADATA};
    use proto::trimaranpb::Held;

    /// Just after a member was cut off, the view said "any one node can be lost" beside "n3 is unreachable".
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
        for (answering, sentence) in [
            (3, "healthy: any one node can be lost"),
            (2, "degraded: it is unknown whether a node can be lost"),
        ] {
            let reports = (1..=answering).map(|id| (id, (0, report.clone()))).collect();
            let survey = Survey {
                me: 1,
                members: (1..=3).map(member).collect(),
                reports,
                ..Survey::default()
            };
            assert_eq!(survey.facts().health.sentence(), sentence);
        }
    }

    /// The dashboard asks the others over the peer links, so it cannot see past a partition.
    #[test]
    fn a_member_that_is_cut_off_says_so() {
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
