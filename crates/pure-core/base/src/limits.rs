//! All limits of the pure crates, in one place. Compile-time assertions check that they are
//! consistent with each other.
//!
//! A limit on the memory of one group is only a ceiling. All groups of a node also share the memory
//! that [`crate::memory`] gives them, which is usually the tighter bound.
//!
//! Several limits refer to a *turn*, which is one iteration of a node's event loop. Others are
//! expressed in *metered work*, a deterministic estimate of a request's cost that is counted in
//! bytes.
//!
//! # Accounted sizes
//!
//! The size of a type depends on the pointer width, the compiler and the release. If it were
//! charged against a limit, replicas could disagree on whether a command exceeds that limit, and a
//! simulator seed would give different runs on different machines. The pure crates therefore charge
//! constants instead of `size_of`. These are frozen at the sizes in a 64-bit build of 0.2.0, and
//! [`assert_cost!`](crate::assert_cost) checks that they remain reasonable estimates. Changing one
//! that affects how entries are applied requires a new cluster version.

use core::time::Duration;

/// Asserts at compile time that a type is at most 50% larger than its
/// [accounted size](crate::limits#accounted-sizes), so that memory limits remain meaningful.
#[macro_export]
macro_rules! assert_cost {
    ($type:ty, $cost:expr) => {
        const _: () = assert!(
            2 * size_of::<$type>() <= 3 * $cost,
            "the type has outgrown its accounted size; see `base::limits`"
        );
    };
}

/// The maximum size of a single disk operation, in bytes. A backlog is written one operation and
/// one sync at a time, so on a slow disk this determines how long an election has to wait behind
/// it.
pub const DISK_OP_BYTES_MAX: usize = 12 << 20;

/// The default maximum size of a client request, in bytes. This matches etcd's default.
pub const REQUEST_BYTES: usize = 3 << 19;

/// The highest request size limit that can be configured, in bytes. etcd warns about limits above
/// this size.
pub const REQUEST_BYTES_MAX: usize = 10 << 20;

/// The allowance for gRPC framing and field tags on top of the request size limit, in bytes. This
/// matches etcd.
pub const REQUEST_OVERHEAD_BYTES_MAX: usize = 512 << 10;

/// The maximum size of a log entry's body, in bytes. It must fit a request and its envelope.
pub const ENTRY_BYTES_MAX: usize = REQUEST_BYTES_MAX + (64 << 10);

/// The default maximum number of operations in a transaction. This matches etcd's default.
pub const TXN_OPS: usize = 128;

/// The highest limit on operations per transaction that can be configured. Every replica applies
/// transactions up to this size, regardless of its own setting.
pub const TXN_OPS_MAX: usize = 1 << 16;

/// The maximum nesting depth of transactions, which bounds recursion.
pub const TXN_DEPTH_MAX: usize = 32;

/// The maximum metered work, in bytes, that a request may do in addition to one pass over its
/// shard. It applies to all data models.
///
/// All replicas must agree on this limit and the next two, so changing them requires a new kind of
/// log entry.
pub const TXN_READ_BYTES: u64 = 64 << 20;

/// The maximum total size, in bytes, of existing values that a transaction's puts may keep and
/// therefore have to copy.
pub const TXN_COPY_BYTES_MAX: u64 = 32 << 20;

/// The maximum number of multi-key ranges in one transaction that read at a specific revision.
pub const TXN_OLD_RANGES_MAX: u64 = 2 * TXN_OPS as u64;

