//! Builds the targets of the crate `fuzz` with coverage instrumentation, and runs them under libFuzzer.

use std::fs;
use std::path::{Path, PathBuf};
use xtask::{Result, shell};

const HELP: &str = "\
Run fuzz targets under libFuzzer, one after the other. Building libFuzzer needs a C++ compiler.

Usage: cargo xtask fuzz [TARGET]... [--minutes N]

  TARGET        A folder of tests/fuzz/corpus [default: all]
  --minutes N   The time for each target [default: 5]

New inputs stay in target/fuzz/corpus, and the next run goes on from them. An input that shows a defect is written to
target/fuzz/findings: copy it to the target's folder in tests/fuzz/corpus, and `cargo test -p fuzz` replays it.
";

const CORPUS: &str = "tests/fuzz/corpus";

/// What cargo-fuzz passes without a sanitizer, which safe code does not need. The stable toolchain has all of it.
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
    let minutes = minutes.filter(|it| *it > 0).ok_or("--minutes takes a whole number above 0")?;
    let mut targets = targets()?;
    if let Some(unknown) = wanted.iter().find(|name| !targets.iter().any(|it| it == *name)) {
        return Err(format!("`{unknown}` is none of {}\n\n{HELP}", targets.join(", ")).into());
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

/// Builds the program in `folder`, and returns its path.
fn build(folder: &Path) -> Result<PathBuf> {
    let compiler = std::env::var("CXX").unwrap_or_else(|_| "c++".into());
    shell::output(&format!("{compiler} --version")).map_err(|_| {
        format!(
            "libFuzzer needs a C++ compiler, and `{compiler}` does not run: install g++, or set CXX"
        )
    })?;
    // The libraries get the versions that the product has.
    fs::copy(shell::root().join("Cargo.lock"), shell::root().join("tests/fuzz/Cargo.lock"))?;
    // With a named platform, build scripts and macros are not instrumented.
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
