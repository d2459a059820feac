//! Exports the ZooKeeper keyspace from a backup or from stopped nodes, as files that a ZooKeeper
//! server can start from.

use super::reading::{BackupFault, fault, unfit};
use super::{backup, rescue, zookeeper_files};
use base::cipher::MasterKeys;
use config::ZOOKEEPER_KEYSPACE;
use data_dir::has_node;
use data_dir::zookeeper::{Directories, EPOCH_SHIFT, EPOCHS, LOG, SNAPSHOT, sync};
use metadata::keyspace::ServiceKind;
use model::contract::DataModel;
use node::state::machine::GroupMachine;
use recovery::zk::Export;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};
use zookeeper::Mode;

/// ZooKeeper's default `jute.maxbuffer`.
const ZOOKEEPER_BUFFER_BYTES: usize = (1 << 20) - 1;
/// The size of a request or response excluding the znode's path and data, assuming a typical ACL.
const FRAME_OVERHEAD_BYTES: usize = 128;

/// The result of an export.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Exported {
    /// The path of the snapshot file.
    pub file: PathBuf,
    /// The number of znodes in the snapshot.
    pub znodes: u64,
    /// The hash of the exported tree, including the zxid.
    pub hash: u64,
    /// Notes for the operator, as complete sentences.
    pub remarks: Vec<String>,
}

/// Exports the ZooKeeper keyspace to the `dataDir` and `dataLogDir` in `target`, and verifies the
/// result by reading it back.
///
/// `source` is a backup or a data directory. If `others` lists more data directories, the most
/// recent state among all of them is used. The sources are not modified.
///
/// Existing files in the target are moved aside if they are fenced, and cause an error otherwise.
/// ZooKeeper cannot start from an incomplete export.
pub fn export(
    source: &Path,
    others: &[PathBuf],
    master_keys: Option<&MasterKeys>,
    allows_plaintext: bool,
    target: &[PathBuf; 2],
) -> Result<Exported, BackupFault> {
    let target = Directories::below(target);
    reject_used(&target)?;
    let mut remarks = Vec::new();
    let has_keys = |it: &Path| data_dir::files_in(it).join(node::lane::boot::KEY_FILE).exists();
    let mut is_encrypted = has_keys(source) || others.iter().any(|it| has_keys(it));
    let machine = if source.is_dir() || !others.is_empty() {
        read_directories(source, others, master_keys)?
    } else {
        read_backup(source, &mut is_encrypted, &mut remarks)?
    };
    if is_encrypted && !allows_plaintext {
        let why = "the data is encrypted at rest, but ZooKeeper's files would not be\n  \
                   try: add --allow-plaintext";
        return Err(unfit(source, why));
    }
    let export = machine.and_then(|it| Export::of(&it).transpose());
    let is_missing =
        || unfit(source, format!("no up-to-date copy of keyspace {ZOOKEEPER_KEYSPACE} was found"));
    let export = export.ok_or_else(is_missing)?.map_err(|why| unfit(source, why))?;
    remarks.extend(remarks_on(&export));
    // Check again, since reading the source may have taken a long time.
    reject_used(&target)?;
    fs::create_dir_all(&target.snapshots).map_err(fault(&target.snapshots))?;
    target.fence()?;
    for kept in target.quarantine("before-export")? {
        remarks.push(format!("The previous ZooKeeper files were moved to {}.", kept.display()));
    }
    let file = write(&export, &target)?;
    target.remove_fence()?;
    Ok(Exported { file, znodes: export.tree.summary().keys, hash: export.tree.hash(), remarks })
}

fn read_backup(
    path: &Path,
    is_encrypted: &mut bool,
    remarks: &mut Vec<String>,
) -> Result<Option<GroupMachine>, BackupFault> {
    let mut tree = None;
    let select = |head: &backup::Head| head.service.filter(|it| *it == ServiceKind::ZooKeeper);
    let backup = backup::read_states(path, None, select, |head, machine| {
        *is_encrypted = head.from_encrypted;
        tree = Some(machine);
        Ok(())
    })?;
    if backup.parts.iter().any(|it| it.partial && it.keyspace == ZOOKEEPER_KEYSPACE) {
        remarks.push(
            "The backup is partial, so it may be missing writes that were acknowledged before \
             it was saved."
                .into(),
        );
    }
    Ok(tree)
}