/// The budget of metered work per keyspace and turn, which takes about a millisecond. Applying
/// entries and serving reads each have a budget of this size, and the remaining work waits for the
/// next turn.
pub const WORK_PER_TURN: u64 = 1 << 20;
/// The equivalent of [`WORK_PER_TURN`] for a short turn, which runs on a thread that also serves
/// sockets or the log.
pub const WORK_PER_SHORT_TURN: u64 = 128 << 10;
/// The size of the largest entry that a short turn applies, in bytes.
pub const SHORT_TURN_ENTRY_BYTES_MAX: usize = 2 << 10;
/// Entries larger than this many bytes are not applied until the turn's messages have been sent.
pub const PROMPT_ENTRY_BYTES_MAX: usize = 16 << 10;
/// The maximum time for which a keyspace yields to other keyspaces' requests after it applies an
/// expensive entry.
pub const YIELD_TIME_MAX: Duration = Duration::from_millis(100);
/// The maximum metered work for a read that runs in the event loop, which is about 400 rows. A more
/// expensive read runs on a snapshot in a background job.
pub const READ_WORK_INLINE: u64 = 128 << 10;
/// The maximum number of snapshot reads that a node runs concurrently.
pub const READ_SNAPSHOTS_MAX: usize = 4;
/// The fixed cost that each read adds to a turn, on top of its metered work. It accounts for the
/// CPU cache misses in the search for the first row.
pub const READ_SEARCH_WORK: u64 = 1536;
/// The maximum bytes of committed entries that may be waiting to be applied on one replica. Above
/// this, they are applied immediately. A leader stops proposing at half this limit, so only a
/// follower that is slower than the leader can reach it.
pub const UNAPPLIED_BYTES_MAX: usize = 2 * UNCOMMITTED_BYTES_MAX;
/// The maximum bytes of entries in one message between replicas. A single entry that is larger is
/// sent in its own message.
pub const PROTOCOL_MESSAGE_BYTES_MAX: usize = 1 << 20;

/// The maximum number of entries in one message between replicas.
pub const MESSAGE_ENTRIES_MAX: usize = 4096;

/// The maximum size of a frame between nodes, in bytes.
pub const FRAME_BYTES_MAX: usize = 24 << 20;

/// The maximum size of a request that one node forwards to another, in bytes. It exceeds the
/// request size limit because the two bounds of a poll's key filter can come from different
/// requests.
pub const FORWARDED_BYTES_MAX: usize = 18 << 20;

/// The maximum number of messages with entries that can be in flight to one follower.
pub const INFLIGHT_MESSAGES_MAX: usize = 64;

/// The maximum bytes of entries that can be in flight to one follower.
pub const INFLIGHT_BYTES_MAX: usize = 8 << 20;

/// The maximum bytes of entries that a follower may have received but not yet synced.
pub const HELD_UNSYNCED_BYTES_MAX: usize = 64 << 20;

/// The size of the batches in which a leader tracks a follower's unsynced entries, in bytes.
/// Merging small messages into batches bounds the bookkeeping.
pub const HELD_PIECE_BYTES_MAX: usize = 64 << 10;

/// The maximum bytes of entries in a probe, which is a message that the follower may have to
/// reject. The first entry is always included, regardless of its size.
pub const PROBE_BYTES_MAX: usize = 8 << 10;

/// How far a candidate may lag behind another electable replica, in bytes of entries. A 100 kB/s
/// link can transfer this much within an election timeout.
pub const CANDIDATE_LAG_BYTES_MAX: usize = 64 << 10;

/// The maximum bytes of in-flight entries that a commit index may be queued behind. Above this, the
/// commit index is sent separately on the priority connection.
pub const PROMPT_BYTES_MAX: usize = 256 << 10;

/// The maximum bytes of uncommitted entries on a leader. Above this, it rejects proposals as busy.
pub const UNCOMMITTED_BYTES_MAX: usize = 64 << 20;

/// The bytes of records waiting to be written at which a leader stops proposing and transfers
/// leadership. This is higher than the limit on uncommitted entries, so it is only reached if the
/// local log cannot be written.
pub const LOG_PENDING_BYTES_MAX: usize = 2 * UNCOMMITTED_BYTES_MAX;

/// The size of the Multi-Paxos slot window. A leader proposes at most this many slots beyond the
/// last chosen one, and an acceptor accepts at most this many beyond its last slot. It equals a
/// lane's request limit, so it does not limit throughput.
pub const WINDOW_SLOTS_MAX: u64 = 65_536;

