//! Lists the admitted connections, and chooses the ones to close when memory is short.
//!
//! Calls and responses give their memory back within seconds, but connections and watches never do.
//! The address that holds the most loses its largest connection first. Its clients then reconnect,
//! to this member if there is room or to another one. Small connections that renew leases go last,
//! because their clients would lose those leases if there were no room.
//!
//! A connection can also hold *spare* memory that it has never reserved: the HTTP/2 library's tables
//! keep the size of the largest burst of calls, and only closing the connection frees them. Spare
//! memory is taken off the share. If there is much of it, the connections that hold it are closed
//! first, except those that renew leases and hold only a little.

use crate::transport::traffic::Traffic;
use ingress::budget::Capacity;
use ingress::network::Network;
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tokio::sync::Notify;

/// Spare memory is tolerated up to this fraction of a capacity, however full that is. This is too
/// little to get a client evicted from a node that has only just stopped admitting them.
const SPARE_DIVISOR: usize = 16;

/// The spare memory that a connection that renews leases may keep at the expense of idle clients.
const LEASE_SPARE_BYTES_MAX: usize = 128 << 10;

/// The most that a connection may hold beside its keep-alive streams and still be closed last. One
/// such stream could otherwise protect any number of watches at the expense of other clients.
const LEASE_STANDING_BYTES_MAX: usize = 1 << 20;

/// The admitted connections of one kind of callers.
#[derive(Debug, Default)]
pub(crate) struct Occupants(Mutex<BTreeMap<u64, Arc<Occupant>>>);

/// One admitted connection.
#[derive(Debug)]
pub(crate) struct Occupant {
    /// Increases with every connection.
    number: u64,
    pub(crate) from: IpAddr,
    pub(crate) traffic: Arc<Traffic>,
    eviction: Notify,
}

impl Occupant {
    pub(crate) fn new(from: IpAddr, traffic: &Arc<Traffic>) -> Arc<Self> {
        static NEXT_NUMBER: AtomicU64 = AtomicU64::new(0);
        let number = NEXT_NUMBER.fetch_add(1, Relaxed);
        Arc::new(Self { number, from, traffic: Arc::clone(traffic), eviction: Notify::new() })
    }

    /// Completes when the connection must be closed. The cause has already been logged.
    pub(crate) async fn evicted(&self) {
        self.eviction.notified().await;
    }

    pub(super) fn standing_bytes(&self) -> usize {
        self.traffic.standing_bytes.load(Relaxed) + self.traffic.lease_bytes.load(Relaxed)
    }

    fn renews_leases(&self) -> bool {
        self.traffic.lease_bytes.load(Relaxed) > 0
    }

    pub(super) fn spare_bytes(&self) -> usize {
        self.traffic.spare_bytes.load(Relaxed)
    }
}

impl Occupants {
    pub(crate) fn add(&self, occupant: &Arc<Occupant>) {
        self.0.lock().insert(occupant.number, Arc::clone(occupant));
    }

    pub(crate) fn remove(&self, occupant: &Occupant) {
        self.0.lock().remove(&occupant.number);
    }

    /// Makes a connection close.
    pub(super) fn evict(&self, occupant: &Occupant) {
        self.remove(occupant);
        occupant.eviction.notify_one();
    }

    pub(super) fn spare_bytes(&self) -> usize {
        self.0.lock().values().map(|it| it.spare_bytes()).sum()
    }

    /// Returns the connections that must be closed for the rest to fit in `capacity`.
    pub(super) fn victims(&self, capacity: &Capacity, spare: usize) -> Vec<Arc<Occupant>> {
        let tolerated = capacity.total() / SPARE_DIVISOR;
        if spare >= capacity.total() || spare > tolerated && capacity.is_overbooked() {
            // Free it in steps, since closing a few connections may already be enough. What
            // exceeds the capacity is not deducted from it, so that must go at once.
            let step = (spare / 8).max(spare.saturating_sub(capacity.total()));
            let is_urgent = spare >= capacity.total();
            let may_close = |it: &Occupant| {
                is_urgent || !it.renews_leases() || it.spare_bytes() > LEASE_SPARE_BYTES_MAX
            };
            let victims = self.holders_of_spare((spare - tolerated).min(step), may_close);
            if !victims.is_empty() {
                return victims;
            }
        }
        match capacity.standing_excess() {
            0 => Vec::new(),
            excess => self.holders_of_standing(excess),
        }
    }

    /// Returns the fewest connections that hold `excess` bytes of spare memory in total.
    fn holders_of_spare(
        &self,
        mut excess: usize,
        may_close: impl Fn(&Occupant) -> bool,
    ) -> Vec<Arc<Occupant>> {
        let all = self.0.lock();
        let mut holders = Vec::from_iter(
            all.values().filter(|it| may_close(it)).map(|it| (it.spare_bytes(), it)),
        );
        holders.sort_by_key(|(bytes, _)| Reverse(*bytes));
        let needed = holders.into_iter().take_while(|(bytes, _)| {
            let is_needed = excess > 0 && *bytes > 0;
            excess = excess.saturating_sub(*bytes);
            is_needed
        });
        needed.map(|(_, it)| Arc::clone(it)).collect()
    }

