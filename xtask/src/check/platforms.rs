//! Checks the README's claims about where the project builds: the minimum Rust version, macOS, and
//! the tools that must be installed.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};
use xtask::{Result, shell};

/// The minimum supported Rust version, from `rust-version` in `Cargo.toml`.
const MSRV: &str = env!("CARGO_PKG_RUST_VERSION");
const MACOS: &str = "aarch64-apple-darwin";

/// The programs that make up a C compiler. Together with Rust, they must be enough for `cargo run`.
const C_COMPILER: &[&str] = &["cc", "as", "ar", "ld"];
/// The additional programs that the quick tests may run.
const TEST_TOOLS: &[&str] = &["bash", "sh", "cat", "echo", "seq", "sleep", "true", "yes"];

/// Type-checks everything that the README's two commands compile, using the oldest supported
/// compiler, for both this machine and macOS. A single Cargo invocation checks both targets, so
/// that they share build scripts and procedural macros.
pub(crate) fn type_check() -> Result {
    let bin = oldest_toolchain()?;
    let host = shell::capture(Command::new(bin.join("rustc")).args(["--print", "host-tuple"]))?;
    let mut cargo = Command::new(bin.join("cargo"));
    cargo.current_dir(shell::root()).env("RUSTC", bin.join("rustc"));
    cargo.args(["check", "--locked", "--workspace", "--lib", "--bins", "--tests", "--examples"]);
    // The benchmarks require Linux, and neither of the two commands builds them.
    cargo.args(["--exclude", "bench"]);
    cargo.arg("--target-dir").arg(shell::target()?.join("msrv"));
    let library = aws_lc_library()?;
    for target in [host.trim(), MACOS] {
        // Override the build script of aws-lc-sys, because compiling its C code is slow and needs
        // Apple's SDK. Type checking only needs the pregenerated bindings.
        cargo.args(["--target", target]);
        for setting in ["rustc-cfg=['universal','aws_lc_has_native_private_seed']", "include=''"] {
            cargo.arg("--config").arg(format!("target.{target}.{library}.{setting}"));
        }
    }
    println!("$ cargo check, with Rust {MSRV}, for {} and {MACOS}", host.trim());
    shell::execute(&mut cargo)
}

/// Returns the `links` name of aws-lc-sys, which contains its version.
fn aws_lc_library() -> Result<String> {
    let id = shell::output("cargo pkgid aws-lc-sys")?;
    let (_, version) = id.trim().rsplit_once('@').ok_or("aws-lc-sys has no version")?;
    Ok(format!("aws_lc_{}", version.replace('.', "_")))
}

/// Returns the `bin` directory of the oldest supported toolchain. `.ci/install` names it in
/// `TRIMARAN_MSRV_BIN`. Otherwise, it must have been installed with rustup.
pub(super) fn oldest_toolchain() -> Result<PathBuf> {
    let missing = format!(
        "Rust {MSRV} is not installed\n  \
         try: rustup toolchain install {MSRV} --profile minimal --target {MACOS}"
    );
    let bin = match env::var_os("TRIMARAN_MSRV_BIN") {
        Some(bin) => PathBuf::from(bin),
        None => {
            let sysroot = shell::output(&format!("rustup run {MSRV} rustc --print sysroot"));
            Path::new(sysroot.map_err(|_| missing)?.trim()).join("bin")
        }
    };
    let version = shell::capture(Command::new(bin.join("rustc")).arg("--version"))?;
    if !version.starts_with(&format!("rustc {MSRV}.")) {
        return Err(format!("expected Rust {MSRV} in {}, found {version}", bin.display()).into());
    }
    Ok(bin)
}

/// Runs the quick tests and the long tests of `dev` and `lock` with the portable variants of the
/// `platform` modules. It also imitates two defaults of macOS: a soft limit of 256 open files, and a
/// temporary directory whose path contains a symlink.
pub(crate) fn test_portable() -> Result {
    let scratch = env::temp_dir().join(format!("trimaran-{}", std::process::id()));
    fs::create_dir_all(scratch.join("real"))?;
    symlink("real", scratch.join("tmp"))?;
    let test = |flags: &str| {
        let line = format!("cargo test --locked --workspace --features cli/portable {flags}");
        println!("$ {line}");
        let mut sh = shell::command("sh -c");
        sh.arg(format!("ulimit -Sn 256 && exec {line}")).env("TMPDIR", scratch.join("tmp"));
        shell::execute(&mut sh)
    };
    let runs = [
        "--no-fail-fast",
        "--test quick -- --ignored dev::",
        "--test suite -- --include-ignored locks::",
    ];
    let outcome = runs.into_iter().try_for_each(test);
    fs::remove_dir_all(&scratch)?;
    outcome
}

/// Builds the binary from scratch and runs the quick tests, using the oldest supported compiler and
/// a `PATH` that contains only the README's prerequisites. This fails if anything starts to need
/// make, cmake, protoc, perl or python.
pub(crate) fn test_prerequisites() -> Result {
    let toolchain = oldest_toolchain()?;
    let target = shell::target()?.join("prerequisites");
    if target.exists() {
        fs::remove_dir_all(&target)?;
    }
    let path = target.join("path");
    fs::create_dir_all(&path)?;
    for name in ["cargo", "rustc", "rustdoc"] {
        symlink(toolchain.join(name), path.join(name))?;
    }
    for (tools, command) in [(C_COMPILER, "build"), (TEST_TOOLS, "test --workspace --no-fail-fast")]
    {
        for name in tools {
            symlink(find_program(name)?, path.join(name))?;
        }
        println!("$ cargo {command}, with Rust {MSRV} and {} added to the PATH", tools.join(", "));
        let mut cargo = shell::command(&format!("cargo {command} --locked"));
        shell::execute(cargo.env("PATH", &path).env("CARGO_TARGET_DIR", &target))?;
    }
    Ok(fs::remove_dir_all(&target)?)
}

fn find_program(name: &str) -> Result<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let found = env::split_paths(&path).map(|dir| dir.join(name)).find(|it| it.is_file());
    Ok(found.ok_or_else(|| format!("{name} is not on the PATH"))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_deployment_files_use_the_current_version() {
        let version = env!("CARGO_PKG_VERSION");
        let chart = shell::read("deploy/helm/trimaran/Chart.yaml").unwrap();
        assert!(chart.contains(&format!("\nversion: {version}\nappVersion: {version}\n")));
        assert!(shell::read("compose.yaml").unwrap().contains(&format!("trimaran:{version}\n")));
    }

    #[test]
    fn the_documentation_states_the_minimum_rust_version() {
        for page in ["README.md", "docs/start/install.md"] {
            assert!(
                shell::read(page).unwrap().contains(&format!("Rust {MSRV} or newer")),
                "{page}"
            );
        }
    }
}
