//! Checks that leases expire neither too early nor too late.
//!
//! The TTL starts when the client sends the grant or its last acknowledged renewal. A leader with a
//! fast clock may expire the lease earlier in simulated time, but only in proportion to its clock
//! rate.

use super::replay::{AppliedCommand, Replay};
use crate::record::Violation;
use crate::record::describe;
use crate::record::history::etcd_result;
use crate::record::history::{Op, Operation, Timestamp};
use base::Time;
use core::fmt;
use core::time::Duration;
use etcd::{Command, OpResult};
use std::collections::{BTreeMap, BTreeSet};

/// The lifetime of a lease, from its grant to its end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct LeaseTerm {
    id: i64,
    ttl_s: u64,
    /// Whether the grant had a sequence number. A duplicate then returns the same lease and resets
    /// its TTL.
    numbered: bool,
    /// The time when the grant was requested.
    requested: Timestamp,
    granted: Timestamp,
    /// The time when the lease ended, and whether it expired rather than being revoked.
    end: Option<(Timestamp, bool)>,
}

/// Checks that no lease expired early. `fast` is the highest clock rate, in thousandths.
#[must_use]
pub fn check(ops: &[Op], replay: &Replay, fast: u64) -> Vec<Violation> {
    let renewed = renewals(ops);
    let terms = terms(ops, replay);
    let early = |term: &LeaseTerm| {
        let (end, _) = term.end.filter(|(_, expired)| *expired)?;
        // A response that arrives after the same ID was granted again may refer to the new lease.
        let anew = terms.iter().filter(|it| it.id == term.id && it.granted >= end);
        let anew = anew.map(|it| it.granted).min();
        let ours = |(requested, responded): &&(Timestamp, Timestamp)| {
            (term.granted..end).contains(requested) && anew.is_none_or(|anew| *responded < anew)
        };
        let renewals = renewed.get(&term.id).into_iter().flatten();
        let own = renewals.filter(ours).map(|(requested, _)| *requested);
        let last = own.max().unwrap_or(term.requested).max(term.requested);
        let promised = last.time + least(term.ttl_s, fast);
        let what = || format!("{term} expired at {}, but had to last until {promised}", end.time);
        (end.time < promised).then(|| Violation::new("lease", what()))
    };
    terms.iter().filter_map(early).collect()
}

/// Bounds on how late an unrenewed lease may expire.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExpiryBounds {
    /// The time after which there were no faults, renewals or leader changes.
    pub quiet: Time,
    /// The arrival times of messages that were sent during the fault phase and delivered after it.
    /// A partition may delay the first attempt of a retried renewal, which then legitimately renews
    /// the lease again. The same applies to a retried idempotent grant, whose response reports a
    /// new lease.
    pub late_arrivals: Vec<Time>,
    /// The lowest clock rate, in thousandths of the rate of simulated time.
    pub slow: u64,
    /// How long a lease may outlive its TTL.
    pub slack: Duration,
    /// The allowed delay per leader change before `quiet`, if there were no other faults.
    pub failover: Option<Duration>,
}

/// The number of election timeouts by which a lease may outlive its TTL once the cluster is stable.
pub const LATE_ELECTIONS_MAX: u32 = 2;

/// Checks that no lease expired too late.
#[must_use]
pub fn late(ops: &[Op], replay: &Replay, late: &ExpiryBounds) -> Vec<Violation> {
    let renewed = renewals(ops);
    let wanted = wanted(ops);
    let too_long = |term: &LeaseTerm| {
        let (end, _) = term.end?;
        let renewals = renewed.get(&term.id).into_iter().flatten();
        let last = renewals
            .map(|(_, responded)| responded.time)
            .filter(|responded| *responded <= end.time)
            .max();
        let late_arrivals = late.late_arrivals.iter().copied();
        let again = term.numbered || wanted.contains(&term.id);
        let late_arrival = late_arrivals.filter(|at| *at <= end.time && again).max();
        let last = last.max(late_arrival).unwrap_or(term.granted.time);
        let last = last.max(term.granted.time).max(late.quiet);
        let until = last + least(term.ttl_s, late.slow) + late.slack;
        let what = || format!("{term} ended at {}, but had to expire by {until}", end.time);
        (end.time > until).then(|| Violation::new("lease", what()))
    };
    terms(ops, replay).iter().filter_map(too_long).collect()
}

/// Checks that leases expire despite leader changes. An unrenewed lease may be late by one TTL,
/// plus a sixteenth of the TTL, plus `cost` per leader.
#[must_use]
pub fn late_under_new_leaders(
    ops: &[Op],
    replay: &Replay,
    slow: u64,
    cost: Duration,
) -> Vec<Violation> {
    let requested = |term: &LeaseTerm| {
        let about = ops.iter().filter(|op| match &op.what {
            Operation::Lease(request) => request.renew && request.id == term.id,
            _ => false,
        });
        about.map(|op| op.complete.unwrap_or(op.invoke).time).max().unwrap_or_default()
    };
    let too_long = |term: &LeaseTerm| {
        let (end, _) = term.end.filter(|_| !term.numbered)?;
        let last = term.granted.time.max(requested(term));
        let since = replay.steps.iter().filter(|step| step.opens && step.at.time > last);
        let leaders = since.filter(|step| step.at < end).count();
        let ttl = least(term.ttl_s, slow);
        let until = last + ttl * 2 + ttl / 16 + cost * (u32::try_from(leaders).unwrap_or(0) + 1);
        let what = || format!("{term} ended at {}, but had to expire by {until}", end.time);
        (end.time > until).then(|| Violation::new("lease", what()))
    };
    terms(ops, replay).iter().filter_map(too_long).collect()
}