/// The maximum number of accepted ranges beyond a gap that a Multi-Paxos acceptor reports in one
/// response.
pub const ACCEPTED_RANGES_MAX: usize = 32;

/// The maximum number of reads that can wait for a read index on one replica.
pub const READS_WAITING_MAX: usize = 65_536;

/// The maximum number of requests in flight in one lane.
pub const REQUESTS_MAX: usize = 65_536;

/// The maximum total size of the requests in flight in one lane, in bytes.
pub const REQUEST_BYTES_IN_FLIGHT_MAX: usize = 256 << 20;

/// The maximum number of key-value pairs that a range read returns in one part. The client's
/// connection reads a larger range in several parts.
pub const RANGE_PAIRS_AT_ONCE: usize = 128;

/// The maximum bytes of keys and values that a range read returns in one part.
pub const RANGE_BYTES_AT_ONCE: u64 = 256 << 10;

/// The maximum number of open watches in one lane.
pub const WATCHES_MAX: usize = 1 << 20;

/// The maximum number of revisions per batch for a watch that is catching up. This is large enough
/// to amortize the cost of a batch, and small enough that ten thousand watches at different
/// revisions use little memory.
pub const WATCH_BATCH_REVISIONS_MAX: usize = 256;

/// The maximum bytes of keys and values in one batch of watch events, unless a single revision is
/// larger. Many clients reject messages above 4 MiB.
pub const WATCH_BATCH_BYTES_MAX: u64 = 1 << 20;

/// The maximum bytes of changes that a group retains for watches that have not received them yet,
/// even if those revisions are compacted.
pub const WATCH_BACKLOG_BYTES_MAX: u64 = 64 << 20;

/// The maximum lease TTL in seconds, as in etcd.
pub const LEASE_TTL_S_MAX: u64 = 9_000_000_000;

/// The maximum number of leases that one log entry can expire. This matches etcd's limit per round.
pub const SESSIONS_PER_ENTRY_MAX: usize = 500;

/// The maximum number of clients for which a keyspace remembers the last sequence number, to
/// deduplicate idempotent writes.
pub const SEQUENCES_MAX: usize = 10_000;

/// The maximum total size of the responses that are cached for those clients, in bytes.
pub const SEQUENCE_BYTES_MAX: u64 = 64 << 20;

/// The share of [`SEQUENCE_BYTES_MAX`] that one user's clients may use.
pub const SEQUENCE_BYTES_PER_USER_MAX: u64 = SEQUENCE_BYTES_MAX / 8;

/// The size of the largest response that is cached for a retry, in bytes.
pub const SEQUENCE_REPLY_BYTES_MAX: u64 = 64 << 10;

/// How long an idle lane waits before it writes its durable watermark.
pub const WATERMARK_DELAY: Duration = Duration::from_millis(100);

/// The default size of a log segment, in bytes.
pub const SEGMENT_BYTES: u64 = 64 << 20;

/// The amount of disk space that a node holds in reserve for recovering from a full disk, in
/// segments. One segment is for deletions, and the other is for the checkpoint that follows them.
pub const RESERVE_SEGMENTS: u64 = 2;

/// Returns the size of the disk reserve for a server with these settings, in bytes.
///
/// Entries and checkpoints do not get smaller when segments do. Each part of the reserve is
/// therefore also large enough for a few chunks, and for the data that accumulates between two
/// checkpoints, up to the default segment size.
#[must_use]
pub fn reserve_bytes(segment_bytes: u64, checkpoint_bytes: u64) -> u64 {
    const PART_BYTES_MIN: u64 = 2 << 20;
    let unsaved_bytes = checkpoint_bytes.min(SEGMENT_BYTES);
    RESERVE_SEGMENTS * segment_bytes.max(unsaved_bytes).max(PART_BYTES_MIN)
}

/// The target size of a checkpoint chunk before encryption, in bytes. A new chunk is started when
/// the next item would exceed it, and a larger item gets its own chunk.
pub const CHUNK_BYTES_TARGET: usize = 1 << 20;

