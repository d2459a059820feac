//! Implements `cargo xtask dist`, which builds a static binary and packages it as a tar archive, a
//! Debian package and a container image.
//!
//! The packages are reproducible. All timestamps are set to the commit date, so the same binary
//! always produces identical files.

mod bom;
mod deb;
mod files;
mod image;
mod pgo;
mod program;
mod release;
mod target;

use program::Program;
use release::Release;
use std::fs;
use std::path::{Path, PathBuf, absolute};
use target::Target;
use xtask::{Result, shell};

const USAGE: &str = "\
Usage: cargo xtask dist [--pgo | --binary PATH] [--target TRIPLE] [--out DIR]

  --pgo            Use profile-guided optimisation, as releases do. The binary is about 10% faster, but is built twice
  --binary PATH    Package this binary instead of building one
  --target TRIPLE  The Rust target to build for, such as aarch64-unknown-linux-gnu [default: this machine]
  --out DIR        The output directory [default: target/packages]";

/// The tools required for packaging, with their installation commands.
const TOOLS: &[(&str, &str)] = &[
    ("dpkg-deb", "apt-get install dpkg"),
    ("gzip", "apt-get install gzip"),
    ("help2man", "apt-get install help2man"),
    ("podman", "apt-get install podman"),
    ("readelf", "apt-get install binutils"),
    ("strip", "apt-get install binutils"),
    ("syft", "micromamba install --channel conda-forge syft"),
    ("tar", "apt-get install tar"),
];

pub(crate) fn run(mut args: &[&str]) -> Result {
    let mut binary = None;
    let mut out = shell::target()?.join("packages");
    let mut uses_pgo = false;
    let mut target = Target::host()?;
    while !args.is_empty() {
        args = match args {
            ["--pgo", rest @ ..] if binary.is_none() => {
                uses_pgo = true;
                rest
            }
            ["--binary", path, rest @ ..] if !uses_pgo => {
                binary = Some(absolute(path)?);
                rest
            }
            ["--target", triple, rest @ ..] => {
                target = Target::parse(triple)?;
                rest
            }
            ["--out", path, rest @ ..] => {
                out = absolute(path)?;
                rest
            }
            ["--help" | "-h"] => {
                println!("{USAGE}");
                return Ok(());
            }
            _ => return Err(USAGE.into()),
        };
    }
    if uses_pgo && target.is_cross() {
        return Err("--pgo benchmarks the binary, so it cannot be used when cross-compiling".into());
    }
    check_tools(&target)?;
    let release = Release::prepare(out, target)?;
    // Generate the SBOM first. It does not need the binary, so any errors show up before the long
    // build.
    let bom = bom::build(&release)?;
    let program = match binary {
        Some(path) => Program::given(&path, &release)?,
        None => Program::build(&release, uses_pgo)?,
    };
    let prefix = files::install(&release, &program, &bom)?;
    let packages = [
        files::archive(&release, &prefix)?,
        deb::build(&release, &program, &prefix)?,
        image::build(&release, &program)?,
        program.path,
        bom,
    ];
    write_checksums(&release.out, &packages)?;
    Ok(fs::remove_dir_all(&release.scratch)?)
}

fn check_tools(target: &Target) -> Result {
    let common = TOOLS.iter().map(|(tool, how)| (tool.to_string(), how.to_string()));
    let missing =
        common.chain(target.cross_tools()).filter(|(tool, _)| !program::is_installed(tool));
    let lines: Vec<_> =
        missing.map(|(tool, how)| format!("{tool} not found in PATH\n  try: {how}")).collect();
    if lines.is_empty() { Ok(()) } else { Err(lines.join("\n").into()) }
}

fn write_checksums(out: &Path, packages: &[PathBuf]) -> Result {
    let names = packages.iter().filter_map(|path| path.file_name());
    let sums = shell::capture(shell::command("sha256sum").args(names).current_dir(out))?;
    fs::write(out.join("SHA256SUMS"), &sums)?;
    print!("dist: wrote packages to {}\n{sums}", out.display());
    Ok(())
}
