//! The themes of the APIs beside etcd's. They share one test binary, because linking takes longer than running them.

mod consul;
mod zookeeper;
