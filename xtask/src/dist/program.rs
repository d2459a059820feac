//! Builds the static binary, or takes a prebuilt one, and strips its debug information.

use super::pgo;
use super::release::{Release, VERSION};
use std::env::{self, consts::ARCH};
use std::path::{Path, PathBuf};
use std::process::Command;
use xtask::{Result, shell};

/// The stripped binary that goes into the packages.
pub(super) struct Program {
    pub(super) path: PathBuf,
    pub(super) is_static: bool,
}

impl Program {
    pub(super) fn build(release: &Release, uses_pgo: bool) -> Result<Self> {
        let built = if uses_pgo {
            let profdata = pgo::find_profdata()?;
            let profile = pgo::train(&compile(pgo::INSTRUMENT)?, &profdata, &release.scratch)?;
            compile(&format!("-C profile-use={}", profile.display()))?
        } else {
            compile("")?
        };
        if !is_static(&built)? {
            return Err(format!(
                "expected a static binary, but {} is dynamically linked",
                built.display()
            )
            .into());
        }
        Self::given(&built, release)
    }

    pub(super) fn given(source: &Path, release: &Release) -> Result<Self> {
        let version = shell::capture(Command::new(source).arg("--version"))?;
        if version.split_whitespace().take(2).ne(["trimaran", VERSION]) {
            return Err(format!(
                "{} is not trimaran {VERSION}; it reports version: {version}",
                source.display()
            )
            .into());
        }
        if !version.contains("jemalloc") {
            println!(
                "warning: the binary was built without `--features jemalloc` and will be slower"
            );
        }
        let program = Self { path: release.package(""), is_static: is_static(source)? };
        if !program.is_static {
            println!(
                "warning: the binary is dynamically linked, but the image contains no shared \
                 libraries"
            );
        }
        // Keep the symbol table for backtraces and profiling.
        shell::execute(shell::command("strip --strip-debug -o").arg(&program.path).arg(source))?;
        Ok(program)
    }
}

/// Builds the static binary with additional rustc flags and returns its path.
fn compile(more_flags: &str) -> Result<PathBuf> {
    let target = choose_target()?;
    // Remap dependency paths, since panic messages would otherwise contain the builder's home
    // directory.
    let home = env::var("CARGO_HOME").map(|it| format!(" --remap-path-prefix={it}=/cargo"));
    let flags = format!("-C target-feature=+crt-static{} {more_flags}", home.unwrap_or_default());
    // Without `--target`, the flags would also apply to procedural macros, which cannot be linked
    // statically.
    let build = format!("{} --target {target}", xtask::BUILD_DIST);
    shell::run(&[("RUSTFLAGS", &flags)], &build)?;
    Ok(shell::target()?.join(target).join("dist/trimaran"))
}

/// Returns the target triple to build for. Prefers musl if it is installed, because even a static
/// glibc dynamically loads the modules listed in `/etc/nsswitch.conf`.
fn choose_target() -> Result<String> {
    let musl = format!("{ARCH}-unknown-linux-musl");
    let libraries = shell::output(&format!("rustc --print target-libdir --target {musl}"))?;
    if Path::new(libraries.trim()).is_dir() {
        let missing = "musl-gcc not found in PATH\n  try: apt-get install musl-tools";
        return if is_installed("musl-gcc") { Ok(musl) } else { Err(missing.into()) };
    }
    if !Path::new(shell::output("cc -print-file-name=libc.a")?.trim()).is_absolute() {
        return Err(format!("no static C library found\n  try: rustup target add {musl}").into());
    }
    Ok(format!("{ARCH}-unknown-linux-gnu"))
}

fn is_static(program: &Path) -> Result<bool> {
    let headers =
        shell::capture(shell::command("readelf --program-headers --dynamic").arg(program))?;
    Ok(!headers.contains("INTERP") && !headers.contains("(NEEDED)"))
}

pub(super) fn is_installed(tool: &str) -> bool {
    let path = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&path).any(|directory| directory.join(tool).is_file())
}
