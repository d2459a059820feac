//! Stores the `watch --each-shard` resume token in the `--resume-file`.

use crate::failure::Failure;
use client::WatchToken;
use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::path::Path;

/// Read limit. It exceeds the largest token, and avoids reading all of an unrelated file.
const BYTES_MAX: u64 = 128 << 10;

/// Reads the token, or returns `None` if the file does not exist. An empty file is an error,
/// because a machine crash can truncate it.
pub(super) fn read(path: &Path) -> Result<Option<WatchToken>, Failure> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(BYTES_MAX).read_to_end(&mut bytes)) {
        Err(why) if why.kind() == ErrorKind::NotFound => Ok(None),
        Err(why) => Err(Failure::file("read", path, &why)),
        Ok(_) => Ok(Some(String::from_utf8_lossy(&bytes).trim().parse()?)),
    }
}

/// Replaces the file atomically, so that killing the watch never leaves a partial token.
pub(super) fn write(path: &Path, token: &WatchToken) -> Result<(), Failure> {
    let mut new = path.as_os_str().to_owned();
    new.push(".new");
    let written = fs::write(&new, format!("{token}\n")).and_then(|()| fs::rename(&new, path));
    written.map_err(|why| Failure::file("write", path, &why))
}
