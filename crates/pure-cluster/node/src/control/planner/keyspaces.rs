//! Places the shards of new keyspaces, and handles explicit requests to move a shard.
//!
//! A shard placed on unavailable members would have no quorum, and a move to an unavailable member
//! would never finish. A new keyspace therefore uses the most available members, and falls back to
//! less available ones only if there are not enough. If the cluster is still starting up, the
//! request waits for more members for up to half the request timeout. A move is proposed only when
//! this node can reach all of its targets.

use super::placement::holders;
use super::{Planner, PlannerStep, PlannerView};
use crate::event::Response;
use crate::host::ReplicaHost;
use crate::host::space::fill_cost;
use crate::job::{MemberSpace, PlanScope, Planning, Unplanned};
use crate::replica::Replica;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use base::limits::VOTERS_MAX;
use base::{GroupId, KeyspaceId, NodeId, RequestId, Time};
use metadata::keyspace::{Keyspace, KeyspaceError, Shard};
use metadata::member::{Member, Presence};
use metadata::rebuild::{DataSize, RebuildPlan};
use metadata::state::change::Change;
use model::Version;
use placement::place::{Node, Placed};

/// A requested keyspace whose shards have not been placed yet.
#[derive(Debug)]
pub(super) struct Unplaced {
    pub(super) id: RequestId,
    new: Unplanned,
    /// The deadline for waiting on members that have not started yet, or that still have to delete
    /// an old keyspace with the same name.
    until: Time,
}

/// A request to move a shard to the given nodes, which are in ascending order.
pub(super) type RequestedMove = (RequestId, GroupId, Vec<NodeId>);

impl Planner {
    /// Proposes a move once all of its target nodes are reachable, or rejects it as soon as one is
    /// known to be down.
    pub(crate) fn move_shard(
        &mut self,
        view: &PlannerView<'_>,
        (id, group, nodes): RequestedMove,
        steps: &mut Vec<PlannerStep>,
    ) {
        let now = view.now;
        let host = view.host;
        let mut unheard =
            nodes.iter().copied().filter(|node| !host.net.reaches(now, *node)).peekable();
        let is_away = |node: &NodeId| {
            !host.net.peers.has(*node)
                || host.net.links.is_up(*node) == Some(false)
                || host.net.links.is_unresponsive(now, *node)
        };
        if unheard.peek().is_none() {
            steps.push(PlannerStep::Change(id, Change::Place { group, nodes }));
        } else if let Some(away) = unheard.find(is_away) {
            let rejection = Response::KeyspaceUnchanged(KeyspaceError::Away(away));
            steps.push(PlannerStep::Respond(id, rejection));
        } else if host.requests.has(id) {
            steps.push(PlannerStep::Monitor(nodes.clone()));
            self.moves.push((id, group, nodes));
        }
    }

    pub(super) fn move_shards(&mut self, view: &PlannerView<'_>, steps: &mut Vec<PlannerStep>) {
        for requested in core::mem::take(&mut self.moves) {
            self.move_shard(view, requested, steps);
        }
    }

    pub(crate) fn create_keyspace(
        &mut self,
        view: &PlannerView<'_>,
        id: RequestId,
        new: Unplanned,
        steps: &mut Vec<PlannerStep>,
    ) {
        self.place_keyspace(view, Unplaced { id, new, until: view.wait_until() }, steps);
    }

    /// Retries the keyspaces that are waiting to be placed.
    pub(super) fn place_keyspaces(&mut self, view: &PlannerView<'_>, steps: &mut Vec<PlannerStep>) {
        for unplaced in core::mem::take(&mut self.unplaced) {
            self.place_keyspace(view, unplaced, steps);
        }
    }

    fn place_keyspace(
        &mut self,
        view: &PlannerView<'_>,
        unplaced: Unplaced,
        steps: &mut Vec<PlannerStep>,
    ) {
        let unheard = unheard_members(view, &unplaced);
        if !unheard.is_empty() {
            steps.push(PlannerStep::Monitor(unheard));
            return self.unplaced.push(unplaced);
        }
        match Self::planning(view, &unplaced) {
            Ok(Some(planning)) => steps.push(PlannerStep::Plan(planning)),
            Ok(None) => self.unplaced.push(unplaced),
            Err(why) => {
                steps.push(PlannerStep::Respond(unplaced.id, Response::KeyspaceUnchanged(why)));
            }
        }
    }

