//! The traits that a data model implements. See `any-model/counter` for a minimal example.
//!
//! Methods have default implementations only where the default is correct for a simple data model,
//! that is, one without sessions, history compaction or sharding. Methods that deal with
//! permissions or resource limits never have a default, so that an implementation cannot overlook
//! them.

use crate::chunk::SnapshotError;
use crate::chunk::value::{ValueHandle, ValueNeeds};
use crate::request::error::{BadRequest, SeveralShards};
use crate::request::key_range::KeyRange;
use crate::request::meter::Meter;
use crate::request::rights::Need;
use crate::request::shards::{Route, Shards};
use crate::request::transfer::{Fingerprint, ItemHome, PageBuilder, TransferItem};
use crate::request::version::Version;
use crate::session::{SessionChange, SessionQuery, SessionStatus, Sessions};
use crate::summary::{AclCoverage, Alarm, LargeValues, Summary};
use alloc::vec::Vec;
use base::Revision;
use base::codec::Codec;
use base::codec::Reader;
use base::prng::Prng;
use bytes::Bytes;
use core::fmt::Debug;
use core::ops::ControlFlow;
use core::time::Duration;
use placement::sizing::LogSpace;

/// Properties shared by commands and queries, which a node inspects before it executes a request.
pub trait Operation: Codec + Clone + Debug {
    /// Calls `need` for each permission that the caller must have.
    fn each_need(&self, need: &mut dyn FnMut(Need));

    /// Returns true if the response is built in one piece and may be as large as the entire state.
    /// `in_parts` indicates that the caller can receive a large result as a stream instead.
    fn has_large_response(&self, in_parts: bool) -> bool;

    /// Returns the shards that must serve this request. Only called for keyspaces with more than
    /// one shard (see [`DataModel::SHARDED`]). A command must route to exactly one shard.
    fn route(&self, shards: &Shards) -> Result<Route, SeveralShards> {
        Err(shards.reject_keyspace())
    }

    /// Returns true if the caller may pick the shard to run this request on. Such a request only
    /// sees the keys in that shard, so it must not create keys.
    fn runs_in_any_shard(&self) -> bool {
        false
    }
}

/// A write request. Commands are replicated as log entries.
pub trait Command: Operation {
    /// Returns the operation name to record in the audit log.
    fn name(&self) -> &'static str;

    /// Returns the cluster version that introduced this command (for a compound command, its newest
    /// part). Nodes never propose a command at a lower cluster version.
    ///
    /// Implementations should not use a wildcard match, so that adding a command without a version
    /// is a compile error.
    fn since(&self) -> Version;

    /// Converts this command to the variant that supersedes it at the given cluster version. This
    /// keeps version checks out of the frontends, and prevents clients from bypassing a newer rule
    /// by sending the older variant.
    fn upgrade(&mut self, _version: Version) {}

    /// Makes the command fail if it would change a key outside the ranges that `writable` returns.
    /// Only needed for commands whose effects depend on the state, and so cannot be authorized in
    /// advance. Requires cluster version 4.
    fn confine(&mut self, _writable: &mut dyn FnMut() -> Vec<KeyRange>) {}

    /// Returns the class of log space that this command requires. This must be [`LogSpace::Writes`]
    /// if the command could ever store data.
    fn needed_space(&self) -> LogSpace;

    /// Returns true if this command may acquire a lock for a session. Such commands are temporarily
    /// rejected after the cluster may have lost track of existing lock holders.
    fn may_take_lock(&self) -> bool;

    /// Returns an upper bound on the bytes that this command stores in addition to its own size.
    fn copied_bytes(&self) -> usize;

    /// Returns true if the cost of applying this command is bounded by its size, regardless of the
    /// state. This is not the case for range operations or for ending a session, for example.
    /// Returning `false` is always safe, at the cost of a thread wakeup.
    fn has_bounded_work(&self) -> bool {
        false
    }

    /// Returns the approximate size of the keys and values in bytes, which is used to preallocate
    /// the log entry. Returning 0 is always safe.
    fn size_hint(&self) -> usize {
        0
    }

    /// Fills in fields that the client left unset and that must be identical on all replicas, such
    /// as the ID of a new session.
    fn complete(&mut self, _prng: &mut Prng, _session_ttl_min: Duration) {}

    /// Fills in the fields that determine this command's shard in a sharded keyspace. The ID of a
    /// new session is tagged with `rights` (see [`crate::session::marked_id`]).
    fn complete_for_shards(
        &mut self,
        _prng: &mut Prng,
        _rights: Option<u64>,
    ) -> Result<(), BadRequest> {
        Ok(())
    }