/// Checks that no lease remains at the end of the run, long after all renewals have stopped.
#[must_use]
pub fn all_removed(replay: &Replay) -> Option<Violation> {
    let left: Vec<i64> = replay.end().leases.keys().copied().collect();
    (!left.is_empty()).then(|| {
        Violation::new(
            "lease",
            format!("these leases never expired: {}", describe::lease_ids(&left)),
        )
    })
}

/// Converts a TTL measured by a clock of rate `fast` to simulated time.
#[must_use]
pub fn least(ttl_s: u64, fast: u64) -> Duration {
    Duration::from_nanos(ttl_s * 1_000_000_000_000 / fast)
}

/// Returns the start and completion times of the acknowledged renewals of each lease.
fn renewals(ops: &[Op]) -> BTreeMap<i64, Vec<(Timestamp, Timestamp)>> {
    let mut renewals: BTreeMap<i64, Vec<(Timestamp, Timestamp)>> = BTreeMap::new();
    for op in ops {
        if let (
            Operation::Lease(request),
            Some((responded, etcd_result!(Ok(OpResult::Lease { status, .. })))),
        ) = (&op.what, op.responded())
            && request.renew
            && status.ttl_s > 0
        {
            renewals.entry(request.id).or_default().push((op.invoke, responded));
        }
    }
    renewals
}

/// Returns the leases with at least one renewal attempt, regardless of its outcome.
fn wanted(ops: &[Op]) -> BTreeSet<i64> {
    let renews = |op: &Op| match &op.what {
        Operation::Lease(request) if request.renew => Some(request.id),
        _ => None,
    };
    ops.iter().filter_map(renews).collect()
}

fn terms(ops: &[Op], replay: &Replay) -> Vec<LeaseTerm> {
    let mut terms: Vec<LeaseTerm> = Vec::new();
    for (before, after) in replay.steps.iter().zip(replay.steps.iter().skip(1)) {
        let old = &before.unversioned.leases;
        let new = &after.unversioned.leases;
        let Some(AppliedCommand { requested, command, .. }) =
            after.done.as_ref().filter(|_| old != new)
        else {
            continue;
        };
        let expired = matches!(command, Command::LeaseExpire { .. });
        let over = |term: &&mut LeaseTerm| term.end.is_none() && !new.contains_key(&term.id);
        terms.iter_mut().filter(over).for_each(|term| term.end = Some((after.at, expired)));
        let op = requested.and_then(|place| ops.get(place));
        let numbered = op.is_some_and(|op| matches!(op.what, Operation::Write(_, Some(_))));
        let requested = op.map_or(after.at, |op| op.invoke);
        let begun = new.iter().filter(|(id, _)| !old.contains_key(id));
        terms.extend(begun.map(|(id, ttl_s)| LeaseTerm {
            id: *id,
            ttl_s: *ttl_s,
            numbered,
            requested,
            granted: after.at,
            end: None,
        }));
    }
    terms
}

