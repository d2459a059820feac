//! Access to a node's data directory on a real disk. Both the server and the offline tools use this
//! crate, so they share the same layout and the same lock.
//!
//! The [`zookeeper`] module handles the directories of a ZooKeeper server that the node replaces.

mod directory;
mod disk;
mod error;
mod fence;
mod identity;
mod import_record;
mod layout;
mod platform;
pub mod record;
pub mod zookeeper;

pub use directory::{NewDirectory, delete, holder};
pub use disk::RealDisk;
pub use error::{DirectoryError, LayoutError, fault, unfit};
pub use fence::BEFORE_TRIMARAN;
pub use identity::{awaits_peers, is_restored_alone, name_in, origin_in};
pub use import_record::ImportRecord;
pub use layout::{
    AGENT, SOCKET_NAME, admin_socket, can_append, can_create, check, check_exchange, exchange,
    files_in, has_node, mark_initialized, root_password_record,
};
