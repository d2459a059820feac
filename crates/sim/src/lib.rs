//! A deterministic simulator that runs the production node code in a simulated world.
//!
//! A run uses one thread, and its seed decides everything: whether and when frames arrive, disk latency, what a crash
//! leaves on disk, and what clients request. Time jumps from one event to the next. Nodes run the production lanes;
//! only their environment is simulated.

pub mod check;
pub mod run;
pub mod swarm;
pub mod world;
pub mod params;
pub mod record;
pub mod workload;
pub mod faults;
pub mod hardware;

pub use run::{Options, run};
pub use swarm::swarm;
