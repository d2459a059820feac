//! Enumerates short sequences of changes in a five-member cluster, where each change may have been
//! planned against any earlier state.
//!
//! A naive model, independent of `placement::risk`, checks that no shard loses its majority and
//! that no repair is rejected. It then checks that a naive planner can finish every move and every
//! removal.

use crate::harness::{GROUP, apply, cluster, join, keyspace, replicate, unlist};
use base::{GroupId, NodeId};
use metadata::keyspace::Shard;
use metadata::member::{Member, Role};
use metadata::rebuild::{LostShard, RebuildKind, RebuildPlan, RebuildUpdate};
use metadata::state::Metadata;
use metadata::state::change::Change;
use metadata::version::Version;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Fault {
    MajorityLost,
    RepairRejected,
    MoveStuck,
    DepartureStuck,
    /// A member was given a replica after its drain had completed.
    DrainUndone,
}

/// The model's view of a shard's group.
#[derive(Clone, Default, Debug)]
struct Group {
    /// The group's voters at the last time that it was not moving.
    voters: BTreeSet<NodeId>,
    /// The nodes in `voters`, plus every node that the shard has been assigned to since.
    involved: BTreeSet<NodeId>,
    /// True if a recovery has removed a majority of the group.
    is_given_up: bool,
}

#[derive(Clone, Default)]
struct World {
    metadata: Metadata,
    groups: BTreeMap<GroupId, Group>,
    /// The number of members that were removed as dead. The operator is expected to add the same
    /// number of new members.
    deaths: u64,
    /// The changes that were planned in this state or any earlier one.
    planned: Vec<Change>,
    history: Vec<Change>,
}

fn most(nodes: &BTreeSet<NodeId>, counts: impl Fn(NodeId) -> bool) -> bool {
    let (yes, no): (Vec<NodeId>, Vec<NodeId>) = nodes.iter().partition(|it| counts(**it));
    yes.len() > no.len()
}

fn staying(metadata: &Metadata) -> Vec<NodeId> {
    let stays = |it: &&Member| !it.is_vacating() && !metadata.members().is_drained(it.id);
    metadata.members().all().filter(stays).map(|it| it.id).collect()
}

/// Returns the naive planner's next step for a shard, or `None` if the shard is already placed
/// correctly.
fn next_step(metadata: &Metadata, shard: &Shard) -> Result<Option<Change>, Fault> {
    let group = shard.group;
    let replicas = metadata.keyspaces().of_shard(group).unwrap().replicas;
    let mut nodes = staying(metadata);
    if nodes.len() < replicas {
        return Err(Fault::MoveStuck);
    }
    nodes.sort_by_key(|it| !shard.nodes.contains(it));
    nodes.truncate(replicas);
    nodes.sort();
    if nodes != shard.nodes {
        return Ok(Some(Change::Assign { group, leader: nodes[0], nodes }));
    }
    Ok(shard.moving.then_some(Change::Settled { group, assigned: shard.assigned }))
}

/// Returns the changes that an operator may request in any state.
fn requests() -> Vec<Change> {
    let mut all = vec![replicate(1), replicate(4), unlist(&[1]), unlist(&[2, 3, 4, 5]), join(6)];
    all.push(Change::Place { group: GROUP, nodes: [3, 4, 5].map(NodeId).into() });
    all.push(Change::Drain { node: NodeId(1), on: false });
    for node in (1..=5).map(NodeId) {
        all.push(Change::Remove { node, dead: true });
        all.push(Change::Remove { node, dead: false });
        all.push(Change::Leave(node));
        all.push(Change::Drain { node, on: true });
        all.push(Change::Replace { old: node, new: NodeId(10 + node.0) });
    }
    all
}

/// Returns the change that recovers `orders` after members 1 and 2 have been lost.
fn recovery(metadata: &Metadata) -> Option<Change> {
    let removed = vec![NodeId(1), NodeId(2)];
    let mut nodes = staying(metadata);
    nodes.retain(|it| !removed.contains(it));
    nodes.truncate(metadata.keyspaces().of_shard(GROUP)?.replicas);
    let lost = vec![LostShard { group: GROUP, survivor: None, is_uploaded: false }];
    let plan = RebuildPlan { lost, removed, ..RebuildPlan::new(RebuildKind::Recover, Some(GROUP)) };
    (!nodes.is_empty()).then(|| Change::BeginRebuild(keyspace("orders", &nodes), plan.into(), None))
}