/// The default number of bytes that a group appends to the log before it takes its next checkpoint.
pub const CHECKPOINT_BYTES: u64 = 64 << 20;

/// The amount of work in one slice of the sweep that follows a compaction, measured in key index
/// lookups. Eight steps of a sequential scan count as one lookup.
pub const SWEEP_PER_TURN: usize = 256;

/// The pause between two slices of a sweep, unless a client is waiting for the sweep to finish.
/// Without it, every replica in a group would saturate a CPU core at the same time.
pub const SWEEP_PAUSE: Duration = Duration::from_millis(5);

/// The maximum size of a sweep slice. Slices grow up to this size if the sweep cannot otherwise
/// keep up with writes.
pub const SWEEP_SLICE_MAX: usize = 16_384;

/// The maximum number of chunks that a node reads concurrently for other nodes. Together with
/// [`CHUNK_BYTES_MAX`], this bounds the memory that is spent on lagging nodes.
pub const LOADS_MAX: usize = 8;

/// The maximum number of queued chunk requests from other nodes.
pub const LOADS_WAITING_MAX: usize = 1024;

/// The maximum size of a chunk before encryption, in bytes. It fits the largest item that an entry
/// can create.
pub const CHUNK_BYTES_MAX: usize = ENTRY_BYTES_MAX + (64 << 10);

/// The maximum number of entries that the in-memory log keeps below its latest checkpoint, for slow
/// followers.
pub const TAIL_ENTRIES: usize = 4096;

/// The maximum total size of those entries, in bytes.
pub const TAIL_BYTES: usize = 4 << 20;

/// The maximum bytes of entries that the in-memory log keeps above its latest checkpoint once all
/// replicas have them. They allow a new leader to catch up slow followers. Entries that a member is
/// known to be missing are kept longer (see [`BACKLOG_BYTES`]).
pub const HELD_BYTES: usize = 8 << 20;

/// The maximum total size of those entries, across all logs of a node.
pub const SPARE_BYTES_MAX: u64 = 64 << 20;

/// The maximum bytes of writes that a node retains, across all of its logs, for members that are
/// down or lagging. The entries themselves may use up to one sixteenth more memory.
pub const BACKLOG_BYTES: usize = 64 << 20;

/// The maximum additional bytes of entries that a leader keeps while a follower is receiving a
/// checkpoint.
pub const PINNED_BYTES_MAX: usize = 128 << 20;

/// The maximum number of chunks in a checkpoint. The manifest lists all of them, and must fit into
/// one file and one message. `model::chunk` shows that no state needs this many.
pub const CHUNKS_MAX: usize = 280_000;

/// The maximum bytes of data and history that a shard may hold in memory, regardless of its quota.
pub const STATE_BYTES_MAX: u64 = 8 << 30;

/// The maximum total size of a shard in bytes, including the large values that are kept on disk.
pub const SHARD_BYTES_MAX: u64 = 64 << 30;

/// Values of at least this many bytes are kept on disk instead of in memory (etcd data model only).
/// Smaller values would save little, because the in-memory handle takes 200 bytes.
pub const LARGE_VALUE_BYTES: usize = 1 << 10;

/// The default size of a node's cache for large values, in bytes.
pub const CACHE_BYTES: u64 = 128 << 20;

/// The maximum bytes of large values that one request, entry or revision may need in memory at the
/// same time.
pub const NEEDED_VALUES_BYTES_MAX: u64 = 512 << 20;

/// The maximum bytes of large values that one transaction may compare, sort by or keep. Every
/// replica has to read these values, and has to read them again if it replays the entry at startup.
pub const TXN_VALUES_BYTES_MAX: u64 = 64 << 20;

/// The maximum bytes of large values that have been read for requests but not sent yet, not
/// counting the cache.
pub const LOADED_VALUES_BYTES_MAX: u64 = 2 * NEEDED_VALUES_BYTES_MAX;

