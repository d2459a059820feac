//! `snapshot schedule`: saves backups to a directory, verifies each, and deletes the oldest.
//!
//! Only a complete, verified backup gets a name like `backup-20261227T010203Z.snap`, and only such files are deleted.

use super::{failure, save};
use crate::args::{FileFormat, ScheduleArgs};
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::os::signals::Stop;
use crate::output::{Out, note, write};
use crate::print;
use server::backup::{self, Backup};
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use time::OffsetDateTime;
use tokio::time::{Instant, sleep_until};

/// A failed backup is repeated after this time, unless the next one is due sooner.
const RETRY: Duration = Duration::from_secs(60);

/// The names of two backups differ by their seconds.
const INTERVAL_MIN: Duration = Duration::from_secs(1);

/// A backup that is not verified yet, or the first one since the last good one that may lack writes.
const UNVERIFIED: &str = "unverified";

pub(super) async fn run(
    args: &ScheduleArgs,
    context: &ClientContext,
    out: Out<'_>,
) -> Result<(), Failure> {
    if args.every.is_some_and(|every| every < INTERVAL_MIN) {
        return Err(Failure::arguments("--every must be at least 1s"));
    }
    let _lock = lock(&args.directory)
        .map_err(|why| Failure::io(&format!("use {}", args.directory.display()), &why))?;
    let Some(every) = args.every else { return write(out, back_up(args, context).await?) };
    let mut stop = Stop::listen()?;
    let repeat = async {
        loop {
            let began = Instant::now();
            let outcome = back_up(args, context).await;
            let pause = if outcome.is_ok() { every } else { every.min(RETRY) };
            // Backups go on if nobody reads the output.
            if let Err(failure) = outcome.and_then(|text| write(out, text)) {
                note!("{}", failure.words());
            }
            sleep_until(began + pause).await;
        }
    };
    tokio::select! {
        () = stop.asked() => Ok(()),
        never = repeat => never,
    }
}

/// Two schedules in one directory would delete each other's files.
fn lock(directory: &Path) -> io::Result<File> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let lock = File::open(directory)?;
    lock.try_lock().map_err(|_| io::Error::other("another schedule is writing to it"))?;
    Ok(lock)
}

/// Returns a line that describes the new backup.
async fn back_up(args: &ScheduleArgs, context: &ClientContext) -> Result<String, Failure> {
    let unverified = args.directory.join(UNVERIFIED);
    let mut outcome = Err(Failure::arguments("no endpoint is given"));
    for endpoint in &context.endpoints {
        outcome =
            save::save(&context.at(endpoint)?, &unverified, args.format).await.and_then(|saved| {
                let doubt = |it| {
                    Failure::interrupted(format!(
                        "{} does not count as a backup: {it}",
                        saved.path.display()
                    ))
                };
                saved.warning().map(doubt).map_or(Ok(()), Err)
            });
        if outcome.is_ok() {
            break;
        }
    }
    outcome?;
    let contents = backup::look(&unverified).map_err(failure)?;
    let extension = if args.format == FileFormat::Etcd { "db" } else { "snap" };
    let path = args.directory.join(name(OffsetDateTime::now_utc(), extension));
    let renamed = fs::rename(&unverified, &path).and_then(|()| save::sync_parent(&path));
    renamed
        .map_err(|why| Failure::io(&format!("rename the backup to {}", path.display()), &why))?;
    // It is older than the verified backup, and would keep the name from a later one.
    let _ = fs::remove_file(save::incomplete_beside(&unverified));
    let deleted = prune(&path, &contents, args.keep.into())
        .map_err(|why| Failure::io("delete an old backup", &why))?;
    Ok(format!(
        "Saved and verified {}: {}; deleted {deleted} older\n",
        path.display(),
        print::restored(&contents.parts)
    ))
}

fn name(now: OffsetDateTime, extension: &str) -> String {
    let (year, month, day) = now.to_calendar_date();
    let (hour, minute, second) = now.to_hms();
    format!(
        "backup-{year:04}{:02}{day:02}T{hour:02}{minute:02}{second:02}Z.{extension}",
        u8::from(month)
    )
}

/// Deletes the oldest backups of the format of `newest`, so that `keep` remain. Those with a later time do not count.
fn prune(newest: &Path, contents: &Backup, keep: usize) -> io::Result<usize> {
    let shape = |path: &Path| {
        path.file_name().map(|it| it.to_string_lossy().replace(|it: char| it.is_ascii_digit(), "0"))
    };
    let directory = fs::read_dir(newest.parent().unwrap_or(newest))?;
    let mut older: Vec<PathBuf> = directory.map(|it| Ok(it?.path())).collect::<io::Result<_>>()?;
    older.retain(|path| path.as_path() < newest && shape(path) == shape(newest));
    older.sort();
    // A cluster that has lost its disks must not push out the only copy of its data.
    let revisions =
        |backup: &Backup| backup.parts.iter().map(|it| u128::from(it.revision)).sum::<u128>();
    if let Some(last) =
        older.pop_if(|last| backup::look(last).is_ok_and(|it| revisions(&it) > revisions(contents)))
    {
        let kept = format!("{}.kept", last.display());
        fs::rename(&last, &kept)?;
        note!(
            "The revision has fallen since the last backup: the cluster was restored or has lost data. {kept} is never deleted."
        );
    }
    older.truncate((older.len() + 1).saturating_sub(keep));
    older.iter().try_for_each(fs::remove_file).map(|()| older.len())
}
