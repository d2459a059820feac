//! The logic of one node, without I/O: it takes events, and returns actions and one deadline.
//!
//! A lane owns some groups, their log and their timers. It has no clock, socket or file: `server` and `sim` drive the
//! same code through the types in [`event`].
#![cfg_attr(not(test), no_std)]

extern crate alloc;

mod authorizer;
pub mod backup;
pub mod boot;
pub mod bootstrap;
mod connectivity;
mod control;
mod disk_space;
mod duplicates;
mod eligibility;
pub mod event;
mod execute;
mod factory;
mod failure_detector;
mod fetch;
pub mod frame_summary;
mod groups;
mod heartbeat;
pub mod hello;
mod host;
pub mod import;
pub mod job;
pub mod keyspace;
pub mod lane;
mod leader_queries;
mod loads;
mod machine;
mod metadata;
mod numbered;
mod outgoing;
mod peers;
mod quiescence;
mod reads;
mod redial;
mod remote_request;
mod replica;
pub mod request;
mod requests;
pub mod rescue;
pub mod response;
mod restart_guard;
mod restore;
mod retained_vote;
mod revocations;
mod rights;
mod round_trip;
mod router;
mod scheduler;
pub mod snapshot;
mod stall;
mod stored_checkpoints;
mod subrequests;
mod timeline;
mod turn;
pub mod users;
mod watch_table;
mod watches;
mod wire;
mod writes;
