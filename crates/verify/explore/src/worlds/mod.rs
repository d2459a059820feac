//! Lists the worlds of all protocols and selects them by name.
//!
//! May use `model`.

mod election;
mod operation;
mod recovery;

use crate::model::scope::{Size, WorldSpec};
use std::sync::LazyLock;

/// Each world once for each protocol that runs it, the short ones first.
static WORLDS: LazyLock<Vec<(Size, WorldSpec)>> = LazyLock::new(|| {
    let mut all = Vec::new();
    for scope in [election::WORLDS, operation::WORLDS, recovery::WORLDS].concat() {
        all.extend(
            scope.runs.iter().map(|&(protocol, size)| (size, WorldSpec { protocol, ..scope })),
        );
    }
    all.sort_by_key(|(size, scope)| (*size, scope.protocol as u8));
    all
});

fn up_to(largest: Size) -> impl Iterator<Item = &'static WorldSpec> {
    WORLDS.iter().filter(move |(size, _)| *size <= largest).map(|(_, scope)| scope)
}

/// The worlds of `cargo xtask test`: some seconds together.
pub fn short() -> impl Iterator<Item = &'static WorldSpec> {
    up_to(Size::Short)
}

/// The worlds that are explored exhaustively, the short ones first.
pub fn whole() -> impl Iterator<Item = &'static WorldSpec> {
    up_to(Size::Long)
}

/// All worlds, including those too large to exhaust.
pub fn all() -> impl Iterator<Item = &'static WorldSpec> {
    up_to(Size::Vast)
}

/// Whether the word names this world: `paxos` and `one-crash` name several, and
/// `paxos/one-crash` is one.
#[must_use]
pub fn is(scope: &WorldSpec, word: &str) -> bool {
    let protocol = scope.protocol.name();
    let one = word.split_once('/').is_some_and(|it| it == (protocol, scope.name));
    one || word == protocol || word == scope.name
}
