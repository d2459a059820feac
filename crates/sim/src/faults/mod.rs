//! FIXME: what belongs here, and what it may use.

pub mod random;
pub mod figure8;
pub mod scenario_runner;
pub mod scenario;

