//! The state of the metadata group, and how each change is applied to it. It may use all other modules of the crate.
//!
//! Every member applies this log, so the outcome of a change must depend only on the state and the entry. The proposer
//! may have seen an older state, and may repeat a proposal. So the preconditions of a change are checked here, when it
//! is applied, and a change that fails them has no effect. The roles and placements in this state are intentions: each
//! group then changes its own members to match them.

pub mod change;
mod chunk;
mod keyspace_changes;
pub mod keyspaces;
mod membership;
mod rebuilds;
mod replacement;
mod risks;
mod servers;
mod settings;
mod transitions;

use crate::bootstrap::Bootstrap;
use crate::keyspace::{Holder, Keyspace, KeyspaceError};
use crate::member::{Member, MemberError, Role, Site, Transition};
use crate::protection::Protection;
use crate::state::change::Change;
use crate::users::{Users, UsersError};
use crate::version::{Supported, Version};
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use base::{ClusterIdentity, GroupId, Incarnation, Index, NodeId};
use journal::record::Owner;
pub use keyspaces::Keyspaces;
use model::acl_memory::AclMemory;
use model::servers::Server;

/// The cluster metadata, as far as this node has applied it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Metadata {
    /// The first identity that was committed. Never changes.
    identity: Option<ClusterIdentity>,
    members: BTreeMap<NodeId, Member>,
    /// The first incarnation that each member registered. Never changes.
    incarnations: BTreeMap<NodeId, Incarnation>,
    /// Removed members and their URLs, for removal notices. At most [`GONE_MAX`].
    gone: BTreeMap<NodeId, Vec<String>>,
    /// The members, and the removed ones, whose last change some group may not have committed.
    transitions: BTreeMap<NodeId, Transition>,
    /// The present and former members that have asked to leave, and whose address no member has had since.
    retired: BTreeSet<NodeId>,
    keyspaces: Keyspaces,
    acls: AclMemory,
    rebuilds: Box<rebuilds::Rebuilds>,
    users: Box<Users>,
    /// The levels that the members have reported. It may still name some that were removed.
    asked_levels: BTreeMap<NodeId, Protection>,
    /// The data is from cluster version 1, and no node has recorded yet whether it has ACLs.
    inherits_protection: bool,
    /// The index of the last entry that changed the voters or the learners.
    roles_changed: Index,
    /// The index of the last entry that changed the list of servers.
    list_changed: Index,
    /// How many members vote at most, if that was ever set.
    voters_max: Option<u8>,
    /// The cluster version, from the first report of a member on.
    version: Option<Version>,
    /// The versions that each member has reported last.
    supported: BTreeMap<NodeId, Supported>,
    applied: Index,
}

/// The outcome of a change, for the client that requested it. After an error the metadata is unchanged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ChangeOutcome {
    /// The members after a change of the membership.
    Members(Result<Vec<Member>, MemberError>),
    /// A member was added.
    Joined {
        /// Its id.
        node: NodeId,
        /// All members, including the new one.
        members: Vec<Member>,
    },
    /// The keyspaces after a change of one of them.
    Keyspaces(Result<Vec<Keyspace>, KeyspaceError>),
    /// A change of users or roles.
    Users(Result<(), UsersError>),
    /// A permission names a keyspace that does not exist.
    NoSuchKeyspace,
}

/// The role that the metadata assigns to a node in a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberRole {
    /// It gets the log.
    Learner,
    /// It receives the log, and votes once it has started and caught up.
    Voter {
        /// Whether its incarnation is registered.
        started: bool,
        /// Since when it holds the shard; 0 in the groups that all members take part in.
        since: u64,
    },
    /// It is a standby. If it votes in the group, it does so until a successor has caught up.
    Standby {
        /// Whether it gets the log.
        follows: bool,
    },
    /// It was removed, but groups still need it. It keeps receiving the metadata log, so that the groups that it
    /// leads can remove it.
    Leaving,
    /// It is no longer a member.
    Gone,
}

/// The desired membership of a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DesiredMembers {
    /// The index of the entry that asked for it; 0 in the metadata group itself. Other nodes may already have acted on a later one.
    pub by: u64,
    /// The role of each node.
    pub roles: Vec<(NodeId, MemberRole)>,
}

impl Metadata {
    /// The identity of the cluster. It has none at version 1, and in its first moments.
    pub const fn identity(&self) -> Option<ClusterIdentity> {
        self.identity
    }

