//! Decides which faults happen and when: at random, from a scenario, or from a recorded script. The
//! `clients`, `impatient`, `recovery`, `space` and `startup` scripts inject their own faults. Uses
//! `workload` and the folders below it.

pub(crate) mod clients;
mod figure8;
pub(crate) mod impatient;
pub(crate) mod playback;
pub(crate) mod random;
pub(crate) mod recovery;
pub mod scenario;
pub(crate) mod scenario_runner;
pub(crate) mod space;
pub(crate) mod startup;
