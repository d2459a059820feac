//! Tests compatibility with third-party clients: the crate `etcd-client` and etcd's Go client, also through
//! `trimaran proxy`. Whole programs, such as Kubernetes, have a script each in `interop/programs`.

use std::path::PathBuf;
use xtask::{Result, etcd, shell};

/// The Rust client's tests are a workspace of their own.
const RUST: &str = "--locked --manifest-path interop/rust/Cargo.toml";

const PROXY: (&str, &str) = ("INTEROP_PROXY", "1");

const PROGRAMS: [&str; 10] = [
    "consul",
    "dashboard",
    "etcd",
    "kubernetes",
    "packages",
    "patroni",
    "prometheus",
    "setups",
    "systemd",
    "zookeeper",
];

/// The program that `TRIMARAN_PROGRAM` names, or else a new build that is fast enough for the timeouts of real programs.
fn trimaran() -> Result<PathBuf> {
    if let Some(program) = std::env::var_os("TRIMARAN_PROGRAM") {
        return Ok(std::path::absolute(program)?);
    }
    shell::run(&[], "cargo build --locked --profile checked --features jemalloc --bin trimaran")?;
    Ok(shell::target()?.join("checked/trimaran"))
}

/// Runs the script of a program.
pub(crate) fn program(name: &str, flags: &[&str]) -> Result {
    if !PROGRAMS.contains(&name) {
        return Err(
            format!("unknown program `{name}`; expected clients, {}", PROGRAMS.join(", ")).into()
        );
    }
    let trimaran = trimaran()?;
    shell::execute(
        shell::command(&format!("python3 -B interop/programs/{name}.py")).arg(trimaran).args(flags),
    )
}

pub(crate) fn clients() -> Result {
    let target = shell::target()?.display().to_string();
    let etcd = ("TRIMARAN_ETCD", &*etcd::install()?.display().to_string());
    let trimaran = ("TRIMARAN", &*trimaran()?.display().to_string());
    // The build script of etcd-client needs a `protoc`, so a stand-in is built first.
    let dir = ("CARGO_TARGET_DIR", &*format!("{target}/interop"));
    let protoc = ("PROTOC", &*format!("{target}/interop/debug/protoc"));
    shell::run(&[dir], &format!("cargo build {RUST} -p protoc"))?;
    let test = format!("cargo test {RUST} -p interop");
    shell::run(&[dir, protoc, etcd, trimaran], &test)?;
    shell::run(&[dir, protoc, etcd, trimaran, PROXY], &test)?;
    // Go would otherwise cache the results, although the server may have changed.
    let test = "go test -C interop/go -count=1 ./...";
    shell::run(&[trimaran], test)?;
    shell::run(&[trimaran, PROXY], test)
}