    fn lacks_identity(&self) -> bool {
        self.identity.is_none() && self.version() >= Version::V2
    }

    /// How far the log is applied.
    pub const fn applied(&self) -> Index {
        self.applied
    }

    /// The index of the last entry that changed the voters or the learners.
    pub const fn roles_changed(&self) -> Index {
        self.roles_changed
    }

    /// The members with their intended roles, ascending by id. Clients get [`Self::shown_members`].
    pub fn members(&self) -> Vec<Member> {
        self.members.values().cloned().collect()
    }

    /// Iterates over the members.
    pub fn all(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    /// The member with this id.
    pub fn member(&self, node: NodeId) -> Option<&Member> {
        self.members.get(&node)
    }

    /// Whether this node is a member.
    pub fn has(&self, node: NodeId) -> bool {
        self.members.contains_key(&node)
    }

    /// Whether any member has been removed.
    pub fn has_lost_members(&self) -> bool {
        !self.gone.is_empty()
    }

    /// The peer URLs of a removed member.
    pub fn gone(&self, node: NodeId) -> Option<&Vec<String>> {
        self.gone.get(&node)
    }

    /// Whether a node has left at its own request, and so may come back once without an administrator.
    pub fn has_retired(&self, node: NodeId) -> bool {
        self.retired.contains(&node)
    }

    /// The removed members that [`Self::gone`] knows.
    pub fn all_gone(&self) -> impl Iterator<Item = NodeId> {
        self.gone.keys().copied()
    }

    /// The keyspaces other than `default`.
    pub const fn keyspaces(&self) -> &Keyspaces {
        &self.keyspaces
    }

    /// Users and roles.
    pub fn users(&self) -> &Users {
        &self.users
    }

    /// The desired role of each node in a group. All members replicate the metadata, voters and learners the keyspace
    /// `default`, and its assigned nodes a shard.
    pub fn wanted(&self, group: GroupId) -> DesiredMembers {
        let has_started = |node| self.incarnations.contains_key(&node);
        if let Some(shard) = self.keyspaces.shard(group) {
            let role = |Holder { node, since }: &Holder| {
                // A new holder of a shard shows by its log that it has started.
                let started =
                    base::mutant!(ReplicaDroppedBeforeSuccessor, true, has_started(*node));
                let voter = MemberRole::Voter { started, since: since.0 };
                (*node, if shard.nodes.contains(node) { voter } else { MemberRole::Gone })
            };
            return DesiredMembers {
                by: shard.assigned.0,
                roles: shard.holders.iter().map(role).collect(),
            };
        }
        if group > GroupId::DEFAULT {
            return DesiredMembers { by: 0, roles: Vec::new() };
        }
        let is_metadata = group == GroupId::METADATA;
        let role = |member: &Member| match member.role {
            Role::Voter => MemberRole::Voter { started: has_started(member.id), since: 0 },
            Role::Standby => MemberRole::Standby { follows: is_metadata },
            Role::Learner => MemberRole::Learner,
        };
        let needed =
            |node| is_metadata && (self.is_departing(node) || self.keyspaces.has_holder(node));
        let role_of_gone = |node| if needed(node) { MemberRole::Leaving } else { MemberRole::Gone };
        let gone = self.gone.keys().map(|node| (*node, role_of_gone(*node)));
        let roles = self.all().map(|member| (member.id, role(member))).chain(gone).collect();
        DesiredMembers { by: if is_metadata { 0 } else { self.roles_changed.0 }, roles }
    }

    /// Applies the entry at `index`; `None` is an entry without a command. A second bootstrap record and updates from
    /// unknown members are ignored. Returns the outcome if the change has one.
    pub fn apply(&mut self, index: Index, change: Option<Change>) -> Option<ChangeOutcome> {
        self.applied = index;
        let change = change?;
        let servers = change.may_change_servers().then(|| self.servers());
        let outcome = self.apply_if_safe(index, change);
        if servers.is_some_and(|it| it != self.servers()) {
            self.list_changed = index;
        }
        self.adjust_replicas();
        outcome
    }

    fn apply_change(&mut self, index: Index, change: Change) -> Option<ChangeOutcome> {
        let changed = match change {
            Change::Bootstrap(record) if self.members.is_empty() => {
                self.members = record.members.into_iter().map(|it| (it.id, it)).collect();
                return None;
            }
            Change::Publish { node, client_urls, supported } => {
                return self.publish(node, client_urls, supported);
            }
            Change::Describe { node, name, site } => return self.describe(node, name, site),
            Change::Vote { from, to, after } => {
                self.move_vote(index, from, to, after);
                return None;
            }
            Change::Replace { old, new } => {
                self.replace(index, old, new);
                return None;
            }
            Change::LimitVoters(count) => {
                self.voters_max = Some(count.max(1));
                return None;
            }
            Change::Dead { node, on } => {
                self.mark_dead(node, on);
                return None;
            }
            Change::Silent { node, on } => {
                self.members.get_mut(&node)?.is_silent = on;
                return None;
            }
            Change::Incarnation { node, incarnation } if self.members.contains_key(&node) => {
                self.incarnations.entry(node).or_insert(incarnation);
                return None;
            }
            Change::Identify(identity) if self.lacks_identity() => {
                self.identity = Some(identity);
                return None;
            }
            Change::Bootstrap(_) | Change::Incarnation { .. } | Change::Identify(_) => return None,
            Change::Confirm(servers) => {
                self.confirm(index, &servers);
                return None;
            }
            Change::Demote(node) => {
                self.demote(index, node);
                return None;
            }
            Change::Reconfigure { change, seed } => self.reconfigure(index, &change, seed),
            Change::Users(change) => return Some(self.change_users(change)),
            Change::Protect { node, level } => return self.protect(node, level),
            Change::InheritProtection(level) => return self.inherit_protection(level),
            Change::Join(member) => {
                // A file admits only a server that runs. Release 0.1 gave a listing only to learners.
                let is_newcomer = member.listing.is_some() && member.role == Role::Standby;
                return Some(self.add(index, member, is_newcomer));
            }
            Change::Arrive(member) => return Some(self.add(index, member, true)),
            Change::Followed { node, since } => {
                self.end_transition(node, since);
                return None;
            }
            Change::Promote(node) => self.promote(index, node),
            Change::Remove { node, dead } => self.depart(index, node, dead),
            Change::Retire { node, kept } => self.retire(index, node, kept),
            Change::Move { node, peer_urls } => self.relocate(node, peer_urls),
            Change::Moved { node, peer_urls } => self.set_peer_urls(node, peer_urls),
            Change::RaiseVersion(version) => self.raise_version(version),
            other => return self.apply_to_keyspaces(index, other),
        };
        Some(ChangeOutcome::Members(changed.map(|()| self.shown_members())))
    }

    fn add(&mut self, index: Index, member: Member, is_newcomer: bool) -> ChangeOutcome {
        let node = member.id;
        if let Err(why) = self.join(index, member) {
            return ChangeOutcome::Members(Err(why));
        }
        if is_newcomer {
            self.mark_newcomer(node);
        }
        ChangeOutcome::Joined { node, members: self.shown_members() }
    }

    fn publish(
        &mut self,
        node: NodeId,
        client_urls: Vec<String>,
        supported: Supported,
    ) -> Option<ChangeOutcome> {
        if self.may_replace_urls(&self.member(node)?.client_urls, &client_urls) {
            self.members.get_mut(&node)?.client_urls = client_urls;
        }
        self.on_supported(node, supported);
        None
    }

    fn describe(&mut self, node: NodeId, name: String, site: Site) -> Option<ChangeOutcome> {
        let member = self.members.get_mut(&node)?;
        member.name = name;
        member.site = site;
        None
    }

    /// A member's registered incarnation.
    pub fn incarnation(&self, node: NodeId) -> Option<Incarnation> {
        self.incarnations.get(&node).copied()
    }

    /// The next missing record that this node should propose: the bootstrap record if it leads, then its incarnation,
    /// its level of protection, the identity if it leads, its name, zone, URLs and supported versions, and the servers of its file.
    pub fn lacks(&self, own: &LocalNode, leads: bool) -> Option<Change> {
        if self.members.is_empty() {
            let first = leads && own.bootstrap.joined.is_none();
            return first.then(|| Change::Bootstrap(own.bootstrap.clone()));
        }
        let member = self.members.get(&own.me)?;
        if self.incarnation(own.me).is_none() {
            // A joining node whose start may still be refused must not get a vote.
            if own.protection.is_none() && own.bootstrap.joined.is_some() {
                return None;
            }
            return Some(Change::Incarnation { node: own.me, incarnation: own.owner.incarnation });
        }
        if let Some(change) = self.lacks_protection(own) {
            return Some(change);
        }
        if leads && self.lacks_identity() {
            return Some(Change::Identify(own.proposed_identity));
        }
        if let Some(change) = self.change_of_urls(member, &own.new_peer_urls) {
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
            || !self.may_replace_urls(&member.client_urls, &own.client_urls);
        let is_published = has_urls && self.supported.get(&node) == Some(&supported);
        if !is_published {
            return Some(Change::Publish { node, client_urls: own.client_urls.clone(), supported });
        }
        let servers = own.servers.iter().filter(|_| member.role == Role::Voter);
        let due: Vec<Server> =
            servers.filter(|it| self.confirmed_by(it).is_some()).cloned().collect();
        (!due.is_empty()).then_some(Change::Confirm(due))
    }

    /// Makes this node the only member and the holder of all shards, in a new cluster.
    pub fn rescued(mut self, me: Member) -> Self {
        self.forget_rebuilds();
        if self.version() >= Version::V2 {
            self.acls = self.inherited_acls();
        }
        self.keyspaces.rescue(self.applied, me.id);
        self.members = BTreeMap::from([(me.id, me)]);
        (self.incarnations, self.supported, self.gone) = Default::default();
        self.transitions.clear();
        self.retired.clear();
        self.asked_levels.clear();
        self.identity = None;
        self.roles_changed = Index::ZERO;
        self
    }

    /// A copy without the token signing key, and without the new shards of a running rebuild.
    pub fn for_backup(&self) -> Self {
        let mut copy = self.clone();
        copy.users.forget_secret();
        copy.forget_rebuilds();
        copy
    }

    /// Metadata that has only these users, to be [refounded](Self::refounded).
    pub fn of_users(users: Users) -> Self {
        Self { users: users.into(), ..Self::default() }
    }

    /// The metadata of a new cluster that inherits the keyspaces, the protection and, if `users` is set, the users.
    pub fn refounded(self, bootstrap: Bootstrap, users: bool) -> Self {
        let members: Vec<NodeId> = bootstrap.members.iter().map(|member| member.id).collect();
        let mut new = Self::default();
        new.keep_protection_of(&self);
        if users {
            new.users = self.users;
            new.users.forget_secret();
        }
        new.apply(Index(1), Some(Change::Bootstrap(bootstrap)));
        new.keyspaces = self.keyspaces;
        new.keyspaces.drained.clear();
        new.adjust_replicas();
        new.keyspaces = new.keyspaces.refounded(new.applied, &members);
        new
    }

    /// Drops the keyspaces that have no shard in `groups`. Returns a missing shard if a remaining keyspace is
    /// incomplete.
    pub fn keep(&mut self, groups: &BTreeSet<GroupId>) -> Option<GroupId> {
        self.keyspaces.keep(groups)
    }

    /// A hash of everything applied.
    pub fn state_hash(&self) -> u64 {
        let mut bytes = Vec::new();
        self.put_state(&mut bytes);
        base::checksum::hash64(&bytes)
    }
}

/// The facts about this node and its cluster that it publishes to the metadata.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LocalNode {
    /// This node.
    pub me: NodeId,
    /// Its name.
    pub name: String,
    /// Its zone and weight.
    pub site: Site,
    /// The identity recorded on its disk.
    pub owner: Owner,
    /// Where clients reach it.
    pub client_urls: Vec<String>,
    /// Where other nodes reach it, if it has moved and the metadata may lack that. Otherwise empty.
    pub new_peer_urls: Vec<String>,
    /// The cluster versions that its build supports.
    pub supported: Supported,
    /// The bootstrap record of its cluster.
    pub bootstrap: Bootstrap,
    /// The random identity that it proposes if it leads a cluster without one.
    pub proposed_identity: ClusterIdentity,
    /// The servers that its configuration file lists, if it has such a file.
    pub servers: Vec<Server>,
    /// The level that it asks for; `None` while its start may still be refused for that.
    pub protection: Option<Protection>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bootstrap::MemberSpec;
    use crate::users::Caller;
    use base::limits::{GONE_MAX, MEMBERS_MAX};
    use consensus::kind::ProtocolKind;
    use consensus::quorum::Voters;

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
            bootstrap,
            proposed_identity: ClusterIdentity(7),
            servers: Vec::new(),
            protection: Some(Protection::Open),
            new_peer_urls: Vec::new(),
        }
    }

    #[test]
    fn changes_are_read_back_and_truncations_refused() {
        let own = own();
        let publish = Change::Publish {
            node: own.me,
            client_urls: own.client_urls,
            supported: own.supported,
        };
        let incarnation = Change::Incarnation { node: own.me, incarnation: own.owner.incarnation };
        let spoken = Bootstrap { protocol: ProtocolKind::Paxos, ..own.bootstrap.clone() };
        let votes = vec![(own.me, 2)];
        let voters = Voters::weighted(votes, Some(1), Some(2)).unwrap();
        let counted = Bootstrap { voters, ..spoken.clone() };
        let records = [own.bootstrap, spoken, counted].map(Change::Bootstrap);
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
        assert_eq!(metadata.lacks(&own, false), None);
        for index in 1..=4 {
            let change = metadata.lacks(&own, true).unwrap();
            metadata.apply(Index(index), Some(change));
        }
        assert_eq!(metadata.lacks(&own, true), None);
        assert_eq!(metadata.members()[0].client_urls, own.client_urls);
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

    /// Applies changes in order to metadata with one member, and collects the responses.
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
        let counted = |answer: &Option<ChangeOutcome>| match answer {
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

    /// Regression: the removed member with the lowest id was evicted. If it was the one just removed, groups kept it
    /// as a member forever.
    #[test]
    fn the_bounded_list_of_removed_members_always_keeps_the_newest() {
        let (mut metadata, _) = changed(Vec::new());
        for id in (10..GONE_MAX as u64 + 30).rev() {
            metadata.apply(Index(2), Some(Change::Join(joiner(id, true))));
            metadata.apply(Index(3), Some(Change::Remove { node: NodeId(id), dead: true }));
            assert!(metadata.gone(NodeId(id)).is_some(), "{id}");
        }
        assert_eq!(metadata.gone.len(), GONE_MAX);
    }

    /// The planner checks this too, but on metadata that may be stale.
    #[test]
    fn a_member_with_the_last_replica_of_a_shard_is_not_removed() {
        if std::env::var("TRIMARAN_MUTANT").is_ok_and(|name| name == "LastReplicaHolderRemoved") {
            base::mutant::Mutant::LastReplicaHolderRemoved.choose();
        }
        for version in [Version::V2, Version::V1] {
            let (mut metadata, _) =
                changed((1..=3).map(|id| Change::Join(joiner(id, false))).collect());
            metadata.version = Some(version);
            metadata.keyspaces = keyspaces::tests::keyspaces();
            // A recovery removes members without regard to majorities.
            for id in 1..=3 {
                metadata.remove_lost(Index(5 + id), NodeId(id));
                assert_eq!(metadata.has(NodeId(id)), id == 3, "at version {version}");
            }
            let last =
                metadata.apply(Index(9), Some(Change::Remove { node: NodeId(3), dead: true }));
            assert_eq!(last, Some(ChangeOutcome::Members(Err(MemberError::LastCopy))));
        }
    }

    /// Two planners that hear different members each find their own removal safe.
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
            (1..=3).filter(|id| metadata.has_role(NodeId(*id), Role::Voter)).collect::<Vec<_>>()
        };
        assert_eq!(vote(10, None, Some(1), 0), [1]);
        assert_eq!(vote(11, None, Some(2), 10), [1], "no vote is free");
        assert_eq!(vote(12, Some(1), None, 10), [1], "the voters are not too many");
        assert_eq!(vote(13, Some(1), Some(2), 0), [1], "the proposer had not seen entry 10");
        assert_eq!(vote(14, Some(1), Some(2), 10), [2]);
    }

    /// The list was read with the limit for the replicas of a shard, and the checkpoint was unreadable.
    #[test]
    fn a_checkpoint_lists_any_number_of_drained_members() {
        let joins = (1..=9).map(|id| Change::Join(joiner(id, false)));
        let drains = (1..=9).map(|id| Change::Drain { node: NodeId(id), on: true });
        let (metadata, _) = changed(joins.chain(drains).collect());
        assert_eq!(metadata.keyspaces().drained().count(), 9);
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
        let before = metadata.members();
        let other = MemberSpec { name: "z".into(), peer_urls: vec![] };
        let other = Bootstrap::new("t", ProtocolKind::Raft, &[other]).unwrap();
        metadata.apply(Index(2), Some(Change::Bootstrap(other)));
        assert_eq!(metadata.members(), before);
        assert_eq!(metadata.applied(), Index(2));
    }
}
