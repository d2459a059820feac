//! Accesses the golden files that each release wrote, in `tests/golden/RELEASE`. The unit tests
//! also use this module.
//!
//! `MAKE_GOLDEN=1 cargo test -p node --lib --test suite golden` regenerates the directory of the
//! [`COMING`] release. The directory of a published release never changes.

#![allow(dead_code, reason = "the unit tests and the suite each use a part")]

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The published releases that changed a format, oldest first.
const PUBLISHED: &[&str] = &["0.1", "0.2", "0.3"];

/// The next release, if it changes a format.
const COMING: Option<&str> = Some("0.4");

/// Returns the releases whose formats this build must be able to read.
pub(crate) fn releases() -> impl Iterator<Item = &'static str> {
    PUBLISHED.iter().copied().chain(COMING)
}

pub(crate) fn folder(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../tests/golden").join(release)
}

/// Returns the directory to regenerate, if `MAKE_GOLDEN` is set.
pub(crate) fn folder_to_write() -> Option<PathBuf> {
    std::env::var_os("MAKE_GOLDEN")?;
    let Some(release) = COMING else { panic!("published fixtures never change; set COMING") };
    Some(folder(release))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat()
}

/// Writes a file with one hex-encoded line per sample.
pub(crate) fn write(folder: &Path, name: &str, samples: &[impl AsRef<[u8]>]) {
    let lines: Vec<_> = samples.iter().map(|sample| hex(sample.as_ref())).collect();
    std::fs::create_dir_all(folder).unwrap();
    std::fs::write(folder.join(format!("{name}.hex")), lines.join("\n") + "\n").unwrap();
}

/// Two messages and a response that were only sent by clusters with flexible quorums. Such clusters
/// cannot be upgraded.
const RETIRED: [&str; 3] = [
    "0004",
    "04000e1c000000ac020105000000000000004d00000000000000040000000000000007",
    "04002d0c000000ac0201050000000000000002",
];

/// Returns the samples in the files with this name, across all releases.
pub(crate) fn read(name: &str) -> Vec<Vec<u8>> {
    let text = |release| std::fs::read_to_string(folder(release).join(format!("{name}.hex")));
    let byte = |pair: &[u8]| u8::from_str_radix(str::from_utf8(pair).unwrap(), 16).unwrap();
    let lines: String = releases().map(|release| text(release).unwrap()).collect();
    let current = lines.lines().filter(|line| !RETIRED.contains(line));
    current.map(|line| line.as_bytes().chunks(2).map(byte).collect()).collect()
}

/// Asserts that this build encodes its samples the same way as every release. It may have
/// additional samples.
pub(crate) fn assert_unchanged(name: &str, samples: &[impl AsRef<[u8]>]) {
    if let Some(folder) = folder_to_write() {
        write(&folder, name, samples);
    }
    let samples: BTreeSet<&[u8]> = samples.iter().map(AsRef::as_ref).collect();
    for stored in read(name) {
        assert!(samples.contains(&stored[..]), "{name}.hex: no sample gives {}", hex(&stored));
    }
}
