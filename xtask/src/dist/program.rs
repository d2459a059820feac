//! Builds the static binary, or takes a prebuilt one, and strips its debug information.

use super::pgo;
use super::release::{Release, VERSION, copy, write};
use super::target::Target;
use crate::check::platforms::require_target;
use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;
use xtask::{Result, shell};

/// The stripped binary that goes into the packages.
pub(super) struct Program {
    pub(super) path: PathBuf,
    /// A script that runs the binary on this machine, even if it is cross-compiled.
    pub(super) launcher: PathBuf,
    pub(super) is_static: bool,
}

impl Program {
    pub(super) fn build(release: &Release, uses_pgo: bool) -> Result<Self> {
        let target = &release.target;
        let built = if uses_pgo {
            let profdata = pgo::find_profdata()?;
            let profile =
                pgo::train(&compile(target, pgo::INSTRUMENT)?, &profdata, &release.scratch)?;
            compile(target, &format!("-C profile-use={}", profile.display()))?
        } else {
            compile(target, "")?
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
        let launcher = write_launcher(source, release)?;
        let version = shell::capture(Command::new(&launcher).arg("--version"))?;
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
        let program = Self { path: release.package(""), launcher, is_static: is_static(source)? };
        if !program.is_static {
            println!(
                "warning: the binary is dynamically linked, but the image contains no shared \
                 libraries"
            );
        }
        // Keep the symbol table for backtraces and profiling.
        let strip = format!("{} --strip-debug -o", release.target.tool("strip"));
        shell::execute(shell::command(&strip).arg(&program.path).arg(source))?;
        Ok(program)
    }
}

/// Writes a script that runs `binary` on this machine, in an emulator if necessary.
fn write_launcher(binary: &Path, release: &Release) -> Result<PathBuf> {
    let directory = release.scratch.join("launcher");
    let launcher = directory.join("trimaran");
    // The binary chooses its mode by its own file name, which help2man also uses.
    copy(binary, &directory.join("bin/trimaran"))?;
    let emulator = release.target.emulator().unwrap_or_default();
    write(&launcher, &format!("#!/bin/sh\nexec {emulator} \"${{0%/*}}/bin/trimaran\" \"$@\"\n"))?;
    shell::execute(shell::command("chmod +x").arg(&launcher))?;
    Ok(launcher)
}

/// Builds the static binary with additional rustc flags and returns its path.
fn compile(target: &Target, more_flags: &str) -> Result<PathBuf> {
    check_compilers(target)?;
    // Remap dependency paths, since panic messages would otherwise contain the builder's home
    // directory.
    let home = env::var("CARGO_HOME").map(|it| format!(" --remap-path-prefix={it}=/cargo"));
    let mut flags =
        format!("-C target-feature=+crt-static{} {more_flags}", home.unwrap_or_default());
    if target.is_cross() {
        flags.push_str(&format!(" -C linker={}", target.tool("gcc")));
    }
    // Without `--target`, the flags would also apply to procedural macros, which cannot be linked
    // statically.
    let build = format!("{} --target {}", xtask::BUILD_DIST, target.triple);
    shell::run(&[("RUSTFLAGS", &flags)], &build)?;
    Ok(shell::target()?.join(&target.triple).join("dist/trimaran"))
}

fn check_compilers(target: &Target) -> Result {
    let triple = &target.triple;
    require_target(triple)?;
    if target.is_musl() {
        let missing = "musl-gcc not found in PATH\n  try: apt-get install musl-tools";
        return if is_installed("musl-gcc") { Ok(()) } else { Err(missing.into()) };
    }
    let library = shell::output(&format!("{} -print-file-name=libc.a", target.tool("gcc")))?;
    if !Path::new(library.trim()).is_absolute() {
        return Err(format!(
            "no static C library found for {triple}\n  \
             try: install the static glibc package of your distribution"
        )
        .into());
    }
    Ok(())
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
