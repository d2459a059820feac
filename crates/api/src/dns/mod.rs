//! Consul's DNS interface: from a packet to the part of the catalog that it needs, and from that to the response.
//!
//! `message` parses and encodes, `subject` says what a name stands for, and `records` makes the answer.

mod message;
mod records;
mod subject;

use crate::consul::Settings;
use alloc::string::String;
use alloc::vec::Vec;
use consul::{Refusal, Response};
use core::iter::once;
use core::net::IpAddr;
use message::{Answer, BadPacket, Query, is_truncated};
pub use message::{DATAGRAM_BYTES_MAX, Transport, strip};
use model::{BadRequest, RequestError};
use records::Records;
use simple_dns::RCODE;
use subject::Subject;

/// A query that is being answered.
#[derive(Debug)]
pub struct Resolution<'a> {
    query: Query<'a>,
    subject: Subject,
    settings: &'a Settings,
}

/// The rows that a query needs. Names are in lower case.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Lookup {
    /// As [`consul::Read::Instances`].
    Instances(String),
    /// As [`consul::Read::Node`].
    Node(String),
    /// The row of one node that has this address.
    NodeAt(IpAddr),
}

/// Why a [`Lookup`] has no result. Neither means that the name does not exist.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LookupError {
    /// The DNS token is not accepted.
    Refused,
    /// The node cannot tell.
    Unknown,
}

/// What becomes of a packet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// It gets a response.
    Response {
        /// The packet to send.
        bytes: Vec<u8>,
        /// The usual name of its code, such as `NXDOMAIN`.
        code: &'static str,
        /// Whether records are missing because they did not fit.
        is_truncated: bool,
    },
    /// It gets none, for this reason.
    Dropped(&'static str),
}

impl<'a> Resolution<'a> {
    /// Parses a packet, and overwrites a part of it.
    ///
    /// # Errors
    /// What becomes of a packet that is not a query that is served.
    pub fn begin(
        packet: &'a mut [u8],
        transport: Transport,
        settings: &'a Settings,
    ) -> Result<Self, Outcome> {
        let query = Query::parse(packet, transport).map_err(|why| match why {
            BadPacket::Rejected(code, header) => response(code, Some(header.into())),
            BadPacket::Dropped(reason) => Outcome::Dropped(reason),
        })?;
        if let Some(code) = query.refusal() {
            return Err(response(code, query.respond(code.into())));
        }
        let subject = Subject::of(&query.question.qname, settings);
        Ok(Self { query, subject, settings })
    }

    /// What [`Self::respond`] needs of the catalog; `None` if any response will do.
    #[must_use]
    pub fn lookup(&self) -> Option<Lookup> {
        match &self.subject {
            Subject::Apex => Some(Lookup::Instances("consul".into())),
            Subject::Service { name, .. } => Some(Lookup::Instances(name.clone())),
            Subject::Node(name) => Some(Lookup::Node(name.clone())),
            Subject::Reverse(address) => Some(Lookup::NodeAt(*address)),
            Subject::Address(_) | Subject::Missing | Subject::Unsupported | Subject::Foreign => {
                None
            }
        }
    }

    /// The response at this Unix time in milliseconds. `seed` decides the order of instances.
    #[must_use]
    pub fn respond(
        &self,
        found: Result<&Response, LookupError>,
        wall_ms: u64,
        seed: u64,
    ) -> Outcome {
        let records = Records { query: &self.query, settings: self.settings, wall_ms, seed };
        let answer = match found {
            Ok(found) => answer(records, &self.subject, found),
            Err(LookupError::Refused) => RCODE::Refused.into(),
            Err(LookupError::Unknown) => RCODE::ServerFailure.into(),
        };
        response(answer.code, self.query.respond(answer))
    }
}

/// What the result of a read of the catalog means for a [`Lookup`]. Without the keyspace, no name exists.
///
/// # Errors
/// The read has failed or was refused.
pub fn found_in(result: Result<Response, RequestError>) -> Result<Response, LookupError> {
    match result {
        Ok(response) => match response.refusal() {
            None => Ok(response),
            Some(Refusal::Denied | Refusal::UnknownToken) => Err(LookupError::Refused),
            Some(_) => Err(LookupError::Unknown),
        },
        Err(RequestError::Bad(BadRequest::NoSuchKeyspace)) => Ok(Response::default()),
        Err(RequestError::Forbidden(_)) => Err(LookupError::Refused),
        Err(_) => {
            base::mutant!(UnknownNameIsMissing, Err(LookupError::Unknown), Ok(Response::default()))
        }
    }
}

fn answer<'a>(records: Records<'a>, subject: &Subject, found: &Response) -> Answer<'a> {
    let node = found.rows.first().and_then(|row| row.node());
    match subject {
        Subject::Apex => records.apex(found),
        Subject::Service { tag, .. } => records.service(found, tag.as_deref()),
        Subject::Node(_) => {
            node.map_or_else(|| records.missing(), |it| records.hosts(once(it.address.as_str())))
        }
        Subject::Address(address) => records.addresses(once(*address)),
        Subject::Reverse(_) => records.reverse(node.map(|it| it.name.as_str())),
        Subject::Missing => records.missing(),
        Subject::Unsupported => RCODE::NotImplemented.into(),
        // As from a Consul without recursors. A stub resolver then asks its next server.
        Subject::Foreign => RCODE::ServerFailure.into(),
    }
}

fn response(code: RCODE, bytes: Option<Vec<u8>>) -> Outcome {
    let Some(bytes) = bytes else { return Outcome::Dropped("malformed") };
    let code = match code {
        RCODE::NoError => "NOERROR",
        RCODE::FormatError => "FORMERR",
        RCODE::NameError => "NXDOMAIN",
        RCODE::NotImplemented => "NOTIMP",
        RCODE::Refused => "REFUSED",
        RCODE::BADVERS => "BADVERS",
        _ => "SERVFAIL",
    };
    Outcome::Response { is_truncated: is_truncated(&bytes), code, bytes }
}
