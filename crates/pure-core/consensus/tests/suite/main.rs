//! Integration tests for `consensus`, combined into one binary so that they are only compiled and
//! linked once.

#![allow(clippy::unwrap_used, reason = "panicking is how a test reports failure")]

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
