//! Reads and writes etcd's storage format: a bbolt database with separate buckets for key versions,
//! leases, users and roles (docs/design/apis.md).
//!
//! `read` and `write` handle bbolt pages, and `schema` and `users` define the records that etcd
//! stores in them. `log` checks that a stopped member's database includes every entry in its
//! write-ahead log.

mod error;
mod export;
mod import;
mod log;
mod page;
mod read;
mod schema;
mod users;
mod write;

pub use error::BoltError;
pub use export::EtcdExport;
pub use import::EtcdDatabase;
pub use log::UnappliedEntries;
pub use page::is_bolt;
pub use read::ReadAt;

#[cfg(test)]
mod tests;
