//! Support for responses that are produced and consumed in parts. Currently, only etcd ranges are.

use crate::list::ServiceKind;
use crate::request::{Query, ServiceResponse};
use alloc::vec::Vec;
use bytes::Bytes;
use core::ops::ControlFlow;
use etcd::sharding::{RangeStream, ShardRange};
use etcd::{Delivery, OpResult};
use model::value::ValueNeeds;

/// Encodes a response in parts, whose concatenation is its usual encoding.
#[derive(Debug)]
pub struct PartEncoder(etcd::ScanEncoder);

/// The responses of one or more shards to a query for which [`Query::is_streamed`] returns true.
/// `R` is a handle for fetching the rest of a response from another node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Streamed<R> {
    /// The query.
    pub query: Query,
    /// One response per shard, in any order.
    pub shards: Vec<ShardResponse<R>>,
}

/// One shard's share of a [`Streamed`] response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ShardResponse<R> {
    /// A response that needs nothing more from other nodes.
    Local(ServiceResponse),
    /// An encoded [`ServiceResponse`] that is still arriving from another node.
    Remote {
        /// The first part.
        first: Bytes,
        /// The handle for fetching the other parts.
        rest: R,
    },
}

impl Query {
    /// Returns true if the caller can consume the response while it is still arriving.
    #[must_use]
    pub fn is_streamed(&self) -> bool {
        let Self::Etcd(etcd::Query::Range(query)) = self else { return false };
        query.delivery == Delivery::Stream && query.is_plain()
    }

    /// Allows a large response to be a scan, which must be encoded with a [`PartEncoder`].
    pub const fn allow_scan(&mut self) {
        if let Self::Etcd(etcd::Query::Range(query)) = self {
            query.delivery = Delivery::Scan;
        }
    }
}

impl ServiceResponse {
    /// Returns true if this response is a cursor over a snapshot.
    #[must_use]
    pub const fn is_scan(&self) -> bool {
        matches!(self, Self::Etcd(etcd::Response { result: Ok(OpResult::Scan(_)), .. }))
    }
}

impl PartEncoder {
    /// Appends the start of a scan to `out`. Returns `None` if the response is not a scan.
    pub fn new(response: ServiceResponse, out: &mut Vec<u8>) -> Option<Self> {
        let ServiceResponse::Etcd(response) = response else { return None };
        let Ok(OpResult::Scan(scan)) = response.result else { return None };
        out.push(ServiceKind::Etcd as u8);
        Some(Self(etcd::ScanEncoder::new(scan, out)))
    }

    /// See [`etcd::ScanEncoder::put_part`].
    ///
    /// # Errors
    /// Returns the large values that have to be loaded first.
    pub fn put_part(
        &mut self,
        bytes: usize,
        out: &mut Vec<u8>,
    ) -> Result<ControlFlow<()>, ValueNeeds> {
        self.0.put_part(bytes, out)
    }
}

impl<R: Clone> Streamed<R> {
    /// Returns a cursor over the range, or `None` if the responses are not etcd ranges.
    #[must_use]
    pub fn into_range(self) -> Option<RangeStream<R>> {
        let Query::Etcd(etcd::Query::Range(query)) = &self.query else { return None };
        let of_etcd = |shard| match shard {
            ShardResponse::Local(ServiceResponse::Etcd(it)) => Some(ShardRange::Local(it)),
            ShardResponse::Local(_) => None,
            ShardResponse::Remote { first, rest } => (first.first()
                == Some(&(ServiceKind::Etcd as u8)))
            .then(|| ShardRange::Remote { first: first.slice(1..), rest }),
        };
        RangeStream::new(query, self.shards.into_iter().map(of_etcd).collect::<Option<_>>()?)
    }
}
