//! `snapshot schedule`: saves backups to a directory, verifies each, and deletes the oldest.
//!
//! Only a complete, verified backup gets a name like `backup-20261227T010203Z.snap`. While shards have no quorum, the other
//! keyspaces are still saved, as `incomplete-20261227T010203Z.snap`. Those files never take the place of a complete one.

use super::fault::failure;
use super::{confirm, save, warn_if_plain};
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

/// A failed backup is repeated after this time, which doubles with each failure, unless the next one is due sooner.
const RETRY: Duration = Duration::from_secs(60);

/// The names of two backups differ by their seconds.
const INTERVAL_MIN: Duration = Duration::from_secs(1);

/// A backup that is not verified yet.
const UNVERIFIED: &str = "unverified";

/// Has the revision of each keyspace in the newest backup, if that is encrypted.
const REVISIONS: &str = "revisions";

/// A verified backup in the directory.
struct StoredBackup {
    path: PathBuf,
    contents: Backup,
    /// What it lacks or may lack.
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
            "--upload gets the file as \"$1\", and this command does not use it\n  try: --upload 'rclone copy \"$1\" remote:backups'",
        ));
    }
    let _lock = lock(&args.directory).map_err(|why| Failure::file("use", &args.directory, &why))?;
    warn_if_plain(context, &args.recipients).await;
    let mut stop = Stop::listen()?;
    let interrupted = || Failure::interrupted("the backup was interrupted");
    tokio::select! {
        () = stop.asked() => args.every.map(drop).ok_or_else(interrupted),
        outcome = repeat(args, context) => outcome,
    }
}

/// Returns only without `--every`.
async fn repeat(args: &ScheduleArgs, context: &ClientContext) -> Result<(), Failure> {
    let mut retry = RETRY;
    // A complete backup that was not handed over. A new one in its place would push out older ones.
    let mut unsent: Option<(StoredBackup, Instant)> = None;
    let context = &mut context.clone();
    loop {
        // The node may have started, or its cluster may have closed, since the last backup.
        let hints = context.find_socket().await?;
        let began = Instant::now();
        let is_current = |(_, at): &(_, Instant)| args.every > Some(began - *at);
        let stored = match unsent.take().filter(is_current) {
            Some(earlier) => Ok(earlier),
            None => store(args, context).await.map(|it| (it, began)),
        };
        if stored.is_err() && args.every.is_some() && !hints.is_empty() {
            note!("no administration socket is in use{hints}");
        }
        let mut due_from = began;
        let outcome = match stored {
            Ok((stored, at)) => {
                let outcome = hand_over(&stored, args, context).await;
                due_from = at;
                unsent = (outcome.is_err() && stored.warning.is_none()).then_some((stored, at));
                outcome
            }
            Err(why) => Err(why),
        };
        let Some(every) = args.every else { return write(outcome?) };
        let next =
            if outcome.is_ok() { due_from + every } else { (due_from + every).min(began + retry) };
        retry = if outcome.is_ok() { RETRY } else { (retry * 2).min(every) };
        // Backups go on if nobody reads the output.
        outcome.and_then(write).unwrap_or_else(|failure| note!("{}", failure.words()));
        sleep_until(next).await;
    }
}

/// Two schedules in one directory would delete each other's files.
fn lock(directory: &Path) -> io::Result<File> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let lock = File::open(directory)?;
    lock.try_lock().map_err(|_| io::Error::other("another schedule is writing to it"))?;
    Ok(lock)
}

