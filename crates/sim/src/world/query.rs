//! Read-only queries of the world's state.

use super::World;
use crate::check::live::States;
use crate::hardware::host::Host;
use crate::record::name;
use base::limits::VOTERS_MAX;
use base::{GroupId, Index, NodeId, Time};
use core::time::Duration;
use metadata::keyspace::Keyspace;
use metadata::member::{Presence, Role};

impl World {
    /// The time.
    pub(crate) const fn now(&self) -> Time {
        self.now
    }

    /// How many nodes there are, up or down.
    pub(crate) const fn size(&self) -> usize {
        self.hosts.len()
    }

    /// The nodes that are up.
    pub(crate) fn up(&self) -> Vec<usize> {
        (0..self.size()).filter(|node| self.host(*node).lane.is_some()).collect()
    }

    /// The id of a node; zero before its first start.
    pub(crate) fn id(&self, node: usize) -> NodeId {
        self.host(node).id
    }

    /// How long a link and then a disk need for all that the fullest disk holds. No node lacks more
    /// than that, and each file that it gets is synced by itself.
    pub(crate) fn transfer_time(&self) -> Duration {
        let sizes = self.hosts.iter().map(|host| host.disk.size());
        let (files, bytes) = sizes.fold((0, 0), |one, it| (one.0.max(it.0), one.1.max(it.1)));
        let sync = self.hosts.iter().map(|host| host.disk.sync()).max().unwrap_or_default();
        self.tcp.as_ref().map_or(Duration::ZERO, |tcp| tcp.takes(bytes)) + sync * files
    }

    /// How many entries of the default keyspace any node has applied.
    pub(crate) fn applied(&self) -> usize {
        self.invariants.logs.of(GroupId::DEFAULT).len()
    }

    /// The node whose replica of `default` stands for that of `node`: a voter's, if `node` is a standby.
    fn holder_for(&self, node: usize) -> &Host {
        let own = self.host(node);
        self.hosts.iter().find(|it| own.is_standby() && !it.is_standby()).unwrap_or(own)
    }

    /// How far each node has applied them.
    pub(crate) fn applied_indexes(&self) -> impl Iterator<Item = Index> {
        (0..self.size()).map(|node| self.holder_for(node).applied(GroupId::DEFAULT))
    }

    /// Whether every node has applied all of them.
    pub(crate) fn all_caught_up(&self) -> bool {
        let last = self.invariants.logs.last(GroupId::DEFAULT);
        self.applied_indexes().all(|applied| applied == last)
    }

    /// A node's states of the metadata and of `default`.
    pub(crate) fn states(&self, node: usize) -> States {
        let state = |host: &Host, group| {
            (group, host.lane.as_ref().and_then(|lane| lane.state_hash(group)))
        };
        vec![
            state(self.host(node), GroupId::METADATA),
            state(self.holder_for(node), GroupId::DEFAULT),
        ]
    }

    /// Checks the invariants of all replicas and connections of the nodes that are up. A violation is a panic.
    pub(crate) fn validate(&self) {
        self.hosts.iter().filter_map(|host| host.lane.as_ref()).for_each(|lane| lane.validate());
    }

    /// Whether every machine runs a member that is up, as many vote as may, and all of them have that in the metadata
    /// and in their groups.
    pub(crate) fn is_whole(&self) -> bool {
        self.hosts.iter().all(|host| {
            let Some((lane, metadata)) =
                host.lane.as_ref().and_then(|it| Some((it, it.metadata()?)))
            else {
                return false;
            };
            let voters: Vec<NodeId> = metadata.with_role(Role::Voter).map(|it| it.id).collect();
            let agrees = |group| {
                !lane.holds(group) || lane.members(group).is_some_and(|it| it.voters() == voters)
            };
            let wanted = self.params.repair.voters.map_or(VOTERS_MAX, usize::from);
            let wanted = wanted.min(metadata.voters_max()).min(self.size());
            self.hosts
                .iter()
                .all(|it| metadata.member(it.id).is_some_and(|it| it.presence == Presence::Up))
                && voters.len() == wanted
                && lane.holds(GroupId::DEFAULT) != host.is_standby()
                && agrees(GroupId::METADATA)
                && agrees(GroupId::DEFAULT)
        })
    }

    /// The named keyspaces, by the newest metadata of any node.
    pub(crate) fn keyspaces(&self) -> impl Iterator<Item = &Keyspace> {
        let all = self.hosts.iter().filter_map(|host| host.lane.as_ref()?.metadata());
        all.max_by_key(|it| it.applied()).into_iter().flat_map(|it| it.keyspaces().all())
    }

    /// A node that has lost a disk and is not ready yet, unless the quorums allow no replacement.
    pub(crate) fn unreplaced(&self) -> Option<usize> {
        let found = self.hosts.iter().position(|host| host.lost_as.is_some());
        found.filter(|_| self.params.voters.is_majority())
    }

    /// Describes the groups and members that each node knows, for diagnostics.
    pub(crate) fn shards(&self) -> String {
        let mut text = String::new();
        for (node, host) in self.hosts.iter().enumerate() {
            let Some(lane) = &host.lane else { continue };
            for group in [GroupId::METADATA, GroupId::DEFAULT].into_iter().chain(lane.shards_here())
            {
                let members = lane.members(group).map(ToString::to_string).unwrap_or_default();
                let how = lane
                    .protocol_status(group)
                    .map(|it| (it.ballot, it.leader, it.commit, it.last));
                text += &format!("\n  {} {group}: {members}; {how:?}", name(node));
            }
            for it in lane.metadata().into_iter().flat_map(|it| it.all()) {
                let facts = (it.role, it.presence, it.has_started());
                text += &format!("\n  {} knows {}: {facts:?}", name(node), it.id);
            }
        }
        text
    }
}

impl World {
    /// Checks that the shards of one keyspace have kept to the quota, if that is small.
    pub(crate) fn check_quota<M: model::contract::DataModel>(&mut self, groups: &[base::GroupId]) {
        let Some(quota) = self.params.quota else { return };
        for group in groups {
            let share = quota / groups.len() as u64;
            match crate::check::quota::check::<M>(
                self.invariants.logs.of(*group),
                share,
                self.size() as u64,
            ) {
                Ok(refusals) => self.counts.quota_refusals += refusals,
                Err(why) => self
                    .violations
                    .push(crate::record::Violation::new("quota", format!("{group}: {why}"))),
            }
        }
    }
}
