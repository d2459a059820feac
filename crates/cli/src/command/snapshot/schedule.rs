//! Implements `snapshot schedule`, which periodically saves and verifies backups in a directory and
//! deletes the oldest.
//!
//! Only complete, verified backups get a name like `backup-20261227T010203Z.snap`. If some shards
//! have no quorum, the remaining data is still saved, as `incomplete-20261227T010203Z.snap`.
//! Incomplete backups never cause a complete one to be deleted.

use super::fault::failure;
use super::{confirm, destination, save};
use crate::args::{FileFormat, ScheduleArgs};
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::os::key_file;
use crate::os::signals::Stop;
use crate::output::{note, write};
use crate::print;
use offline::backup::{self, Backup};
use rustix::process::{Pid, Signal, kill_process_group};
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use time::OffsetDateTime;
use tokio::process::Command;
use tokio::time::timeout;
use tokio::time::{Instant, sleep_until};

/// Initial delay before retrying a failed backup. It doubles after each failure, but never extends
/// past the next scheduled backup.
const RETRY: Duration = Duration::from_secs(60);

/// Minimum interval between backups. File names have one-second resolution.
const INTERVAL_MIN: Duration = Duration::from_secs(1);

/// File name of a backup that has not been verified yet.
const UNVERIFIED: &str = "unverified";

/// Name of the file that records each keyspace's revision in the latest backup. It is only used for
/// encrypted backups, which cannot be read back.
const REVISIONS: &str = "revisions";

/// A verified backup in the directory.
struct StoredBackup {
    path: PathBuf,
    contents: Backup,
    /// A description of the data that is or may be missing.
    warning: Option<String>,
}

pub(super) async fn run(args: &ScheduleArgs, context: &ClientContext) -> Result<(), Failure> {
    if args.every.is_some_and(|every| every < INTERVAL_MIN) {
        return Err(Failure::arguments("--every must be at least 1s"));
    }
    if args
        .upload
        .as_ref()
        .is_some_and(|it| !["$1", "${1", "$@"].iter().any(|file| it.contains(file)))
    {
        return Err(Failure::arguments(
            "the --upload command must use \"$1\", which is the path of the backup\n  \
             try: --upload 'rclone copy \"$1\" remote:backups'",
        ));
    }
    destination::require_local(&args.directory)?;
    let _lock = lock(&args.directory).map_err(|why| Failure::file("use", &args.directory, &why))?;
    let mut stop = Stop::listen()?;
    let interrupted = || Failure::interrupted("the backup was interrupted");
    tokio::select! {
        () = stop.requested() => args.every.map(drop).ok_or_else(interrupted),
        outcome = repeat(args, context) => outcome,
    }
}

/// Saves backups on schedule. With `--every`, only returns if the first backup is refused.
async fn repeat(args: &ScheduleArgs, context: &ClientContext) -> Result<(), Failure> {
    let mut retry = RETRY;
    let mut has_saved = false;
    // A complete backup whose upload failed. Retry it instead of taking a new one, which would
    // cause older backups to be pruned.
    let mut unsent: Option<(StoredBackup, Instant)> = None;
    let context = &mut context.clone();
    loop {
        // Search for the socket again, since the node may have started or the cluster may have been
        // closed since the last backup.
        let hints = context.find_socket().await?;
        let began = Instant::now();
        let is_current = |(_, at): &(_, Instant)| args.every > Some(began - *at);
        let stored = match unsent.take().filter(is_current) {
            Some(earlier) => Ok(earlier),
            None => store(args, context).await.map(|it| (it, began)),
        };
        if stored.is_err() && args.every.is_some() && !hints.is_empty() {
            note!("not using an administration socket{hints}");
        }
        let mut due_from = began;
        let outcome = match stored {
            Ok((stored, at)) => {
                let outcome = upload_and_prune(&stored, args, context).await;
                due_from = at;
                unsent = (outcome.is_err() && stored.warning.is_none()).then_some((stored, at));
                outcome
            }
            Err(why) => Err(why),
        };
        // A later refusal is caused by a change to the cluster, which may be temporary.
        let is_refused = !has_saved && outcome.as_ref().is_err_and(Failure::needs_other_arguments);
        has_saved |= outcome.is_ok();
        let Some(every) = args.every.filter(|_| !is_refused) else { return write(outcome?) };
        let next =
            if outcome.is_ok() { due_from + every } else { (due_from + every).min(began + retry) };
        retry = if outcome.is_ok() { RETRY } else { (retry * 2).min(every) };
        // Keep taking backups even if stdout has been closed.
        outcome.and_then(write).unwrap_or_else(|failure| note!("{}", failure.words()));
        sleep_until(next).await;
    }
}