    /// Returns the ID of the session that this command ends, if any. Ending a session also deletes
    /// its keys.
    fn ended_session(&self) -> Option<i64> {
        None
    }

    /// Returns true if an unauthenticated caller may send this command while authentication is
    /// enabled. This is only meant for protocols where a client has to open a session before it can
    /// log in.
    fn precedes_login(&self) -> bool {
        false
    }

    /// Returns true if the response must be held back until [`DataModel::is_swept`] returns true.
    fn waits_for_sweep(&self) -> bool {
        false
    }
}

/// A read-only request.
pub trait Query: Operation {
    /// The response type.
    type Response;

    /// Returns the cluster version that introduced this query. Queries can be forwarded to other
    /// nodes, so they are rejected at lower cluster versions.
    fn since(&self) -> Version {
        Version::V1
    }

    /// Like [`Command::confine`], for a query that checks whether its caller may cause a change.
    fn confine(&mut self, _writable: &mut dyn FnMut() -> Vec<KeyRange>) {}

    /// Returns the query to send to other nodes instead of this one, if they may be unable to
    /// decode it at this cluster version. Its response must contain everything that this query
    /// returns.
    fn downgrade(&self, _: Version) -> Option<Self> {
        None
    }

    /// Returns true if this query inspects the local replica of the node that received it. Such a
    /// query is only forwarded if that node has no replica.
    fn is_about_replica(&self) -> bool {
        false
    }

    /// Returns true if this query lists the keys of a single session, which is needed to authorize
    /// a renewal of that session.
    fn lists_session_keys(&self) -> bool {
        false
    }

    /// Returns the part of this query that the leader must first serve from its session timers, if
    /// any.
    fn session(&self) -> Option<SessionQuery> {
        None
    }

    /// Continues this query with the leader's response to [`Query::session`]. Returns either the
    /// final response or a follow-up query that completes it.
    fn with_session(&self, _: SessionStatus, _: Revision) -> ControlFlow<Self::Response, Self> {
        ControlFlow::Continue(self.clone())
    }
}

/// The response to a command or a query.
pub trait Response: Codec + Clone + Debug {
    /// Returns the revision of the state that produced this response.
    fn revision(&self) -> Revision;

    /// Returns true if the request succeeded. A failed command has no effect.
    fn is_ok(&self) -> bool;

    /// Returns the approximate in-memory size in bytes. The result must be at least the encoded
    /// size, and must be the same in every build.
    fn bytes(&self) -> u64;

    /// Returns the keys if this is a response to [`DataModel::session_keys_query`].
    fn session_keys(&self) -> Option<&[Bytes]> {
        None
    }
}

/// A single state change, as delivered to watches. Clones share the underlying keys and values.
pub trait Change: Codec + Clone + Debug {
    /// Returns the key used to match this change against watches. See [`Filter::keys`].
    fn key(&self) -> &[u8];

    /// Returns the revision at which the change was made.
    fn revision(&self) -> Revision;

    /// Returns the size in bytes of the keys and values that this change holds in memory, or has to
    /// load before it can be sent.
    fn bytes(&self) -> u64;

    /// Registers the large values that this change refers to.
    fn need_values(&self, _needs: &mut ValueNeeds) {}

    /// Copies the large values into this change so that it can be sent. They must already be in
    /// memory.
    fn fill_values(&mut self) {}
}

/// Selects the changes that a watch receives. Watches with equal filters share their work.
pub trait Filter: Codec + Clone + Ord + Debug {
    /// The type of change being filtered.
    type Change: Change + 'static;
    /// A batch of complete revisions, shared by all watches that receive it.
    type Events;

    /// Calls `need` for each permission that the caller must have.
    fn each_need(&self, need: &mut dyn FnMut(Need));

    /// Returns a key range that covers every change this filter can match.
    fn keys(&self) -> KeyRange;

    /// Collects the matching `changes` into a batch. The input consists of complete revisions, in
    /// order.
    fn select<'a>(&self, changes: impl Iterator<Item = &'a Self::Change>) -> Self::Events;

    /// Returns the changes in a batch, in order.
    fn changes(events: &Self::Events) -> Vec<Self::Change>;

    /// Calls [`Change::need_values`] for every change in a batch.
    fn need_values(_events: &Self::Events, _needs: &mut ValueNeeds) {}

    /// Calls [`Change::fill_values`] for every change in a batch.
    fn fill_values(_events: &mut Self::Events) {}

    /// Returns a filter that matches everything `self` or `other` matches, in at least as much
    /// detail. A node that relays several watches uses this to fetch their changes together.
    #[must_use]
    fn cover(&self, other: &Self) -> Self;
}

