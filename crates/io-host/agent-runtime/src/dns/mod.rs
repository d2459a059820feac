//! Answers DNS queries for services and nodes.
//!
//! `udp` and `tcp` pass each packet to `resolver`. The resolver builds the response with
//! [`api::dns`], using data from `cache`, which in turn reads from a [`Source`].

mod cache;
mod datagram;
mod metrics;
mod resolver;
pub mod tcp;
pub mod udp;

pub use cache::{CACHE_BYTES_MAX, Freshness, Source};
pub use metrics::Metrics;
pub use resolver::Resolver;
