//! Carries a session token from one command to the next, in the file of `--session-file`.

use crate::failure::Failure;
use client::{Client, SessionToken};
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// More than the longest token, so that a wrong file is not read to its end.
const BYTES_MAX: u64 = 16 << 10;

/// Merges the file's token into the client's session, and writes the result back. A missing or empty file begins a
/// session. The file is locked meanwhile, so that concurrent commands lose nothing.
pub(crate) fn merge(path: &Path, client: &Client) -> Result<(), Failure> {
    let failed = |why| Failure::io(&format!("use the session file {}", path.display()), &why);
    let file = File::options().read(true).write(true).create(true).truncate(false).open(path);
    let (file, mut bytes) = (file.map_err(failed)?, Vec::new());
    file.lock().and_then(|()| (&file).take(BYTES_MAX).read_to_end(&mut bytes)).map_err(failed)?;
    let old = String::from_utf8_lossy(&bytes);
    if !old.trim().is_empty() {
        let token = old.trim().parse::<SessionToken>().map_err(|_| {
            Failure::input(format!(
                "{} holds no session token and was not changed\n  try: another file, to begin a new session",
                path.display()
            ))
        })?;
        client.resume_session(token);
    }
    match client.session_token().map(|token| format!("{token}\n")) {
        Some(new) if new != old => {
            let written = file.write_all_at(new.as_bytes(), 0);
            written.and_then(|()| file.set_len(new.len() as u64)).map_err(failed)
        }
        _ => Ok(()),
    }
}
