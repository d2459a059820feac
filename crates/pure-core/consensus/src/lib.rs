//! Raft, Multi-Paxos and Zab, implemented as deterministic state machines behind one interface.
//!
//! A *group* is a set of replicas, each on a different node, that must agree on a single log of
//! entries. If every replica applies the same entries in the same order, they all end up with the
//! same data. The difficulty is that nodes can crash and restart, and that the network can delay,
//! drop, duplicate and reorder messages.
//!
//! All three protocols give the same guarantee: once an entry is *committed* at an index, every
//! replica eventually has that entry at that index, and no later leader can replace it. The
//! guarantee does not depend on clocks or timeouts. The group makes progress as long as a majority
//! of its voters are running and can communicate.
//!
//! This page describes what the protocols have in common and how they differ. The [`raft`],
//! [`paxos`] and [`zab`] modules each walk through an election and a write in detail.
//!
//! # Driving a replica
//!
//! A replica ([`protocol::Protocol`]) performs no I/O, never reads a clock, and treats commands as
//! opaque bytes. The caller passes it one [`contract::Input`] at a time, together with the current
//! time, and the replica records the resulting work in a [`contract::Outbox`]:
//!
//! ```text
//!   Input                                     Outbox
//!   -----                                     ------
//!   a peer's message   \                  /   writes      append them to the disk log
//!   a proposal or read  \   +---------+  /    parcels     send them to peers
//!   a tick or timeout    >--| replica |-<     commit      apply entries up to this index
//!   a finished sync     /   +---------+  \    responses   complete proposals and reads
//!   end of turn        /                  \   lead        the leader has changed
//! ```
//!
//! The same inputs always produce the same outputs, so the server, the simulator and the model
//! checker all run this exact code. The [`contract`] module describes the caller's duties,
//! including the rule that a message is not sent until the state it reports is on disk.
//!
//! # Terminology
//!
//! The three papers use different words for the same ideas. Code that is shared by the protocols
//! uses the terms in the first column.
//!
//! | Shared code | Raft | Multi-Paxos | Zab |
//! |---|---|---|---|
//! | ballot: a round number and the node that owns it | term and its leader | ballot | epoch and its leader |
//! | promise: a durable pledge to reject lower ballots | `currentTerm` and `votedFor` | promised ballot | `acceptedEpoch` |
//! | place: a ballot and a log index | term and index | slot | zxid |
//!
//! A *quorum* is a majority of the voters. Every safety argument in this crate rests on the fact
//! that any two quorums have at least one voter in common.
//!
//! # Electing a leader
//!
//! An election has the same three steps in every protocol:
//!
//! 1. **Pre-vote.** A replica that has lost contact with the leader checks whether a quorum would
//!    support it. This step changes no persistent state, so a node that is partitioned from a
//!    healthy group cannot disrupt the leader.
//! 2. **Promise.** The candidate picks a new, higher ballot and collects promises from a quorum.
//!    Each replica syncs its promise to disk before it responds. From then on the previous leader
//!    cannot commit new entries, because every quorum includes a replica that rejects its ballot.
//! 3. **Recovery.** The previous leader may have committed entries that only some replicas have.
//!    The new leader must ensure that those entries stay in the log.
//!
//! The third step is where the protocols really differ. Raft elects only a replica that already has
//! every committed entry. Multi-Paxos elects any replica, which then merges the entries of a quorum
//! slot by slot. Zab also elects any replica, which then adopts the best log in the quorum as a
//! whole.
//!
//! | | Raft | Multi-Paxos | Zab |
//! |---|---|---|---|
//! | Pre-vote messages | `PreVote`, `PreVoteResponse` | `Canvass`, `CanvassResponse` | `Claim`, `CEpoch` |
//! | Promise messages | `Vote`, `VoteResponse` | `Prepare`, `Promise` | `NewEpoch`, `AckEpoch` |
//! | Who can win | a replica whose log is at least as up to date as those of a quorum | any voter | any voter |
//! | How the winner gets missing entries | it has all committed entries already | the promises carry them | it fetches the best log among the replicas that promised |
//! | How followers get the leader's log | they truncate conflicting entries and append the leader's | they accept each undecided slot again under the new ballot | they copy the leader's log, then accept all of it in the new epoch |
//! | Inherited entries are committed when | an entry of the new term is committed | a quorum has accepted them under the new ballot | a quorum has acknowledged `NewLeader` |
//! | New proposals are accepted | immediately | immediately | after the inherited entries are committed |
//! | A log can have gaps | no | yes, above the commit index | no |
//! | Replication messages | `Append`, `AppendResponse` | `Accept`, `Accepted` | `Proposal`, `Ack` |
//!
//! # Committing a write
//!
//! Once there is a leader, a write follows the same path in all three protocols, and only the
//! message names differ. It takes one network round trip and one disk sync, because the leader
//! replicates the entry while it is still writing its own copy.
//!
//! ```text
//!   caller            n1 (leader)                 n2                   n3
//!     |--- Propose ------>|                        |                    |
//!     |<-- Accepted ------|--- entry 7 ----------->|                    |
//!     |                   |--- entry 7 -------------------------------->|
//!     |                 sync                     sync                 sync
//!     |                   |<-- durable up to 7 ----|                    |
//!     |<-- commit 7 ------|                        |                    |
//!     |                   |--- commit 7 ---------->|                    |
//!     |                   |--- commit 7 ------------------------------->|
//! ```
//!
//! The entry is committed as soon as it is on the disks of any two of the three replicas, which
//! need not include the leader. `Accepted` only tells the caller where the entry was appended. The
//! write has succeeded if the entry that is later committed at that index has the same ballot. The
//! leader batches and pipelines entries, subject to the flow control in [`progress`].
//!
//! # Linearizable reads
//!
//! A leader can be deposed without noticing, so its local state may be stale. Reads therefore use
//! the read index protocol (Ongaro's dissertation, 6.4), which needs neither a log entry nor a
//! clock-based lease. The leader records its commit index, and then confirms that it is still the
//! leader by exchanging a round of heartbeats with a quorum. The read can be served from any state
//! that has applied the recorded index. A follower serves reads by requesting a read index from the
//! leader.
//!
//! A new leader does not know the true commit index until its inherited entries are committed, so
//! reads wait until then.
//!
//! # Other features
//!
//! These work in the same way under all three protocols:
//!
//! - **Check-quorum.** A leader steps down if it has not heard from a quorum for an election
//!   timeout.
//! - **Leader stickiness.** A replica does not support a candidate while it is in contact with a
//!   leader, except during a leadership transfer.
//! - **Leadership transfer.** The leader stops accepting proposals, brings the transferee up to
//!   date, and tells it to campaign immediately.
//! - **Scheduled elections.** The [`coordinator`] orders the candidates, which avoids most split
//!   votes.
//! - **Membership changes** use joint consensus. See [`members`].
//! - **Checkpoints.** Old entries are evicted from the in-memory [`log`]. A follower that still
//!   needs them must restore a checkpoint, which the caller transfers.
//! - **Disk loss.** A replica that has lost part of its log stops voting until it has been repaired
//!   from its peers. See [`repair`].
//!
//! # Invariants
//!
//! Labels such as I15 refer to the catalog in `docs/internals/invariants.md`. These conditions are
//! asserted in release builds too, because a crash does less harm than a wrong result. Input is
//! treated differently: an invalid message from a peer is dropped, and the reason is recorded in
//! the outbox.
#![cfg_attr(not(test), no_std)]

extern crate alloc;

pub mod contract;
mod election;
pub mod entry;
pub mod log;
pub mod members;
pub mod message;
pub mod paxos;
pub mod protocol;
pub mod raft;
mod replica;
pub mod zab;

pub use election::{coordinator, repair};
pub use members::quorum;
pub use message::kind;
pub use replica::progress;
