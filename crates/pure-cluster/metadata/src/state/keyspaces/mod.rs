//! Stores the keyspaces other than `default`, and the placement of their shards.
//!
//! Moving a shard takes time. If a node deleted its replica as soon as the move started, the shard
//! could lose its quorum. Each shard therefore has two lists: `nodes`, which should hold it, and
//! `holders`, which may take part in its group. An assignment only ever adds holders. The old
//! holders are dropped when the group reports that it has completed the latest assignment. See
//! [`Shard`] for an example.
//!
//! Group IDs are never reused, so the files and messages of a deleted shard cannot be mistaken for
//! those of a new one.

mod removed;
pub(super) mod replaced;
pub(super) mod tombstones;
mod validate;

use self::tombstones::{HOLDERS_MAX, Tombstones};
use crate::codec::{Nodes, Planned};
use crate::keyspace::{Holder, Keyspace, KeyspaceError, Shard, is_name};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::codec::{Codec, CodecError, Fixed, Flag, Format, List, Read, Reader, Usual, write_list};
use base::limits::{GROUPS_MAX, KEYSPACES_MAX, MEMBERS_MAX};
use base::{GroupId, Index, KeyspaceId, NodeId};
use placement::place::Placed;
use placement::risk::ShardLayout;

/// The first group ID after the built-in groups.
const FIRST_GROUP: GroupId = GroupId(GroupId::DEFAULT.0 + 1);

/// All keyspaces other than `default`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Keyspaces {
    /// The keyspaces by ID. Each has at least one shard, and a replication factor from one to seven
    /// (I211).
    all: BTreeMap<KeyspaceId, Keyspace>,
    /// The next group ID to assign. IDs are never reused, so the remains of an old group cannot be
    /// mistaken for a new one (I211).
    next: GroupId,
    /// Maps each group in `all` to its keyspace and shard number. It has no other entries (I211).
    places: BTreeMap<GroupId, (KeyspaceId, usize)>,
    /// The deleted keyspaces whose names cannot be reused yet.
    tombstones: Tombstones,
}

impl Default for Keyspaces {
    fn default() -> Self {
        Self {
            all: Default::default(),
            next: FIRST_GROUP,
            places: Default::default(),
            tombstones: Default::default(),
        }
    }
}

impl Keyspaces {
    /// Returns all keyspaces, sorted by ID.
    pub fn all(&self) -> impl Iterator<Item = &Keyspace> {
        self.all.values()
    }

    /// Returns true if the keyspace does not exist. The keyspace `default` always exists.
    pub fn is_missing(&self, id: KeyspaceId) -> bool {
        id != KeyspaceId::DEFAULT && !self.all.contains_key(&id)
    }

    /// Returns the keyspace with the given ID.
    pub fn get(&self, id: KeyspaceId) -> Option<&Keyspace> {
        self.all.get(&id)
    }

    /// Returns the shards of all keyspaces.
    pub fn shards(&self) -> impl Iterator<Item = &Shard> {
        self.all.values().flat_map(|keyspace| &keyspace.shards)
    }

    /// Returns the shard that the given group replicates.
    pub fn shard(&self, group: GroupId) -> Option<&Shard> {
        let (keyspace, at) = self.places.get(&group)?;
        self.all.get(keyspace)?.shards.get(*at)
    }

    /// Returns the keyspace that the given group belongs to.
    pub fn of_shard(&self, group: GroupId) -> Option<&Keyspace> {
        self.places.get(&group).and_then(|(keyspace, _)| self.all.get(keyspace))
    }

    /// Returns true if the group used to exist and has been deleted.
    pub fn is_gone(&self, group: GroupId) -> bool {
        (FIRST_GROUP..self.next).contains(&group) && self.shard(group).is_none()
    }

    /// Returns the number of additional shards that can be created.
    pub fn shards_left(&self) -> usize {
        GROUPS_MAX.saturating_sub(self.places.len())
    }

