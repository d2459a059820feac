//! Writes the files from which a ZooKeeper starts, with the tree of a backup or of stopped nodes.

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
use std::path::{Path, PathBuf};
use zookeeper::Mode;

/// The default `jute.maxbuffer` of ZooKeeper.
const ZOOKEEPER_BUFFER_BYTES: usize = (1 << 20) - 1;
/// A request or a response beside the path and the data of its znode, with a usual ACL.
const FRAME_OVERHEAD_BYTES: usize = 128;

/// What an export has written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Exported {
    /// The snapshot.
    pub file: PathBuf,
    /// How many znodes it has.
    pub znodes: u64,
    /// Its hash, which covers the zxid.
    pub hash: u64,
    /// What an operator should know, as whole sentences.
    pub remarks: Vec<String>,
}

/// Exports ZooKeeper's keyspace to this `dataDir` and `dataLogDir`, and reads it back. The source is the backup or the
/// data directory `source`, or the newest state in that directory and `others`. It is not changed.
///
/// Files behind a fence are moved aside, and any others are refused. ZooKeeper cannot
/// start on a result that is incomplete.
pub fn export(
    source: &Path,
    others: &[PathBuf],
    master_keys: Option<&MasterKeys>,
    target: &[PathBuf; 2],
) -> Result<Exported, BackupFault> {
    let target = Directories::below(target);
    refuse_used(&target)?;
    let mut remarks = Vec::new();
    let machine = if source.is_dir() || !others.is_empty() {
        read_directories(source, others, master_keys)?
    } else {
        read_backup(source, &mut remarks)?
    };
    let export = machine.and_then(|it| Export::of(&it).transpose());
    let lacks =
        || unfit(source, format!("it has no current copy of the keyspace {ZOOKEEPER_KEYSPACE}"));
    let export = export.ok_or_else(lacks)?.map_err(|why| unfit(source, why))?;
    remarks.extend(remarks_on(&export));
    // Reading may have taken long.
    refuse_used(&target)?;
    fs::create_dir_all(&target.snapshots).map_err(fault(&target.snapshots))?;
    target.fence()?;
    for kept in target.set_aside("before-export")? {
        remarks.push(format!("ZooKeeper's earlier files are now in {}.", kept.display()));
    }
    let file = write(&export, &target)?;
    target.remove_fence()?;
    Ok(Exported { file, znodes: export.tree.summary().keys, hash: export.tree.hash(), remarks })
}

fn read_backup(
    path: &Path,
    remarks: &mut Vec<String>,
) -> Result<Option<GroupMachine>, BackupFault> {
    let mut tree = None;
    let select = |head: &backup::Head| head.service.filter(|it| *it == ServiceKind::ZooKeeper);
    let backup = backup::read_states(path, None, select, |_, machine| {
        tree = Some(machine);
        Ok(())
    })?;
    if backup.parts.iter().any(|it| it.partial && it.keyspace == ZOOKEEPER_KEYSPACE) {
        remarks.push("The backup is partial: writes that were acknowledged before it was saved may be missing.".into());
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
        return Err(unfit(path, "it is no data directory of Trimaran"));
    }
    let survivors = rescue::look(&paths, master_keys).map_err(|why| match why {
        rescue::RescueFault::Directory(why) => BackupFault::Directory(why),
        why => unfit(first, why),
    })?;
    for (path, survivor) in paths.iter().zip(&survivors) {
        if let Some(damage) = survivor.damage() {
            let why = format!(
                "it is damaged: {damage}\n  try: the directory of another member, or a backup"
            );
            return Err(unfit(path, why));
        }
    }
    recovery::rescue::state_of(&survivors, ZOOKEEPER_KEYSPACE).map_err(|why| unfit(first, why))
}

fn remarks_on(export: &Export) -> Vec<String> {
    let mut remarks = vec![format!(
        "The last zxid here is {:#x}. ZooKeeper's zxids are above {:#x}.",
        export.source_zxid,
        export.zxid()
    )];
    remarks.push(format!(
        "Sessions and ephemeral znodes ({}) are left out. Clients are told that their sessions have expired.",
        export.ephemerals
    ));
    if export.tree.znodes().any(|(_, it)| matches!(it.mode, Mode::Ttl { .. })) {
        let needed = "Some znodes have a TTL. ZooKeeper needs extendedTypesEnabled=true, or takes them for ephemeral ones.";
        remarks.push(needed.into());
    }
    let sizes = export
        .tree
        .znodes()
        .map(|(path, it)| path.bytes().len() + it.data.map_or(0, |it| it.len()));
    let needed = sizes.max().unwrap_or(0) + FRAME_OVERHEAD_BYTES;
    if needed > ZOOKEEPER_BUFFER_BYTES {
        remarks.push(format!(
            "Some znodes are large. ZooKeeper needs -Djute.maxbuffer={needed} or more."
        ));
    }
    remarks
}

/// Files without a fence may be newer than the source: no node has started since ZooKeeper last could.
fn refuse_used(target: &Directories) -> Result<(), BackupFault> {
    target.refuse_running()?;
    if let Some(directory) = target.first_used()?.filter(|_| !target.is_fenced()) {
        let why = format!(
            "it holds files of ZooKeeper or of an earlier export, which may be newer than the source; nothing was \
             changed\n  try: to replace them, stop ZooKeeper and move the files in {} away",
            target.names()
        );
        return Err(unfit(directory, why));
    }
    Ok(())
}

/// Writes and verifies the files, and returns the snapshot. After a failure none of them is left.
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
            let mut file = File::create_new(&path).map_err(fault(&path))?;
            made.push(path.clone());
            file.write_all(&content).and_then(|()| file.sync_all()).map_err(fault(&path))?;
        }
        // They and their parents may be new.
        for directory in target.each().flat_map(|it| it.ancestors().take(2)) {
            sync(directory).map_err(fault(directory))?;
        }
        let read = zookeeper_files::read_files(target, &mut |_| {})?.database;
        let differs = || unfit(&snapshot, "what was read back differs from what was written");
        export.matches(read).then_some(()).ok_or_else(differs)
    };
    let outcome = write_all();
    for path in made.iter().filter(|_| outcome.is_err()) {
        // The original error is what matters, and the fence stays.
        let _ = fs::remove_file(path);
    }
    outcome.map(|()| snapshot)
}
