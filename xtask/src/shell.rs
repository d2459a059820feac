//! Runs external programs at the root of the repository.

use crate::Result;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The root of the repository.
pub fn root() -> &'static Path {
    let crate_dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    crate_dir.parent().unwrap_or(crate_dir)
}

/// Reads a file of the repository.
pub fn read(path: &str) -> Result<String> {
    Ok(std::fs::read_to_string(root().join(path)).map_err(|error| format!("{path}: {error}"))?)
}

/// Cargo's description of the workspace's own packages.
pub fn metadata() -> Result<Value> {
    Ok(serde_json::from_str(&output("cargo metadata --format-version 1 --no-deps")?)?)
}

/// The folder in which cargo builds.
pub fn target() -> Result<PathBuf> {
    let target = metadata()?.get("target_directory").and_then(Value::as_str).map(PathBuf::from);
    Ok(target.ok_or("cargo names no target directory")?)
}

/// A command that runs at the root. The line is split at white space, without quoting.
pub fn command(line: &str) -> Command {
    let mut words = line.split_whitespace();
    let mut command = Command::new(words.next().unwrap_or_default());
    command.args(words).current_dir(root());
    command
}

/// Prints a command line and runs it with these environment variables.
pub fn run(env: &[(&str, &str)], line: &str) -> Result {
    let variables: Vec<_> = env.iter().map(|(name, value)| format!("{name}={value} ")).collect();
    println!("$ {}{line}", variables.concat());
    execute(command(line).envs(env.iter().copied()))
}

/// Runs a command with its output passed through, and fails if it does.
pub fn execute(command: &mut Command) -> Result {
    let status = command.status().map_err(|error| format!("{command:?}: {error}"))?;
    if status.success() { Ok(()) } else { Err(format!("{command:?}: {status}").into()) }
}

/// Runs a command line and returns its standard output.
pub fn output(line: &str) -> Result<String> {
    capture(&mut command(line))
}

/// Runs a command and returns its standard output. If it fails, the error has its standard error.
pub fn capture(command: &mut Command) -> Result<String> {
    let output = command.output().map_err(|error| format!("{command:?}: {error}"))?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(format!("{command:?}: {}\n{stderr}", output.status).into());
    }
    Ok(String::from_utf8(output.stdout)?)
}
