//! The checkers that the world runs during a run, whatever its workloads are.

pub mod agree;
pub mod replicas;
pub mod retransmission;
