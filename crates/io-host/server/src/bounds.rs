//! Limits on requests, and on the queues between the sockets and the lane.

use base::limits::{FRAME_BYTES_MAX, REQUEST_BYTES_IN_FLIGHT_MAX, REQUESTS_MAX};
use std::time::Duration;

/// Frame bytes per class that may be queued for the lane. Socket readers block at this limit; a larger frame waits
/// until it is alone. A turn handles all of them, so this bounds the turns of a follower that catches up.
pub(crate) const INBOX_FRAME_BYTES_MAX: usize = 2 << 20;

/// The comparisons and operations of a transaction at all levels, and the entries of any other list in a request.
pub(crate) const TXN_ENTRIES_MAX: usize = 1 << 16;
pub(crate) const LIST_ENTRIES_MAX: usize = 1 << 10;

/// What a short call is charged in addition to its message. It covers a small response, and makes one budget stand for
/// both of the lane's limits on requests.
pub(crate) const CALL_BYTES: usize = REQUEST_BYTES_IN_FLIGHT_MAX / REQUESTS_MAX;

/// What a long-lived call is charged in addition to its messages, and the budget for all of them.
pub(crate) const STREAM_BYTES: usize = 16 << 10;
pub(crate) const STREAM_BYTES_MAX: usize = 3 << 30;

/// The limits for callers without a user while authentication is enabled: of one message, which suffices for a login,
/// and of each budget, for one connection and for all.
pub(crate) const UNAUTHENTICATED_MESSAGE_BYTES_MAX: usize = 4 << 10;
pub(crate) const UNAUTHENTICATED_CONNECTION_BYTES_MAX: usize = 1 << 20;
pub(crate) const UNAUTHENTICATED_BYTES_MAX: usize = 8 << 20;

/// How long a client may take to send a request or to read a small response.
pub(crate) const TRANSFER_TIMEOUT: Duration = Duration::from_secs(60);

/// Bytes of large responses that may be buffered for all clients, and for one connection. A response above the limit
/// is buffered alone.
pub(crate) const RESPONSE_BYTES_MAX: usize = 512 << 20;
pub(crate) const CONNECTION_RESPONSE_BYTES_MAX: usize = 16 << 20;

/// Bytes of the requests and responses that the JSON gateway converts or holds, for all clients.
pub(crate) const GATEWAY_BYTES_MAX: usize = 1 << 30;

/// Concurrent responses that may be as large as a keyspace and cannot be built in parts: sorted ranges, transactions
/// with ranges, deleted pairs.
pub(crate) const LARGE_RESPONSES_MAX: usize = 32;

/// Frame bytes that may be queued for one peer connection. Further frames are dropped.
pub(crate) const PEER_QUEUE_BYTES_MAX: usize = 2 * FRAME_BYTES_MAX;

/// High and low watermarks of a peer's send queue. Above the first, the node holds back non-urgent messages until the
/// queue falls below the second.
pub(crate) const PEER_QUEUE_FULL_BYTES: usize = 1 << 20;
pub(crate) const PEER_QUEUE_FREE_BYTES: usize = 256 << 10;