    /// Returns the input for the placement job. Returns `None` if required members have not started
    /// yet, or if members may still be serving a deleted keyspace with the same name.
    fn planning(view: &PlannerView<'_>, it: &Unplaced) -> Result<Option<Planning>, KeyspaceError> {
        let Unplaced { id, new: Unplanned { keyspace, rebuild, check }, until } = it;
        let mut new = keyspace.clone();
        let removed = rebuild.as_ref().map_or(&[][..], |it| &it.removed);
        let old = view.keyspaces.get(KeyspaceId::named(&new.name)).filter(|_| rebuild.is_some());
        if let Some(old) = old {
            new.replicas = (!old.has_automatic_replicas).then_some(old.replicas);
        }
        let has_upload = rebuild.iter().flat_map(|it| &it.lost).any(|it| it.is_uploaded);
        let has_new_rule = old.is_some_and(|it| it.partition.skips_leading_delimiter);
        if has_upload && has_new_rule && !new.partition.skips_leading_delimiter {
            return Err(KeyspaceError::OutdatedClient);
        }
        // The server chooses the hashing rule, because 0.2 clients do not know that there are two.
        let skips_leading_delimiter = match old {
            Some(old) if old.partition.depth > 0 => old.partition.skips_leading_delimiter,
            // A restored keyspace keeps the rule from its backup.
            None if rebuild.is_some() => new.partition.skips_leading_delimiter,
            Some(_) | None => true,
        };
        new.partition.skips_leading_delimiter =
            skips_leading_delimiter && new.partition.depth > 0 && view.host.version >= Version::V3;
        let now = view.now;
        let mut lost = rebuild.iter().flat_map(|it| &it.lost);
        if lost.any(|it| view.host.leaders().has_leader(now, it.group) == Some(true)) {
            return Err(KeyspaceError::NotLost);
        }
        match view.keyspaces.free_id(&new.name) {
            Err(KeyspaceError::Deleted(_)) if now < *until => return Ok(None),
            // This node may not have applied a deletion yet, so leave it to the metadata group to
            // decide whether the keyspace exists.
            Ok(_) | Err(KeyspaceError::Exists) => {}
            Err(why) => return Err(why),
        }
        let most =
            view.keyspaces.shards_left().min(if new.service.is_sharded() { usize::MAX } else { 1 });
        if !(1..=most).contains(&new.shards) {
            return Err(KeyspaceError::Shards { wanted: new.shards, most });
        }
        if new.replicas > Some(VOTERS_MAX) {
            return Err(KeyspaceError::Replicas);
        }
        // Also count the voters, which are known before the metadata lists any members.
        let voters =
            view.host.groups.get(GroupId::METADATA).map(|it: &Replica| it.log.members().voters());
        let started =
            view.members.all().filter(|it| it.may_hold() && !view.metadata.is_replaced(it));
        let mut able: BTreeSet<NodeId> = started.map(|it| it.id).collect();
        able.extend(voters.unwrap_or_default());
        able.retain(|id| !view.members.is_drained(*id) && !removed.contains(id));
        let able = able.len();
        let replicas = match new.replicas {
            // After a recovery or a restore, there can be too few members for the replication
            // factor. The keyspace keeps that factor, and gets its other replicas later.
            Some(replicas) if rebuild.is_some() => replicas.min(able),
            Some(replicas) => replicas,
            None => view.metadata.default_replicas(new.service).min(able),
        };
        if old.is_some() {
            // The new shards inherit the keyspace's factor at the switch.
            new.replicas = new.replicas.map(|_| replicas);
        } else if view.host.version < Version::V4 {
            // A factor that is too high would be rejected, and a lower one would never grow.
            new.replicas = new.replicas.filter(|it| *it == replicas);
        }

        let nodes = candidates(view, rebuild.as_deref(), replicas);
        let there = nodes.iter().filter(|node| node.stays).count();
        if there < replicas.min(able) && now < *until {
            return Ok(None);
        }
        let there = view.keyspaces.shards().map(Shard::placed).collect();
        let wanted = PlanScope::New {
            id: *id,
            new: Unplanned { keyspace: new, rebuild: rebuild.clone(), check: *check },
            there,
            replicas,
            capacity: member_space(view, &nodes, replicas),
        };
        Ok(Some(Planning { nodes, wanted }))
    }
}

