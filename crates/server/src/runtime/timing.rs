//! Logs slow requests with where their time went.
//!
//! Requests share turns and syncs, so their phases are not timed one by one. The loop records how long it was busy and
//! when the disk was slow, and a request's phases are derived from that only if it was slow.

use base::Time;
use node::event::{Body, Request};
use std::collections::VecDeque;
use std::time::Duration;
use tracing::warn;

/// Disk operations that take this long are remembered, up to this many.
const DISK_OP_MIN: Duration = Duration::from_millis(5);
const DISK_OPS_KEPT: usize = 256;

/// A write waits for the disk operation that is under way, and then for its own.
const DISK_OPS_AWAITED: usize = 2;

/// What the event loop has spent its time on.
#[derive(Debug, Default)]
pub(crate) struct LoopTimes {
    /// A request that takes longer is logged; zero logs none.
    slow_request: Duration,
    /// When the present turn began, and when the lane finished its work in the last one.
    turn_began: Time,
    turn_ended: Time,
    /// The time of all finished turns.
    busy: Duration,
    disk_op_began: Option<Time>,
    slow_disk_ops: VecDeque<(Time, Time)>,
}

/// When a read or a write began.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestTimes {
    pub(super) is_write: bool,
    bytes: usize,
    queued: Time,
    taken: Time,
    busy_before: Duration,
}

/// Where the time of a request went.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Phases {
    /// Until the event loop took it.
    queue: Duration,
    /// This node's log.
    disk: Duration,
    /// The loop was busy, with this request or others.
    apply: Duration,
    /// The rest: other nodes, their links and disks, or an election.
    quorum: Duration,
}

impl LoopTimes {
    pub(crate) fn new(slow_request: Duration) -> Self {
        Self { slow_request, ..Self::default() }
    }

    pub(super) const fn begin_turn(&mut self, now: Time) {
        self.turn_began = now;
    }

    /// Returns how long the turn has taken.
    pub(super) fn end_turn(&mut self, now: Time) -> Duration {
        self.turn_ended = now;
        self.busy += now.since(self.turn_began);
        now.since(self.turn_began)
    }

    pub(super) const fn begin_disk_op(&mut self) {
        self.disk_op_began = Some(self.turn_ended);
    }

    pub(super) fn end_disk_op(&mut self) {
        if let Some(began) =
            self.disk_op_began.take().filter(|it| self.turn_began.since(*it) >= DISK_OP_MIN)
        {
            if self.slow_disk_ops.len() == DISK_OPS_KEPT {
                self.slow_disk_ops.pop_front();
            }
            self.slow_disk_ops.push_back((began, self.turn_began));
        }
    }

    /// `None` for requests that wait by design, such as membership changes.
    pub(super) fn begin_request(
        &self,
        request: &Request,
        bytes: usize,
        queued: Time,
    ) -> Option<RequestTimes> {
        let is_write = matches!(request.body, Body::Write(_));
        let times = RequestTimes {
            is_write,
            bytes,
            queued,
            taken: self.turn_began,
            busy_before: self.busy,
        };
        (is_write || matches!(request.body, Body::Read(_))).then_some(times)
    }

    /// Logs a request that has ended in this turn, if it was slow.
    pub(super) fn end_request(&self, request: &RequestTimes, outcome: &'static str) {
        let now = self.turn_began.max(self.turn_ended);
        let took = now.since(request.queued);
        if took <= self.slow_request || self.slow_request.is_zero() {
            return;
        }
        let Phases { queue, disk, apply, quorum } = self.phases(request, now);
        let [took_ms, queue_ms, disk_ms, quorum_ms, apply_ms] =
            [took, queue, disk, quorum, apply].map(|it| it.as_millis() as u64);
        let (kind, bytes) = (if request.is_write { "write" } else { "read" }, request.bytes);
        warn!(
            kind,
            bytes, outcome, took_ms, queue_ms, disk_ms, quorum_ms, apply_ms, "a request was slow"
        );
    }

    fn phases(&self, request: &RequestTimes, now: Time) -> Phases {
        let inside = now.since(request.taken);
        let apply = self.busy.saturating_sub(request.busy_before).min(inside);
        let ops =
            self.slow_disk_ops.iter().copied().chain(self.disk_op_began.map(|began| (began, now)));
        let mut waits: Vec<_> =
            ops.map(|(began, ended)| ended.since(began.max(request.taken))).collect();
        waits.sort_unstable();
        let awaited = if request.is_write { DISK_OPS_AWAITED } else { 0 };
        let disk = waits.iter().rev().take(awaited).sum::<Duration>().min(inside - apply);
        Phases {
            queue: request.taken.since(request.queued),
            disk,
            apply,
            quorum: inside - apply - disk,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A write that is queued at 0 and taken at 10. Its log write ends at `synced`, and its last turn runs from 500 to 520.
    fn phases(synced: u64) -> [u128; 4] {
        let at = |ms| Time::ZERO + Duration::from_millis(ms);
        let mut times = LoopTimes::default();
        let request = RequestTimes {
            is_write: true,
            bytes: 0,
            queued: at(0),
            taken: at(10),
            busy_before: Duration::ZERO,
        };
        times.begin_turn(at(10));
        times.end_turn(at(11));
        times.begin_disk_op();
        times.begin_turn(at(synced));
        times.end_disk_op();
        times.end_turn(at(synced));
        times.begin_turn(at(500));
        times.end_turn(at(520));
        let Phases { queue, disk, quorum, apply } = times.phases(&request, at(520));
        [queue, disk, quorum, apply].map(|it| it.as_millis())
    }

    #[test]
    fn a_slow_disk_is_told_from_a_slow_quorum() {
        assert_eq!(phases(499), [10, 488, 1, 21]);
        assert_eq!(phases(12), [10, 0, 489, 21]);
    }
}
