//! Checks that the destination of a backup is meant to be a local path.

use crate::failure::Failure;
use std::path::Path;

/// Rejects a destination that other tools would read as a remote location or as standard output.
/// Creating a local file of that name would report success for a backup that is not where the user
/// expects it.
pub(super) fn require_local(path: &Path) -> Result<(), Failure> {
    let text = path.to_string_lossy();
    if text == "-" || ["/dev/stdout", "/dev/fd"].iter().any(|it| path.starts_with(it)) {
        return Err(Failure::arguments(format!(
            "{text} is not a regular file, and a backup cannot be streamed\n  \
             try: save it to a file, and then copy that"
        )));
    }
    if text.starts_with('~') {
        return Err(Failure::arguments(format!(
            "{text} starts with ~, which only a shell expands\n  try: use an absolute path"
        )));
    }
    if looks_remote(&text) {
        return Err(Failure::arguments(format!(
            "{text} looks like a remote location, but only local paths are supported\n  \
             try: trimaran snapshot schedule DIR --upload 'rclone copy \"$1\" REMOTE'\n  \
             or, if it is a local path: start it with ./"
        )));
    }
    Ok(())
}

/// Returns true for URLs, `REMOTE:PATH` as in rclone and scp, and Windows shares.
fn looks_remote(text: &str) -> bool {
    let is_time = |before: &str, after: &str| {
        let digits = before.bytes().rev().take(2).chain(after.bytes().take(2));
        let is_longer = after.as_bytes().get(2).is_some_and(u8::is_ascii_digit);
        digits.filter(u8::is_ascii_digit).count() == 4 && !is_longer && !before.contains('@')
    };
    let has_host = text
        .split_once(':')
        .is_some_and(|(before, after)| !before.contains('/') && !is_time(before, after));
    has_host || text.starts_with(r"\\")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remote_locations_and_standard_output_are_rejected() {
        let is_local = |text: &&str| require_local(Path::new(text)).is_ok();
        let remote = [
            "s3://backups/hourly",
            "nas01:2027-01-09.db",
            "me@host:/srv",
            r"\\nas\x",
            "-",
            "~/backups",
            "~root/backups",
            "/dev/fd/1",
        ];
        assert_eq!(remote.into_iter().find(is_local), None);
        let local = ["hourly", "./s3:backups", "/srv/a:b", "etcd-2027-01-09T10:00:00.db", "-.db"];
        assert!(local.iter().all(is_local));
    }
}
