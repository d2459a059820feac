//! Fences a ZooKeeper server's directories so that it cannot start, and moves its files aside
//! (docs/design/storage.md). Every operation is safe to repeat after a crash.

use crate::error::{DirectoryError, fault};
use crate::zookeeper::{Directories, files_of, is_blank, sync};
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// The fence file. ZooKeeper treats it as its newest log, and exits because the log is unreadable
/// or there is no snapshot.
const FENCE: &str = "log.7fffffffffffffff";
/// The README file. ZooKeeper refuses to start if there is a log file among its snapshots, so this
/// name stops it even if its `dataLogDir` was lost. A second [`FENCE`] would also work, but an
/// export with release 0.1 would not remove it.
const NOTE: &str = "log.README";
const TEXT: &str = "\
Trimaran has taken the place of this ZooKeeper, and keeps its data elsewhere: by default in DATADIR/trimaran.

A COPY OF THIS DIRECTORY IS NO BACKUP. Use `trimaran snapshot save` and `trimaran recover cluster`.

The files log.7fffffffffffffff and log.README keep ZooKeeper from serving an old or an empty tree.
If ZooKeeper had files here, they are in before-trimaran-N, beside or inside this directory.

To go back to ZooKeeper, stop Trimaran and run: trimaran snapshot export --zookeeper-config FILE
To go back without Trimaran's writes, as after a rehearsal, stop Trimaran. Then, in dataDir and in dataLogDir,
move ZooKeeper's files back into version-2, and only then delete those two files.
";

/// The name prefix of the directories that a node moves ZooKeeper's files into.
pub const BEFORE_TRIMARAN: &str = "before-trimaran";

impl Directories {
    /// Returns true if the fence exists, which means that ZooKeeper has not run here since a
    /// Trimaran node did.
    pub fn is_fenced(&self) -> bool {
        self.logs.join(FENCE).exists()
    }

    /// Creates the fence, preventing ZooKeeper from starting in these directories.
    pub fn fence(&self) -> Result<(), DirectoryError> {
        write_text(&self.logs, FENCE).map_err(fault(&self.logs))
    }

    /// Returns true if a node has written the README, which it does after moving all ZooKeeper
    /// files aside.
    pub fn has_note(&self) -> bool {
        self.each().any(|it| it.join(NOTE).exists())
    }

    /// Writes a README to each directory, explaining that the data is now stored elsewhere.
    pub fn leave_notes(&self) -> Result<(), DirectoryError> {
        self.each().try_for_each(|it| write_text(it, NOTE).map_err(fault(it)))
    }

    /// Removes the fence, allowing ZooKeeper to start again. The fence file is removed last,
    /// because an export can be retried as long as it exists.
    pub fn remove_fence(&self) -> Result<(), DirectoryError> {
        for directory in self.each() {
            remove(directory, NOTE).map_err(fault(directory))?;
        }
        remove(&self.logs, FENCE).map_err(fault(&self.logs))
    }

    /// Moves ZooKeeper's files into new `LABEL-N` directories, and returns their paths. The fence
    /// must exist.
    ///
    /// The newest log is moved last. After a crash, the remaining files therefore either contain
    /// the whole tree or have a detectable gap, so an import can never produce an outdated tree.
    pub fn quarantine(&self, label: &str) -> Result<Vec<PathBuf>, DirectoryError> {
        let mut made = Vec::new();
        for directory in self.each() {
            let files = files_of(directory)?;
            made.extend(quarantine(directory, &files, label).map_err(fault(directory))?);
        }
        Ok(made)
    }

    /// Returns the directories that ZooKeeper's files were moved into, skipping those that no
    /// longer contain data.
    pub fn kept(&self) -> Vec<PathBuf> {
        let mut kept = Vec::new();
        for place in self.each().flat_map(|it| it.ancestors().take(2)) {
            let Ok(entries) = fs::read_dir(place) else { continue };
            for entry in entries.flatten() {
                if entry.file_name().to_string_lossy().starts_with(BEFORE_TRIMARAN)
                    && is_blank(&entry.path()).is_ok_and(|it| !it)
                {
                    kept.push(entry.path());
                }
            }
        }
        kept.sort();
        kept
    }
}

/// Writes the explanatory text to a file. This also replaces the text from release 0.1, which says
/// that deleting the fence is enough to go back to ZooKeeper.
fn write_text(directory: &Path, name: &str) -> io::Result<()> {
    if !directory.exists() {
        fs::create_dir_all(directory)?;
        directory.ancestors().take(2).try_for_each(sync)?;
    }
    let path = directory.join(name);
    if !fs::read(&path).is_ok_and(|it| it == TEXT.as_bytes()) {
        // ZooKeeper deletes empty logs, so write the contents before renaming the file into place.
        let staged = directory.join(".fence.new");
        let mut file = File::create(&staged)?;
        file.write_all(TEXT.as_bytes())?;
        file.sync_all()?;
        fs::rename(&staged, &path)?;
    }
    // Always sync, since an earlier process may have crashed before this step.
    sync(directory)
}

fn remove(directory: &Path, name: &str) -> io::Result<()> {
    match fs::remove_file(directory.join(name)) {
        Err(why) if why.kind() != io::ErrorKind::NotFound => Err(why),
        _ => sync(directory),
    }
}

/// Moves the files into a new `LABEL-N` directory. They are staged in `LABEL.partial` first, so
/// that an interrupted move can resume in the same directory.
fn quarantine(directory: &Path, files: &[PathBuf], label: &str) -> io::Result<Option<PathBuf>> {
    let name = format!("{label}.partial");
    let beside = directory.with_file_name(&name);
    let inside = directory.join(&name);
    let mut staged = if inside.exists() { &inside } else { &beside };
    if files.is_empty() && !staged.exists() {
        return Ok(None);
    }
    if files.iter().filter_map(|it| it.file_name()).any(|it| staged.join(it).exists()) {
        // The staging directory has files from an earlier move, which must not be overwritten.
        rename_numbered(staged, label)?;
    }
    if let Err(why) = move_files(directory, files, staged) {
        if staged.exists() && fs::remove_dir(staged).is_err() {
            return Err(why);
        }
        // Files cannot be moved out of the directory, because it is a mount point or its parent is
        // read-only.
        staged = &inside;
        move_files(directory, files, staged)?;
    }
    rename_numbered(staged, label).map(Some)
}

fn move_files(from: &Path, files: &[PathBuf], to: &Path) -> io::Result<()> {
    // Copy the directory's permissions, since they may be the only protection that the files have.
    let mode = from.metadata()?.permissions().mode();
    DirBuilder::new().recursive(true).mode(mode).create(to)?;
    to.ancestors().take(2).try_for_each(sync)?;
    for file in files {
        fs::rename(file, to.join(file.file_name().unwrap_or_default()))?;
    }
    sync(to)?;
    sync(from)
}

fn rename_numbered(staged: &Path, label: &str) -> io::Result<PathBuf> {
    let mut paths = (1..u32::MAX).map(|number| staged.with_file_name(format!("{label}-{number}")));
    let path = paths.find(|it| !it.exists()).ok_or(io::ErrorKind::AlreadyExists)?;
    fs::rename(staged, &path)?;
    path.ancestors().take(2).try_for_each(sync)?;
    Ok(path)
}
