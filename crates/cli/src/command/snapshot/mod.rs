//! Implements `snapshot` and `recover cluster`, which create, inspect and restore backups and
//! migrate data.

mod destination;
mod export;
pub(super) mod fault;
mod member_commands;
mod output;
pub(super) mod restore;
mod save;
mod schedule;

use super::cluster::fan_out::{Reached, query_members};
use crate::args::FileArgs;
use crate::args::{BackupFileCommand, CtlSnapshotCommand, FileFormat, SaveArgs, SnapshotCommand};
use crate::command::consul;
use crate::command::context::{ClientContext, KNOWN_KEYSPACES};
use crate::failure::Failure;
use crate::output::{note, write};
use crate::print::{self, Format, Lines};
use client::own::ConfirmBackupRequest;
use client::wire::MemberListRequest;
use fault::{failure, shard_names};
use flags::Program;
use offline::backup;
use restore::Purpose;
use std::io::{IsTerminal, stdout};
use std::path::Path;

pub(super) async fn run(command: &SnapshotCommand, context: &ClientContext) -> Result<(), Failure> {
    match command {
        SnapshotCommand::Save(args) => save(args, context).await,
        SnapshotCommand::Schedule(args) => schedule::run(args, context).await,
        // The simple format matches etcd's and has no headings, so show a table on a terminal.
        SnapshotCommand::Status(args)
            if context.format == Format::Lines(Lines::Simple) && stdout().is_terminal() =>
        {
            status(args, Format::Table)
        }
        SnapshotCommand::Status(args) => status(args, context.format),
        SnapshotCommand::Import(args) => match consul::import::source(args)? {
            Some(export) => consul::import::run(export, args, context).await,
            None => restore::run(Purpose::Import, &args.restore, context),
        },
        SnapshotCommand::Export(args) => export::run(args),
    }
}

pub(super) async fn run_ctl(
    command: &CtlSnapshotCommand,
    context: &ClientContext,
) -> Result<(), Failure> {
    match command {
        CtlSnapshotCommand::Save(args) if args.words.len() == 1 && context.endpoints.len() != 1 => {
            let given = context.endpoints.join(" ");
            Err(save_failure(Failure::arguments(format!(
                "snapshot must be requested to one selected node, not multiple [{given}]"
            ))))
        }
        CtlSnapshotCommand::Save(args) => save(args, context).await,
        CtlSnapshotCommand::File(BackupFileCommand::Status(args)) => status(args, context.format),
        CtlSnapshotCommand::File(BackupFileCommand::Restore(args)) => {
            restore::run(Purpose::Etcd, args, context)
        }
    }
}

/// Matches etcdctl, which uses the same exit code for all backup failures.
fn save_failure(failure: Failure) -> Failure {
    if Program::current() == Program::Etcdctl { Failure { code: 5, ..failure } } else { failure }
}

/// Picks the first endpoint that has a quorum, or failing that, the first that responds. A backup
/// from a partitioned member would be partial.
async fn choose_source(context: &ClientContext) -> Result<ClientContext, Failure> {
    if context.endpoints.len() == 1 {
        return Ok(context.clone());
    }
    for linearizable in [true, false] {
        for endpoint in &context.endpoints {
            let single = context.at(endpoint)?;
            if context.try_send(&single.client, MemberListRequest { linearizable }).await.is_some()
            {
                return Ok(single);
            }
        }
    }
    // No endpoint responded. Use the first one, so that the save reports the error.
    context.at(context.endpoints.first().map_or("", String::as_str))
}

async fn save(args: &SaveArgs, context: &ClientContext) -> Result<(), Failure> {
    let [path] = &args.words[..] else {
        return Err(Failure::arguments("snapshot save expects one argument <filename>"));
    };
    destination::require_local(Path::new(path))?;
    let context = &choose_source(context).await?;
    let is_etcdctl = Program::current() == Program::Etcdctl;
    let default = if is_etcdctl { FileFormat::Etcd } else { FileFormat::Trimaran };
    let format = args.format.unwrap_or(default);
    let saved = save::save(context, Path::new(path), format, &args.recipients)
        .await
        .map_err(save_failure)?;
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

/// Notifies the members that a backup was stored, if it covers all keyspaces. A member that misses
/// the notification keeps reporting the previous backup.
async fn confirm(context: &ClientContext, format: FileFormat) {
    let Some(listed) = context.try_send(&context.client, KNOWN_KEYSPACES).await else { return };
    let is_one = format == FileFormat::Etcd || context.keyspace.is_some();
    if is_one && !listed.keyspaces.is_empty() {
        return;
    }
    // Notify the endpoint first, since the members' advertised addresses may not be reachable from
    // here.
    context.try_send(&context.client, ConfirmBackupRequest {}).await;
    let request = MemberListRequest { linearizable: false };
    let Some(list) = context.try_send(&context.client, request).await else { return };
    let tell = async |it: Reached| context.try_send(&it.client, ConfirmBackupRequest {}).await;
    query_members(context, &list.members, tell).await;
}

fn status(args: &FileArgs, format: Format) -> Result<(), Failure> {
    let [path] = &args.words[..] else {
        return Err(Failure::arguments("snapshot status requires exactly one argument"));
    };
    let backup =
        backup::look(Path::new(path), args.decryption.identity.as_deref()).map_err(failure)?;
    write(print::snapshot_status(format, &backup))?;
    backup.remarks.iter().for_each(|remark| note!("{remark}"));
    if backup.missing.is_empty() {
        return Ok(());
    }
    Err(Failure::interrupted(format!("the backup is missing {}", shard_names(&backup.missing))))
}
