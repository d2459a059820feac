//! Runs external commands from the repository root.

use crate::Result;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns the repository root.
pub fn root() -> &'static Path {
    let crate_dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    crate_dir.parent().unwrap_or(crate_dir)
}

/// Reads a file, given its path relative to the repository root.
pub fn read(path: &str) -> Result<String> {
    Ok(std::fs::read_to_string(root().join(path)).map_err(|error| format!("{path}: {error}"))?)
}

/// Returns the output of `cargo metadata` for the workspace packages, excluding dependencies.
pub fn metadata() -> Result<Value> {
    Ok(serde_json::from_str(&output("cargo metadata --format-version 1 --no-deps")?)?)
}

/// Returns Cargo's target directory.
pub fn target() -> Result<PathBuf> {
    let target = metadata()?.get("target_directory").and_then(Value::as_str).map(PathBuf::from);
    Ok(target.ok_or("`cargo metadata` did not report a target directory")?)
}

/// Creates a command that runs in the repository root. `line` is split on whitespace, and quoting
/// is not supported.
pub fn command(line: &str) -> Command {
    let mut words = line.split_whitespace();
    let mut command = Command::new(words.next().unwrap_or_default());
    command.args(words).current_dir(root());
    command
}

/// Prints a command line and runs it with the given environment variables.
pub fn run(env: &[(&str, &str)], line: &str) -> Result {
    let variables: Vec<_> = env.iter().map(|(name, value)| format!("{name}={value} ")).collect();
    println!("$ {}{line}", variables.concat());
    execute(command(line).envs(env.iter().copied()))
}

/// Runs a command with inherited stdout and stderr. Returns an error if the command fails.
pub fn execute(command: &mut Command) -> Result {
    let status = command.status().map_err(|error| format!("failed to run {command:?}: {error}"))?;
    if status.success() { Ok(()) } else { Err(format!("{command:?} failed: {status}").into()) }
}

/// Runs a command line and returns its standard output.
pub fn output(line: &str) -> Result<String> {
    capture(&mut command(line))
}

/// Runs a command and returns its standard output. If the command fails, the error includes its
/// standard error.
pub fn capture(command: &mut Command) -> Result<String> {
    let output = command.output().map_err(|error| format!("failed to run {command:?}: {error}"))?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(format!("{command:?} failed: {}\n{stderr}", output.status).into());
    }
    Ok(String::from_utf8(output.stdout)?)
}
