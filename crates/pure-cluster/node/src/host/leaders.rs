//! Discovers the leaders of groups that have no replica on this node.
//!
//! The metadata specifies which nodes should hold and lead a shard, but only the shard's replicas
//! know the actual leader. A node that uses such a group therefore *tracks* it for a few seconds.
//! It queries the leader several times per election timeout, or all of the shard's holders if no
//! leader is known. The queries for all groups on a peer are batched into one message, and do not
//! wake quiescent groups.

use crate::host::groups::Groups;
use crate::host::network::Network;
use crate::peer::wire::LeaderReport;
use crate::replica::Replica;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::{GroupId, NodeId, Time};
use core::time::Duration;

/// The number of times per election timeout that a tracked group is queried. A report stays valid
/// for one election timeout.
const QUERIES_PER_ELECTION: u32 = 4;

/// The remote groups whose leaders are being tracked. Its size is bounded by the number of groups
/// in the cluster.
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
    /// The latest report from each holder, with its arrival time.
    reports: BTreeMap<NodeId, (Time, LeaderReport)>,
}

/// The leadership status of a group that has no local replica.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RemoteLead<'a> {
    /// The group is not being tracked, or its holders have not had time to respond.
    Unknown,
    /// A holder has reported a leader.
    Led { source: NodeId, at: Time, report: &'a LeaderReport },
    /// None of the responding holders knows of a leader. `newest` is the report with the highest
    /// term, with its arrival time.
    Leaderless { newest: Option<(Time, &'a LeaderReport)> },
}

impl TrackedLeaders {
    pub(super) const fn new(election_timeout: Duration, request_timeout: Duration) -> Self {
        Self { election_timeout, request_timeout, tracked: BTreeMap::new() }
    }

    /// Tracks the leader of a group for the duration of one request timeout.
    pub(crate) fn track(&mut self, now: Time, group: GroupId) {
        let until = now + self.request_timeout;
        let new = || Tracked { since: now, until, next_query: now, reports: BTreeMap::new() };
        self.tracked.entry(group).or_insert_with(new).until = until;
    }

    /// Returns the groups that are due to be queried. Also drops expired reports, and stops
    /// tracking groups that are no longer in use.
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
                // The other holders may have elected a new leader, so query them now.
                tracked.next_query = now;
            }
            tracked.reports.insert(from, (now, report));
        }
    }

    /// Discards a peer's reports after its connections have closed.
    pub(crate) fn forget(&mut self, peer: NodeId) {
        for tracked in self.tracked.values_mut() {
            if tracked.reports.remove(&peer).is_some() {
                tracked.next_query = Time::ZERO;
            }
        }
    }
}

/// Looks up the leader of any group, using the local replica, heartbeats, or reports from other
/// nodes.
pub(crate) struct Leaders<'a> {
    pub(super) me: NodeId,
    pub(super) groups: &'a Groups,
    pub(super) net: &'a Network,
    pub(super) remote: &'a TrackedLeaders,
}

impl<'a> Leaders<'a> {
    /// Returns the leader of `default` and its term, if known.
    pub(crate) fn default_leader(&self, now: Time) -> Option<(NodeId, u64)> {
        match self.groups.get(GroupId::DEFAULT).filter(|_| self.groups.holds(GroupId::DEFAULT)) {
            Some(Replica { log, .. }) => Some((log.leader()?, log.term())),
            None => self.net.links.default_lead(now).map(|(node, lead)| (node, lead.term)),
        }
    }

    /// Returns whether a group has a leader, or `None` if that is unknown.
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

    /// Returns the leadership status of a tracked group. Among the reports that name a leader, the
    /// highest term wins, and ties are resolved in favor of the leader's own report.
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

    /// Returns the other nodes that may be able to serve a group, in order of preference: the
    /// leader, the holder that reported the leader, and then the other [holders](Self::holders).
    /// The list may contain duplicates.
    pub(crate) fn candidates(&self, now: Time, group: GroupId) -> Vec<NodeId> {
        let mut all = self.holders(now, group);
        if let RemoteLead::Led { source, report, .. } = self.remote_lead(now, group) {
            let known = report.leader.into_iter().chain([source]);
            all.splice(..0, known.filter(|node| *node != self.me));
        }
        all
    }

    /// Returns the other nodes that should have a replica of a group: the preferred leader, the
    /// assigned nodes, and any nodes that keep a replica until a move finishes.
    fn holders(&self, now: Time, group: GroupId) -> Vec<NodeId> {
        let mut all = Vec::new();
        let mut add = |node: NodeId| {
            if node != self.me && !all.contains(&node) {
                all.push(node);
            }
        };
        if group == GroupId::DEFAULT {
            self.default_leader(now).into_iter().for_each(|(leader, _)| add(leader));
            // `default` has the same voters as the metadata group. A node that has just joined does
            // not know them yet, so it tries all peers.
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

    /// Returns the nodes to query about a group. If the leader has responded recently, only the
    /// leader is queried.
    pub(super) fn query_targets(&self, now: Time, group: GroupId) -> Vec<NodeId> {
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
