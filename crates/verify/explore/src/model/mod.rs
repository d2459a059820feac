//! The state that is explored: nodes, their disks, the network, and the bounds of a world. Uses no other folder.

pub mod action;
pub mod class;
pub mod disk;
pub mod ghost;
pub mod intern;
pub mod messages;
pub mod net;
pub mod node;
pub mod quorums;
pub mod scope;