/// Returns the members that have not yet reported their spare capacity for a rebuild. A node only
/// receives these reports from members that it exchanges heartbeats with.
fn unheard_members(view: &PlannerView<'_>, unplaced: &Unplaced) -> Vec<NodeId> {
    if unplaced.new.check.size == DataSize::default() || unplaced.until <= view.now {
        return Vec::new();
    }
    let is_awaited = |it: &&Member| {
        it.may_hold()
            && it.presence == Presence::Up
            && !view.host.net.reaches(view.now, it.id)
            && !view.host.net.links.is_unresponsive(view.now, it.id)
    };
    view.members.all().filter(is_awaited).map(|it| it.id).collect()
}

fn member_space(view: &PlannerView<'_>, nodes: &[Node], replicas: usize) -> MemberSpace {
    let host = view.host;
    MemberSpace {
        headrooms: nodes
            .iter()
            .filter_map(|it| Some((it.id, host.disk.headroom(it.id)?)))
            .collect(),
        cost: fill_cost(host, replicas),
    }
}

/// How likely a member is to be able to serve a new shard soon, ordered from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Availability {
    Up,
    Undecided,
    Full,
    Unresponsive,
    Offline,
    Wiped,
    Dead,
}

/// Returns the candidates for new shards. Less available members are included only if they are
/// needed to reach the replication factor.
fn candidates(view: &PlannerView<'_>, rebuild: Option<&RebuildPlan>, replicas: usize) -> Vec<Node> {
    // Zone diversity normally matters more than avoiding a member that is briefly unresponsive, unless
    // a shard could end up without a quorum. A rebuild always avoids them, since it pauses writes
    // until all its shards have a quorum.
    let is_missing = |it: &&Member| view.is_suspected(it.id) && it.presence == Presence::Up;
    let missing = view.members.all().filter(is_missing).count();
    let avoids_unresponsive = rebuild.is_some() || missing * 2 >= replicas;
    let availability = |node: &Node| match view.members.get(node.id) {
        Some(Member { presence: Presence::Dead, .. }) | None => Availability::Dead,
        Some(_) if view.host.net.links.wiped.contains(&node.id) => Availability::Wiped,
        Some(Member { presence: Presence::Offline, .. }) => Availability::Offline,
        Some(it) if view.is_suspected(it.id) && avoids_unresponsive => Availability::Unresponsive,
        Some(_) if view.host.disk.is_full(node.id) => Availability::Full,
        Some(_) if view.undecided.contains(&node.id) => Availability::Undecided,
        Some(_) => Availability::Up,
    };
    let mut nodes = holders(view.members, |_| true);
    nodes
        .iter_mut()
        .for_each(|it| it.stays &= rebuild.is_none_or(|plan| !plan.removed.contains(&it.id)));
    let mut ranked: Vec<&mut Node> = nodes.iter_mut().filter(|it| it.stays).collect();
    ranked.sort_by_key(|it| availability(it));
    for node in ranked.into_iter().skip(replicas) {
        node.stays = availability(node) == Availability::Up;
    }
    nodes
}

/// Converts a finished placement into the metadata change that creates the keyspace.
pub(crate) fn planned(
    id: RequestId,
    new: Unplanned,
    placed: Result<Vec<Placed>, KeyspaceError>,
    host: &ReplicaHost,
) -> PlannerStep {
    let Unplanned { keyspace: new, rebuild, check } = new;
    let placed = match placed {
        Ok(_) if check.is_dry_run => {
            return PlannerStep::Respond(id, Response::Keyspaces(Vec::new()));
        }
        Ok(placed) => placed,
        Err(why) => return PlannerStep::Respond(id, Response::KeyspaceUnchanged(why)),
    };
    let keyspace = Keyspace {
        id: KeyspaceId::named(&new.name),
        name: new.name,
        service: new.service,
        partition: new.partition,
        protocol: new.protocol.unwrap_or(host.factory.protocol),
        replicas: new.replicas.unwrap_or(placed.first().map_or(0, |it| it.replicas.len())),
        has_automatic_replicas: new.replicas.is_none(),
        quota: None,
        shards: placed.into_iter().map(shard).collect(),
    };
    let is_reserved = host.version >= Version::V2 && check.size != DataSize::default();
    let sizes = is_reserved.then_some(check);
    match rebuild {
        Some(plan) => PlannerStep::Change(id, Change::BeginRebuild(keyspace, plan, sizes)),
        None => PlannerStep::Change(id, Change::CreateKeyspace(keyspace)),
    }
}

/// Converts a placement into a shard. Its group ID is assigned later.
fn shard(placed: Placed) -> Shard {
    let Placed { replicas: mut nodes, leader } = placed;
    nodes.sort_unstable();
    let leader = leader.or(nodes.first().copied()).unwrap_or(NodeId::ZERO);
    Shard::new(nodes, leader)
}
