//! Serves watches: resumes them when a member fails, and lets equal ones share one watch at a member.
//!
//! Every watch is first opened at a member by itself (`source`), so the member checks and audits its caller. Once it is
//! up to date it joins an equal watch of the same caller (`feeds`), and closes its own. Whenever anything goes wrong
//! with a feed, its subscribers open their own watches again (`watcher`). Uses `upstream` and `grpc`.

pub(crate) mod feeds;
mod source;
pub(crate) mod stream;
pub(crate) mod watcher;
