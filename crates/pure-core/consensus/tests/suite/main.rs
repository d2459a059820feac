//! The integration tests of `consensus`, in one program so that they are compiled and linked once.

#![allow(clippy::unwrap_used, reason = "in a test a panic is the message")]

mod checkpoints;
mod far;
mod flow;
mod members;
mod messages;
mod non_voting;
mod paper;
mod paxos;
mod paxos_messages;
mod paxos_paper;
mod pull;
mod random;
mod reads;
mod recover;
mod slow_disks;
mod transcripts;
mod transfer;
mod world;
mod zab;
mod zab_messages;
mod zab_paper;
