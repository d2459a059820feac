//! `snapshot save`: writes all keyspaces to one file, fetching each shard from a member that holds it.

use super::output::BackupOutput;
use crate::args::{FileFormat, RecipientArgs};
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::output::note;
use client::{Client, Snapshot};
use client_core::{CopyAttempt, CopySearch};
use diagnosis::size::size;
use offline::backup::{self, Backup, DEFAULT, DIRECTORY, Head, ShardOf};
use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions, TryLockError};

use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// How often an encrypted backup begins, if members fail in the middle of their shards.
const BEGINNINGS_MAX: u32 = 4;

/// The group of the keyspace `default`.
const DEFAULT_GROUP: u64 = 1;

/// A part of the backup that is complete only up to `revision`.
pub(super) struct Partial {
    what: String,
    revision: u64,
}

/// A backup that was written.
#[derive(Default)]
pub(super) struct Saved {
    pub(super) path: PathBuf,
    /// The version that the server has sent with the data; etcd 3.5 sends none.
    pub(super) server_version: String,
    /// What it holds, if it was verified before its encryption.
    pub(super) contents: Option<Backup>,
    /// The parts that may lack writes.
    partial: Vec<Partial>,
    /// The shards that no member provided.
    pub(super) missing: Vec<ShardOf>,
    /// The last error for one of the missing shards.
    last_error: String,
}

/// Saves to a temporary file and renames it once it is complete and synced.
pub(super) async fn save(
    context: &ClientContext,
    path: &Path,
    format: FileFormat,
    recipients: &RecipientArgs,
) -> Result<Saved, Failure> {
    if format == FileFormat::Etcd && !recipients.encrypt_to.is_empty() {
        return Err(Failure::arguments("--encrypt-to needs --format trimaran"));
    }
    // The final rename would replace a device or a pipe.
    if fs::metadata(path).is_ok_and(|known| !known.is_file()) {
        let why = format!("{} is not a regular file", path.display());
        return Err(Failure::arguments(why));
    }
    let part = beside(path, ".part");
    let saving = Saving::begin(context, &part, &recipients.encrypt_to)?;
    // The lock must last until the file has its name.
    let _lock = saving.output.file.try_clone().map_err(|why| saving.fault(&why))?;
    let named = saving.run(format).await.and_then(|saved| {
        let path = saved.final_name(path)?;
        match fs::rename(&part, &path).and_then(|()| sync_parent(&path)) {
            Ok(()) => Ok(Saved { path, ..saved }),
            Err(why) => Err(Failure::io(&format!("rename the backup to {}", path.display()), &why)),
        }
    });
    if named.is_err() {
        // The original error is returned.
        let _ = fs::remove_file(&part);
    }
    named
}

impl Saved {
    /// Only a complete backup replaces a file: an older one may be the only copy of what this one lacks.
    fn final_name(&self, wanted: &Path) -> Result<PathBuf, Failure> {
        let Some(warning) = self.warning() else { return Ok(wanted.to_owned()) };
        let other = incomplete_beside(wanted);
        let free = [wanted, &other].into_iter().find(|it| fs::symlink_metadata(it).is_err());
        free.map(Path::to_owned).ok_or_else(|| {
            Failure::interrupted(format!(
                "nothing was saved, because only a complete backup replaces {} or {}: {warning}, or choose \
                 another name",
                wanted.display(),
                other.display()
            ))
        })
    }

    /// How many parts are missing or may lack writes.
    pub(super) const fn incomplete_parts(&self) -> usize {
        self.partial.len() + self.missing.len()
    }

    /// What the backup lacks or may lack, if anything.
    pub(super) fn warning(&self) -> Option<String> {
        let Self { partial, missing, last_error, .. } = self;
        let mut lines = Vec::new();
        if !missing.is_empty() {
            let names = super::fault::shard_names(missing);
            lines.push(format!(
                "the backup lacks {names}: no member provided a copy ({last_error})"
            ));
        }
        if !partial.is_empty() {
            let first = partial.iter().take(3);
            let first: Vec<String> =
                first.map(|it| format!("{} up to revision {}", it.what, it.revision)).collect();
            let more = partial.len().saturating_sub(first.len());
            let more = if more > 0 { format!(" and {more} more") } else { String::new() };
            lines.push(format!(
                "no quorum is reachable, so the backup was read from individual members. It contains {}{more}; \
                 later acknowledged writes may be missing",
                first.join(", ")
            ));
        }
        let remedy = "try: correct the causes above, and save again; `trimaran status` names members that are down";
        (!lines.is_empty()).then(|| format!("{}\n  {remedy}", lines.join("\n  ")))
    }
}

/// Where a backup that is not complete goes if `path` exists.
pub(super) fn incomplete_beside(path: &Path) -> PathBuf {
    beside(path, ".incomplete")
}

