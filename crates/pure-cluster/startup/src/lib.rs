//! Decides how a node starts: whether it bootstraps a new cluster or joins an existing one, and
//! whether it may run at a new address.
//!
//! # The problem
//!
//! An empty data directory is ambiguous. The node may be starting for the first time, or it may be
//! a member that has lost its disk, and its flags are the same in both cases. If it wrongly
//! bootstraps, there are two clusters that accept writes. If it wrongly resumes its old role, it
//! votes without remembering its earlier votes.
//!
//! A data directory that shows up at a new address is ambiguous too. The member may have been
//! rescheduled, or someone may have started a stale copy of its disk.
//!
//! A node cannot resolve either question locally, so it queries other nodes before it takes part in
//! consensus. The configuration styles of etcd, ZooKeeper and Consul are all translated into one
//! [`StartConfig`], which lists the addresses to query and says whether the node may bootstrap
//! ([`BootstrapMode`]).
//!
//! # Bootstrap or join
//!
//! A node whose directory already has an identity simply boots from it. A node with an empty
//! directory sends a [`Question`] to every known address twice a second, and decides as follows:
//!
//! 1. **If its cluster already exists, it joins.** It learns this from a response, or because a
//!    member connects to it in search of a missing peer. If a member is registered at its address,
//!    the node takes over that member's place. Otherwise, it requests to be added.
//! 2. **Once it knows that its cluster exists, it never bootstraps.** It records this on disk
//!    ([`StartState::Joining`]), so the rule holds even if it restarts while the cluster is
//!    unreachable.
//! 3. **Otherwise, it bootstraps if its configuration allows that.** It normally first listens for
//!    1.5 seconds in case an earlier cluster contacts it. If there are several initial members,
//!    each runs without a vote until *all* of the others have confirmed that they know of no
//!    earlier disk for it. A majority is not enough, because the nodes in that majority could all
//!    have been wiped.
//!
//! For example, suppose that `n1`, `n2` and `n3` are listed as the initial members:
//!
//! - On the first start, all three are empty. Each boots without a vote, the others confirm that it
//!   is new, and the cluster forms.
//! - Later, `n3` is wiped and restarted with the same flags. It again boots without a vote, but
//!   this time `n1` and `n2` remember its earlier disk. The cluster retires the old member ID, and
//!   `n3` joins under a new one.
//!
//! Wiped initial members that cannot reach anyone have no way of knowing about their cluster, and
//! will bootstrap a second one. Two safeguards limit the harm. A newly bootstrapped node stops if a
//! member of the earlier cluster contacts it ([`StartState::Disputed`]). In addition, each cluster
//! commits a random *identity*, and nodes with different identities reject each other's connections
//! even if their cluster IDs are equal.
//!
//! [`StartState`] shows the complete state machine.
//!
//! # Moving to a new address
//!
//! A member whose peer URLs have changed starts out *fenced*: it has no consensus connections, and
//! serves only its status. It sends its *progress*, which consists of a start number that increases
//! with every start and the durable position of its log. Its peers compare that with the last
//! progress they saw from this member.
//!
//! If the directory is behind, or if another process is running as the same member, the node is a
//! copy. It records that and exits ([`StartState::Rejected`]). It is admitted if no peer objects and
//! enough voters have responded, or if an administrator confirms the move. This requires no leader,
//! so it works even if all members move at once.
//!
//! # Driving the state machine
//!
//! [`Startup`] performs no I/O. The server and the simulator both act as its *driver*: they pass in
//! events and perform the actions that it returns. The *lane* is the part of the node that runs
//! consensus, and [`Startup`] decides when and how it is booted.
//!
//! ```text
//! StartConfig, FoundDirectory ---> +---------+
//! LaneView of the running lane --> | Startup | --> StartAction: query a node, store the
//! queries and responses ---------> +---------+     record, boot the lane, or exit
//! ```
//!
//! The transcripts in `tests/transcripts/startup` show complete examples. The detailed safety
//! arguments are in docs/decisions/0090-startup.md and 0091-addresses.md.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

mod action;
mod config;
mod context;
mod machine;
mod member;
mod message;
mod record;
mod search;
#[cfg(test)]
mod transcripts;
mod view;

pub use action::{BootPlan, End, LogLevel, StartAction, StartProblem};
pub use config::{
    AdmittedPeers, BootstrapMode, DEFAULT_TOKEN, Lookup, Return, Seed, StartConfig, StartPolicy,
    server_name,
};
pub use context::ProcessIdentity;
pub use machine::Startup;
pub use member::{LinkRejection, admission_hint};
pub use message::{
    AclProof, ClusterListing, Credential, Introduction, QUERY_TIMEOUT, QueryOutcome, QueryResponse,
    Question, SeedOutcome,
};
pub use metadata::token::ClusterToken;
pub use record::{FoundDirectory, StartRecord, StartState};
pub use view::LaneView;
