//! Defines every limit of the pure crates. The const asserts below check that they are consistent.

use core::time::Duration;

/// The maximum bytes per disk operation. If a sync takes a second, a backlog takes one second per operation, and an
/// election waits behind it.
pub const DISK_OP_BYTES_MAX: usize = 12 << 20;

/// What a client may send in one request, in bytes, unless the server is configured otherwise (etcd's default).
pub const REQUEST_BYTES: usize = 3 << 19;

/// The largest request that a server can be configured for. etcd warns above this size.
pub const REQUEST_BYTES_MAX: usize = 10 << 20;

/// What gRPC framing and field tags may add to a request, in bytes (etcd's margin).
pub const REQUEST_OVERHEAD_BYTES_MAX: usize = 512 << 10;

/// The body of one log entry, in bytes: a request and its envelope.
pub const ENTRY_BYTES_MAX: usize = REQUEST_BYTES_MAX + (64 << 10);

/// Operations in one transaction, unless the server is configured otherwise (etcd's default).
pub const TXN_OPS: usize = 128;

/// The most operations that a server can be configured for. Replicas apply transactions up to this size.
pub const TXN_OPS_MAX: usize = 1 << 16;

/// Transactions inside one another; deeper ones are refused, so that recursion is bounded.
pub const TXN_DEPTH_MAX: usize = 32;

/// The metered work, in bytes, that a request of any data model may do beyond one pass over its shard.
/// Replicas must agree on this limit and the next two: a change needs a new kind of log entry.
pub const TXN_READ_BYTES: u64 = 64 << 20;

/// Bytes of existing values that the puts of a transaction may keep, and so copy.
pub const TXN_COPY_BYTES_MAX: u64 = 32 << 20;

/// Ranges of several keys at a named revision in one transaction.
pub const TXN_OLD_RANGES_MAX: u64 = 2 * TXN_OPS as u64;

/// The metered work after which a keyspace applies no further entry in a turn of the event loop, and that after which it
/// serves no further read. It takes about a millisecond.
pub const WORK_PER_TURN: u64 = 1 << 20;
/// The same in a short turn, whose thread also serves sockets or the log.
pub const WORK_PER_SHORT_TURN: u64 = 128 << 10;
/// The largest entry that a short turn applies.
pub const SHORT_TURN_ENTRY_BYTES_MAX: usize = 2 << 10;
/// A larger entry is applied only after the messages of its turn have left.
pub const PROMPT_ENTRY_BYTES_MAX: usize = 16 << 10;
/// How long a keyspace yields to the requests of others after a costly entry, at most.
pub const YIELD_TIME_MAX: Duration = Duration::from_millis(100);
/// The metered work of one read in the event loop, about 400 rows. A read that needs more runs on a snapshot, in a job.
pub const READ_WORK_INLINE: u64 = 128 << 10;
/// The jobs of such reads that a node has at one time.
pub const READ_SNAPSHOTS_MAX: usize = 4;
/// What a turn counts for each read beside its metered work: the search for its first row misses the processor's caches.
pub const READ_SEARCH_WORK: u64 = 1536;
/// Bytes of committed entries that wait for their turn in one replica. Beyond that they are applied at once.
/// A leader stops proposing at half of it, so only a slower follower gets there.
pub const UNAPPLIED_BYTES_MAX: usize = 2 * UNCOMMITTED_BYTES_MAX;
/// Entry bytes in one message between replicas; a single larger entry still goes, alone.
pub const PROTOCOL_MESSAGE_BYTES_MAX: usize = 1 << 20;

/// Entries in one message between replicas.
pub const MESSAGE_ENTRIES_MAX: usize = 4096;

/// A frame between nodes, in bytes.
pub const FRAME_BYTES_MAX: usize = 24 << 20;

/// A request that one node forwards to another, in bytes. The filter of a poll may have its bounds from two requests.
pub const FORWARDED_BYTES_MAX: usize = 18 << 20;

/// Messages with entries in flight to one follower.
pub const INFLIGHT_MESSAGES_MAX: usize = 64;

/// Entry bytes in flight to one follower.
pub const INFLIGHT_BYTES_MAX: usize = 8 << 20;