    /// Returns the ID for a new keyspace with the given name, or an error if the name is invalid or
    /// unavailable.
    pub fn free_id(&self, name: &str) -> Result<KeyspaceId, KeyspaceError> {
        let id = KeyspaceId::named(name);
        if !is_name(name) {
            return Err(KeyspaceError::Name);
        }
        if id == KeyspaceId::DEFAULT || self.all.contains_key(&id) {
            return Err(KeyspaceError::Exists);
        }
        let holder = base::mutant!(DeletedNameReusedEarly, self.tombstones.holder(id), None);
        holder.map_or(Ok(id), |node| Err(KeyspaceError::Deleted(node)))
    }

    /// Returns the index of the latest keyspace deletion that `node` has not confirmed yet.
    pub fn deletion_to_confirm(&self, node: NodeId) -> Option<Index> {
        self.tombstones.newest_of(node)
    }

    /// Creates a keyspace and assigns group IDs to its shards.
    pub(super) fn create(
        &mut self,
        index: Index,
        keyspace: Keyspace,
        is_member: impl Fn(NodeId) -> bool,
    ) -> Result<(), KeyspaceError> {
        self.free_id(&keyspace.name)?;
        self.insert(index, keyspace, is_member).map(drop)
    }

    /// Creates a keyspace without validating its name, and returns the ID of its first group.
    pub(super) fn insert(
        &mut self,
        index: Index,
        keyspace: Keyspace,
        is_member: impl Fn(NodeId) -> bool,
    ) -> Result<GroupId, KeyspaceError> {
        let count = keyspace.shards.len();
        let first = self.next;
        if !(1..=self.shards_left()).contains(&count) {
            return Err(KeyspaceError::Shards { wanted: count, most: self.shards_left() });
        }
        if self.all.len() + self.tombstones.len() >= KEYSPACES_MAX {
            return Err(KeyspaceError::TooMany);
        }
        if let Some(node) = self.tombstones.overdue() {
            return Err(KeyspaceError::Unconfirmed(node));
        }
        if !keyspace.shards.iter().flat_map(|shard| &shard.nodes).all(|node| is_member(*node)) {
            return Err(KeyspaceError::Changed);
        }
        let mut keyspace = keyspace;
        for shard in &mut keyspace.shards {
            shard.group = self.next;
            shard.bootstrap(index);
            self.next = self.next.next();
        }
        self.places.extend(places(&keyspace));
        self.all.insert(keyspace.id, keyspace);
        Ok(first)
    }

    /// Renames the keyspace `staging` to `name`, replacing any existing keyspace with that name.
    /// The existing keyspace's quota is carried over, and so is its replication factor if an
    /// operator set it.
    pub(super) fn replace(&mut self, name: &str, staging: KeyspaceId) {
        let Ok(new) = self.remove(staging) else { return };
        let id = KeyspaceId::named(name);
        let mut keyspace = Keyspace { id, name: name.into(), ..new };
        if let Ok(old) = self.remove(id) {
            keyspace.quota = old.quota;
            if !old.has_automatic_replicas {
                keyspace.replicas = old.replicas;
                keyspace.has_automatic_replicas = false;
            }
        }
        self.places.extend(places(&keyspace));
        self.all.insert(id, keyspace);
    }

    /// Sets a shard's nodes and preferred leader. Its group then changes its membership to match.
    pub(super) fn assign(
        &mut self,
        index: Index,
        group: GroupId,
        nodes: &[NodeId],
        leader: NodeId,
        is_member: impl Fn(NodeId) -> bool,
    ) {
        let fit = nodes.contains(&leader) && nodes.iter().all(|node| is_member(*node));
        let has_space = |shard: &Shard| {
            let added = nodes.iter().filter(|node| shard.since(**node).is_none());
            shard.holders.len() + added.count() <= HOLDERS_MAX
        };
        // The replication factor may have been raised since the assignment was planned.
        let replicas = self.of_shard(group).map_or(0, |keyspace| keyspace.replicas);
        let keeps_enough = |shard: &Shard| {
            let complete = shard.complete_holders().filter(|node| shard.nodes.contains(node));
            nodes.len() >= complete.count().min(replicas)
        };
        if let Some(shard) =
            self.shard_mut(group).filter(|it| fit && has_space(it) && keeps_enough(it))
        {
            if shard.nodes != nodes {
                shard.moving = true;
                shard.assigned = index;
                shard.nodes = nodes.to_vec();
            }
            shard.leader = leader;
            shard.hold(index);
        }
    }

