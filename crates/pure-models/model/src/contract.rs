//! The traits that a data model implements. `any-model/counter` is the smallest example.
//!
//! A method has a default only if a data model without sessions, history to free or several shards needs nothing else.
//! Rights and bounds have none.

use crate::chunk::SnapshotError;
use crate::chunk::value::{ValueHandle, ValueNeeds};
use crate::request::error::{BadRequest, SeveralShards};
use crate::request::key_range::KeyRange;
use crate::request::meter::Meter;
use crate::request::rights::Need;
use crate::request::shards::{Route, Shards};
use crate::request::transfer::{Fingerprint, PageBuilder, TransferItem};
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
use placement::sizing::LogRoom;

/// What a node must know of any request before it executes it.
pub trait Operation: Codec + Clone + Debug {
    /// Calls `need` for each permission that the caller must have.
    fn each_need(&self, need: &mut dyn FnMut(Need));

    /// Whether the response is built in one piece and may be as large as the whole state. `in_parts`: the caller can
    /// receive a large result as a stream.
    fn has_large_response(&self, in_parts: bool) -> bool;

    /// The shards that it needs, of a keyspace with more than one ([`DataModel::SHARDED`]). A command needs exactly one.
    fn route(&self, shards: &Shards) -> Result<Route, SeveralShards> {
        Err(shards.refuse_keyspace())
    }

    /// Whether its caller may choose the shard. It then sees only the keys of that shard, so it must create none.
    fn runs_in_any_shard(&self) -> bool {
        false
    }
}

/// A change of the state: the content of a log entry.
pub trait Command: Operation {
    /// The name of the operation, for the audit log.
    fn name(&self) -> &'static str;

    /// The version that introduced it, or the newest of its parts. No node proposes it at a lower cluster version.
    /// Match without a wildcard, so that a new kind does not compile until it names its version.
    fn since(&self) -> Version;

    /// Replaces it with the kind that supersedes it at this cluster version. A frontend then needs no knowledge of the version,
    /// and a client cannot evade a newer rule by sending the older kind.
    fn upgrade(&mut self, _version: Version) {}

    /// The room that the logs must have for it: [`LogRoom::Writes`] if it stores something in any state.
    fn needed_room(&self) -> LogRoom;

    /// Whether it may give a lock to a session. It is refused for a while after the holders of locks may have been forgotten.
    fn may_take_lock(&self) -> bool;

    /// The most bytes that applying it stores beyond its own size.
    fn copied_bytes(&self) -> usize;

    /// Whether its own size bounds its work in any state. That of a range or of the end of a session depends on the state.
    /// `false` is always allowed, and costs the wake-up of a thread.
    fn has_bounded_work(&self) -> bool {
        false
    }

    /// Roughly how many bytes of keys and values it has, so that its entry is allocated once. 0 is always allowed.
    fn size_hint(&self) -> usize {
        0
    }

    /// Fills in what the client left open and all replicas must agree on, such as the id of a new session.
    fn complete(&mut self, _prng: &mut Prng, _session_ttl_min: Duration) {}

    /// Fills in what decides its shard, in a keyspace with more than one. The id of a new session gets the mark of `rights`
    /// ([`crate::session::marked_id`]).
    fn complete_for_shards(
        &mut self,
        _prng: &mut Prng,
        _rights: Option<u64>,
    ) -> Result<(), BadRequest> {
        Ok(())
    }

    /// The session that it ends, together with that session's keys.
    fn ended_session(&self) -> Option<i64> {
        None
    }

    /// Whether a caller without a user may send it while authentication is enabled. Only for a protocol in which a
    /// session begins before its client can log in.
    fn precedes_login(&self) -> bool {
        false
    }

    /// Whether its response waits until [`DataModel::is_swept`].
    fn waits_for_sweep(&self) -> bool {
        false
    }
}

/// A read of the state.
pub trait Query: Operation {
    /// What it is answered with.
    type Response;

    /// The version that introduced it. Nodes forward queries, so none is accepted at a lower cluster version.
    fn since(&self) -> Version {
        Version::V1
    }

    /// Whether it is about the replica of the node that received it. Another node answers only if there is none.
    fn is_about_replica(&self) -> bool {
        false
    }

    /// Whether it lists the keys of one session, as the check of the rights to renew that session does.
    fn lists_session_keys(&self) -> bool {
        false
    }

    /// What the leader must answer first, from its timers.
    fn session(&self) -> Option<SessionQuery> {
        None
    }

