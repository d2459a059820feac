//! The state of the metadata group, and the rules for applying changes to it.
//!
//! Every member applies the same log, so the outcome of a change must depend only on the current
//! state and the entry. The proposer may have seen an older state, and may propose the same change
//! twice. Preconditions are therefore checked here, when the change is applied, and a change that
//! fails them has no effect.
//!
//! # Risks
//!
//! Two changes that are each safe can be unsafe together. Suppose that a shard has replicas on
//! nodes 1, 2 and 3. One planner proposes to remove node 1 as dead, while another, which sees a
//! different failure, proposes to remove node 2. Each has checked that a majority remains, but
//! after both changes it would not.
//!
//! Rather than anticipating every such pair, [`Metadata::apply`] checks the result. A change that
//! could be dangerous is applied to a copy of the state, and the *risks* of the two states are
//! compared ([`Metadata::risks`]). A risk is a condition such as a group without a majority, or a
//! keyspace with too few members to hold its replicas. The change is rejected if it adds or worsens
//! a risk, unless that is its explicit purpose. In the example, the second removal fails with
//! [`MemberError::NoMajority`].
//!
//! Existing risks never block a change, so a degraded cluster can be repaired step by step. This
//! check applies from cluster version 2 on.
//!
//! # Invariants
//!
//! [`Metadata::validate`] checks these and others in tests and in the simulator:
//!
//! - A bootstrapped cluster has one to seven voters, and no member is also listed as removed
//!   (I210).
//! - Group IDs are never reused (I211).
//! - Every shard has a complete replica on at least one member (I212).
//! - The cluster version never decreases, and the identity never changes (I237).
//!
//! This module may use all other modules of the crate.

pub mod change;
mod chunk;
mod keyspace_changes;
pub mod keyspaces;
mod member_changes;
mod members;
mod rebuilds;
mod replicas;
mod risks;
mod settings;
mod signing_secret;

use crate::bootstrap::Bootstrap;
use crate::keyspace::{Keyspace, KeyspaceError};
use crate::member::{Member, MemberError, Role, Site};
use crate::protection::Protection;
use crate::state::change::Change;
use crate::users::{Users, UsersChange, UsersError};
use crate::version::{Supported, Version};
use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use base::{ClusterIdentity, GroupId, Index, NodeId, invariant};
use journal::record::Owner;
pub use keyspaces::Keyspaces;
pub use keyspaces::replaced::ReplacedShards;
use members::CurrentEntry;
pub use members::Membership;
use model::servers::Server;
pub use rebuilds::Rebuilds;
pub use settings::protection::AccessControl;
use settings::versions::Versions;

/// The cluster metadata, as of the last entry that this node has applied.
///
/// Each component maintains its own state and invariants. This type dispatches changes to the
/// components, and implements the rules and queries that involve more than one of them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Metadata {
    /// The first cluster identity that was committed. It never changes (I237).
    identity: Option<ClusterIdentity>,
    members: Membership,
    keyspaces: Keyspaces,
    rebuilds: Box<Rebuilds>,
    access: Box<AccessControl>,
    versions: Versions,
    /// The index of the last applied entry. No component refers to a later index (I236).
    applied: Index,
}

/// The result of a change, which is returned to the client that requested it. If it is an error,
/// the metadata is unchanged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ChangeOutcome {
    /// The result of a membership change, with the new member list on success.
    Members(Result<Vec<Member>, MemberError>),
    /// A member was added.
    Joined {
        /// The ID of the new member.
        node: NodeId,
        /// All members, including the new one.
        members: Vec<Member>,
    },
    /// The result of a keyspace change, with all keyspaces on success.
    Keyspaces(Result<Vec<Keyspace>, KeyspaceError>),
    /// The result of a change to users or roles.
    Users(Result<(), UsersError>),
    /// A permission refers to a keyspace that does not exist.
    NoSuchKeyspace,
}

/// The role that the metadata assigns to a node in a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberRole {
    /// The node receives the log, but does not vote.
    Learner,
    /// The node receives the log, and votes once it has started and caught up.
    Voter {
        /// True if the node has registered its incarnation.
        started: bool,
        /// The metadata index at which the node became a holder of the shard. It is 0 in the
        /// metadata group and in `default`.
        since: u64,
    },
    /// The node is a standby. If it is currently a voter in the group, it keeps voting until a
    /// successor has caught up.
    Standby {
        /// True if the node receives the group's log.
        follows: bool,
    },
    /// The node has been removed, but some groups still need it. It keeps receiving the metadata
    /// log, so that any groups it leads can remove it.
    Leaving,
    /// The node should no longer be a member of the group.
    Gone,
}

