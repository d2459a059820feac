//! Helpers shared by the `xtask` and `bench` development tools, for running commands and installing
//! etcd.

pub mod etcd;
pub mod shell;

use std::process::ExitCode;

/// The command that builds the binary with the settings used for releases and benchmarks.
pub const BUILD_DIST: &str =
    "cargo build --locked --profile dist --features jemalloc --bin trimaran";

/// The result of a task. The error type is opaque because errors are only printed, never handled.
pub type Result<T = (), E = Box<dyn std::error::Error + Send + Sync>> = std::result::Result<T, E>;

/// Converts a result into a process exit code, printing the error to stderr on failure.
pub fn exit_code(result: Result) -> ExitCode {
    let Err(error) = result else { return ExitCode::SUCCESS };
    eprintln!("{error}");
    ExitCode::FAILURE
}
