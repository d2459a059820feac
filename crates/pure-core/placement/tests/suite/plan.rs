//! Tests that every plan satisfies the placement rules. For small inputs, an exhaustive search also
//! confirms that no other plan moves fewer replicas.

use base::NodeId;
use base::prng::Prng;
use placement::place::{Node, Placed};
use placement::plan::{Plan, PlanError, plan};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

fn node(id: u64, weight: u32, domain: u32) -> Node {
    Node { id: NodeId(id), weight, domain, stays: true }
}

/// Returns `nodes` nodes of equal weight, each in its own failure domain.
fn equal(nodes: u64) -> Vec<Node> {
    (1..=nodes).map(|id| node(id, 1, id as u32)).collect()
}

fn new(shards: usize) -> Vec<Placed> {
    vec![Placed::default(); shards]
}

/// Returns the maximum number of replicas or leaders that `node` may hold, out of `all`, at an
/// excess of `per_mille`.
fn capacity(nodes: &[Node], node: &Node, all: usize, shards: usize, per_mille: u32) -> usize {
    let stays = nodes.iter().filter(|node| node.stays);
    let whole: u64 = stays.map(|node| u64::from(node.weight)).sum();
    let share = u64::from(per_mille) * all as u64 * u64::from(node.weight);
    (share.div_ceil(1_000 * whole) as usize).min(shards)
}

/// Returns the smallest per-domain limit at which all replicas of a shard can be placed.
fn together(nodes: &[Node], replicas: usize) -> usize {
    let mut sizes: BTreeMap<u32, usize> = BTreeMap::new();
    nodes.iter().filter(|it| it.stays).for_each(|it| *sizes.entry(it.domain).or_default() += 1);
    let holds = |most: &usize| sizes.values().map(|it| it.min(most)).sum::<usize>() >= replicas;
    (1..=replicas).find(holds).expect("there should be enough nodes")
}

fn check(nodes: &[Node], before: &[Placed], replicas: usize, plan: &Plan) {
    let by_id: BTreeMap<NodeId, &Node> = nodes.iter().map(|node| (node.id, node)).collect();
    let of = |id| by_id.get(id).map_or(0, |node: &&Node| node.domain);
    let most = together(nodes, replicas);
    let mut held = BTreeMap::<NodeId, usize>::new();
    let mut led = BTreeMap::<NodeId, usize>::new();
    assert_eq!(plan.shards.len(), before.len());
    for shard in &plan.shards {
        assert_eq!(shard.replicas.iter().collect::<BTreeSet<_>>().len(), replicas);
        assert!(
            shard.replicas.iter().all(|id| by_id.get(id).is_some_and(|it| it.stays)),
            "replica placed on an ineligible node"
        );
        let mut domains: BTreeMap<u32, usize> = BTreeMap::new();
        shard.replicas.iter().for_each(|id| *domains.entry(of(id)).or_default() += 1);
        assert!(domains.values().all(|count| *count <= most), "{domains:?}, {most} allowed");
        let leader = shard.leader.expect("every shard should have a leader");
        assert!(shard.replicas.contains(&leader));
        shard.replicas.iter().for_each(|id| *held.entry(*id).or_default() += 1);
        *led.entry(leader).or_default() += 1;
    }
    let shards = before.len();
    for node in nodes.iter().filter(|node| node.stays) {
        for (has, all, excess) in
            [(&held, shards * replicas, plan.replicas), (&led, shards, plan.leaders)]
        {
            let has = has.get(&node.id).copied();
            let capacity = capacity(nodes, node, all, shards, excess.0);
            assert!(
                has.unwrap_or(0) <= capacity,
                "{node:?} has {has:?}, but its limit is {capacity} at excess {excess}"
            );
        }
    }
    let news =
        plan.shards.iter().zip(before).map(|(new, old)| {
            new.replicas.iter().filter(|node| !old.replicas.contains(node)).count()
        });
    assert_eq!(plan.copies.len(), news.sum::<usize>());
}

