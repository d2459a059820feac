//! Finds the test binaries that cargo has built, to run them directly.

use crate::shell::{output, root};
use std::process::Command;

/// Runs a `cargo test --no-run` command with JSON output. Returns (source file, binary) pairs.
pub(crate) fn programs(words: &str) -> Result<Vec<(String, String)>, String> {
    let json = output(&words.split_whitespace().collect::<Vec<_>>())?;
    Ok(json.lines().filter_map(built).collect())
}

/// Sets the working directory to the crate's folder, as cargo does for tests.
pub(crate) fn in_crate_dir(mut command: Command, folder: &str) -> Command {
    command.current_dir(root().join(folder));
    command
}

/// The source file and binary in one JSON message of cargo, if it is a test. Cargo also builds the programs that the
/// tests run.
fn built(line: &str) -> Option<(String, String)> {
    let (_, profile) = line.split_once("\"profile\":{")?;
    profile.split('}').next()?.contains("\"test\":true").then_some(())?;
    let word = |name: &str| {
        let (_, rest) = line.split_once(&format!("\"{name}\":\""))?;
        rest.split('"').next().map(ToString::to_string)
    };
    Some((word("src_path")?, word("executable")?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_is_known_by_its_source() {
        let line = |test: bool, executable: &str| {
            format!(
                r#"{{"target":{{"src_path":"/a/tests/zab.rs","test":true}},"profile":{{"debuginfo":1,"test":{test}}},"executable":{executable}}}"#
            )
        };
        let found = built(&line(true, r#""/a/zab-12""#));
        assert_eq!(found, Some(("/a/tests/zab.rs".into(), "/a/zab-12".into())));
        assert_eq!(built(&line(true, "null")), None, "a library");
        assert_eq!(built(&line(false, r#""/a/trimaran""#)), None, "what a test runs");
    }
}
