//! Checks linearizability of leases and alarms, which have no revision. Each lease or alarm is
//! modelled as a boolean register. The check uses only the client history, not the log.

use super::register::{RegisterCall, RegisterOp, first_non_linearizable};
use crate::record::Violation;
use crate::record::describe;
use crate::record::history::etcd_result;
use crate::record::history::{Op, Operation, Timestamp};
use core::fmt;
use etcd::{Alarm, Command, KvError, OpResult};
use node::event::{Response, ServiceResponse};
use std::collections::BTreeMap;

/// A lease or an alarm.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Subject {
    Lease(i64),
    Alarm(Alarm),
}

/// Checks the responses about each lease and each alarm.
#[must_use]
pub fn check(ops: &[Op]) -> Vec<Violation> {
    let mut subjects: BTreeMap<Subject, Vec<RegisterCall>> = BTreeMap::new();
    let retried = retried(ops);
    for (place, op) in ops.iter().enumerate() {
        let first = retried.get(&place);
        for (subject, act) in acts(op) {
            let end = op.responded().map(|(at, _)| at);
            let call = RegisterCall { place, act, begin: op.invoke, end };
            let call = first.map_or(Some(call), |begin| once(call, *begin));
            subjects.entry(subject).or_default().extend(call);
        }
    }
    lists(ops, &mut subjects);
    let wrong = |(subject, calls): (&Subject, &Vec<RegisterCall>)| {
        // Without any request, a lease can expire and an alarm can be raised.
        let call = first_non_linearizable(calls, matches!(subject, Subject::Alarm(_)))?;
        let what = format!(
            "the responses about {subject} are not linearizable; no order explains: {}",
            describe::optional(ops.get(call.place))
        );
        Some(Violation::new("unversioned", what))
    };
    subjects.iter().filter_map(wrong).collect()
}

/// Returns the history indexes of retried idempotent writes, each with the start time of its first
/// attempt.
fn retried(ops: &[Op]) -> BTreeMap<usize, Timestamp> {
    let mut places: BTreeMap<(u64, u64), Vec<(usize, Timestamp)>> = BTreeMap::new();
    for (place, op) in ops.iter().enumerate() {
        if let Operation::Write(_, Some(number)) = &op.what {
            places.entry(*number).or_default().push((place, op.invoke));
        }
    }
    let twice = places.into_values().filter(|places| places.len() > 1);
    let begun = |places: Vec<(usize, Timestamp)>| {
        let first = places.iter().map(|(_, at)| *at).min().unwrap_or_default();
        places.into_iter().map(move |(place, _)| (place, first))
    };
    twice.flat_map(begun).collect()
}

/// Relaxes a retried call. Without the log, all that is known is that it took effect some time
/// after its first attempt started.
fn once(call: RegisterCall, begin: Timestamp) -> Option<RegisterCall> {
    let act = match call.act {
        RegisterOp::Toggle { from } => RegisterOp::MaybeWrite { to: !from },
        RegisterOp::MaybeWrite { to } => RegisterOp::MaybeWrite { to },
        RegisterOp::Read(_) => return None,
    };
    Some(RegisterCall { act, begin, end: None, ..call })
}

/// Translates a request into register operations on individual leases and alarms.
fn acts(op: &Op) -> Vec<(Subject, RegisterOp)> {
    let response = op.responded().map(|(_, response)| response);
    match (&op.what, response) {
        (Operation::Write(command, _), response) => write(command, response),
        (Operation::Lease(request), Some(etcd_result!(Ok(OpResult::Lease { status, .. })))) => {
            vec![(Subject::Lease(request.id), RegisterOp::Read(status.ttl_s > 0))]
        }
        _ => Vec::new(),
    }
}

fn write(command: &Command, response: Option<&Response>) -> Vec<(Subject, RegisterOp)> {
    let result = match response {
        Some(Response::Service(ServiceResponse::Etcd(reply))) => Some(&reply.result),
        _ => None,
    };
    let act = match (command, result) {
        (Command::LeaseGrant(_), Some(Ok(OpResult::LeaseGrant { id, .. }))) => {
            Some((Subject::Lease(*id), RegisterOp::Toggle { from: false }))
        }
        (Command::LeaseGrant(it), Some(Err(KvError::LeaseExists))) if it.id != 0 => {
            Some((Subject::Lease(it.id), RegisterOp::Read(true)))
        }
        (Command::LeaseGrant(it), None) if it.id != 0 => {
            Some((Subject::Lease(it.id), RegisterOp::MaybeWrite { to: true }))
        }
        (Command::LeaseRevoke { id }, Some(Ok(_))) => {
            Some((Subject::Lease(*id), RegisterOp::Toggle { from: true }))
        }
        (Command::LeaseRevoke { id }, Some(Err(KvError::LeaseNotFound))) => {
            Some((Subject::Lease(*id), RegisterOp::Read(false)))
        }
        (Command::Put(put), Some(result)) => put.lease.filter(|id| *id != 0).and_then(|id| {
            let seen = match result {
                Ok(_) => Some(true),
                Err(KvError::LeaseNotFound) => Some(false),
                Err(_) => None,
            };
            seen.map(|seen| (Subject::Lease(id), RegisterOp::Read(seen)))
        }),
        (Command::Alarm(it), Some(Ok(OpResult::Alarm(done)))) if !it.raise => {
            let act = if done.is_empty() {
                RegisterOp::Read(false)
            } else {
                RegisterOp::Toggle { from: true }
            };
            Some((Subject::Alarm(it.alarm), act))
        }
        (Command::Alarm(it), None) if !it.raise => {
            Some((Subject::Alarm(it.alarm), RegisterOp::MaybeWrite { to: false }))
        }
        _ => None,
    };
    act.into_iter().collect()
}

