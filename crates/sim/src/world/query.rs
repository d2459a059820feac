//! Read-only queries of the world's state.

use super::World;
use crate::check::progress::ClusterSample;
use crate::hardware::disk::StoredGroups;
use crate::hardware::host::{Host, local};
use crate::hardware::net::Links;
use crate::hardware::tcp::ConnectionKey;
use crate::params::ProgressDeadlines;
use crate::record::applied_log::AppliedLog;
use crate::record::name;
use base::{GroupId, Index, NodeId, Time};
use core::time::Duration;
use node::event::Class;
use node::lane::Lane;

/// A segment of the log takes so many syncs, one after the other: its file, its head, and its records.
const SEGMENT_SYNCS: u32 = 3;

impl World {
    /// The time.
    #[must_use]
    pub const fn now(&self) -> Time {
        self.now
    }

    /// How many nodes there are, up or down.
    #[must_use]
    pub const fn size(&self) -> usize {
        self.hosts.len()
    }

    /// The nodes that are up.
    #[must_use]
    pub fn up(&self) -> Vec<usize> {
        (0..self.size()).filter(|node| self.host(*node).lane.is_some()).collect()
    }

    /// Whether members come and go.
    #[must_use]
    pub const fn changes_members(&self) -> bool {
        self.changes_members
    }

    /// The id of a node; zero before its first start.
    #[must_use]
    pub fn id(&self, node: usize) -> NodeId {
        self.host(node).id
    }

    /// The number of a node's current process.
    #[must_use]
    pub fn process(&self, node: usize) -> u64 {
        self.host(node).process
    }

    /// How far a node applied its groups, and the hashes of what it holds.
    #[must_use]
    pub fn states(&self, node: usize) -> Vec<(GroupId, Option<(Index, u64)>)> {
        let lane = self.host(node).lane.as_ref();
        let state = |group| (group, lane.and_then(|lane| lane.state_hash(group)));
        [GroupId::METADATA, GroupId::DEFAULT].map(state).to_vec()
    }

    /// How long a link and then a disk need for all that the fullest disk holds. No node lacks more
    /// than that, and each file that it gets is synced by itself.
    #[must_use]
    pub fn transfer_time(&self) -> Duration {
        let sizes = self.hosts.iter().map(|host| host.disk.size());
        let (files, bytes) = sizes.fold((0, 0), |one, it| (one.0.max(it.0), one.1.max(it.1)));
        let sync = self.hosts.iter().map(|host| host.disk.sync()).max().unwrap_or_default();
        self.tcp.as_ref().map_or(Duration::ZERO, |tcp| tcp.takes(bytes)) + sync * files
    }

    /// Whether all nodes have confirmed their copy of the users, for at least so much longer.
    #[must_use]
    pub fn knows_rights(&self, longer: Duration) -> bool {
        let knows = |host: &Host| {
            host.lane.as_ref().is_some_and(|it| it.knows_rights(local(self.now + longer, host)))
        };
        self.hosts.iter().all(knows)
    }

    /// Describes every shard on every node, for diagnostics.
    #[must_use]
    pub fn shards(&self) -> String {
        let mut text = String::new();
        for (node, host) in self.hosts.iter().enumerate() {
            let Some(lane) = &host.lane else { continue };
            for group in [GroupId::METADATA].into_iter().chain(lane.shards_here()) {
                let members = lane.members(group).map(ToString::to_string).unwrap_or_default();
                let how = lane
                    .protocol_status(group)
                    .map(|it| (it.ballot, it.leader, it.commit, it.last));
                text += &format!("\n  {} {group}: {members}; {how:?}", name(node));
            }
        }
        text
    }

    /// The groups of which a node's disk holds something.
    #[must_use]
    pub fn held(&self, node: usize) -> StoredGroups {
        self.host(node).disk.held()
    }

    /// Whether a node is up and has no unrepaired data loss.
    #[must_use]
    pub fn is_repaired(&self, node: usize) -> bool {
        let host = self.host(node);
        !host.checkpoints.lost_data && host.lane.as_ref().is_some_and(|lane| !lane.is_healing())
    }

