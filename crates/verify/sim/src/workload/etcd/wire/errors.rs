//! Classifies errors as a client does. The etcd status code and message determine whether the
//! request may have taken effect.

use super::read::Read;
use crate::record::history::Outcome;
use api::etcd::error::{Code, Status};
use base::Revision;
use core::mem::discriminant;
use etcd::KvError;
use model::{BadRequest, RequestError, Unavailable, UnknownOutcome};
use node::event::{Response, ServiceResponse};

/// The meaning of an error message.
#[derive(Clone, Copy)]
enum ErrorClass {
    /// The state machine rejected the request without changing anything.
    Keyspace(KvError),
    /// The node failed to get a response from the state machine.
    Node(RequestError),
}

use ErrorClass::{Keyspace, Node};

/// The error messages that etcd clients recognize. They contain no numeric details.
const TEXTS: &[(&str, ErrorClass)] = &[
    ("key is not provided", Keyspace(KvError::EmptyKey)),
    ("key not found", Keyspace(KvError::KeyNotFound)),
    ("requested lease not found", Keyspace(KvError::LeaseNotFound)),
    ("lease already exists", Keyspace(KvError::LeaseExists)),
    ("too large lease TTL", Keyspace(KvError::LeaseTtlTooLarge)),
    ("mvcc: database space exceeded", Keyspace(KvError::NoSpace)),
    ("corrupt cluster", Keyspace(KvError::Corrupt)),
    ("too many operations in txn request", Keyspace(KvError::TooManyOps)),
    (
        "txn request reads too much data, split it into smaller ones",
        Keyspace(KvError::TxnTooExpensive),
    ),
    ("duplicate key given in txn request", Keyspace(KvError::DuplicateKey)),
    (
        "mvcc: required revision has been compacted",
        Keyspace(KvError::Compacted { oldest: Revision::ZERO }),
    ),
    ("mvcc: required revision is a future revision", Keyspace(KvError::FutureRevision)),
    ("sequence number is old", Node(RequestError::Bad(BadRequest::SequenceOld))),
    ("sequence number has a gap", Node(RequestError::Bad(BadRequest::SequenceGap))),
    ("revision of auth store is old", Node(RequestError::Unavailable(Unavailable::RightsChanged))),
    ("no leader", Node(RequestError::Unavailable(Unavailable::NoLeader))),
    (
        "member cannot confirm permissions",
        Node(RequestError::Unavailable(Unavailable::RightsUnconfirmed)),
    ),
    ("leader changed", Node(RequestError::Unknown(UnknownOutcome::LeaderChanged))),
    ("request timed out", Node(RequestError::Unknown(UnknownOutcome::TimedOut))),
    (
        "request timed out, possibly due to connection lost",
        Node(RequestError::Unknown(UnknownOutcome::OutcomeLost)),
    ),
    ("too many requests", Node(RequestError::Unavailable(Unavailable::TooManyRequests))),
    ("request is too large", Node(RequestError::Bad(BadRequest::TooLarge))),
    ("requested keyspace not found", Node(RequestError::Bad(BadRequest::NoSuchKeyspace))),
    ("server stopped", Node(RequestError::Unknown(UnknownOutcome::Stopped))),
];

/// The lane's original error, if any, and the keyspace's revision.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LaneError {
    keyspace: Option<(Revision, KvError)>,
    node: Option<RequestError>,
}

impl LaneError {
    pub(super) const fn of(response: &Response) -> Self {
        match response {
            Response::Error(why) => Self { keyspace: None, node: Some(*why) },
            Response::Service(ServiceResponse::Etcd(etcd::Response {
                revision,
                result: Err(why),
            })) => Self { keyspace: Some((*revision, *why)), node: None },
            _ => Self { keyspace: None, node: None },
        }
    }
}

