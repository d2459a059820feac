//! The state of the metadata group, and how each change is applied to it. It may use all other modules of the crate.

pub mod change;
mod chunk;
mod keyspace_changes;
pub mod keyspaces;
mod membership;
pub mod refound;
mod removed;
mod tombstones;

use crate::bootstrap::Bootstrap;
use crate::keyspace::{Keyspace, KeyspaceError};
use crate::member::{Member, MemberError};
use crate::state::change::Change;
use crate::users::{Users, UsersChange, UsersError};
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use base::{GroupId, Incarnation, Index, NodeId};
use journal::record::Owner;
pub use keyspaces::Keyspaces;

/// The cluster metadata, as far as this node has applied it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Metadata {
    members: BTreeMap<NodeId, Member>,
    /// The first incarnation that each member registered. Never changes.
    incarnations: BTreeMap<NodeId, Incarnation>,
    /// Removed members and their URLs, for removal notices. At most [`GONE_MAX`].
    gone: BTreeMap<NodeId, Vec<String>>,
    keyspaces: Keyspaces,
    users: Box<Users>,
    /// The index of the last membership change, or of the checkpoint that this state was restored from.
    changed: Index,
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
    /// It was removed, but shards still need it. It keeps receiving the metadata log, so that the shards that it
    /// leads can remove it.
    Leaving,
    /// It is no longer a member.
    Gone,
}

/// The desired membership of a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DesiredMembers {
    /// For a shard, the index of the assignment. Other nodes may already have acted on a later one.
    pub by: u64,
    /// The role of each node.
    pub roles: Vec<(NodeId, MemberRole)>,
}

impl Metadata {
    /// How far the log is applied.
    pub const fn applied(&self) -> Index {
        self.applied
    }

    /// The index of the last membership change, or an upper bound if that is unknown.
    pub const fn changed(&self) -> Index {
        self.changed
    }

    /// The members, ascending by id.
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

    /// Whether this node is a member without a vote.
    pub fn learns(&self, node: NodeId) -> bool {
        self.members.get(&node).is_some_and(|member| member.learner)
    }

    /// Whether any member has been removed.
    pub fn has_lost_members(&self) -> bool {
        !self.gone.is_empty()
    }

    /// The peer URLs of a removed member.
    pub fn gone(&self, node: NodeId) -> Option<&Vec<String>> {
        self.gone.get(&node)
    }

    /// The keyspaces other than `default`.
    pub const fn keyspaces(&self) -> &Keyspaces {
        &self.keyspaces
    }

    /// Users and roles.
    pub fn users(&self) -> &Users {
        &self.users
    }

    /// The desired role of each node in a group, current members first. All members replicate the metadata and the
    /// keyspace `default`; a shard is replicated by its assigned nodes.
    pub fn wanted(&self, group: GroupId) -> DesiredMembers {
        let shard = self.keyspaces.shard(group);
        let role = |member: &Member| {
            // A new holder of a shard shows by its log that it has started.
            let of_shard = base::mutant!(ReplicaDroppedBeforeSuccessor, shard.is_some(), false);
            let started = of_shard || self.incarnations.contains_key(&member.id);
            let holds = shard.is_none_or(|shard| shard.nodes.contains(&member.id));
            let role = match member.learner {
                _ if !holds => MemberRole::Gone,
                true => MemberRole::Learner,
                false => {
                    let since = shard.and_then(|shard| shard.since(member.id));
                    MemberRole::Voter { started, since: since.map_or(0, |index| index.0) }
                }
            };
            (member.id, role)
        };
        let needed = |node| group == GroupId::METADATA && self.keyspaces.has_holder(node);
        let role_of_gone = |node| if needed(node) { MemberRole::Leaving } else { MemberRole::Gone };
        let gone = self.gone.keys().map(|node| (*node, role_of_gone(*node)));
        let roles = self.members.values().map(role).chain(gone).collect();
        DesiredMembers { by: shard.map_or(0, |shard| shard.assigned.0), roles }
    }