/// The desired membership of a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DesiredMembers {
    /// The index of the metadata entry that requested this membership, or 0 for the metadata group
    /// itself. Other nodes may already have acted on a later entry.
    pub by: u64,
    /// The role of each node.
    pub roles: Vec<(NodeId, MemberRole)>,
}

impl Metadata {
    /// Returns the cluster's random identity. It is `None` at cluster version 1, and briefly after
    /// bootstrapping.
    pub const fn identity(&self) -> Option<ClusterIdentity> {
        self.identity
    }

    fn needs_identity(&self) -> bool {
        self.identity.is_none() && self.version() >= Version::V2
    }

    /// Returns the index of the last applied entry.
    pub const fn applied(&self) -> Index {
        self.applied
    }

    /// Returns the entry that is being applied, or that was applied last.
    fn entry(&self) -> CurrentEntry {
        CurrentEntry { index: self.applied, version: self.version() }
    }

    /// Returns the members, with their roles and transitions.
    pub const fn members(&self) -> &Membership {
        &self.members
    }

    /// Returns the keyspaces, excluding `default`.
    pub const fn keyspaces(&self) -> &Keyspaces {
        &self.keyspaces
    }

    /// Returns the state of keyspace rebuilds.
    pub fn rebuilds(&self) -> &Rebuilds {
        &self.rebuilds
    }

    /// Returns the access control state.
    pub fn access(&self) -> &AccessControl {
        &self.access
    }

    /// Returns the users and roles.
    pub fn users(&self) -> &Users {
        &self.access.users
    }

    /// Applies the entry at `index`, and returns the outcome if the change has one. `change` is
    /// `None` for an entry without a command.
    ///
    /// A second bootstrap record is ignored, as are updates from unknown members.
    pub fn apply(&mut self, index: Index, change: Option<Change>) -> Option<ChangeOutcome> {
        self.applied = index;
        let change = change?;
        let servers = change.may_change_servers().then(|| self.members.servers(self.version()));
        let version = self.versions.cluster();
        let identity = self.identity;
        let secret_holders = self.secret_holders();
        let outcome = self.apply_if_safe(change);
        self.discard_exposed_secret(secret_holders);
        invariant!(I237, self.versions.cluster() >= version);
        invariant!(I237, identity.is_none() || self.identity == identity);
        if let Some(before) = servers {
            self.members.update_list_version(self.entry(), &before);
        }
        self.adjust_replicas();
        outcome
    }

    /// Applies the changes that have no outcome, and changes to users. Other changes are delegated
    /// to `apply_to_members`.
    fn apply_change(&mut self, change: Change) -> Option<ChangeOutcome> {
        let entry = self.entry();
        match change {
            Change::Identify(identity) if self.needs_identity() => self.identity = Some(identity),
            Change::Publish { node, supported, .. } if self.members.has(node) => {
                self.members.record(change);
                self.on_supported(node, supported);
            }
            Change::Bootstrap(_)
            | Change::Incarnation { .. }
            | Change::Describe { .. }
            | Change::Dead { .. }
            | Change::Unresponsive { .. }
            | Change::LimitVoters(_)
            | Change::Followed { .. } => self.members.record(change)?,
            Change::Vote { from, to, after } => self.members.move_vote(entry, from, to, after),
            Change::Confirm(servers) => self.members.confirm(entry, &servers),
            Change::Demote(node) => self.members.demote(entry, node, &self.keyspaces),
            Change::Replace { old, new } => self.replace(old, new),
            Change::Leave(node) => self.leave(node),
            Change::Assign { group, nodes, leader } => {
                let assignable = self.assignable();
                self.keyspaces
                    .assign(entry.index, group, &nodes, leader, |it| assignable.contains(&it));
            }
            Change::Settled { group, assigned } => {
                self.keyspaces.on_settled(entry.index, group, assigned)
            }
            Change::Cleared { node, until } => self.keyspaces.on_cleared(node, until),
            Change::Stored { node, first_group } => {
                self.rebuilds.on_stored(&self.keyspaces, node, first_group)
            }
            Change::Protect { node, level } if entry.version >= Version::V2 => {
                self.access.protect(&self.members, node, level)
            }
            Change::Migrate { from, to } => self.migrate(from, to),
            Change::InheritProtection(level) => self.access.inherit_protection(level),
            Change::Users(UsersChange::GrantPermission { permission, .. })
                if self.keyspaces.is_missing(permission.scope.keyspace) =>
            {
                return Some(ChangeOutcome::NoSuchKeyspace);
            }
            Change::Users(change) => {
                return Some(ChangeOutcome::Users(self.access.change_users(
                    &self.members,
                    entry.version,
                    change,
                )));
            }
            Change::Identify(_) | Change::Publish { .. } | Change::Protect { .. } => {}
            other => return self.apply_to_members(other),
        }
        None
    }