impl fmt::Display for LeaseTerm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "lease {:x} (TTL {}s, granted at {})", self.id, self.ttl_s, self.granted.time)
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{line, op, replay, unknown};
    use super::*;
    use crate::record::applied_log::AppliedEntry;
    use crate::record::history::without_revision;
    use consensus::entry::EntryKind;
    use etcd::{LeaseGrant, LeaseQuery, LeaseStatus};

    const GRANT: Command = Command::LeaseGrant(LeaseGrant { id: 7, ttl_s: 1 });

    /// Builds a log in which a lease is granted at 20 ms and expires at `end`. The tests request it
    /// at 10 ms.
    fn lines(end: u64) -> Vec<AppliedEntry> {
        let expire = Command::LeaseExpire { ids: vec![7] };
        vec![line(Some(0), None, 20, &GRANT), line(None, None, end, &expire)]
    }

    fn opening(at: u64) -> AppliedEntry {
        let mut line = line(None, None, at, &GRANT);
        line.entry.kind = EntryKind::Open;
        line
    }

    fn renewal(from: u64, ttl_s: u64) -> Op {
        let status = LeaseStatus { ttl_s, remaining_ms: ttl_s * 1_000 };
        let request = LeaseQuery { id: 7, renew: true };
        op(
            Operation::Lease(request),
            from,
            from + 5,
            without_revision(OpResult::Lease { status, keys: Vec::new() }),
        )
    }

    fn good(end: u64, renewals: &[Op], fast: u64) -> bool {
        let ops = [&[unknown(Operation::Write(GRANT, None), 10)], renewals].concat();
        check(&ops, &replay(&lines(end)), fast).is_empty()
    }

    #[test]
    fn lease_must_last_its_ttl_from_the_grant_request() {
        assert!(good(1_010, &[], 1_000));
        assert!(!good(1_009, &[], 1_000));
        assert!(good(920, &[], 1_100), "the leader's clock may be fast");
        assert!(!good(919, &[], 1_100), "no clock is that fast");
    }

    #[test]
    fn only_an_acknowledged_renewal_extends_the_required_lifetime() {
        assert!(good(1_500, &[renewal(500, 1)], 1_000));
        assert!(!good(1_499, &[renewal(500, 1)], 1_000));
        assert!(
            good(1_499, &[renewal(500, 0)], 1_000),
            "the renewal reported that the lease was gone"
        );
        let lost = unknown(Operation::Lease(LeaseQuery { id: 7, renew: true }), 500);
        assert!(good(1_499, &[lost], 1_000), "the renewal was not acknowledged");
    }

    #[test]
    fn renewals_of_a_regranted_lease_do_not_count_for_the_earlier_one() {
        let mut lines = lines(1_010);
        lines.push(line(Some(0), None, 1_012, &GRANT));
        let ops = [unknown(Operation::Write(GRANT, None), 10), renewal(1_009, 1)];
        assert_eq!(check(&ops, &replay(&lines), 1_000), []);
    }

    #[test]
    fn a_revocation_may_end_a_lease_early() {
        let revoke = Command::LeaseRevoke { id: 7 };
        let lines = [line(Some(0), None, 20, &GRANT), line(Some(1), None, 30, &revoke)];
        let ops = [
            unknown(Operation::Write(GRANT, None), 10),
            unknown(Operation::Write(revoke, None), 25),
        ];
        assert_eq!(check(&ops, &replay(&lines), 1_000), []);
        assert_eq!(all_removed(&replay(&lines)), None);
    }

    #[test]
    fn late_lease_expiry_is_detected() {
        let slack = Duration::from_millis(100);
        let granted = |number, end, quiet: u64, renewals: &[Op]| {
            let ops = [&[unknown(Operation::Write(GRANT, number), 10)], renewals].concat();
            let late_arrivals = vec![Time(800_000_000), Time(3_000_000_000)];
            let quiet = Time(quiet * 1_000_000);
            let it = ExpiryBounds { quiet, late_arrivals, slow: 1_000, slack, failover: None };
            late(&ops, &replay(&lines(end)), &it).len()
        };
        let late = |end, quiet, renewals: &[Op]| granted(None, end, quiet, renewals);
        assert_eq!(late(1_120, 0, &[]), 0, "granted at 20");
        assert_eq!(late(1_121, 0, &[]), 1);
        assert_eq!(late(1_600, 500, &[]), 0, "the TTL counts from the end of the faults");
        assert_eq!(late(1_601, 500, &[]), 1);
        // The renewal may have been sent twice, and a delayed message arrived at 800 ms.
        assert_eq!(late(1_900, 0, &[renewal(500, 1)]), 0);
        assert_eq!(late(1_901, 0, &[renewal(500, 1)]), 1);
        assert_eq!(late(1_905, 0, &[renewal(800, 1)]), 0);
        assert_eq!(late(1_906, 0, &[renewal(800, 1)]), 1);
        // The same applies to an idempotent grant, because the response to a duplicate reports a
        // new lease.
        assert_eq!(granted(Some((1, 1)), 1_900, 0, &[]), 0);
        assert_eq!(granted(Some((1, 1)), 1_901, 0, &[]), 1);
    }

    #[test]
    fn lease_prolonged_by_leader_changes_is_detected() {
        let cost = Duration::from_millis(100);
        let late = |end, leaders: &[u64], renewals: &[Op]| {
            let ops = [&[unknown(Operation::Write(GRANT, None), 10)], renewals].concat();
            let mut lines = lines(end);
            leaders.iter().for_each(|at| lines.insert(lines.len() - 1, opening(*at)));
            late_under_new_leaders(&ops, &replay(&lines), 1_000, cost).len()
        };
        // The deadline is the grant at 20 ms, plus twice the TTL, plus a sixteenth of it, plus the
        // cost of each leader.
        assert_eq!(late(2_182, &[], &[]), 0);
        assert_eq!(late(2_183, &[], &[]), 1);
        assert_eq!(late(2_382, &[500, 1_000], &[]), 0);
        assert_eq!(late(2_383, &[500, 1_000], &[]), 1);
        // The lease is renewed at 605 ms, before the second leader change.
        assert_eq!(late(2_867, &[500, 1_000], &[renewal(600, 1)]), 0);
        assert_eq!(late(2_868, &[500, 1_000], &[renewal(600, 1)]), 1);
    }

    #[test]
    fn lease_that_never_expires_is_detected() {
        assert!(all_removed(&replay(&lines(20)[..1])).unwrap().what.contains("never expired: 7"));
    }
}
