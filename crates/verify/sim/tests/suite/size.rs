//! How many seeds the long tests run.

use base::check::Mark;
use sim::run::report::Marks;
use std::ops::Range;

/// The seeds that `TRIMARAN_SEEDS=from..to` selects, or else `usual`.
pub(crate) fn selected_or(usual: Range<u64>) -> Range<u64> {
    let Ok(text) = std::env::var("TRIMARAN_SEEDS") else { return usual };
    let (from, to) = text.split_once("..").expect("TRIMARAN_SEEDS is from..to");
    from.parse().expect("a seed")..to.parse().expect("a seed")
}

/// `count` under `cargo xtask prove`, and otherwise a quarter of it.
pub(crate) fn scaled(count: u64) -> u64 {
    if std::env::var_os("TRIMARAN_FULL_SIZE").is_some() { count } else { count.div_ceil(4) }
}

/// The usual seeds of a test must reach all of these code paths. Seeds that were selected by hand
/// need not.
pub(crate) fn assert_reached(marks: &Marks, wanted: &[Mark]) {
    let missed: Vec<_> = wanted.iter().filter(|mark| marks.count(**mark) == 0).collect();
    let is_selected = std::env::var_os("TRIMARAN_SEEDS").is_some();
    assert!(missed.is_empty() || is_selected, "never reached: {missed:?}");
}
