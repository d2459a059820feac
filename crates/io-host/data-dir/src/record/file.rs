//! Replaces a small file atomically and durably.

use crate::layout::RECORD;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

pub(super) fn replace(files: &Path, name: &str, content: &[u8]) -> io::Result<()> {
    let staged = files.join(format!("{RECORD}.new"));
    let mut file =
        File::options().write(true).create(true).truncate(true).mode(0o600).open(&staged)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(staged, files.join(name))?;
    File::open(files)?.sync_all()
}