    /// Follows the leader's answer to [`Query::session`], with the response or with a query that completes it.
    fn with_session(&self, _: SessionStatus, _: Revision) -> ControlFlow<Self::Response, Self> {
        ControlFlow::Continue(self.clone())
    }
}

/// The response to a command or a query.
pub trait Response: Codec + Clone + Debug {
    /// The revision of the state that gave it.
    fn revision(&self) -> Revision;

    /// Whether the request succeeded. A command that failed has changed nothing.
    fn is_ok(&self) -> bool;

    /// Its approximate size in memory, and no less than that of its encoding. It is the same in every build.
    fn bytes(&self) -> u64;

    /// The keys, if it answers [`DataModel::session_keys_query`].
    fn session_keys(&self) -> Option<&[Bytes]> {
        None
    }
}

/// One change of the state, as watches see it. A clone shares its keys and values.
pub trait Change: Codec + Clone + Debug {
    /// The key by which watches find it; see [`Filter::keys`].
    fn key(&self) -> &[u8];

    /// The revision that it belongs to.
    fn revision(&self) -> Revision;

    /// The bytes of the keys and values that it keeps in memory, or needs there to be sent.
    fn bytes(&self) -> u64;

    /// Asks for its large values.
    fn need_values(&self, _needs: &mut ValueNeeds) {}

    /// Copies its large values, which must be in memory, so that it can be sent.
    fn fill_values(&mut self) {}
}

/// Selects the changes that a watch receives. Watches with equal filters share their work.
pub trait Filter: Codec + Clone + Ord + Debug {
    /// What it selects from.
    type Change: 'static;
    /// A batch of whole revisions, which all watches that receive it share.
    type Events;

    /// Calls `need` for each permission that the caller must have.
    fn each_need(&self, need: &mut dyn FnMut(Need));

    /// A range that holds the key of every change that the watch may want.
    fn keys(&self) -> KeyRange;

    /// Makes a batch of those `changes` that the watch wants. They are whole revisions, in order.
    fn select<'a>(&self, changes: impl Iterator<Item = &'a Self::Change>) -> Self::Events;

    /// The changes of a batch, in order.
    fn changes(events: &Self::Events) -> Vec<Self::Change>;

    /// [`Change::need_values`] for a batch.
    fn need_values(_events: &Self::Events, _needs: &mut ValueNeeds) {}

    /// [`Change::fill_values`] for a batch.
    fn fill_values(_events: &mut Self::Events) {}

    /// A filter that selects all that this one and `other` select, in as much detail. A node that relays several
    /// watches asks for that.
    #[must_use]
    fn cover(&self, other: &Self) -> Self;
}

/// A page of history, filtered for one watch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Page<Events> {
    /// The matching changes.
    pub events: Events,
    /// The revision at which to resume. It is above the current revision once all history was examined, even if
    /// nothing matched.
    pub next: Revision,
    /// How many keys and changes were visited: the cost of the page.
    pub visited: usize,
}

/// The requested history is no longer kept.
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
    /// Nobody waits for the response, and it may be incomplete. If it is, it is still too large to be cached
    /// ([`base::limits::SEQUENCE_REPLY_BYTES_MAX`]), so the replicated state does not depend on who waits.
    pub is_dropped: bool,
}

/// The replicated state of one shard. It is deterministic: the commands and their order decide everything. A clone is
/// cheap and shares what does not change.
pub trait DataModel: Checkpoint + Transfer + Default + Clone + Debug {
    /// The number that names this data model in log entries, checkpoints and backups. 0 is reserved.
    const SERVICE: u8;
    /// Whether a keyspace may have more than one shard. Its requests must then implement [`Operation::route`].
    const SHARDED: bool = false;
    /// Whether it has large values that stay on disk.
    const HAS_LARGE_VALUES: bool = false;
    /// Whether it has ACLs of its own. While [`DataModel::protection`] says that they are in use, they also hold against
    /// the commands that administer a cluster without users.
    const HAS_ACLS: bool;
    /// The most that [`Meter::respond`] admits for one request.
    const RESPONSE_BYTES_MAX: u64;
    /// Its writes.
    type Command: Command;
    /// Its reads.
    type Query: Query<Response = Self::Response>;
    /// Its responses.
    type Response: Response;
    /// Its watches.
    type Filter: Filter;

