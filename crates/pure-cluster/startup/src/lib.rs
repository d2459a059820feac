//! Decides how a node starts: whether it founds a cluster or joins one, and whether it may run at a new address.
//!
//! ```text
//!   StartConfig, StartRecord --> Startup --> StartAction: ask, store, boot the lane, clear it, end
//!                       ^   ^
//!       LaneView of the lane     questions and answers of other nodes
//! ```
//!
//! For examples, read the transcripts in `tests/transcripts/startup`.
//!
//! [`Startup`] is pure, and the server and the simulator drive it. `search` finds a cluster for a node that has none, and `member` keeps a
//! member and its peers in touch. The arguments are in docs/decisions/0090-startup.md and 0091-addresses.md.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

mod action;
mod config;
mod context;
mod machine;
mod member;
mod message;
mod record;
mod search;
#[cfg(test)]
mod transcripts;
mod view;

pub use action::{BootPlan, End, LogLevel, StartAction, StartProblem};
pub use config::{
    AdmittedPeers, DEFAULT_TOKEN, Lookup, MayFound, Return, Seed, StartConfig, StartPolicy,
    server_name,
};
pub use context::ProcessIdentity;
pub use machine::Startup;
pub use member::{LinkRefusal, admission_remedy};
pub use message::{
    ASK_TIMEOUT, AclProof, Answer, AskOutcome, ClusterListing, Credential, Introduction, Question,
    SeedOutcome,
};
pub use metadata::token::ClusterToken;
pub use record::{FoundDirectory, StartRecord, StartState};
pub use view::LaneView;
