//! `snapshot save`, `status` and `restore`: create, inspect and restore backups.

mod save;

use crate::args::env;
use crate::args::{RestoreArgs, SnapshotCommand};
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::output::{Out, note, write};
use crate::print::{self, SnapshotStatus};
use crate::server as node;
use server::backup::{self, Backup, BackupFault, BackupPart, Selection, ShardOf};
use std::ffi::OsString;
use std::path::Path;

pub(super) async fn run(
    command: &SnapshotCommand,
    context: &ClientContext,
    out: Out<'_>,
) -> Result<(), Failure> {
    match command {
        SnapshotCommand::Save(args) => save(&args.words, context, out).await,
        SnapshotCommand::Status(args) => status(&args.words, context, out),
        SnapshotCommand::Restore(args) => restore(args, context, out),
    }
}

async fn save(words: &[OsString], context: &ClientContext, out: Out<'_>) -> Result<(), Failure> {
    let [path] = words else {
        return Err(Failure::arguments("snapshot save expects one argument"));
    };
    if context.endpoints.len() != 1 {
        let given = context.endpoints.join(" ");
        return Err(Failure::arguments(format!(
            "snapshot must be requested to one selected node, not multiple [{given}]"
        )));
    }
    let saved = save::save(context, Path::new(path)).await?;
    let (kind, warning) = match saved.warning() {
        None => ("Snapshot", None),
        warning if saved.missing.is_empty() => ("Partial snapshot", warning),
        warning => ("Incomplete snapshot", warning),
    };
    write(out, format!("{kind} saved at {}\n", saved.path.display()))?;
    warning.map_or(Ok(()), |warning| Err(Failure::interrupted(warning)))
}

fn status(words: &[OsString], context: &ClientContext, out: Out<'_>) -> Result<(), Failure> {
    let [path] = words else {
        return Err(Failure::arguments("snapshot status requires exactly one argument"));
    };
    let backup = backup::look(Path::new(path)).map_err(failure)?;
    let parts: Vec<SnapshotStatus> = backup.parts.iter().map(part_status).collect();
    write(out, print::snapshot_status(context.format, &parts, backup.size))?;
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

/// The hash is the first four bytes of the checksum at the end of the part.
fn part_status(part: &BackupPart) -> SnapshotStatus {
    let [a, b, c, d, ..] = part.totals.sum;
    SnapshotStatus {
        keyspace: part.keyspace.clone(),
        number: part.number,
        hash: u32::from_be_bytes([a, b, c, d]),
        revision: part.head.revision.0,
        index: part.head.place.index.0,
        keys: part.head.keys,
        bytes: part.totals.bytes,
        partial: part.head.partial,
    }
}

fn restore(args: &RestoreArgs, context: &ClientContext, out: Out<'_>) -> Result<(), Failure> {
    let [path] = args.words.as_slice() else {
        return Err(Failure::arguments("snapshot restore requires exactly one argument"));
    };
    refuse_unknown(args)?;
    let config = node::restored(args, &env::ProcessEnv)?;
    let selection = Selection {
        keyspace: context.keyspace.as_deref(),
        users: !args.without_users,
        allow_missing: args.allow_missing_shards,
    };
    let restored = backup::restore(Path::new(path), selection, &config).map_err(failure)?;
    let (Backup { parts, missing, .. }, cluster) = (restored.backup, restored.cluster);
    let text = format!(
        "Restored {} to {}, of member {} in the new cluster {cluster}\n",
        print::restored(&parts.iter().map(part_status).collect::<Vec<_>>()),
        config.data_dir.display(),
        config.name,
    );
    write(out, text)?;
    if parts.iter().any(|part| part.head.partial) {
        note!("The snapshot is partial: writes that were acknowledged after it may be missing.");
    }
    if !missing.is_empty() {
        note!("Not in the snapshot, and now empty: {}.", shard_names(&missing));
    }
    if restored.lost_users {
        note!(
            "The old cluster had users, but the new one has none: anyone who can reach it has full access.\n  \
             try: --root-password-file at its first start"
        );
    }
    Ok(())
}

fn refuse_unknown(args: &RestoreArgs) -> Result<(), Failure> {
    let given = [
        ("skip-hash-check", args.skip_hash_check),
        ("wal-dir", args.wal_dir.is_some()),
        ("bump-revision", args.bump_revision.is_some()),
        ("mark-compacted", args.mark_compacted),
    ];
    match given.into_iter().find(|(_, given)| *given) {
        Some((name, _)) => Err(Failure::feature(format!(
            "--{name} of etcdutl is not implemented\n  try: remove the flag"
        ))),
        None => Ok(()),
    }
}

fn failure(fault: BackupFault) -> Failure {
    Failure::error(match fault {
        BackupFault::Incomplete(missing) => format!(
            "the backup lacks {}; nothing was restored\n  try: a complete backup, --keyspace NAME, or \
             --allow-missing-shards to start these shards empty",
            shard_names(&missing)
        ),
        fault => fault.to_string(),
    })
}
