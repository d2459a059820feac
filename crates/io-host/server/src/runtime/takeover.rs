//! Prevents a node and the ZooKeeper server that it replaces from serving data that the other one
//! has since changed.
//!
//! The import records the last position in ZooKeeper's files, and the node refuses to start if the
//! files have advanced beyond it. The first start with a `zoo.cfg` then performs these steps in
//! order: it fences ZooKeeper, moves its files aside, leaves explanatory notes, and records the
//! move. After a crash, the next start completes the remaining steps. Once the move is recorded,
//! the node refuses to start if any data reappears in those directories.

use crate::error::ServerError;
use config::{ServerConfig, ServerFile};
use data_dir::zookeeper::Directories;
use data_dir::{BEFORE_TRIMARAN, DirectoryError, ImportRecord, has_node, unfit};
use journal::disk::Disk;
use startup::BootstrapMode;
use tracing::{info, warn};

/// Fails if ZooKeeper's files contain data that the node would ignore, or if they are on a volume
/// while the node's data directory is not. Changes nothing.
pub(crate) fn check(config: &ServerConfig) -> Result<(), ServerError> {
    check_all(config, |_| Ok(()))
}

/// Performs the same checks as [`check`], and also fails if ZooKeeper is running. Then fences
/// ZooKeeper so that it cannot start.
///
/// The node must have bound its ports already. This detects a running ZooKeeper that has no log
/// open, which must not be fenced.
pub(crate) fn begin(config: &ServerConfig) -> Result<(), ServerError> {
    check_all(config, Directories::reject_running)?;
    let Some(own) = own_directories(config) else { return Ok(()) };
    let Err(why) = own.fence() else { return Ok(()) };
    if !own.is_fenced() && own.has_data().unwrap_or(true) {
        return Err(ServerError::ZooKeeper(format!(
            "failed to fence ZooKeeper, so it could be started again with outdated data: {why}\n  \
             try: let this user write to {}, or move the files there away",
            own.names()
        )));
    }
    warn!(%why, "failed to fence ZooKeeper; if it is started here, it will not have this member's writes");
    Ok(())
}

/// Moves ZooKeeper's files aside after the node has booted. Failures are only logged, because a
/// full or read-only disk must not prevent the node from starting.
pub(crate) fn finish(disk: &mut dyn Disk, config: &ServerConfig) {
    if let Some(own) = own_directories(config).filter(Directories::is_fenced)
        && let Err(why) = vacate(own, disk, config)
    {
        warn!(%why, "failed to move ZooKeeper's files aside; a backup of those files will not contain \
             this member's writes");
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
            warn!(%data_dir, "version-2 was emptied, but this member's data is stored in its own data \
                 directory and is unaffected");
        }
        return own.leave_notes();
    }
    // Rewrite the fence. The one from release 0.1 says that deleting it rolls back to ZooKeeper,
    // which is only true while the files are still in place.
    own.fence()?;
    for directory in own.quarantine(BEFORE_TRIMARAN)? {
        info!(directory = %directory.display(), "moved ZooKeeper's files aside");
    }
    own.leave_notes()?;
    record.own = Some(own);
    record.is_vacated = true;
    record.store(disk, &config.data_dir)
}

/// Checks the node's own ZooKeeper directories and the source of its import, running `first` on
/// each before the other checks.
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
                warn!(%why, "failed to check whether ZooKeeper has run since the import");
            }
            outcome => outcome.map_err(|why| ServerError::ZooKeeper(why.to_string()))?,
        }
    }
    Ok(())
}

fn check_new_node(files: &Directories, config: &ServerConfig) -> Result<(), DirectoryError> {
    let may_bootstrap = config.former_member().is_none()
        && config.server_file.as_ref().is_none_or(ServerFile::is_initial_member);
    // Any other node only serves data that it received from the initial members, which have checked
    // their own files.
    if !may_bootstrap {
        return Ok(());
    }
    let why = |step: &str| {
        format!(
            "the directory contains ZooKeeper data that has not been imported, so this member \
             would start with an empty tree\n  \
             try: {step}run `trimaran snapshot import --zookeeper-config FILE`\n  \
             or, to start empty or to get the data from servers that already run Trimaran: move \
             these files away"
        )
    };
    if let Some(directory) = files.first_used()?
        && !files.is_blank()?
    {
        return Err(unfit(directory, why("")));
    }
    if let Some(kept) = files.kept().last() {
        return Err(unfit(kept, why("move the files back into each version-2 directory, and ")));
    }
    if files.has_note() && config.policy.permission != BootstrapMode::Never {
        let why = format!(
            "Trimaran has run here before, but its data directory {} is gone, so this member \
             would start with an empty tree\n  \
             try: mount or restore that directory, or restore a backup with `trimaran recover \
             cluster`\n  \
             or, to start empty or to get the data from the other servers: delete log.README in {}",
            config.data_dir.display(),
            files.names()
        );
        return Err(unfit(&files.snapshots, why));
    }
    Ok(())
}

fn check_node(
    files: &Directories,
    is_own: bool,
    record: Option<&ImportRecord>,
    config: &ServerConfig,
) -> Result<(), DirectoryError> {
    let why = match record {
        Some(record) if is_own && record.is_vacated => files.has_data()?.then(|| {
            "ZooKeeper data has appeared since this member replaced ZooKeeper, from a copy, an \
             export or a ZooKeeper run. Trimaran does not read this data, so copying files here \
             does not restore anything"
                .into()
        }),
        Some(record) => record.outdated_by(files)?.map(|how| {
            format!(
                "ZooKeeper has run or received an export since the import: {how}. This member's \
                 data may be outdated"
            )
        }),
        // These files were already accepted by release 0.1, or by an interrupted start.
        None if files.is_fenced() && !files.has_note() => None,
        None => files.has_data()?.then(|| {
            "the directory contains ZooKeeper data that this member has not imported, and that \
             may be newer than its own data"
                .into()
        }),
    };
    let Some(why) = why else { return Ok(()) };
    let advice = format!(
        "{why}\n  \
         try: to continue with ZooKeeper's data, move {} away on every member and import \
         again\n  \
         or, to discard ZooKeeper's data and keep this member's: move the files in {} away",
        config.data_dir.display(),
        files.names()
    );
    Err(unfit(&files.snapshots, advice))
}
