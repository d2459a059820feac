//! The Consul DNS interface. It parses a query, determines the catalog data needed to answer it,
//! and builds the response.
//!
//! A driver calls [`Resolution::next_lookup`] until it returns `None`, adds each result to the
//! [`Findings`], and then calls [`Resolution::respond`].
//!
//! `message` handles the wire format, `subject` interprets names, `lookup` defines the catalog
//! reads, `host` selects an instance's addresses, and `records` builds the answer.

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

/// A DNS query that is being resolved.
#[derive(Debug)]
pub struct Resolution<'a> {
    query: Query<'a>,
    subject: Subject,
    settings: &'a Settings,
}

impl<'a> Resolution<'a> {
    /// Parses a packet, overwriting part of it.
    ///
    /// # Errors
    /// Returns the final outcome if the packet is not a supported query.
    pub fn begin(
        packet: &'a mut [u8],
        transport: Transport,
        settings: &'a Settings,
    ) -> Result<Self, Outcome> {
        let query = Query::parse(packet, transport)?;
        if let Some(code) = query.rejection() {
            return Err(query.respond(code.into()));
        }
        let subject = Subject::of(&query.question.qname, settings);
        Ok(Self { query, subject, settings })
    }

    /// Returns the next lookup that [`Self::respond`] needs and that is not in `findings` yet. It
    /// never returns the same lookup twice, and returns at most [`LOOKUPS_MAX`] in total.
    #[must_use]
    pub fn next_lookup(&self, findings: &Findings) -> Option<Lookup> {
        let first = self.subject.lookup()?;
        let Some(result) = findings.get(&first) else { return Some(first) };
        let Ok(Found::Rows(response)) = result else { return None };
        // Most answers do not refer to other names in the domain. Check for that first, to avoid
        // building them twice.
        let mut hosts = response.rows.iter().filter_map(|row| address_in(row));
        if !hosts.any(|it| may_be_in_domain(it, self.settings)) {
            return None;
        }
        let trail = RefCell::default();
        self.records(findings, &trail, 0).answer(&self.subject);
        trail.into_inner().needed
    }

    /// Builds the response, given the current Unix time in milliseconds. Lookups that are missing
    /// from `findings` are treated as [`LookupError::Unknown`], so a driver can give up at any
    /// time.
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