/// Creates and locks the directory. Two schedules sharing a directory would delete each other's
/// files.
fn lock(directory: &Path) -> io::Result<File> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let lock = File::open(directory)?;
    lock.try_lock().map_err(|_| io::Error::other("another schedule is writing to it"))?;
    Ok(lock)
}

/// Saves and verifies a backup. An incomplete backup is only kept if no endpoint provides a better
/// one.
async fn store(args: &ScheduleArgs, context: &ClientContext) -> Result<StoredBackup, Failure> {
    let unverified = args.directory.join(UNVERIFIED);
    let candidates = [unverified.clone(), save::incomplete_beside(&unverified)];
    candidates.iter().for_each(|leftover| drop(fs::remove_file(leftover)));
    let mut best = Err(Failure::arguments("no endpoints were given"));
    for endpoint in &context.endpoints {
        let saved =
            save::save(&context.at(endpoint)?, &unverified, args.format, &args.recipients).await;
        match (saved, &best) {
            (Ok(saved), Ok(earlier))
                if saved.incomplete_parts() >= save::Saved::incomplete_parts(earlier) =>
            {
                drop(fs::remove_file(&saved.path))
            }
            (Ok(saved), _) => {
                best.iter()
                    .filter(|it| it.path != saved.path)
                    .for_each(|it| drop(fs::remove_file(&it.path)));
                best = Ok(saved);
            }
            (Err(why), Err(_)) if why.needs_other_arguments() => return Err(why),
            (Err(why), Err(_)) => best = Err(why),
            (Err(_), Ok(_)) => {}
        }
        if best.as_ref().is_ok_and(|it| it.incomplete_parts() == 0) {
            break;
        }
    }
    let saved = best?;
    let warning = saved.warning();
    let contents =
        saved.contents.map_or_else(|| backup::look(&saved.path, None), Ok).map_err(failure)?;
    let extension = match args.format {
        FileFormat::Etcd => "db",
        FileFormat::Trimaran if args.recipients.encrypt_to.is_empty() => "snap",
        FileFormat::Trimaran => "snap.age",
    };
    let kind = if warning.is_none() { "backup" } else { "incomplete" };
    let path = args.directory.join(name(kind, OffsetDateTime::now_utc(), extension));
    if !contents.partial && contents.missing.is_empty() {
        keep_last_copy(&path, &contents)?;
    }
    let renamed = fs::rename(&saved.path, &path).and_then(|()| save::sync_parent(&path));
    renamed.map_err(|why| Failure::file("rename the backup to", &path, &why))?;
    Ok(StoredBackup { path, contents, warning })
}

/// Uploads a backup and prunes old ones. Returns a summary line if the backup is complete and was
/// uploaded.
async fn upload_and_prune(
    stored: &StoredBackup,
    args: &ScheduleArgs,
    context: &ClientContext,
) -> Result<String, Failure> {
    let StoredBackup { path, contents, warning } = stored;
    let uploaded = match &args.upload {
        Some(command) => upload(command, path, args.upload_timeout).await,
        None => Ok(()),
    };
    // While uploads are failing, the local files are the only copies. Keep twice as many, but no
    // more, so that the disk does not fill up.
    let keep = usize::from(args.keep) * if uploaded.is_ok() { 1 } else { 2 };
    let deleted = prune(path, keep).map_err(|why| Failure::io("delete an old backup", &why))?;
    uploaded.map_err(|why| {
        Failure::error(format!(
            "{} was saved and verified, but not uploaded: {why}",
            path.display()
        ))
    })?;
    let done =
        if args.upload.is_some() { "Saved, verified and uploaded" } else { "Saved and verified" };
    let line = format!(
        "{done} {}: {}; old backups deleted: {deleted}",
        path.display(),
        print::restored(&contents.parts)
    );
    if let Some(warning) = warning {
        return Err(Failure::interrupted(format!(
            "{line}\n  This is not a complete backup of the cluster: {warning}"
        )));
    }
    confirm(context, args.format).await;
    Ok(line + "\n")
}

/// Kills the upload command's process group when dropped.
struct UploadGuard(Option<Pid>);

impl Drop for UploadGuard {
    fn drop(&mut self) {
        self.0.into_iter().for_each(|group| _ = kill_process_group(group, Signal::KILL));
    }
}

