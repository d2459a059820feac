//! Computes a minimum-cost maximum flow with the primal-dual algorithm: each phase finds the shortest paths by cost
//! and sends a maximum flow along them (Ahuja, Magnanti and Orlin, "Network flows", 9.8).

use alloc::collections::VecDeque;
use alloc::vec::Vec;

/// A residual graph with capacities and costs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Network {
    /// The outgoing edges of each vertex. They are tried in insertion order.
    from: Vec<Vec<usize>>,
    /// Each edge is followed by its reverse edge.
    ways: Vec<Way>,
}

#[derive(Clone, Copy, Debug)]
struct Way {
    to: usize,
    room: u32,
    cost: i32,
}

/// The value and total cost of a flow.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Flow {
    pub(crate) amount: u32,
    pub(crate) cost: i64,
}

const FAR: i32 = i32::MAX / 2;

impl Network {
    /// Adds a vertex and returns its index.
    pub(crate) fn place(&mut self) -> usize {
        self.from.push(Vec::new());
        self.from.len() - 1
    }

    /// Adds an edge and returns its index.
    pub(crate) fn way(&mut self, from: usize, to: usize, room: u32, cost: i32) -> usize {
        let number = self.ways.len();
        for (at, way) in
            [(from, Way { to, room, cost }), (to, Way { to: from, room: 0, cost: -cost })]
        {
            if let Some(ways) = self.from.get_mut(at) {
                ways.push(self.ways.len());
            }
            self.ways.push(way);
        }
        number
    }

    pub(crate) fn over(&self, way: usize) -> u32 {
        self.ways.get(way + 1).map_or(0, |back| back.room)
    }

    /// Sends the maximum flow from `from` to `to` at minimum cost.
    pub(crate) fn fill(&mut self, from: usize, to: usize) -> Flow {
        let mut flow = Flow::default();
        loop {
            let costs = self.costs(from);
            let cost = costs.get(to).copied().unwrap_or(FAR);
            if cost >= FAR {
                return flow;
            }
            loop {
                let steps = self.steps(from, &costs);
                if steps.get(to).is_none_or(|steps| *steps == usize::MAX) {
                    break;
                }
                let mut tried = alloc::vec![0; self.from.len()];
                loop {
                    let sent = self.send(from, to, u32::MAX, (&costs, &steps), &mut tried);
                    if sent == 0 {
                        break;
                    }
                    flow.amount += sent;
                    flow.cost += i64::from(sent) * i64::from(cost);
                }
            }
        }
    }

    fn ways_from(&self, at: usize) -> impl Iterator<Item = Way> {
        let ways = self.from.get(at).map(Vec::as_slice).unwrap_or_default();
        ways.iter().filter_map(|way| self.ways.get(*way).copied()).filter(|way| way.room > 0)
    }

    /// The cost of the cheapest path to each vertex (Bellman-Ford with a queue).
    fn costs(&self, from: usize) -> Vec<i32> {
        let mut costs = alloc::vec![FAR; self.from.len()];
        let mut waits = alloc::vec![false; self.from.len()];
        let mut queue = VecDeque::from([from]);
        if let Some(cost) = costs.get_mut(from) {
            *cost = 0;
        }
        while let Some(at) = queue.pop_front() {
            let cost = costs.get(at).copied().unwrap_or(FAR);
            if let Some(waits) = waits.get_mut(at) {
                *waits = false;
            }
            for way in self.ways_from(at) {
                let (Some(known), Some(waits)) = (costs.get_mut(way.to), waits.get_mut(way.to))
                else {
                    continue;
                };
                if cost + way.cost < *known {
                    *known = cost + way.cost;
                    if !core::mem::replace(waits, true) {
                        queue.push_back(way.to);
                    }
                }
            }
        }
        costs
    }

    /// The breadth-first level of each vertex, using only edges on cheapest paths.
    fn steps(&self, from: usize, costs: &[i32]) -> Vec<usize> {
        let mut steps = alloc::vec![usize::MAX; self.from.len()];
        let mut queue = VecDeque::from([from]);
        if let Some(steps) = steps.get_mut(from) {
            *steps = 0;
        }
        while let Some(at) = queue.pop_front() {
            let next = steps.get(at).copied().unwrap_or_default() + 1;
            for way in self.ways_from(at) {
                let cheapest = is_cheapest(costs, at, way);
                if let Some(steps) =
                    steps.get_mut(way.to).filter(|it| cheapest && **it == usize::MAX)
                {
                    *steps = next;
                    queue.push_back(way.to);
                }
            }
        }
        steps
    }

    /// Augments the flow along one path of the level graph. `tried` skips edges that led to a dead end.
    fn send(
        &mut self,
        at: usize,
        to: usize,
        most: u32,
        known: (&[i32], &[usize]),
        tried: &mut [usize],
    ) -> u32 {
        if at == to {
            return most;
        }
        let (costs, steps) = known;
        while let Some(number) =
            tried.get(at).and_then(|tried| self.from.get(at)?.get(*tried)).copied()
        {
            let Some(way) = self.ways.get(number).copied() else { return 0 };
            let nearer = steps.get(way.to).copied() == steps.get(at).map(|steps| steps + 1);
            if way.room > 0 && nearer && is_cheapest(costs, at, way) {
                let sent = self.send(way.to, to, most.min(way.room), known, tried);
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
        if let Some(way) = self.ways.get_mut(number) {
            way.room -= amount;
        }
        if let Some(back) = self.ways.get_mut(number ^ 1) {
            back.room += amount;
        }
    }
}

fn is_cheapest(costs: &[i32], at: usize, way: Way) -> bool {
    let cost = |place: usize| costs.get(place).copied().unwrap_or(FAR);
    cost(at) < FAR && cost(way.to) == cost(at) + way.cost
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cheap_way_first_and_a_detour_when_it_is_full() {
        let mut net = Network::default();
        let [s, a, b, t] = [(); 4].map(|()| net.place());
        let cheap = net.way(s, a, 2, 0);
        net.way(s, b, 2, 1);
        net.way(a, t, 1, 0);
        let across = net.way(a, b, 1, 0);
        net.way(b, t, 2, 0);
        assert_eq!(net.fill(s, t), Flow { amount: 3, cost: 1 });
        assert_eq!((net.over(cheap), net.over(across)), (2, 1));
    }

    /// The second needs the place that the first took: the first gives way.
    #[test]
    fn what_was_decided_is_taken_back_where_it_pays() {
        let mut net = Network::default();
        let [s, a, b, x, y, t] = [(); 6].map(|()| net.place());
        for from in [a, b] {
            net.way(s, from, 1, 0);
        }
        let first = net.way(a, x, 1, 0);
        net.way(a, y, 1, 1);
        net.way(b, x, 1, 0);
        for to in [x, y] {
            net.way(to, t, 1, 0);
        }
        assert_eq!(net.fill(s, t), Flow { amount: 2, cost: 1 });
        assert_eq!(net.over(first), 0);
    }
}
