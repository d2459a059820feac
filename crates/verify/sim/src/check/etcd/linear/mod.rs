//! Checks that the client history is linearizable.
//!
//! In general this requires a search over all possible orders, but here the log already orders the
//! writes. It is enough to check that every response matches the reference model at some log
//! position:
//!
//! - A write must match at the position of its own entry.
//! - A read may match at any position between the highest one that any client had observed when the
//!   read started, and the highest one that had been applied when it completed.
//!
//! These positions form a valid linearization (Herlihy and Wing, "Linearizability", 1990).
//!
//! Retries with the same sequence number count as one operation, which starts with the first
//! attempt. Any entry with that sequence number may supply the response.

pub mod order;
pub mod register;
pub mod unversioned;

use super::model::needs_space;
use super::replay::{AppliedCommand, Replay, ReplayStep};
use crate::record::Violation;
use crate::record::describe;
use crate::record::history::etcd_result;
use crate::record::history::{Op, Operation, Outcome};
use etcd::{Command, KvError, OpResult};
use node::event::{Consistency, Response, ServiceResponse};
use order::RealTimeBound;
use std::collections::BTreeMap;

/// The actions that nodes may take without a client request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Housekeeping {
    /// Whether there is a quota, in which case nodes may reject writes and raise alarms.
    pub quota: bool,
    /// Whether history retention is limited, in which case nodes may compact it.
    pub keeps: bool,
}

/// Checks the requests against the log.
#[must_use]
pub fn check(ops: &[Op], replay: &Replay, rules: Housekeeping) -> Vec<Violation> {
    let places = BTreeMap::new();
    let numbered = BTreeMap::new();
    let mut check_all = LinearChecker { ops, replay, rules, places, numbered, found: Vec::new() };
    check_all.log();
    check_all.responds();
    check_all.found
}

struct LinearChecker<'a> {
    ops: &'a [Op],
    replay: &'a Replay,
    rules: Housekeeping,
    /// The log position of each write.
    places: BTreeMap<usize, usize>,
    /// The highest position observed before the first attempt of each idempotent write.
    numbered: BTreeMap<(u64, u64), usize>,
    found: Vec<Violation>,
}

impl<'a> LinearChecker<'a> {
    fn wrong(&mut self, what: String) {
        self.found.push(Violation::new("linear", what));
    }

    /// Checks that each entry appears only once, and belongs to an earlier request that was not
    /// reported as failed.
    fn log(&mut self) {
        for (place, step) in self.replay.steps.iter().enumerate() {
            let Some(done) = &step.done else { continue };
            let Some(requested) = done.requested else {
                if !self.is_housekeeping(&done.command) {
                    self.wrong(format!("no client requested the command in entry {place}: {done}"));
                }
                continue;
            };
            if let Some(other) = self.places.insert(requested, place) {
                self.wrong(format!(
                    "a request is in the log twice, at entries {other} and {place}: {done}"
                ));
            }
            let op = self
                .ops
                .get(requested)
                .filter(|op| matches_request(op, done) && op.invoke < step.at);
            match op {
                None => {
                    self.wrong(format!("no client requested the command in entry {place}: {done}"))
                }
                Some(op) if matches!(op.outcome, Outcome::Failed(_)) => {
                    self.wrong(format!(
                        "entry {place} contains a write that was reported as failed: {op}"
                    ));
                }
                Some(_) => {}
            }
        }
    }

    const fn is_housekeeping(&self, command: &Command) -> bool {
        match command {
            Command::LeaseExpire { .. } | Command::LeaseRenew { .. } => true,
            Command::Compact(_) => self.rules.keeps,
            _ => false,
        }
    }

