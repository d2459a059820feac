//! Keeps a node and the ZooKeeper whose place it takes from serving a tree that the other has outdated.
//!
//! The import records how far ZooKeeper's files go, and a start refuses files that go further. The first start with a
//! `zoo.cfg` then leaves a fence, moves the files aside, leaves notes, and records that, in this order. The next start
//! completes what a crash has interrupted. Once the move is recorded, a start refuses any data there.

use crate::error::ServerError;
use config::{ServerConfig, ServerFile};
use data_dir::zookeeper::Directories;
use data_dir::{BEFORE_TRIMARAN, DirectoryError, ImportRecord, has_node, unfit};
use journal::disk::Disk;
use tracing::{info, warn};

/// Refuses a start if ZooKeeper's files hold data that the node would ignore, or if only they are on a volume. Changes nothing.
pub(crate) fn check(config: &ServerConfig) -> Result<(), ServerError> {
    check_all(config, |_| Ok(()))
}

/// Refuses what [`check`] does, and a start while ZooKeeper runs. Otherwise keeps ZooKeeper from starting.
///
/// The node must have its ports already: they show a ZooKeeper that has no log open, which must not be fenced.
pub(crate) fn begin(config: &ServerConfig) -> Result<(), ServerError> {
    check_all(config, Directories::refuse_running)?;
    if let Some(Err(why)) = own_directories(config).map(|it| it.fence()) {
        warn!(%why, "cannot keep ZooKeeper from starting here, without this node's writes");
    }
    Ok(())
}

/// Moves ZooKeeper's files aside, once the node has booted. A full or read-only disk must not keep it from starting.
pub(crate) fn finish(disk: &mut dyn Disk, config: &ServerConfig) {
    if let Some(own) = own_directories(config).filter(Directories::is_fenced)
        && let Err(why) = vacate(own, disk, config)
    {
        warn!(%why, "cannot move ZooKeeper's files aside; a copy of them lacks this node's writes");
    }
}

fn own_directories(config: &ServerConfig) -> Option<Directories> {
    config.zookeeper.directories.as_ref().map(Directories::below)
}

fn vacate(
    own: Directories,
    disk: &mut dyn Disk,
    config: &ServerConfig,
) -> Result<(), DirectoryError> {
    let mut record = ImportRecord::load(&config.data_dir)?.unwrap_or_default();
    if record.is_vacated {
        if !own.has_note() {
            let data_dir = config.data_dir.display();
            warn!(%data_dir, "version-2 was emptied, but this node keeps its tree, which is in its data directory");
        }
        return own.leave_notes();
    }
    // The fence of release 0.1 says that deleting it is the way back, which is true only while the files are there.
    own.fence()?;
    for directory in own.set_aside(BEFORE_TRIMARAN)? {
        info!(directory = %directory.display(), "moved ZooKeeper's files aside");
    }
    own.leave_notes()?;
    record.own = Some(own);
    record.is_vacated = true;
    record.store(disk, &config.data_dir)
}

/// Checks the node's own directories and the source of its import, each with `first` before the rest.
fn check_all(
    config: &ServerConfig,
    first: fn(&Directories) -> Result<(), DirectoryError>,
) -> Result<(), ServerError> {
    let record = ImportRecord::load(&config.data_dir)?;
    let record = record.as_ref();
    let configured = own_directories(config);
    if let Some(Err(why)) = configured.as_ref().map(|it| it.check_volume(&config.data_dir)) {
        return Err(ServerError::ZooKeeper(why.to_string()));
    }
    let own = configured.as_ref().or(record.and_then(|it| it.own.as_ref()));
    let other = record.and_then(|it| it.other.as_ref());
    for files in own.into_iter().chain(other) {
        let outcome = first(files).and_then(|()| {
            if has_node(&config.data_dir) {
                check_node(files, Some(files) == own, record, config)
            } else {
                check_new_node(files, config)
            }
        });
        match outcome {
            // The import may have run as another user.
            Err(why @ DirectoryError::File { .. }) if Some(files) != configured.as_ref() => {
                warn!(%why, "cannot tell whether ZooKeeper has run since the import");
            }
            outcome => outcome.map_err(|why| ServerError::ZooKeeper(why.to_string()))?,
        }
    }
    Ok(())
}

fn check_new_node(files: &Directories, config: &ServerConfig) -> Result<(), DirectoryError> {
    let may_found = config.former_member().is_none()
        && config.server_file.as_ref().is_none_or(ServerFile::is_founder);
    // Any other node serves only what it has got from the founders, which have checked their own files.
    if !may_found {
        return Ok(());
    }
    let why = |step: &str| {
        format!(
            "it holds ZooKeeper's data, which has not been imported: this node would start with an empty tree\n  \
             try: {step}run `trimaran snapshot import --zookeeper-config FILE`\n  \
             or, to start empty, or to get the tree from servers that run Trimaran already: move these files away"
        )
    };
    if let Some(directory) = files.first_used()?
        && !files.is_blank()?
    {
        return Err(unfit(directory, why("")));
    }
    match files.kept().last() {
        Some(kept) => Err(unfit(kept, why("move the files back into each version-2, and "))),
        None => Ok(()),
    }
}

fn check_node(
    files: &Directories,
    is_own: bool,
    record: Option<&ImportRecord>,
    config: &ServerConfig,
) -> Result<(), DirectoryError> {
    let why = match record {
        Some(record) if is_own && record.is_vacated => files.has_data()?.then(|| {
            "ZooKeeper's data has appeared since this node took its place: from a copy, an export or a run of \
             ZooKeeper. The node does not read it, so copying files there restores nothing".into()
        }),
        Some(record) => record.outdated_by(files)?.map(|how| {
            format!("ZooKeeper has run, or got an export, since the import: {how}. This node's tree may be outdated")
        }),
        // Release 0.1, or a start that was interrupted, has accepted these files.
        None if files.is_fenced() && !files.has_note() => None,
        None => files.has_data()?.then(|| {
            "it holds ZooKeeper's data, which this node has not imported and which may be newer than its own".into()
        }),
    };
    let Some(why) = why else { return Ok(()) };
    let advice = format!(
        "{why}\n  try: to go on with ZooKeeper's tree, move {} away on every member, and import again\n  \
         or, to give up ZooKeeper's tree and keep this node's: move the files in {} away",
        config.data_dir.display(),
        files.names()
    );
    Err(unfit(&files.snapshots, advice))
}