/// Finds the optimal placement by exhaustive search, subject to the node and domain limits. Returns
/// the total shortfall below the nodes' minimum loads, and the number of replicas that must be
/// copied.
///
/// The search tries every replica set for each shard in turn, and merges partial solutions that
/// have the same load on each node.
fn fewest(nodes: &[Node], before: &[Placed], replicas: usize, per_mille: u32) -> (usize, usize) {
    let nodes: Vec<&Node> = nodes.iter().filter(|node| node.stays).collect();
    let owned: Vec<Node> = nodes.iter().map(|node| **node).collect();
    let all = before.len() * replicas;
    let most = together(&owned, replicas);
    let capacities: Vec<usize> =
        nodes.iter().map(|it| capacity(&owned, it, all, before.len(), per_mille)).collect();
    let sets: Vec<u32> = (0_u32..1 << nodes.len())
        .filter(|set| set.count_ones() as usize == replicas)
        .filter(|set| {
            let mut domains: BTreeMap<u32, usize> = BTreeMap::new();
            let chosen = nodes.iter().enumerate().filter(|(at, _)| set >> at & 1 == 1);
            chosen.for_each(|(_, node)| *domains.entry(node.domain).or_default() += 1);
            domains.values().all(|count| *count <= most)
        })
        .collect();
    let mut states = BTreeMap::from([(vec![0_usize; nodes.len()], 0_usize)]);
    for shard in before {
        let has: u32 = (0..)
            .zip(&nodes)
            .map(|(at, node)| u32::from(shard.replicas.contains(&node.id)) << at)
            .sum();
        let mut next: BTreeMap<Vec<usize>, usize> = BTreeMap::new();
        for (full, cost) in &states {
            for set in &sets {
                let full: Vec<usize> =
                    (0..).zip(full).map(|(at, full)| full + (set >> at & 1) as usize).collect();
                if full.iter().zip(&capacities).any(|(full, capacity)| full > capacity) {
                    continue;
                }
                let cost = cost + (set & !has).count_ones() as usize;
                let known = next.entry(full).or_insert(usize::MAX);
                *known = cost.min(*known);
            }
        }
        states = next;
    }
    let is_missing = |(full, cost): (Vec<usize>, usize)| (missing(&nodes, &full, all), cost);
    states
        .into_iter()
        .map(is_missing)
        .min()
        .expect("a placement should exist, since the planner found one")
}

fn missing(nodes: &[&Node], full: &[usize], all: usize) -> usize {
    let whole: u64 = nodes.iter().map(|node| u64::from(node.weight)).sum();
    let few = nodes.iter().map(|it| 950 * all as u64 * u64::from(it.weight) / (1_000 * whole));
    few.zip(full).map(|(few, full)| (few as usize).saturating_sub(*full)).sum()
}

#[test]
fn a_plan_copies_as_few_replicas_as_an_exhaustive_search() {
    let mut prng = Prng::new(1);
    for (nodes, shards) in [(3, 5), (4, 6), (5, 8), (6, 12)] {
        for _ in 0..3 {
            let mut nodes = equal(nodes);
            for node in &mut nodes {
                node.weight = prng.between(1, 3) as u32;
                node.domain = prng.below(4) as u32;
            }
            let one = plan(&nodes, &new(shards), 3).unwrap();
            check(&nodes, &new(shards), 3, &one);
            // Remove one node, increase the weight of another, and add a new one.
            let at = prng.below(nodes.len() as u64) as usize;
            nodes[at].stays = nodes.len() == 3;
            nodes[0].weight += 2;
            if nodes.len() < 6 {
                nodes.push(node(99, 2, 5));
            }
            let two = plan(&nodes, &one.shards, 3).unwrap();
            check(&nodes, &one.shards, 3, &two);
            let fewest = fewest(&nodes, &one.shards, 3, two.replicas.0);
            let stay: Vec<&Node> = nodes.iter().filter(|node| node.stays).collect();
            let held = |node: &&Node| {
                two.shards.iter().filter(|shard| shard.replicas.contains(&node.id)).count()
            };
            let full: Vec<usize> = stay.iter().map(held).collect();
            let is_missing = missing(&stay, &full, shards * 3);
            assert_eq!((is_missing, two.copies.len()), fewest, "{nodes:?}");
        }
    }
}

