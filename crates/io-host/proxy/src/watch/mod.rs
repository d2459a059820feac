//! Serves watches, resuming them when a member fails and coalescing identical ones.
//!
//! Every watch first opens its own upstream watch (`source`), so that a member authorizes and
//! audits its caller. Once it has caught up, it joins an identical watch from the same caller
//! (`feeds`) and closes its own. If a feed fails for any reason, its subscribers reopen their own
//! watches (`watcher`). Uses `upstream` and `grpc`.

pub(crate) mod feeds;
mod source;
pub(crate) mod stream;
pub(crate) mod watcher;
