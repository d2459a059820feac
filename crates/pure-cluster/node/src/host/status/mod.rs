//! Computes the [`KeyspaceStatus`], on which the health responses of all APIs are based.
//!
//! Load balancers and rolling restarts act on these responses, so the status must cover every shard
//! of the keyspace, including shards that have no replica on this node. For those, the request
//! waits for reports from other nodes. A member that is not yet a voter in all of its groups, or
//! whose disk was wiped, is reported as not ready.

pub(crate) mod tolerance;

use super::ReplicaHost;
use super::leaders::RemoteLead;
use crate::event::{Action, Note, Response};
use crate::host::groups::Groups;
use crate::host::space::{alarm, members_without_space, missing_bytes};
use crate::peer::wire::{LeaderReport, PeerMessage};
use crate::replica::Replica;
use crate::replica::log::ReplicatedLog;
use crate::request::response::{FollowerCounts, KeyspaceStatus};
use crate::request::{Request, cost};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::{GroupId, KeyspaceId, NodeId, RequestId, Time};
use core::time::Duration;
use metadata::member::Role;
use model::{BadRequest, RequestError, Unavailable};
use placement::tolerance::majority;

/// The number of election timeouts without a leader after which a group is considered stuck rather
/// than in a normal election.
const LEADERLESS_ELECTIONS: u32 = 2;

/// Tracks pending status requests, and the leadership problems that have been reported to the
/// driver.
#[derive(Debug, Default)]
pub(crate) struct StatusTracker {
    /// The admitted requests that are waiting for the first reports from other nodes. They wait for
    /// at most one election timeout.
    waiting: Vec<(RequestId, KeyspaceId)>,
    /// The keyspaces that have been reported to the driver as having no leader.
    leaderless: BTreeSet<KeyspaceId>,
    /// For each local group without a leader, the unavailable voters that have been reported to the
    /// driver.
    awaited: BTreeMap<GroupId, Vec<NodeId>>,
}

impl StatusTracker {
    /// Returns the status of the request's keyspace if it is known locally. Otherwise queues the
    /// request until other nodes have reported.
    pub(crate) fn on_request(
        &mut self,
        host: &mut ReplicaHost,
        now: Time,
        id: RequestId,
        request: &Request,
    ) -> Result<Option<Response>, RequestError> {
        if let Some(status) = keyspace_status(host, now, request.keyspace)? {
            return Ok(Some(status.into()));
        }
        host.requests.admit(now, id, request, GroupId::METADATA, cost::ID)?;
        query_leaders(host, now);
        self.waiting.push((id, request.keyspace));
        Ok(None)
    }

    /// Sends leader queries, completes pending requests and reports changes. Called once per
    /// heartbeat interval.
    pub(crate) fn tick(&mut self, host: &mut ReplicaHost, now: Time, out: &mut Vec<Action>) {
        query_leaders(host, now);
        self.complete_statuses(host, now);
        self.report_leaderless(host, now, out);
        self.report_awaited_voters(host, now, out);
    }

    /// Responds to the pending requests whose status is now known.
    pub(crate) fn complete_statuses(&mut self, host: &mut ReplicaHost, now: Time) {
        for (id, keyspace) in core::mem::take(&mut self.waiting) {
            match keyspace_status(host, now, keyspace) {
                Ok(Some(status)) => {
                    let served = host.groups.served_locally(GroupId::METADATA);
                    host.requests.complete(id, served, status.into());
                }
                Ok(None) => self.waiting.push((id, keyspace)),
                Err(why) => host.requests.fail(id, why),
            }
        }
    }

    /// Notifies the driver when a named keyspace or the metadata group loses or regains its
    /// leaders. A keyspace counts as leaderless if at least one shard is known to have no leader,
    /// and no shard is known to have one.
    fn report_leaderless(&mut self, host: &ReplicaHost, now: Time, out: &mut Vec<Action>) {
        let mut leaderless = BTreeSet::new();
        for keyspace in host.metadata().into_iter().flat_map(|it| it.keyspaces().all()) {
            let mut known =
                keyspace.shards.iter().filter_map(|it| host.leaders().has_leader(now, it.group));
            if known.next() == Some(false) && known.all(|is_led| !is_led) {
                leaderless.insert(keyspace.id);
            }
        }
        if host.groups.get(GroupId::METADATA).is_some_and(|it| it.log.leader().is_none()) {
            leaderless.insert(KeyspaceId::METADATA);
        }
        for keyspace in leaderless.symmetric_difference(&self.leaderless) {
            let has_leader = !leaderless.contains(keyspace);
            out.push(Action::Note(Note::KeyspaceLeader { keyspace: *keyspace, has_leader }));
        }
        self.leaderless = leaderless;
    }

