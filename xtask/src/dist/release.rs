//! What all packages share: the version, the date, the directories, and the way to write files and archives.

use std::env::consts::ARCH;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use xtask::{Result, shell};

/// All crates of the workspace have this version.
pub(super) const VERSION: &str = env!("CARGO_PKG_VERSION");

pub(super) struct Release {
    pub(super) out: PathBuf,
    /// An empty directory for the contents of the packages.
    pub(super) scratch: PathBuf,
    /// The name of this machine's processor in Debian and in OCI.
    pub(super) architecture: &'static str,
    /// The date in RFC 3339.
    pub(super) date: String,
    /// The date in seconds since 1970.
    epoch: String,
}

impl Release {
    pub(super) fn prepare(out: PathBuf) -> Result<Self> {
        let architecture = match ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => return Err(format!("there are no packages for {other}").into()),
        };
        let epoch = std::env::var("SOURCE_DATE_EPOCH")
            .or_else(|_| shell::output("git log -1 --format=%ct"))
            .map_err(|why| format!("{why}\n  try: set SOURCE_DATE_EPOCH to the release's date"))?;
        let epoch = epoch.trim().to_owned();
        let date = shell::output(&format!("date --utc --date=@{epoch} +%FT%TZ"))?.trim().to_owned();
        let scratch = out.join(".trimaran-scratch");
        if scratch.exists() {
            fs::remove_dir_all(&scratch)?;
        }
        fs::create_dir_all(&scratch)?;
        Ok(Self { out, scratch, architecture, date, epoch })
    }

    /// The path of a package.
    pub(super) fn package(&self, extension: &str) -> PathBuf {
        self.out.join(format!("trimaran-{VERSION}-linux-{}{extension}", self.architecture))
    }

    /// A command whose output depends on neither the time nor the locale.
    pub(super) fn command(&self, line: &str) -> Command {
        let mut command = shell::command(line);
        command.env("SOURCE_DATE_EPOCH", &self.epoch).env("LC_ALL", "C.UTF-8").env("TZ", "UTC");
        command
    }

    /// `tar` in `directory`. Its entries belong to `owner`, and depend on neither the umask nor the file system.
    pub(super) fn tar(&self, archive: &Path, directory: &Path, owner: u32) -> Command {
        let mut tar = self.command(&format!(
            "tar --format=ustar --sort=name --mtime=@{} --mode=u=rwX,go=rX,a-s \
             --numeric-owner --owner={owner} --group={owner}",
            self.epoch
        ));
        tar.arg("--file").arg(archive).current_dir(directory);
        tar
    }
}

/// Writes a file and creates its directory.
pub(super) fn write(path: &Path, text: &str) -> Result {
    fs::create_dir_all(path.parent().unwrap_or(path))?;
    Ok(fs::write(path, text)?)
}

/// Copies a file and creates its directory. A relative `from` is in the repository.
pub(super) fn copy(from: impl AsRef<Path>, to: &Path) -> Result {
    let from = shell::root().join(from);
    fs::create_dir_all(to.parent().unwrap_or(to))?;
    fs::copy(&from, to).map_err(|why| format!("{}: {why}", from.display()))?;
    Ok(())
}
