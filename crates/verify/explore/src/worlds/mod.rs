//! Lists the worlds of all protocols and selects them by name.
//!
//! May use `model`.

mod election;
mod operation;
mod recovery;

use crate::model::scope::{Size, WorldSpec};
use std::sync::LazyLock;

/// One entry for each combination of world and protocol, sorted with the smallest worlds first.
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

/// Returns the worlds that `cargo xtask test` explores. Together, they take a few seconds.
pub fn short() -> impl Iterator<Item = &'static WorldSpec> {
    up_to(Size::Short)
}

/// Returns the worlds that can be explored exhaustively, smallest first.
pub fn whole() -> impl Iterator<Item = &'static WorldSpec> {
    up_to(Size::Long)
}

/// Returns all worlds, including those that are too large to explore exhaustively.
pub fn all() -> impl Iterator<Item = &'static WorldSpec> {
    up_to(Size::Huge)
}

/// Returns true if `word` selects this world. A protocol (`paxos`) or a world name (`one-crash`)
/// may select several worlds, while a full name (`paxos/one-crash`) selects exactly one.
#[must_use]
pub fn is(scope: &WorldSpec, word: &str) -> bool {
    let protocol = scope.protocol.name();
    let one = word.split_once('/').is_some_and(|it| it == (protocol, scope.name));
    one || word == protocol || word == scope.name
}
