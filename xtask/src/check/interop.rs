//! Tests compatibility with third-party clients: the crate `etcd-client` and etcd's Go client, also through
//! `trimaran proxy`. Whole programs, such as Kubernetes, have a script each in `interop/programs`.

use xtask::{Result, etcd, shell};

/// The Rust client's tests are a workspace of their own.
const RUST: &str = "--locked --manifest-path interop/rust/Cargo.toml";

const PROXY: (&str, &str) = ("INTEROP_PROXY", "1");

const PROGRAMS: [&str; 9] = [
    "consul",
    "dashboard",
    "etcd",
    "kubernetes",
    "packages",
    "patroni",
    "prometheus",
    "systemd",
    "zookeeper",
];

/// Runs the script of a program. `TRIMARAN_PROGRAM` names a build to use in place of a new one.
pub(crate) fn program(name: &str, flags: &[&str]) -> Result {
    if !PROGRAMS.contains(&name) {
        return Err(
            format!("unknown program `{name}`; expected clients, {}", PROGRAMS.join(", ")).into()
        );
    }
    let trimaran = match std::env::var_os("TRIMARAN_PROGRAM") {
        Some(program) => std::path::absolute(program)?,
        None => {
            shell::run(&[], "cargo build --locked --bin trimaran")?;
            shell::target()?.join("debug/trimaran")
        }
    };
    shell::execute(
        shell::command(&format!("python3 -B interop/programs/{name}.py")).arg(trimaran).args(flags),
    )
}

pub(crate) fn clients() -> Result {
    let target = shell::target()?.display().to_string();
    let (etcd, trimaran) = (etcd::install()?, format!("{target}/debug/trimaran"));
    let programs = [("TRIMARAN_ETCD", &*etcd.to_string_lossy()), ("TRIMARAN", &trimaran)];
    shell::run(&[], "cargo build --locked --bin trimaran")?;
    let [etcd, trimaran] = programs;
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
