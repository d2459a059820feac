//! Reads the files that settings refer to.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The size limit for such a file.
const BYTES_MAX: u64 = 1 << 20;

/// Returns a file's contents.
pub(crate) fn read_bytes(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if File::open(path)?.take(BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > BYTES_MAX {
        return Err(io::Error::other(format!("the file is larger than {BYTES_MAX} bytes")));
    }
    Ok(bytes)
}

/// Returns a file's text. See [`base::codec::text`].
///
/// # Errors
/// Fails if the file cannot be read, is too large, or is not valid UTF-8.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    base::codec::text::decode(&read_bytes(path)?).map(str::to_owned).map_err(io::Error::other)
}
