//! `snapshot`, `import` and `export`: create, inspect and restore backups.

pub(super) mod export;
mod output;
pub(super) mod restore;
mod save;
mod schedule;

use super::cluster::fan_out::{Reached, query_members};
use crate::args::{BackupFileCommand, FileFormat, SaveArgs, SnapshotCommand};
use crate::args::{FileArgs, RecipientArgs};
use crate::command::context::{ClientContext, KNOWN_KEYSPACES};
use crate::failure::Failure;
use crate::output::{note, write};
use crate::print;
use client::own::ConfirmBackupRequest;
use client::wire::MemberListRequest;
use flags::Program;
use offline::backup::{self, BackupFault, ShardOf};
use std::path::Path;

pub(super) async fn run(command: &SnapshotCommand, context: &ClientContext) -> Result<(), Failure> {
    match command {
        SnapshotCommand::Save(args) => save(args, context).await,
        SnapshotCommand::Schedule(args) => schedule::run(args, context).await,
        SnapshotCommand::File(BackupFileCommand::Status(args)) => status(args, context),
        SnapshotCommand::File(BackupFileCommand::Restore(args)) => {
            restore::run(restore::Purpose::Restore, args, context)
        }
    }
}

async fn save(args: &SaveArgs, context: &ClientContext) -> Result<(), Failure> {
    let [path] = &args.words[..] else {
        return Err(Failure::arguments("snapshot save expects one argument <filename>"));
    };
    let is_etcdctl = Program::current() == Program::Etcdctl;
    // etcdctl has one exit code for every failure of a backup.
    let failed = |failure| if is_etcdctl { Failure { code: 5, ..failure } } else { failure };
    if context.endpoints.len() != 1 {
        let given = context.endpoints.join(" ");
        return Err(failed(Failure::arguments(format!(
            "snapshot must be requested to one selected node, not multiple [{given}]"
        ))));
    }
    let default = if is_etcdctl { FileFormat::Etcd } else { FileFormat::Trimaran };
    let format = args.format.unwrap_or(default);
    let saved =
        save::save(context, Path::new(path), format, &args.recipients).await.map_err(failed)?;
    warn_if_plain(context, &args.recipients).await;
    if saved.warning().is_none() {
        confirm(context, format).await;
    }
    let (kind, warning) = match saved.warning() {
        None => ("Snapshot", None),
        warning if saved.missing.is_empty() => ("Partial snapshot", warning),
        warning => ("Incomplete snapshot", warning),
    };
    write(format!("{kind} saved at {}\n", saved.path.display()))?;
    if format == FileFormat::Etcd && !saved.server_version.is_empty() {
        write(format!("Server version {}\n", saved.server_version))?;
    }
    warning.map_or(Ok(()), |warning| Err(Failure::interrupted(warning)))
}

/// A backup has none of the encryption of the members' disks.
async fn warn_if_plain(context: &ClientContext, recipients: &RecipientArgs) {
    if !recipients.encrypt_to.is_empty() {
        return;
    }
    let listed = context.try_send(&context.client, KNOWN_KEYSPACES).await;
    if listed.and_then(|it| it.encryption).is_some_and(|it| it.master_key != 0) {
        note!(
            "Warning: the cluster encrypts its data, and this backup is not encrypted.\n  try: --encrypt-to RECIPIENT"
        );
    }
}

/// Tells the members of a stored backup, if it has all keyspaces. One that does not answer reports an earlier backup.
async fn confirm(context: &ClientContext, format: FileFormat) {
    let Some(listed) = context.try_send(&context.client, KNOWN_KEYSPACES).await else { return };
    let is_one = format == FileFormat::Etcd || context.keyspace.is_some();
    if is_one && !listed.keyspaces.is_empty() {
        return;
    }
    // The members' own addresses may not be reachable from here.
    context.try_send(&context.client, ConfirmBackupRequest {}).await;
    let request = MemberListRequest { linearizable: false };
    let Some(list) = context.try_send(&context.client, request).await else { return };
    let tell = async |it: Reached| context.try_send(&it.client, ConfirmBackupRequest {}).await;
    query_members(context, &list.members, tell).await;
}

fn status(args: &FileArgs, context: &ClientContext) -> Result<(), Failure> {
    let [path] = &args.words[..] else {
        return Err(Failure::arguments("snapshot status requires exactly one argument"));
    };
    let backup =
        backup::look(Path::new(path), args.decryption.identity.as_deref()).map_err(failure)?;
    write(print::snapshot_status(context.format, &backup))?;
    backup.remarks.iter().for_each(|remark| note!("{remark}"));
    if backup.missing.is_empty() {
        return Ok(());
    }
    Err(Failure::interrupted(format!("the backup lacks {}", shard_names(&backup.missing))))
}

/// Every shard by name: `shards 3, 17 of orders; shard 0 of users`.
fn shard_names(shards: &[ShardOf]) -> String {
    let of_keyspace = |shards: &[ShardOf]| {
        let numbers: Vec<String> = shards.iter().map(|it| it.number.to_string()).collect();
        let plural = if shards.len() > 1 { "s" } else { "" };
        Some(format!("shard{plural} {} of {}", numbers.join(", "), shards.first()?.keyspace))
    };
    let keyspaces = shards.chunk_by(|a, b| a.keyspace == b.keyspace);
    keyspaces.filter_map(of_keyspace).collect::<Vec<_>>().join("; ")
}

pub(super) fn failure(fault: BackupFault) -> Failure {
    Failure::error(match fault {
        BackupFault::Incomplete(missing) => format!(
            "the backup lacks {}; nothing was restored\n  try: a complete backup, --keyspace NAME, or \
             --allow-missing-shards to start these shards empty",
            shard_names(&missing)
        ),
        fault => fault.to_string(),
    })
}
