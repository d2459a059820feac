//! The request pipeline: the stages that a request passes through on its way to a replica.
//!
//! A client can send any request to any node. Each stage either passes the request on, rejects it,
//! or takes ownership of it and responds later. No stage ever blocks.
//!
//! ```text
//!   request --> authorizer --> router --+--> execute --> local replica --+
//!                                       |                                +--> response queue
//!                                       +--> another node's pipeline ----+
//! ```
//!
//! - [`authorizer`] checks the caller's permissions.
//! - [`router`] maps the keys to a shard, and forwards the request if no local replica can serve
//!   that shard.
//! - [`execute`] enforces size and space limits, and hands the request to the replica.
//!
//! # Example: a write
//!
//! A client sends a put to node A. The key belongs to a shard that has replicas on B, C and D, and
//! is led by C.
//!
//! 1. A authorizes the put, and records the auth revision that it used.
//! 2. A has no replica of the shard, so it admits the request and forwards it to a node that has
//!    one. It prefers the leader, but suppose that it picks B.
//! 3. B runs the request through its own pipeline as a subrequest. It checks the quota and the disk
//!    space, and passes the command to its replica.
//! 4. B's replica is a follower, so it forwards the command to C, which appends it to the log and
//!    replicates it.
//! 5. The entry commits. B applies it and sends the result to A, which responds to the client.
//!
//! A linearizable read takes the same route, except that B waits until it has applied a read index
//! from the leader, and then reads its own state. Reads with weaker consistency can often be served
//! immediately.
//!
//! # Responses
//!
//! All responses go into one queue, which the lane drains. On the way out, a response may have to
//! wait for large values to be loaded from disk ([`values`]) or for a background job
//! ([`expensive_reads`]). When a stage needs the result of another request, it queues a
//! *subrequest* along with a continuation that receives the response ([`subrequests`]).
//!
//! Watches are managed by the [`watch_table`], and ZooKeeper's ordered connections by
//! [`connection`].
//!
//! The stages access replicas through `host`, and may use every module below it.

pub(crate) mod authorizer;
pub(crate) mod connection;
pub(crate) mod execute;
pub(crate) mod expensive_reads;
pub(crate) mod protection;
pub(crate) mod revocations;
pub(crate) mod router;
pub(crate) mod subrequests;
pub(crate) mod values;
pub(crate) mod watch_table;
