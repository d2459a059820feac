//! Adapts the HTTP/2 library: `authority` tolerates any `:authority`, and the rest replaces the
//! library's flood protection with back pressure.
//!
//! The library protects its memory by closing the connection, and its counters cannot tell a flood
//! from a busy client that obeys flow control:
//!
//! | Counter | A legitimate client exceeds it by | Replaced with |
//! |---|---|---|
//! | `too_many_data_frames` | Sending thousands of small messages, such as lease renewals. Frames for a stream that has ended count forever. | [`Inflow`] and [`ReadPacer`] |
//! | `too_many_resets` | Cancelling many calls at once | [`ReadPacer`], and a limit that covers all streams |
//! | `too_many_internal_resets` | Sending the rest of requests that were rejected early, 1,024 times in the life of a connection | [`ReadPacer`] |
//!
//! The library's limits on empty `DATA` frames and on `CONTINUATION` frames stay in effect. They
//! cannot be configured, and only frames that carry next to nothing reach them.

pub mod authority;
mod inflow;
mod pacer;
mod throttle;

use authority::FRAME_BYTES_MAX;
pub use inflow::Inflow;
pub use pacer::{CALL_STATE_BYTES, ReadPacer, TABLE_STEP_BYTES};
pub use throttle::{Throttle, Turn, Valve, Windows};

/// Maximum number of concurrent calls on a client connection.
const STREAMS_MAX: u32 = 16_384;

/// How many reset streams are remembered, so that their late frames need no response.
const RESETS_REMEMBERED: usize = 1024;

/// Returns the settings for serving a client. The socket must be read through a [`ReadPacer`], and
/// request data must be taken from the library as it arrives, for example by an [`Inflow`].
#[must_use]
pub fn server(windows: Windows) -> h2::server::Builder {
    let mut builder = h2::server::Builder::new();
    builder
        .initial_window_size(windows.stream)
        .initial_connection_window_size(windows.connection)
        .max_frame_size(FRAME_BYTES_MAX)
        .max_concurrent_streams(STREAMS_MAX)
        .max_pending_accept_reset_streams(STREAMS_MAX as usize)
        .max_concurrent_reset_streams(RESETS_REMEMBERED)
        .max_local_error_reset_streams(None)
        .data_frame_budget(usize::MAX);
    builder
}

/// Returns the settings for calling a trusted server. The connection carries the calls of many
/// clients, so neither unread messages nor late responses to cancelled calls may close it.
#[must_use]
pub fn client() -> h2::client::Builder {
    let mut builder = h2::client::Builder::new();
    builder.enable_push(false).max_local_error_reset_streams(None).data_frame_budget(usize::MAX);
    builder
}