    /// Executes a command at this log time, in milliseconds. It charges `meter` for every row that it visits, writes or
    /// returns, and changes nothing if that makes it refuse the command. `is_awaited` says whether a client of this node
    /// may wait for a large response; no refusal may depend on it.
    fn apply(
        &mut self,
        command: &Self::Command,
        log_time: u64,
        is_awaited: &dyn Fn() -> bool,
        meter: &mut Meter,
    ) -> Executed<Self::Response>;

    /// Asks `meter` for the large values that [`DataModel::apply`] would ask for, and changes nothing. Once none is
    /// missing, and while they are held, applying the command finds all of them in memory.
    fn rehearse(
        &self,
        _command: &Self::Command,
        _is_awaited: &dyn Fn() -> bool,
        _meter: &mut Meter,
    ) {
    }

    /// Reads the state as it is, and charges `meter` in the same way. The response is void if a large value is missing.
    /// It must return soon once [`Meter::is_interrupted`].
    fn evaluate(&self, query: &Self::Query, meter: &mut Meter) -> Self::Response;

    /// A copy that answers every query alike. Its cost must not grow with the state.
    #[must_use]
    fn clone_for_reads(&self) -> Self {
        self.freeze()
    }

    /// The meter for one request to this state.
    fn meter(&self) -> Meter {
        Meter::new(self.stored_bytes(), Self::RESPONSE_BYTES_MAX)
    }

    /// [`DataModel::evaluate`] with a new meter, for a state whose values are all in memory.
    fn query(&self, query: &Self::Query) -> Self::Response {
        let mut meter = self.meter();
        let response = self.evaluate(query, &mut meter);
        base::invariant!(I197, meter.needs.is_met(), "{query:?}");
        response
    }

    /// The part of the state that stays on disk.
    fn large_values(&self) -> LargeValues {
        LargeValues::default()
    }

    /// Sets [`crate::Limits::large_value_bytes`]. It must be the same on all replicas.
    fn set_large_value_bytes(&mut self, _bytes: usize) {}

    /// The value to which another replica gave this [`ValueHandle::name`], if it is still kept. The name is untrusted.
    fn value_named(&self, _name: &[u8]) -> Option<ValueHandle> {
        None
    }

    /// The value of this name, in words for an operator.
    fn describe_value(&self, _name: &[u8]) -> alloc::string::String {
        Default::default()
    }

    /// Deletes the data that has the value of this name, which is lost. The caller discards the history before and afterwards.
    fn discard_value(&mut self, _name: &[u8]) {}

    /// The response to a command that needs no log entry, because no state would accept it.
    fn rejection(&self, command: &Self::Command) -> Option<Self::Response>;

    /// The response to a command that a sealed shard answers without a change; `None` if the command must wait. No rights are
    /// checked again.
    fn respond_while_sealed(&self, _: &Self::Command) -> Option<Self::Response> {
        None
    }

    /// The bytes that count towards the quota. Clients must be able to free them; what they cannot needs a bound of its own.
    fn stored_bytes(&self) -> u64;

    /// About how much a command can add to [`DataModel::stored_bytes`] in this state. One that adds nothing runs when the
    /// shard is full, so this must be 0 for all that a client needs to delete data or to release a lock. Match without a
    /// wildcard.
    fn growth(&self, command: &Self::Command) -> u64;

    /// The response to a command that does not fit.
    fn no_space(&self) -> Self::Response;

    /// Takes over the alarm of an exceeded quota, if the API promises that it stays until a client disarms it. The data
    /// model must then list it in its [`Summary`]. Otherwise the alarm clears by itself.
    fn latch_alarm(&mut self, _alarm: Alarm) -> bool {
        false
    }

    /// All changes from revision `from` on, in order.
    fn changes_since(
        &self,
        from: Revision,
    ) -> Result<impl Iterator<Item = <Self::Filter as Filter>::Change>, NotRetained>;

    /// The changes that match `filter` from revision `from` on, of at most `revisions_max` revisions and at least one.
    fn changes(
        &self,
        filter: &Self::Filter,
        from: Revision,
        revisions_max: usize,
    ) -> Result<Page<<Self::Filter as Filter>::Events>, NotRetained>;

    /// The newest revision. It grows with every change that can be watched.
    fn revision(&self) -> Revision;

    /// The current statistics.
    fn summary(&self) -> Summary;

    /// What its own ACLs protect.
    fn protection(&self) -> AclCoverage;

    /// A hash of everything that clients can see.
    fn hash(&self) -> u64;

    /// Raises the revision by `by` and discards the history, keeping the data. Used when acknowledged writes
    /// were lost, so that revisions which clients have seen are not reused.
    fn raise(&mut self, by: u64);

