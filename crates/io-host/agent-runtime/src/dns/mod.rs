//! Answers DNS queries about services and nodes.
//!
//! `udp` and `tcp` pass each packet to `resolver`. It gets what [`api::dns`] needs for the response from `cache`, and that reads
//! a [`Source`].

mod cache;
mod datagram;
mod metrics;
mod resolver;
pub mod tcp;
pub mod udp;

pub use cache::{Freshness, Source};
pub use metrics::Metrics;
pub use resolver::Resolver;