    /// Sets the replication factor. The planner then adds or removes replicas.
    pub(super) fn replicate(
        &mut self,
        id: KeyspaceId,
        replicas: usize,
    ) -> Result<(), KeyspaceError> {
        let keyspace = self.all.get_mut(&id).ok_or(KeyspaceError::Unknown)?;
        keyspace.replicas = replicas;
        keyspace.has_automatic_replicas = false;
        Ok(())
    }

    /// Updates an automatic replication factor, which remains automatic.
    pub(super) fn adjust_replicas(&mut self, id: KeyspaceId, replicas: usize) {
        self.all.entry(id).and_modify(|it| it.replicas = replicas);
    }

    /// Records that `node` has removed its replicas of all keyspaces that were deleted up to
    /// `until`.
    pub(super) fn on_cleared(&mut self, node: NodeId, until: Index) {
        self.tombstones.on_cleared(node, until);
    }

    pub(super) fn set_quota(
        &mut self,
        id: KeyspaceId,
        quota: Option<u64>,
    ) -> Result<(), KeyspaceError> {
        self.all.get_mut(&id).ok_or(KeyspaceError::Unknown)?.quota = quota;
        Ok(())
    }

    /// Moves a shard to `nodes`, which must be eligible to hold it. Keeps the preferred leader if
    /// possible.
    pub(super) fn place(
        &mut self,
        index: Index,
        group: GroupId,
        nodes: &[NodeId],
    ) -> Result<(), KeyspaceError> {
        let (keyspace, _) = self.places.get(&group).ok_or(KeyspaceError::NoShard)?;
        let replicas = self.all.get(keyspace).map_or(0, |keyspace| keyspace.replicas);
        let shard = self.shard(group).ok_or(KeyspaceError::NoShard)?;
        let distinct = nodes.is_sorted_by(|one, next| one < next);
        if !distinct || nodes.len() != replicas {
            return Err(KeyspaceError::Nodes);
        }
        if shard.moving {
            return Err(KeyspaceError::Moving);
        }
        let leader = nodes.iter().find(|node| **node == shard.leader).or(nodes.first()).copied();
        self.assign(index, group, nodes, leader.unwrap_or_default(), |_| true);
        Ok(())
    }

    /// Completes the move that was assigned at index `assigned`. A delayed report about an older
    /// assignment is ignored, because it would drop holders that may still be needed.
    pub(super) fn on_settled(&mut self, index: Index, group: GroupId, assigned: Index) {
        if let Some(shard) = self.shard_mut(group)
            && base::mutant!(StaleReportEndsMove, shard.assigned == assigned, true)
        {
            shard.moving = false;
            shard.settled = index;
            let nodes = &shard.nodes;
            shard.holders.retain(|holder| nodes.contains(&holder.node));
        }
    }

    fn shard_mut(&mut self, group: GroupId) -> Option<&mut Shard> {
        let (keyspace, at) = self.places.get(&group)?;
        self.all.get_mut(keyspace)?.shards.get_mut(*at)
    }

    /// Deletes a keyspace, and reserves its name until its holders have confirmed the deletion.
    pub(super) fn delete(
        &mut self,
        index: Index,
        id: KeyspaceId,
        is_member: impl Fn(NodeId) -> bool,
    ) -> Result<(), KeyspaceError> {
        let gone = self.remove(id)?;
        self.tombstones.add(index, &gone, is_member);
        Ok(())
    }

    /// Removes a keyspace without leaving a tombstone.
    pub(super) fn remove(&mut self, id: KeyspaceId) -> Result<Keyspace, KeyspaceError> {
        if id == KeyspaceId::DEFAULT {
            return Err(KeyspaceError::Default);
        }
        let gone = self.all.remove(&id).ok_or(KeyspaceError::Unknown)?;
        for shard in &gone.shards {
            self.places.remove(&shard.group);
        }
        Ok(gone)
    }