/// A page of history, filtered for one watch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Page<Events> {
    /// The matching changes.
    pub events: Events,
    /// The revision to resume from. Once the entire history has been scanned, this is greater than
    /// the current revision, even if nothing matched.
    pub next: Revision,
    /// The number of keys and changes visited, as a measure of the cost of this page.
    pub visited: usize,
}

/// An error indicating that the requested history has been discarded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NotRetained {
    /// The oldest revision that can be watched.
    pub oldest: Revision,
}

/// The result of [`DataModel::apply`].
#[derive(Debug)]
pub struct Executed<R> {
    /// The response.
    pub response: R,
    /// Set if no client is waiting for the response, in which case it may be incomplete. An
    /// incomplete response is still too large to be cached (see
    /// [`base::limits::SEQUENCE_REPLY_BYTES_MAX`]), so the replicated state does not depend on
    /// whether a client is waiting.
    pub is_dropped: bool,
}

/// The replicated state of one shard.
///
/// Implementations must be deterministic: the state depends only on the commands applied and their
/// order. Clones must be cheap and share unmodified data.
pub trait DataModel: Checkpoint + Transfer + Default + Clone + Debug {
    /// The number that identifies this data model in log entries, checkpoints and backups. 0 is
    /// reserved.
    const SERVICE: u8;
    /// Whether a keyspace may have more than one shard. If so, its requests must implement
    /// [`Operation::route`].
    const SHARDED: bool = false;
    /// Whether this data model keeps large values on disk.
    const HAS_LARGE_VALUES: bool = false;
    /// Whether this data model has its own ACL system. While [`DataModel::protection`] reports that
    /// the ACLs are in use, they also restrict administrative commands in a cluster that has no
    /// users.
    const HAS_ACLS: bool;
    /// The maximum response size in bytes, enforced by [`Meter::respond`].
    const RESPONSE_BYTES_MAX: u64;
    /// The type of write requests.
    type Command: Command;
    /// The type of read requests.
    type Query: Query<Response = Self::Response>;
    /// The type of responses.
    type Response: Response;
    /// The type of watch filters.
    type Filter: Filter;

    /// Executes a command at the given log time, in milliseconds.
    ///
    /// Implementations must charge `meter` for every row visited, written or returned. A command
    /// that is rejected for exceeding the meter must have no effect. `is_awaited` reports whether a
    /// client of this node may be waiting for a large response. Its result differs between
    /// replicas, so it must not influence whether the command is rejected.
    fn apply(
        &mut self,
        command: &Self::Command,
        log_time: u64,
        is_awaited: &dyn Fn() -> bool,
        meter: &mut Meter,
    ) -> Executed<Self::Response>;

    /// Performs a dry run of [`DataModel::apply`] that registers the required large values with
    /// `meter` without changing the state. The command can be applied once all of these values are
    /// loaded, as long as the caller keeps them in memory.
    fn rehearse(
        &self,
        _command: &Self::Command,
        _is_awaited: &dyn Fn() -> bool,
        _meter: &mut Meter,
    ) {
    }

    /// Executes a query against the current state, charging `meter` like [`DataModel::apply`] does.
    /// The response must be discarded if a large value was missing. Implementations must return
    /// promptly once [`Meter::is_interrupted`] returns true.
    fn evaluate(&self, query: &Self::Query, meter: &mut Meter) -> Self::Response;

    /// Returns a copy of the state that produces the same results for all queries. The cost of this
    /// call must not depend on the size of the state.
    #[must_use]
    fn clone_for_reads(&self) -> Self {
        self.freeze()
    }

    /// Creates a meter for a single request against this state.
    fn meter(&self) -> Meter {
        Meter::new(self.stored_bytes(), Self::RESPONSE_BYTES_MAX)
    }

    /// Calls [`DataModel::evaluate`] with a fresh meter. All values must be in memory.
    fn query(&self, query: &Self::Query) -> Self::Response {
        let mut meter = self.meter();
        let response = self.evaluate(query, &mut meter);
        base::invariant!(I197, meter.needs.is_met(), "{query:?}");
        response
    }

    /// Returns the size of the values that are kept on disk.
    fn large_values(&self) -> LargeValues {
        LargeValues::default()
    }

