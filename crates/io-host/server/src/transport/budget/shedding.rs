//! Closes connections when the clients' share of memory has shrunk below what idle clients hold.
//! [`occupants`](super::occupants) decides which ones.

use super::budgets::{Budgets, Callers};
use crate::metrics::Metrics;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use tracing::warn;

/// Connections are closed once the shortage has lasted from one check to the next.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Keeps the memory of idle clients within the clients' share. Never returns.
pub(crate) async fn run(budgets: Arc<Budgets>, metrics: Arc<Metrics>) {
    const KINDS: [Callers; 2] = [Callers::Users, Callers::Unauthenticated];
    let mut was_short = [false; 2];
    loop {
        sleep(CHECK_INTERVAL).await;
        let spare = KINDS.map(|callers| budgets.of(callers).occupants.spare_bytes());
        metrics.clients.on_spare(spare[0], spare[1]);
        budgets.publish_sizes();
        for ((callers, spare), was_short) in KINDS.into_iter().zip(spare).zip(&mut was_short) {
            let set = budgets.of(callers);
            let victims = set.occupants.victims(set.connections.capacity(), spare);
            if !std::mem::take(was_short) {
                *was_short = !victims.is_empty();
                continue;
            }
            for victim in victims {
                metrics.counted.connections_evicted.inc();
                let from = victim.from;
                let bytes = victim.standing_bytes() + victim.spare_bytes();
                match callers {
                    Callers::Users => {
                        warn!(%from, bytes, "closed client connection: its memory is needed for data and calls; add memory or members");
                    }
                    Callers::Unauthenticated => {
                        warn!(%from, bytes, "closed client connection: the client has not authenticated, and its memory is needed");
                    }
                }
                set.occupants.evict(&victim);
            }
        }
    }
}
