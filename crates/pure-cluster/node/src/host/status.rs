//! Computes the [`KeyspaceStatus`], from which every API builds its health responses.
//!
//! Load balancers and rolling restarts act on these responses, and a node may hold only some shards of a keyspace, or
//! none. So a status covers every shard, and waits for the reports of other nodes where no local replica knows the
//! leader. A member that is still getting its votes, or has lost its disk, is shown as not ready.

use super::ReplicaHost;
use super::leaders::RemoteLead;
use crate::event::{Action, Note};
use crate::peer::wire::LeaderReport;
use crate::replica::Replica;
use crate::request::response::{FollowerCounts, KeyspaceStatus};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::{GroupId, KeyspaceId, NodeId, RequestId, Time};
use core::time::Duration;
use metadata::member::Role;
use model::{AlarmKind, BadRequest, RequestError, Unavailable};

/// After this many election timeouts without a leader, a group is not in an ordinary election.
const LEADERLESS_ELECTIONS: u32 = 2;

/// The requests for a status that wait, and what the driver has been told.
#[derive(Debug, Default)]
pub(crate) struct StatusTracker {
    /// Admitted requests that wait for the first reports of other nodes, for an election timeout at most.
    waiting: Vec<(RequestId, KeyspaceId)>,
    /// The named keyspaces that the driver knows to have no leader.
    leaderless: BTreeSet<KeyspaceId>,
    /// The voters that the driver knows each local group without a leader to wait for.
    awaited: BTreeMap<GroupId, Vec<NodeId>>,
}

impl ReplicaHost {
    /// The status of a keyspace; `None` until other nodes have reported on the shards that this one does not hold.
    pub(crate) fn keyspace_status(
        &mut self,
        now: Time,
        keyspace: KeyspaceId,
    ) -> Result<Option<KeyspaceStatus>, RequestError> {
        let groups = self.groups_of(keyspace)?;
        for group in &groups {
            if !self.is_informed(*group) {
                self.track_leader(now, *group);
            }
        }
        let mut all: Option<KeyspaceStatus> = None;
        for group in groups {
            let Some(shard) = self.shard_status(now, group) else { return Ok(None) };
            all = Some(match all {
                Some(all) => all.and(&shard),
                None => shard,
            });
        }
        if let Some(status) = &mut all {
            status.lacks_vote = self.lacks_vote();
            status.unready = self.unready_members();
            self.hide_transitions(keyspace, status);
        }
        Ok(all)
    }

    /// See [`KeyspaceStatus::lacks_vote`].
    pub(crate) fn lacks_vote(&self) -> bool {
        base::mutant!(ReadyWithoutVote, self.ready_as.is_none(), false)
    }

    /// See [`KeyspaceStatus::unready`].
    fn unready_members(&self) -> Vec<NodeId> {
        let mut unready = self.connectivity.emptied.clone();
        if let Some(metadata) = self.metadata() {
            let changing = metadata.transitions().map(|(node, _)| node);
            unready.extend(changing.filter(|node| metadata.is_arriving(*node)));
        }
        if self.lacks_vote() {
            unready.insert(self.own.me);
        }
        unready.into_iter().collect()
    }

    /// Clients take the voters of a keyspace that stands for a whole cluster for that cluster's list of members. So a
    /// member enters and leaves them only when it has done so in all groups.
    fn hide_transitions(&self, keyspace: KeyspaceId, status: &mut KeyspaceStatus) {
        let Some((metadata, keyspace)) = self.metadata().zip(self.keyspace(keyspace)) else {
            return;
        };
        if keyspace.service.is_sharded()
            || !keyspace.has_automatic_replicas
            || status.voters.is_empty()
        {
            return;
        }
        status.voters.retain(|node| !metadata.is_arriving(*node));
        let drained = metadata.keyspaces().drained().filter_map(|node| metadata.member(node));
        for member in drained.chain(metadata.departing()) {
            if metadata.shown_role(member) == Role::Voter && !status.voters.contains(&member.id) {
                status.drained_voters.push(member.id);
            }
        }
    }

    /// Answers an admitted request once [`Self::keyspace_status`] is known.
    pub(crate) fn await_status(&mut self, now: Time, id: RequestId, keyspace: KeyspaceId) {
        self.query_leaders(now);
        self.status.waiting.push((id, keyspace));
    }

    /// Answers the waiting requests that have an answer now.
    pub(crate) fn complete_statuses(&mut self, now: Time) {
        for (id, keyspace) in core::mem::take(&mut self.status.waiting) {
            match self.keyspace_status(now, keyspace) {
                Ok(Some(status)) => {
                    let served = self.served_locally(GroupId::METADATA);
                    self.requests.complete(id, served, status.into());
                }
                Ok(None) => self.status.waiting.push((id, keyspace)),
                Err(why) => self.requests.fail(id, why),
            }
        }
    }

    /// Tells the driver which named keyspaces, or the metadata, have lost or found their leaders. A keyspace has lost them if no shard is known
    /// to have a leader, and some shard is known to have none.
    pub(crate) fn report_leaderless(&mut self, now: Time, out: &mut Vec<Action>) {
        let mut leaderless = BTreeSet::new();
        for keyspace in self.metadata().into_iter().flat_map(|it| it.keyspaces().all()) {
            let mut known = keyspace.shards.iter().filter_map(|it| self.has_leader(now, it.group));
            if known.next() == Some(false) && known.all(|is_led| !is_led) {
                leaderless.insert(keyspace.id);
            }
        }
        if self.groups.get(GroupId::METADATA).is_some_and(|it| it.log.leader().is_none()) {
            leaderless.insert(KeyspaceId::METADATA);
        }
        for keyspace in leaderless.symmetric_difference(&self.status.leaderless) {
            let has_leader = !leaderless.contains(keyspace);
            out.push(Action::Note(Note::KeyspaceLeader { keyspace: *keyspace, has_leader }));
        }
        self.status.leaderless = leaderless;
    }