impl World {
    /// Updates the model from the metadata. Fails if a shard has lost its majority through anything
    /// other than a recovery.
    fn observe(&mut self, is_recovery: bool) -> Result<(), Fault> {
        self.metadata.validate();
        self.groups.retain(|group, _| !self.metadata.keyspaces().is_gone(*group));
        for shard in self.metadata.keyspaces().shards() {
            let group = self.groups.entry(shard.group).or_default();
            if !shard.moving {
                *group =
                    Group { voters: shard.nodes.iter().copied().collect(), ..Group::default() };
            }
            group.involved.extend(&shard.nodes);
            if !group.is_given_up && !most(&group.voters, |it| self.metadata.members().has(it)) {
                if !is_recovery {
                    return Err(Fault::MajorityLost);
                }
                group.is_given_up = true;
            }
        }
        Ok(())
    }

    /// Plans the changes that depend on the current state.
    fn plan(&mut self) {
        let metadata = &self.metadata;
        let mut new = Vec::from_iter(recovery(metadata));
        for shard in metadata.keyspaces().shards() {
            if !self.groups[&shard.group].is_given_up {
                new.extend(next_step(metadata, shard).ok().flatten());
            }
        }
        if let Some(member) = metadata
            .members()
            .departing()
            .next()
            .filter(|it| !metadata.keyspaces().has_holder(it.id))
        {
            let since = metadata.members().transition(member.id).unwrap().since;
            new.push(Change::Followed { node: member.id, since });
        }
        if let Some(nodes) = staying(metadata).last_chunk::<3>() {
            new.push(Change::CreateKeyspace(keyspace("carts", nodes)));
        }
        if let Some(rebuild) = metadata.rebuilds().newest() {
            new.push(Change::UpdateRebuild(rebuild.id, RebuildUpdate::Switch(1)));
        }
        new.retain(|it| !self.planned.contains(it));
        self.planned.extend(new);
    }

    /// Returns true if the change is a repair that the metadata must accept.
    fn is_due_repair(&self, change: &Change) -> bool {
        let metadata = &self.metadata;
        let can_lose = |nodes: &BTreeSet<NodeId>, lost: NodeId| {
            !nodes.contains(&lost) || most(nodes, |it| it != lost && metadata.members().has(it))
        };
        let mut groups = self.groups.values();
        match *change {
            Change::Replace { old, .. } => {
                metadata.members().has(old) && groups.all(|it| can_lose(&it.voters, old))
            }
            Change::Remove { node, dead: true } => {
                metadata.members().has(node)
                    && metadata
                        .members()
                        .with_role(Role::Voter)
                        .any(|it| it.id != node && !it.is_vacating())
                    && metadata.keyspaces().shards().all(|it| it.nodes != [node])
                    && groups.all(|it| can_lose(&it.voters, node) && can_lose(&it.involved, node))
            }
            Change::BeginRebuild(_, ref plan, _) => {
                let remains = |it| metadata.members().has(it) && !plan.removed.contains(&it);
                metadata.rebuilds().newest().is_none()
                    && recovery(metadata).as_ref() == Some(change)
                    && !most(&self.groups[&GROUP].voters, remains)
            }
            _ => false,
        }
    }

    /// Returns the world after applying a change, or `None` if the resulting metadata equals
    /// `unchanged`.
    fn step(&self, change: &Change, unchanged: &Metadata) -> Result<Option<Self>, Fault> {
        let metadata = self.metadata.after(change.clone());
        if metadata == *unchanged {
            return if self.is_due_repair(change) { Err(Fault::RepairRejected) } else { Ok(None) };
        }
        let before = self.metadata.keyspaces();
        let mut drained = self.metadata.members().drained();
        if drained.any(|it| !before.has_holder(it) && metadata.keyspaces().has_holder(it)) {
            return Err(Fault::DrainUndone);
        }
        let is_recovery = matches!(change, Change::BeginRebuild(..) | Change::UpdateRebuild(..));
        let mut next = Self { metadata, ..self.clone() };
        if is_recovery || matches!(change, Change::Remove { dead: true, .. }) {
            next.deaths += (self.metadata.members().all().count()
                - next.metadata.members().all().count()) as u64;
        }
        next.history.push(change.clone());
        next.observe(is_recovery)?;
        Ok(Some(next))
    }

