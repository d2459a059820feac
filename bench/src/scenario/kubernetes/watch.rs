//! Simulates the watch that feeds an API server's cache, and checks that it receives each write
//! exactly once and in order.

use super::schedule::Outcome;
use crate::load::error::CallError;
use crate::load::watchers::stream::{WatchStream, prefix};
use client::wire::WatchCreateRequest;
use std::collections::BTreeMap;
use std::time::Instant;
use tokio::sync::mpsc;
use tokio::task::spawn_local;
use tokio::time::timeout_at;

struct Arrival {
    revision: i64,
    has_previous: bool,
    at: Instant,
}

pub(super) struct Watch(mpsc::UnboundedReceiver<Arrival>);

impl Watch {
    /// Watches a prefix with `prev_kv` enabled, as Kubernetes does, and waits for confirmation.
    pub(super) async fn open(endpoint: &str, keys: &str) -> Result<Self, CallError> {
        let request =
            WatchCreateRequest { prev_kv: true, progress_notify: true, ..prefix(keys.as_bytes()) };
        let mut stream = WatchStream::create(endpoint, None, vec![request]).await?;
        let confirmation = stream.next().await?;
        if !confirmation.created || confirmation.canceled {
            return Err(CallError::Watch);
        }
        let (sender, arrivals) = mpsc::unbounded_channel();
        spawn_local(async move {
            while let Some(response) = stream.next().await.ok().filter(|it| !it.canceled) {
                let at = Instant::now();
                for event in response.events {
                    let revision = event.kv.map_or(0, |it| it.mod_revision);
                    let has_previous = event.prev_kv.is_some();
                    let _ = sender.send(Arrival { revision, has_previous, at });
                }
            }
        });
        Ok(Self(arrivals))
    }

    /// Collects the events for the given writes until the deadline. Event latency is measured from
    /// the write's scheduled start time.
    pub(super) async fn deliveries(
        mut self,
        writes: &[Outcome],
        deadline: Instant,
    ) -> Vec<Outcome> {
        let last = writes.iter().filter_map(|write| write.result.ok()).max();
        let mut arrivals: Vec<Arrival> = Vec::new();
        while arrivals.last().map(|it| it.revision) < last || !self.0.is_empty() {
            let Ok(Some(arrival)) = timeout_at(deadline.into(), self.0.recv()).await else { break };
            arrivals.push(arrival);
        }
        match_events(writes, &arrivals)
    }
}

fn match_events(writes: &[Outcome], arrivals: &[Arrival]) -> Vec<Outcome> {
    let mut expected: BTreeMap<_, _> =
        writes.iter().filter_map(|write| Some((write.result.ok()?, *write))).collect();
    let mut outcomes = Vec::new();
    let mut newest = 0;
    for &Arrival { revision, has_previous, at } in arrivals {
        // An event may have no matching write, since a failed write may still have been applied.
        let write = expected.remove(&revision);
        if revision <= newest || !has_previous {
            outcomes.push(Outcome { due: at, ended: at, result: Err(CallError::Watch) });
        } else if let Some(write) = write {
            outcomes.push(Outcome { ended: at, ..write });
        }
        newest = newest.max(revision);
    }
    for write in expected.into_values() {
        outcomes.push(Outcome { result: Err(CallError::MissedEvent), ..write });
    }
    outcomes
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn missed_repeated_reordered_and_incomplete_events_are_errors() {
        let due = Instant::now();
        let at = due + Duration::from_secs(1);
        let writes = [2, 3].map(|revision| Outcome { due, ended: due, result: Ok(revision) });
        let matched = |revisions: &[i64], has_previous| {
            let arrivals = revisions.iter().map(|&revision| Arrival { revision, has_previous, at });
            match_events(&writes, &arrivals.collect::<Vec<_>>())
        };
        let errors = |outcomes: Vec<Outcome>| -> Vec<_> {
            outcomes.iter().filter_map(|it| it.result.err()).collect()
        };
        assert_eq!(matched(&[2, 3], true), writes.map(|write| Outcome { ended: at, ..write }));
        assert_eq!(errors(matched(&[3], true)), [CallError::MissedEvent]);
        assert_eq!(errors(matched(&[2, 2, 3], true)), [CallError::Watch]);
        assert_eq!(errors(matched(&[3, 2], true)), [CallError::Watch]);
        assert_eq!(errors(matched(&[2, 3], false)), [CallError::Watch; 2]);
    }
}