    /// Notifies the driver whenever the set of voters that a leaderless group is waiting for
    /// changes. An operator cannot infer this from the member list, because a group may still need
    /// a member that was removed from the metadata.
    fn report_awaited_voters(&mut self, host: &ReplicaHost, now: Time, out: &mut Vec<Action>) {
        let mut awaited = BTreeMap::new();
        for Replica { log, .. } in host.groups.awake() {
            let group = log.sender.group;
            let timeout = log.election_timeout * LEADERLESS_ELECTIONS;
            if !log.is_leaderless_for(now, timeout) || !host.groups.holds(group) {
                continue;
            }
            let mut voters = log.members().voters();
            voters.retain(|it| !host.net.reaches(now, *it) || host.net.links.wiped.contains(it));
            if !voters.is_empty() && self.awaited.get(&group) != Some(&voters) {
                let members = voters.iter().filter_map(|it| host.metadata()?.members().get(*it));
                let names = members.map(|it| it.name.clone()).collect();
                out.push(Action::Note(Note::AwaitsVoters { group, voters: voters.clone(), names }));
            }
            awaited.insert(group, voters);
        }
        self.awaited = awaited;
    }
}

/// Returns the status of a keyspace, or `None` until other nodes have reported on the shards that
/// have no local replica.
fn keyspace_status(
    host: &mut ReplicaHost,
    now: Time,
    keyspace: KeyspaceId,
) -> Result<Option<KeyspaceStatus>, RequestError> {
    let groups = groups_of(&host.groups, keyspace)?;
    for group in &groups {
        if !host.groups.is_informed(*group) {
            host.tracked_leaders.track(now, *group);
        }
    }
    let mut all: Option<KeyspaceStatus> = None;
    for group in groups.iter().copied() {
        let Some(shard) = shard_status(host, now, group) else { return Ok(None) };
        all = Some(match all {
            Some(all) => all.and(&shard),
            None => shard,
        });
    }
    if let Some(status) = &mut all {
        status.cannot_vote = host.cannot_vote();
        status.is_out_of_space = missing_bytes(host, now) > 0;
        status.unready = unready_members(host, now);
        if let [shard] = groups[..] {
            status.groups = tolerance::with_cluster_groups(host, now, shard, status);
        }
        hide_transitions(&host.groups, keyspace, status);
    }
    Ok(all)
}

/// See [`KeyspaceStatus::unready`].
fn unready_members(host: &ReplicaHost, now: Time) -> Vec<NodeId> {
    let mut unready = host.net.links.wiped.clone();
    if let Some(metadata) = host.metadata() {
        let changing = metadata.members().transitions().map(|(node, _)| node);
        unready.extend(changing.filter(|node| metadata.members().is_arriving(*node)));
    }
    if host.cannot_vote() {
        unready.insert(host.own.me);
    }
    unready.extend(members_without_space(host, now));
    unready.into_iter().collect()
}

/// Hides membership changes that are still in progress. If a keyspace emulates an entire cluster,
/// clients treat its voters as the cluster's member list. A member is therefore only added or
/// removed once the change is complete in all groups.
fn hide_transitions(groups: &Groups, keyspace: KeyspaceId, status: &mut KeyspaceStatus) {
    let Some((metadata, keyspace)) = groups.metadata().zip(groups.keyspace(keyspace)) else {
        return;
    };
    if keyspace.service.is_sharded() || !keyspace.has_automatic_replicas || status.voters.is_empty()
    {
        return;
    }
    status.voters.retain(|node| !metadata.members().is_arriving(*node));
    let drained = metadata.members().drained().filter_map(|node| metadata.members().get(node));
    for member in drained.chain(metadata.members().departing()) {
        if metadata.members().shown_role(member) == Role::Voter
            && !status.voters.contains(&member.id)
        {
            status.drained_voters.push(member.id);
        }
    }
}

/// Returns the groups of a keyspace. A keyspace is only reported as nonexistent if the local
/// metadata is up to date.
fn groups_of(groups: &Groups, keyspace: KeyspaceId) -> Result<Vec<GroupId>, RequestError> {
    if keyspace == KeyspaceId::DEFAULT {
        return Ok(Vec::from([GroupId::DEFAULT]));
    }
    let is_current = |it: &Replica| it.reads.has_recovered() && it.log.leader().is_some();
    match groups.keyspace(keyspace) {
        Some(it) => Ok(it.shards.iter().map(|shard| shard.group).collect()),
        None if groups.get(GroupId::METADATA).is_some_and(is_current) => {
            Err(BadRequest::NoSuchKeyspace.into())
        }
        None => Err(Unavailable::NoLeader.into()),
    }
}

