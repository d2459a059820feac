//! Consul's DNS interface: from a packet to the part of the catalog that it needs, and from that to the response.
//!
//! A driver calls [`Resolution::next_lookup`] until it returns `None`, adds each result to the [`Findings`], and then calls
//! [`Resolution::respond`].
//!
//! `message` parses and encodes, `subject` says what a name stands for, `lookup` what that needs of the catalog, `host`
//! which addresses an instance has, and `records` makes the answer.

mod host;
mod lookup;
mod message;
mod records;
mod subject;

use crate::consul::Settings;
use core::cell::RefCell;
use lookup::address_in;
pub use lookup::{AddressIndex, Findings, Found, LOOKUPS_MAX, Lookup, LookupError};
use message::Query;
pub use message::{DATAGRAM_BYTES_MAX, Outcome, Transport, strip};
use records::{Records, Trail};
use subject::{Subject, may_be_in_domain};

/// A query that is being answered.
#[derive(Debug)]
pub struct Resolution<'a> {
    query: Query<'a>,
    subject: Subject,
    settings: &'a Settings,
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
        let query = Query::parse(packet, transport)?;
        if let Some(code) = query.refusal() {
            return Err(query.respond(code.into()));
        }
        let subject = Subject::of(&query.question.qname, settings);
        Ok(Self { query, subject, settings })
    }

    /// What [`Self::respond`] needs beside `findings`. It returns no lookup twice, and at most [`LOOKUPS_MAX`] of them.
    #[must_use]
    pub fn next_lookup(&self, findings: &Findings) -> Option<Lookup> {
        let first = self.subject.lookup()?;
        let Some(result) = findings.get(&first) else { return Some(first) };
        let Ok(Found::Rows(response)) = result else { return None };
        // Most answers point to no other name of the domain, and are not made twice.
        let mut hosts = response.rows.iter().filter_map(|row| address_in(row));
        if !hosts.any(|it| may_be_in_domain(it, self.settings)) {
            return None;
        }
        let trail = RefCell::default();
        self.records(findings, &trail, 0).answer(&self.subject);
        trail.into_inner().needed
    }

    /// The response at this Unix time in milliseconds. A lookup that `findings` lacks counts as
    /// [`LookupError::Unknown`], so a driver can stop at any time.
    #[must_use]
    pub fn respond(&self, findings: &Findings, wall_ms: u64) -> Outcome {
        let trail = RefCell::default();
        let answer = self.records(findings, &trail, wall_ms).answer(&self.subject);
        self.query.respond(answer)
    }

    const fn records<'r>(
        &'r self,
        findings: &'r Findings,
        trail: &'r RefCell<Trail>,
        wall_ms: u64,
    ) -> Records<'r> {
        Records { query: &self.query, settings: self.settings, findings, trail, wall_ms, ttl: 0 }
    }
}
