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
//! A node whose directory already belongs to a member boots from it, but may not take part in
//! consensus right away. It stays fenced if it [has moved](#moving-to-a-new-address), and exits
//! again if it was rejected or disputed earlier. An initial member that has never voted resumes the
//! search below, and its directory is discarded if it joins under a new ID ([`BootPlan::Join`]). A
//! removed member may search for its cluster again ([`Return`]).
//!
//! A node with an empty directory sends a [`Question`] to every known address twice a second, and
//! decides as follows:
//!
//! 1. **If its cluster already exists, it joins.** If a member is registered at its address but has
//!    never run, the node starts as that member. If that member has run on another disk, the
//!    cluster retires its ID and gives the node a new ID with the same name, URLs and role. If
//!    there is no such member, the node requests to be added.
//! 2. **Once it knows that its cluster exists, it does not bootstrap.** It records this on disk
//!    ([`StartState::Joining`]), so that the rule still holds if it restarts while the cluster is
//!    unreachable. A restart does lose this knowledge if the write failed ([`Startup::on_stored`]),
//!    or if the record is missing or unreadable ([`FoundDirectory::record`]).
//! 3. **Otherwise, it bootstraps if its configuration allows that.** It normally first listens for
//!    1.5 seconds in case an earlier cluster contacts it. If there are several initial members,
//!    each runs without a vote until *all* of the others have confirmed that they know of no
//!    earlier disk for it. A majority is not enough, because the nodes in that majority could all
//!    have been wiped.
//!
//! Any of the following shows the node that its cluster exists:
//!
//! - A server at one of its join addresses belongs to a cluster that has formed.
//! - A peer lists a member at this node's address, and the peer's cluster either has the ID that
//!   this node's configuration produces, or is a continuation of that cluster (see below).
//! - A member of the cluster with that ID contacts the node in search of a missing peer.
//!
//! Contact from an unrelated cluster is not enough, because any cluster may once have had a member
//! at this address.
//!
//! A cluster ID is derived from the cluster token and the initial members. If either has changed,
//! the node's own cluster has a different ID than its flags produce. The node treats a cluster as a
//! *continuation* of its own in these cases:
//!
//! - It was restored from a backup with this node's token. A restore generates a new
//!   [`ClusterToken`], but that still contains the token that was configured.
//! - It has this node's token, and the member at this address has run before. This happens when the
//!   addresses in the flags have changed.
//! - The peer reports no token, for example after `trimaran recover quorum`, and the member at this
//!   address has run before.
//!
//! The node does not listen first if [`StartPolicy::listens_first`] is false, or if it is one of
//! several initial members and has a loopback address. A sole initial member listens before it
//! boots. Several initial members boot without a vote, and keep listening and querying while they
//! run.
//!
//! ## Detecting an earlier disk
//!
//! Each data directory has an *incarnation*, a random number that is chosen when the directory is
//! created. Every member registers its incarnation in the metadata group. A node with a new
//! directory queries its peers, which look up its member ID in their applied metadata and in the
//! log entries after it. If any peer reports a different incarnation, the node never votes under
//! that ID.
//!
//! A node that joins votes only after its own incarnation is registered. The initial members of a
//! new cluster have to vote before that, because registration needs a leader. They rely on the
//! unanimous confirmation in step 3 instead, and each persists the others' incarnations first.
//!
//! For example, suppose that `n1`, `n2` and `n3` are listed as the initial members:
//!
//! - On the first start, all three are empty. Each boots without a vote, the others confirm that it
//!   is new, and the cluster forms.
//! - Later, `n3` is wiped and restarted with the same flags. It again boots without a vote under
//!   its old ID, while it keeps querying. This time, `n1` and `n2` report its earlier incarnation.
//!   The cluster retires the old ID, and `n3` discards its new directory and boots again under a
//!   new ID.
//!
//! ## When a second cluster can form
//!
//! If the configuration lists the initial members, a wiped initial member that cannot reach the
//! others waits without a vote. A second cluster then forms only if *all* initial members are
//! wiped, they can reach each other, and none of them learns of the earlier cluster in time. That
//! includes a wiped sole initial member whose cluster has since grown.
//!
//! The same holds for [`BootstrapMode::Expected`] if every server has the same join addresses and
//! there are as many of them as expected servers. Otherwise the list is not fixed, and any group of
//! empty servers of the expected size can form a cluster unless one of them learns of an existing
//! cluster in time. The group may consist of one wiped member and some new servers.
//!
//! Two safeguards limit the harm. A newly bootstrapped node stops if a member that joined an
//! earlier cluster with the same cluster ID contacts it ([`StartState::Disputed`]). This safeguard
//! ends after 10 minutes, or as soon as a member joins the new cluster, so that a stray node cannot
//! stop a cluster that is in use. In addition, each cluster commits a random *cluster identity*,
//! and nodes with different cluster identities reject each other's connections even if their
//! cluster IDs, which are derived from the flags, are equal.
//!
//! [`StartState`] shows the main transitions of the state machine.
//!
//! # Moving to a new address
//!
//! A member whose peer URLs have changed starts out *fenced*: it has no consensus connections, and
//! serves only its status. It sends its *progress*, which consists of a start number that increases
//! with every start and the durable position of its log. Its peers compare that with the last
//! progress they saw from this member.
//!
//! If the directory is behind, or if another process is running as the same member, the node is a
//! copy. It records that and exits ([`StartState::Rejected`]). Otherwise, it is admitted if no peer
//! objects and one of the following holds:
//!
//! - Every majority that includes this member also includes another voter that has agreed to the
//!   move. With three voters, both of the others must agree. With five, three of the other four
//!   must.
//! - The member forms a majority with voters that already have its new address in their metadata or
//!   configuration. With three voters, one such voter is enough.
//! - An administrator confirms the move.
//!
//! None of this requires a leader, so it works even if all members move at once.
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
//! arguments are in docs/design/membership.md.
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