    /// Checks the invariants of all components, and panics if one is violated. Used by tests and
    /// the simulator.
    pub fn validate(&self) {
        invariant!(I237, self.version() >= Version::V2 || self.identity.is_none());
        self.members.validate(self.entry());
        self.keyspaces.validate(&self.members, self.applied);
        self.rebuilds.validate(&self.keyspaces, self.applied);
        self.access.validate(&self.members, self.version());
        self.versions.validate(&self.members);
    }

    /// Returns the next change that this node should propose to bring the metadata up to date, or
    /// `None` if nothing is missing.
    ///
    /// The changes are returned in this order:
    ///
    /// 1. The bootstrap record, if this node is the leader.
    /// 2. The node's incarnation.
    /// 3. The node's protection level.
    /// 4. The cluster identity, if this node is the leader.
    /// 5. The node's peer URLs, name, zone, client URLs and supported versions.
    /// 6. The servers in the node's `zoo.cfg`.
    pub fn is_missing(&self, own: &LocalNode, leads: bool) -> Option<Change> {
        if self.members.is_empty() {
            let first = leads && own.bootstrap.joined.is_none();
            return first.then(|| Change::Bootstrap(own.bootstrap.clone()));
        }
        let member = self.members.get(own.me)?;
        if self.members.incarnation(own.me).is_none() {
            // A joining node must not become a voter while its startup checks could still fail.
            if own.protection.is_none() && own.bootstrap.joined.is_some() {
                return None;
            }
            return Some(Change::Incarnation { node: own.me, incarnation: own.owner.incarnation });
        }
        if let Some(level) = own.protection
            && self.version() >= Version::V2
            && self.access.requested_level(own.me) != Some(level)
        {
            return Some(Change::Protect { node: own.me, level });
        }
        if leads && self.needs_identity() {
            return Some(Change::Identify(own.proposed_identity));
        }
        if let Some(change) = self.members.change_of_urls(member, &own.new_peer_urls)
            && change.since() <= self.version()
        {
            return Some(change);
        }
        if member.name != own.name || member.site != own.site {
            let name = own.name.clone();
            let site = own.site.clone();
            return Some(Change::Describe { node: own.me, name, site });
        }
        let node = own.me;
        let supported = own.supported;
        let has_urls = member.client_urls == own.client_urls
            || !self.members.may_replace_urls(&member.client_urls, &own.client_urls);
        let is_published = has_urls && self.versions.supported_by(node) == Some(supported);
        if !is_published {
            return Some(Change::Publish { node, client_urls: own.client_urls.clone(), supported });
        }
        let servers = own.servers.iter().filter(|_| member.role == Role::Voter);
        let due: Vec<Server> =
            servers.filter(|it| self.members.confirmed_by(it).is_some()).cloned().collect();
        (!due.is_empty()).then_some(Change::Confirm(due))
    }

    /// Ends a rebuild that has not switched yet, since a quorum recovery cannot resume it. The
    /// keyspace keeps either its new or its old shards.
    pub fn end_rebuild(&mut self, keeps_new_shards: bool) {
        if keeps_new_shards {
            let version = self.version();
            self.rebuilds.force_switch(&mut self.keyspaces, version);
        }
        self.rebuilds.forget(&mut self.keyspaces);
    }

    /// Gives a keyspace the shards back that a rebuild has replaced. They have no holders, so only
    /// [`Self::rescued`] makes the metadata valid again.
    pub fn revert_rebuild(&mut self, old: &ReplacedShards) {
        self.keyspaces.revert(old);
    }