async fn upload(command: &str, path: &Path, time_limit: Duration) -> io::Result<()> {
    let mut shell = Command::new("sh");
    shell
        .args(["-c", command, "upload"])
        .arg(path)
        .stdin(Stdio::null())
        .stdout(io::stderr())
        .process_group(0);
    let mut child = shell.spawn()?;
    let mut guard = UploadGuard(child.id().and_then(|id| Pid::from_raw(id.cast_signed())));
    let late = |_| io::Error::other("the upload command did not finish within --upload-timeout");
    let status = timeout(time_limit, child.wait()).await.map_err(late)??;
    guard.0 = None;
    if status.success() {
        Ok(())
    } else {
        Err(io::Error::other(format!("the upload command failed with {status}")))
    }
}

fn name(kind: &str, now: OffsetDateTime, extension: &str) -> String {
    let (year, month, day) = now.to_calendar_date();
    let (hour, minute, second) = now.to_hms();
    format!(
        "{kind}-{year:04}{:02}{day:02}T{hour:02}{minute:02}{second:02}Z.{extension}",
        u8::from(month)
    )
}

/// The highest shard revision in each keyspace. Unlike a sum, it does not decrease when the shard
/// count is reduced.
type RevisionByKeyspace = BTreeMap<String, u64>;

fn revisions(backup: &Backup) -> RevisionByKeyspace {
    let mut revisions = RevisionByKeyspace::new();
    for part in &backup.parts {
        let highest = revisions.entry(part.keyspace.clone()).or_default();
        *highest = part.revision.max(*highest);
    }
    revisions
}

/// Returns true if any keyspace has disappeared or moved to a lower revision.
fn has_regressed(before: &RevisionByKeyspace, now: &RevisionByKeyspace) -> bool {
    before.iter().any(|(keyspace, revision)| now.get(keyspace) < Some(revision))
}

/// Lists the files in the same directory as `newest`, sorted by name.
fn files_beside(newest: &Path) -> io::Result<Vec<PathBuf>> {
    let directory = fs::read_dir(newest.parent().unwrap_or(newest))?;
    let mut files: Vec<PathBuf> = directory.map(|it| Ok(it?.path())).collect::<io::Result<_>>()?;
    files.sort();
    Ok(files)
}

/// Returns true if `file` is an earlier backup of the same kind and format as `newest`.
fn precedes(file: &Path, newest: &Path) -> bool {
    let shape = |path: &Path| {
        path.file_name().map(|it| it.to_string_lossy().replace(|it: char| it.is_ascii_digit(), "0"))
    };
    file < newest && shape(file) == shape(newest)
}

/// Keeps the previous backup permanently if the new one, which will be named `next`, appears to
/// have lost data. Otherwise, backups of a cluster that lost its disks would eventually replace the
/// only copy of its data.
///
/// This runs before the new backup is renamed, so that an interruption cannot skip it.
fn keep_last_copy(next: &Path, contents: &Backup) -> Result<(), Failure> {
    let fault = |why| Failure::io("compare the backup with the previous one", &why);
    let files = files_beside(next).map_err(fault)?;
    let last_kept = files.iter().rfind(|it| it.extension().is_some_and(|it| it == "kept"));
    let last = files.iter().rfind(|it| precedes(it, next) && Some(*it) > last_kept);
    let record = next.with_file_name(REVISIONS);
    let now = revisions(contents);
    let recorded = || serde_json::from_slice(&fs::read(&record).ok()?).ok();
    let before =
        last.and_then(|it| backup::look(it, None).map(|it| revisions(&it)).ok().or_else(recorded));
    if last.is_some() && before.is_none() {
        note!(
            "Cannot read the previous backup's revisions, so any data loss since then will go \
             undetected."
        );
    }
    if let Some(last) = last
        && before.is_some_and(|it| has_regressed(&it, &now))
    {
        let kept = format!("{}.kept", last.display());
        fs::rename(last, &kept).and_then(|()| save::sync_parent(kept.as_ref())).map_err(fault)?;
        note!(
            "Data may have been lost: since the previous backup, a keyspace has disappeared or \
             its revision has decreased. The previous backup is kept permanently as {kept}."
        );
    }
    if next.extension().is_some_and(|it| it == "age") {
        key_file::replace(&record, &serde_json::json!(now).to_string())?;
    }
    Ok(())
}

/// Deletes the oldest backups in the same format as `newest` until `keep` remain. Backups with a
/// later timestamp are ignored.
fn prune(newest: &Path, keep: usize) -> io::Result<usize> {
    let mut older = files_beside(newest)?;
    older.retain(|it| precedes(it, newest));
    older.truncate((older.len() + 1).saturating_sub(keep));
    older.iter().try_for_each(fs::remove_file).map(|()| older.len())
}
