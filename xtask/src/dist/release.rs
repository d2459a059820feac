//! Settings shared by all package formats (version, date and directories), and helpers for writing
//! files and archives.

use super::target::Target;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use xtask::{Result, shell};

/// The release version, which is the same for all crates in the workspace.
pub(super) const VERSION: &str = env!("CARGO_PKG_VERSION");

pub(super) struct Release {
    pub(super) out: PathBuf,
    /// An initially empty staging directory for the package contents.
    pub(super) scratch: PathBuf,
    pub(super) target: Target,
    /// The release date in RFC 3339 format.
    pub(super) date: String,
    /// The release date in seconds since the Unix epoch.
    pub(super) epoch: String,
}

impl Release {
    pub(super) fn prepare(out: PathBuf, target: Target) -> Result<Self> {
        let epoch = std::env::var("SOURCE_DATE_EPOCH")
            .or_else(|_| shell::output("git log -1 --format=%ct"))
            .map_err(|why| format!("{why}\n  try: set SOURCE_DATE_EPOCH to the release date"))?;
        let epoch = epoch.trim().to_owned();
        let date = shell::output(&format!("date --utc --date=@{epoch} +%FT%TZ"))?.trim().to_owned();
        let scratch = out.join(".trimaran-scratch");
        if scratch.exists() {
            fs::remove_dir_all(&scratch)?;
        }
        fs::create_dir_all(&scratch)?;
        Ok(Self { out, scratch, target, date, epoch })
    }

    /// Returns the output path for the package with the given extension.
    pub(super) fn package(&self, extension: &str) -> PathBuf {
        self.out.join(format!("trimaran-{VERSION}-linux-{}{extension}", self.target.architecture))
    }

    /// Creates a command with a fixed date, time zone and locale, so that its output is
    /// reproducible.
    pub(super) fn command(&self, line: &str) -> Command {
        let mut command = shell::command(line);
        command.env("SOURCE_DATE_EPOCH", &self.epoch).env("LC_ALL", "C.UTF-8").env("TZ", "UTC");
        command
    }

    /// Creates a `tar` command that runs in `directory`. The entries are owned by root, and
    /// their modes and order do not depend on the umask or the file system.
    pub(super) fn tar(&self, archive: &Path, directory: &Path) -> Command {
        let mut tar = self.command(&format!(
            "tar --format=ustar --sort=name --mtime=@{} --mode=u=rwX,go=rX,a-s \
             --numeric-owner --owner=0 --group=0",
            self.epoch
        ));
        tar.arg("--file").arg(archive).current_dir(directory);
        tar
    }
}

/// Writes a file, creating its parent directory if needed.
pub(super) fn write(path: &Path, text: &str) -> Result {
    fs::create_dir_all(path.parent().unwrap_or(path))?;
    Ok(fs::write(path, text)?)
}

/// Copies a file, creating the destination directory if needed. A relative `from` path is resolved
/// against the repository root.
pub(super) fn copy(from: impl AsRef<Path>, to: &Path) -> Result {
    let from = shell::root().join(from);
    fs::create_dir_all(to.parent().unwrap_or(to))?;
    fs::copy(&from, to).map_err(|why| format!("{}: {why}", from.display()))?;
    Ok(())
}