fn read_directories(
    first: &Path,
    others: &[PathBuf],
    master_keys: Option<&MasterKeys>,
) -> Result<Option<GroupMachine>, BackupFault> {
    let paths = [&[first.to_owned()], others].concat();
    if let Some(path) = paths.iter().find(|it| !has_node(it)) {
        return Err(unfit(path, "not a Trimaran data directory"));
    }
    let survivors = rescue::look(&paths, master_keys).map_err(|why| match why {
        rescue::RescueFault::Directory(why) => BackupFault::Directory(why),
        why => unfit(first, why),
    })?;
    for (path, survivor) in paths.iter().zip(&survivors) {
        if let Some(damage) = survivor.damage() {
            let why = format!(
                "the data is damaged: {damage}\n  \
                 try: use another member's data directory, or a backup"
            );
            return Err(unfit(path, why));
        }
    }
    recovery::rescue::state_of(&survivors, ZOOKEEPER_KEYSPACE).map_err(|why| unfit(first, why))
}

fn remarks_on(export: &Export) -> Vec<String> {
    let mut remarks = vec![format!(
        "The last zxid in Trimaran is {:#x}. ZooKeeper will assign zxids above {:#x}.",
        export.source_zxid,
        export.zxid()
    )];
    remarks.push(format!(
        "Sessions and ephemeral znodes ({}) were not exported. Clients will see their sessions \
         expire.",
        export.ephemerals
    ));
    if export.tree.znodes().any(|(_, it)| matches!(it.mode, Mode::Ttl { .. })) {
        let needed = "Some znodes have a TTL. Set extendedTypesEnabled=true in ZooKeeper, or it will \
             treat them as ephemeral.";
        remarks.push(needed.into());
    }
    let sizes = export
        .tree
        .znodes()
        .map(|(path, it)| path.bytes().len() + it.data.map_or(0, |it| it.len()));
    let needed = sizes.max().unwrap_or(0) + FRAME_OVERHEAD_BYTES;
    if needed > ZOOKEEPER_BUFFER_BYTES {
        remarks.push(format!(
            "Some znodes exceed ZooKeeper's default size limit. Start it with \
             -Djute.maxbuffer={needed} or more."
        ));
    }
    remarks
}

/// Returns an error if the target has unfenced ZooKeeper files. Without a fence, ZooKeeper may have
/// run more recently than Trimaran, so its files may be newer than the source.
fn reject_used(target: &Directories) -> Result<(), BackupFault> {
    target.reject_running()?;
    if let Some(directory) = target.first_used()?.filter(|_| !target.is_fenced()) {
        let why = format!(
            "the directory contains files from ZooKeeper or from an earlier export, which may \
             be newer than the source; nothing was changed\n  \
             try: to replace them, stop ZooKeeper and move the files out of {}",
            target.names()
        );
        return Err(unfit(directory, why));
    }
    Ok(())
}

/// Writes and verifies the files, and returns the path of the snapshot. On failure, all written
/// files are removed.
fn write(export: &Export, target: &Directories) -> Result<PathBuf, BackupFault> {
    let zxid = export.zxid();
    let snapshot = target.snapshots.join(format!("{SNAPSHOT}{zxid:x}"));
    let log = target.logs.join(format!("{LOG}{zxid:x}"));
    let epoch = (zxid >> EPOCH_SHIFT).to_string().into_bytes();
    let mut files = vec![(snapshot.clone(), export.snapshot()), (log, Export::log())];
    files.extend(EPOCHS.map(|name| (target.snapshots.join(name), epoch.clone())));
    let mut made = Vec::new();
    let write_all = || {
        for (path, content) in files {
            let mut file = create_private(&path).map_err(fault(&path))?;
            made.push(path.clone());
            file.write_all(&content).and_then(|()| file.sync_all()).map_err(fault(&path))?;
        }
        // Sync the parents too, since the directories may have just been created.
        for directory in target.each().flat_map(|it| it.ancestors().take(2)) {
            sync(directory).map_err(fault(directory))?;
        }
        let read = zookeeper_files::read_files(target, &mut |_| {})?.database;
        let differs = || {
            unfit(
                &snapshot,
                "verification failed: the snapshot differs from the data that was written",
            )
        };
        export.matches(read).then_some(()).ok_or_else(differs)
    };
    let outcome = write_all();
    for path in made.iter().filter(|_| outcome.is_err()) {
        // Ignore cleanup errors, since the original error is more useful and the fence is still in
        // place.
        let _ = fs::remove_file(path);
    }
    outcome.map(|()| snapshot)
}

/// Creates a file that only its owner can read, since it holds every znode and ACL digest. If root
/// runs the export, the file goes to the owner of its directory, who runs ZooKeeper.
fn create_private(path: &Path) -> std::io::Result<File> {
    let file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    if let Some(directory) = path.parent().filter(|_| rustix::process::geteuid().is_root()) {
        let owner = directory.metadata()?;
        fchown(&file, Some(owner.uid()), Some(owner.gid()))?;
    }
    Ok(file)
}
