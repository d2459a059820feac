//! Judges the health of a cluster or a machine: facts in, findings out.
//!
//! The crate does no I/O and knows neither the client nor the server. Its caller collects the facts and formats the
//! result, as `trimaran status`, `trimaran doctor` and the dashboard do. The simulator runs it too, and checks its answers.

pub mod address;
pub mod cluster_status;
pub mod doctor;
pub mod encryption;
pub mod health;
mod layout;
pub mod memory;
pub mod plan;
pub mod size;
pub mod summary;
pub mod upgrade;
