//! Implements `snapshot save`, which writes all keyspaces to one file, fetching each shard from a
//! member that holds it.

use super::output::BackupOutput;
use crate::args::{FileFormat, RecipientArgs};
use crate::command::context::{ClientContext, KNOWN_KEYSPACES};
use crate::failure::Failure;
use crate::output::note;
use client::{Client, Snapshot};
use client_core::{CopyAttempt, CopySearch};
use diagnosis::text::size::size;
use flags::Program;
use offline::backup::{self, Backup, DEFAULT, DIRECTORY, Head, ShardOf};
use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions, TryLockError};

use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of attempts for an encrypted backup, which must restart if a member fails partway
/// through a shard.
const ATTEMPTS_MAX: u32 = 4;

/// The group ID of the `default` keyspace.
const DEFAULT_GROUP: u64 = 1;

/// A part of the backup that is only complete up to `revision`.
pub(super) struct Partial {
    what: String,
    revision: u64,
}

/// The result of saving a backup.
#[derive(Default)]
pub(super) struct Saved {
    pub(super) path: PathBuf,
    /// The server version sent with the data. Empty for etcd 3.5, which does not send one.
    pub(super) server_version: String,
    /// A summary of the contents, if the backup was verified before being encrypted.
    pub(super) contents: Option<Backup>,
    /// The parts that may be missing writes.
    partial: Vec<Partial>,
    /// The shards that could not be fetched from any member.
    pub(super) missing: Vec<ShardOf>,
    /// The most recent error from fetching a missing shard.
    last_error: String,
}

/// Saves a backup to a temporary file, and renames it once it is complete and synced.
pub(super) async fn save(
    context: &ClientContext,
    path: &Path,
    format: FileFormat,
    recipients: &RecipientArgs,
) -> Result<Saved, Failure> {
    if format == FileFormat::Etcd && !recipients.encrypt_to.is_empty() {
        return Err(Failure::arguments("--encrypt-to requires --format trimaran"));
    }
    // The final rename would replace a device or a pipe.
    if fs::metadata(path).is_ok_and(|known| !known.is_file()) {
        let why = format!("{} is not a regular file", path.display());
        return Err(Failure::arguments(why));
    }
    // Scripts for etcd cannot pass our flags.
    if format == FileFormat::Etcd && Program::current() != Program::Etcdctl {
        check_etcd_format(context, recipients).await?;
    }
    let part = beside(path, ".part");
    let saving = Saving::begin(context, &part, recipients)?;
    // Hold the file lock until after the rename.
    let _lock = saving.output.file.try_clone().map_err(|why| saving.fault(&why))?;
    let named = saving.run(format).await.and_then(|saved| {
        let path = saved.final_name(path)?;
        match fs::rename(&part, &path).and_then(|()| sync_parent(&path)) {
            Ok(()) => Ok(Saved { path, ..saved }),
            Err(why) => Err(Failure::io(&format!("rename the backup to {}", path.display()), &why)),
        }
    });
    if named.is_err() {
        // Ignore cleanup errors, and return the original one.
        let _ = fs::remove_file(&part);
    }
    named
}

/// Fails if a backup in etcd's format would omit keyspaces or expose encrypted data. The format
/// records neither, so this asks the endpoint.
async fn check_etcd_format(
    context: &ClientContext,
    recipients: &RecipientArgs,
) -> Result<(), Failure> {
    let listed = match context.client.send(KNOWN_KEYSPACES).await {
        // etcd does not implement keyspaces.
        Err(why) if why.unimplemented() => return Ok(()),
        listed => listed?,
    };
    if let Some(other) = listed.keyspaces.first().filter(|_| context.keyspace.is_none()) {
        return Err(Failure::arguments(format!(
            "etcd's format holds only one keyspace, so the backup would omit {}\n  \
             try: leave out --format, or choose the keyspace with --keyspace default",
            other.name
        )));
    }
    reject_plaintext(listed.encryption.is_some_and(|it| it.master_key != 0), recipients)
}

/// Fails if data that is encrypted at rest would be saved in plaintext without the user's consent.
/// Scripts for etcdctl have no way to give it.
fn reject_plaintext(is_encrypted: bool, recipients: &RecipientArgs) -> Result<(), Failure> {
    let is_allowed = recipients.allow_plaintext || Program::current() == Program::Etcdctl;
    if !is_encrypted || is_allowed || !recipients.encrypt_to.is_empty() {
        return Ok(());
    }
    Err(Failure::arguments(
        "nothing was saved: the cluster encrypts its data at rest, but this backup would not be \
         encrypted\n  try: add --encrypt-to RECIPIENT, or --allow-plaintext",
    ))
}

impl Saved {
    /// Chooses the file name. Only a complete backup may replace an existing file, which could be
    /// the only copy of the data that this backup is missing.
    fn final_name(&self, wanted: &Path) -> Result<PathBuf, Failure> {
        let Some(warning) = self.warning() else { return Ok(wanted.to_owned()) };
        let other = incomplete_beside(wanted);
        let free = [wanted, &other].into_iter().find(|it| fs::symlink_metadata(it).is_err());
        free.map(Path::to_owned).ok_or_else(|| {
            Failure::interrupted(format!(
                "nothing was saved, because an incomplete backup cannot replace {} or {}: \
                 {warning}; or choose another file name",
                wanted.display(),
                other.display()
            ))
        })
    }

    /// Returns the number of parts that are missing or partial.
    pub(super) const fn incomplete_parts(&self) -> usize {
        self.partial.len() + self.missing.len()
    }