/// Treats each list response as a read of every known lease or alarm.
fn lists(ops: &[Op], subjects: &mut BTreeMap<Subject, Vec<RegisterCall>>) {
    for (place, op) in ops.iter().enumerate() {
        let Some((end, response)) = op.responded() else { continue };
        let shown = |subject: &Subject| match (subject, response) {
            (Subject::Lease(id), etcd_result!(Ok(OpResult::Leases(ids)))) => Some(ids.contains(id)),
            (Subject::Alarm(alarm), etcd_result!(Ok(OpResult::Alarms(alarms)))) => {
                Some(alarms.contains(alarm))
            }
            _ => None,
        };
        for (subject, calls) in subjects.iter_mut() {
            if let Some(shown) = shown(subject) {
                let act = RegisterOp::Read(shown);
                calls.push(RegisterCall { place, act, begin: op.invoke, end: Some(end) });
            }
        }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lease(id) => write!(f, "lease {id:x}"),
            Self::Alarm(alarm) => write!(f, "the alarm of member {:x}", alarm.member),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::etcd::fixtures::{op, unknown};
    use crate::record::history::without_revision;
    use base::Revision;
    use etcd::{AlarmChange, AlarmKind, LeaseGrant, LeaseQuery, LeaseStatus};

    const ALARM: Alarm = Alarm { member: 1, kind: AlarmKind::NoSpace };

    fn wrote(command: Command, from: u64, to: u64, result: Result<OpResult, KvError>) -> Op {
        let response = Response::Service(ServiceResponse::Etcd(etcd::Response {
            revision: Revision(1),
            result,
        }));
        op(Operation::Write(command, None), from, to, response)
    }

    fn grant(id: i64) -> Command {
        Command::LeaseGrant(LeaseGrant { id, ttl_s: 1 })
    }

    fn granted(from: u64, to: u64) -> Op {
        wrote(grant(0), from, to, Ok(OpResult::LeaseGrant { id: 7, ttl_s: 1 }))
    }

    fn renewed(ttl_s: u64, from: u64, to: u64) -> Op {
        let status = LeaseStatus { ttl_s, remaining_ms: ttl_s * 1_000 };
        op(
            Operation::Lease(LeaseQuery { id: 7, renew: true }),
            from,
            to,
            without_revision(OpResult::Lease { status, keys: vec![] }),
        )
    }

    fn listed(ids: Vec<i64>, from: u64, to: u64) -> Op {
        op(Operation::Leases, from, to, without_revision(OpResult::Leases(ids)))
    }

    fn good(ops: &[Op]) -> bool {
        check(ops).is_empty()
    }

    #[test]
    fn renewal_of_a_lease_observed_as_expired_is_detected() {
        assert!(good(&[granted(1, 2), renewed(1, 3, 4), listed(vec![], 5, 6), renewed(0, 7, 8)]));
        assert!(!good(&[granted(1, 2), listed(vec![], 5, 6), renewed(1, 7, 8)]));
        assert!(!good(&[granted(1, 2), renewed(0, 3, 4), listed(vec![7], 5, 6)]));
        assert!(!good(&[renewed(1, 1, 2), granted(3, 4)]), "renewed before it was granted");
        let lost = unknown(Operation::Write(grant(7), None), 3);
        assert!(good(&[granted(1, 2), listed(vec![], 5, 6), lost, renewed(1, 7, 8)]));
    }

    #[test]
    fn double_revocation_of_a_lease_is_detected() {
        let revoke =
            |from, to| wrote(Command::LeaseRevoke { id: 7 }, from, to, Ok(OpResult::LeaseRevoke));
        assert!(good(&[granted(1, 2), revoke(3, 4)]));
        assert!(!good(&[granted(1, 2), revoke(3, 4), revoke(5, 6)]));
    }

    #[test]
    fn alarm_must_stay_active_until_it_is_deactivated() {
        let off = AlarmChange { alarm: ALARM, raise: false };
        let off = wrote(Command::Alarm(off), 3, 4, Ok(OpResult::Alarm(vec![ALARM])));
        let has_alarm = |alarms, from, to| {
            op(Operation::Alarms, from, to, without_revision(OpResult::Alarms(alarms)))
        };
        assert!(good(&[off.clone(), has_alarm(vec![ALARM], 1, 2), has_alarm(vec![], 5, 6)]));
        let later = has_alarm(vec![], 7, 8);
        assert!(!good(&[off.clone(), has_alarm(vec![ALARM], 5, 6), later.clone()]));
        assert!(good(&[off, has_alarm(vec![ALARM], 1, 2), later]));
    }
}
