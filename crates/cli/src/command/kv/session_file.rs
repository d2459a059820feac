//! Stores a session token in the `--session-file`, so that it carries over between commands.

use crate::failure::Failure;
use client::{Client, SessionToken};
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// Read limit. It exceeds the largest token, and avoids reading all of an unrelated file.
const BYTES_MAX: u64 = 16 << 10;

/// Merges the file's token into the client's session, then writes the result back and returns it. A
/// missing or empty file starts a new session. The file is locked throughout, so that concurrent
/// commands do not overwrite each other's updates.
///
/// `merged` is the result of a previous call. That token is not merged a second time, because the
/// client may since have discarded positions that predate a restore.
pub(crate) fn merge(
    path: &Path,
    client: &Client,
    merged: Option<&SessionToken>,
) -> Result<Option<SessionToken>, Failure> {
    let failed = |why| Failure::file("use the session file", path, &why);
    let file = File::options().read(true).write(true).create(true).truncate(false).open(path);
    let file = file.map_err(failed)?;
    let mut bytes = Vec::new();
    file.lock().and_then(|()| (&file).take(BYTES_MAX).read_to_end(&mut bytes)).map_err(failed)?;
    let old = String::from_utf8_lossy(&bytes);
    if !old.trim().is_empty() {
        let token = old.trim().parse::<SessionToken>().map_err(|_| {
            Failure::input(format!(
                "{} does not contain a session token and was not changed\n  \
                 try: use a different file to start a new session",
                path.display()
            ))
        })?;
        // A command that uses a different keyspace must not discard the file's session.
        let is_same_keyspace =
            client.session_token().is_some_and(|it| it.keyspace == token.keyspace);
        if merged != Some(&token) || !is_same_keyspace {
            client.resume_session(token);
        }
    }
    let token = client.session_token();
    if let Some(new) = token.as_ref().map(|token| format!("{token}\n")).filter(|new| *new != old) {
        let written = file.write_all_at(new.as_bytes(), 0);
        written.and_then(|()| file.set_len(new.len() as u64)).map_err(failed)?;
    }
    Ok(token)
}
