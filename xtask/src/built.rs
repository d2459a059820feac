//! Test programs that cargo has built, run without it.

use crate::shell::{output, root};
use std::process::Command;

/// The programs that a `cargo test --no-run` builds that tells them to a machine, each with the file
/// that it was made of.
pub(crate) fn programs(words: &str) -> Result<Vec<(String, String)>, String> {
    let json = output(&words.split_whitespace().collect::<Vec<_>>())?;
    Ok(json.lines().filter_map(built).collect())
}

/// Runs like cargo runs the tests of a room: in its folder, `crates/ROOM`.
pub(crate) fn in_crate_dir(mut command: Command, folder: &str) -> Command {
    command.current_dir(root().join(folder));
    command
}

/// The source and the program in a line that cargo tells a machine, if it is one of tests: the
/// programs that these run are built too.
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
