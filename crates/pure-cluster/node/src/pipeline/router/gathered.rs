//! Collects the responses to a query that spans several shards.

use crate::event::Response;
use crate::request::stream::Streamed;
use alloc::boxed::Box;
use alloc::vec::Vec;
use any_model::Query;
use any_model::sharding::Merge;
use any_model::stream::ShardResponse;
use model::contract::Response as _;

/// The responses that have arrived so far.
#[derive(Debug)]
pub(super) enum Gathered {
    /// The responses are merged into one as they arrive.
    Merged(Box<Merge>),
    /// The responses are only collected, and the client's connection merges them as it reads.
    Streamed(Box<Streamed>),
}

impl Gathered {
    /// Returns `None` if the service has no cross-shard queries.
    pub(super) fn new(query: Query) -> Option<Self> {
        if query.is_streamed() {
            return Some(Self::Streamed(Box::new(Streamed { query, shards: Vec::new() })));
        }
        Merge::new(query).map(|it| Self::Merged(Box::new(it)))
    }

    /// See [`Merge::part`].
    pub(super) fn part(&self, first: bool) -> Query {
        match self {
            Self::Merged(merge) => merge.part(first),
            Self::Streamed(streamed) => streamed.query.clone(),
        }
    }

    /// See [`Merge::bytes`].
    pub(super) fn bytes(&self) -> u64 {
        match self {
            Self::Merged(merge) => merge.bytes(),
            Self::Streamed(_) => 0,
        }
    }

    /// Adds one shard's response. Returns the final response if this one ends the query early, as
    /// an error does.
    pub(super) fn add(&mut self, response: Response) -> Option<Response> {
        match (self, response) {
            (Self::Merged(merge), Response::Service(it)) => {
                return merge.add(it).map(Response::Service);
            }
            (Self::Streamed(all), Response::Service(it)) if it.is_ok() => {
                all.shards.push(ShardResponse::Local(it));
            }
            (Self::Streamed(all), Response::Streamed(it)) => all.shards.extend(it.shards),
            (_, other) => return Some(other),
        }
        None
    }

    /// Returns the response to the query. Call this after all shards have responded.
    pub(super) fn finish(self) -> Response {
        match self {
            Self::Merged(merge) => Response::Service(merge.finish()),
            Self::Streamed(streamed) => Response::Streamed(streamed),
        }
    }
}
