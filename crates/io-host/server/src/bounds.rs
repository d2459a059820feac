//! Limits on requests and on the queues between the sockets and the lane.

use base::limits::{FRAME_BYTES_MAX, REQUEST_BYTES_IN_FLIGHT_MAX, REQUESTS_MAX};
use ingress::http2::Windows;
use std::time::Duration;

/// Maximum bytes of peer frames that may be queued for the lane, per class. Socket readers block at
/// this limit, and a larger frame waits until the queue is empty. A turn processes all queued
/// frames, so this also bounds the length of a turn on a follower that is catching up.
pub(crate) const INBOX_FRAME_BYTES_MAX: usize = 2 << 20;

/// Maximum number of comparisons and operations in a transaction, including nested transactions.
/// `LIST_ENTRIES_MAX` limits every other list in a request.
pub(crate) const TXN_ENTRIES_MAX: usize = 1 << 16;
pub(crate) const LIST_ENTRIES_MAX: usize = 1 << 10;

/// Fixed overhead charged for each short call, in addition to its message size. It covers a small
/// response, and lets a single byte budget enforce both the lane's request count limit and its byte
/// limit.
pub(crate) const CALL_BYTES: usize = REQUEST_BYTES_IN_FLIGHT_MAX / REQUESTS_MAX;

/// Fixed overhead charged for each long-lived call, in addition to its message sizes.
pub(crate) const STREAM_BYTES: usize = 12 << 10;
pub(crate) const KEEP_ALIVE_STREAM_BYTES: usize = 7 << 10;

/// The resident memory of an idle connection, including its task and the buffers of its protocol
/// library. The `client_memory` tests of the CLI print it beside the charge. A TLS session takes
/// `TLS_BYTES` more. A DNS connection buffers a response of up to 64 KiB.
pub(crate) const HTTP2_CONNECTION_BYTES: usize = 20 << 10;
pub(crate) const HTTP1_CONNECTION_BYTES: usize = 20 << 10;
pub(crate) const ZOOKEEPER_CONNECTION_BYTES: usize = 14 << 10;
pub(crate) const DNS_CONNECTION_BYTES: usize = 68 << 10;
pub(crate) const TLS_BYTES: usize = 9 << 10;

/// The HTTP/2 flow control windows. A stream window holds several small requests, and a connection
/// window holds a few of the largest.
pub(crate) const WINDOWS: Windows = Windows { stream: 1 << 20, connection: 8 << 20 };

/// The output that an HTTP/2 connection's socket and TLS session can hold while the client is not
/// reading.
pub(crate) const BLOCKED_CONNECTION_BYTES: usize = 128 << 10;

/// The memory of a connection that is waiting for its handshake to start.
pub(crate) const WAITING_CONNECTION_BYTES: usize = 2 << 10;

/// How much of each budget counts as free for administrators, whatever clients hold.
pub(crate) const ADMINISTRATOR_BYTES: usize = 4 << 20;

/// Limits for unauthenticated callers while authentication is enabled: the message size (enough for
/// a login), the size of each budget per connection, and the size of each budget across all
/// connections.
pub(crate) const UNAUTHENTICATED_MESSAGE_BYTES_MAX: usize = 4 << 10;
pub(crate) const UNAUTHENTICATED_CONNECTION_BYTES_MAX: usize = 1 << 20;
pub(crate) const UNAUTHENTICATED_BYTES_MAX: usize = 8 << 20;

/// How long a client may take to send a request or to read a small response.
pub(crate) const TRANSFER_TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum bytes of large responses that may be buffered, however much memory the node has, across
/// all clients and per connection. A response that exceeds the limit is buffered only when no other
/// response is.
pub(crate) const RESPONSE_BYTES_MAX: usize = 512 << 20;
pub(crate) const CONNECTION_RESPONSE_BYTES_MAX: usize = 16 << 20;

/// Maximum bytes of audit log lines that may wait for the disk.
pub(crate) const AUDIT_BYTES_MAX: usize = 32 << 20;

/// Maximum number of concurrent responses that can be as large as a keyspace and cannot be built
/// incrementally: sorted ranges, transactions with ranges, and deletes that return the deleted
/// pairs.
pub(crate) const LARGE_RESPONSES_MAX: usize = 32;

/// Maximum bytes of frames that may be queued for one peer connection. Further frames are dropped.
pub(crate) const PEER_QUEUE_BYTES_MAX: usize = 2 * FRAME_BYTES_MAX;

/// High and low watermarks of a peer's send queue. Once the queue exceeds the high watermark, the
/// node holds back non-urgent messages until it drains below the low watermark.
pub(crate) const PEER_QUEUE_FULL_BYTES: usize = 1 << 20;
pub(crate) const PEER_QUEUE_FREE_BYTES: usize = 256 << 10;