/// Entry bytes that a follower may hold in memory before its disk has them.
pub const HELD_UNSYNCED_BYTES_MAX: usize = 64 << 20;

/// Unsynced entries are counted in pieces of this size, unless one message is larger. This bounds the number of
/// pieces.
pub const HELD_PIECE_BYTES_MAX: usize = 64 << 10;

/// Entry bytes in a probe, a message that the follower may not be able to append. One entry is sent regardless of its
/// size.
pub const PROBE_BYTES_MAX: usize = 8 << 10;

/// Entry bytes by which a candidate may lag another electable replica. A link of 100 kB/s carries them within an
/// election timeout.
pub const CANDIDATE_LAG_BYTES_MAX: usize = 64 << 10;

/// In-flight entry bytes behind which a commit index may queue. Above this it is sent separately on the priority
/// connection.
pub const PROMPT_BYTES_MAX: usize = 256 << 10;

/// Entry bytes a leader holds uncommitted before it answers "busy".
pub const UNCOMMITTED_BYTES_MAX: usize = 64 << 20;

/// Record bytes waiting for the disk at which a leader stops proposing and transfers leadership. It exceeds the
/// uncommitted limit, so only an unwritable log reaches it.
pub const LOG_PENDING_BYTES_MAX: usize = 2 * UNCOMMITTED_BYTES_MAX;

/// Open slots of a Multi-Paxos log: the limit for proposing beyond what is chosen, and for accepting beyond what is
/// held. It equals a lane's request limit, so it does not throttle.
pub const WINDOW_SLOTS_MAX: u64 = 65_536;

/// Ranges of accepted slots after a gap that one response lists.
pub const STRETCHES_MAX: usize = 32;

/// Reads that wait in one replica for a leadership round.
pub const READS_WAITING_MAX: usize = 65_536;

/// Requests in flight in one lane.
pub const REQUESTS_MAX: usize = 65_536;

/// Request bytes in flight in one lane.
pub const REQUEST_BYTES_IN_FLIGHT_MAX: usize = 256 << 20;

/// Pairs of a range that are returned at once. The client's connection reads a larger range in parts.
pub const RANGE_PAIRS_AT_ONCE: usize = 128;

/// Key and value bytes of a range that are returned at once.
pub const RANGE_BYTES_AT_ONCE: u64 = 256 << 10;

/// Watches open on one lane.
pub const WATCHES_MAX: usize = 1 << 20;

/// Revisions per batch for a watch that is catching up: enough to amortize the cost of a batch, and few enough that
/// ten thousand watches at different revisions use little memory.
pub const WATCH_BATCH_REVISIONS_MAX: usize = 256;

/// Bytes of keys and values handed to a watch at once, unless one revision alone
/// has more: clients refuse messages that are too large, many above 4 MiB.
pub const WATCH_BATCH_BYTES_MAX: u64 = 1 << 20;

/// Bytes of changes that a group keeps for watches that have yet to receive them, whatever is compacted meanwhile.
pub const WATCH_BACKLOG_BYTES_MAX: u64 = 64 << 20;

/// The maximum lease TTL in seconds, as in etcd.
pub const LEASE_TTL_S_MAX: u64 = 9_000_000_000;

/// Leases that one log entry expires (etcd's limit per round).
pub const SESSIONS_PER_ENTRY_MAX: usize = 500;

/// Clients whose last sequence number a keyspace remembers.
pub const SEQUENCES_MAX: usize = 10_000;

/// The total bytes of their cached replies.
pub const SEQUENCE_BYTES_MAX: u64 = 64 << 20;

/// The part of those bytes that the clients of one user may hold.
pub const SEQUENCE_BYTES_PER_USER_MAX: u64 = SEQUENCE_BYTES_MAX / 8;

/// The largest reply that is cached for a retry, in bytes.
pub const SEQUENCE_REPLY_BYTES_MAX: u64 = 64 << 10;

/// How long an idle lane waits before it writes its durable watermark.
pub const WATERMARK_DELAY: Duration = Duration::from_millis(100);

/// Bytes of one segment of a lane's log, unless the options say otherwise.
pub const SEGMENT_BYTES: u64 = 64 << 20;