/// Converts an error status into an outcome. The checkers also need the revision and the error's
/// numeric details. The message omits those, so they are taken from the lane's error.
pub(super) fn read(status: &Status, lane_error: LaneError) -> Read<Outcome> {
    if *status == Status::CONSISTENCY_NOT_MET {
        return Ok(Outcome::Failed(Unavailable::ConsistencyNotMet.into()));
    }
    if *status == Status::VALUE_UNREADABLE {
        return Ok(Outcome::Failed(Unavailable::ValueUnreadable.into()));
    }
    if *status == Status::MOVED {
        return Ok(Outcome::Failed(Unavailable::Moved.into()));
    }
    let text = status.text.strip_prefix("etcdserver: ");
    let known = TEXTS.iter().find(|(known, _)| text == Some(known));
    let Some((_, meaning)) = known else {
        return Err(format!(
            "the server returned an error that etcd clients do not recognize: {:?}",
            status.text
        ));
    };
    let certain = nothing_done(status.code);
    Ok(match *meaning {
        // A client cannot distinguish a full disk from an exceeded quota.
        Keyspace(KvError::NoSpace)
            if certain
                && lane_error.node == Some(RequestError::Unavailable(Unavailable::NoSpace)) =>
        {
            Outcome::Failed(RequestError::Unavailable(Unavailable::NoSpace))
        }
        Keyspace(why) if certain => {
            let (revision, lane_error) = lane_error.keyspace.unwrap_or((Revision::ZERO, why));
            let same = discriminant(&lane_error) == discriminant(&why);
            let result = Err(if same { lane_error } else { why });
            Outcome::Ok(Response::Service(ServiceResponse::Etcd(etcd::Response {
                revision,
                result,
            })))
        }
        Node(why) if certain || why == RequestError::Unavailable(Unavailable::NoLeader) => {
            Outcome::Failed(why)
        }
        _ => Outcome::Unknown,
    })
}

/// Returns true if the status code alone guarantees that the request had no effect.
const fn nothing_done(code: Code) -> bool {
    matches!(
        code,
        Code::InvalidArgument
            | Code::NotFound
            | Code::AlreadyExists
            | Code::PermissionDenied
            | Code::ResourceExhausted
            | Code::FailedPrecondition
            | Code::OutOfRange
            | Code::Unimplemented
            | Code::Unauthenticated
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn heard(status: &Status, response: &Response) -> Outcome {
        read(status, LaneError::of(response)).expect("clients recognize the message")
    }

    #[test]
    fn unknown_outcome_is_never_classified_as_failure() {
        for why in [
            Unavailable::NoLeader.into(),
            Unavailable::TooManyRequests.into(),
            BadRequest::TooLarge.into(),
            Unavailable::NoSpace.into(),
            BadRequest::NoSuchKeyspace.into(),
            RequestError::from(BadRequest::SequenceGap),
        ] {
            assert_eq!(heard(&why.into(), &Response::Error(why)), Outcome::Failed(why));
        }
        for why in RequestError::all().filter(|why| matches!(why, RequestError::Unknown(_))) {
            assert_eq!(heard(&why.into(), &Response::Error(why)), Outcome::Unknown);
            let code = Code::FailedPrecondition;
            let certain = Status { code, ..why.into() };
            assert_eq!(heard(&certain, &Response::Error(why)), Outcome::Failed(why));
        }
    }

    #[test]
    fn error_kind_comes_from_the_status_and_details_from_the_lane() {
        let lane_error = |why| {
            Response::Service(ServiceResponse::Etcd(etcd::Response {
                revision: Revision(9),
                result: Err(why),
            }))
        };
        let compacted = KvError::Compacted { oldest: Revision(7) };
        for why in [compacted, KvError::NoSpace] {
            assert_eq!(heard(&why.into(), &lane_error(why)), Outcome::Ok(lane_error(why)));
        }
        let other = heard(&Status::FUTURE_REVISION, &lane_error(compacted));
        assert_eq!(other, Outcome::Ok(lane_error(KvError::FutureRevision)));
        assert!(read(&Status::WRONG_RESPONSE, LaneError::default()).is_err());
    }
}
