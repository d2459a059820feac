//! Runs the command given in `watch … -- COMMAND` for every event.

use crate::failure::Failure;
use crate::output::note;
use crate::print::quoted;
use client::mvccpb::Event;
use client::wire::WatchResponse;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::process::Command;

/// Runs the command once per event, in order. If it fails, the watch ends.
pub(super) fn run_for(response: &WatchResponse, words: &[OsString]) -> Result<(), Failure> {
    let Some((program, arguments)) = words.split_first() else { return Ok(()) };
    let revision = response.header.as_ref().map_or(0, |header| header.revision);
    for event in &response.events {
        let mut command = Command::new(program);
        command.args(arguments).envs(variables(revision, event));
        let why = match command.status() {
            Ok(status) if status.success() => continue,
            Ok(status) => status
                .code()
                .map_or_else(|| status.to_string(), |code| format!("exit status {code}")),
            Err(error) => error.to_string(),
        };
        let words: Vec<String> = words.iter().map(|word| quoted(word.as_bytes())).collect();
        note!("command [{}] error ({why})", words.join(" "));
        return Err(Failure::reported());
    }
    Ok(())
}

/// Returns the environment variables for the command, quoted as in Go.
fn variables(revision: i64, event: &Event) -> [(&'static str, String); 4] {
    let kind = event.r#type().as_str_name();
    let (key, value) = event.kv.as_ref().map(|kv| (&kv.key[..], &kv.value[..])).unwrap_or_default();
    [
        ("ETCD_WATCH_REVISION", revision.to_string()),
        ("ETCD_WATCH_EVENT_TYPE", quoted(kind.as_bytes())),
        ("ETCD_WATCH_KEY", quoted(key)),
        ("ETCD_WATCH_VALUE", quoted(value)),
    ]
}