/// The size of the reserve on a node's disk, in segments: one for deletions, and one for the checkpoint after them.
pub const RESERVE_SEGMENTS: u64 = 2;

/// The size in bytes of the reserve of a server with these settings.
///
/// Small segments do not make entries or checkpoints smaller. So each part of the reserve also covers a few chunks, and the
/// data that accumulates between two checkpoints, up to the default.
#[must_use]
pub fn reserve_bytes(segment_bytes: u64, checkpoint_bytes: u64) -> u64 {
    const PART_BYTES_MIN: u64 = 2 << 20;
    let unsaved_bytes = checkpoint_bytes.min(SEGMENT_BYTES);
    RESERVE_SEGMENTS * segment_bytes.max(unsaved_bytes).max(PART_BYTES_MIN)
}

/// The target size of a checkpoint chunk, in plain bytes. A new chunk begins before this is exceeded. A larger item
/// gets its own chunk.
pub const CHUNK_BYTES_AIM: usize = 1 << 20;

/// The default number of log bytes after a group's newest checkpoint that trigger the next one.
pub const CHECKPOINT_BYTES: u64 = 64 << 20;

/// The work of one slice of a shard's sweep, in searches of its key index. A walk in key order takes eight steps for each.
pub const SWEEP_PER_TURN: usize = 256;

/// The pause between two such slices, unless a client waits for the sweep. Without it, all replicas of a group use a
/// whole processor at the same moment.
pub const SWEEP_PAUSE: Duration = Duration::from_millis(5);

/// The upper limit of a sweep per turn, for write loads that a smaller one would not keep up with.
pub const SWEEP_SLICE_MAX: usize = 16_384;

/// Chunks that are read for other nodes at one time: with [`CHUNK_BYTES_MAX`] the
/// bound on the memory that stragglers cost.
pub const LOADS_MAX: usize = 8;

/// Chunks that other nodes want and that are not read yet.
pub const LOADS_WAITING_MAX: usize = 1024;

/// Plain bytes of the largest chunk: one item, as large as an entry can make it.
pub const CHUNK_BYTES_MAX: usize = ENTRY_BYTES_MAX + (64 << 10);

/// Entries that a log in memory keeps below its newest checkpoint, for slow followers.
pub const TAIL_ENTRIES: usize = 4096;

/// The maximum total bytes of these entries.
pub const TAIL_BYTES: usize = 4 << 20;

/// Entry bytes that an in-memory log keeps after its newest checkpoint even though all replicas have them, so that a
/// new leader can serve slow followers. Those that a member is known to lack stay longer: see [`BACKLOG_BYTES`].
pub const HELD_BYTES: usize = 8 << 20;

/// The bytes of writes that all logs of a node also keep for members that are absent or lag. Their entries may take a sixteenth more.
pub const BACKLOG_BYTES: usize = 64 << 20;

/// Additional bytes that a leader keeps while a follower receives a checkpoint.
pub const PINNED_BYTES_MAX: usize = 128 << 20;

/// Chunks of one checkpoint: as many as its manifest, which is one file and one message, can list. `model::chunk` shows
/// that a state needs fewer.
pub const CHUNKS_MAX: usize = 280_000;

/// Bytes of data and history that a shard may hold in memory, whatever its quota.
pub const STATE_BYTES_MAX: u64 = 8 << 30;

/// The same with the large values, which stay on disk.
pub const SHARD_BYTES_MAX: u64 = 64 << 30;

/// From this size on, a value of etcd's data model stays on disk. A smaller one would save little: its handle takes 200 bytes.
pub const LARGE_VALUE_BYTES: usize = 1 << 10;

/// The default size of a node's cache of large values.
pub const CACHE_BYTES: u64 = 128 << 20;

/// Bytes of large values that one request, entry or revision may need in memory at once.
pub const NEEDED_VALUES_BYTES_MAX: u64 = 512 << 20;

/// Bytes of large values that one transaction may compare, sort by or keep. Every replica reads them, and again at a start.
pub const TXN_VALUES_BYTES_MAX: u64 = 64 << 20;

/// Bytes of large values that were read for requests and are not sent yet, beside those in the cache.
pub const LOADED_VALUES_BYTES_MAX: u64 = 2 * NEEDED_VALUES_BYTES_MAX;

