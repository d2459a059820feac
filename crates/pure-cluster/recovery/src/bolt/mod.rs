//! etcd's storage: a bbolt database with one bucket each for versions, leases, users and roles
//! (docs/decisions/0058-etcd-files.md).
//!
//! `read` and `write` know bbolt's pages, `schema` and `users` know what etcd keeps in them, and `log` checks that the
//! database of a stopped member has all that its log has.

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
