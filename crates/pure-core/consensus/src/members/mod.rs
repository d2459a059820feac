//! Group membership, and how it changes.
//!
//! A group consists of *voters*, which elect the leader and form quorums, and *learners*, which
//! only receive the log. The membership is stored in the log itself. A replica uses a new
//! membership as soon as it has appended the entry, without waiting for it to be committed, and
//! reverts to the previous one if the entry is truncated.
//!
//! # Joint consensus
//!
//! Replicas learn of a change at different times. If the group switched directly from one set of
//! voters to another, a majority of the old set and a majority of the new set could each elect a
//! leader. Voter changes therefore pass through a *joint configuration*, in which every election
//! and commit needs a majority of both sets (Ongaro's dissertation, 4.3).
//!
//! For example, replacing n3 with n4 takes three entries:
//!
//! ```text
//!   entry              voters                       learners   quorum
//!   (before)           n1 n2 n3                                2 of n1 n2 n3
//!   Add(n4)            n1 n2 n3                     n4         2 of n1 n2 n3
//!   Replace(n3, n4)    n1 n2 n3 and n1 n2 n4                   2 of each set
//!   (automatic)        n1 n2 n4                                2 of n1 n2 n4
//! ```
//!
//! The leader appends the last entry automatically once the joint configuration is committed. If
//! the leader is no longer a voter after that, it transfers leadership.
//!
//! Only one change can be in progress at a time. The leader also rejects a change that would
//! promote a learner that has not caught up, or that would leave the group without a reachable
//! quorum (see [`ChangeError`]).
//!
//! The [`quorum`] submodule counts votes. May use `entry`.

mod change;
mod encode;
pub mod quorum;
mod roster;
mod set;

pub use change::{Change, ChangeError};
pub(crate) use change::{Due, Fitness, LatestMembers};
pub use roster::{Roster, Viewer};
pub use set::Members;
