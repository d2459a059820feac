//! Sessions: objects with a time to live that own keys, such as etcd's leases. It uses `tree`, `request` and `digest`.
//!
//! [`Sessions`] is replicated: a data model keeps it in its state and changes it when it applies commands.
//! [`SessionLeader`] runs on the leader alone. It counts time, answers renewals, and asks for the log entries that
//! follow from them (docs/decisions/0033-lease-time.md).

mod leader;
mod mark;
mod table;
mod time;
mod timers;

pub use leader::{SessionChange, SessionLeader, SessionOutcome};
pub use mark::{has_mark, marked_id};
pub use table::{Sessions, fingerprint_keys};
pub use time::{ALL_SESSIONS, SessionQuery, SessionStatus, SessionTime};

/// An open connection of a client to this node. The driver chooses it, and never reuses one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ConnectionId(pub u64);