/// The maximum number of alarms of each kind that a keyspace records. A single alarm is enough to
/// activate that kind.
pub const ALARMS_MAX: usize = 256;

/// The maximum size of a file that is read or replaced in one operation, in bytes. It fits the
/// largest chunk or manifest, plus the header and authentication tags.
pub const DISK_FILE_BYTES_MAX: usize = CHUNK_BYTES_MAX + (16 << 10);

/// The maximum number of voters in a group.
pub const VOTERS_MAX: usize = 7;

/// The maximum number of members in a cluster. This is also the limit for a group, because every
/// member replicates the metadata group.
pub const MEMBERS_MAX: usize = 1024;

/// The maximum number of members that can be added as learners. Each of them receives every write
/// to the `default` keyspace.
pub const LEARNERS_MAX: usize = 16;

/// The maximum length of a member name or a cluster token, in bytes.
pub const NAME_BYTES_MAX: usize = 256;

/// The maximum number of URLs of each kind that a member can have.
pub const URLS_MAX: usize = 16;

/// The maximum length of a member URL, in bytes. A host name has at most 253.
pub const URL_BYTES_MAX: usize = 512;

/// The maximum number of shards that are moved concurrently.
pub const MOVES_MAX: usize = 4;

/// The default number of replicas per shard.
pub const REPLICAS_DEFAULT: usize = 3;

/// The maximum number of keyspaces in a cluster, not counting `default`.
pub const KEYSPACES_MAX: usize = 256;

/// The maximum total number of shards in a cluster, across all keyspaces.
pub const GROUPS_MAX: usize = 4096;

/// The maximum length of a keyspace name, in bytes.
pub const KEYSPACE_NAME_BYTES_MAX: usize = 64;

/// The assumed maximum lifetime of an unknown session, in milliseconds. A shard that was lost or
/// deleted may have had sessions that no remaining replica knows about.
pub const UNKNOWN_LOCK_LIFETIME_MS: u64 = 60_000;

/// The maximum number of removed members that the cluster remembers, so that it can tell them that
/// they were removed.
pub const REMOVED_MEMBERS_MAX: usize = 256;

const _: () = assert!(REQUEST_BYTES_MAX < ENTRY_BYTES_MAX, "a request must fit in an entry");
const _: () = assert!(ENTRY_BYTES_MAX < FRAME_BYTES_MAX / 2, "an entry must fit in a frame");
const _: () = assert!(
    PROTOCOL_MESSAGE_BYTES_MAX + ENTRY_BYTES_MAX < FRAME_BYTES_MAX,
    "a message must fit in a frame"
);
const _: () = assert!(
    PROTOCOL_MESSAGE_BYTES_MAX <= INFLIGHT_BYTES_MAX,
    "a message must fit in the in-flight window"
);
const _: () = assert!(
    INFLIGHT_BYTES_MAX <= UNCOMMITTED_BYTES_MAX,
    "the in-flight window must fit in the uncommitted log"
);
const _: () =
    assert!(ENTRY_BYTES_MAX < SEGMENT_BYTES as usize / 2, "an entry must fit in a segment");
const _: () =
    assert!(ENTRY_BYTES_MAX <= UNCOMMITTED_BYTES_MAX, "an entry must fit in the uncommitted log");
const _: () = assert!(
    CHUNK_BYTES_TARGET <= CHUNK_BYTES_MAX,
    "the target chunk size must not exceed the maximum"
);
const _: () = assert!(CHUNK_BYTES_MAX < FRAME_BYTES_MAX / 2, "a chunk must fit in a frame");
const _: () = assert!(
    CHUNKS_MAX * 36 + (64 << 10) <= CHUNK_BYTES_MAX,
    "a manifest must not be larger than a chunk"
);

/// The maximum length of a user or role name, in bytes.
pub const USER_NAME_BYTES_MAX: usize = 256;

/// The maximum total size of all users and roles in bytes, which is enough for about ten thousand
/// users with passwords. They must fit into the single chunk of a metadata checkpoint
/// ([`CHUNK_BYTES_MAX`]).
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
