//! Reads the snapshot and the transaction logs of a stopped ZooKeeper, without changing them.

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

/// How a ZooKeeper's files are read.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReadOptions {
    /// Whether the tree must match ZooKeeper's digest.
    pub(super) checks_digest: bool,
    /// The `jute.maxbuffer` for which the tree is surveyed.
    pub(super) max_buffer_bytes: usize,
}

/// What has been read.
pub(super) struct Files {
    pub(super) database: ZooKeeperDatabase,
    /// The size of the files that were needed.
    bytes: u64,
    /// What an operator should know, as whole sentences.
    remarks: Vec<String>,
}

/// Whether this is a `dataDir` or `dataLogDir` of ZooKeeper, or the `version-2` in one.
pub(super) fn is_zookeeper(path: &Path) -> bool {
    let files = Directories::found_in(path, path);
    files.has_note() || files.first_used().is_ok_and(|it| it.is_some())
}

/// The summary and the state of a ZooKeeper.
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
        "ZooKeeper's last zxid is {last:#x}{checked}. New zxids are above {first:#x}."
    ));
    remarks.extend((sessions + ephemerals > 0).then(|| {
        format!(
            "Open sessions ({sessions}) and ephemeral znodes ({ephemerals}) are left out. Their clients are told that \
             their sessions have expired."
        )
    }));
    let served =
        "Trimaran has been started on these files before. They lack what it has written since.";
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

/// Reads the newest intact snapshot and the later transactions, as ZooKeeper does at its start.
pub(super) fn read_files(
    source: &Directories,
    progress: Progress<'_>,
) -> Result<Files, BackupFault> {
    let path = source.snapshots.as_path();
    let snapshots = list(path, SNAPSHOT)?;
    let mut logs = list(&source.logs, LOG)?;
    if logs.is_empty() {
        return Err(lacks(source, "transaction logs"));
    }
    source.refuse_running()?;
    let mut files = if snapshots.is_empty() {
        empty_tree(source, &logs)?
    } else {
        newest_snapshot(path, &snapshots)?
    };
    // A log is named after its first transaction.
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
    let torn = "A log ends inside a transaction, as after a crash. That transaction was left out.";
    files.remarks.extend(files.database.has_torn_record.then(|| torn.to_owned()));
    Ok(files)
}

fn lacks(source: &Directories, what: &str) -> BackupFault {
    let remedy = if source.is_fenced() || source.has_note() {
        "Trimaran has run here, so this directory is no backup. For the tree as ZooKeeper left it, move the files of \
         before-trimaran-N back into each version-2"
    } else {
        "if ZooKeeper has a dataLogDir, --zookeeper-config without a FILE, or a copy with the files of both directories"
    };
    unfit(&source.snapshots, format!("it has no {what}\n  try: {remedy}"))
}

/// ZooKeeper 3.4 writes its first snapshot only after many transactions. Until then its logs begin at an empty tree.
fn empty_tree(source: &Directories, logs: &[(i64, PathBuf)]) -> Result<Files, BackupFault> {
    let first = logs.first().map_or(0, |(zxid, _)| *zxid);
    let begins_epoch = (first - 1).trailing_zeros() >= EPOCH_SHIFT;
    // The zxids of an ensemble do not show a missing epoch. Its epoch files show that a snapshot would be here.
    let is_standalone = logs.iter().all(|(zxid, _)| zxid >> EPOCH_SHIFT == 0);
    let is_data_dir = EPOCHS.iter().all(|name| source.snapshots.join(name).exists());
    if !(begins_epoch && (is_standalone || is_data_dir)) {
        return Err(lacks(source, "snapshot"));
    }
    let remark = format!(
        "There is no snapshot, as is usual with ZooKeeper 3.4. The tree is taken to have been empty before zxid {first:#x}."
    );
    Ok(Files { database: ZooKeeperDatabase::initial(), bytes: 0, remarks: vec![remark] })
}

fn newest_snapshot(path: &Path, snapshots: &[(i64, PathBuf)]) -> Result<Files, BackupFault> {
    let mut failures = Vec::new();
    for (zxid, file) in snapshots.iter().rev() {
        if file.extension().is_some_and(|it| it == "snappy") {
            let why = "Snappy is not supported\n  try: run ZooKeeper without snapshot.compression.method until it has \
                       written a snapshot";
            return Err(unfit(file, why));
        }
        let read = uncompressed(file).map_err(fault(file)).and_then(|content| {
            let database = ZooKeeperDatabase::read_snapshot(*zxid, &content);
            Ok((database.map_err(|why| unfit(file, why))?, content.len() as u64))
        });
        match read {
            Ok((database, bytes)) => {
                let remark = |why| format!("An older snapshot was used in place of {why}.");
                return Ok(Files {
                    database,
                    bytes,
                    remarks: failures.iter().map(remark).collect(),
                });
            }
            Err(why) => failures.push(why),
        }
    }
    Err(failures.into_iter().next().unwrap_or_else(|| unfit(path, "it has no snapshot")))
}

fn uncompressed(file: &Path) -> io::Result<Vec<u8>> {
    if file.extension().is_none_or(|it| it != "gz") {
        return fs::read(file);
    }
    let mut content = Vec::new();
    GzDecoder::new(File::open(file)?).read_to_end(&mut content).map(|_| content)
}
