//! Checks that no request was rejected without a valid reason.

use crate::record::Violation;
use crate::record::history::{Op, Operation, Outcome};
use etcd::{Command, Put};
use model::{BadRequest, Unavailable};
use node::event::RequestError;

/// The size at or above which a value may be rejected as too large.
const LARGE_BYTES: usize = 100_000;

/// Checks the rejected requests. `short` is true if the run had a small quota or a full disk.
#[must_use]
pub fn check(ops: &[Op], short: bool) -> Vec<Violation> {
    let unjustified = |op: &&Op| match op.outcome {
        Outcome::Failed(RequestError::Unavailable(Unavailable::NoSpace)) => {
            !short || !matches!(op.what, Operation::Write(..))
        }
        Outcome::Failed(RequestError::Bad(BadRequest::TooLarge)) => !large(&op.what),
        Outcome::Failed(RequestError::Bad(BadRequest::NoSuchKeyspace)) => true,
        _ => false,
    };
    let what = |op: &Op| {
        Violation::new("rejections", format!("a request was rejected for no valid reason: {op}"))
    };
    ops.iter().filter(unjustified).map(what).collect()
}

fn large(what: &Operation) -> bool {
    let Operation::Write(command, _) = what else { return false };
    let put = |put: &Put| put.value.as_ref().is_some_and(|value| value.len() >= LARGE_BYTES);
    match command {
        Command::Put(it) => put(it),
        Command::Txn(_) => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{put, unknown};
    use super::*;

    fn good(why: RequestError, short: bool) -> bool {
        let mut op = unknown(Operation::Write(put("a"), None), 1);
        op.outcome = Outcome::Failed(why);
        check(&[op], short).is_empty()
    }

    #[test]
    fn unjustified_rejection_is_detected() {
        assert!(
            good(RequestError::Unavailable(Unavailable::NoLeader), false)
                && good(RequestError::Unavailable(Unavailable::TooManyRequests), false)
        );
        assert!(good(RequestError::Unavailable(Unavailable::NoSpace), true));
        assert!(!good(RequestError::Unavailable(Unavailable::NoSpace), false), "no disk was full");
        assert!(!good(RequestError::Bad(BadRequest::TooLarge), true), "the value is small");
        assert!(!good(RequestError::Bad(BadRequest::NoSuchKeyspace), true), "the keyspace exists");
    }
}
