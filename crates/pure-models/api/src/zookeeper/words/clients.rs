//! Tracks frame counts and latency for each connection.

use crate::zookeeper::wire::opcode;
use alloc::collections::VecDeque;
use base::Time;
use core::net::SocketAddr;
use core::time::Duration;
use zookeeper::{Outcome, Response};

/// Frame counts and request latency statistics. Pings are excluded from the latency.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Traffic {
    pub(super) received: u64,
    pub(super) sent: u64,
    responses: u64,
    latency_sum: Duration,
    latency_min: Option<Duration>,
    latency_max: Duration,
}

/// The information that `cons` shows for a connection.
#[derive(Clone, Copy, Debug)]
pub struct ClientReport {
    pub(super) from: SocketAddr,
    /// The time at which the connection was opened, in milliseconds since the Unix epoch.
    pub(super) opened_ms: u64,
    /// The session ID and its timeout in milliseconds.
    pub(super) session: Option<(i64, u64)>,
    pub(super) outstanding: usize,
    pub(super) traffic: Traffic,
    pub(super) last: Option<LastResponse>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct LastResponse {
    pub(super) operation: &'static str,
    pub(super) xid: i32,
    pub(super) zxid: u64,
    pub(super) at: Time,
    pub(super) latency: Duration,
}

/// The statistics of one connection.
#[derive(Debug)]
pub struct ClientStats {
    report: ClientReport,
    /// This connection's contribution to the node's totals, which is reset independently of the
    /// connection's own statistics.
    pub contribution: Traffic,
    /// The operation, xid and arrival time of each outstanding request. The driver limits their
    /// number.
    pending: VecDeque<(&'static str, i32, Time)>,
    is_new: bool,
}

impl Traffic {
    /// Adds the statistics in `other` to this one.
    pub fn add(&mut self, other: &Self) {
        self.received += other.received;
        self.sent += other.sent;
        self.responses += other.responses;
        self.latency_sum = self.latency_sum.saturating_add(other.latency_sum);
        self.latency_min = self.latency_min.into_iter().chain(other.latency_min).min();
        self.latency_max = self.latency_max.max(other.latency_max);
    }

    /// Returns the minimum, mean and maximum latency, or zeros if there have been no responses.
    pub(super) fn latencies(&self) -> [Duration; 3] {
        let mean = self.latency_sum.as_micros().checked_div(self.responses.into()).unwrap_or(0);
        [self.latency_min.unwrap_or_default(), Duration::from_micros(mean as u64), self.latency_max]
    }
}

impl ClientStats {
    /// Creates the statistics for a connection opened at the given Unix time in milliseconds.
    #[must_use]
    pub fn new(from: SocketAddr, opened_ms: u64) -> Self {
        let traffic = Traffic::default();
        let pending = VecDeque::new();
        let report =
            ClientReport { from, opened_ms, session: None, outstanding: 0, traffic, last: None };
        Self { report, contribution: traffic, pending, is_new: true }
    }

    /// Records a frame received from the client. `frame` excludes the length prefix.
    pub fn on_frame(&mut self, frame: &[u8], now: Time) {
        self.count(&Traffic { received: 1, ..Traffic::default() });
        let int_at = |at| frame.get(at..)?.first_chunk().copied().map(i32::from_be_bytes);
        if core::mem::take(&mut self.is_new) {
            self.pending.push_back(("SESS", 0, now));
        } else if let Some((xid, code)) = int_at(0).zip(int_at(4))
            && code != opcode::PING
        {
            self.pending.push_back((operation(code), xid, now));
        }
    }

    /// Records the response to the oldest outstanding request. Pass `None` if the request was
    /// rejected.
    pub fn on_response(&mut self, response: Option<&Response>, now: Time) {
        let Some((operation, xid, begun)) = self.pending.pop_front() else { return };
        let latency = now.since(begun);
        let reply = response.and_then(|it| it.replies.last());
        self.count(&Traffic {
            received: 0,
            sent: 1,
            responses: 1,
            latency_sum: latency,
            latency_min: Some(latency),
            latency_max: latency,
        });
        if let Some(&Outcome::Connected { id, timeout_ms }) =
            reply.and_then(|it| it.outcomes.first())
        {
            self.report.session = Some((id, timeout_ms));
        }
        let known = self.report.last.map_or(0, |it| it.zxid);
        let zxid = reply.map_or(known, |it| it.zxid.0);
        self.report.last = Some(LastResponse { operation, xid, zxid, at: now, latency });
    }

    /// Records an outgoing watch event or ping reply.
    pub fn on_other_frame(&mut self) {
        self.count(&Traffic { sent: 1, ..Traffic::default() });
    }

    /// Resets the statistics shown by `cons`.
    pub fn reset(&mut self) {
        self.report.traffic = Traffic::default();
        self.report.last = None;
    }

    /// Returns the number of outstanding requests.
    #[must_use]
    pub fn outstanding(&self) -> usize {
        self.pending.len()
    }

    /// Returns the information shown by `cons`.
    #[must_use]
    pub fn report(&self) -> ClientReport {
        ClientReport { outstanding: self.outstanding(), ..self.report }
    }

    fn count(&mut self, traffic: &Traffic) {
        self.report.traffic.add(traffic);
        self.contribution.add(traffic);
    }
}

/// Returns the name that `cons` uses for an operation.
const fn operation(code: i32) -> &'static str {
    match code {
        opcode::CREATE | opcode::CREATE2 | opcode::CREATE_CONTAINER | opcode::CREATE_TTL => "CREA",
        opcode::DELETE => "DELE",
        opcode::EXISTS => "EXIS",
        opcode::GET_DATA => "GETD",
        opcode::SET_DATA => "SETD",
        opcode::GET_ACL => "GETA",
        opcode::SET_ACL => "SETA",
        opcode::GET_CHILDREN | opcode::GET_CHILDREN2 => "GETC",
        opcode::SYNC => "SYNC",
        opcode::MULTI => "MULT",
        opcode::MULTI_READ => "MLTR",
        opcode::SET_WATCHES | opcode::SET_WATCHES2 => "SETW",
        opcode::CLOSE_SESSION => "CLOS",
        _ => "NA",
    }
}
