//! Reads the snapshot and transaction logs of a stopped ZooKeeper server, without modifying them.

use super::reading::{Backup, BackupFault, BackupPart, Progress, Stage, fault, unfit};
use config::ZOOKEEPER_KEYSPACE;
use data_dir::BEFORE_TRIMARAN;
use data_dir::zookeeper::{Directories, EPOCH_SHIFT, EPOCHS, LOG, SNAPSHOT, list};
use flate2::read::GzDecoder;
use model::contract::DataModel;
use recovery::zk::ZooKeeperDatabase;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

/// Options for reading ZooKeeper files.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReadOptions {
    /// If true, the tree must match ZooKeeper's digest.
    pub(super) checks_digest: bool,
    /// The `jute.maxbuffer` limit to check znode sizes against.
    pub(super) max_buffer_bytes: usize,
}

/// The result of reading ZooKeeper files.
pub(super) struct Files {
    pub(super) database: ZooKeeperDatabase,
    /// The total size of the files that were read, in bytes.
    bytes: u64,
    /// Notes for the operator, as complete sentences.
    remarks: Vec<String>,
}

/// Returns true if the path is a ZooKeeper `dataDir` or `dataLogDir`, or the `version-2`
/// subdirectory of one.
pub(super) fn is_zookeeper(path: &Path) -> bool {
    let files = Directories::found_in(path, path);
    files.has_note() || files.first_used().is_ok_and(|it| it.is_some())
}

/// Reads a ZooKeeper server's files, and returns a summary and the data tree.
pub(super) fn read(
    source: &Directories,
    options: ReadOptions,
    progress: Progress<'_>,
) -> Result<(Backup, zookeeper::Data), BackupFault> {
    let path = source.snapshots.as_path();
    let Files { database, bytes, mut remarks } = read_files(source, progress)?;
    let is_checked =
        options.checks_digest && database.check_digest().map_err(|why| unfit(path, why))?;
    let last = database.zxid;
    let members = database.members();
    let sessions = database.sessions();
    let ephemerals = database.ephemerals();
    progress(Stage::Writing);
    let data = database.into_data().map_err(|why| unfit(path, why))?;
    let checked = if is_checked { ", and the tree matches its digest" } else { "" };
    let first = data.revision().0;
    remarks.push(format!(
        "ZooKeeper's last zxid is {last:#x}{checked}. New zxids will be above {first:#x}."
    ));
    remarks.extend((sessions + ephemerals > 0).then(|| {
        format!(
            "Open sessions ({sessions}) and ephemeral znodes ({ephemerals}) are not imported. \
             Clients will see their sessions expire."
        )
    }));
    let served = "Trimaran has already been started from these files, so they do not include any writes \
         made since then.";
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    if source.is_fenced() || name.starts_with(BEFORE_TRIMARAN) {
        remarks.push(served.into());
    }
    remarks.extend(api::zookeeper::survey(&data, options.max_buffer_bytes));
    let part = BackupPart {
        keyspace: ZOOKEEPER_KEYSPACE.into(),
        number: 0,
        hash: (data.hash() >> 32) as u32,
        revision: last.cast_unsigned(),
        index: 0,
        keys: data.summary().keys,
        bytes,
        partial: false,
    };
    Ok((Backup { members, remarks, ..Backup::of_part(part) }, data))
}

