//! `snapshot save`: writes all keyspaces to one file, fetching each shard from a member that holds it.

use crate::caller::ClientContext;
use crate::failure::Failure;
use crate::note::note;
use crate::print;
use client::Client;
use server::backup::{self, DEFAULT, DIRECTORY, Head, ShardOf};
use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{Seek, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// The group of the keyspace `default`.
const DEFAULT_GROUP: u64 = 1;

/// A part of the backup that is complete only up to `revision`.
pub(super) struct Partial {
    what: String,
    revision: u64,
}

/// Saves to a temporary file and renames it once it is complete and synced. Returns the parts that may lack writes.
pub(super) async fn save(caller: &ClientContext, path: &Path) -> Result<Vec<Partial>, Failure> {
    // The final rename would replace a device or a pipe.
    if fs::metadata(path).is_ok_and(|known| !known.is_file()) {
        let why = format!("{} is no file: a backup needs a name of its own", path.display());
        return Err(Failure::arguments(why));
    }
    let part = beside(path);
    let saved = match Saving::begin(caller, &part) {
        Ok(saving) => saving.run().await,
        Err(why) => Err(why),
    };
    let named = saved.and_then(|partial| {
        let named = fs::rename(&part, path).and_then(|()| sync_parent(path));
        named
            .map(|()| partial)
            .map_err(|why| Failure::io(&format!("name {}", path.display()), &why))
    });
    if named.is_err() {
        // The file may not exist; the original error is returned.
        let _ = fs::remove_file(&part);
    }
    named
}

/// The warning for a partial backup.
pub(super) fn warning(partial: &[Partial]) -> String {
    let first = partial.iter().take(3);
    let first: Vec<String> =
        first.map(|it| format!("{} up to revision {}", it.what, it.revision)).collect();
    let more = partial.len().saturating_sub(first.len());
    let more = if more > 0 { format!(" and {more} more") } else { String::new() };
    format!(
        "no majority answers, so this is what single members have. Certain is {}{more}; writes that \
         were acknowledged after that may be missing\n  try: save again when `trimaran status` says \
         that a majority is there",
        first.join(", ")
    )
}

fn beside(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".part");
    name.into()
}

fn sync_parent(path: &Path) -> std::io::Result<()> {
    path.canonicalize()?.parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())
}

/// A file that is being written.
struct Saving<'a> {
    caller: &'a ClientContext,
    path: &'a Path,
    file: File,
    partial: Vec<Partial>,
    /// The revision of the list of keyspaces, if a later one may name more.
    partial_list: Option<u64>,
    /// How many backups stand in it.
    count: u64,
    /// The members that were asked, by where they are reached.
    members: BTreeMap<String, Client>,
    /// Those that did not answer are asked last.
    silent: Vec<String>,
}

