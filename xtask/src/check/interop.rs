//! Tests compatibility with third-party clients: etcdctl (compared with our commands), the crate `etcd-client`, and
//! etcd's Go client.

use crate::shell::{self, Program};
use crate::{Outcome, etcd, metadata};
use std::path::PathBuf;

/// The clients in Rust, a workspace of their own.
const RUST: &str = "interop/rust/Cargo.toml";
/// The client in Go, where Go is installed.
const GO: &str = "interop/go";
const BUILD: Program =
    Program { env: &[], words: &["cargo", "build", "--locked", "-p", "cli", "--bin", "trimaran"] };

/// Installs what is missing, builds the server and runs the client tests.
pub(crate) fn run() -> Outcome {
    let target = PathBuf::from(metadata::read()?.target);
    let etcd = etcd::install(&target)?;
    println!("interop: {}", BUILD.line());
    BUILD.run()?;
    let etcd = etcd.display().to_string();
    step(
        &[("TRIMARAN_ETCD", &etcd)],
        &["cargo", "test", "--locked", "-p", "cli", "--test", "compare"],
    )?;
    rust(&target, &etcd)?;
    go(&target)
}

/// `-count=1`: the server may be another one though the tests are the same.
fn go(target: &std::path::Path) -> Outcome {
    if shell::output(&["go", "version"]).is_err() {
        println!("interop: SKIPPED: without Go, etcd's client in Go is not tried");
        return Ok(());
    }
    let trimaran = shell::root().join(target.join("debug/trimaran")).display().to_string();
    step(&[("TRIMARAN", &trimaran)], &["go", "test", "-C", GO, "-count=1", "./..."])
}

/// etcd-client's build script wants a `protoc`; ours is built first and stands in.
fn rust(target: &std::path::Path, etcd: &str) -> Outcome {
    let own = target.join("interop");
    let trimaran = shell::root().join(target.join("debug/trimaran")).display().to_string();
    let protoc = shell::root().join(own.join("debug/protoc")).display().to_string();
    let own = own.display().to_string();
    let dir = ("CARGO_TARGET_DIR", own.as_str());
    step(&[dir], &["cargo", "build", "--locked", "--manifest-path", RUST, "-p", "protoc"])?;
    let env = [
        dir,
        ("PROTOC", protoc.as_str()),
        ("TRIMARAN", trimaran.as_str()),
        ("TRIMARAN_ETCD", etcd),
    ];
    step(&env, &["cargo", "test", "--locked", "--manifest-path", RUST, "-p", "interop"])
}

fn step(env: &[(&str, &str)], words: &[&str]) -> Outcome {
    let program = Program { env, words };
    println!("interop: {}", program.line());
    program.run()
}
