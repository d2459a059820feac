//! The model under exploration: the nodes, their disks, the network, and the bounds of a world.
//! This module does not depend on its sibling modules.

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
