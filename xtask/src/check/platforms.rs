//! Checks the README's claims about where the project builds: on macOS, and with only the listed
//! tools installed.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{env, fs};
use xtask::{Result, shell};

const MACOS: &str = "aarch64-apple-darwin";

/// The programs that make up a C compiler. Together with Rust, they must be enough for `cargo run`.
const C_COMPILER: &[&str] = &["cc", "as", "ar", "ld"];
/// The additional programs that the quick tests may run.
const TEST_TOOLS: &[&str] = &["bash", "sh", "cat", "echo", "seq", "sleep", "true", "yes"];

/// Type-checks everything that the README's two commands compile on macOS.
pub(crate) fn type_check_macos() -> Result {
    require_target(MACOS)?;
    // The benchmarks require Linux, and neither of the two commands builds them.
    let line = format!(
        "cargo check --locked --workspace --exclude bench --lib --bins --tests --examples \
         --target {MACOS}"
    );
    let mut cargo = shell::command(&line);
    // Override the build script of aws-lc-sys, because compiling its C code needs Apple's SDK. Type
    // checking only needs the pregenerated bindings.
    let library = aws_lc_library()?;
    for setting in ["rustc-cfg=['universal','aws_lc_has_native_private_seed']", "include=''"] {
        cargo.arg("--config").arg(format!("target.{MACOS}.{library}.{setting}"));
    }
    println!("$ {line}");
    shell::execute(&mut cargo)
}

/// Returns the `links` name of aws-lc-sys, which contains its version.
fn aws_lc_library() -> Result<String> {
    let id = shell::output("cargo pkgid aws-lc-sys")?;
    let (_, version) = id.trim().rsplit_once('@').ok_or("aws-lc-sys has no version")?;
    Ok(format!("aws_lc_{}", version.replace('.', "_")))
}

/// Returns an error if Rust's standard library for `target` is not installed.
pub(crate) fn require_target(target: &str) -> Result {
    let libraries = shell::output(&format!("rustc --print target-libdir --target {target}"))?;
    if !Path::new(libraries.trim()).is_dir() {
        let hint = format!("try: rustup target add {target}");
        return Err(format!("the Rust target {target} is not installed\n  {hint}").into());
    }
    Ok(())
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

/// Builds the binary from scratch and runs the quick tests, using a `PATH` that contains only the
/// README's prerequisites. This fails if anything starts to need make, cmake, protoc, perl or
/// python.
pub(crate) fn test_prerequisites() -> Result {
    let toolchain = Path::new(shell::output("rustc --print sysroot")?.trim()).join("bin");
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
        println!("$ cargo {command}, with Rust and {} added to the PATH", tools.join(", "));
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
    fn ci_and_the_documentation_use_the_minimum_rust_version() {
        let version = env!("CARGO_PKG_RUST_VERSION");
        let workflow = shell::read(".github/workflows/ci.yml").unwrap();
        assert!(workflow.contains(&format!("RUSTUP_TOOLCHAIN: \"{version}\"")));
        for page in ["README.md", "CONTRIBUTING.md", "docs/start/install.md"] {
            assert!(
                shell::read(page).unwrap().contains(&format!("Rust {version} or newer")),
                "{page}"
            );
        }
    }
}
