//! Checks that the checked-in generated code matches the .proto files.
//!
//! The generator takes a minute to compile, so the check does not run it. Instead, it uses a
//! checksum of the generator's inputs and outputs to detect whether either has changed since the
//! last run.

use super::Diagnostic;
use super::tree::{RepoFile, RepoTree};
use std::fs;
use xtask::{Result, shell};

/// The paths covered by the checksum: the generator's input, source code and output.
const PATHS: [&str; 3] = [
    "crates/pure-models/proto/proto/",
    "xtask/src/bin/protos.rs",
    "crates/pure-models/proto/generated/",
];
const CHECKSUM: &str = "crates/pure-models/proto/generated/checksum.txt";

/// Generates the code and records its checksum.
pub(crate) fn generate() -> Result {
    shell::run(&[], "cargo run --quiet -p xtask --features protos --bin protos")?;
    Ok(fs::write(shell::root().join(CHECKSUM), checksum(&RepoTree::read()?))?)
}

pub(super) fn check(tree: &RepoTree) -> Option<Diagnostic> {
    let written = tree.file(CHECKSUM).map(|file| file.text.as_str()).unwrap_or_default();
    let message = "generated code is out of date; run `cargo xtask protos`".to_string();
    (written != checksum(tree)).then(|| Diagnostic::error(CHECKSUM, 1, "protos", message))
}

/// Computes the FNV-1a hash of the paths and contents of the covered files, in path order.
fn checksum(tree: &RepoTree) -> String {
    let counts = |file: &&RepoFile| {
        file.path != CHECKSUM && PATHS.iter().any(|path| file.path.starts_with(path))
    };
    let files = tree.files.iter().filter(counts);
    let bytes = files.flat_map(|file| file.path.bytes().chain([0]).chain(file.text.bytes()));
    let hash = bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
    });
    format!("{hash:016x}\n")
}

#[cfg(test)]
mod tests {
    use super::super::tree::tree;
    use super::{CHECKSUM, check, checksum};

    #[test]
    fn changed_input_or_output_is_reported() {
        let proto = "crates/pure-models/proto/proto/etcd/kv.proto";
        let code = "crates/pure-models/proto/generated/client/kv.rs";
        let known = checksum(&tree(&[(code, "b"), (proto, "a"), ("README.md", "x")]));
        let is_current = |proto_text: &str, code_text: &str| {
            let files = [(CHECKSUM, &*known), (code, code_text), (proto, proto_text)];
            check(&tree(&files)).is_none()
        };
        assert!(is_current("a", "b"));
        assert!(!is_current("a, changed", "b"));
        assert!(!is_current("a", "b, by hand"));
        assert!(check(&tree(&[(proto, "a")])).is_some());
    }
}
