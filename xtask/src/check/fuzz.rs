//! Builds the targets in the `fuzz` crate with coverage instrumentation and runs them under
//! libFuzzer.

use std::fs;
use std::path::{Path, PathBuf};
use xtask::{Result, shell};

const HELP: &str = "\
Run fuzz targets under libFuzzer, one at a time. Building libFuzzer requires a C++ compiler.

Usage: cargo xtask fuzz [TARGET]... [--minutes N]

  TARGET        The name of a directory in tests/fuzz/corpus [default: all]
  --minutes N   How long to fuzz each target [default: 5]

New inputs are saved in target/fuzz/corpus and reused by the next run. Inputs that trigger a bug are saved in
target/fuzz/findings. Copy them to the target's directory in tests/fuzz/corpus to have `cargo test -p fuzz` replay them.
";

const CORPUS: &str = "tests/fuzz/corpus";

/// The flags that cargo-fuzz uses when sanitizers are disabled. Safe Rust does not need a
/// sanitizer, and these flags all work on the stable toolchain.
const RUSTFLAGS: &str = "-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares";

const LIBFUZZER_FLAGS: [&str; 4] =
    ["-timeout=10", "-rss_limit_mb=1024", "-verbosity=0", "-print_final_stats=1"];

pub(crate) fn run(args: &[&str]) -> Result {
    let (wanted, minutes) = match args {
        ["--help" | "-h"] => {
            print!("{HELP}");
            return Ok(());
        }
        [wanted @ .., "--minutes", minutes] => (wanted, minutes.parse().ok()),
        wanted => (wanted, Some(5u32)),
    };
    let minutes = minutes.filter(|it| *it > 0).ok_or("--minutes must be a positive integer")?;
    let mut targets = targets()?;
    if let Some(unknown) = wanted.iter().find(|name| !targets.iter().any(|it| it == *name)) {
        return Err(format!(
            "unknown target `{unknown}`; expected one of: {}\n\n{HELP}",
            targets.join(", ")
        )
        .into());
    }
    targets.retain(|name| wanted.is_empty() || wanted.contains(&name.as_str()));
    let folder = shell::target()?.join("fuzz");
    let program = build(&folder)?;
    let failed: Vec<_> = targets
        .iter()
        .filter_map(|name| {
            Some(format!("{name}: {}", fuzz(&program, &folder, name, minutes).err()?))
        })
        .collect();
    if failed.is_empty() { Ok(()) } else { Err(failed.join("\n").into()) }
}

fn targets() -> Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(shell::root().join(CORPUS))? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}

/// Builds the fuzzer binary in `folder` and returns its path.
fn build(folder: &Path) -> Result<PathBuf> {
    let compiler = std::env::var("CXX").unwrap_or_else(|_| "c++".into());
    shell::output(&format!("{compiler} --version")).map_err(|_| {
        format!(
            "libFuzzer requires a C++ compiler, but `{compiler}` could not be run\n  \
             try: install g++, or set CXX"
        )
    })?;
    // Use the same dependency versions as the main workspace.
    fs::copy(shell::root().join("Cargo.lock"), shell::root().join("tests/fuzz/Cargo.lock"))?;
    // Passing an explicit `--target` keeps build scripts and procedural macros from being
    // instrumented.
    let platform = shell::output("rustc --print host-tuple")?;
    let platform = platform.trim();
    let mut cargo = shell::command("cargo build --release --manifest-path tests/fuzz/Cargo.toml");
    cargo.args(["--target", platform, "--target-dir"]).arg(folder).env("RUSTFLAGS", RUSTFLAGS);
    shell::execute(&mut cargo)?;
    Ok(folder.join(platform).join("release/libfuzzer-program"))
}

fn fuzz(program: &Path, folder: &Path, target: &str, minutes: u32) -> Result {
    let new_inputs = folder.join("corpus").join(target);
    let findings = folder.join("findings");
    fs::create_dir_all(&new_inputs)?;
    fs::create_dir_all(&findings)?;
    println!("fuzzing {target} for {minutes} min");
    let mut command = std::process::Command::new(program);
    command.env("FUZZ_TARGET", target).args(LIBFUZZER_FLAGS);
    command.arg(format!("-max_total_time={}", u64::from(minutes) * 60));
    command.arg(format!("-artifact_prefix={}-", findings.join(target).display()));
    shell::execute(command.arg(new_inputs).arg(shell::root().join(CORPUS).join(target)))
}
