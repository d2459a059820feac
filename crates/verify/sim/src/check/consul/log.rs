//! Replays the log of a Consul keyspace to determine when sessions and checks expired and when
//! query results changed.
//!
//! The replay uses the reference model. It detects changes by comparing rows, so it does not rely
//! on the query indexes under test.

use crate::record::applied_log::AppliedEntry;
use crate::reference::consul::ConsulModel;
use crate::reference::log::{Logged, commands};
use api::consul::{Render, Reply};
use base::checksum::hash64;
use base::{Revision, Time};
use consul::{Action, Check, Data, Health, Liveness, Query, Read, Row};
use core::net::Ipv4Addr;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

type Rows = Vec<Arc<Row>>;

/// The service that the clients register.
const SERVICE: &str = "web";

/// The effects of a keyspace's log.
#[derive(Clone, Default, Debug)]
pub struct Log {
    /// For each resource, its successive results, starting with the result for the empty keyspace.
    pub versions: Vec<Vec<Version>>,
    /// The checks that became critical, the agents that failed, and the sessions that ended without
    /// being destroyed and without a failed check.
    pub expiries: Vec<Expiry>,
    /// The addresses of the healthy instances of `SERVICE`, keyed by the revision at which they
    /// changed.
    pub healthy: BTreeMap<Revision, BTreeSet<Ipv4Addr>>,
    /// The last revision.
    pub revision: Revision,
    /// The sessions that were ended by a heartbeat. They are not included in `expiries`.
    pub ended_by_reboot: Vec<EndedByReboot>,
    /// The `force-leave` commands that deleted a node.
    pub forced_leaves: Vec<ForcedLeave>,
}

/// A session that was ended by a heartbeat after a reboot.
#[derive(Clone, Debug)]
pub struct EndedByReboot {
    /// The name of the session.
    pub session: String,
    /// The boot ID in the heartbeat.
    pub reported_boot: Option<u128>,
}

/// A `force-leave` that deleted a node.
#[derive(Clone, Debug)]
pub struct ForcedLeave {
    /// The name of the node.
    pub node: String,
    /// The revision of the deletion.
    pub revision: Revision,
    /// The time when the command was first applied.
    pub at: Time,
}

/// A query result that differs from the previous one.
#[derive(Clone, Copy, Debug)]
pub struct Version {
    /// The first revision with this result.
    pub revision: Revision,
    /// The time when that revision was first applied.
    pub at: Time,
    /// The hash of the result. See [`content_of`].
    pub content: u64,
}

/// The expiry of a session or a check.
#[derive(Clone, Debug)]
pub struct Expiry {
    /// The ID of the session or check.
    pub id: String,
    /// The time when the expiry was first applied.
    pub at: Time,
}

