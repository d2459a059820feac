//! Closes connections when the clients' share of memory has shrunk below what idle clients hold.
//!
//! Calls and responses give their memory back within seconds, but connections and watches never do.
//! The address that holds the most loses its largest connection first. Its clients then reconnect,
//! to this member if there is room or to another one.

use super::budgets::Budgets;
use crate::metrics::Metrics;
use ingress::network::Network;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BinaryHeap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::sleep;
use tracing::warn;

/// Connections are closed once the excess has lasted from one check to the next.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The admitted client connections.
#[derive(Debug, Default)]
pub(crate) struct Occupants {
    all: Mutex<BTreeMap<u64, Arc<Occupant>>>,
    next_number: AtomicU64,
}

/// One admitted connection.
#[derive(Debug)]
pub(crate) struct Occupant {
    /// Increases with every connection.
    number: u64,
    from: IpAddr,
    standing_bytes: Arc<AtomicUsize>,
    eviction: Notify,
}

impl Occupant {
    /// Completes when the connection must be closed. The cause has already been logged.
    pub(crate) async fn evicted(&self) {
        self.eviction.notified().await;
    }
}

impl Occupants {
    pub(crate) fn add(&self, from: IpAddr, standing_bytes: &Arc<AtomicUsize>) -> Arc<Occupant> {
        let number = self.next_number.fetch_add(1, Relaxed);
        let standing_bytes = Arc::clone(standing_bytes);
        let occupant = Arc::new(Occupant { number, from, standing_bytes, eviction: Notify::new() });
        self.all.lock().insert(number, Arc::clone(&occupant));
        occupant
    }

    pub(crate) fn remove(&self, occupant: &Occupant) {
        self.all.lock().remove(&occupant.number);
    }

    /// Removes connections that hold `excess` bytes in total, and returns them. Among connections
    /// of the same size, the newest goes first.
    fn take_victims(&self, mut excess: usize) -> Vec<Arc<Occupant>> {
        let mut all = self.all.lock();
        let mut by_address = HashMap::<Network, BinaryHeap<_>>::new();
        for it in all.values() {
            let connection = (it.standing_bytes.load(Relaxed), it.number);
            by_address.entry(it.from.into()).or_default().push(connection);
        }
        let mut groups = Vec::from_iter(by_address.into_values());
        let held = groups.iter().map(|group| group.iter().map(|it| it.0).sum::<usize>());
        let mut largest: BinaryHeap<_> = held.zip(0..).collect();
        let mut victims = Vec::new();
        while excess > 0
            && let Some((held, group)) = largest.pop()
        {
            if let Some((bytes, number)) = groups.get_mut::<usize>(group).and_then(BinaryHeap::pop)
            {
                excess = excess.saturating_sub(bytes);
                largest.push((held - bytes, group));
                victims.extend(all.remove(&number));
            }
        }
        victims
    }
}

/// Keeps the memory of idle clients within the clients' share. Never returns.
pub(crate) async fn run(occupants: Arc<Occupants>, budgets: Arc<Budgets>, metrics: Arc<Metrics>) {
    let mut last_excess = 0;
    loop {
        sleep(CHECK_INTERVAL).await;
        budgets.publish_sizes();
        let excess = metrics.clients.users.standing_excess();
        if excess == 0 || last_excess == 0 {
            last_excess = excess;
            continue;
        }
        last_excess = 0;
        for victim in occupants.take_victims(excess) {
            metrics.counted.connections_evicted.inc();
            let bytes = victim.standing_bytes.load(Relaxed);
            warn!(from = %victim.from, bytes, "closed client connection: its memory is needed for data and calls; add memory or members");
            victim.eviction.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_that_holds_the_most_loses_its_largest_connections() {
        for (excess, expected) in
            [(0, &[][..]), (30, &[1]), (31, &[1, 3]), (41, &[1, 3, 4]), (999, &[1, 3, 4, 2, 0])]
        {
            let occupants = Occupants::default();
            for (address, bytes) in [(1, 10), (1, 30), (1, 10), (1, 10), (2, 25)] {
                occupants.add([10, 0, 0, address].into(), &Arc::new(bytes.into()));
            }
            let victims = Vec::from_iter(occupants.take_victims(excess).iter().map(|it| it.number));
            assert_eq!(victims, expected, "{excess}");
        }
    }
}
