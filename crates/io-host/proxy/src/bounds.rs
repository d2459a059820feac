//! The proxy's memory and time limits (docs/reference/limits.md).

use ingress::http2::Windows;
use std::time::Duration;

/// The memory for clients if the process's memory limit is unknown, and the least that a proxy
/// uses, however low that limit is.
pub(crate) const MEMORY_BYTES_UNLIMITED: usize = 2 << 30;
pub(crate) const MEMORY_BYTES_MIN: usize = 16 << 20;

/// The resident memory of an idle connection, including its task and the buffers of its protocol
/// library. A TLS session takes `TLS_BYTES` more.
pub(crate) const CONNECTION_BYTES: usize = 28 << 10;
pub(crate) const TLS_BYTES: usize = 9 << 10;

/// Reading from a connection pauses while its unprocessed frames take up this much memory.
pub(crate) const BACKLOG_BYTES_MAX: usize = 1 << 20;

/// The default maximum number of client connections.
pub(crate) const CONNECTIONS_MAX: usize = 16_384;

/// The fixed memory cost charged for each call and each watch, in addition to its messages.
pub(crate) const CALL_BYTES: usize = 8 << 10;
pub(crate) const WATCH_BYTES: usize = 8 << 10;

/// The memory that each connection pays for in advance, so that it can always make a small call.
pub(crate) const ALLOWANCE_BYTES: usize = 16 << 10;

/// Enough for a keep-alive stream with one renewal in flight, however full the proxy is.
pub(crate) const LEASE_ALLOWANCE_BYTES: usize = 2 * CALL_BYTES + (4 << 10);

/// The largest request size that a server can be configured to accept. Members enforce their own,
/// possibly lower, limits.
pub(crate) const REQUEST_BYTES_MAX: usize = (10 << 20) + (512 << 10);

/// A connection that has more than this many bytes buffered and has stopped reading is closed.
pub(crate) const STALLED_BYTES_MAX: usize = 8 << 20;

/// The maximum size of a client's headers. It is below the server's limit, because the proxy adds
/// headers of its own.
pub(crate) const HEADER_LIST_BYTES_MAX: u32 = 14 << 10;

/// The maximum number of concurrent calls on a connection to a member. Additional calls open
/// another connection.
pub(crate) const MEMBER_STREAMS_MAX: usize = 4_096;

/// The timeout for a client's TLS and HTTP handshakes.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a client may take to send a request, or go without reading any of its pending
/// responses.
pub(crate) const TRANSFER_TIMEOUT: Duration = Duration::from_secs(60);

/// The timeout for connecting to a member and receiving its first response.
pub(crate) const DIAL_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a member may take to respond to a blocking query after its wait time has elapsed.
pub(crate) const BLOCKING_GRACE: Duration = Duration::from_secs(5);

/// The maximum number of concurrent lease renewals per keep-alive stream.
pub(crate) const RENEWALS_MAX: usize = 64;

/// The number of responses that a shared watch buffers for its slowest subscriber.
pub(crate) const FEED_UPDATES_MAX: usize = 64;

/// If a client stops reading for this long, its watch releases the upstream watch, and resumes once
/// the client reads again.
pub(crate) const WATCH_STALL_TIME: Duration = Duration::from_secs(1);

/// The memory overhead of one header in addition to its name and value, including the copy that is
/// sent to the member.
pub(crate) const HEADER_BYTES: usize = 160;

/// The HTTP/2 flow control windows for a client's streams and connection.
pub(crate) const WINDOWS: Windows = Windows { stream: 256 << 10, connection: 1 << 20 };
