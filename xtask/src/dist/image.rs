//! Builds the container image from the root `Dockerfile`, using the packaged binary.

use super::program::Program;
use super::release::{Release, VERSION, copy};
use std::fs;
use std::path::PathBuf;
use xtask::{Result, shell};

/// Builds the image, and returns an archive that Docker, Podman and containerd can load.
pub(super) fn build(release: &Release, program: &Program) -> Result<PathBuf> {
    let binaries = release.scratch.join("image");
    copy(&program.path, &binaries.join("trimaran"))?;
    // The `localhost` prefix keeps container runtimes from pulling this name from a public
    // registry.
    let name = format!("localhost/trimaran:{VERSION}");
    let mut build = shell::command(&format!(
        "podman build --no-cache --tag {name} --platform linux/{} --timestamp {} \
         --label org.opencontainers.image.version={VERSION} --build-arg BINARY_FROM=prebuilt",
        release.target.architecture, release.epoch
    ));
    shell::capture(build.arg(format!("--build-context=bin={}", binaries.display())).arg("."))?;
    let archive = release.package(".image.tar");
    // Podman does not overwrite an existing archive.
    if archive.exists() {
        fs::remove_file(&archive)?;
    }
    shell::capture(shell::command("podman save --output").arg(&archive).arg(name))?;
    Ok(archive)
}