impl<'a> Saving<'a> {
    fn begin(caller: &'a ClientContext, path: &'a Path) -> Result<Self, Failure> {
        // The file holds all data and the password hashes. A leftover of a killed process may be readable by others.
        let _ = fs::remove_file(path);
        let file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path)
            .map_err(|why| Failure::io(&format!("write {}", path.display()), &why))?;
        let (partial, partial_list, count, members, silent) = Default::default();
        Ok(Self { caller, path, file, partial, partial_list, count, members, silent })
    }

    async fn run(mut self) -> Result<Vec<Partial>, Failure> {
        let only = self.caller.keyspace.as_deref();
        if only == Some(DEFAULT) || !self.shards(only).await? {
            // The file of one keyspace is what etcdctl makes.
            self.back_to(0)?;
            let client = self.caller.client.clone();
            self.receive(&client, DEFAULT_GROUP, true, DEFAULT).await?;
        }
        self.file.sync_all().map_err(|why| self.fault(&why))?;
        // A majority may have come back since the list was read.
        if let Some(revision) = self.partial_list.filter(|_| self.partial.is_empty()) {
            self.partial.push(Partial { what: "the list of keyspaces".to_owned(), revision });
        }
        Ok(self.partial)
    }

    /// Saves the metadata group, then all keyspaces or only the requested one. Returns false if there is only
    /// `default` and no user.
    async fn shards(&mut self, only: Option<&str>) -> Result<bool, Failure> {
        let client = self.caller.client.clone();
        let head = self.receive(&client, DIRECTORY.0, true, "the directory").await?;
        let directory = head.filter(|head| head.keyspace == DIRECTORY);
        let partial = directory.as_ref().filter(|head| head.partial && only != Some(DEFAULT));
        self.partial_list = partial.map(|head| head.revision.0);
        let (mut shards, has_users) = match directory {
            Some(_) => backup::shards(self.path).map_err(super::failure)?,
            // Another server than ours has sent what it has.
            None => (Vec::new(), false),
        };
        shards.retain(|shard| only.is_none_or(|only| shard.keyspace == only));
        match only {
            Some(name) if shards.is_empty() => {
                return Err(Failure::error(format!("there is no keyspace {name:?}")));
            }
            None if shards.is_empty() && !has_users => return Ok(false),
            Some(_) => {}
            None => drop(self.receive(&client, DEFAULT_GROUP, true, DEFAULT).await?),
        }
        let alone = self.partial_list.is_some();
        for shard in &shards {
            self.shard(shard, alone).await?;
        }
        let end = backup::end(self.count);
        self.file.write_all(&end).map_err(|why| self.fault(&why))?;
        Ok(true)
    }

    /// Saves a shard from any of its replicas. The backup is complete if some replica reaches a majority.
    async fn shard(&mut self, shard: &ShardOf, alone: bool) -> Result<(), Failure> {
        let what = format!("shard {} of {}", shard.number, shard.keyspace);
        let mut why = "no member that holds it is known".to_owned();
        let begin = self.file.stream_position().map_err(|why| self.fault(&why))?;
        for partial in [false, true].into_iter().skip(usize::from(alone)) {
            let mut holders = shard.holders.clone();
            holders.sort_by_key(|holder| self.silent.contains(holder));
            for holder in holders {
                let client = match self.members.get(&holder) {
                    Some(client) => client.clone(),
                    None => self.caller.of(&holder)?,
                };
                self.members.insert(holder.clone(), client.clone());
                match self.receive(&client, shard.group.0, partial, &what).await {
                    Ok(_) => return Ok(()),
                    Err(failure) => why = failure.words().replace("Error: ", ""),
                }
                self.silent.push(holder);
                self.back_to(begin)?;
            }
        }
        Err(Failure::error(format!("cannot save {what}: {why}")))
    }

    fn back_to(&mut self, end: u64) -> Result<(), Failure> {
        let back =
            self.file.set_len(end).and_then(|()| self.file.seek(std::io::SeekFrom::Start(end)));
        back.map(drop).map_err(|why| self.fault(&why))?;
        if end == 0 {
            (self.count, self.partial) = Default::default();
        }
        Ok(())
    }

    /// Appends the backup of a group to the file. Returns its header, or `None` if the server is not Trimaran.
    async fn receive(
        &mut self,
        client: &Client,
        group: u64,
        partial: bool,
        what: &str,
    ) -> Result<Option<Head>, Failure> {
        let mut snapshot = client.snapshot(group, partial).await?;
        let (mut received, mut reported_at, mut head) = (0, Instant::now(), None);
        while let Some(next) = snapshot.next().await? {
            if received == 0 {
                head = backup::head(&next.bytes);
            }
            self.file.write_all(&next.bytes).map_err(|why| self.fault(&why))?;
            received += next.bytes.len() as u64;
            if reported_at.elapsed() >= PROGRESS_INTERVAL {
                reported_at = Instant::now();
                let (done, all) = (print::size(received), print::size(received + next.remaining));
                note!("{what}: {done} of {all}");
            }
        }
        self.count += 1;
        if let Some(head) = head.filter(|head| head.partial && head.keyspace != DIRECTORY) {
            self.partial.push(Partial { what: what.to_owned(), revision: head.revision.0 });
        }
        Ok(head)
    }

    fn fault(&self, why: &std::io::Error) -> Failure {
        Failure::io(&format!("write {}", self.path.display()), why)
    }
}
