//! The catalog lookups needed by a DNS query, and their results.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Revision;
use consul::{Read, Rejection, Response, Row};
use core::net::IpAddr;
use model::{BadRequest, RequestError};

/// The maximum number of lookups per query: one for the queried name, and the rest for names that
/// the answer refers to.
pub const LOOKUPS_MAX: usize = 8;

/// A catalog lookup. Names are lowercase.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Lookup {
    /// Looks up the instances of the given service.
    Instances(String),
    /// Looks up the given node.
    Node(String),
    /// Looks up the owners of all addresses. There is no index for this, so it reads all nodes and
    /// services, and its result should be cached.
    Addresses,
}

/// The reason why a [`Lookup`] failed. Neither error implies that the name does not exist.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LookupError {
    /// The DNS token was rejected.
    Refused,
    /// The node could not determine the result.
    Unknown,
}

/// The result of a [`Lookup`]. It is cheap to clone, and can be shared by all queries that need the
/// same lookup.
#[derive(Clone, Debug)]
pub enum Found {
    /// The result of [`Lookup::Instances`] or [`Lookup::Node`].
    Rows(Arc<Response>),
    /// The result of [`Lookup::Addresses`].
    Addresses(Arc<AddressIndex>),
}

/// Maps each address to the first node that has it, or to the first service if no node does.
pub type AddressIndex = BTreeMap<IpAddr, Arc<Row>>;

/// The lookup results collected for a query so far.
#[derive(Clone, Debug)]
pub struct Findings {
    /// The random seed for ordering instances, which also determines the names that the answer
    /// refers to.
    pub(super) seed: u64,
    results: Vec<(Lookup, Result<Found, LookupError>)>,
}

impl Lookup {
    /// Returns the read that performs this lookup. For instance lookups, the driver may fill in the
    /// index of a cached response.
    #[must_use]
    pub fn read(&self) -> Read {
        match self {
            Self::Instances(name) => Read::InstancesUnless(name.clone(), Revision::ZERO),
            Self::Node(name) => Read::Node(name.clone()),
            Self::Addresses => Read::Services,
        }
    }

    /// Interprets the result of [`Self::read`]. If the keyspace does not exist, no names exist.
    ///
    /// # Errors
    /// Fails if the read failed or was rejected.
    pub fn found(&self, result: Result<Response, RequestError>) -> Result<Found, LookupError> {
        let response = response_in(result)?;
        Ok(match self {
            Self::Instances(_) | Self::Node(_) => Found::Rows(response.into()),
            Self::Addresses => Found::Addresses(address_index(&response).into()),
        })
    }
}

/// Builds the address index from a [`Read::Services`] response, which lists nodes first.
fn address_index(response: &Response) -> AddressIndex {
    let mut owners = BTreeMap::new();
    for row in &response.rows {
        if let Some(Ok(address)) = address_in(row).map(str::parse) {
            owners.entry(address).or_insert_with(|| Arc::clone(row));
        }
    }
    owners
}

impl Findings {
    /// Creates an empty set of results. `seed` must be a random number.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self { seed, results: Vec::new() }
    }

    /// Adds the result of a lookup, whether or not it succeeded.
    pub fn add(&mut self, lookup: Lookup, result: Result<Found, LookupError>) {
        self.results.push((lookup, result));
    }

    /// Returns the number of rows that the answer is built from. The cost of a
    /// [`super::Resolution`] grows with this number.
    #[must_use]
    pub fn rows(&self) -> usize {
        let rows = |it: &Result<Found, LookupError>| match it {
            Ok(Found::Rows(response)) => response.rows.len(),
            _ => 0,
        };
        self.results.iter().map(|it| rows(&it.1)).sum()
    }

    pub(super) fn get(&self, lookup: &Lookup) -> Option<Result<&Found, LookupError>> {
        let (_, result) = self.results.iter().find(|it| it.0 == *lookup)?;
        Some(result.as_ref().map_err(|why| *why))
    }
}

/// Returns the IP address or hostname in a node or service row.
pub(super) fn address_in(row: &Row) -> Option<&str> {
    row.node().map(|it| it.address.as_str()).or_else(|| Some(&row.service()?.address))
}

fn response_in(result: Result<Response, RequestError>) -> Result<Response, LookupError> {
    match result {
        Ok(response) => match response.rejection() {
            None => Ok(response),
            Some(Rejection::Denied | Rejection::UnknownToken) => Err(LookupError::Refused),
            Some(_) => Err(LookupError::Unknown),
        },
        Err(RequestError::Bad(BadRequest::NoSuchKeyspace)) => Ok(Response::default()),
        Err(RequestError::Forbidden(_)) => Err(LookupError::Refused),
        Err(_) => {
            base::mutant!(UnknownNameIsMissing, Err(LookupError::Unknown), Ok(Response::default()))
        }
    }
}
