//! The integration tests for `sim`. They share one binary so that they are only compiled and linked
//! once.

mod apis;
mod bad_histories;
mod clients;
mod damage;
mod impatient;
mod mutants;
mod partitions;
mod paxos;
mod recovery;
mod reference;
mod run_id;
mod seeds;
mod shards;
mod size;
mod space;
mod startup;
mod swarm;
mod zab;
