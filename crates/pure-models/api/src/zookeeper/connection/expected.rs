//! Remembers how a request must be answered, and makes its reply from the node's response.

use super::step::Disconnect;
use crate::zookeeper::reply::{self, ReplyHeader, reply};
use alloc::vec::Vec;
use bytes::Bytes;
use model::{BadRequest, Forbidden, RequestError, Unavailable};
use zookeeper::{Code, Outcome};

/// How to answer a step.
#[derive(Debug)]
pub(super) enum Expected {
    One {
        opcode: i32,
    },
    Multi {
        opcode: i32,
        parts: Vec<i32>,
    },
    /// A part of a `setWatches`. Only the last one has a reply.
    Watches {
        is_last: bool,
    },
    Sync {
        path: Bytes,
    },
    /// The reply needs no state: an error, or these strings. With `is_list` they are pairs, and their count comes first.
    Known {
        result: Result<Vec<Bytes>, Code>,
        is_list: bool,
    },
    /// The reply to a wrong SASL response. With an error, the connection ends after it.
    FailedSasl {
        error: Option<Code>,
    },
    /// The connection ends after this reply.
    Last {
        error: Option<Code>,
    },
}

/// A reply that is decided but not encoded. It needs nothing of its connection, so another thread can encode it.
#[derive(Debug)]
pub struct Answer {
    pub(super) expected: Expected,
    pub(super) header: ReplyHeader,
    pub(super) outcomes: Vec<Outcome>,
}

impl Answer {
    /// The memory of its lists, without the names, which they share with the state.
    #[must_use]
    pub fn list_bytes(&self) -> usize {
        let mut bytes = 0;
        for outcome in &self.outcomes {
            if let Outcome::Children { names, .. } | Outcome::Paths { paths: names } = outcome {
                bytes += size_of_val(&names[..]);
            }
        }
        bytes
    }

    /// Appends the reply. Fails if the connection ends with it.
    pub fn append_to(self, out: &mut Vec<u8>) -> Result<(), Disconnect> {
        self.expected.answer(self.header, &self.outcomes, out)
    }
}

impl Expected {
    /// The error that the client gets if the node has refused the step.
    pub(super) fn refusal(&self, why: RequestError) -> Result<Option<Code>, Disconnect> {
        Ok(match (why, self) {
            // A client must be able to log in, and to learn why that failed.
            (
                RequestError::Forbidden(_),
                Self::Known { .. } | Self::FailedSasl { .. } | Self::Last { .. },
            )
            | (RequestError::Forbidden(Forbidden::Denied), Self::Watches { .. }) => None,
            (RequestError::Forbidden(_), _) => Some(Code::NoAuth),
            (RequestError::Unavailable(Unavailable::NoSpace), _) => Some(Code::QuotaExceeded),
            (RequestError::Bad(BadRequest::TooLarge), _) => Some(Code::MarshallingError),
            _ => return Err(Disconnect("the keyspace cannot be used")),
        })
    }

    /// The error of the whole request, if these are its outcomes.
    pub(super) fn error(&self, outcomes: &[Outcome]) -> Option<Code> {
        let mut failures = outcomes
            .iter()
            .filter_map(|it| if let Outcome::Failed { code } = it { Some(*code) } else { None });
        match (failures.clone().next(), self) {
            (first @ Some(Code::SessionExpired | Code::SessionMoved), _)
            | (first, Self::One { .. }) => first,
            // A `multi` that was refused as a whole has no result for each operation.
            (first, Self::Multi { parts, .. }) if outcomes.len() < parts.len() => first,
            // After an error, a client may not send the rest of its watches.
            (_, Self::Watches { .. }) => failures.find(|it| *it != Code::NoAuth),
            (_, Self::Known { result: Err(code), .. }) => Some(*code),
            (_, Self::FailedSasl { error } | Self::Last { error }) => *error,
            _ => None,
        }
    }

    /// Appends the events that were missed, and the reply with this header. Fails if the connection ends with it.
    fn answer(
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

    /// Whether the client may get this reply before its watches are set again. It must then learn no zxid: its next
    /// connection would ask only for the events after that one. Clients send many watches in several requests.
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
                Disconnect("its session has ended or moved")
            }
            (Some(Code::AuthFailed), _) => Disconnect::AUTH_FAILED,
            (Some(Code::SessionClosedRequireSaslAuth), _) => Disconnect::LOGIN_REQUIRED,
            (_, Self::Last { error: Some(_) }) => Disconnect("an operation is unknown"),
            (_, Self::Last { error: None }) => Disconnect("the client has closed its session"),
            _ => return None,
        })
    }
}
