//! Tests compatibility with third-party software.
//!
//! The `etcd-client` crate and the etcd Go client are tested both directly and through
//! `trimaran proxy`. Complete applications, such as Kubernetes, each have a script in
//! `interop/programs`.

pub(crate) mod linearizability;

use std::path::PathBuf;
use xtask::{Result, etcd, shell};

/// The Cargo flags for the Rust client tests, which are in a separate workspace.
const RUST: &str = "--locked --manifest-path interop/rust/Cargo.toml";

const PROXY: (&str, &str) = ("INTEROP_PROXY", "1");

const PROGRAMS: [&str; 15] = [
    "arm",
    "consul",
    "dashboard",
    "etcd",
    "examples",
    "formats",
    "helm",
    "kubernetes",
    "packages",
    "patroni",
    "playground",
    "prometheus",
    "setups",
    "systemd",
    "zookeeper",
];

/// Returns the binary specified by `TRIMARAN_PROGRAM`, or builds one if the variable is unset. The
/// build is optimised because a debug build is too slow for the timeouts of real applications.
fn trimaran() -> Result<PathBuf> {
    if let Some(program) = std::env::var_os("TRIMARAN_PROGRAM") {
        return Ok(std::path::absolute(program)?);
    }
    shell::run(&[], "cargo build --locked --profile checked --features jemalloc --bin trimaran")?;
    Ok(shell::target()?.join("checked/trimaran"))
}

/// Runs the named script in `interop/programs`.
pub(crate) fn program(name: &str, flags: &[&str]) -> Result {
    if !PROGRAMS.contains(&name) {
        return Err(format!(
            "unknown test suite `{name}`; expected one of: clients, linearizability, {}",
            PROGRAMS.join(", ")
        )
        .into());
    }
    let trimaran = trimaran()?;
    let mut script = shell::command(&format!("python3 -B interop/programs/{name}.py"));
    // The servers inherit the environment, and reject variables that are only meant for tests.
    for variable in ["TRIMARAN_PROGRAM", "TRIMARAN_ETCD", crate::test_binaries::FULL_SIZE.0] {
        script.env_remove(variable);
    }
    shell::execute(script.arg(trimaran).args(flags))
}

pub(crate) fn clients() -> Result {
    let target = shell::target()?.display().to_string();
    let etcd = ("TRIMARAN_ETCD", &*etcd::install()?.display().to_string());
    let trimaran = ("TRIMARAN", &*trimaran()?.display().to_string());
    // The etcd-client build script needs `protoc`, so build our replacement for it first.
    let dir = ("CARGO_TARGET_DIR", &*format!("{target}/interop"));
    let protoc = ("PROTOC", &*format!("{target}/interop/debug/protoc"));
    shell::run(&[dir], &format!("cargo build {RUST} -p protoc"))?;
    let test = format!("cargo test {RUST} -p interop");
    shell::run(&[dir, protoc, etcd, trimaran], &test)?;
    shell::run(&[dir, protoc, etcd, trimaran, PROXY], &test)?;
    // `-count=1` disables Go's test cache, which does not notice changes to the server binary.
    let test = "go test -C interop/go -count=1 ./...";
    shell::run(&[trimaran], test)?;
    shell::run(&[trimaran, PROXY], test)
}
