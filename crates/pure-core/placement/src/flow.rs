//! A minimum-cost maximum flow solver.
//!
//! It uses the primal-dual algorithm: each phase finds the cheapest paths to the sink, and then
//! sends a maximum flow along them (Ahuja, Magnanti and Orlin, "Network flows", 9.8).

use alloc::collections::VecDeque;
use alloc::vec::Vec;

/// A residual graph with capacities and costs.
#[derive(Clone, Debug, Default)]
pub(crate) struct FlowNetwork {
    /// The indexes of each vertex's outgoing edges. They are tried in insertion order, so earlier
    /// edges win ties.
    from: Vec<Vec<usize>>,
    /// All edges. Each forward edge is immediately followed by its reverse edge.
    edges: Vec<Edge>,
}

#[derive(Clone, Copy, Debug)]
struct Edge {
    to: usize,
    capacity: u32,
    cost: i32,
}

/// The value and total cost of a flow.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Flow {
    pub(crate) amount: u32,
    pub(crate) cost: i64,
}

const UNREACHABLE: i32 = i32::MAX / 2;

impl FlowNetwork {
    /// Adds a vertex and returns its index.
    pub(crate) fn add_vertex(&mut self) -> usize {
        self.from.push(Vec::new());
        self.from.len() - 1
    }

    /// Adds an edge and returns its index.
    pub(crate) fn add_edge(&mut self, from: usize, to: usize, capacity: u32, cost: i32) -> usize {
        let number = self.edges.len();
        for (at, edge) in
            [(from, Edge { to, capacity, cost }), (to, Edge { to: from, capacity: 0, cost: -cost })]
        {
            if let Some(edges) = self.from.get_mut(at) {
                edges.push(self.edges.len());
            }
            self.edges.push(edge);
        }
        number
    }

    pub(crate) fn flow_on(&self, edge: usize) -> u32 {
        self.edges.get(edge + 1).map_or(0, |back| back.capacity)
    }

    /// Sends the maximum flow from `from` to `to` at minimum cost.
    pub(crate) fn min_cost_max_flow(&mut self, from: usize, to: usize) -> Flow {
        let mut flow = Flow::default();
        loop {
            let costs = self.costs(from);
            let cost = costs.get(to).copied().unwrap_or(UNREACHABLE);
            if cost >= UNREACHABLE {
                return flow;
            }
            loop {
                let levels = self.levels(from, &costs);
                if levels.get(to).is_none_or(|levels| *levels == usize::MAX) {
                    break;
                }
                let mut tried = alloc::vec![0; self.from.len()];
                loop {
                    let sent = self.augment(from, to, u32::MAX, &costs, &levels, &mut tried);
                    if sent == 0 {
                        break;
                    }
                    flow.amount += sent;
                    flow.cost += i64::from(sent) * i64::from(cost);
                }
            }
        }
    }

    fn edges_from(&self, at: usize) -> impl Iterator<Item = Edge> {
        let edges = self.from.get(at).map(Vec::as_slice).unwrap_or_default();
        edges
            .iter()
            .filter_map(|edge| self.edges.get(*edge).copied())
            .filter(|edge| edge.capacity > 0)
    }

    /// Returns the cost of the cheapest path to each vertex, using Bellman-Ford with a queue.
    fn costs(&self, from: usize) -> Vec<i32> {
        let mut costs = alloc::vec![UNREACHABLE; self.from.len()];
        let mut queued = alloc::vec![false; self.from.len()];
        let mut queue = VecDeque::from([from]);
        if let Some(cost) = costs.get_mut(from) {
            *cost = 0;
        }
        while let Some(at) = queue.pop_front() {
            let cost = costs.get(at).copied().unwrap_or(UNREACHABLE);
            if let Some(queued) = queued.get_mut(at) {
                *queued = false;
            }
            for edge in self.edges_from(at) {
                let (Some(known), Some(queued)) = (costs.get_mut(edge.to), queued.get_mut(edge.to))
                else {
                    continue;
                };
                if cost + edge.cost < *known {
                    *known = cost + edge.cost;
                    if !core::mem::replace(queued, true) {
                        queue.push_back(edge.to);
                    }
                }
            }
        }
        costs
    }

