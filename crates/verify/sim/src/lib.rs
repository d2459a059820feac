//! A deterministic simulator that runs the production node code in a simulated world.
//!
//! Bugs in distributed systems often depend on a rare order of events, which makes them hard to
//! find and harder to reproduce. The simulator therefore runs a whole cluster on one thread and
//! derives every random choice from a single seed: message delays and losses, disk latency, which
//! unsynced writes survive a crash, and the requests that clients send. The same seed always
//! produces the same run. The nodes run their production lanes (event loops); only the network,
//! disks, clocks and clients are simulated. Time jumps from one event to the next, so idle periods
//! cost nothing.
//!
//! A run has three phases:
//!
//! 1. Clients send requests while faults are injected.
//! 2. All faults end, and the cluster must recover within a deadline.
//! 3. Checkers compare the recorded client history with the replicated log. Each broken guarantee
//!    is reported as a [`record::Violation`].
//!
//! Start reading at [`run()`]. Each folder uses only those before it: [`record`], [`params`],
//! [`hardware`], [`reference`](mod@reference), [`check`], [`world`], `workload`, [`faults`],
//! [`mod@run`], [`swarm`].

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
