//! Integration tests for `node`. They form a single binary, so that they are compiled and linked
//! only once.

#![allow(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "in a test a panic is the message"
)]

mod alike;
mod backlog;
mod backup;
mod backup_all;
mod checkpoints;
mod cluster;
mod connections;
mod consistency;
mod deferred;
mod deleted;
mod duplicates;
mod encryption;
mod entries;
mod far;
mod fetch;
mod full;
mod golden;
mod harness;
mod hung;
mod identity;
mod isolation;
mod keyspaces;
mod leases;
mod lost;
mod many_shards;
mod matrix;
mod members;
mod memory;
mod migration;
mod moves;
mod placement;
mod positions;
mod relay;
mod removal;
mod repairing;
mod rescue;
mod rest;
mod returns;
mod rollback;
mod scaling;
mod services;
mod sick;
mod space;
mod stall;
mod streams;
mod suspicion;
mod trust;
mod turnover;
mod upgrade;
mod upkeep;
mod users;
mod values;
mod watches;
mod wiped;
mod writes;
