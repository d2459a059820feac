//! Checks that a retry with the same sequence number gets the original response, and that other
//! users never get that response.

use super::replay::{AppliedCommand, Replay};
use crate::record::Violation;
use crate::record::describe;
use crate::record::history::{Op, Operation};
use etcd::OpResult;
use node::event::{Response, ServiceResponse};
use std::collections::BTreeMap;

/// Checks that every attempt of an idempotent write gets the response of the attempt that took
/// effect.
#[must_use]
pub fn check(ops: &[Op], replay: &Replay) -> Vec<Violation> {
    let mut first: BTreeMap<(u64, u64), &Op> = BTreeMap::new();
    let mut found = Vec::new();
    let mut done: BTreeMap<(u64, u64), &AppliedCommand> = BTreeMap::new();
    let taken = replay.steps.iter().filter_map(|step| step.done.as_ref());
    for it in taken {
        it.number.into_iter().for_each(|number| {
            done.entry(number).or_insert(it);
        });
    }
    for op in ops {
        let Operation::Write(_, Some(number)) = &op.what else { continue };
        if op.responded().is_none() {
            continue;
        }
        let responded = op.responded().map(|(_, response)| response);
        if let Some(done) = done.get(number)
            && responded != Some(&Response::Service(ServiceResponse::Etcd(done.reply.clone())))
        {
            found.push(Violation::new(
                "retries",
                format!(
                    "a retry did not get the original response, which was {}: {op}",
                    describe::etcd_response(&done.reply)
                ),
            ));
        }
        let other = first.entry(*number).or_insert(op);
        if other.outcome != op.outcome {
            let what = format!(
                "two attempts of the same write got different responses:\n    {other}\n    {op}"
            );
            found.push(Violation::new("retries", what));
        }
    }
    found
}

/// Checks the response to a write when two users share a sequence number, one for a put and the
/// other for a transaction.
#[must_use]
pub fn check_own_reply(sent_put: bool, reply: &OpResult) -> Option<Violation> {
    let what = || {
        format!(
            "a client received the response to another user's write with the same sequence number: \
         {}",
            describe::op_result(reply)
        )
    };
    (sent_put != matches!(reply, OpResult::Put { .. })).then(|| Violation::new("retries", what()))
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{line, op, put, replay, unknown};
    use super::*;
    use base::Revision;
    use etcd::KvError;

    const ONE: (u64, u64) = (9, 1);

    fn responded(revision: u64, result: Result<OpResult, KvError>) -> Op {
        let reply = etcd::Response { revision: Revision(revision), result };
        op(
            Operation::Write(put("a"), Some(ONE)),
            1,
            9,
            Response::Service(ServiceResponse::Etcd(reply)),
        )
    }

    fn good(ops: &[Op]) -> bool {
        let lines =
            [(0, 2), (1, 3)].map(|(requested, at)| line(Some(requested), Some(ONE), at, &put("a")));
        check(ops, &replay(&lines)).is_empty()
    }

    #[test]
    fn a_retry_gets_the_first_response() {
        let first = responded(2, Ok(OpResult::Put { previous: None }));
        let lost = unknown(Operation::Write(put("a"), Some(ONE)), 1);
        assert!(good(&[lost, first.clone()]));
        assert!(good(&[first.clone(), first.clone()]));
        assert!(!good(&[first, responded(3, Ok(OpResult::Put { previous: None }))]));
    }

    #[test]
    fn cached_response_returned_to_another_user_is_detected() {
        let reply = OpResult::Put { previous: None };
        assert!(
            check_own_reply(true, &reply).is_none() && check_own_reply(false, &reply).is_some()
        );
    }

    #[test]
    fn an_executed_write_is_never_reported_as_failed() {
        assert!(!good(&[responded(2, Err(KvError::NoSpace))]));
    }
}
