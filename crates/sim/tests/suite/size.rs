//! How many seeds the long tests run.

use base::check::Mark;
use sim::run::report::Marks;
use std::ops::Range;

/// Whether the tests run all their seeds, as under `cargo xtask prove`.
fn is_full() -> bool {
    std::env::var_os("TRIMARAN_FULL_SIZE").is_some()
}

/// The seeds that `TRIMARAN_SEEDS=from..to` selects, if it is set.
pub(crate) fn selected() -> Option<Range<u64>> {
    let text = std::env::var("TRIMARAN_SEEDS").ok()?;
    let (from, to) = text.split_once("..").expect("TRIMARAN_SEEDS is from..to");
    Some(from.parse().expect("a seed")..to.parse().expect("a seed"))
}

/// The selected seeds, or else `all` at full size and its first quarter otherwise.
pub(crate) fn seeds(all: Range<u64>) -> Range<u64> {
    let count = all.end - all.start;
    let count = if is_full() { count } else { count.div_ceil(4) };
    selected().unwrap_or(all.start..all.start + count)
}

/// At full size, the seeds must reach all of these code paths. Fewer seeds must reach most of them.
pub(crate) fn assert_reached(marks: &Marks, wanted: &[Mark]) {
    let missed: Vec<_> = wanted.iter().filter(|mark| marks.count(**mark) == 0).collect();
    let allowed = if is_full() { 0 } else { wanted.len() / 3 };
    assert!(missed.len() <= allowed, "never reached: {missed:?}");
}
