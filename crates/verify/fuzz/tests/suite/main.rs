//! Replays the corpus in `tests/fuzz/corpus` through the fuzz targets.

use fuzz::TARGETS;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

fn corpus() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/fuzz/corpus")
}

#[cfg(test)]
fn names_in(folder: &Path) -> BTreeSet<String> {
    let entries = std::fs::read_dir(folder).unwrap();
    entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
}

/// `cargo xtask fuzz` derives the target names from the corpus directories, so the two must match.
#[test]
fn the_corpus_has_one_folder_for_each_target() {
    let targets: BTreeSet<String> = TARGETS.iter().map(|target| target.name.into()).collect();
    assert_eq!(names_in(&corpus()), targets);
}

/// Seed inputs must be accepted. If a format change causes a seed to be rejected, that seed no
/// longer helps the fuzzer reach the parser.
#[test]
fn no_input_panics_and_every_seed_is_accepted() {
    let mut failures = Vec::new();
    for target in TARGETS {
        let folder = corpus().join(target.name);
        for name in names_in(&folder) {
            let input = std::fs::read(folder.join(&name)).unwrap();
            let failure = match std::panic::catch_unwind(|| target.run(&input)) {
                Ok(false) if name.starts_with("seed-") => "was unexpectedly rejected",
                Ok(true) if name.starts_with("refused-") => "was unexpectedly accepted",
                Ok(_) => continue,
                Err(_) => "caused a panic",
            };
            failures.push(format!("{}/{name} {failure}", target.name));
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}