    /// Applies the entry at `index`; `None` is an entry without a command. A second bootstrap record and updates from
    /// unknown members are ignored. Returns the outcome if the change has one.
    pub fn apply(&mut self, index: Index, change: Option<Change>) -> Option<ChangeOutcome> {
        self.applied = index;
        let changed = match change? {
            Change::Bootstrap(record) if self.members.is_empty() => {
                self.members = record.members.into_iter().map(|it| (it.id, it)).collect();
                return None;
            }
            Change::Publish { node, client_urls } => {
                self.members.get_mut(&node)?.client_urls = client_urls;
                return None;
            }
            Change::Name { node, name } => {
                self.members.get_mut(&node)?.name = name;
                return None;
            }
            Change::Incarnation { node, incarnation } if self.members.contains_key(&node) => {
                self.incarnations.entry(node).or_insert(incarnation);
                return None;
            }
            Change::Bootstrap(_) | Change::Incarnation { .. } => return None,
            Change::Users(UsersChange::GrantPermission { permission, .. })
                if self.keyspaces.lacks(permission.scope.keyspace) =>
            {
                return Some(ChangeOutcome::NoSuchKeyspace);
            }
            Change::Users(change) => return Some(ChangeOutcome::Users(self.users.apply(change))),
            Change::Join(member) => {
                let node = member.id;
                let joined = self.join(member);
                if joined.is_ok() {
                    self.changed = index;
                    return Some(ChangeOutcome::Joined { node, members: self.members() });
                }
                joined
            }
            Change::Promote(node) => self.promote(node),
            Change::Remove { node, dead } => self.remove(index, node, dead),
            Change::Move { node, peer_urls } => self.relocate(node, peer_urls),
            other => return self.apply_to_keyspaces(index, other),
        };
        if changed.is_ok() {
            self.changed = index;
        }
        Some(ChangeOutcome::Members(changed.map(|()| self.members())))
    }

    /// A member's registered incarnation.
    pub fn incarnation(&self, node: NodeId) -> Option<Incarnation> {
        self.incarnations.get(&node).copied()
    }

    /// The next missing record that this node should propose: the bootstrap record if it leads, then its incarnation,
    /// name and client URLs.
    pub fn lacks(&self, own: &LocalNode, leads: bool) -> Option<Change> {
        if self.members.is_empty() {
            let first = leads && own.bootstrap.joined.is_none();
            return first.then(|| Change::Bootstrap(own.bootstrap.clone()));
        }
        let member = self.members.get(&own.me)?;
        if self.incarnation(own.me).is_none() {
            return Some(Change::Incarnation { node: own.me, incarnation: own.owner.incarnation });
        }
        if member.name != own.name {
            return Some(Change::Name { node: own.me, name: own.name.clone() });
        }
        let change = || Change::Publish { node: own.me, client_urls: own.client_urls.clone() };
        (member.client_urls != own.client_urls).then(change)
    }

    /// Makes this node the only member and the holder of all shards.
    pub fn rescued(mut self, me: Member) -> Self {
        self.keyspaces.rescue(self.applied, me.id);
        self.members = BTreeMap::from([(me.id, me)]);
        (self.incarnations, self.gone) = Default::default();
        self.changed = self.applied;
        self
    }

    /// A copy without the token signing key.
    pub fn for_backup(&self) -> Self {
        let mut copy = self.clone();
        copy.users.forget_secret();
        copy
    }

