//! Finds out who leads the groups of which this node has no replica.
//!
//! The metadata says who should hold and lead a shard. Only its replicas know who does. So a node that uses such a group
//! *tracks* it for some seconds: it asks the leader a few times in each election timeout, and all holders while it knows
//! none. One message carries the questions for all groups of a peer, and wakes none of them.

use crate::host::groups::Groups;
use crate::host::network::Network;
use crate::peer::wire::LeaderReport;
use crate::replica::Replica;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::{GroupId, NodeId, Time};
use core::time::Duration;

/// How often a group's holders are asked in one election timeout. A report is valid for that timeout.
const QUERIES_PER_ELECTION: u32 = 4;

/// The tracked groups: at most all groups of the cluster.
#[derive(Debug)]
pub(crate) struct TrackedLeaders {
    election_timeout: Duration,
    request_timeout: Duration,
    tracked: BTreeMap<GroupId, Tracked>,
}

#[derive(Debug)]
struct Tracked {
    since: Time,
    until: Time,
    next_query: Time,
    /// The newest report of each holder, and when it came.
    reports: BTreeMap<NodeId, (Time, LeaderReport)>,
}

/// What this node knows of a group without a local replica.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RemoteLead<'a> {
    /// The group is not tracked, or its holders have not had the time to answer.
    Unknown,
    /// A holder has named a leader.
    Led { source: NodeId, at: Time, report: &'a LeaderReport },
    /// No holder that answers knows a leader. `newest` is the report with the newest term, and when it came.
    Leaderless { newest: Option<(Time, &'a LeaderReport)> },
}

impl TrackedLeaders {
    pub(super) const fn new(election_timeout: Duration, request_timeout: Duration) -> Self {
        Self { election_timeout, request_timeout, tracked: BTreeMap::new() }
    }

    /// Tracks the leader of a group for as long as a request may take.
    pub(crate) fn track(&mut self, now: Time, group: GroupId) {
        let until = now + self.request_timeout;
        let new = || Tracked { since: now, until, next_query: now, reports: BTreeMap::new() };
        self.tracked.entry(group).or_insert_with(new).until = until;
    }

    /// The groups to ask about now. Forgets old reports, and the groups that nobody uses any more.
    pub(super) fn take_due(&mut self, now: Time) -> Vec<GroupId> {
        let timeout = self.election_timeout;
        let mut due = Vec::new();
        self.tracked.retain(|group, tracked| {
            if tracked.next_query <= now {
                tracked.next_query = now + timeout / QUERIES_PER_ELECTION;
                tracked.reports.retain(|_, (at, _)| now.since(*at) < timeout);
                due.push(*group);
            }
            now < tracked.until
        });
        due
    }

    pub(crate) fn on_reports(&mut self, now: Time, from: NodeId, reports: Vec<LeaderReport>) {
        for report in reports {
            let Some(tracked) = self.tracked.get_mut(&report.group) else { continue };
            let had_leader = tracked.reports.get(&from).is_some_and(|(_, it)| it.leader.is_some());
            if had_leader && report.leader.is_none() {
                // The other holders may have elected one.
                tracked.next_query = now;
            }
            tracked.reports.insert(from, (now, report));
        }
    }

    /// What a peer has reported no longer holds: its connections have closed.
    pub(crate) fn forget(&mut self, peer: NodeId) {
        for tracked in self.tracked.values_mut() {
            if tracked.reports.remove(&peer).is_some() {
                tracked.next_query = Time::ZERO;
            }
        }
    }
}

/// Says who leads a group, from the local replica, the heartbeats or the reports of other nodes.
pub(crate) struct Leaders<'a> {
    pub(super) me: NodeId,
    pub(super) groups: &'a Groups,
    pub(super) net: &'a Network,
    pub(super) remote: &'a TrackedLeaders,
}

impl<'a> Leaders<'a> {
    /// The leader of `default` and its term, as far as this node knows them.
    pub(crate) fn default_leader(&self, now: Time) -> Option<(NodeId, u64)> {
        match self.groups.get(GroupId::DEFAULT).filter(|_| self.groups.holds(GroupId::DEFAULT)) {
            Some(Replica { log, .. }) => Some((log.leader()?, log.term())),
            None => self.net.links.default_lead(now).map(|(node, lead)| (node, lead.term)),
        }
    }

    /// Whether a group has a leader; `None` if that is unknown.
    pub(crate) fn has_leader(&self, now: Time, group: GroupId) -> Option<bool> {
        if self.groups.is_informed(group) {
            return self.groups.get(group).map(|it| it.log.leader().is_some());
        }
        match self.remote_lead(now, group) {
            RemoteLead::Unknown => None,
            RemoteLead::Led { .. } => Some(true),
            RemoteLead::Leaderless { .. } => Some(false),
        }
    }

    /// The leader of a tracked group. Of the reports that name one, the newest term counts, and then the leader's own word.
    pub(crate) fn remote_lead(&self, now: Time, group: GroupId) -> RemoteLead<'a> {
        let Some(tracked) = self.remote.tracked.get(&group) else { return RemoteLead::Unknown };
        let timeout = self.remote.election_timeout;
        let valid = tracked.reports.iter().filter(|(_, (at, _))| now.since(*at) < timeout);
        let best = valid.clone().max_by_key(|(source, (_, it))| {
            (it.leader.is_some(), it.term, it.leader == Some(**source))
        });
        match best {
            Some((source, (at, report))) if report.leader.is_some() => {
                RemoteLead::Led { source: *source, at: *at, report }
            }
            _ if now.since(tracked.since) >= timeout
                || valid.count() >= self.holders(now, group).len() =>
            {
                RemoteLead::Leaderless { newest: best.map(|(_, (at, it))| (*at, it)) }
            }
            _ => RemoteLead::Unknown,
        }
    }

    /// The other nodes that may serve a group, best first: its leader, the holder that has named it, and the other
    /// [holders](Self::holders). A node may be listed twice.
    pub(crate) fn candidates(&self, now: Time, group: GroupId) -> Vec<NodeId> {
        let mut all = self.holders(now, group);
        if let RemoteLead::Led { source, report, .. } = self.remote_lead(now, group) {
            let known = report.leader.into_iter().chain([source]);
            all.splice(..0, known.filter(|node| *node != self.me));
        }
        all
    }

    /// The other nodes that should hold a group: its preferred leader, its assigned nodes, and those that hold it until
    /// a move ends.
    fn holders(&self, now: Time, group: GroupId) -> Vec<NodeId> {
        let mut all = Vec::new();
        let mut add = |node: NodeId| {
            if node != self.me && !all.contains(&node) {
                all.push(node);
            }
        };
        if group == GroupId::DEFAULT {
            self.default_leader(now).into_iter().for_each(|(leader, _)| add(leader));
            // The same nodes vote in the metadata group. A node that has just joined does not know them yet.
            let voters = self.groups.get(GroupId::METADATA).map(|it| it.log.members().voters());
            let voters = voters.filter(|it| !it.is_empty());
            voters.unwrap_or_else(|| self.net.peers.ids().collect()).into_iter().for_each(add);
        } else if let Some(shard) =
            self.groups.metadata().and_then(|it| it.keyspaces().shard(group))
        {
            add(shard.leader);
            shard.nodes.iter().for_each(|node| add(*node));
            shard.holders.iter().for_each(|holder| add(holder.node));
        }
        all
    }

    /// The nodes to ask about a group: only its leader, if that has lately answered.
    pub(super) fn informants(&self, now: Time, group: GroupId) -> Vec<NodeId> {
        let is_recent = |at| now.since(at) < self.remote.election_timeout / 2;
        match self.remote_lead(now, group) {
            RemoteLead::Led { source, at, report }
                if report.leader == Some(source) && is_recent(at) =>
            {
                Vec::from([source])
            }
            _ => self.holders(now, group),
        }
    }
}
