//! The [accounted sizes](base::limits#accounted-sizes) of what a pending request keeps in memory,
//! in bytes. They exclude any heap allocations.

use super::Request;
use super::poll::Poll;
use super::response::Response;
use any_model::Query;
use base::{NodeId, RequestId, assert_cost};

/// The cost of a request that is kept in full.
pub(crate) const REQUEST: usize = 416;
assert_cost!(Request, REQUEST);

/// The cost of a request of which only the query is kept.
pub(crate) const QUERY: usize = 144;
assert_cost!(Query, QUERY);

/// The cost of a request that only waits for its response.
pub(crate) const RESPONSE: usize = 144;
assert_cost!(Response, RESPONSE);

/// The cost of a request that waits for changes.
pub(crate) const POLL: usize = 120;
assert_cost!(Poll, POLL);

/// The cost of a request of which only an ID is kept.
pub(crate) const ID: usize = 8;
assert_cost!(RequestId, ID);
assert_cost!(NodeId, ID);
