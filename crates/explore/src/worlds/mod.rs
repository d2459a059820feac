//! Lists the worlds of all protocols and selects them by name.
//!
//! May use `model`.

pub mod paxos;
pub mod raft;
pub mod zab;

use crate::model::scope::Scope;

/// The worlds of `cargo test`: some seconds together.
pub fn short() -> impl Iterator<Item = &'static Scope> {
    [raft::SHORT, paxos::SHORT, zab::SHORT].into_iter().flatten()
}

/// The worlds that are explored exhaustively, the short ones first.
pub fn whole() -> impl Iterator<Item = &'static Scope> {
    let long = [raft::LONG, paxos::LONG, zab::LONG];
    short().chain(long.into_iter().flatten())
}

/// All worlds, including those too large to exhaust.
pub fn all() -> impl Iterator<Item = &'static Scope> {
    let vast = [raft::VAST, paxos::VAST, zab::VAST];
    whole().chain(vast.into_iter().flatten())
}

/// Whether the word names this world: `paxos` and `one-crash` name several, and
/// `paxos/one-crash` is one.
#[must_use]
pub fn is(scope: &Scope, word: &str) -> bool {
    let protocol = scope.protocol.name();
    let one = word.split_once('/').is_some_and(|it| it == (protocol, scope.name));
    one || word == protocol || word == scope.name
}
