//! Logs slow requests with a breakdown of where their time was spent.
//!
//! Requests share turns and syncs, so their phases are not timed individually. Instead, the event
//! loop records how long it was busy and when the disk was slow. A request's phases are derived
//! from these records, and only if the request was slow.

use base::{KeyspaceId, Time};
use bytes::Bytes;
use metadata::users::Need;
use model::contract::{Command, Operation};
use node::event::{Body, Caller, Request, StateQuery};
use std::collections::VecDeque;
use std::net::IpAddr;
use std::time::Duration;
use tracing::warn;

/// Disk operations that take at least this long are recorded, up to `DISK_OPS_KEPT` of them.
const DISK_OP_MIN: Duration = Duration::from_millis(5);
const DISK_OPS_KEPT: usize = 256;

/// A write waits for two disk operations: the one in progress, and then its own.
const DISK_OPS_AWAITED: usize = 2;

/// The number of key bytes that are logged. A prefix is enough to identify the application.
const KEY_BYTES_LOGGED: usize = 64;

/// Records how the event loop has spent its time.
#[derive(Debug, Default)]
pub(crate) struct LoopTimes {
    /// Requests that take longer than this are logged. Zero disables logging.
    slow_request: Duration,
    /// The start of the current turn. `turn_ended` is when the lane finished its work in the last
    /// turn.
    turn_began: Time,
    turn_ended: Time,
    /// The total duration of all finished turns.
    busy: Duration,
    disk_op_began: Option<Time>,
    slow_disk_ops: VecDeque<(Time, Time)>,
}

/// The description and start times of a read or write.
#[derive(Clone, Debug, Default)]
pub(crate) struct RequestTimes {
    pub(super) is_write: bool,
    kind: &'static str,
    keyspace: KeyspaceId,
    /// The request's first key, padded with zeros. It is split into two arrays so that it can
    /// derive `Default`.
    key: [[u8; KEY_BYTES_LOGGED / 2]; 2],
    user: Bytes,
    from: Option<IpAddr>,
    bytes: usize,
    queued: Time,
    taken: Time,
    busy_before: Duration,
}

/// The breakdown of a request's latency.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Phases {
    /// Time spent in the queue before the event loop took the request.
    queue: Duration,
    /// Time spent waiting for the local log.
    disk: Duration,
    /// Time during which the event loop was busy, with this request or others.
    apply: Duration,
    /// The remaining time, spent waiting for other nodes, their networks and disks, or an election.
    quorum: Duration,
}

impl LoopTimes {
    pub(crate) fn new(slow_request: Duration) -> Self {
        Self { slow_request, ..Self::default() }
    }

    pub(super) const fn begin_turn(&mut self, now: Time) {
        self.turn_began = now;
    }

    /// Ends the current turn and returns its duration.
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

    /// Starts timing a request. Returns `None` for requests that are expected to wait, such as
    /// membership changes.
    pub(super) fn begin_request(
        &self,
        request: &Request,
        bytes: usize,
        queued: Time,
    ) -> Option<RequestTimes> {
        let mut key = [[0; KEY_BYTES_LOGGED / 2]; 2];
        let mut is_first = true;
        let mut note_key = |need: Need<'_>| {
            if let Need::Keys(keys, _) = need
                && std::mem::take(&mut is_first)
            {
                let start = keys.start();
                key.as_flattened_mut().iter_mut().zip(start).for_each(|(to, byte)| *to = *byte);
            }
        };
        let kind = match &request.body {
            Body::Write(command) => {
                command.each_need(&mut note_key);
                command.name()
            }
            Body::Read(query) => {
                if let StateQuery::Service(query) = query {
                    query.each_need(&mut note_key);
                }
                "read"
            }
            _ => return None,
        };
        let user = if let Caller::User { name, .. } = &request.caller {
            name.clone()
        } else {
            Bytes::new()
        };
        Some(RequestTimes {
            is_write: matches!(request.body, Body::Write(_)),
            kind,
            keyspace: request.keyspace,
            key,
            user,
            from: request.from,
            bytes,
            queued,
            taken: self.turn_began,
            busy_before: self.busy,
        })
    }

    /// Logs a request that finished in this turn, if it was slow.
    pub(super) fn end_request(&self, request: &RequestTimes, outcome: &'static str) {
        let now = self.turn_began.max(self.turn_ended);
        let took = now.since(request.queued);
        if took <= self.slow_request || self.slow_request.is_zero() {
            return;
        }
        let Phases { queue, disk, apply, quorum } = self.phases(request, now);
        let [took_ms, queue_ms, disk_ms, quorum_ms, apply_ms] =
            [took, queue, disk, quorum, apply].map(|it| it.as_millis() as u64);
        let RequestTimes { kind, keyspace, key, user, from, bytes, .. } = request;
        let key =
            key.as_flattened().split(|byte| *byte == 0).next().unwrap_or_default().escape_ascii();
        warn!(
            kind, %keyspace, %key, user = %user.escape_ascii(), from = from.map(tracing::field::display),
            bytes, outcome, took_ms, queue_ms, disk_ms, quorum_ms, apply_ms, "slow request"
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

    /// Returns the phases of a write that is queued at 0 ms and taken at 10 ms. Its log write ends
    /// at `synced`, and its last turn runs from 500 to 520 ms.
    fn phases(synced: u64) -> [u128; 4] {
        let at = |ms| Time::ZERO + Duration::from_millis(ms);
        let mut times = LoopTimes::default();
        let request = RequestTimes {
            is_write: true,
            queued: at(0),
            taken: at(10),
            ..RequestTimes::default()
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
    fn write_phases_distinguish_a_slow_disk_from_a_slow_quorum() {
        assert_eq!(phases(499), [10, 488, 1, 21]);
        assert_eq!(phases(12), [10, 0, 489, 21]);
    }
}