    /// Checks the invariants of the whole state and stops the process on a violation. For tests and the simulator.
    fn validate(&self);

    /// Frees about `budget` changes that are no longer retained, and returns whether more remain. Replicas may sweep at
    /// any time and rate: no response or hash depends on it.
    fn sweep(&mut self, _budget: usize) -> bool {
        false
    }

    /// Whether there is nothing to free.
    fn is_swept(&self) -> bool {
        true
    }

    /// Its sessions, if it has any. The leader then counts their time.
    fn sessions(&self) -> Option<&Sessions> {
        None
    }

    /// The same table as [`DataModel::sessions`].
    fn sessions_mut(&mut self) -> Option<&mut Sessions> {
        None
    }

    /// The session that a command opened, given its response.
    fn opened_session(_response: &Self::Response) -> Option<i64> {
        None
    }

    /// The command that applies a change which the leader's timers ask for.
    fn session_command(_change: SessionChange) -> Option<Self::Command> {
        None
    }

    /// The query for the keys of a session, or of [`crate::session::ALL_SESSIONS`].
    fn session_keys_query(_id: i64) -> Option<Self::Query> {
        None
    }
}

/// How a state is written as chunks ([`crate::chunk`]) and read back.
///
/// The chunks must depend only on the applied commands, so that every replica can supply any chunk that another lacks.
pub trait Checkpoint: Sized {
    /// Where the next chunk starts.
    type Cursor: Default + Clone + Debug;
    /// A state that is being restored.
    type Partial: Debug;

    /// A cheap copy, to be encoded on another thread.
    #[must_use]
    fn freeze(&self) -> Self;

    /// Appends what belongs in the first chunk.
    fn put_head(&self, out: &mut Vec<u8>);

    /// Encodes the next chunk of a frozen state, and may release what it has encoded. `None` after the last.
    fn next_chunk(&mut self, cursor: &mut Self::Cursor) -> Option<Bytes>;

    /// The large values that the chunks have named, in their order. It is called after the last chunk.
    fn take_values(_cursor: &mut Self::Cursor) -> Vec<ValueHandle> {
        Vec::new()
    }

    /// The same of a restore, with values that are [`ValueHandle::awaited`].
    fn take_restored_values(_partial: &mut Self::Partial) -> Vec<ValueHandle> {
        Vec::new()
    }

    /// Starts a restore with what [`Checkpoint::put_head`] wrote at this log time. All input is untrusted.
    fn take_head(head: &mut Reader, log_time: u64) -> Result<Self::Partial, SnapshotError>;

    /// Adds the items of the next chunk.
    fn add_chunk(partial: &mut Self::Partial, kind: u8, items: Reader)
    -> Result<(), SnapshotError>;

    /// Returns the restored state. The caller compares its hash.
    fn finish(partial: Self::Partial) -> Result<Self, SnapshotError>;
}

/// How a state is copied into the new shards of a rebuilt keyspace: its sessions, and then its keys, without history.
///
/// A new shard begins as the default state. It must be able to write and restore a checkpoint after every item.
pub trait Transfer {
    /// Adds the sessions from this id on to `page`. Returns whether all have fitted.
    fn export_sessions(&self, from: i64, page: &mut PageBuilder) -> bool;

    /// Adds the keys from this one on, until `page` is full.
    fn export_keys(&self, from: &Bytes, page: &mut PageBuilder);

    /// Raises the revision of a new shard to `revision`, which is higher, and keeps its items. Nothing earlier can be watched.
    fn advance_to(&mut self, revision: Revision);

    /// Adds an exported item, which is older than the revision and the log time. The same item may come again. It is untrusted.
    fn import(&mut self, item: &TransferItem, log_time: u64) -> Result<(), SnapshotError>;

    /// The fingerprint of all that it exports.
    fn fingerprint(&self) -> Fingerprint;

    /// Starts the time of all sessions again, because renewals were not recorded.
    fn restart_sessions(&mut self, log_time: u64);

    /// Takes from every connection the right to write, if connections hold sessions. A sealed shard cannot record that a
    /// session moves, so it assumes that all do. Their clients must connect again when the shard or its successor is open.
    fn detach_sessions(&mut self) {}

    /// Ends all sessions, because their clients may count on locks that this state does not know.
    fn end_sessions(&mut self, log_time: u64);

    /// For how many milliseconds a client that is cut off may go on believing that it holds a lock.
    fn lock_lifetime_ms(&self) -> u64;
}