    /// Converts the metadata for a new cluster in which `me` is the only member and holds all
    /// shards. Used to recover from the loss of a quorum.
    pub fn rescued(mut self, me: Member) -> Self {
        self.leave_old_versions();
        let version = self.version();
        self.rebuilds.forget(&mut self.keyspaces);
        self.access.rescue(&self.keyspaces, version);
        // The disks of the other members still hold the signing key.
        self.access.users.forget_secret();
        self.keyspaces.rescue(self.applied, me.id);
        for member in self.members.all() {
            self.versions.forget(member.id);
        }
        Self { identity: None, members: self.members.rescued(me), ..self }
    }

    /// Returns a copy that is suitable for a backup. It excludes the token signing key and the new
    /// shards of a running rebuild.
    pub fn for_backup(&self) -> Self {
        let mut copy = self.clone();
        copy.access.users.forget_secret();
        copy.rebuilds.forget(&mut copy.keyspaces);
        copy
    }

    /// Creates metadata that contains only the given users, as input for [`Self::rebootstrapped`].
    pub fn of_users(users: Users) -> Self {
        let mut metadata = Self::default();
        metadata.access.users = users;
        metadata
    }

    /// Converts the metadata for a newly bootstrapped cluster. The new cluster inherits the
    /// keyspaces and the protection level, and also the users if `users` is true.
    pub fn rebootstrapped(self, bootstrap: Bootstrap, users: bool) -> Self {
        let members: Vec<NodeId> = bootstrap.members.iter().map(|member| member.id).collect();
        let mut new = Self::default();
        new.keep_protection_of(&self);
        if users {
            new.access.users = self.access.users;
            new.access.users.forget_secret();
        }
        new.apply(Index(1), Some(Change::Bootstrap(bootstrap)));
        new.keyspaces = self.keyspaces;
        new.adjust_replicas();
        new.keyspaces = new.keyspaces.rebootstrapped(new.applied, &members);
        new
    }

    /// Drops the keyspaces that have no shard in `groups`. If a remaining keyspace is incomplete,
    /// returns one of its missing shards.
    pub fn keep(&mut self, groups: &BTreeSet<GroupId>) -> Option<GroupId> {
        self.keyspaces.keep(groups)
    }
}

