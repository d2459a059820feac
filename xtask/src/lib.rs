//! What the development tools `xtask` and `bench` share: running programs, and installing etcd.

pub mod etcd;
pub mod shell;

use std::process::ExitCode;

/// Builds the program as it is installed and measured.
pub const BUILD_DIST: &str =
    "cargo build --locked --profile dist --features jemalloc --bin trimaran";

/// The result of a task. Its error is only ever printed.
pub type Result<T = (), E = Box<dyn std::error::Error + Send + Sync>> = std::result::Result<T, E>;

/// Prints the error, if there is one.
pub fn exit_code(result: Result) -> ExitCode {
    let Err(error) = result else { return ExitCode::SUCCESS };
    eprintln!("{error}");
    ExitCode::FAILURE
}
