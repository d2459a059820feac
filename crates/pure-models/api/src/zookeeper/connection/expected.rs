//! Records the kind of reply that each request expects, and builds that reply from the node's
//! response.

use super::step::Disconnect;
use crate::zookeeper::reply::{self, ReplyHeader, reply};
use alloc::vec::Vec;
use bytes::Bytes;
use model::{BadRequest, Forbidden, RequestError, Unavailable};
use zookeeper::{Code, Outcome};

/// The kind of reply that a step expects.
#[derive(Debug)]
pub(super) enum Expected {
    One {
        opcode: i32,
    },
    Multi {
        opcode: i32,
        parts: Vec<i32>,
    },
    /// One batch of a `setWatches` request. Only the last batch gets a reply.
    Watches {
        is_last: bool,
    },
    Sync {
        path: Bytes,
    },
    /// A reply that does not depend on the state, consisting of an error or a list of strings. If
    /// `is_list` is true, the strings are pairs and are preceded by their count.
    Known {
        result: Result<Vec<Bytes>, Code>,
        is_list: bool,
    },
    /// The reply to an incorrect SASL response. If there is an error, the connection is closed
    /// afterwards.
    FailedSasl {
        error: Option<Code>,
    },
    /// The final reply before the connection is closed.
    Last {
        error: Option<Code>,
    },
}

/// A reply that is ready to be encoded. It is independent of its connection, so it can be encoded
/// on another thread.
#[derive(Debug)]
pub struct ClientReply {
    pub(super) expected: Expected,
    pub(super) header: ReplyHeader,
    pub(super) outcomes: Vec<Outcome>,
}

impl ClientReply {
    /// Returns the memory used by the reply's lists, in bytes.
    #[must_use]
    pub fn list_bytes(&self) -> usize {
        let mut bytes = 0;
        for outcome in &self.outcomes {
            if let Outcome::Children { names, .. } | Outcome::Paths { paths: names } = outcome {
                bytes += names.allocated_bytes();
            }
        }
        bytes
    }

    /// Appends the reply. Returns an error if the connection must be closed afterwards.
    pub fn append_to(self, out: &mut Vec<u8>) -> Result<(), Disconnect> {
        self.expected.respond(self.header, &self.outcomes, out)
    }
}

impl Expected {
    /// Returns the error code to send to the client if the node rejected this step.
    pub(super) fn rejection(&self, why: RequestError) -> Result<Option<Code>, Disconnect> {
        Ok(match (why, self) {
            // Clients must be able to log in, and to find out why a login failed.
            (
                RequestError::Forbidden(_),
                Self::Known { .. } | Self::FailedSasl { .. } | Self::Last { .. },
            )
            | (RequestError::Forbidden(Forbidden::Denied), Self::Watches { .. }) => None,
            (RequestError::Forbidden(_), _) => Some(Code::NoAuth),
            (RequestError::Unavailable(Unavailable::NoSpace), _) => Some(Code::QuotaExceeded),
            (RequestError::Bad(BadRequest::TooLarge), _) => Some(Code::MarshallingError),
            (RequestError::Unavailable(Unavailable::TooManyRequests), _) => {
                return Err(Disconnect("the server is overloaded"));
            }
            _ => return Err(Disconnect("the keyspace is unavailable")),
        })
    }

    /// Returns the error code for the request as a whole, given its outcomes.
    pub(super) fn error(&self, outcomes: &[Outcome]) -> Option<Code> {
        let mut failures = outcomes
            .iter()
            .filter_map(|it| if let Outcome::Failed { code } = it { Some(*code) } else { None });
        match (failures.clone().next(), self) {
            (first @ Some(Code::SessionExpired | Code::SessionMoved), _)
            | (first, Self::One { .. }) => first,
            // A `multi` that was rejected outright has no per-operation results.
            (first, Self::Multi { parts, .. }) if outcomes.len() < parts.len() => first,
            // Ignore permission errors, since a client may stop sending its remaining watches after
            // an error.
            (_, Self::Watches { .. }) => failures.find(|it| *it != Code::NoAuth),
            (_, Self::Known { result: Err(code), .. }) => Some(*code),
            (_, Self::FailedSasl { error } | Self::Last { error }) => *error,
            _ => None,
        }
    }

    /// Appends any missed events, followed by the reply. Returns an error if the connection must be
    /// closed afterwards.
    fn respond(
        &self,
        header: ReplyHeader,
        outcomes: &[Outcome],
        out: &mut Vec<u8>,
    ) -> Result<(), Disconnect> {
        for outcome in outcomes {
            if let Outcome::Missed { path, event } = outcome {
                reply::event(out, -1, *event, path);
            }
        }
        let end = self.end(header.error);
        if matches!(self, Self::Watches { is_last: false }) && end.is_none() {
            return Ok(());
        }
        if matches!(self, Self::FailedSasl { .. }) {
            reply::without_token(out, header);
            return end.map_or(Ok(()), Err);
        }
        reply(out, header, |out| match self {
            Self::One { opcode } => outcomes.iter().for_each(|it| reply::outcome(out, *opcode, it)),
            Self::Multi { opcode, parts } => reply::multi(out, *opcode, parts, outcomes),
            Self::Sync { path } => _ = out.string(path),
            Self::Known { result: Ok(strings), is_list } => {
                if *is_list {
                    out.count(strings.len() / 2);
                }
                strings.iter().for_each(|it| _ = out.string(it));
            }
            _ => {}
        });
        end.map_or(Ok(()), Err)
    }

    /// Returns true if the client may receive this reply before all of its watches have been set
    /// again, which can take several requests. Such a reply must not reveal a zxid, or the client's
    /// next connection would only ask for events after that zxid.
    pub(super) const fn may_precede_watches(&self, error: Option<Code>) -> bool {
        matches!(
            (error, self),
            (Some(Code::SessionExpired | Code::SessionMoved), _)
                | (Some(Code::SessionClosedRequireSaslAuth), _)
                | (_, Self::FailedSasl { .. })
                | (_, Self::Watches { .. } | Self::Known { result: Ok(_), is_list: false })
        )
    }

    fn end(&self, error: Option<Code>) -> Option<Disconnect> {
        Some(match (error, self) {
            (Some(Code::SessionExpired | Code::SessionMoved), _) => {
                Disconnect("the session has ended or moved to another connection")
            }
            (Some(Code::AuthFailed), _) => Disconnect::AUTH_FAILED,
            (Some(Code::SessionClosedRequireSaslAuth), _) => Disconnect::LOGIN_REQUIRED,
            (_, Self::Last { error: Some(_) }) => {
                Disconnect("the client sent an unknown operation")
            }
            (_, Self::Last { error: None }) => Disconnect::CLOSED,
            _ => return None,
        })
    }
}