    /// Assigns all shards to the only surviving node.
    pub(super) fn rescue(&mut self, index: Index, node: NodeId) {
        self.tombstones = Tombstones::default();
        for shard in self.all.values_mut().flat_map(|keyspace| &mut keyspace.shards) {
            shard.nodes = Vec::from([node]);
            shard.leader = node;
            shard.holders = Vec::from([Holder { node, since: index }]);
            shard.assigned = index;
            shard.settled = index;
            shard.moving = false;
        }
    }

    /// Encodes the keyspaces. The format places the list of drained members between the keyspaces
    /// and the tombstones, so it is passed in here.
    pub(super) fn put(&self, drained: &[NodeId], bytes: &mut Vec<u8>) {
        self.next.put(bytes);
        write_list(bytes, self.all.values(), |bytes, keyspace| keyspace.put(bytes));
        write_list(bytes, drained.iter(), |bytes, node| Fixed::put(node, bytes));
        self.tombstones.put(bytes);
    }

    /// Decodes the output of [`Keyspaces::put`].
    pub(super) fn take(reader: &mut Reader) -> Result<(Self, Vec<NodeId>), CodecError> {
        let next = GroupId::take(reader)?;
        let all: Vec<Keyspace> = List::<Usual, KEYSPACES_MAX>::take(reader)?;
        let drained = List::<Fixed, MEMBERS_MAX>::take(reader)?;
        let tombstones = Tombstones::take(reader)?;
        let all: BTreeMap<_, _> = all.into_iter().map(|it| (it.id, it)).collect();
        let places = all.values().flat_map(places).collect();
        Ok((Self { all, next, places, tombstones }, drained))
    }
}

/// Methods that adapt the keyspaces in a backup to the cluster that is restored from it.
impl Keyspaces {
    /// Assigns shards and leaders to `members` round-robin, as of `index`. The groups keep their
    /// IDs, because those are embedded in their state. A keyspace keeps its replication factor even
    /// if there are too few members, and the planner adds replicas as more of them join.
    pub(super) fn rebootstrapped(mut self, index: Index, members: &[NodeId]) -> Self {
        self.tombstones = Tombstones::default();
        let mut first = 0;
        for keyspace in self.all.values_mut() {
            let placed = keyspace.replicas.clamp(1, members.len().max(1));
            keyspace.replicas = base::mutant!(RestoreLowersReplicas, keyspace.replicas, placed);
            for shard in &mut keyspace.shards {
                let turn = members.iter().cycle().skip(first).take(placed);
                let mut nodes: Vec<NodeId> = turn.copied().collect();
                let leader = nodes.first().copied().unwrap_or_default();
                nodes.sort_unstable();
                *shard = Shard { group: shard.group, ..Shard::new(nodes, leader) };
                shard.bootstrap(index);
                first = (first + 1) % members.len().max(1);
            }
        }
        self
    }

    /// Drops the keyspaces that have no shard in `groups`. If a remaining keyspace is incomplete,
    /// returns one of its missing shards.
    pub(super) fn keep(&mut self, groups: &BTreeSet<GroupId>) -> Option<GroupId> {
        let has = |shard: &Shard| groups.contains(&shard.group);
        self.all.retain(|_, keyspace| keyspace.shards.iter().any(has));
        let Self { all, places, .. } = self;
        places.retain(|_, (keyspace, _)| all.contains_key(keyspace));
        self.shards().find(|shard| !has(shard)).map(|shard| shard.group)
    }
}

/// Encodes the fields of a shard that [`Planned`] omits.
struct Created;
base::record!(Shard as Created {
    group, made, assigned, settled, initial_members: Nodes, moving: Flag, holders: List<Usual, HOLDERS_MAX>,
    ..Shard::default()
});
base::record!(Holder { node: Fixed, since });

impl Codec for Keyspace {
    fn put(&self, out: &mut Vec<u8>) {
        Planned::put(self, out);
        for shard in &self.shards {
            Created::put(shard, out);
        }
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let mut keyspace: Self = Planned::take(reader)?;
        for shard in &mut keyspace.shards {
            let nodes = core::mem::take(&mut shard.nodes);
            *shard = Shard { nodes, leader: shard.leader, ..Created::take(reader)? };
        }
        Ok(keyspace)
    }
}