    /// The metadata of a new cluster that inherits the keyspaces and, if `users` is set, the users.
    pub fn refounded(self, bootstrap: Bootstrap, users: bool) -> Self {
        let members: Vec<NodeId> = bootstrap.members.iter().map(|member| member.id).collect();
        let mut new = Self::default();
        if users {
            new.users = self.users;
            new.users.forget_secret();
        }
        new.apply(Index(1), Some(Change::Bootstrap(bootstrap)));
        new.keyspaces = self.keyspaces.refounded(new.applied, &members);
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
    /// The identity recorded on its disk.
    pub owner: Owner,
    /// Where clients reach it.
    pub client_urls: Vec<String>,
    /// The bootstrap record of its cluster.
    pub bootstrap: Bootstrap,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bootstrap::MemberSpec;
    use crate::users::Caller;
    use base::limits::GONE_MAX;
    use consensus::kind::ProtocolKind;
    use consensus::quorum::Voters;

    fn own() -> LocalNode {
        let spec = MemberSpec { name: "a".into(), peer_urls: vec!["http://a:1".into()] };
        let bootstrap = Bootstrap::new("t", ProtocolKind::Raft, &[spec]).unwrap();
        let me = bootstrap.members[0].id;
        let owner = Owner { cluster: bootstrap.cluster(), node: me, incarnation: Incarnation(3) };
        let (name, client_urls) = ("a".into(), vec!["http://a:2".into()]);
        LocalNode { me, name, owner, client_urls, bootstrap }
    }

    #[test]
    fn changes_are_read_back_and_truncations_refused() {
        let own = own();
        let publish = Change::Publish { node: own.me, client_urls: own.client_urls };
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
            Change::Name { node: NodeId(9), name: "d".into() },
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
    fn a_node_adds_what_is_missing_until_nothing_is() {
        let (own, mut metadata) = (own(), Metadata::default());
        assert_eq!(metadata.lacks(&own, false), None);
        for index in 1..=3 {
            let change = metadata.lacks(&own, true).unwrap();
            metadata.apply(Index(index), Some(change));
        }
        assert_eq!(metadata.lacks(&own, true), None);
        assert_eq!(metadata.members()[0].client_urls, own.client_urls);
        let chunk = metadata.encode();
        let restored = Metadata::decode(&chunk).unwrap();
        assert_eq!(Metadata { changed: metadata.changed, ..restored }, metadata);
        for cut in 0..chunk.len() {
            assert!(Metadata::decode(&chunk.slice(..cut)).is_err(), "cut at {cut}");
        }
    }

    fn joiner(id: u64, learner: bool) -> Member {
        let peer_urls = vec![format!("http://joiner-{id}:1")];
        Member { id: NodeId(id), name: String::new(), peer_urls, client_urls: vec![], learner }
    }

    /// Applies changes in order to metadata with one member, and collects the responses.
    fn changed(changes: Vec<Change>) -> (Metadata, Vec<Option<ChangeOutcome>>) {
        let (own, mut metadata) = (own(), Metadata::default());
        metadata.apply(Index(1), Some(Change::Bootstrap(own.bootstrap)));
        let announced = changes.into_iter().zip(2..);
        let announced = announced.map(|(change, index)| metadata.apply(Index(index), Some(change)));
        let announced = announced.collect();
        (metadata, announced)
    }

    #[test]
    fn members_come_get_a_vote_and_go_for_good() {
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
        assert_eq!(Metadata { changed: metadata.changed, ..restored }, metadata);
    }

    /// Regression: the removed member with the lowest id was evicted. If it was the one just removed, groups kept it
    /// as a member forever.
    #[test]
    fn who_was_removed_last_is_remembered_however_many_were_before() {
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
        let (mut metadata, _) =
            changed((1..=3).map(|id| Change::Join(joiner(id, false))).collect());
        metadata.keyspaces = keyspaces::tests::keyspaces();
        let mut remove = |id| {
            metadata.apply(Index(5 + id), Some(Change::Remove { node: NodeId(id), dead: true }))
        };
        assert!(matches!(remove(1), Some(ChangeOutcome::Members(Ok(_)))));
        assert!(matches!(remove(2), Some(ChangeOutcome::Members(Ok(_)))));
        assert_eq!(remove(3), Some(ChangeOutcome::Members(Err(MemberError::LastCopy))));
    }

    #[test]
    fn what_cannot_be_changed_says_why() {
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
        assert_eq!(unchanged(Change::Remove { node: me, dead: true }), None);
        let alone = changed(vec![Change::Remove { node: me, dead: true }]).1.pop().flatten();
        assert_eq!(alone, Some(ChangeOutcome::Members(Err(MemberError::LastVoter))));
        let mut many: Vec<_> = (2..=7).map(|id| Change::Join(joiner(id, false))).collect();
        many.push(Change::Join(joiner(8, false)));
        let last = changed(many).1.pop().flatten();
        assert_eq!(last, Some(ChangeOutcome::Members(Err(MemberError::TooManyVoters))));
    }

    #[test]
    fn only_the_first_bootstrap_record_counts() {
        let (own, mut metadata) = (own(), Metadata::default());
        metadata.apply(Index(1), Some(Change::Bootstrap(own.bootstrap.clone())));
        let before = metadata.members();
        let other = MemberSpec { name: "z".into(), peer_urls: vec![] };
        let other = Bootstrap::new("t", ProtocolKind::Raft, &[other]).unwrap();
        metadata.apply(Index(2), Some(Change::Bootstrap(other)));
        assert_eq!(metadata.members(), before);
        assert_eq!(metadata.applied(), Index(2));
    }
}
