//! Checks that a cluster stabilizes after the last cut of a scenario, while the cut persists.
//!
//! The check is for partial partitions. A write sent after the last cut must be acknowledged within the given number
//! of election timeouts. After that the leader must not change, and writes must still succeed at the end.

use crate::record::Violation;
use crate::record::history::{History, Op};
use crate::workload::etcd::clients::SimClients;
use crate::world::{Message, World};
use base::{RequestId, Time};
use core::time::Duration;
use std::collections::BTreeMap;

/// How often every node is asked, in an election timeout.
const PROBES_PER_ELECTION: u32 = 4;

/// The timer of the next probes.
struct ProbesDue;

/// Probes the cluster with writes and tracks leader changes.
#[derive(Debug)]
pub(crate) struct StabilityCheck {
    cut: Time,
    election: Duration,
    elections: u32,
    /// What was asked since the cut, and when.
    asked: BTreeMap<RequestId, Time>,
    /// When the first write was acknowledged that was asked for after the cut.
    first: Option<Time>,
    /// When the last acknowledged write was sent.
    last: Option<Time>,
    /// The time of the last leader change.
    led: Option<Time>,
    /// Probing has stopped, because more writes would keep the healed nodes from converging.
    over: bool,
}

impl StabilityCheck {
    /// Requires stability within so many election timeouts after `cut`.
    pub(crate) fn new(cut: Time, elections: u32, world: &mut World) -> Self {
        world.set_timer_at(cut, ProbesDue);
        let election = world.params.election;
        let asked = BTreeMap::new();
        Self { cut, election, elections, asked, first: None, last: None, led: None, over: false }
    }

    /// Every node is asked for a write.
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
            let asked = clients.send_probe(node, world, history);
            self.asked.extend(asked.map(|id| (id, world.now())));
        }
        world.set_timer(self.election / PROBES_PER_ELECTION, ProbesDue);
    }

    /// Records a completed request, if it is a probe.
    pub(crate) fn on_completed(&mut self, now: Time, id: RequestId, op: &Op) {
        if let Some(asked) = self.asked.remove(&id).filter(|_| op.succeeded() && !self.over) {
            self.first.get_or_insert(now);
            self.last = self.last.max(Some(asked));
        }
    }

    /// Records a leader change.
    pub(crate) const fn on_leader(&mut self, now: Time) {
        self.led = Some(now);
    }

    /// Stops probing and reports an unmet requirement.
    pub(crate) fn end(&mut self, end: Time) -> Option<Violation> {
        self.over = true;
        self.check(end)
    }

    fn check(&self, end: Time) -> Option<Violation> {
        let limit = self.cut + self.election * self.elections;
        let found = |what: String| Some(Violation::new("settle", what));
        let within = format!("{} election timeouts of the last cut", self.elections);
        if self.first.is_none_or(|first| first > limit) {
            let when =
                self.percent().map_or("never".into(), |it| format!("after {it} percent of one"));
            return found(format!("no write was acknowledged within {within}, {when}"));
        }
        if let Some(led) = self.led.filter(|led| *led > limit) {
            let after = led.since(self.cut);
            return found(format!(
                "a leader was elected {after:.1?} after the cut, not within {within}"
            ));
        }
        let late = end.since(self.last.unwrap_or_default()) > self.election * 2;
        late.then_some(()).and_then(|()| found(format!("{within}, but no longer writes")))
    }

    /// How long it took until a write was acknowledged, in hundredths of an election timeout.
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
            asked: BTreeMap::new(),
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
        says(settle(Some(1_401), 2_900, 1_300), "after 401 percent");
        says(settle(None, 2_900, 1_300), "never");
        says(settle(Some(1_400), 2_900, 1_401), "a leader was elected");
        says(settle(Some(1_400), 2_700, 1_300), "no longer writes");
    }
}