    /// Samples the cluster for the progress checker.
    #[must_use]
    pub fn sample(&self) -> ClusterSample {
        let runs = |host: &Host| host.lane.is_some() && !host.halted && host.paused <= self.now;
        let votes = |host: &Host| host.lane.as_ref().is_some_and(Lane::may_vote);
        let healthy = |host: &Host| runs(host) && votes(host) && !host.disk.is_degraded(self.now);
        let all = || (0..self.size()).flat_map(|one| (0..self.size()).map(move |it| (one, it)));
        let passes = |one, other| {
            let carries = self.tcp.as_ref().is_none_or(|tcp| tcp.carries(one, other));
            carries && self.net.passes(self.now, one, other)
        };
        let joined = all().filter(|(one, other)| one != other && passes(*one, *other));
        let leads = |host: &Host| host.lane.as_ref().is_some_and(|it| it.leads(GroupId::DEFAULT));
        let leads = self.hosts.iter().enumerate().filter(|(_, host)| leads(host));
        let late = all().filter_map(|(one, other)| self.net.late_max(one, other)).max();
        ClusterSample {
            runs: self.hosts.iter().map(runs).collect(),
            healthy: self.hosts.iter().map(healthy).collect(),
            joined: joined.fold(Links::default(), |links, (one, other)| links.and(one, other)),
            leads: leads.map(|(node, _)| node).collect(),
            committed: self.applied_log.last(),
            transfer: self.catch_up_time()
                + self.silence()
                + late.unwrap_or_default() * 2 * ProgressDeadlines::TRIPS_MAX,
        }
    }

    /// How long links and disks need until all nodes have caught up.
    fn catch_up_time(&self) -> Duration {
        if self.is_behind_a_log() {
            return self.transfer_time();
        }
        let lanes = self.hosts.iter().filter_map(|host| host.lane.as_ref());
        let ends = lanes.filter_map(|lane| Some(lane.protocol_status(GroupId::DEFAULT)?.last));
        let least =
            ends.min().map_or(usize::MAX, |last| usize::try_from(last.0).unwrap_or(usize::MAX));
        let missing = self.applied_log.lines().iter().skip(least);
        let bytes: u64 = missing.map(|line| line.entry.body.len() as u64).sum();
        // What has arrived may still wait for the disk.
        let pending =
            self.hosts.iter().filter_map(|host| Some(host.lane.as_ref()?.pending_bytes())).max();
        let segments = u32::try_from((bytes + pending.unwrap_or(0) as u64) / self.segment_bytes)
            .unwrap_or(u32::MAX);
        let sync = self.hosts.iter().map(|host| host.disk.sync()).max().unwrap_or_default();
        self.tcp.as_ref().map_or(Duration::ZERO, |tcp| tcp.takes(bytes))
            + sync * SEGMENT_SYNCS * segments
    }

    /// How long a bulk connection that a firewall dropped can go undetected, while heartbeats still arrive over their
    /// own connection.
    fn silence(&self) -> Duration {
        let Some(tcp) = &self.tcp else { return Duration::ZERO };
        let dead = tcp.dead();
        let half = |key: &&ConnectionKey| {
            key.2 == Class::Bulk && !dead.contains(&(key.0, key.1, Class::Urgent))
        };
        dead.iter().find(half).map_or(Duration::ZERO, |_| tcp.timeout())
    }

    /// Whether a node of the keyspace needs something that another one has only in a checkpoint.
    fn is_behind_a_log(&self) -> bool {
        let lanes = || self.hosts.iter().filter_map(|host| host.lane.as_ref());
        let status = |lane: &Lane| lane.protocol_status(GroupId::DEFAULT);
        let lacks = |lane: &Lane, other: &Lane| {
            let (Some(mine), Some(applied)) = (status(lane), other.applied(GroupId::DEFAULT))
            else {
                return false;
            };
            mine.last < applied && other.entry(GroupId::DEFAULT, mine.last.next()).is_none()
        };
        lanes().any(|lane| lanes().any(|other| lacks(lane, other)))
    }

    /// When the keyspace last had a new leader.
    #[must_use]
    pub const fn led(&self) -> Time {
        self.led
    }

    /// When messages came in the healed world that were sent before: a cut may have
    /// held them back.
    #[must_use]
    pub fn late_arrivals(&self) -> Vec<Time> {
        self.late_arrivals.clone()
    }

    /// How many terms had a leader, how many states were compared, and how many
    /// checkpoints.
    #[must_use]
    pub fn agreed(&self) -> (u64, u64, u64) {
        let (elections, states) = (self.agree.elections() as u64, self.agree.states() as u64);
        (elections, states, self.agree.checkpoints())
    }

    /// The log of the keyspace, as far as any node has applied it.
    #[must_use]
    pub const fn applied_log(&self) -> &AppliedLog {
        &self.applied_log
    }

    /// How many entries any node has applied.
    #[must_use]
    pub const fn applied(&self) -> usize {
        self.applied_log.lines().len()
    }

    /// The keyspace's applied index in a node's current process.
    #[must_use]
    pub fn applied_by(&self, node: usize) -> Index {
        self.host(node).applied
    }
}
