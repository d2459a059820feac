//! A deterministic simulator that runs the production node code in a simulated world.
//!
//! A run uses one thread, and its seed decides everything: whether and when frames arrive, disk latency, what a crash
//! leaves on disk, and what clients request. Time jumps from one event to the next. Nodes run the production lanes;
//! only their environment is simulated.

pub mod applied_log;
pub mod caller;
pub mod canary;
pub mod chaos;
pub mod check;
pub mod churn;
mod client_model;
pub mod counts;
pub mod disk;
pub mod draw;
mod etcd_api;
mod event_queue;
pub mod figure8;
pub mod figures;
pub mod generate;
pub mod history;
mod host;
pub mod json;
pub mod members;
pub mod net;
pub mod operator;
pub mod picture;
pub mod recording;
pub mod report;
pub mod rights;
pub mod rot;
pub mod run;
pub mod runner;
pub mod scenario;
pub mod script;
pub mod settle;
pub mod shards;
pub mod shrink;
pub mod side_by_side;
pub mod soak;
pub mod swarm;
mod tcp;
pub mod trace;
pub mod watcher;
pub mod world;

pub use run::{Options, run};
pub use swarm::swarm;
