//! Sessions, which are objects that own keys and have a TTL, such as etcd leases. It uses `tree`,
//! `request` and `digest`.
//!
//! [`Sessions`] is the replicated part. A data model keeps it in its state and updates it when
//! applying commands. [`SessionLeader`] only runs on the leader, where it tracks deadlines, serves
//! renewals and requests the resulting log entries (docs/design/requests.md).

mod leader;
mod mark;
mod table;
mod time;
mod timers;

pub use leader::{SessionChange, SessionLeader, SessionOutcome};
pub use mark::{has_mark, marked_id};
pub use table::{Sessions, fingerprint_keys};
pub use time::{ALL_SESSIONS, SessionQuery, SessionStatus, SessionTime};

/// Identifies an open client connection on this node. IDs are assigned by the driver and are never
/// reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ConnectionId(pub u64);