fn beside(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// A file whose name the user has not given is replaced only if this command can have written it.
fn refuse_other_file(path: &Path) -> Result<(), Failure> {
    let Ok(known) = fs::symlink_metadata(path) else { return Ok(()) };
    if known.is_file() && (known.len() == 0 || backup::is_backup(path)) {
        return Ok(());
    }
    Err(Failure::error(format!(
        "{} exists and is not a backup; it was not changed\n  try: move it, or choose another name",
        path.display()
    )))
}

pub(super) fn sync_parent(path: &Path) -> std::io::Result<()> {
    path.canonicalize()?.parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())
}

/// A file that is being written.
struct Saving<'a> {
    context: &'a ClientContext,
    path: &'a Path,
    output: BackupOutput<'a>,
    /// The backup of the metadata group.
    directory: Vec<u8>,
    /// A part was cut off, and the file cannot be truncated.
    must_begin_again: bool,
    /// The result so far.
    saved: Saved,
    /// The revision of the list of keyspaces, if a later one may name more.
    partial_list: Option<u64>,
    /// The number of parts in the file.
    count: u64,
    /// The clients of the members, by URL.
    members: BTreeMap<String, Client>,
    search: CopySearch,
}

impl<'a> Saving<'a> {
    fn begin(
        context: &'a ClientContext,
        path: &'a Path,
        recipients: &'a [String],
    ) -> Result<Self, Failure> {
        refuse_other_file(path)?;
        // The other command would give this unfinished file its final name.
        if File::open(path).is_ok_and(|it| matches!(it.try_lock(), Err(TryLockError::WouldBlock))) {
            return Err(Failure::error(format!("another command is writing {}", path.display())));
        }
        // The file holds all data and the password hashes. A leftover of a killed process may be readable by others.
        let _ = fs::remove_file(path);
        let file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path)
            .map_err(|why| Failure::io(&format!("write {}", path.display()), &why))?;
        // A file system without locks can still hold a backup.
        let _ = file.try_lock();
        Ok(Self {
            context,
            path,
            output: BackupOutput::new(file, path, recipients),
            directory: Default::default(),
            must_begin_again: false,
            saved: Saved::default(),
            partial_list: Default::default(),
            count: Default::default(),
            members: Default::default(),
            search: CopySearch::default(),
        })
    }

    async fn run(mut self, format: FileFormat) -> Result<Saved, Failure> {
        let mut written = self.write_parts(format).await;
        for _ in 1..BEGINNINGS_MAX {
            if std::mem::take(&mut self.must_begin_again) {
                self.back_to(0)?;
                written = self.write_parts(format).await;
            }
        }
        written?;
        let contents = self.output.finish().map_err(|why| self.fault(&why))?;
        // A majority may have come back since the list was read.
        if let Some(revision) = self.partial_list.filter(|_| self.saved.partial.is_empty()) {
            self.saved.partial.push(Partial { what: "the list of keyspaces".to_owned(), revision });
        }
        Ok(Saved { contents, ..self.saved })
    }

    async fn write_parts(&mut self, format: FileFormat) -> Result<(), Failure> {
        let only = self.context.keyspace.as_deref();
        if format == FileFormat::Etcd {
            self.append(self.context.client.etcd_snapshot().await, only.unwrap_or(DEFAULT))
                .await??;
        } else if only == Some(DEFAULT) || !self.shards(only).await? {
            // A backup of only `default` is a single part.
            self.back_to(0)?;
            self.receive(DEFAULT_GROUP, DEFAULT).await?;
        }
        Ok(())
    }

    /// Saves the metadata group, then all keyspaces or only the requested one. Returns false if there is only
    /// `default`, in an open cluster without users.
    async fn shards(&mut self, only: Option<&str>) -> Result<bool, Failure> {
        let head = self.receive(DIRECTORY.0, "the directory").await?;
        let directory = head.filter(|head| head.keyspace == DIRECTORY);
        let partial = directory.as_ref().filter(|head| head.partial && only != Some(DEFAULT));
        self.partial_list = partial.map(|head| head.revision.0);
        let (mut shards, is_protected) = match directory {
            Some(_) => backup::shards(self.path, std::mem::take(&mut self.directory))
                .map_err(super::fault::failure)?,
            // The server is not Trimaran, and has sent its own format.
            None => (Vec::new(), false),
        };
        shards.retain(|shard| only.is_none_or(|only| shard.keyspace == only));
        match only {
            Some(name) if shards.is_empty() => {
                return Err(Failure::error(format!("keyspace {name:?} does not exist")));
            }
            None if shards.is_empty() && !is_protected => return Ok(false),
            Some(_) => {}
            None => drop(self.receive(DEFAULT_GROUP, DEFAULT).await?),
        }
        for shard in &shards {
            self.shard(shard).await?;
        }
        if only.is_some() && self.saved.missing.len() == shards.len() {
            let names = super::fault::shard_names(&shards);
            let why = &self.saved.last_error;
            return Err(Failure::error(format!(
                "nothing was saved: no member provided {names} ({why})\n  try: trimaran status"
            )));
        }
        let end = backup::end(self.count);
        self.output.write(&end).map_err(|why| self.fault(&why))?;
        Ok(true)
    }

    /// Saves a shard from any of its replicas, or records that it is missing. The shard is complete if some replica
    /// reaches a majority.
    async fn shard(&mut self, shard: &ShardOf) -> Result<(), Failure> {
        let what = format!("shard {} of {}", shard.number, shard.keyspace);
        let mut why = None;
        let begin = self.output.length;
        let group = shard.group.0;
        self.search.begin(shard.holders.clone(), self.partial_list.is_none());
        while let Some(CopyAttempt { holder, accepts_partial }) = self.search.next_attempt() {
            let client = match self.members.get(&holder) {
                Some(client) => client.clone(),
                None => self.context.of(&holder)?,
            };
            self.members.insert(holder.clone(), client.clone());
            let mut received =
                self.append(client.snapshot(group, accepts_partial).await, &what).await?;
            // A holder of release 0.1 takes no tunnel from a socket. The member that was named relays the shard.
            if received.as_ref().is_err_and(client::Error::is_denied) {
                self.back_to(begin)?;
                let relayed = self.context.client.snapshot(group, accepts_partial).await;
                received = self.append(relayed, &what).await?;
            }
            let Err(error) = received else {
                self.search.on_served(holder);
                return Ok(());
            };
            note!("{what}: no copy from {holder}: {error}");
            why = Some(error.to_string());
            self.search.on_failed(holder, error.call_cause());
            self.back_to(begin)?;
        }
        if why.is_some() || self.saved.missing.is_empty() {
            self.saved.last_error =
                why.unwrap_or_else(|| "none of its replicas is reachable".to_owned());
        }
        self.saved.missing.push(shard.clone());
        self.count += 1;
        self.output.write(&backup::missing(shard.group)).map_err(|why| self.fault(&why))
    }

    fn back_to(&mut self, end: u64) -> Result<(), Failure> {
        if !self.output.can_truncate(end) {
            self.must_begin_again = true;
            return Err(Failure::error(
                "nothing was saved: members have failed in the middle of their shards\n  try: trimaran status",
            ));
        }
        self.output.truncate(end).map_err(|why| self.fault(&why))?;
        if end == 0 {
            self.count = 0;
            self.saved.partial.clear();
            self.saved.missing.clear();
            self.directory.clear();
        }
        Ok(())
    }

    /// Appends the named member's copy of a group. Returns its header, or `None` if the server is not Trimaran.
    async fn receive(&mut self, group: u64, what: &str) -> Result<Option<Head>, Failure> {
        let opened = self.context.client.snapshot(group, true).await;
        Ok(self.append(opened, what).await??)
    }

    /// The inner error is the member's, so another one may succeed; the outer one is that of the file.
    async fn append(
        &mut self,
        opened: Result<Snapshot, client::Error>,
        what: &str,
    ) -> Result<Result<Option<Head>, client::Error>, Failure> {
        let mut snapshot = match opened {
            Ok(snapshot) => snapshot,
            Err(why) => return Ok(Err(why)),
        };
        let mut received = 0;
        let mut reported_at = Instant::now();
        let mut head = None;
        while let Some(next) = snapshot.next().await.transpose() {
            let next = match next {
                Ok(next) => next,
                Err(why) => return Ok(Err(why)),
            };
            if received == 0 {
                head = backup::head(&next.bytes);
            }
            self.output.write(&next.bytes).map_err(|why| self.fault(&why))?;
            if head.is_some_and(|it| it.keyspace == DIRECTORY) {
                self.directory.extend_from_slice(&next.bytes);
            }
            received += next.bytes.len() as u64;
            if reported_at.elapsed() >= PROGRESS_INTERVAL {
                reported_at = Instant::now();
                let done = size(received);
                let all = size(received + next.remaining);
                note!("{what}: {done} of {all}");
            }
        }
        snapshot.server_version().clone_into(&mut self.saved.server_version);
        self.count += 1;
        if let Some(head) = head.filter(|head| head.partial && head.keyspace != DIRECTORY) {
            self.saved.partial.push(Partial { what: what.to_owned(), revision: head.revision.0 });
        }
        Ok(Ok(head))
    }

    fn fault(&self, why: &std::io::Error) -> Failure {
        Failure::io(&format!("write {}", self.path.display()), why)
    }
}
