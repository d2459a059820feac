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
use members::CurrentEntry;
pub use members::Membership;
use model::servers::Server;
pub use rebuilds::Rebuilds;
pub use settings::protection::AccessControl;
use settings::versions::Versions;

/// The cluster metadata, as far as this node has applied it.
///
/// Each part keeps its own state and answers for it. This type passes the changes to the parts, and has the rules and
/// the queries that need several of them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Metadata {
    /// The first identity that was committed. Never changes (I237).
    identity: Option<ClusterIdentity>,
    members: Membership,
    keyspaces: Keyspaces,
    rebuilds: Box<Rebuilds>,
    access: Box<AccessControl>,
    versions: Versions,
    /// No part records a later index (I236).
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

    /// The entry that is being applied, or was applied last.
    fn entry(&self) -> CurrentEntry {
        CurrentEntry { index: self.applied, version: self.version() }
    }

    /// The members, their roles and their transitions.
    pub const fn members(&self) -> &Membership {
        &self.members
    }

    /// The keyspaces other than `default`.
    pub const fn keyspaces(&self) -> &Keyspaces {
        &self.keyspaces
    }

    /// The rebuilds of keyspaces.
    pub fn rebuilds(&self) -> &Rebuilds {
        &self.rebuilds
    }

    /// Who may use the cluster.
    pub fn access(&self) -> &AccessControl {
        &self.access
    }

    /// Users and roles.
    pub fn users(&self) -> &Users {
        &self.access.users
    }

    /// Applies the entry at `index`; `None` is an entry without a command. A second bootstrap record and updates from
    /// unknown members are ignored. Returns the outcome if the change has one.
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

    /// Applies the changes that have no outcome, and those of the users. Passes the others on.
    fn apply_change(&mut self, change: Change) -> Option<ChangeOutcome> {
        let entry = self.entry();
        match change {
            Change::Identify(identity) if self.lacks_identity() => self.identity = Some(identity),
            Change::Publish { node, supported, .. } if self.members.has(node) => {
                self.members.record(change);
                self.on_supported(node, supported);
            }
            Change::Bootstrap(_)
            | Change::Incarnation { .. }
            | Change::Describe { .. }
            | Change::Dead { .. }
            | Change::Silent { .. }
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
            Change::Protect { node, level } if entry.version >= Version::V2 => {
                self.access.protect(&self.members, node, level)
            }
            Change::InheritProtection(level) => self.access.inherit_protection(level),
            Change::Users(UsersChange::GrantPermission { permission, .. })
                if self.keyspaces.lacks(permission.scope.keyspace) =>
            {
                return Some(ChangeOutcome::NoSuchKeyspace);
            }
            Change::Users(change) => {
                return Some(ChangeOutcome::Users(self.access.change_users(&self.members, change)));
            }
            Change::Identify(_) | Change::Publish { .. } | Change::Protect { .. } => {}
            other => return self.apply_to_members(other),
        }
        None
    }

    /// Checks the invariants of all parts, and stops the process on a violation. For tests and the simulator.
    pub fn validate(&self) {
        invariant!(I237, self.version() >= Version::V2 || self.identity.is_none());
        self.members.validate(self.entry());
        self.keyspaces.validate(&self.members, self.applied);
        self.rebuilds.validate(&self.keyspaces, self.applied);
        self.access.validate(&self.members, self.version());
        self.versions.validate(&self.members);
    }

    /// The next missing record that this node should propose: the bootstrap record if it leads, then its incarnation,
    /// its level of protection, the identity if it leads, its name, zone, URLs and supported versions, and the servers of its file.
    pub fn lacks(&self, own: &LocalNode, leads: bool) -> Option<Change> {
        if self.members.is_empty() {
            let first = leads && own.bootstrap.joined.is_none();
            return first.then(|| Change::Bootstrap(own.bootstrap.clone()));
        }
        let member = self.members.get(own.me)?;
        if self.members.incarnation(own.me).is_none() {
            // A joining node whose start may still be refused must not get a vote.
            if own.protection.is_none() && own.bootstrap.joined.is_some() {
                return None;
            }
            return Some(Change::Incarnation { node: own.me, incarnation: own.owner.incarnation });
        }
        if let Some(level) = own.protection
            && self.version() >= Version::V2
            && self.access.asked_level(own.me) != Some(level)
        {
            return Some(Change::Protect { node: own.me, level });
        }
        if leads && self.lacks_identity() {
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

    /// Makes this node the only member and the holder of all shards, in a new cluster.
    pub fn rescued(mut self, me: Member) -> Self {
        self.leave_version_1();
        let version = self.version();
        self.rebuilds.forget(&mut self.keyspaces);
        self.access.rescue(&self.keyspaces, version);
        self.keyspaces.rescue(self.applied, me.id);
        for member in self.members.all() {
            self.versions.forget(member.id);
        }
        Self { identity: None, members: self.members.rescued(me), ..self }
    }

    /// A copy without the token signing key, and without the new shards of a running rebuild.
    pub fn for_backup(&self) -> Self {
        let mut copy = self.clone();
        copy.access.users.forget_secret();
        copy.rebuilds.forget(&mut copy.keyspaces);
        copy
    }

    /// Metadata that has only these users, to be [refounded](Self::refounded).
    pub fn of_users(users: Users) -> Self {
        let mut metadata = Self::default();
        metadata.access.users = users;
        metadata
    }

    /// The metadata of a new cluster that inherits the keyspaces, the protection and, if `users` is set, the users.
    pub fn refounded(self, bootstrap: Bootstrap, users: bool) -> Self {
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
        new.keyspaces = new.keyspaces.refounded(new.applied, &members);
        new
    }

    /// Drops the keyspaces that have no shard in `groups`. Returns a missing shard if a remaining keyspace is
    /// incomplete.
    pub fn keep(&mut self, groups: &BTreeSet<GroupId>) -> Option<GroupId> {
        self.keyspaces.keep(groups)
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
    use base::Incarnation;
    use base::limits::{GONE_MAX, MEMBERS_MAX};
    use consensus::kind::ProtocolKind;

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
            assert!(metadata.members.gone(NodeId(id)).is_some(), "{id}");
        }
        assert_eq!(metadata.members.all_gone().count(), GONE_MAX);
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
            metadata.on_supported(own().me, Supported { oldest: version, newest: version });
            metadata.keyspaces = keyspaces::tests::keyspaces();
            // A recovery removes members without regard to majorities.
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
            (1..=3)
                .filter(|id| metadata.members.has_role(NodeId(*id), Role::Voter))
                .collect::<Vec<_>>()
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
