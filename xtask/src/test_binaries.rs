//! Builds test binaries so that they can be run directly, without Cargo.

use serde_json::Value;
use std::path::PathBuf;
use xtask::{Result, shell};

/// The environment variable that selects the consensus protocol for test clusters.
pub(crate) const PROTOCOL: &str = "TRIMARAN_SOAK_PROTOCOL";

/// The environment variable and value that make the simulator tests run their full set of seeds.
pub(crate) const FULL_SIZE: (&str, &str) = ("TRIMARAN_FULL_SIZE", "1");

/// Builds the tests for a `cargo test` command line without running them. Returns the root source
/// file and the executable path of each test binary.
pub(crate) fn build(line: &str) -> Result<Vec<(PathBuf, PathBuf)>> {
    let messages = format!("{line} --no-run --message-format json-render-diagnostics");
    Ok(shell::output(&messages)?.lines().filter_map(test_binary).collect())
}

fn test_binary(line: &str) -> Option<(PathBuf, PathBuf)> {
    let message: Value = serde_json::from_str(line).ok()?;
    let path = |pointer| message.pointer(pointer)?.as_str().map(PathBuf::from);
    // Skip the regular binaries, which Cargo also builds for use by integration tests.
    let is_test = message.pointer("/profile/test")?.as_bool()?;
    path("/target/src_path").zip(path("/executable")).filter(|_| is_test)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn only_test_executables_are_found() {
        let found = |test: bool, executable: Option<&str>| {
            let target = json!({"src_path": "zab.rs"});
            let profile = json!({"test": test});
            let message = json!({"target": target, "profile": profile, "executable": executable});
            super::test_binary(&message.to_string())
        };
        assert_eq!(found(true, Some("zab-12")), Some(("zab.rs".into(), "zab-12".into())));
        assert_eq!((found(true, None), found(false, Some("trimaran"))), (None, None));
    }
}