/// Loads the newest intact snapshot and replays the later transactions, as ZooKeeper does at
/// startup.
pub(super) fn read_files(
    source: &Directories,
    progress: Progress<'_>,
) -> Result<Files, BackupFault> {
    let path = source.snapshots.as_path();
    let snapshots = list(path, SNAPSHOT)?;
    let mut logs = list(&source.logs, LOG)?;
    if logs.is_empty() {
        return Err(is_missing(source, "transaction logs"));
    }
    source.reject_running()?;
    let mut files = if snapshots.is_empty() {
        empty_tree(source, &logs)?
    } else {
        newest_snapshot(path, &snapshots)?
    };
    // Each log is named after its first transaction.
    let older = logs.partition_point(|(first, _)| *first - 1 <= files.database.zxid);
    logs.drain(..older.saturating_sub(1));
    let size = |(_, log): &(i64, PathBuf)| log.metadata().map_or(0, |it| it.len());
    let total = files.bytes + logs.iter().map(size).sum::<u64>();
    for (_, log) in &logs {
        progress(Stage::Reading { done: files.bytes, total });
        let content = fs::read(log).map_err(fault(log))?;
        files.database.replay(&content).map_err(|why| unfit(log, why))?;
        files.bytes += content.len() as u64;
    }
    let torn = "A log ends with an incomplete transaction, which is normal after a crash. That \
         transaction was skipped.";
    files.remarks.extend(files.database.has_torn_record.then(|| torn.to_owned()));
    Ok(files)
}

fn is_missing(source: &Directories, what: &str) -> BackupFault {
    let hint = if source.is_fenced() || source.has_note() {
        "Trimaran has replaced this ZooKeeper server, so the directory no longer holds the \
         data. To get the tree as ZooKeeper left it, move the files in before-trimaran-N back \
         into each version-2 directory"
    } else {
        "if ZooKeeper has a separate dataLogDir, use --zookeeper-config without a FILE \
         argument, or copy the files from both directories into one"
    };
    unfit(&source.snapshots, format!("no {what} found\n  try: {hint}"))
}

/// Returns an empty tree for logs that have no snapshot. ZooKeeper 3.4 only writes its first
/// snapshot after many transactions, and until then its logs start from an empty tree.
fn empty_tree(source: &Directories, logs: &[(i64, PathBuf)]) -> Result<Files, BackupFault> {
    let first = logs.first().map_or(0, |(zxid, _)| *zxid);
    let begins_epoch = (first - 1).trailing_zeros() >= EPOCH_SHIFT;
    // In an ensemble, the zxids don't reveal whether an earlier epoch is missing. The epoch files
    // confirm that this is the directory where a snapshot would be.
    let is_standalone = logs.iter().all(|(zxid, _)| zxid >> EPOCH_SHIFT == 0);
    let is_data_dir = EPOCHS.iter().all(|name| source.snapshots.join(name).exists());
    if !(begins_epoch && (is_standalone || is_data_dir)) {
        return Err(is_missing(source, "snapshot"));
    }
    let remark = format!(
        "No snapshot was found, which is normal for ZooKeeper 3.4. The tree is assumed to have \
         been empty before zxid {first:#x}."
    );
    Ok(Files { database: ZooKeeperDatabase::initial(), bytes: 0, remarks: vec![remark] })
}

fn newest_snapshot(path: &Path, snapshots: &[(i64, PathBuf)]) -> Result<Files, BackupFault> {
    let mut failures = Vec::new();
    for (zxid, file) in snapshots.iter().rev() {
        if file.extension().is_some_and(|it| it == "snappy") {
            let why = "Snappy-compressed snapshots are not supported\n  \
                 try: run ZooKeeper without snapshot.compression.method until it has written a \
                 new snapshot";
            return Err(unfit(file, why));
        }
        let read = uncompressed(file).map_err(fault(file)).and_then(|content| {
            let database = ZooKeeperDatabase::read_snapshot(*zxid, &content);
            Ok((database.map_err(|why| unfit(file, why))?, content.len() as u64))
        });
        match read {
            Ok((database, bytes)) => {
                let remark = |why| {
                    format!("Used an older snapshot because a newer one could not be read: {why}.")
                };
                return Ok(Files {
                    database,
                    bytes,
                    remarks: failures.iter().map(remark).collect(),
                });
            }
            Err(why) => failures.push(why),
        }
    }
    Err(failures.into_iter().next().unwrap_or_else(|| unfit(path, "no snapshot found")))
}

fn uncompressed(file: &Path) -> io::Result<Vec<u8>> {
    if file.extension().is_none_or(|it| it != "gz") {
        return fs::read(file);
    }
    let mut content = Vec::new();
    GzDecoder::new(File::open(file)?).read_to_end(&mut content).map(|_| content)
}
