//! A deterministic simulator that runs the production node code in a simulated world.
//!
//! A run uses one thread, and its seed decides everything: whether and when frames arrive, disk latency, what a crash
//! leaves on disk, and what clients request. Time jumps from one event to the next. Nodes run the production lanes;
//! only their environment is simulated.
//!
//! Each folder uses only those before it: [`record`], [`params`], [`hardware`], [`reference`](mod@reference), [`check`], [`world`], `workload`,
//! [`faults`], [`mod@run`], [`swarm`].

pub mod check;
pub mod faults;
pub mod hardware;
pub mod params;
pub mod record;
pub mod reference;
pub mod run;
pub mod swarm;
mod workload;
pub mod world;

pub use run::{Options, run};
