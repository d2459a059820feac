//! The interface that every data model implements, and the building blocks that data models share.
//!
//! ```text
//!   log entry --> Machine: decode the envelope, check the fence, filter duplicates
//!             --> DataModel::apply
//! ```
//!
//! A data model implements the traits in [`contract`]. It is wrapped in a [`machine::Machine`],
//! which handles the [`Envelope`] of each entry and enforces the rules that apply to all data
//! models, so that individual models cannot get them wrong. The [`tree`], [`session`] and [`chunk`]
//! modules provide the data structures that data models are built from.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

pub mod chunk;
pub mod contract;
pub mod digest;
pub mod history;
pub mod machine;
pub mod quota;
mod request;
pub mod session;
mod summary;

pub mod tree;

pub use base::consistency::Consistency;
pub use chunk::value;
pub use placement::sizing::LogSpace;
pub use request::acl_memory;
pub use request::envelope::{ClientId, Envelope, WriteNumber};
pub use request::error::{
    BadRequest, Forbidden, RequestError, SeveralShards, Unavailable, UnknownOutcome,
};
pub use request::key_range::KeyRange;
pub use request::meter::{Allowance, Exceeded, Meter, Metered, Unfinished};
pub use request::rights::{Access, Need};
pub use request::servers;
pub use request::shards::{Route, Shards};
pub use request::transfer;
pub use request::version::Version;
pub use summary::{AclCoverage, Alarm, AlarmKind, LargeValues, Limits, Summary};