    /// Replaces the dead members, moves every shard to the members that are staying, and removes
    /// the rest.
    fn finish(&self) -> Result<(), Fault> {
        let mut metadata = self.metadata.clone();
        for id in 0..self.deaths {
            apply(&mut metadata, join(100 + id));
        }
        let staying = staying(&metadata);
        let mut leaving: Vec<NodeId> = metadata.members().all().map(|it| it.id).collect();
        leaving.retain(|it| !staying.contains(it));
        for node in &leaving {
            if !metadata.members().is_drained(*node) {
                apply(&mut metadata, Change::Leave(*node));
            }
        }
        for (id, group) in &self.groups {
            if group.is_given_up {
                // The holders of a lost shard remain members until its recovery has finished.
                leaving.retain(|it| !group.involved.contains(it));
                continue;
            }
            let mut steps = 0;
            while let Some(step) = next_step(&metadata, metadata.keyspaces().shard(*id).unwrap())? {
                apply(&mut metadata, step);
                steps += 1;
                if steps > 2 {
                    return Err(Fault::MoveStuck);
                }
            }
        }
        let after = metadata.members().roles_changed();
        apply(&mut metadata, Change::Vote { from: None, to: staying.first().copied(), after });
        for node in leaving {
            apply(&mut metadata, Change::Remove { node, dead: false });
            if metadata.members().has(node) {
                return Err(Fault::DepartureStuck);
            }
        }
        metadata.validate();
        Ok(())
    }

    /// Returns a fingerprint that is equal for states that differ only in their entry indexes.
    fn fingerprint(&self) -> Vec<u64> {
        const END: u64 = u64::MAX;
        let keyspaces = self.metadata.keyspaces();
        let mut words = vec![self.deaths, self.metadata.members().departing().count() as u64];
        for it in self.metadata.members().all() {
            words.extend([
                it.id.0,
                it.is_vacating().into(),
                self.metadata.members().is_drained(it.id).into(),
            ]);
        }
        for it in keyspaces.all() {
            let shard = &it.shards[0];
            words.extend([END, it.id.0, it.replicas as u64, it.has_automatic_replicas.into()]);
            words.extend([shard.group.0, shard.moving.into()]);
            for holder in &shard.holders {
                let is_assigned = shard.nodes.contains(&holder.node);
                let is_complete = holder.since <= shard.settled;
                words.extend([holder.node.0, is_assigned.into(), is_complete.into()]);
            }
        }
        words
    }
}

/// Explores all sequences of up to `length` changes, and returns the shortest sequence that
/// triggers each fault.
fn explore(metadata: Metadata, length: usize) -> BTreeMap<Fault, Vec<Change>> {
    let mut first = World { metadata, ..World::default() };
    first.observe(false).unwrap();
    let requests = requests();
    let mut queue = VecDeque::from([first]);
    let mut finished = BTreeSet::new();
    let mut tried: BTreeMap<Vec<u64>, Vec<Change>> = BTreeMap::new();
    let mut faults = BTreeMap::new();
    while let Some(mut world) = queue.pop_front() {
        world.plan();
        let mut unchanged = world.metadata.clone();
        unchanged.apply(unchanged.applied().next(), None);
        let is_last = world.history.len() + 1 == length;
        let tried = tried.entry(world.fingerprint()).or_default();
        for change in requests.iter().chain(&world.planned) {
            // States can only be deduplicated at the last step. Before that, the path to a state
            // determines which stale plans can follow.
            let names_index = matches!(
                change,
                Change::Settled { .. } | Change::Followed { .. } | Change::UpdateRebuild(..)
            );
            if is_last && !names_index {
                if tried.contains(change) {
                    continue;
                }
                tried.push(change.clone());
            }
            let mut step = world.step(change, &unchanged);
            if let Ok(Some(next)) = &step
                && finished.insert(next.fingerprint())
            {
                step = next.finish().and(step);
            }
            match step {
                Ok(Some(next)) if !is_last => queue.push_back(next),
                Ok(_) => {}
                Err(fault) => {
                    let sequence = world.history.iter().chain([change]);
                    faults.entry(fault).or_insert_with(|| sequence.cloned().collect());
                }
            }
        }
    }
    println!("{} states", finished.len());
    assert!(finished.len() > 5_usize.pow(length as u32), "too few distinct states were reached");
    faults
}

#[test]
fn three_stale_changes_lose_no_majority_and_block_no_repair_or_move() {
    let faults = explore(cluster(Version::V2, 5, false), 3);
    assert!(faults.is_empty(), "{faults:?}");
}

#[test]
#[ignore = "long"]
fn four_stale_changes_lose_no_majority_and_block_no_repair_or_move() {
    for has_automatic_replicas in [false, true] {
        let faults = explore(cluster(Version::V2, 5, has_automatic_replicas), 4);
        assert!(faults.is_empty(), "{faults:?}");
    }
}

/// Release 0.1 allows removing a member that holds no shards yet, even if a drain or a new replica
/// depends on it.
#[test]
fn the_rules_of_version_1_leave_a_move_that_cannot_finish() {
    let faults = explore(cluster(Version::V1, 5, false), 3);
    assert!(matches!(faults[&Fault::MoveStuck].last(), Some(Change::Remove { dead: false, .. })));
}