    /// Sets [`crate::Limits::large_value_bytes`]. All replicas must use the same value.
    fn set_large_value_bytes(&mut self, _bytes: usize) {}

    /// Looks up a large value by its [`ValueHandle::name`], returning `None` if it is no longer
    /// stored. The name comes from another replica and is untrusted.
    fn value_named(&self, _name: &[u8]) -> Option<ValueHandle> {
        None
    }

    /// Returns a human-readable description of the named value, for operators.
    fn describe_value(&self, _name: &[u8]) -> alloc::string::String {
        Default::default()
    }

    /// Deletes the data that refers to the named value, after the value has been lost. The caller
    /// discards the history both before and after this call.
    fn discard_value(&mut self, _name: &[u8]) {}

    /// Returns an error response if the command would be rejected regardless of the state. Such a
    /// command does not need a log entry.
    fn rejection(&self, command: &Self::Command) -> Option<Self::Response>;

    /// Returns the response to a command that a sealed shard can serve without changing its state,
    /// or `None` if the command has to wait. Permissions are not checked again.
    fn respond_while_sealed(&self, _: &Self::Command) -> Option<Self::Response> {
        None
    }

    /// Returns the number of bytes that count towards the quota. Only data that clients can free
    /// should be included; anything else needs a separate limit.
    fn stored_bytes(&self) -> u64;

    /// Estimates how many bytes a command could add to [`DataModel::stored_bytes`] in the current
    /// state.
    ///
    /// Commands that add nothing are allowed even when the shard is full, so this must return 0 for
    /// every command that a client needs in order to delete data or release a lock. Implementations
    /// should not use a wildcard match.
    fn growth(&self, command: &Self::Command) -> u64;

    /// Returns the response to a command that was rejected for lack of space.
    fn no_space(&self) -> Self::Response;

    /// Offers a quota alarm to the data model. Returns true if the data model latches it, because
    /// its API guarantees that alarms stay active until a client disarms them. A latched alarm must
    /// be listed in the [`Summary`]. Alarms that are not latched clear automatically.
    fn latch_alarm(&mut self, _alarm: Alarm) -> bool {
        false
    }

    /// Returns all changes starting at revision `from`, in order.
    fn changes_since(
        &self,
        from: Revision,
    ) -> Result<impl Iterator<Item = <Self::Filter as Filter>::Change>, NotRetained>;

    /// Returns the changes that match `filter`, starting at revision `from`. The page covers at
    /// least one and at most `revisions_max` revisions.
    fn changes(
        &self,
        filter: &Self::Filter,
        from: Revision,
        revisions_max: usize,
    ) -> Result<Page<<Self::Filter as Filter>::Events>, NotRetained>;

    /// Returns the current revision, which increases with every watchable change.
    fn revision(&self) -> Revision;

    /// Returns the current statistics.
    fn summary(&self) -> Summary;

    /// Returns how many of [`Summary::keys`] exist even if no client has stored anything.
    fn builtin_keys(&self) -> u64 {
        0
    }

    /// Returns the level of protection provided by the data model's own ACLs.
    fn protection(&self) -> AclCoverage;

    /// Returns a hash of all client-visible state.
    fn hash(&self) -> u64;

    /// Increases the revision by `by` and discards the history, keeping the data. This is used
    /// after acknowledged writes have been lost, to avoid reusing revisions that clients have
    /// already seen.
    fn raise(&mut self, by: u64);

    /// Checks the invariants of the entire state, and stops the process on a violation. Used by
    /// tests and the simulator.
    fn validate(&self);

    /// Frees roughly `budget` changes that are no longer retained, and returns true if more remain.
    /// Sweeping never affects a response or the hash, so each replica can sweep at its own pace.
    fn sweep(&mut self, _budget: usize) -> bool {
        false
    }

    /// Returns true if [`DataModel::sweep`] has nothing left to free.
    fn is_swept(&self) -> bool {
        true
    }

    /// Returns the session table, if this data model has sessions. The leader tracks their expiry.
    fn sessions(&self) -> Option<&Sessions> {
        None
    }

    /// The mutable version of [`DataModel::sessions`].
    fn sessions_mut(&mut self) -> Option<&mut Sessions> {
        None
    }

    /// Returns the ID of the session that a command opened, given the command's response.
    fn opened_session(_response: &Self::Response) -> Option<i64> {
        None
    }

    /// Converts a change requested by the leader's session timers into a command.
    fn session_command(_change: SessionChange) -> Option<Self::Command> {
        None
    }