/// Saves and verifies a backup. One that is not complete is taken only if no endpoint gives a better one.
async fn store(args: &ScheduleArgs, context: &ClientContext) -> Result<StoredBackup, Failure> {
    let unverified = args.directory.join(UNVERIFIED);
    let candidates = [unverified.clone(), save::incomplete_beside(&unverified)];
    candidates.iter().for_each(|leftover| drop(fs::remove_file(leftover)));
    let mut best = Err(Failure::arguments("no endpoint is given"));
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

/// Uploads a backup and deletes the oldest. Returns a line that describes it, if it is good.
async fn hand_over(
    stored: &StoredBackup,
    args: &ScheduleArgs,
    context: &ClientContext,
) -> Result<String, Failure> {
    let StoredBackup { path, contents, warning } = stored;
    let uploaded = match &args.upload {
        Some(command) => upload(command, path, args.upload_timeout).await,
        None => Ok(()),
    };
    // While uploads fail, the local files are the only ones, but the disk must not fill.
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
        "{done} {}: {}; deleted {deleted} older",
        path.display(),
        print::restored(&contents.parts)
    );
    if let Some(warning) = warning {
        return Err(Failure::interrupted(format!(
            "{line}\n  It does not count as a backup of the whole cluster: {warning}"
        )));
    }
    confirm(context, args.format).await;
    Ok(line + "\n")
}

/// Kills a process group when it is dropped.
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
    let late = |_| io::Error::other("the command has not ended within --upload-timeout");
    let status = timeout(time_limit, child.wait()).await.map_err(late)??;
    guard.0 = None;
    if status.success() {
        Ok(())
    } else {
        Err(io::Error::other(format!("the command has ended with {status}")))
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

/// The highest revision of each keyspace. It does not fall when a keyspace gets fewer shards.
type RevisionByKeyspace = BTreeMap<String, u64>;

fn revisions(backup: &Backup) -> RevisionByKeyspace {
    let mut revisions = RevisionByKeyspace::new();
    for part in &backup.parts {
        let highest = revisions.entry(part.keyspace.clone()).or_default();
        *highest = part.revision.max(*highest);
    }
    revisions
}

/// Whether a keyspace is missing now, or is at a lower revision.
fn has_fallen(before: &RevisionByKeyspace, now: &RevisionByKeyspace) -> bool {
    before.iter().any(|(keyspace, revision)| now.get(keyspace) < Some(revision))
}

/// The files in the directory of `newest`, in the order of their names.
fn files_beside(newest: &Path) -> io::Result<Vec<PathBuf>> {
    let directory = fs::read_dir(newest.parent().unwrap_or(newest))?;
    let mut files: Vec<PathBuf> = directory.map(|it| Ok(it?.path())).collect::<io::Result<_>>()?;
    files.sort();
    Ok(files)
}

/// Whether a file is an earlier backup of the kind and format of `newest`.
fn precedes(file: &Path, newest: &Path) -> bool {
    let shape = |path: &Path| {
        path.file_name().map(|it| it.to_string_lossy().replace(|it: char| it.is_ascii_digit(), "0"))
    };
    file < newest && shape(file) == shape(newest)
}

/// Keeps the last backup for good if the one that is to be named `next` has less: a cluster that has lost its disks must
/// not push out the only copy of its data. This precedes the naming, so that no interruption can skip it.
fn keep_last_copy(next: &Path, contents: &Backup) -> Result<(), Failure> {
    let fault = |why| Failure::io("compare the backup with the last one", &why);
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
            "The revisions of the last backup cannot be read, so a loss of data since then cannot be detected."
        );
    }
    if let Some(last) = last
        && before.is_some_and(|it| has_fallen(&it, &now))
    {
        let kept = format!("{}.kept", last.display());
        fs::rename(last, &kept).and_then(|()| save::sync_parent(kept.as_ref())).map_err(fault)?;
        note!(
            "This backup lacks a keyspace of the last one, or its revision has fallen: data may have been lost. {kept} is never deleted."
        );
    }
    if next.extension().is_some_and(|it| it == "age") {
        key_file::replace(&record, &serde_json::json!(now).to_string())?;
    }
    Ok(())
}

/// Deletes the oldest backups of the format of `newest`, so that `keep` remain. Those with a later time do not count.
fn prune(newest: &Path, keep: usize) -> io::Result<usize> {
    let mut older = files_beside(newest)?;
    older.retain(|it| precedes(it, newest));
    older.truncate((older.len() + 1).saturating_sub(keep));
    older.iter().try_for_each(fs::remove_file).map(|()| older.len())
}
