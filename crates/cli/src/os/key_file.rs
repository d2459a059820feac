//! Writes key files atomically and durably, with owner-only permissions.

use crate::failure::Failure;
use std::fs::{self, File, OpenOptions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, chown};
use std::path::{Path, PathBuf};

/// Creates a file. Fails if it already exists.
pub(crate) fn create(path: &Path, text: &str) -> Result<(), Failure> {
    let part = write_beside(path, text)?;
    // Creating a hard link atomically fails if the target already exists.
    let linked = fs::hard_link(&part, path);
    let _ = fs::remove_file(&part);
    match linked {
        Ok(()) => sync_parent(path),
        Err(why) if why.kind() == ErrorKind::AlreadyExists => Err(Failure::error(format!(
            "{} already exists and was not changed\n  try: add --yes to replace it",
            path.display()
        ))),
        Err(why) => Err(Failure::file("write", path, &why)),
    }
}

/// Creates or replaces a file.
pub(crate) fn replace(path: &Path, text: &str) -> Result<(), Failure> {
    let part = write_beside(path, text)?;
    fs::rename(&part, path).map_err(|why| Failure::file("write", path, &why))?;
    sync_parent(path)
}

/// Replaces the contents of a file, following symlinks and preserving its owner and mode.
pub(crate) fn update(path: &Path, text: &str) -> Result<(), Failure> {
    let path = path.canonicalize().map_err(|why| Failure::file("write", path, &why))?;
    let part = write_beside(&path, text)?;
    let moved = fs::metadata(&path).and_then(|old| {
        chown(&part, Some(old.uid()), Some(old.gid()))?;
        fs::set_permissions(&part, old.permissions())?;
        fs::rename(&part, &path)
    });
    moved
        .inspect_err(|_| _ = fs::remove_file(&part))
        .map_err(|why| Failure::file("write", &path, &why))?;
    sync_parent(&path)
}

fn sync_parent(path: &Path) -> Result<(), Failure> {
    let synced = File::open(path.with_file_name(".")).and_then(|it| it.sync_all());
    synced.map_err(|why| Failure::file("write", path, &why))
}

fn write_beside(path: &Path, text: &str) -> Result<PathBuf, Failure> {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(format!(".{}.part", std::process::id()));
    let part = path.with_file_name(name);
    let _ = fs::remove_file(&part);
    let options = OpenOptions::new().write(true).create_new(true).mode(0o600).clone();
    let written = options.open(&part).and_then(|mut file: File| {
        file.write_all(text.as_bytes())?;
        file.sync_all()
    });
    written.map_err(|why| Failure::file("write", &part, &why))?;
    Ok(part)
}