    /// Returns a query that lists the keys of a session, or of all sessions if the ID is
    /// [`crate::session::ALL_SESSIONS`].
    fn session_keys_query(_id: i64) -> Option<Self::Query> {
        None
    }
}

/// Serializes a state into chunks (see [`crate::chunk`]) and restores it from them.
///
/// The chunks must depend only on the applied commands, so that any replica can supply a chunk that
/// another replica is missing.
pub trait Checkpoint: Sized {
    /// The position at which the next chunk starts.
    type Cursor: Default + Clone + Debug;
    /// A partially restored state.
    type Partial: Debug;

    /// Returns a cheap copy of the state that can be encoded on another thread.
    #[must_use]
    fn freeze(&self) -> Self;

    /// Appends the data model's part of the head chunk.
    fn put_head(&self, out: &mut Vec<u8>);

    /// Encodes the next chunk of a frozen state, or returns `None` after the last chunk.
    /// Implementations may release data once it has been encoded.
    fn next_chunk(&mut self, cursor: &mut Self::Cursor) -> Option<Bytes>;

    /// Takes the large values referenced by the encoded chunks, in order. Called after the last
    /// chunk.
    fn take_values(_cursor: &mut Self::Cursor) -> Vec<ValueHandle> {
        Vec::new()
    }

    /// Like [`Checkpoint::take_values`], but for a restore. The values are still
    /// [`ValueHandle::awaited`].
    fn take_restored_values(_partial: &mut Self::Partial) -> Vec<ValueHandle> {
        Vec::new()
    }

    /// Starts a restore from the data that [`Checkpoint::put_head`] wrote at the given log time.
    /// All input is untrusted.
    fn take_head(head: &mut Reader, log_time: u64) -> Result<Self::Partial, SnapshotError>;

    /// Adds the items of the next chunk.
    fn add_chunk(partial: &mut Self::Partial, kind: u8, items: Reader)
    -> Result<(), SnapshotError>;

    /// Returns the restored state. The caller verifies its hash.
    fn finish(partial: Self::Partial) -> Result<Self, SnapshotError>;
}

/// Copies a state into the new shards of a rebuilt keyspace. Sessions are copied first, followed by
/// keys. History is not copied.
///
/// A new shard starts out in the default state, and must be able to write and restore a checkpoint
/// after every imported item.
pub trait Transfer {
    /// Adds sessions to `page`, starting at ID `from`. Returns true if all of them fit.
    fn export_sessions(&self, from: i64, page: &mut PageBuilder) -> bool;

    /// Adds keys to `page`, starting at `from`, until the page is full.
    fn export_keys(&self, from: &Bytes, page: &mut PageBuilder);

    /// Advances a new shard to a higher `revision`, keeping its items. Earlier revisions can no
    /// longer be watched.
    fn advance_to(&mut self, revision: Revision);

    /// Imports an exported item, which predates the shard's revision and log time. Items are
    /// untrusted and may be delivered more than once.
    fn import(&mut self, item: &TransferItem, log_time: u64) -> Result<(), SnapshotError>;

    /// Adds the current value of one key to `page`, or its deletion if it does not exist. Returns
    /// false if the page is full. Only data models that are rebuilt online implement this.
    fn export_changed_key(&self, _key: &Bytes, _page: &mut PageBuilder) -> bool {
        true
    }

    /// Like [`Transfer::export_changed_key`], but for a session.
    fn export_changed_session(&self, _id: i64, _page: &mut PageBuilder) -> bool {
        true
    }

    /// Removes an imported key or session, if it exists, without creating a revision. Removing a
    /// session does not remove its keys, because their deletions are copied separately.
    fn remove_imported(&mut self, _item: &ItemHome) {}

    /// Returns a fingerprint of all exported data.
    fn fingerprint(&self) -> Fingerprint;

    /// Restarts the TTL of every session, to make up for renewals that were not recorded.
    fn restart_sessions(&mut self, log_time: u64);

    /// Revokes write access from all connections, in data models that bind sessions to connections.
    /// A sealed shard cannot record that a session moved to another connection, so it has to assume
    /// that all of them did. Clients must reconnect once the shard or its successor is open.
    fn detach_sessions(&mut self) {}

    /// Ends all sessions, because their clients may be relying on locks that this state has no
    /// record of.
    fn end_sessions(&mut self, log_time: u64);

    /// Returns how long a disconnected client may still believe that it holds a lock, in
    /// milliseconds.
    fn lock_lifetime_ms(&self) -> u64;
}
