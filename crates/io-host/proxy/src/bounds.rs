//! The proxy's limits on memory and time (docs/reference/bounds.md).

use std::time::Duration;

/// The default for all messages in the proxy together.
pub(crate) const BUFFER_BYTES: usize = 1 << 30;

/// The default for client connections.
pub(crate) const CONNECTIONS_MAX: usize = 16_384;

/// What a call and a watch are charged besides their messages.
pub(crate) const CALL_BYTES: usize = 8 << 10;
pub(crate) const WATCH_BYTES: usize = 8 << 10;

/// What a connection may hold beside the budget, so that it can always make a few small calls.
pub(crate) const ALLOWANCE_BYTES: usize = 32 << 10;

/// The largest request message that a server can be configured for. The members apply their own limits.
pub(crate) const REQUEST_BYTES_MAX: usize = (10 << 20) + (512 << 10);

/// A connection that holds more than this and reads nothing is closed.
pub(crate) const STALLED_BYTES_MAX: usize = 8 << 20;

/// Below the server's limit, because the proxy adds headers.
pub(crate) const HEADER_LIST_BYTES_MAX: u32 = 14 << 10;

/// Calls at once on a client's connection.
pub(crate) const CLIENT_STREAMS_MAX: u32 = 16_384;

/// Calls at once on a connection to a member. Further calls open another connection.
pub(crate) const MEMBER_STREAMS_MAX: usize = 4_096;

/// For the TLS and HTTP handshakes of a client.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// For a client to send a request, and to read anything of the responses that wait for it.
pub(crate) const TRANSFER_TIMEOUT: Duration = Duration::from_secs(60);

/// For a connection to a member, until its first response.
pub(crate) const DIAL_TIMEOUT: Duration = Duration::from_secs(2);

/// For a member to respond to a blocking query whose time is up.
pub(crate) const BLOCKING_GRACE: Duration = Duration::from_secs(5);

/// Renewals of one keep-alive stream that are under way at once.
pub(crate) const RENEWALS_MAX: usize = 64;

/// Responses that a shared watch keeps for its slowest subscriber.
pub(crate) const FEED_UPDATES_MAX: usize = 64;

/// A watch whose client does not read for this long gives up its upstream, and resumes when the client reads again.
pub(crate) const WATCH_STALL_TIME: Duration = Duration::from_secs(1);

/// The memory of one header, beside its name and value, in the call and in its copy for the member.
pub(crate) const HEADER_BYTES: usize = 160;

/// What a client may send on one stream, and on one connection, before the proxy has read it.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 256 << 10;
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 1 << 20;
