//! Changes the directories of a ZooKeeper: keeps it from starting there, and moves its files aside
//! (docs/decisions/0076-data-directory.md). Each operation can be repeated after a crash.

use crate::error::{DirectoryError, fault};
use crate::zookeeper::{Directories, files_of, is_blank, sync};
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// ZooKeeper takes this for its newest log, and exits because it cannot read it or has no snapshot.
const FENCE: &str = "log.7fffffffffffffff";
/// ZooKeeper refuses a log among the snapshots, so this name stops it also if its `dataLogDir` was lost. A second
/// [`FENCE`] would too, but the export of release 0.1 would leave that one in place.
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

/// How the name of a directory with the files that a node has moved aside begins.
pub const BEFORE_TRIMARAN: &str = "before-trimaran";

impl Directories {
    /// Whether the fence exists. If so, ZooKeeper has not started here since a node did.
    pub fn is_fenced(&self) -> bool {
        self.logs.join(FENCE).exists()
    }

    /// Keeps ZooKeeper from starting here.
    pub fn fence(&self) -> Result<(), DirectoryError> {
        write_text(&self.logs, FENCE).map_err(fault(&self.logs))
    }

    /// Whether a node has left a note. If so, it had moved all files of ZooKeeper aside.
    pub fn has_note(&self) -> bool {
        self.each().any(|it| it.join(NOTE).exists())
    }

    /// Says in each directory that it holds no data any more.
    pub fn leave_notes(&self) -> Result<(), DirectoryError> {
        self.each().try_for_each(|it| write_text(it, NOTE).map_err(fault(it)))
    }

    /// Lets ZooKeeper start again. The fence goes last, because an export can be repeated while it exists.
    pub fn remove_fence(&self) -> Result<(), DirectoryError> {
        for directory in self.each() {
            remove(directory, NOTE).map_err(fault(directory))?;
        }
        remove(&self.logs, FENCE).map_err(fault(&self.logs))
    }

    /// Moves ZooKeeper's files to new directories `LABEL-N`, and returns those. The fence must exist.
    ///
    /// The newest log goes last. So what a crash leaves has the whole tree or a gap, and no import gets an older tree.
    pub fn set_aside(&self, label: &str) -> Result<Vec<PathBuf>, DirectoryError> {
        let mut made = Vec::new();
        for directory in self.each() {
            let files = files_of(directory)?;
            made.extend(set_aside(directory, &files, label).map_err(fault(directory))?);
        }
        Ok(made)
    }

    /// The directories in which nodes have set files aside, and which still have data.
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

/// Also replaces the text of release 0.1, which says that it is enough to delete the fence.
fn write_text(directory: &Path, name: &str) -> io::Result<()> {
    if !directory.exists() {
        fs::create_dir_all(directory)?;
        directory.ancestors().take(2).try_for_each(sync)?;
    }
    let path = directory.join(name);
    if !fs::read(&path).is_ok_and(|it| it == TEXT.as_bytes()) {
        // ZooKeeper deletes an empty log, so the name must not come before the content.
        let staged = directory.join(".fence.new");
        let mut file = File::create(&staged)?;
        file.write_all(TEXT.as_bytes())?;
        file.sync_all()?;
        fs::rename(&staged, &path)?;
    }
    // An earlier process may have ended before this step.
    sync(directory)
}

fn remove(directory: &Path, name: &str) -> io::Result<()> {
    match fs::remove_file(directory.join(name)) {
        Err(why) if why.kind() != io::ErrorKind::NotFound => Err(why),
        _ => sync(directory),
    }
}

/// The files gather in `LABEL.partial`, so that an interrupted move continues in the same directory.
fn set_aside(directory: &Path, files: &[PathBuf], label: &str) -> io::Result<Option<PathBuf>> {
    let name = format!("{label}.partial");
    let beside = directory.with_file_name(&name);
    let inside = directory.join(&name);
    let mut staged = if inside.exists() { &inside } else { &beside };
    if files.is_empty() && !staged.exists() {
        return Ok(None);
    }
    if files.iter().filter_map(|it| it.file_name()).any(|it| staged.join(it).exists()) {
        // It holds the files of an earlier move, which must not be overwritten.
        give_number(staged, label)?;
    }
    if let Err(why) = move_files(directory, files, staged) {
        if staged.exists() && fs::remove_dir(staged).is_err() {
            return Err(why);
        }
        // No file can leave the directory: it is a mount point, or its parent is read-only.
        staged = &inside;
        move_files(directory, files, staged)?;
    }
    give_number(staged, label).map(Some)
}

fn move_files(from: &Path, files: &[PathBuf], to: &Path) -> io::Result<()> {
    // The mode of the directory may be all that protects the files.
    let mode = from.metadata()?.permissions().mode();
    DirBuilder::new().recursive(true).mode(mode).create(to)?;
    to.ancestors().take(2).try_for_each(sync)?;
    for file in files {
        fs::rename(file, to.join(file.file_name().unwrap_or_default()))?;
    }
    sync(to)?;
    sync(from)
}

fn give_number(staged: &Path, label: &str) -> io::Result<PathBuf> {
    let mut paths = (1..u32::MAX).map(|number| staged.with_file_name(format!("{label}-{number}")));
    let path = paths.find(|it| !it.exists()).ok_or(io::ErrorKind::AlreadyExists)?;
    fs::rename(staged, &path)?;
    path.ancestors().take(2).try_for_each(sync)?;
    Ok(path)
}