fn places(keyspace: &Keyspace) -> impl Iterator<Item = (GroupId, (KeyspaceId, usize))> {
    let shards = keyspace.shards.iter().enumerate();
    shards.map(|(at, shard)| (shard.group, (keyspace.id, at)))
}

impl Shard {
    /// Creates a placement for a shard that has not been added to the metadata yet.
    pub fn new(nodes: Vec<NodeId>, leader: NodeId) -> Self {
        Self { initial_members: nodes.clone(), nodes, leader, ..Self::default() }
    }

    /// Records that the entry at `index` created the shard on its assigned nodes.
    fn bootstrap(&mut self, index: Index) {
        self.made = index;
        self.assigned = index;
        self.settled = index;
        self.hold(index);
    }

    /// Makes every assigned node that is not yet a holder a holder as of `index`.
    pub fn hold(&mut self, index: Index) {
        let Self { nodes, holders, .. } = self;
        let new = nodes.iter().filter(|node| holders.iter().all(|it| it.node != **node));
        let new: Vec<Holder> = new.map(|node| Holder { node: *node, since: index }).collect();
        holders.extend(new);
    }

    /// Returns true if the reachable nodes form a majority of all holders, and also of the holders
    /// from before the current move. Both are required because new holders may not have any data
    /// yet.
    pub fn has_majority(&self, is_reachable: impl Fn(NodeId) -> bool) -> bool {
        self.layout().has_majority(is_reachable)
    }

    pub(super) fn layout(&self) -> ShardLayout {
        let holders = self.holders.iter().map(|holder| holder.node).collect();
        ShardLayout { group: self.group, complete: self.complete_holders().collect(), holders }
    }

    /// Returns the holders that have a complete replica, namely those from before the current move.
    /// The others may not have any data yet.
    pub fn complete_holders(&self) -> impl Iterator<Item = NodeId> {
        self.holders.iter().filter(|holder| holder.since <= self.settled).map(|holder| holder.node)
    }

    /// Returns true if `node` has a complete replica.
    pub fn is_complete_on(&self, node: NodeId) -> bool {
        self.complete_holders().any(|it| it == node)
    }

    /// Returns the shard's current assignment, as input for the planner.
    pub fn placed(&self) -> Placed {
        Placed { replicas: self.nodes.clone(), leader: Some(self.leader) }
    }