/// Hashes the status and body of a reply. Check outputs are excluded, because they can change
/// without a new index.
#[must_use]
pub fn content_of(reply: &Reply) -> u64 {
    let body = String::from_utf8_lossy(&reply.body);
    let mut parts = body.split(r#""Output":""#);
    let first = parts.next().unwrap_or_default();
    // The output of a simulated check never contains a quotation mark.
    let others = parts.map(|it| it.split_once('"').map_or(it, |(_, rest)| rest));
    let kept: String = [first].into_iter().chain(others).collect();
    hash64(kept.as_bytes()).wrapping_add(reply.status.into())
}

/// Returns the ID that represents a node's agent in renewals and expiries.
#[must_use]
pub fn agent_of(node: &str) -> String {
    format!("agent:{node}")
}

/// The sessions, checks and agents in one state of the keyspace.
#[derive(Default)]
struct LiveRows {
    sessions: Rows,
    checks: Rows,
    agents: Rows,
}

impl LiveRows {
    fn of(model: &ConsulModel) -> Self {
        let rows = |read: Read| model.query(&read.into()).rows;
        Self {
            sessions: rows(Read::Sessions(None)),
            checks: rows(Read::Checks),
            agents: rows(Read::Agents),
        }
    }

    fn checks(&self) -> impl Iterator<Item = &Check> {
        self.checks.iter().filter_map(|row| row.check())
    }

    /// Returns the IDs of the sessions, checks and agents that expired when `action` turned
    /// `before` into this state.
    fn expired_since(&self, before: &Self, action: &Action) -> Vec<String> {
        let passes = |state: &Self, node: &str, id: &str| {
            state.checks().any(|it| it.node == node && it.id == id && it.status != Health::Critical)
        };
        let checks = self
            .checks()
            .filter(|it| it.status == Health::Critical && passes(before, &it.node, &it.id));
        let ended = before.sessions.iter().filter(|row| !self.sessions.contains(row));
        let sessions = ended.filter_map(|row| row.session()).filter(|it| {
            *action != Action::DestroySession(it.id)
                && !matches!(action, Action::Heartbeat { .. })
                && it.checks().all(|id| passes(self, &it.node, id))
        });
        let changed = self.agents.iter().filter(|row| !before.agents.contains(row));
        let failed =
            changed.filter_map(|row| row.presence()).filter(|it| it.liveness == Liveness::Failed);
        let ids = checks.map(|it| it.id.clone()).chain(sessions.map(|it| it.id.to_string()));
        ids.chain(failed.map(|it| agent_of(&it.agent.node))).collect()
    }
}

impl Log {
    /// Replays a log, and tracks the results of the given resources. Fails if an entry cannot be
    /// decoded.
    pub fn replay(entries: &[AppliedEntry], resources: &[(Query, Render)]) -> Result<Self, String> {
        let mut log = Self { versions: vec![Vec::new(); resources.len()], ..Self::default() };
        let mut model = ConsulModel::default();
        let mut living = LiveRows::default();
        let mut responses = Vec::new();
        let mut rows = vec![None; resources.len()];
        log.add_versions(&model, resources, &mut rows, Time::ZERO);
        for Logged { command, log_time, at, repeats } in commands::<Data>(entries)? {
            if let Some(response) = repeats.and_then(|place| responses.get(place)).cloned() {
                model.on_repeated(&response, log_time);
                responses.push(response);
                continue;
            }
            let revision_before = model.revision();
            responses.push(model.apply(&command, log_time));
            let before = core::mem::replace(&mut living, LiveRows::of(&model));
            let ids = living.expired_since(&before, &command.action);
            log.expiries.extend(ids.into_iter().map(|id| Expiry { id, at }));
            match command.action {
                Action::Heartbeat { context, .. } => {
                    let reported_boot = context.boot_id.map(|it| it.0);
                    let ended = before.sessions.iter().filter(|row| !living.sessions.contains(row));
                    for session in ended.filter_map(|row| row.session()) {
                        let session = session.name.clone();
                        log.ended_by_reboot.push(EndedByReboot { session, reported_boot });
                    }
                }
                Action::ForceLeave { node, .. }
                    if model.revision() > revision_before
                        && before.checks().any(|it| it.node == node) =>
                {
                    log.forced_leaves.push(ForcedLeave { node, revision: model.revision(), at });
                }
                _ => {}
            }
            log.add_versions(&model, resources, &mut rows, at);
            log.add_healthy(&model);
        }
        Ok(log)
    }

    /// Records the results that have changed. `last` caches the previous rows of each resource, to
    /// avoid rendering unchanged results.
    fn add_versions(
        &mut self,
        model: &ConsulModel,
        resources: &[(Query, Render)],
        last: &mut [Option<Rows>],
        at: Time,
    ) {
        self.revision = model.revision();
        for (((query, render), last), versions) in
            resources.iter().zip(last).zip(&mut self.versions)
        {
            let response = model.query(query);
            if last.as_ref() == Some(&response.rows) {
                continue;
            }
            let content = content_of(&render(&response));
            if versions.last().is_none_or(|it| it.content != content) {
                versions.push(Version { revision: response.revision, at, content });
            }
            *last = Some(response.rows);
        }
    }

    fn add_healthy(&mut self, model: &ConsulModel) {
        let rows = model.query(&Read::Instances(SERVICE.into()).into()).rows;
        let is_critical =
            |row: &Arc<Row>| row.check().is_some_and(|it| it.status == Health::Critical);
        // The rows of each instance start with its node, which provides the address.
        let instances = rows.chunk_by(|_, next| next.node().is_none());
        let healthy = instances.filter(|rows| !rows.iter().any(is_critical));
        let addresses =
            healthy.filter_map(|rows| rows.first()?.node()?.address.parse().ok()).collect();
        if self.healthy.values().next_back() != Some(&addresses) {
            self.healthy.insert(model.revision(), addresses);
        }
    }

    /// Returns the successive results of a resource.
    pub(super) fn of(&self, resource: usize) -> &[Version] {
        self.versions.get(resource).map_or(&[], Vec::as_slice)
    }

    /// Returns the result of a resource at a revision, or `None` if that revision does not exist.
    pub(super) fn content_at(&self, resource: usize, revision: Revision) -> Option<u64> {
        let version = self.of(resource).iter().rfind(|it| it.revision <= revision);
        version.filter(|_| revision <= self.revision).map(|it| it.content)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_hash_ignores_only_the_check_output() {
        let content = |status: &str, output: &str, index: u64| {
            let body =
                format!(r#"{{"Status":"{status}","Output":"{output}","ModifyIndex":{index}}}"#);
            content_of(&Reply::error(200, body))
        };
        assert_eq!(content("passing", "a", 1), content("passing", "", 1));
        assert_ne!(content("passing", "a", 1), content("warning", "a", 1));
        assert_ne!(content("passing", "a", 1), content("passing", "a", 2));
    }
}
