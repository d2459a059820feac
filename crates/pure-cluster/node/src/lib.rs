//! The logic of a Trimaran node, written as a deterministic state machine that performs no I/O.
//!
//! A node replicates many consensus groups at once. Group 0, the *metadata group*, stores the
//! cluster's members, keyspaces and users. Every other group replicates one *shard* of a keyspace;
//! group 1 is the only shard of the keyspace `default`. The `consensus` crate implements Raft,
//! Multi-Paxos and Zab for a single group. This crate adds everything that the papers leave out:
//! sharing a disk and a network between groups, routing and authorizing requests, checkpoints,
//! watches, membership management, and recovery from disk faults.
//!
//! This page describes [the structure of a node](#structure), [the path of a
//! write](#the-path-of-a-write) and [how a damaged log is repaired](#repairing-a-damaged-log). It
//! uses the vocabulary of Raft, except that a *ballot* stands for a Raft term, a Paxos ballot or a
//! Zab epoch, and a *checkpoint* is a snapshot on disk.
//!
//! # Structure
//!
//! Bugs in distributed systems tend to depend on timing, which makes them hard to reproduce. This
//! crate therefore has no access to clocks, sockets, files or threads. All of a node's state lives
//! in a [`Lane`](lane::Lane): a set of replicas that share one write-ahead log (WAL) and one event
//! loop. A *driver* passes [events](event::Event) to the lane and performs the
//! [actions](event::Action) that come back. The `server` crate is the driver for real hardware. The
//! `sim` crate drives the same code with simulated disks and networks, and can replay any run from
//! its seed.
//!
//! ```text
//!                     driver (server or sim)
//!                   Event |          ^ Action
//! +-----------------------v----------+------------------------+
//! | lane       dispatches events, batches output              |
//! |                                                           |
//! | pipeline   authorize -> route -> execute                  |
//! | control    membership, placement, failure detection,      |
//! |            repair, job scheduling                         |
//! |                                                           |
//! | host       +----------+ +----------+ +----------+         |
//! |            | metadata | | default  | | shard 7  |  ...    |
//! |            +----+-----+ +----+-----+ +----+-----+         |
//! |                 +------------+------------+               |
//! |            one WAL, one set of connections to each peer   |
//! +-----------------------------------------------------------+
//! ```
//!
//! Each box in the host is a *replica*, this node's copy of one group. It consists of a consensus
//! protocol instance, a [state machine](state), and the reads, writes and watches that are in
//! progress.
//!
//! The lane works in *turns*. In each turn, the driver delivers all pending events and then ends
//! the turn. The lane then starts a single WAL write for all groups and sends its messages in
//! batches, so the number of syncs does not grow with the number of requests or shards. Slow work,
//! such as writing a checkpoint, runs outside the event loop as a [job].
//!
//! The modules are layered. Each one may use only the modules below it in this table:
//!
//! | Module | Responsibility |
//! |---|---|
//! | [`lane`] | The event loop, and [opening a data directory](lane::boot). |
//! | `control` | Membership, shard placement, failure detection and repair. |
//! | `pipeline` | Authorizing, routing and executing requests. |
//! | `host` | The set of replicas, and the WAL and network that they share. |
//! | `replica` | The log, writes, reads, watches and checkpoints of one group. |
//! | [`disk`] | Checkpoint bookkeeping, free space and stall detection. |
//! | [`peer`] | Messages and connections between nodes. |
//! | [`event`] | The interface between a lane and its driver. |
//! | [`job`] | Background work. |
//! | [`state`] | The replicated state machines, and their shares of the time and memory. |
//! | [`request`] | Request and response types. |
//!
//! # The path of a write
//!
//! A client can send a write to any node. In this example, it picks a follower in a group of three.
//! The other follower is not shown.
//!
//! ```text
//! client         follower                       leader
//!   |-- put ------->| authorize, route, admit      |
//!   |               |-- forward (ballot 3) ------->| append at index 8
//!   |               |<-- position (8, ballot 3) ---|
//!   |               |<-- entry 8 ------------------| start WAL write
//!   |               | write and sync WAL           | WAL synced
//!   |               |-- acknowledge 8 ------------>| quorum: commit, apply
//!   |               |<-- commit index 8 -----------|
//!   |               | apply entry 8                |
//!   |<-- response --|                              |
//! ```
//!
//! 1. **Admit.** The driver delivers [`Event::Request`](event::Event::Request). The lane checks the
//!    caller's permissions and finds the shard that owns the key. If no local replica can serve
//!    that shard, the lane proxies the request to a node that can. Otherwise it encodes the
//!    command, and checks it against the quota and the available disk space.
//! 2. **Propose.** A leader appends the command to its log. A follower forwards the command to the
//!    leader, which responds with the index and ballot of the new entry. If no leader is known, the
//!    write is *parked* until one is elected or the request times out.
//! 3. **Persist and replicate.** At the end of the turn, the leader starts its WAL write and sends
//!    the entry to the followers at the same time. It counts its own copy towards the quorum only
//!    after the sync.
//! 4. **Acknowledge.** Every WAL record has a log sequence number (LSN), and every protocol message
//!    is tagged with the LSN that it depends on. The lane holds the message back until the WAL is
//!    durable up to that LSN. A follower therefore cannot acknowledge an entry, or grant a vote,
//!    that a crash could erase.
//! 5. **Commit and apply.** Once a quorum has stored the entry, the protocol commits it. Every
//!    replica applies committed entries to its state machine in log order.
//! 6. **Respond.** The node that accepted the write waits until it has applied the entry's index.
//!    If the applied entry has the expected ballot, it is the client's write, and the lane returns
//!    the result in [`Action::Respond`](event::Action::Respond).
//!
//! A write must not be applied twice, so a node retries it only if the first attempt can never
//! commit. That is the case if the leader reports that it did not propose the write, if a different
//! entry was committed at its index, or if the log has moved on to a later ballot without it.
//! (Under Multi-Paxos, the last case relies on the rule for stale entries in [`consensus::paxos`].)
//! When the node cannot tell, the client gets an [unknown outcome](event::UnknownOutcome) rather
//! than a failure.
//!
//! A linearizable read does not go through the log. The replica obtains a read index from the
//! leader, waits until it has applied that index, and then reads its local state. All reads for a
//! group in the same turn share one read index.
//!
//! # Repairing a damaged log
//!
//! Consensus protocols assume that a replica never forgets a vote or an entry that it has
//! acknowledged. Real disks break that assumption. A replica that continued with an incomplete log
//! could vote twice in one term, or help elect a leader that is missing a committed write. The
//! protocols do tolerate replicas that have *stopped*, however. A node with a damaged log therefore
//! counts towards no quorum, as if it had stopped, until it can no longer contradict anything that
//! it may have forgotten.
//!
//! This section uses the following terms. ([`Note::Repair`](event::Note::Repair) is unrelated to
//! log repair, and reports automatic changes to the membership.)
//!
//! | Term | Meaning | Consequence |
//! |---|---|---|
//! | torn write | A crash interrupted a write that was not yet durable. | The partial write is discarded. Nothing depended on it. |
//! | damaged | Data that was durable has changed or is missing. | A damaged log is quarantined and repaired. |
//! | quarantined | The files of a damaged log have been renamed, and are no longer part of the WAL. | They are kept until the repair finishes. |
//! | rolled back | The data directory is intact, but is an older copy. | The log is kept, and repaired once a leader notices. |
//! | under repair | The node is catching up after damage or a rollback. | It follows the leaders, but does not vote. |
//! | wiped | The node has returned with an empty disk. | It rejoins under a new ID and does not vote under its old one, with [one exception](#limits). |
//! | diverged | A quorum has committed different entries than this node. | The node stops serving and waits for an operator. |
//!
//! ## Steps
//!
//! 1. **Detect.** The WAL records how far it was durable. At startup, an unreadable record after
//!    that point is a torn write, and one at or before that point is damage. A log is also damaged
//!    if it no longer reaches back to a usable checkpoint.
//! 2. **Quarantine.** The node writes the *repair marker*, a file named `node.healing`. It then
//!    renames the log files and starts an empty log. It does not salvage the readable records,
//!    because an unreadable one may have been a vote or a truncation. The marker is written first,
//!    so a crash can never leave an empty log that looks healthy.
//! 3. **Restart without voting.** Each replica resumes from its newest intact checkpoint, which
//!    contains only committed data. All groups share the WAL, so all replicas on the node are
//!    non-voting while the marker exists. They receive and apply entries, but they do not vote or
//!    campaign, and their acknowledgements count towards no quorum.
//! 4. **Catch up.** The leader sends entries or a checkpoint, as it would to any lagging follower.
//!    Meanwhile, each replica polls its peers for their term and their last log index. It has
//!    caught up when the three conditions below hold.
//! 5. **Persist a vote.** Once every replica has caught up, each Raft replica that has no vote in
//!    its current term records a vote for that term's leader. A Multi-Paxos or Zab replica has
//!    already written a promise to its leader.
//! 6. **Finish.** When those votes are durable, the node deletes the quarantined files and then the
//!    marker. Its replicas become ordinary voters again, and the lane emits
//!    [`Note::RepairFinished`](event::Note::RepairFinished).
//!
//! The conditions in step 4 are:
//!
//! 1. *Every* other voter has reported its term since the repair began, and the *intact* voters
//!    (those that do not report themselves as non-voting) form a quorum without this replica. That
//!    quorum must have been polled after every non-voting peer reported.
//! 2. The replica follows a leader whose term `T` is at least as high as the term that any peer
//!    has reported.
//! 3. The replica has durably stored that leader's log, up to the last index in the leader's
//!    report. Under Zab, it has also accepted the leader's history.
//!
//! ## Why this is safe
//!
//! The replica may have forgotten votes and acknowledgements. The repair ensures that it honors
//! both anyway. The argument is given for Raft first.
//!
//! *Votes.* A candidate persists its term before it requests votes. Any candidate that this replica
//! voted for has therefore reported that term or a later one, so no forgotten vote that still
//! matters is for a term above `T`. (A candidate that has lost its own log is no longer
//! campaigning. If it won, its term is known to a quorum, which overlaps the quorum that was
//! polled afterwards.) The replica is now in term `T` and has voted for the winner, so it
//! can never cast a conflicting vote or accept entries from an older leader.
//!
//! *Acknowledgements.* Suppose that an entry was committed with this replica's acknowledgement. If
//! that happened before term `T`, the leader of `T` has the entry, by Leader Completeness (Raft,
//! section 5.4). If it happened during `T`, the leader has it too, because a leader never truncates
//! its own log. Either way, the entry is at or before the last index that the leader reported, so
//! the replica has stored it again.
//!
//! *Multi-Paxos.* `T` is only the round of a ballot. An acceptor promises each round to only one
//! proposer, so a round has at most one winner, and a forgotten promise to a rival in round `T` is
//! harmless. The leader's last index includes slots that are not chosen yet, and
//! the replica must have accepted those under the leader's ballot.
//!
//! *Zab.* Only one candidate can get a quorum of promises for an epoch, so a forgotten promise to a
//! rival in epoch `T` is harmless. The leader's history contains every committed entry. By
//! accepting it, the replica also restores the accepted epoch that elections compare.
//!
//! [`consensus::repair`] has the details.
//!
//! It would not be enough to poll a majority. Consider five nodes, where `A` leads term 4:
//!
//! ```text
//! 1. E campaigns in term 5, receives R's vote, and becomes unreachable.
//! 2. R's log is damaged, and R forgets that vote.
//! 3. R polls A, B and D, which all report term 4. R starts voting again.
//! 4. A commits an entry with acknowledgements from B and R.
//! 5. E returns, and wins term 5 with D's vote, its own, and R's old one.
//!    E does not have the committed entry.
//! ```
//!
//! Because `R` must also wait for `E`, it learns about term 5 and never acknowledges that entry.
//!
//! ## Which faults are repaired
//!
//! | Fault | Result |
//! |---|---|
//! | Durable log records, the log files or the record of where the log starts are damaged or missing (`RecoverError::loss` returns a description). | The log is repaired. |
//! | A group's log has a gap, or does not reach back to a usable checkpoint (`BootError::Log` with `EntryFault::Gap`). | The log is repaired. |
//! | Either of the above happens on the only voter of the metadata group. | The node has no peers to repair from, and refuses to start with that error. |
//! | A disk operation fails, a key is missing, a record fails authentication, or a file belongs to another node or a newer release. | The node refuses to start. The data may be intact, so it is not quarantined. |
//! | The metadata assigns the node a shard that has a log but no checkpoint files, and that log alone cannot rebuild the state. | The running node stops with [`Halt::MissingCheckpoints`](event::Halt::MissingCheckpoints). |
//!
//! Large values are stored outside the log. The *scrubber*, a background task, slowly rereads them
//! so that damage is found while an intact copy still exists on this node or on a peer.
//!
//! ## Limits
//!
//! Damage to the very last write can be mistaken for a torn write, because only a later record
//! proves that a write was durable. The WAL appends such a record once it has been idle for 100 ms
//! (longer on a slow disk). If the node crashes before that and the same write is also damaged, the
//! node discards the write and keeps voting, even if it had acknowledged it. See
//! [`mod@journal::recover`].
//!
//! A wiped node is recognized because the metadata group has registered a different disk for its
//! ID. The initial members of a new cluster have to vote before their disks can be registered. If
//! one of them loses its disk in between, it can return under its old ID and vote again, which can
//! elect two leaders in one term or lose an acknowledged write. This window normally closes some
//! tens of milliseconds after the cluster's first election. See "Detecting an earlier disk" in the
//! `startup` crate.
//!
//! A repair needs a quorum of intact voters in every group. A group without an intact quorum elects
//! no leader. This can result from one damaged log if another voter is down, or if the group has
//! fewer than three voters. If the quorum cannot be brought back, an operator must run `trimaran
//! recover`, which can still [read the quarantined logs](disk::stable::readable).
//!
//! The node regains its votes in all groups at once. A single shard that cannot be repaired
//! therefore keeps it from voting in any group, until `trimaran recover shards` replaces that
//! shard.
//!
//! Every other voter must also be reachable at least briefly, and for longer if it reports a term
//! above the leader's. A permanently dead voter blocks the
//! repair until it is removed, for example with `trimaran member remove`. The removal itself needs
//! a quorum without the dead voter and the node under repair. A group of three has no such quorum,
//! and needs `trimaran recover`.
//!
//! A rolled-back data directory looks intact to its own node. The leader notices that the
//! follower's log ends before an entry that the follower has acknowledged, and notifies the
//! follower. Provided that the group has a quorum without it, the node then writes the marker,
//! stops voting, and continues from step 4 with the log that it has. If the node votes before any
//! leader notices, two replicas can commit different entries at the same index. Replicas detect
//! this by comparing their *leadership histories*, which list the first index, the ballot and a
//! checksum of the first entry for each of the last 16 leaderships in the applied log. The node
//! that a quorum contradicts has [diverged](event::Note::Diverged).
#![cfg_attr(not(test), no_std)]

extern crate alloc;

mod control;
pub mod disk;
pub mod event;
#[cfg(test)]
#[path = "../tests/suite/harness/fixtures.rs"]
mod fixtures;
mod host;
pub mod job;
pub mod lane;
pub mod peer;
mod pipeline;
mod replica;
pub mod request;
pub mod state;
