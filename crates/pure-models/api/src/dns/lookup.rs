//! The catalog reads of one DNS query, and their results.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use base::Revision;
use consul::{Read, Refusal, Response, Row};
use core::net::IpAddr;
use model::{BadRequest, RequestError};

/// The most lookups that one query needs: one for its own name, and the others for names that its answer points to.
pub const LOOKUPS_MAX: usize = 8;

/// One read of the catalog. Names are in lower case.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Lookup {
    /// The instances of this service.
    Instances(String),
    /// This node.
    Node(String),
    /// The owners of all addresses. The state has no such index, so this reads all nodes and services: cache its result.
    Addresses,
}

/// Why a [`Lookup`] has no result. Neither means that the name does not exist.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LookupError {
    /// The DNS token is not accepted.
    Refused,
    /// The node cannot tell.
    Unknown,
}

/// The result of a [`Lookup`]. It is cheap to clone, and serves every query that needs the same lookup.
#[derive(Clone, Debug)]
pub enum Found {
    /// For [`Lookup::Instances`] and [`Lookup::Node`].
    Rows(Arc<Response>),
    /// For [`Lookup::Addresses`].
    Addresses(Arc<AddressIndex>),
}

/// For each address, the first node that has it, or else the first service.
pub type AddressIndex = BTreeMap<IpAddr, Arc<Row>>;

/// What has been found for one query so far.
#[derive(Clone, Debug)]
pub struct Findings {
    /// It decides the order of instances, and so which names the answer points to.
    pub(super) seed: u64,
    results: Vec<(Lookup, Result<Found, LookupError>)>,
}

impl Lookup {
    /// The read that answers it. For instances, a driver may put in the index of a response that it has kept.
    #[must_use]
    pub fn read(&self) -> Read {
        match self {
            Self::Instances(name) => Read::InstancesUnless(name.clone(), Revision::ZERO),
            Self::Node(name) => Read::Node(name.clone()),
            Self::Addresses => Read::Services,
        }
    }

    /// What the result of [`Self::read`] means. Without the keyspace, no name exists.
    ///
    /// # Errors
    /// The read has failed or was refused.
    pub fn found(&self, result: Result<Response, RequestError>) -> Result<Found, LookupError> {
        let response = response_in(result)?;
        Ok(match self {
            Self::Instances(_) | Self::Node(_) => Found::Rows(response.into()),
            Self::Addresses => Found::Addresses(address_index(&response).into()),
        })
    }
}

/// Indexes a response to [`Read::Services`], which lists the nodes first.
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
    /// Nothing yet. `seed` is a random number.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self { seed, results: Vec::new() }
    }

    /// Adds the result of a lookup, also if it has failed.
    pub fn add(&mut self, lookup: Lookup, result: Result<Found, LookupError>) {
        self.results.push((lookup, result));
    }

    /// The rows from which the answer is made. The work of a [`super::Resolution`] grows with them.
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

/// The address or host name of a row that is a node or a service.
pub(super) fn address_in(row: &Row) -> Option<&str> {
    row.node().map(|it| it.address.as_str()).or_else(|| Some(&row.service()?.address))
}

fn response_in(result: Result<Response, RequestError>) -> Result<Response, LookupError> {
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