/// Returns the status of a single shard, as if it were the only shard in its keyspace.
pub(crate) fn shard_status(
    host: &ReplicaHost,
    now: Time,
    group: GroupId,
) -> Option<KeyspaceStatus> {
    let Some(replica) = host.groups.get(group).filter(|_| host.groups.is_informed(group)) else {
        return match host.leaders().remote_lead(now, group) {
            RemoteLead::Unknown => None,
            RemoteLead::Led { at, report, .. } => Some(reported(report, now.since(at))),
            RemoteLead::Leaderless { newest: Some((at, report)) } => {
                Some(reported(report, now.since(at)))
            }
            RemoteLead::Leaderless { newest: None } => {
                Some(reported(&LeaderReport::default(), KeyspaceStatus::NO_CONTACT))
            }
        };
    };
    let log = &replica.log;
    let mut unreached = log.members_after_failover().voters();
    unreached.retain(|node| *node != log.me && !host.net.reaches(now, *node));
    Some(KeyspaceStatus {
        unreached,
        followers: log.leads().then(|| follower_counts(host, now, replica)),
        ..reported(&leader_report(host, now, group), Duration::ZERO)
    })
}

/// Returns the voters, excluding any that are still being added. Clients derive the fault tolerance
/// from the number of voters.
fn established_voters(log: &ReplicatedLog) -> Vec<NodeId> {
    log.members_after_failover().outgoing_voters().ids().collect()
}

fn follower_counts(host: &ReplicaHost, now: Time, replica: &Replica) -> FollowerCounts {
    let log = &replica.log;
    let mut reached = log.members().voters();
    reached.retain(|node| *node != log.me && host.net.reaches(now, *node));
    let group = tolerance::of_replica(host, now, replica, &unready_members(host, now));
    let established = established_voters(log);
    let is_synced = |node: &&NodeId| **node != log.me && group.available.contains(node);
    let synced = established.iter().filter(is_synced).count();
    // Clients compute the fault tolerance by adding the leader and subtracting a majority of the
    // voters. The result must not exceed the actual tolerance.
    let synced = synced.min(group.spare() + majority(established.len()) - 1);
    FollowerCounts { reached: reached.len(), synced }
}

/// Sends the leader queries that are due for tracked groups.
fn query_leaders(host: &mut ReplicaHost, now: Time) {
    let mut queries: BTreeMap<NodeId, Vec<GroupId>> = BTreeMap::new();
    for group in host.tracked_leaders.take_due(now) {
        for node in host.leaders().query_targets(now, group) {
            queries.entry(node).or_default().push(group);
        }
    }
    for (node, groups) in queries {
        if host.net.peers.has(node) {
            // Remote requests are only sent to nodes whose heartbeats are arriving, so subscribe to
            // them.
            host.monitor(now, node);
            host.net.send(node, PeerMessage::LeadersQuery { groups });
        }
    }
}

/// Responds to a peer's leader query. Groups that have no local replica are reported as having no
/// leader.
pub(crate) fn on_leaders_query(
    host: &mut ReplicaHost,
    now: Time,
    from: NodeId,
    groups: &[GroupId],
) {
    let reports = groups.iter().map(|group| leader_report(host, now, *group)).collect();
    host.net.send(from, PeerMessage::LeadersResponse { reports });
}

/// Builds a report from the local replica's view of its group.
fn leader_report(host: &ReplicaHost, now: Time, group: GroupId) -> LeaderReport {
    let Some(replica @ Replica { log, .. }) =
        host.groups.get(group).filter(|_| host.groups.holds(group))
    else {
        return LeaderReport {
            group,
            last_contact: KeyspaceStatus::NO_CONTACT,
            ..LeaderReport::default()
        };
    };
    let keyspace = host.metadata().and_then(|it| it.keyspaces().of_shard(group));
    let is_only_shard = keyspace.is_none_or(|it| it.shards.len() == 1);
    // A quiescent group sends no messages, so use the heartbeats from the leader's node.
    let contact = match log.leader() {
        Some(_) if log.leads() => now,
        Some(leader) => host.net.links.heard(leader).unwrap_or(log.lead_since),
        None => log.lead_since,
    };
    LeaderReport {
        group,
        leader: log.leader(),
        term: log.term(),
        last_contact: now.since(contact),
        alarm: alarm(&host.disk.space, replica),
        has_acls: replica.protection().map(|it| it.has_acls),
        voters: if is_only_shard { established_voters(log) } else { Vec::new() },
    }
}

/// Converts a replica's report into a shard status. `age` is the time since the report was
/// received.
fn reported(report: &LeaderReport, age: Duration) -> KeyspaceStatus {
    KeyspaceStatus {
        leader: report.leader,
        last_contact: report.last_contact.saturating_add(age).min(KeyspaceStatus::NO_CONTACT),
        voters: report.voters.clone(),
        alarm: report.alarm,
        has_acls: report.has_acls,
        ..KeyspaceStatus::default()
    }
}