    /// Tells the driver which voters each group without a leader waits for, whenever that changes. The member list
    /// cannot tell an operator that: a group may still need a member that the metadata has removed.
    pub(crate) fn report_awaited_voters(&mut self, now: Time, out: &mut Vec<Action>) {
        let mut awaited = BTreeMap::new();
        for Replica { log, .. } in self.groups.awake() {
            let group = log.sender.group;
            let is_recent = now.since(log.lead_since) < log.election_timeout * LEADERLESS_ELECTIONS;
            if log.leader().is_some() || is_recent || !self.holds(group) {
                continue;
            }
            let mut voters = log.members().voters();
            voters.retain(|it| !self.reaches(now, *it) || self.connectivity.emptied.contains(it));
            if !voters.is_empty() && self.status.awaited.get(&group) != Some(&voters) {
                let members = voters.iter().filter_map(|it| self.metadata()?.member(*it));
                let names = members.map(|it| it.name.clone()).collect();
                out.push(Action::Note(Note::AwaitsVoters { group, voters: voters.clone(), names }));
            }
            awaited.insert(group, voters);
        }
        self.status.awaited = awaited;
    }

    /// The most severe alarm of a shard. Full disks count as a lack of space.
    pub(crate) fn alarm(&self, replica: &Replica) -> Option<AlarmKind> {
        let full = self.blocking_full_disks(replica);
        replica.machine().summary().alarms_with_disks(&full).iter().map(|it| it.kind).max()
    }

    /// The members whose full disks stop the writes of a group; empty if a quorum has space.
    pub(crate) fn blocking_full_disks(&self, replica: &Replica) -> Vec<NodeId> {
        let members = replica.log.members();
        let group = replica.log.sender.group;
        if replica.is_dormant || self.space.is_enough(self.own.me, group, members) {
            Vec::new()
        } else {
            self.space.full_of(self.own.me, group, members)
        }
    }

    /// The groups of a keyspace. Only a node that follows the metadata can tell that there is no such keyspace.
    fn groups_of(&self, keyspace: KeyspaceId) -> Result<Vec<GroupId>, RequestError> {
        if keyspace == KeyspaceId::DEFAULT {
            return Ok(Vec::from([GroupId::DEFAULT]));
        }
        let is_current = |it: &Replica| it.reads.has_recovered() && it.log.leader().is_some();
        match self.keyspace(keyspace) {
            Some(it) => Ok(it.shards.iter().map(|shard| shard.group).collect()),
            None if self.groups.get(GroupId::METADATA).is_some_and(is_current) => {
                Err(BadRequest::NoSuchKeyspace.into())
            }
            None => Err(Unavailable::NoLeader.into()),
        }
    }

    /// Whether the local replica knows who leads the group. One that is arriving or has been removed does not.
    pub(crate) fn is_informed(&self, group: GroupId) -> bool {
        let is_member =
            |it: &Replica| it.log.leader().is_some() || it.log.members().votes(it.log.me);
        self.holds(group) && self.groups.get(group).is_some_and(is_member)
    }

    /// Whether a group has a leader; `None` if that is unknown.
    pub(crate) fn has_leader(&self, now: Time, group: GroupId) -> Option<bool> {
        if self.is_informed(group) {
            return self.groups.get(group).map(|it| it.log.leader().is_some());
        }
        match self.remote_lead(now, group) {
            RemoteLead::Unknown => None,
            RemoteLead::Led { .. } => Some(true),
            RemoteLead::Leaderless { .. } => Some(false),
        }
    }

    /// The status of a keyspace that had only this shard.
    pub(crate) fn shard_status(&self, now: Time, group: GroupId) -> Option<KeyspaceStatus> {
        let Some(replica) = self.groups.get(group).filter(|_| self.is_informed(group)) else {
            return match self.remote_lead(now, group) {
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
        let mut unreached = log.members().voters();
        unreached.retain(|node| *node != log.me && !self.reaches(now, *node));
        Some(KeyspaceStatus {
            unreached,
            followers: log.leads().then(|| self.follower_counts(now, replica)),
            ..reported(&self.leader_report(now, group), Duration::ZERO)
        })
    }

    fn follower_counts(&self, now: Time, replica: &Replica) -> FollowerCounts {
        let log = &replica.log;
        let mut reached = log.members().voters();
        reached.retain(|node| *node != log.me && self.reaches(now, *node));
        let mut unable = replica.lagging_voters(now);
        unable.extend(self.stall.of(log.me, log.members()));
        unable.extend(log.protocol().non_voting_peers());
        unable.extend(self.unready_members());
        let is_member = |node| self.metadata().is_some_and(|it| it.has(node));
        let synced =
            reached.iter().filter(|node| is_member(**node) && !unable.contains(node)).count();
        FollowerCounts { reached: reached.len(), synced }
    }
}

/// The status of one shard by a replica's report, which has this age.
fn reported(report: &LeaderReport, age: Duration) -> KeyspaceStatus {
    KeyspaceStatus {
        leader: report.leader,
        last_contact: report.last_contact.saturating_add(age).min(KeyspaceStatus::NO_CONTACT),
        voters: report.voters.clone(),
        unreached: Vec::new(),
        followers: None,
        lacks_vote: false,
        unready: Vec::new(),
        drained_voters: Vec::new(),
        alarm: report.alarm,
        has_acls: report.has_acls,
    }
}
