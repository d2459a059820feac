//! Computes each node's minimum, fair and maximum load, and models them in the flow network.

use crate::flow::Network;
use crate::place::{Excess, Node};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::NodeId;

/// The cost of each unit above a node's fair share. It is too small to cause a move, but steers necessary moves to
/// less loaded nodes.
const CROWDED: i32 = 1;

/// The reward for each unit up to a node's minimum load. It outweighs the moves that this takes.
const EMPTY: i32 = 100 * MOVE;

/// The cost of a move. It exceeds all over-share costs together.
pub(super) const MOVE: i32 = 100_000;

/// Adds a vertex for each node, with edges to the sink that total its capacity.
pub(super) fn seats(
    net: &mut Network,
    sink: usize,
    nodes: &[Node],
    (all, shards): (usize, usize),
    excess: Excess,
) -> BTreeMap<NodeId, usize> {
    let few = few(nodes, all, shards).into_iter();
    let shares = rooms(nodes, all, shards, Excess(1_000));
    let rooms = few.zip(shares).zip(rooms(nodes, all, shards, excess));
    let seats = nodes.iter().zip(rooms).map(|(node, ((few, share), room))| {
        let place = net.place();
        net.way(place, sink, few, -EMPTY);
        net.way(place, sink, share - few, 0);
        net.way(place, sink, room - share, CROWDED);
        (node.id, place)
    });
    seats.collect()
}

/// The minimum load of each node, where achievable: 0.95 times its share.
fn few(nodes: &[Node], all: usize, shards: usize) -> Vec<u32> {
    let whole: u64 = nodes.iter().map(|node| u64::from(node.weight)).sum();
    let few = |node: &Node| {
        let share = 950 * all as u64 * u64::from(node.weight);
        u32::try_from((share / (1_000 * whole.max(1))).min(shards as u64)).unwrap_or(u32::MAX)
    };
    nodes.iter().map(few).collect()
}

/// How many of `all` replicas or leaders each node may hold, at most one per shard.
fn rooms(nodes: &[Node], all: usize, shards: usize, excess: Excess) -> Vec<u32> {
    let whole: u64 = nodes.iter().map(|node| u64::from(node.weight)).sum();
    let room = |node: &Node| {
        let share = u64::from(excess.0) * all as u64 * u64::from(node.weight);
        let room = share.div_ceil(1_000 * whole.max(1)).min(shards as u64);
        u32::try_from(room).unwrap_or(u32::MAX)
    };
    nodes.iter().map(room).collect()
}

/// Finds the smallest excess from [`Excess::USUAL`] up at which `fits` succeeds, and returns it with the solution.
pub(super) fn least<T>(fits: impl Fn(Excess) -> Option<T>) -> Option<(Excess, T)> {
    let mut found = fits(Excess::USUAL).map(|it| (Excess::USUAL, it));
    let (mut low, mut high) = (Excess::USUAL.0, Excess::USUAL.0);
    while found.is_none() {
        low = high;
        high = high.checked_mul(2)?;
        found = fits(Excess(high)).map(|it| (Excess(high), it));
    }
    while high - low > 1 {
        let middle = Excess(low + (high - low) / 2);
        match fits(middle) {
            Some(it) => (high, found) = (middle.0, Some((middle, it))),
            None => low = middle.0,
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(id: u64, weight: u32) -> Node {
        Node { id: NodeId(id), weight, domain: 0, stays: true }
    }

    #[test]
    fn a_share_goes_by_weight_and_whole_things_are_rounded_up() {
        let nodes = [node(1, 1), node(2, 1), node(3, 2)];
        assert_eq!(rooms(&nodes, 40, 40, Excess::USUAL), [11, 11, 21]);
        assert_eq!(
            rooms(&nodes, 40, 15, Excess::USUAL),
            [11, 11, 15],
            "one replica of a shard each"
        );
        assert_eq!(rooms(&nodes, 1, 1, Excess::USUAL), [1, 1, 1]);
        assert_eq!(few(&nodes, 40, 40), [9, 9, 19]);
        assert_eq!(few(&nodes, 3, 3), [0, 0, 1]);
    }

    #[test]
    fn the_least_excess_is_found_to_a_thousandth() {
        let fits = |least| move |excess: Excess| (excess.0 >= least).then_some(());
        assert_eq!(least(fits(1)), Some((Excess::USUAL, ())));
        assert_eq!(least(fits(1_051)), Some((Excess(1_051), ())));
        assert_eq!(least(fits(77_777)), Some((Excess(77_777), ())));
        assert_eq!(least(|_| None::<()>), None);
        assert_eq!(Excess(1_050).to_string(), "1.050");
    }
}