    /// Returns the index at which `node` became a holder, or `None` if it is not one.
    pub fn since(&self, node: NodeId) -> Option<Index> {
        self.holders.iter().find(|holder| holder.node == node).map(|holder| holder.since)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::keyspace::Partition;
    use crate::keyspace::ServiceKind;
    use alloc::string::String;
    use consensus::kind::ProtocolKind;

    pub(in super::super) const GROUP: GroupId = FIRST_GROUP;

    pub(in super::super) fn nodes(ids: &[u64]) -> Vec<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    /// Returns a keyspace with a single shard, created at index 5.
    pub(in super::super) fn keyspaces() -> Keyspaces {
        let name = String::from("orders");
        let partition = Partition::default();
        let protocol = ProtocolKind::Zab;
        let shards = vec![Shard::new(nodes(&[1, 2, 3]), NodeId(1))];
        let id = KeyspaceId::named(&name);
        let mut all = Keyspaces::default();
        let service = ServiceKind::Etcd;
        let keyspace = Keyspace {
            id,
            name,
            service,
            partition,
            protocol,
            replicas: 3,
            has_automatic_replicas: false,
            quota: Some(7),
            shards,
        };
        all.create(Index(5), keyspace, |_| true).unwrap();
        all
    }

    pub(in super::super) fn assign(all: &mut Keyspaces, index: u64, to: &[u64]) {
        all.assign(Index(index), GROUP, &nodes(to), NodeId(1), |_| true);
    }

    /// Regression test: a recovery onto two members permanently reduced the replication factor to
    /// two.
    #[test]
    fn new_shards_keep_the_chosen_number_of_replicas() {
        let mut all = keyspaces();
        let orders = KeyspaceId::named("orders");
        let staging = Keyspace {
            id: KeyspaceId::named("staging"),
            name: "staging".into(),
            replicas: 2,
            shards: vec![Shard::new(nodes(&[1, 2]), NodeId(1))],
            ..all.get(orders).unwrap().clone()
        };
        all.create(Index(6), staging, |_| true).unwrap();
        all.replace("orders", KeyspaceId::named("staging"));
        assert_eq!(all.get(orders).unwrap().replicas, 3);
    }

    #[test]
    fn a_stale_settled_report_does_not_end_a_newer_move() {
        let mut all = keyspaces();
        assign(&mut all, 6, &[1, 2, 4]);
        all.on_settled(Index(7), GROUP, Index(6));
        assign(&mut all, 8, &[1, 2, 3]);
        // This is a stale report about the same set of nodes. Node 3 is starting from scratch, so
        // node 4 is still needed.
        all.on_settled(Index(9), GROUP, Index(5));
        let shard = all.shard(GROUP).unwrap();
        assert!(shard.moving && shard.since(NodeId(4)) == Some(Index(6)));
        assert_eq!(shard.since(NodeId(3)), Some(Index(8)), "node 3 should count as a new holder");
        all.on_settled(Index(10), GROUP, Index(8));
        let shard = all.shard(GROUP).unwrap();
        assert!(!shard.moving && shard.since(NodeId(4)).is_none());
    }

    #[test]
    fn an_operator_can_place_a_shard_that_is_not_moving() {
        let mut all = keyspaces();
        let place = |all: &mut Keyspaces, group, to: &[u64]| {
            all.place(Index(6), GroupId(group), &nodes(to))
        };
        assert_eq!(place(&mut all, 99, &[1, 2, 4]), Err(KeyspaceError::NoShard));
        for wrong in [&[1, 2][..], &[2, 1, 4], &[1, 1, 2]] {
            assert_eq!(place(&mut all, GROUP.0, wrong), Err(KeyspaceError::Nodes));
        }
        assert_eq!(place(&mut all, GROUP.0, &[2, 3, 4]), Ok(()));
        assert_eq!(
            all.shard(GROUP).map(|shard| (shard.leader, shard.moving)),
            Some((NodeId(2), true))
        );
        assert_eq!(place(&mut all, GROUP.0, &[1, 2, 4]), Err(KeyspaceError::Moving));
    }

    /// Two of the three holders have died. Their replacements have been assigned, but have no data
    /// yet.
    #[test]
    fn replicas_of_an_unfinished_move_do_not_count_toward_a_majority() {
        let mut all = keyspaces();
        let is_alive = |node: NodeId| ![2, 3].contains(&node.0);
        assign(&mut all, 6, &[1, 4, 5]);
        assert!(!all.shard(GROUP).unwrap().has_majority(is_alive));
        all.on_settled(Index(7), GROUP, Index(6));
        assert!(all.shard(GROUP).unwrap().has_majority(is_alive));
    }

    #[test]
    fn keyspaces_round_trip_through_their_encoding() {
        let mut all = keyspaces();
        assign(&mut all, 6, &[1, 2, 4]);
        let mut bytes = Vec::new();
        all.put(&[NodeId(3)], &mut bytes);
        let mut reader = Reader::new(bytes::Bytes::from(bytes));
        assert_eq!(Keyspaces::take(&mut reader), Ok((all, nodes(&[3]))));
    }

    /// Regression test: a plan for two replicas was applied after the automatic replication factor
    /// had risen to three, and dropped a live replica.
    #[test]
    fn a_stale_assignment_drops_no_replica_that_is_needed() {
        let mut all = keyspaces();
        assign(&mut all, 6, &[1, 2]);
        assert_eq!(all.shard(GROUP).unwrap().nodes, nodes(&[1, 2, 3]));
        all.replicate(KeyspaceId::named("orders"), 2).unwrap();
        assign(&mut all, 7, &[1, 2]);
        assert_eq!(all.shard(GROUP).unwrap().nodes, nodes(&[1, 2]));
    }
}
