//! The program as strangers run it: real processes, real disks, real sockets.
//!
//! One program for all of these, because each test program links the whole server. What
//! measures time or wants the machine for itself stands beside it.

mod as_etcd;
mod audit;
mod backup;
mod bench;
mod certificates;
mod connections;
mod consul;
mod damage;
mod dashboard;
mod dev;
mod directories;
mod doctor;
mod each_shard;
mod flags;
mod gateway;
#[path = "../harness/mod.rs"]
mod harness;
mod import;
mod keyspace_ports;
mod levels;
mod library;
mod locks;
mod logs;
mod machines;
mod members;
mod memory;
mod names;
mod once;
mod parity;
mod protocol;
mod proxy;
mod readers;
mod removal;
mod ring;
mod rollback;
mod scenes;
mod secure;
mod shards;
mod sim;
mod stall;
mod status;
mod tls;
mod tokens;
mod users;
mod verbs;
mod watches;
mod zoo_cfg;
mod zookeeper_data;