/// Alarms of one kind that a keyspace lists. One suffices to make the kind active.
pub const ALARMS_MAX: usize = 256;

/// The maximum bytes of a file that is replaced or read at once: the largest chunk or manifest, plus its header and its tags.
pub const DISK_FILE_BYTES_MAX: usize = CHUNK_BYTES_MAX + (16 << 10);

/// Nodes of one cluster that vote in one group.
pub const VOTERS_MAX: usize = 7;

/// Members of a cluster, and so of a group: all of them get the log of the metadata.
pub const MEMBERS_MAX: usize = 1024;

/// Members of a cluster that were added as learners. Each gets every write of `default`.
pub const LEARNERS_MAX: usize = 16;

/// The name of a member, and the token of a cluster, in bytes.
pub const NAME_BYTES_MAX: usize = 256;

/// Addresses that a member has, of each kind.
pub const URLS_MAX: usize = 16;

/// One of these addresses, in bytes: a host name has 253 at most.
pub const URL_BYTES_MAX: usize = 512;

/// Shards that move at one time.
pub const MOVES_MAX: usize = 4;

/// The default number of replicas per shard.
pub const REPLICAS_USUAL: usize = 3;

/// Keyspaces of a cluster, in addition to `default`.
pub const KEYSPACES_MAX: usize = 256;

/// Shards of all keyspaces of a cluster together.
pub const GROUPS_MAX: usize = 4096;

/// The name of a keyspace, in bytes.
pub const KEYSPACE_NAME_BYTES_MAX: usize = 64;

/// A lost or deleted shard may have had sessions that no replica knows. They are assumed to last at most this long.
pub const UNKNOWN_LOCK_LIFETIME_MS: u64 = 60_000;

/// Removed members that the cluster remembers, so that it can notify them.
pub const GONE_MAX: usize = 256;

const _: () = assert!(REQUEST_BYTES_MAX < ENTRY_BYTES_MAX, "a request fits in an entry");
const _: () = assert!(ENTRY_BYTES_MAX < FRAME_BYTES_MAX / 2, "an entry fits in a frame");
const _: () =
    assert!(PROTOCOL_MESSAGE_BYTES_MAX + ENTRY_BYTES_MAX < FRAME_BYTES_MAX, "so does a message");
const _: () = assert!(PROTOCOL_MESSAGE_BYTES_MAX <= INFLIGHT_BYTES_MAX, "a window holds a message");
const _: () = assert!(INFLIGHT_BYTES_MAX <= UNCOMMITTED_BYTES_MAX, "the log holds a window");
const _: () = assert!(ENTRY_BYTES_MAX < SEGMENT_BYTES as usize / 2, "a segment holds an entry");
const _: () = assert!(ENTRY_BYTES_MAX <= UNCOMMITTED_BYTES_MAX, "no entry is refused for ever");
const _: () = assert!(CHUNK_BYTES_AIM <= CHUNK_BYTES_MAX, "a chunk holds any item");
const _: () = assert!(CHUNK_BYTES_MAX < FRAME_BYTES_MAX / 2, "a chunk fits in a frame");
const _: () =
    assert!(CHUNKS_MAX * 36 + (64 << 10) <= CHUNK_BYTES_MAX, "a manifest is like a chunk");

/// Bytes of the name of a user or role.
pub const USER_NAME_BYTES_MAX: usize = 256;

/// The total bytes of users and roles: about ten thousand users with passwords. They must fit in the single chunk of
/// a metadata checkpoint ([`CHUNK_BYTES_MAX`]).
pub const USERS_BYTES_MAX: usize = 1280 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_segments_leave_a_reserve_for_the_next_checkpoint() {
        assert_eq!(reserve_bytes(SEGMENT_BYTES, SEGMENT_BYTES), 128 << 20);
        assert_eq!(reserve_bytes(64 << 10, SEGMENT_BYTES), 128 << 20);
        assert_eq!(reserve_bytes(64 << 10, 64 << 10), 4 << 20);
        assert_eq!(reserve_bytes(SEGMENT_BYTES, u64::MAX), 128 << 20);
    }
}