    /// Returns the breadth-first level of each vertex, using only the edges that lie on cheapest
    /// paths.
    fn levels(&self, from: usize, costs: &[i32]) -> Vec<usize> {
        let mut levels = alloc::vec![usize::MAX; self.from.len()];
        let mut queue = VecDeque::from([from]);
        if let Some(levels) = levels.get_mut(from) {
            *levels = 0;
        }
        while let Some(at) = queue.pop_front() {
            let next = levels.get(at).copied().unwrap_or_default() + 1;
            for edge in self.edges_from(at) {
                let cheapest = is_cheapest(costs, at, edge);
                if let Some(levels) =
                    levels.get_mut(edge.to).filter(|it| cheapest && **it == usize::MAX)
                {
                    *levels = next;
                    queue.push_back(edge.to);
                }
            }
        }
        levels
    }

    /// Augments the flow along one path in the level graph, and returns the amount sent. `tried`
    /// counts each vertex's edges that have already led to a dead end, so that they are skipped.
    fn augment(
        &mut self,
        at: usize,
        to: usize,
        most: u32,
        costs: &[i32],
        levels: &[usize],
        tried: &mut [usize],
    ) -> u32 {
        if at == to {
            return most;
        }
        while let Some(number) =
            tried.get(at).and_then(|tried| self.from.get(at)?.get(*tried)).copied()
        {
            let Some(edge) = self.edges.get(number).copied() else { return 0 };
            let nearer = levels.get(edge.to).copied() == levels.get(at).map(|levels| levels + 1);
            if edge.capacity > 0 && nearer && is_cheapest(costs, at, edge) {
                let sent = self.augment(edge.to, to, most.min(edge.capacity), costs, levels, tried);
                if sent > 0 {
                    self.shift(number, sent);
                    return sent;
                }
            }
            if let Some(tried) = tried.get_mut(at) {
                *tried += 1;
            }
        }
        0
    }

    fn shift(&mut self, number: usize, amount: u32) {
        if let Some(edge) = self.edges.get_mut(number) {
            edge.capacity -= amount;
        }
        if let Some(back) = self.edges.get_mut(number ^ 1) {
            back.capacity += amount;
        }
    }
}

fn is_cheapest(costs: &[i32], at: usize, edge: Edge) -> bool {
    let cost = |vertex: usize| costs.get(vertex).copied().unwrap_or(UNREACHABLE);
    cost(at) < UNREACHABLE && cost(edge.to) == cost(at) + edge.cost
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flow_fills_the_cheapest_paths_first() {
        let mut net = FlowNetwork::default();
        let [s, a, b, t] = [(); 4].map(|()| net.add_vertex());
        let cheap = net.add_edge(s, a, 2, 0);
        net.add_edge(s, b, 2, 1);
        net.add_edge(a, t, 1, 0);
        let across = net.add_edge(a, b, 1, 0);
        net.add_edge(b, t, 2, 0);
        assert_eq!(net.min_cost_max_flow(s, t), Flow { amount: 3, cost: 1 });
        assert_eq!((net.flow_on(cheap), net.flow_on(across)), (2, 1));
    }

    /// `b` can only use `x`, which `a` takes first, so the flow from `a` must be rerouted through
    /// `y`.
    #[test]
    fn earlier_flow_is_rerouted_to_reach_the_maximum() {
        let mut net = FlowNetwork::default();
        let [s, a, b, x, y, t] = [(); 6].map(|()| net.add_vertex());
        for from in [a, b] {
            net.add_edge(s, from, 1, 0);
        }
        let first = net.add_edge(a, x, 1, 0);
        net.add_edge(a, y, 1, 1);
        net.add_edge(b, x, 1, 0);
        for to in [x, y] {
            net.add_edge(to, t, 1, 0);
        }
        assert_eq!(net.min_cost_max_flow(s, t), Flow { amount: 2, cost: 1 });
        assert_eq!(net.flow_on(first), 0);
    }
}
