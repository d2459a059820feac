//! Records a profile for profile-guided optimisation, by running a subset of `bench workloads`
//! against an instrumented binary.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use xtask::{Result, shell};

/// The rustc flags for the instrumented build. `--gc-sections` is needed because rustc keeps unused
/// functions in instrumented binaries, and some of them reference symbols that a static glibc does
/// not provide.
pub(super) const INSTRUMENT: &str = "-C profile-generate -C link-arg=-Wl,--gc-sections";

/// The training workloads. The remaining workloads are deliberately left out, so that they give an
/// unbiased measure of the speedup (docs/design/releases.md).
const TRAINING: &str = "workloads put get put-large one-put txn list-pages watch-prefixes zk-set zk-get zk-multi \
                        consul-put consul-get --only trimaran --pairs 1 --seconds 3 --compact-every 2 --keys 20000";

/// Finds an `llvm-profdata` that matches the LLVM version of rustc, because the profile format
/// differs between versions.
pub(super) fn find_profdata() -> Result<PathBuf> {
    let rustc = shell::output("rustc --version --verbose")?;
    let major = llvm_major(&rustc).ok_or("failed to determine the LLVM version of rustc")?;
    let libraries = shell::output("rustc --print target-libdir")?;
    let of_rustup = Path::new(libraries.trim()).with_file_name("bin/llvm-profdata");
    for program in [of_rustup, "llvm-profdata".into()] {
        let version = shell::capture(Command::new(&program).args(["merge", "--version"]));
        if version.is_ok_and(|it| llvm_major(&it) == Some(major)) {
            return Ok(program);
        }
    }
    Err(format!(
        "llvm-profdata for LLVM {major} not found\n  \
         try: rustup component add llvm-tools, or micromamba install --channel conda-forge \
         llvm-tools={major}"
    )
    .into())
}

fn llvm_major(version: &str) -> Option<&str> {
    let (_, rest) = version.split_once("LLVM version")?;
    rest.trim_start_matches([':', ' ']).split('.').next()
}

/// Runs the `instrumented` binary under load, and returns the path to the merged profile in
/// `scratch`.
pub(super) fn train(instrumented: &Path, profdata: &Path, scratch: &Path) -> Result<PathBuf> {
    let raw = scratch.join("profiles");
    let merged = scratch.join("trimaran.profdata");
    let mut bench = shell::command(&format!("cargo run --locked --release -p bench -- {TRAINING}"));
    // Passing a baseline keeps `bench` from installing etcd, ZooKeeper or Consul.
    bench.arg("--trimaran").arg(instrumented).arg("--baseline").arg(instrumented);
    shell::execute(bench.env("LLVM_PROFILE_FILE", raw.join("%m-%p.profraw")))?;
    shell::execute(Command::new(profdata).args(["merge", "--output"]).arg(&merged).arg(&raw))?;
    fs::remove_dir_all(raw)?;
    Ok(merged)
}