    /// Describes the data that is or may be missing from the backup. Returns `None` if it is
    /// complete.
    pub(super) fn warning(&self) -> Option<String> {
        let Self { partial, missing, last_error, .. } = self;
        let mut lines = Vec::new();
        if !missing.is_empty() {
            let names = super::fault::shard_names(missing);
            lines.push(format!(
                "the backup is missing {names}: no member provided a copy ({last_error})"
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
        let hint = "try: fix the problems above and save again; `trimaran status` shows which members \
             are down";
        (!lines.is_empty()).then(|| format!("{}\n  {hint}", lines.join("\n  ")))
    }
}

/// Returns the path to use for an incomplete backup if `path` already exists.
pub(super) fn incomplete_beside(path: &Path) -> PathBuf {
    beside(path, ".incomplete")
}

fn beside(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Fails if `path` exists and could not have been written by this command. The user did not choose
/// this name, so an unrelated file must not be overwritten.
fn reject_other_file(path: &Path) -> Result<(), Failure> {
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

/// A backup in progress.
struct Saving<'a> {
    context: &'a ClientContext,
    path: &'a Path,
    recipients: &'a RecipientArgs,
    output: BackupOutput<'a>,
    /// The serialized snapshot of the metadata group.
    directory: Vec<u8>,
    /// Set if a part was interrupted and the file cannot be truncated.
    must_restart: bool,
    /// The result so far.
    saved: Saved,
    /// The revision of the keyspace list, if it was read without a quorum and may be missing
    /// keyspaces.
    partial_list: Option<u64>,
    /// The number of parts in the file.
    count: u64,
    /// Member clients, keyed by URL.
    members: BTreeMap<String, Client>,
    search: CopySearch,
}

impl<'a> Saving<'a> {
    fn begin(
        context: &'a ClientContext,
        path: &'a Path,
        recipients: &'a RecipientArgs,
    ) -> Result<Self, Failure> {
        reject_other_file(path)?;
        // If another command is writing this file, it would rename our unfinished backup to the
        // final name.
        if File::open(path).is_ok_and(|it| matches!(it.try_lock(), Err(TryLockError::WouldBlock))) {
            return Err(Failure::error(format!("another command is writing {}", path.display())));
        }
        // Always create a new file, because it will hold all data and the password hashes. A file
        // left by a killed process might be readable by other users.
        let _ = fs::remove_file(path);
        let file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path)
            .map_err(|why| Failure::io(&format!("write {}", path.display()), &why))?;
        // Ignore errors, so that backups also work on file systems without locking.
        let _ = file.try_lock();
        Ok(Self {
            context,
            path,
            recipients,
            output: BackupOutput::new(file, path, &recipients.encrypt_to),
            directory: Default::default(),
            must_restart: false,
            saved: Saved::default(),
            partial_list: Default::default(),
            count: Default::default(),
            members: Default::default(),
            search: CopySearch::default(),
        })
    }

    async fn run(mut self, format: FileFormat) -> Result<Saved, Failure> {
        let mut written = self.write_parts(format).await;
        for _ in 1..ATTEMPTS_MAX {
            if std::mem::take(&mut self.must_restart) {
                self.back_to(0)?;
                written = self.write_parts(format).await;
            }
        }
        written?;
        let contents = self.output.finish().map_err(|why| self.fault(&why))?;
        // Even if every shard is complete, the keyspace list may have been read before the quorum
        // returned.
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
        } else if !self.shards(only).await? {
            // A backup that only contains `default` consists of a single part.
            self.back_to(0)?;
            self.receive(DEFAULT_GROUP, DEFAULT).await?;
        }
        Ok(())
    }

    /// Saves the metadata group, followed by all keyspaces or just the requested one. Returns false
    /// if the cluster is open and has no users, and only `default` is to be saved.
    async fn shards(&mut self, only: Option<&str>) -> Result<bool, Failure> {
        let head = self.receive(DIRECTORY.0, "the metadata group").await?;
        let directory = head.filter(|head| head.keyspace == DIRECTORY);
        let partial = directory.as_ref().filter(|head| head.partial && only != Some(DEFAULT));
        self.partial_list = partial.map(|head| head.revision.0);
        let (mut shards, is_protected) = match directory {
            Some(_) => backup::shards(self.path, std::mem::take(&mut self.directory))
                .map_err(super::fault::failure)?,
            // The server is not Trimaran, and has sent a snapshot in its own format.
            None => (Vec::new(), false),
        };
        shards.retain(|shard| only.is_none_or(|only| shard.keyspace == only));
        let only = only.filter(|it| *it != DEFAULT);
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

    /// Saves a shard from any of its replicas, or records it as missing. The copy is complete if
    /// the replica can reach a quorum.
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
            // Members running release 0.1 do not accept connections tunneled from an administration
            // socket. Have the endpoint's member relay the shard instead.
            if received.as_ref().is_err_and(client::Error::is_denied) {
                self.back_to(begin)?;
                let relayed = self.context.client.snapshot(group, accepts_partial).await;
                received = self.append(relayed, &what).await?;
            }
            let Err(error) = received else {
                self.search.on_served(holder);
                return Ok(());
            };
            note!("{what}: failed to fetch from {holder}: {error}");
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
            self.must_restart = true;
            return Err(Failure::error(
                "nothing was saved: members failed partway through sending their shards\n  \
                 try: trimaran status",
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

    /// Appends the endpoint's snapshot of a group. Returns its header, or `None` if the server is
    /// not Trimaran.
    async fn receive(&mut self, group: u64, what: &str) -> Result<Option<Head>, Failure> {
        let opened = self.context.client.snapshot(group, true).await;
        Ok(self.append(opened, what).await??)
    }

    /// Appends a snapshot stream to the file. The inner error comes from the member, so another
    /// member may succeed. The outer error comes from writing the file.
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
                reject_plaintext(head.is_some_and(|it| it.from_encrypted), self.recipients)?;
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