    /// Checks that every response matches the model at a position that real-time order allows.
    ///
    /// Serializable reads may be stale, but must be monotonic on each node, even across restarts.
    /// If a restarted node does not know yet what it served before, they only need to be monotonic
    /// within its current process.
    fn responds(&mut self) {
        let mut all = RealTimeBound::default();
        let mut members: BTreeMap<(usize, Option<u64>), RealTimeBound> = BTreeMap::new();
        let mut begun: Vec<(usize, &'a Op)> = self.ops.iter().enumerate().collect();
        begun.sort_by_key(|(_, op)| op.invoke);
        for (place, op) in begun {
            if let Operation::Write(_, Some(number)) = &op.what {
                self.numbered.entry(*number).or_insert(all.at(op.invoke));
            }
            let Some((complete, response)) = op.responded() else { continue };
            let member = members.entry((op.node, op.process)).or_default();
            let floor = if weak(op) { member.at(op.invoke) } else { all.at(op.invoke) };
            match self.place(place, op, response, floor) {
                Ok(Some(seen)) => {
                    all.add(complete, seen);
                    // Lease requests are served by the leader, so they say nothing about the node
                    // that received them.
                    if !matches!(op.what, Operation::Lease(_)) {
                        member.add(complete, seen);
                    }
                }
                Ok(None) => {}
                Err(what) => self.wrong(format!("{what}\n    request: {op}")),
            }
        }
    }

    /// Returns the first log position that matches the response, or `None` if the response does not
    /// need a log entry.
    fn place(
        &self,
        op: usize,
        requested: &Op,
        response: &Response,
        floor: usize,
    ) -> Result<Option<usize>, String> {
        if let Operation::Write(command, number) = &requested.what {
            // A sequence number is consumed by a log entry, even if the command is rejected.
            let off_log = number.is_none_or(|it| self.replay.rejected.contains(&it))
                && self.is_out_of_space(command, response);
            return self.write(op, requested, response, floor, off_log);
        }
        let permission = |place: &usize| self.responds_at(*place, requested, response);
        let range = self.range(response, requested.applied_then);
        let from = range.start.max(floor);
        match (from..range.end).find(permission) {
            Some(place) => Ok(Some(place)),
            None if range.clone().any(|place| permission(&place)) => Err(format!(
                "stale read: the response matches only states before entry {floor}, which \
                     had already been observed"
            )),
            None => Err("the response does not match any state of the keyspace".into()),
        }
    }

    /// Returns true if the receiving node may have rejected the command for lack of space.
    fn is_out_of_space(&self, command: &Command, response: &Response) -> bool {
        let rejected = matches!(response, etcd_result!(Err(KvError::NoSpace)));
        self.rules.quota && rejected && needs_space(command)
    }

    fn write(
        &self,
        op: usize,
        requested: &Op,
        response: &Response,
        floor: usize,
        off_log: bool,
    ) -> Result<Option<usize>, String> {
        let Some(place) = self.places.get(&op).copied() else {
            if let Some(place) = self.copy(requested, response) {
                return Ok(Some(place));
            }
            return if off_log {
                Ok(None)
            } else {
                Err("an acknowledged write is not in the log".into())
            };
        };
        let done = self.replay.steps.get(place).and_then(|step| step.done.as_ref());
        let wanted = done.map(|done| Response::Service(ServiceResponse::Etcd(done.reply.clone())));
        if wanted.as_ref() != Some(response) {
            return Err(format!(
                "wrong response to the write in entry {place}; expected {}",
                describe::optional(wanted.as_ref().map(describe::response))
            ));
        }
        if place > requested.applied_then {
            return Err(format!(
                "the write in entry {place} was acknowledged before any node had applied it"
            ));
        }
        if place <= floor {
            return Err(format!(
                "stale write: it is entry {place}, but entry {floor} had \
                 been observed before it was sent"
            ));
        }
        Ok(Some(place))
    }

    /// Returns the position of another attempt of an idempotent write that produces this response.
    fn copy(&self, requested: &Op, response: &Response) -> Option<usize> {
        let Operation::Write(_, Some(number)) = &requested.what else { return None };
        let from = self.numbered.get(number)? + 1;
        let permission = |place: &usize| {
            let done = self.replay.steps.get(*place).and_then(|step| step.done.as_ref());
            done.is_some_and(|it| {
                matches_request(requested, it)
                    && Response::Service(ServiceResponse::Etcd(it.reply.clone())) == *response
            })
        };
        (from..=requested.applied_then.min(self.replay.steps.len())).find(permission)
    }

    /// Returns the candidate positions for a read: those with the response's revision, up to
    /// `applied_then`.
    fn range(&self, response: &Response, applied_then: usize) -> core::ops::Range<usize> {
        let steps = self.replay.steps.get(..=applied_then).unwrap_or(&self.replay.steps);
        let Response::Service(ServiceResponse::Etcd(reply)) = response else {
            return 0..steps.len();
        };
        if reply.revision == base::Revision::ZERO {
            return 0..steps.len();
        }
        let start = steps.partition_point(|step| step.revision < reply.revision);
        start..steps.partition_point(|step| step.revision <= reply.revision)
    }

    fn responds_at(&self, place: usize, op: &Op, response: &Response) -> bool {
        let Some(step) = self.replay.steps.get(place) else { return false };
        match (&op.what, response) {
            (Operation::Read(query, _), Response::Service(ServiceResponse::Etcd(reply))) => {
                self.replay.model.read(step.revision, &step.unversioned, query) == *reply
            }
            (Operation::Lease(request), etcd_result!(Ok(OpResult::Lease { status, keys }))) => {
                let ttl = step.unversioned.leases.get(&request.id).copied().unwrap_or(0);
                let full = status.remaining_ms == ttl * 1_000;
                let time = if request.renew { full } else { status.remaining_ms <= ttl * 1_000 };
                // The attached keys are read after the leader has responded, possibly much later.
                let hung = |step: &ReplayStep| {
                    let hung = step.unversioned.leases.contains_key(&request.id);
                    let keys =
                        hung.then(|| self.replay.model.attached_keys(step.revision, request.id));
                    keys.unwrap_or_default()
                };
                let later = self.replay.steps.get(place..=op.applied_then).unwrap_or_default();
                let listed = request.renew || ttl == 0;
                status.ttl_s == ttl
                    && time
                    && if listed {
                        keys.is_empty()
                    } else {
                        later.iter().any(|it| hung(it) == *keys)
                    }
            }
            (Operation::Leases, etcd_result!(Ok(OpResult::Leases(ids)))) => {
                step.unversioned.leases.keys().eq(ids)
            }
            (Operation::Alarms, etcd_result!(Ok(OpResult::Alarms(alarms)))) => {
                step.unversioned.alarms.iter().eq(alarms)
            }
            _ => false,
        }
    }
}

/// Returns true if the logged command matches the request. The receiving node may assign a missing
/// lease ID and raise a TTL that is too short.
fn matches_request(op: &Op, done: &AppliedCommand) -> bool {
    let Operation::Write(command, number) = &op.what else { return false };
    if *number != done.number {
        return false;
    }
    match (command, &done.command) {
        (Command::LeaseGrant(requested), Command::LeaseGrant(done)) => {
            (requested.id == done.id || requested.id == 0) && requested.ttl_s <= done.ttl_s
        }
        (requested, done) => requested == done,
    }
}

const fn weak(op: &Op) -> bool {
    matches!(op.what, Operation::Read(_, Consistency::EVENTUAL))
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{line, op, put, replay, unknown};
    use super::*;
    use crate::record::applied_log::AppliedEntry;
    use crate::record::history::without_revision;
    use base::Revision;
    use etcd::{
        Compact, KeyRange, LeaseGrant, LeaseQuery, LeaseStatus, OpResult, Query, RangeQuery,
    };
    use model::Unavailable;
    use node::event::RequestError;

    fn wrote(value: &'static str, from: u64, to: u64, revision: u64) -> Op {
        let result = Ok(OpResult::Put { previous: None });
        let reply = etcd::Response { revision: Revision(revision), result };
        op(
            Operation::Write(put(value), None),
            from,
            to,
            Response::Service(ServiceResponse::Etcd(reply)),
        )
    }

    fn log(entries: &[(usize, u64, &'static str)]) -> Vec<AppliedEntry> {
        let line = |(requested, at, value): &(usize, u64, &'static str)| {
            line(Some(*requested), None, *at, &put(value))
        };
        entries.iter().map(line).collect()
    }

    fn query(revision: Option<u64>) -> Query {
        let range = KeyRange::One("k".into());
        let revision = revision.map(Revision);
        Query::Range(RangeQuery { revision, ..RangeQuery::of(range) })
    }

    /// Builds a read whose response is the model's state at `place`.
    fn read(lines: &[AppliedEntry], place: usize, from: u64, to: u64, old: Option<u64>) -> Op {
        let replay = replay(lines);
        let step = &replay.steps[place];
        let reply = replay.model.read(step.revision, &step.unversioned, &query(old));
        op(
            Operation::Read(query(old), Consistency::LINEARIZABLE),
            from,
            to,
            Response::Service(ServiceResponse::Etcd(reply)),
        )
    }

    fn says(ops: &[Op], lines: &[AppliedEntry]) -> String {
        let found = check(ops, &replay(lines), Housekeeping::default());
        found.iter().map(ToString::to_string).collect()
    }

    fn weak(mut op: Op) -> Op {
        if let Operation::Read(_, level) = &mut op.what {
            *level = Consistency::EVENTUAL;
        }
        op
    }

    #[test]
    fn a_good_history_passes() {
        let lines = log(&[(0, 2, "a"), (1, 4, "b"), (3, 7, "c")]);
        let mut failed = wrote("no", 6, 7, 9);
        failed.outcome = Outcome::Failed(RequestError::Unavailable(Unavailable::NoLeader));
        let ops = [
            wrote("a", 1, 3, 2),
            unknown(Operation::Write(put("b"), None), 3),
            read(&lines, 2, 5, 9, None),
            wrote("c", 6, 8, 4),
            unknown(Operation::Write(put("never"), None), 6),
            failed,
        ];
        assert_eq!(says(&ops, &lines), "");
    }

    #[test]
    fn lost_write_is_detected() {
        let ops = [wrote("a", 1, 2, 2), wrote("b", 3, 4, 3)];
        assert!(says(&ops, &log(&[(0, 1, "a")])).contains("not in the log"));
    }

    #[test]
    fn retried_write_may_match_any_attempt_with_its_sequence_number() {
        let numbered = |from, to, revision| {
            let wrote = wrote("a", from, to, revision);
            Op { what: Operation::Write(put("a"), Some((9, 1))), ..wrote }
        };
        let first = unknown(Operation::Write(put("a"), Some((9, 1))), 1);
        let lines = [line(Some(0), Some((9, 1)), 4, &put("a")), line(Some(2), None, 6, &put("b"))];
        let ops = [first.clone(), numbered(3, 5, 2), wrote("b", 5, 7, 3)];
        assert_eq!(says(&ops, &lines), "");
        let wrong = [first.clone(), numbered(3, 5, 3), wrote("b", 5, 7, 3)];
        assert!(says(&wrong, &lines).contains("not in the log"));
        let other = Op { what: Operation::Write(put("a"), Some((9, 2))), ..numbered(3, 5, 2) };
        assert!(says(&[first, other, wrote("b", 5, 7, 3)], &lines).contains("not in the log"));
        let stale = unknown(Operation::Write(put("a"), Some((9, 1))), 8);
        let lines = [line(Some(1), None, 2, &put("b")), line(Some(0), Some((9, 1)), 9, &put("a"))];
        assert!(says(&[stale, wrote("b", 1, 3, 2), numbered(8, 9, 2)], &lines).contains("not in"));
    }

    #[test]
    fn entry_that_no_client_requested_is_detected() {
        let ops = [wrote("a", 1, 3, 2)];
        assert!(says(&ops, &log(&[(0, 2, "b")])).contains("no client requested"));
        assert!(says(&ops, &[line(None, None, 2, &put("a"))]).contains("no client requested"));
        assert!(says(&ops, &log(&[(0, 2, "a"), (7, 3, "x")])).contains("no client requested"));
        let early = [unknown(Operation::Write(put("a"), None), 5)];
        assert!(says(&early, &log(&[(0, 2, "a")])).contains("no client requested"));
    }

    #[test]
    fn request_logged_twice_is_detected() {
        assert!(says(&[wrote("a", 1, 3, 2)], &log(&[(0, 2, "a"), (0, 2, "a")])).contains("twice"));
    }

    #[test]
    fn applied_write_that_was_reported_as_failed_is_detected() {
        let mut failed = wrote("a", 1, 3, 2);
        failed.outcome = Outcome::Failed(RequestError::Unavailable(Unavailable::NoLeader));
        assert!(says(&[failed], &log(&[(0, 2, "a")])).contains("reported as failed"));
    }

    #[test]
    fn wrong_response_is_detected() {
        let lines = log(&[(0, 2, "a")]);
        assert!(says(&[wrote("a", 1, 3, 3)], &lines).contains("wrong response"));
        let other = log(&[(0, 2, "x")]);
        let ops = [wrote("a", 1, 3, 2), read(&other, 1, 4, 5, None)];
        assert!(says(&ops, &lines).contains("does not match any state"));
    }

    #[test]
    fn stale_read_is_detected() {
        let lines = log(&[(0, 2, "a"), (1, 4, "b")]);
        let stale = read(&lines, 1, 6, 7, None);
        let mut ops = [wrote("a", 1, 3, 2), wrote("b", 3, 5, 3), stale];
        assert!(says(&ops, &lines).contains("stale"));
        ops[2] = read(&lines, 1, 4, 7, None);
        assert_eq!(says(&ops, &lines), "", "the read started before the write completed");
    }

    #[test]
    fn read_of_a_future_write_is_detected() {
        let lines = log(&[(0, 9, "a")]);
        let mut early = read(&lines, 1, 2, 3, None);
        early.applied_then = 0;
        assert!(says(&[wrote("a", 1, 10, 2), early], &lines).contains("does not match any state"));
    }

    #[test]
    fn writes_that_violate_real_time_order_are_detected() {
        let lines = log(&[(1, 4, "b"), (0, 5, "a")]);
        let ops = [wrote("a", 1, 2, 3), wrote("b", 3, 6, 2)];
        assert!(says(&ops, &lines).contains("stale"));
    }

    #[test]
    fn serializable_reads_at_one_process_must_be_monotonic() {
        let lines = log(&[(0, 2, "a")]);
        let mut ops = [wrote("a", 1, 3, 2), weak(read(&lines, 0, 4, 5, None))];
        assert!(says(&ops, &lines).contains("stale"));
        ops[1].node = 1;
        assert_eq!(says(&ops, &lines), "", "another member may be behind");
        ops[1].node = 0;
        ops[1].process = Some(1);
        assert_eq!(says(&ops, &lines), "", "a new process may be behind while it catches up");
        ops[0].process = Some(1);
        assert!(says(&ops, &lines).contains("stale"), "reads within one process must be monotonic");
        ops[1] = read(&lines, 0, 4, 5, None);
        assert!(says(&ops, &lines).contains("stale"), "a linearizable read must never be stale");
    }

    #[test]
    fn historical_read_must_match_its_revision_or_fail_as_compacted() {
        let mut lines = log(&[(0, 2, "a"), (1, 4, "b")]);
        let compact = Command::Compact(Compact { revision: Revision(3), physical: false });
        lines.push(line(Some(2), None, 6, &compact));
        let result = Ok(OpResult::Compact);
        let reply = etcd::Response { revision: Revision(3), result };
        let compacted = op(
            Operation::Write(compact, None),
            5,
            7,
            Response::Service(ServiceResponse::Etcd(reply)),
        );
        let writes = [wrote("a", 1, 3, 2), wrote("b", 3, 5, 3), compacted];
        let with = |read: Op| [&writes[..], &[read]].concat();
        assert_eq!(says(&with(read(&lines, 3, 8, 9, Some(2))), &lines), "");
        assert_eq!(says(&with(read(&lines, 2, 6, 9, Some(2))), &lines), "");
        assert!(says(&with(read(&lines, 2, 8, 9, Some(2))), &lines).contains("stale"));
        let other = log(&[(0, 2, "x"), (1, 4, "b")]);
        let wrong = read(&other, 2, 6, 9, Some(2));
        assert!(says(&with(wrong), &lines).contains("does not match any state"));
    }

    fn renewal(ttl_s: u64, from: u64, to: u64) -> Op {
        let status = LeaseStatus { ttl_s, remaining_ms: ttl_s * 1_000 };
        let request = LeaseQuery { id: 7, renew: true };
        op(
            Operation::Lease(request),
            from,
            to,
            without_revision(OpResult::Lease { status, keys: Vec::new() }),
        )
    }

    /// Builds a lease that is granted at 2 ms and expired by the leader at 6 ms.
    fn leased() -> (Op, Vec<AppliedEntry>) {
        let grant = Command::LeaseGrant(LeaseGrant { id: 7, ttl_s: 1 });
        let expire = Command::LeaseExpire { ids: vec![7] };
        let lines = vec![line(Some(0), None, 2, &grant), line(None, None, 6, &expire)];
        (unknown(Operation::Write(grant, None), 1), lines)
    }

    #[test]
    fn a_renewed_lease_must_exist() {
        let (grant, lines) = leased();
        let gone = op(Operation::Leases, 7, 8, without_revision(OpResult::Leases(Vec::new())));
        assert_eq!(says(&[grant.clone(), renewal(1, 3, 4), gone.clone()], &lines), "");
        assert!(
            says(&[grant.clone(), renewal(2, 3, 4)], &lines).contains("does not match any state")
        );
        let alive = op(Operation::Leases, 3, 4, without_revision(OpResult::Leases(vec![7])));
        let late = [grant.clone(), alive.clone(), gone, renewal(1, 9, 10)];
        assert!(says(&late, &lines).contains("stale"));
        let mut lost = renewal(0, 5, 5);
        lost.applied_then = 1;
        assert!(says(&[grant, alive, lost], &lines).contains("stale"));
    }

    #[test]
    fn housekeeping_is_allowed_only_if_configured() {
        let compact = Command::Compact(Compact { revision: Revision(1), physical: false });
        let lines = [line(None, None, 2, &compact)];
        assert!(says(&[], &lines).contains("no client requested"));
        let rules = Housekeeping { keeps: true, quota: false };
        assert_eq!(check(&[], &replay(&lines), rules), []);
    }
}