#[test]
fn adding_or_removing_a_node_moves_only_about_its_share_of_replicas() {
    let before = plan(&equal(5), &new(60), 3).unwrap();
    assert_eq!((before.replicas.0, before.leaders.0), (1_050, 1_050));
    let joined = plan(&equal(6), &before.shards, 3).unwrap();
    check(&equal(6), &before.shards, 3, &joined);
    assert!(
        joined.copies.iter().all(|copy| copy.to == NodeId(6)),
        "replicas should only move to the new node"
    );
    assert!(joined.copies.len() <= 180 / 6, "{}", joined.copies.len());
    let mut nodes = equal(6);
    nodes[2].stays = false;
    let left = plan(&nodes, &joined.shards, 3).unwrap();
    check(&nodes, &joined.shards, 3, &left);
    let lost = |shard: &&Placed| shard.replicas.contains(&NodeId(3));
    let lost = joined.shards.iter().filter(lost).count();
    assert!(left.copies.len() <= lost + lost / 10, "{} for {lost}", left.copies.len());
}

#[test]
fn a_plan_uses_few_copysets() {
    let planned = plan(&equal(30), &new(1_000), 3).unwrap();
    let sets: BTreeSet<Vec<NodeId>> = planned
        .shards
        .iter()
        .map(|shard| {
            let mut nodes = shard.replicas.clone();
            nodes.sort_unstable();
            nodes
        })
        .collect();
    assert!(sets.len() < 300, "the plan uses too many replica sets: {} of 4,060", sets.len());
}

#[test]
fn invalid_plan_inputs_are_rejected_with_the_reason() {
    assert_eq!(plan(&equal(3), &new(1), 0), Err(PlanError::NoReplicas));
    assert_eq!(plan(&[], &new(1), 1), Err(PlanError::TooFewNodes { replicas: 1, nodes: 0 }));
    let mut nodes = equal(3);
    nodes[1].stays = false;
    assert_eq!(plan(&nodes, &new(1), 3), Err(PlanError::TooFewNodes { replicas: 3, nodes: 2 }));
    nodes[1] = nodes[0];
    assert_eq!(plan(&nodes, &new(1), 1), Err(PlanError::Twice(NodeId(1))));
    assert_eq!(plan(&[node(1, 0, 0)], &new(1), 1), Err(PlanError::Weight(NodeId(1))));
    let nothing = plan(&equal(3), &[], 3).unwrap();
    assert!(nothing.shards.is_empty() && nothing.copies.is_empty());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    /// Checks random nodes, zones and weights across a sequence of cluster changes.
    #[test]
    fn every_plan_satisfies_the_placement_rules_and_is_stable(
        seed in any::<u64>(),
        count in 3_u64..40,
        zones in 1_u64..8,
        shards in 1_usize..80,
        replicas in 1_usize..4,
    ) {
        let mut prng = Prng::new(seed);
        let mut nodes = equal(count);
        for node in &mut nodes {
            (node.weight, node.domain) = (prng.between(1, 4) as u32, prng.below(zones) as u32);
        }
        let mut placed = new(shards);
        for step in 0..4 {
            let planned = plan(&nodes, &placed, replicas).unwrap();
            check(&nodes, &placed, replicas, &planned);
            let again = plan(&nodes, &planned.shards, replicas).unwrap();
            prop_assert!(
                again.copies.is_empty() && again.handovers.is_empty(),
                "replanning should change nothing"
            );
            placed = planned.shards;
            let at = prng.below(nodes.len() as u64) as usize;
            if nodes.iter().filter(|node| node.stays).count() > replicas + 1 {
                nodes[at].stays = false;
            }
            nodes.push(node(1_000 + step, prng.between(1, 4) as u32, prng.below(zones) as u32));
        }
    }
}
