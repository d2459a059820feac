//! The checkers that run continuously during every simulation, regardless of its workloads.

pub mod agree;
pub mod memory;
pub mod replicas;
pub mod retransmission;
