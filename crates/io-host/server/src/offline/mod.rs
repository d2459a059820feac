//! Tools that work on data directories while no server runs. Uses `os` and `config`.

mod age;
pub mod backup;
mod etcd_files;
pub(crate) mod messages;
mod reading;
pub mod rescue;
pub mod upload;

mod zookeeper_directories;
pub mod zookeeper_export;
mod zookeeper_files;
pub(crate) mod zookeeper_start;
