//! Checks that a cluster stabilizes after the last cut in a scenario, while the cut is still in
//! place.
//!
//! This check is meant for partial partitions. A write sent after the last cut must be acknowledged
//! within the given number of election timeouts. After that, the leader must not change, and writes
//! must still succeed at the end of the scenario.

use crate::record::Violation;
use crate::record::history::{History, Op};
use crate::workload::etcd::clients::SimClients;
use crate::world::{Message, World};
use base::{RequestId, Time};
use core::time::Duration;
use std::collections::BTreeMap;

/// The number of probes sent to each node per election timeout.
const PROBES_PER_ELECTION: u32 = 4;

/// The timer for the next round of probes.
struct ProbesDue;

/// Probes the cluster with writes, and tracks leader changes.
#[derive(Debug)]
pub(crate) struct StabilityCheck {
    cut: Time,
    election: Duration,
    elections: u32,
    /// The probes sent since the cut, with their send times.
    requested: BTreeMap<RequestId, Time>,
    /// The time when the first probe after the cut was acknowledged.
    first: Option<Time>,
    /// The time when the last acknowledged probe was sent.
    last: Option<Time>,
    /// The time of the last leader change.
    led: Option<Time>,
    /// Whether probing has stopped. Further writes would prevent the nodes from converging after
    /// the faults end.
    over: bool,
}

impl StabilityCheck {
    /// Creates a check that requires stability within `elections` election timeouts after `cut`.
    pub(crate) fn new(cut: Time, elections: u32, world: &mut World) -> Self {
        world.set_timer_at(cut, ProbesDue);
        let election = world.params.election;
        let requested = BTreeMap::new();
        Self {
            cut,
            election,
            elections,
            requested,
            first: None,
            last: None,
            led: None,
            over: false,
        }
    }

    /// Sends a probe write to every node when the timer fires.
    pub(crate) fn on_message(
        &mut self,
        message: &Message,
        clients: &mut SimClients,
        world: &mut World,
        history: &mut History,
    ) {
        if self.over || message.get::<ProbesDue>().is_none() {
            return;
        }
        for node in 0..world.size() {
            let requested = clients.send_probe(node, world, history);
            self.requested.extend(requested.map(|id| (id, world.now())));
        }
        world.set_timer(self.election / PROBES_PER_ELECTION, ProbesDue);
    }

    /// Records a completed request, if it is a probe.
    pub(crate) fn on_completed(&mut self, now: Time, id: RequestId, op: &Op) {
        if let Some(requested) = self.requested.remove(&id).filter(|_| op.succeeded() && !self.over)
        {
            self.first.get_or_insert(now);
            self.last = self.last.max(Some(requested));
        }
    }

    /// Records a leader change.
    pub(crate) const fn on_leader(&mut self, now: Time) {
        self.led = Some(now);
    }

    /// Stops probing, and returns a violation if the cluster did not stabilize.
    pub(crate) fn end(&mut self, end: Time) -> Option<Violation> {
        self.over = true;
        self.check(end)
    }

    fn check(&self, end: Time) -> Option<Violation> {
        let limit = self.cut + self.election * self.elections;
        let found = |what: String| Some(Violation::new("settle", what));
        let within = format!("{} election timeouts of the last cut", self.elections);
        if self.first.is_none_or(|first| first > limit) {
            let when = self
                .percent()
                .map_or("never".into(), |it| format!("after {it}% of an election timeout"));
            return found(format!(
                "no write was acknowledged within {within} (first acknowledgement: {when})"
            ));
        }
        if let Some(led) = self.led.filter(|led| *led > limit) {
            let after = led.since(self.cut);
            return found(format!(
                "a new leader was elected {after:.1?} after the cut, but leadership had to be \
                 stable within {within}"
            ));
        }
        let late = end.since(self.last.unwrap_or_default()) > self.election * 2;
        late.then_some(()).and_then(|()| {
            found(format!(
                "the cluster recovered within {within}, but later stopped accepting writes"
            ))
        })
    }

    /// Returns the time until the first write was acknowledged, as a percentage of the election
    /// timeout.
    pub(crate) fn percent(&self) -> Option<u64> {
        let took = self.first?.since(self.cut).as_nanos() * 100;
        u64::try_from(took / self.election.as_nanos().max(1)).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Time {
        Time::ZERO + Duration::from_millis(ms)
    }

    fn settle(first: Option<u64>, last: u64, led: u64) -> Option<String> {
        let settle = StabilityCheck {
            cut: at(1_000),
            election: Duration::from_millis(100),
            elections: 4,
            requested: BTreeMap::new(),
            first: first.map(at),
            last: Some(at(last)),
            led: Some(at(led)),
            over: false,
        };
        settle.check(at(3_000)).map(|it| it.what)
    }

    #[test]
    fn bad_histories_are_flagged_and_a_good_one_is_not() {
        assert_eq!(settle(Some(1_400), 2_900, 1_300), None);
        let says =
            |found: Option<String>, what: &str| assert!(found.is_some_and(|it| it.contains(what)));
        says(settle(Some(1_401), 2_900, 1_300), "after 401%");
        says(settle(None, 2_900, 1_300), "never");
        says(settle(Some(1_400), 2_900, 1_401), "a new leader was elected");
        says(settle(Some(1_400), 2_700, 1_300), "stopped accepting writes");
    }
}