/// The information about this node and its cluster that the node publishes in the metadata.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LocalNode {
    /// This node's member ID.
    pub me: NodeId,
    /// This node's name.
    pub name: String,
    /// This node's zone and weight.
    pub site: Site,
    /// The identity recorded in the data directory.
    pub owner: Owner,
    /// The URLs at which clients connect to this node.
    pub client_urls: Vec<String>,
    /// This node's new peer URLs, if it has moved and the metadata may not reflect that yet. Empty
    /// otherwise.
    pub new_peer_urls: Vec<String>,
    /// The cluster versions that this release supports.
    pub supported: Supported,
    /// Whether the operator has consented to migrating a cluster that is below those versions.
    pub may_migrate: bool,
    /// The cluster's bootstrap record.
    pub bootstrap: Bootstrap,
    /// The random identity to propose if this node leads a cluster that does not have one.
    pub proposed_identity: ClusterIdentity,
    /// The servers listed in this node's `zoo.cfg`, if it has one.
    pub servers: Vec<Server>,
    /// The protection level that this node requests, or `None` while that level could still make it
    /// refuse to start.
    pub protection: Option<Protection>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bootstrap::MemberSpec;
    use crate::users::Caller;
    use base::Incarnation;
    use base::limits::{MEMBERS_MAX, REMOVED_MEMBERS_MAX};
    use consensus::kind::ProtocolKind;

    #[test]
    fn a_late_migration_entry_does_not_end_a_rolling_upgrade() {
        for (version, expected) in [(Version::V2, Version::V4), (Version::V3, Version::V3)] {
            let mut metadata = Metadata::default();
            metadata.apply(Index(1), Some(Change::Bootstrap(own().bootstrap)));
            metadata.on_supported(own().me, Supported { oldest: version, newest: version });
            metadata.apply(Index(2), Some(Change::Migrate { from: Version::V2, to: Version::V4 }));
            assert_eq!(metadata.version(), expected);
        }
    }

    fn own() -> LocalNode {
        let spec = MemberSpec { name: "a".into(), peer_urls: vec!["http://a:1".into()] };
        let bootstrap = Bootstrap::new("t", ProtocolKind::Raft, &[spec]).unwrap();
        let me = bootstrap.members[0].id;
        let owner = Owner { cluster: bootstrap.cluster(), node: me, incarnation: Incarnation(3) };
        let name = "a".into();
        let client_urls = vec!["http://a:2".into()];
        let site = Site::default();
        let supported = Supported::BUILD;
        LocalNode {
            me,
            name,
            site,
            owner,
            client_urls,
            supported,
            may_migrate: false,
            bootstrap,
            proposed_identity: ClusterIdentity(7),
            servers: Vec::new(),
            protection: Some(Protection::Open),
            new_peer_urls: Vec::new(),
        }
    }

    #[test]
    fn changes_round_trip_and_truncated_encodings_are_rejected() {
        let own = own();
        let publish = Change::Publish {
            node: own.me,
            client_urls: own.client_urls,
            supported: own.supported,
        };
        let incarnation = Change::Incarnation { node: own.me, incarnation: own.owner.incarnation };
        let spoken = Bootstrap { protocol: ProtocolKind::Paxos, ..own.bootstrap.clone() };
        let records = [own.bootstrap, spoken].map(Change::Bootstrap);
        let members = [
            Change::Join(joiner(9, true)),
            Change::Promote(NodeId(9)),
            Change::Remove { node: NodeId(9), dead: true },
            Change::Move { node: NodeId(9), peer_urls: vec!["http://d:3".into()] },
            Change::Moved { node: NodeId(9), peer_urls: vec!["http://d:3".into()] },
            Change::Describe {
                node: NodeId(9),
                name: "d".into(),
                site: Site { zone: "east".into(), weight: 3 },
            },
            Change::Vote { from: None, to: Some(NodeId(9)), after: Index(3) },
            Change::Arrive(joiner(9, false)),
            Change::Followed { node: NodeId(9), since: Index(3) },
            Change::Retire { node: NodeId(9), kept: 3 },
            Change::LimitVoters(5),
            Change::Identify(ClusterIdentity(7)),
            Change::Replace { old: NodeId(9), new: NodeId(10) },
            Change::RaiseVersion(Version(2)),
            Change::Migrate { from: Version(1), to: Version(4) },
            Change::Offline { node: NodeId(9), on: true },
            Change::Dead { node: NodeId(9), on: true },
            Change::DeleteKeyspace(base::KeyspaceId(7)),
            Change::Cleared { node: NodeId(9), until: Index(4) },
        ];
        for change in records.into_iter().chain([publish, incarnation]).chain(members) {
            let bytes = change.encode();
            for caller in
                [Caller::Anonymous, Caller::User { name: "ann".into(), since: 5 }, Caller::Node]
            {
                let decoded = Change::decode_authorized(&change.encode_for(&caller));
                assert_eq!(decoded, Ok((caller, change.clone())));
            }
            assert_eq!(Change::decode(&bytes), Ok(change));
            for cut in 0..bytes.len() {
                assert!(Change::decode(&bytes.slice(..cut)).is_err(), "cut at {cut}");
            }
        }
    }

    #[test]
    fn a_node_proposes_its_missing_records_and_the_metadata_round_trips() {
        let own = own();
        let mut metadata = Metadata::default();
        assert_eq!(metadata.is_missing(&own, false), None);
        for index in 1..=4 {
            let change = metadata.is_missing(&own, true).unwrap();
            metadata.apply(Index(index), Some(change));
        }
        assert_eq!(metadata.is_missing(&own, true), None);
        assert_eq!(metadata.members.shown()[0].client_urls, own.client_urls);
        let chunk = metadata.encode();
        let restored = Metadata::decode(&chunk).unwrap();
        assert_eq!(restored, metadata);
        for cut in 0..chunk.len() {
            assert!(Metadata::decode(&chunk.slice(..cut)).is_err(), "cut at {cut}");
        }
    }

    fn joiner(id: u64, learner: bool) -> Member {
        let peer_urls = vec![format!("http://joiner-{id}:1")];
        let role = if learner { Role::Learner } else { Role::Standby };
        Member { role, ..Member::new(NodeId(id), String::new(), peer_urls) }
    }

    /// Applies changes in order to a single-member cluster, and collects their outcomes.
    fn changed(changes: Vec<Change>) -> (Metadata, Vec<Option<ChangeOutcome>>) {
        let own = own();
        let mut metadata = Metadata::default();
        metadata.apply(Index(1), Some(Change::Bootstrap(own.bootstrap)));
        let announced = changes.into_iter().zip(2..);
        let announced = announced.map(|(change, index)| metadata.apply(Index(index), Some(change)));
        let announced = announced.collect();
        (metadata, announced)
    }

    #[test]
    fn a_member_joins_is_promoted_and_removed_and_its_id_is_not_reused() {
        let node = NodeId(9);
        let (metadata, announced) = changed(vec![
            Change::Join(joiner(9, true)),
            Change::Promote(node),
            Change::Remove { node, dead: true },
            Change::Join(joiner(9, false)),
        ]);
        let counted = |response: &Option<ChangeOutcome>| match response {
            Some(ChangeOutcome::Joined { members, .. } | ChangeOutcome::Members(Ok(members))) => {
                members.len()
            }
            _ => 0,
        };
        assert_eq!(announced.iter().map(counted).collect::<Vec<_>>(), [2, 2, 1, 0]);
        assert_eq!(announced[3], Some(ChangeOutcome::Members(Err(MemberError::IdTaken))));
        assert_eq!(metadata.wanted(GroupId::DEFAULT).roles.last(), Some(&(node, MemberRole::Gone)));
        let restored = Metadata::decode(&metadata.encode()).unwrap();
        assert_eq!(restored, metadata);
    }

    /// Regression test: the removed member with the lowest ID was evicted from the list. If that
    /// was the member that had just been removed, the groups never dropped it.
    #[test]
    fn the_bounded_list_of_removed_members_always_keeps_the_newest() {
        let (mut metadata, _) = changed(Vec::new());
        for id in (10..REMOVED_MEMBERS_MAX as u64 + 30).rev() {
            metadata.apply(Index(2), Some(Change::Join(joiner(id, true))));
            metadata.apply(Index(3), Some(Change::Remove { node: NodeId(id), dead: true }));
            assert!(metadata.members.gone(NodeId(id)).is_some(), "{id}");
        }
        assert_eq!(metadata.members.all_removed().count(), REMOVED_MEMBERS_MAX);
    }

    /// The planner also checks this, but its view of the metadata may be stale.
    #[test]
    fn a_member_with_the_last_replica_of_a_shard_is_not_removed() {
        if std::env::var("TRIMARAN_MUTANT").is_ok_and(|name| name == "LastReplicaHolderRemoved") {
            base::mutant::Mutant::LastReplicaHolderRemoved.choose();
        }
        for version in [Version::V2, Version::V1] {
            let (mut metadata, _) =
                changed((1..=3).map(|id| Change::Join(joiner(id, false))).collect());
            metadata.on_supported(own().me, Supported { oldest: version, newest: version });
            metadata.keyspaces = keyspaces::tests::keyspaces();
            // A recovery removes members even if that costs a shard its majority.
            for id in 1..=3 {
                metadata.apply(Index(5 + id), None);
                metadata.remove_lost(NodeId(id));
                assert_eq!(metadata.members.has(NodeId(id)), id == 3, "at version {version}");
            }
            let last =
                metadata.apply(Index(9), Some(Change::Remove { node: NodeId(3), dead: true }));
            assert_eq!(last, Some(ChangeOutcome::Members(Err(MemberError::LastCopy))));
        }
    }

    /// Two planners that can reach different members each consider their own removal safe.
    #[test]
    fn concurrent_removals_leave_a_shard_its_majority() {
        for (nodes, second) in [([1, 2, 3], 2), ([1, 2, 4], 4)] {
            let (mut metadata, _) =
                changed((1..=4).map(|id| Change::Join(joiner(id, false))).collect());
            metadata.keyspaces = keyspaces::tests::keyspaces();
            let group = keyspaces::tests::GROUP;
            metadata.keyspaces.assign(Index(6), group, &nodes.map(NodeId), NodeId(1), |_| true);
            let mut remove = |id| {
                metadata.apply(Index(6 + id), Some(Change::Remove { node: NodeId(id), dead: true }))
            };
            assert!(matches!(remove(1), Some(ChangeOutcome::Members(Ok(_)))));
            assert_eq!(remove(second), Some(ChangeOutcome::Members(Err(MemberError::NoMajority))));
        }
    }

    #[test]
    fn invalid_member_changes_are_rejected_with_the_reason() {
        let me = own().me;
        let unchanged = |change| match changed(vec![Change::Join(joiner(9, false)), change]).1.pop()
        {
            Some(Some(ChangeOutcome::Members(Err(why)))) => Some(why),
            _ => None,
        };
        let twice = Member { id: NodeId(10), ..joiner(9, false) };
        assert_eq!(unchanged(Change::Join(twice)), Some(MemberError::UrlsTaken));
        assert_eq!(unchanged(Change::Promote(NodeId(9))), Some(MemberError::NotLearner));
        assert_eq!(
            unchanged(Change::Remove { node: NodeId(8), dead: true }),
            Some(MemberError::Unknown)
        );
        assert_eq!(unchanged(Change::Remove { node: NodeId(9), dead: true }), None);
        let alone = changed(vec![Change::Remove { node: me, dead: true }]).1.pop().flatten();
        assert_eq!(alone, Some(ChangeOutcome::Members(Err(MemberError::LastVoter))));
        let many = (2..=MEMBERS_MAX as u64 + 1).map(|id| Change::Join(joiner(id, false)));
        let last = changed(many.collect()).1.pop().flatten();
        assert_eq!(last, Some(ChangeOutcome::Members(Err(MemberError::TooManyMembers))));
    }

    #[test]
    fn a_vote_change_is_ignored_if_it_is_stale_or_misses_the_voter_limit() {
        let joins = (1..=3).map(|id| Change::Join(joiner(id, false)));
        let (mut metadata, _) = changed(joins.chain([Change::LimitVoters(2)]).collect());
        let mut vote = |index, from: Option<u64>, to: Option<u64>, after| {
            let from = from.map(NodeId);
            let to = to.map(NodeId);
            metadata.apply(Index(index), Some(Change::Vote { from, to, after: Index(after) }));
            (1..=3)
                .filter(|id| metadata.members.has_role(NodeId(*id), Role::Voter))
                .collect::<Vec<_>>()
        };
        assert_eq!(vote(10, None, Some(1), 0), [1]);
        assert_eq!(vote(11, None, Some(2), 10), [1], "the voter limit has been reached");
        assert_eq!(
            vote(12, Some(1), None, 10),
            [1],
            "the number of voters does not exceed the limit"
        );
        assert_eq!(vote(13, Some(1), Some(2), 0), [1], "the proposer had not seen entry 10");
        assert_eq!(vote(14, Some(1), Some(2), 10), [2]);
    }

    /// Regression test: the list of drained members was decoded with the limit for a shard's
    /// replicas, which made the checkpoint unreadable.
    #[test]
    fn a_checkpoint_lists_any_number_of_drained_members() {
        let joins = (1..=9).map(|id| Change::Join(joiner(id, false)));
        let drains = (1..=9).map(|id| Change::Drain { node: NodeId(id), on: true });
        let (metadata, _) = changed(joins.chain(drains).collect());
        assert_eq!(metadata.members().drained().count(), 9);
        assert_eq!(Metadata::decode(&metadata.encode()), Ok(metadata));
    }

    #[test]
    fn only_the_first_identity_from_version_2_on_counts() {
        let identify = |number| Change::Identify(ClusterIdentity(number));
        let publish = Change::Publish {
            node: own().me,
            client_urls: Vec::new(),
            supported: Supported::BUILD,
        };
        let (metadata, _) = changed(vec![identify(1), publish, identify(2), identify(3)]);
        assert_eq!(metadata.identity(), Some(ClusterIdentity(2)));
        assert!(Change::decode(&identify(0).encode()).is_err());
    }

    #[test]
    fn only_the_first_bootstrap_record_counts() {
        let own = own();
        let mut metadata = Metadata::default();
        metadata.apply(Index(1), Some(Change::Bootstrap(own.bootstrap.clone())));
        let before = metadata.members.clone();
        let other = MemberSpec { name: "z".into(), peer_urls: vec![] };
        let other = Bootstrap::new("t", ProtocolKind::Raft, &[other]).unwrap();
        metadata.apply(Index(2), Some(Change::Bootstrap(other)));
        assert_eq!(metadata.members, before);
        assert_eq!(metadata.applied(), Index(2));
    }
}
