//! Keeps the token of `watch --each-shard` in the file of `--resume-file`.

use crate::failure::Failure;
use client::WatchToken;
use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::path::Path;

/// More than the longest token, so that a wrong file is not read to its end.
const BYTES_MAX: u64 = 128 << 10;

/// The file's token; `None` if there is no file. An empty file is an error, because a crash of the machine can leave one.
pub(super) fn read(path: &Path) -> Result<Option<WatchToken>, Failure> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(BYTES_MAX).read_to_end(&mut bytes)) {
        Err(why) if why.kind() == ErrorKind::NotFound => Ok(None),
        Err(why) => Err(Failure::file("read", path, &why)),
        Ok(_) => Ok(Some(String::from_utf8_lossy(&bytes).trim().parse()?)),
    }
}

/// Replaces the file in one step, so that a watch that is killed leaves a whole token.
pub(super) fn write(path: &Path, token: &WatchToken) -> Result<(), Failure> {
    let mut new = path.as_os_str().to_owned();
    new.push(".new");
    let written = fs::write(&new, format!("{token}\n")).and_then(|()| fs::rename(&new, path));
    written.map_err(|why| Failure::file("write", path, &why))
}