    /// Returns connections that have reserved `excess` bytes in total.
    fn holders_of_standing(&self, mut excess: usize) -> Vec<Arc<Occupant>> {
        let all = self.0.lock();
        let is_small =
            |it: &Occupant| it.traffic.standing_bytes.load(Relaxed) <= LEASE_STANDING_BYTES_MAX;
        let (renewing, others) = all.values().partition(|it| it.renews_leases() && is_small(it));
        let numbers = [others, renewing].map(|among| choose_fairly(among, &mut excess)).concat();
        numbers.iter().filter_map(|number| all.get(number).cloned()).collect()
    }
}

/// Returns the numbers of the connections to close, and deducts their memory from `excess`.
///
/// Sizes only count by their power of two, and then the newest goes first. A flood of slightly
/// smaller connections would otherwise displace the established ones.
fn choose_fairly(among: Vec<&Arc<Occupant>>, excess: &mut usize) -> Vec<u64> {
    let mut by_address = HashMap::<Network, BinaryHeap<_>>::new();
    for it in among {
        let bytes = it.standing_bytes();
        by_address.entry(it.from.into()).or_default().push((
            bytes.checked_ilog2(),
            it.number,
            bytes,
        ));
    }
    let mut groups = Vec::from_iter(by_address.into_values());
    let held = groups.iter().map(|group| group.iter().map(|it| it.2).sum::<usize>());
    let mut largest: BinaryHeap<_> = held.zip(0..).collect();
    let mut victims = Vec::new();
    while *excess > 0
        && let Some((held, group)) = largest.pop()
    {
        if let Some((_, number, bytes)) = groups.get_mut::<usize>(group).and_then(BinaryHeap::pop) {
            *excess = excess.saturating_sub(bytes);
            largest.push((held - bytes, group));
            victims.push(number);
        }
    }
    victims
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds a connection for each address and size. Returns the positions of those that `choose`
    /// picks.
    fn chosen(
        connections: &[(u8, usize)],
        choose: impl Fn(&Occupants) -> Vec<Arc<Occupant>>,
    ) -> Vec<usize> {
        let occupants = Occupants::default();
        let numbers = Vec::from_iter(connections.iter().map(|&(address, bytes)| {
            let traffic = Arc::<Traffic>::default();
            traffic.standing_bytes.store(bytes, Relaxed);
            traffic.spare_bytes.store(bytes - 10, Relaxed);
            let occupant = Occupant::new([10, 0, 0, address].into(), &traffic);
            occupants.add(&occupant);
            occupant.number
        }));
        choose(&occupants).iter().map(|it| numbers.binary_search(&it.number).unwrap()).collect()
    }

    const CONNECTIONS: [(u8, usize); 5] = [(1, 10), (1, 30), (1, 10), (1, 10), (2, 25)];

    #[test]
    fn the_address_that_holds_the_most_loses_its_largest_connections() {
        for (excess, expected) in
            [(0, &[][..]), (30, &[1]), (31, &[1, 3]), (41, &[1, 3, 4]), (999, &[1, 3, 4, 2, 0])]
        {
            assert_eq!(chosen(&CONNECTIONS, |it| it.holders_of_standing(excess)), expected);
        }
    }

    #[test]
    fn established_connections_and_lease_holders_outlast_a_flood_of_slightly_smaller_ones() {
        let connections = [(1, 39), (1, 37), (1, 37), (2, 200)];
        let victims = chosen(&connections, |occupants| {
            occupants.0.lock().values().last().unwrap().traffic.lease_bytes.store(9, Relaxed);
            occupants.holders_of_standing(999)
        });
        assert_eq!(victims, [2, 1, 0, 3]);
    }

    #[test]
    fn a_keep_alive_stream_does_not_protect_a_large_connection() {
        let victims = chosen(&[(1, 40), (2, 2 << 20)], |occupants| {
            occupants.0.lock().values().last().unwrap().traffic.lease_bytes.store(9, Relaxed);
            occupants.holders_of_standing(1)
        });
        assert_eq!(victims, [1]);
    }

    #[test]
    fn many_keep_alive_streams_do_not_make_a_connection_large() {
        let victims = chosen(&[(1, 40), (2, 40)], |occupants| {
            occupants.0.lock().values().last().unwrap().traffic.lease_bytes.store(2 << 20, Relaxed);
            occupants.holders_of_standing(1)
        });
        assert_eq!(victims, [0]);
    }

    #[test]
    fn spare_memory_only_costs_the_connections_that_hold_it() {
        for (excess, expected) in [(0, &[][..]), (20, &[1]), (21, &[1, 4]), (999, &[1, 4])] {
            assert_eq!(chosen(&CONNECTIONS, |it| it.holders_of_spare(excess, |_| true)), expected);
        }
    }
}
