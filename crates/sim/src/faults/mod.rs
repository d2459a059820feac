//! Decides which faults happen and when: at random, or as a scenario says. Uses `workload` and the folders below it.

pub mod figure8;
pub mod random;
pub mod scenario;
pub mod scenario_runner;
