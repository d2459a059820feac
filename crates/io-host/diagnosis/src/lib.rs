//! Evaluates the health of a cluster or a machine.
//!
//! This crate performs no I/O and depends on neither the client nor the server. Callers such as
//! `trimaran status`, `trimaran doctor` and the dashboard collect the facts, pass them in, and
//! format the results. The simulator also runs this code and verifies its conclusions.

pub mod address;
pub mod cluster_status;
pub mod doctor;
pub mod encryption;
pub mod health;
pub mod memory;
pub mod plan;
pub mod rebuild;
pub mod summary;
pub mod text;
pub mod upgrade;
