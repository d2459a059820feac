//! `snapshot save`, `status` and `restore`: create, inspect and restore backups.

mod save;

use super::write;
use crate::args::env;
use crate::args::{RestoreArgs, SnapshotVerb};
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::output::note;
use crate::print::{self, SnapshotStatus};
use crate::server as node;
use server::backup::{self, Backup, BackupFault, BackupPart, Selection, ShardOf};
use std::ffi::OsString;
use std::io::Write;
use std::path::Path;

pub(super) async fn run(
    verb: &SnapshotVerb,
    caller: &ClientContext,
    out: &mut (dyn Write + Send),
) -> Result<(), Failure> {
    match verb {
        SnapshotVerb::Save(args) => save(&args.words, caller, out).await,
        SnapshotVerb::Status(args) => status(&args.words, caller, out),
        SnapshotVerb::Restore(args) => restore(args, caller, out),
    }
}

async fn save(
    words: &[OsString],
    caller: &ClientContext,
    out: &mut (dyn Write + Send),
) -> Result<(), Failure> {
    let [path] = words else {
        return Err(Failure::arguments("snapshot save expects one argument"));
    };
    if caller.endpoints.len() != 1 {
        let given = caller.endpoints.join(" ");
        return Err(Failure::arguments(format!(
            "snapshot must be requested to one selected node, not multiple [{given}]"
        )));
    }
    let saved = save::save(caller, Path::new(path)).await?;
    let (kind, warning) = match saved.warning() {
        None => ("Snapshot", None),
        warning if saved.missing.is_empty() => ("Partial snapshot", warning),
        warning => ("Incomplete snapshot", warning),
    };
    write(out, format!("{kind} saved at {}\n", saved.path.display()).as_bytes())?;
    warning.map_or(Ok(()), |warning| Err(Failure::interrupted(warning)))
}

fn status(
    words: &[OsString],
    caller: &ClientContext,
    out: &mut (dyn Write + Send),
) -> Result<(), Failure> {
    let [path] = words else {
        return Err(Failure::arguments("snapshot status requires exactly one argument"));
    };
    let backup = backup::look(Path::new(path)).map_err(failure)?;
    let parts: Vec<SnapshotStatus> = backup.parts.iter().map(part_status).collect();
    write(out, &print::snapshot_status(caller.format, &parts, backup.size))?;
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

/// The hash is the beginning of the sum that the file, or the part of it, ends with.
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

fn restore(
    args: &RestoreArgs,
    caller: &ClientContext,
    out: &mut (dyn Write + Send),
) -> Result<(), Failure> {
    let [path] = args.words.as_slice() else {
        return Err(Failure::arguments("snapshot restore requires exactly one argument"));
    };
    refuse_unknown(args)?;
    let config = node::restored(args, &env::ProcessEnv)?;
    let selection = Selection {
        keyspace: caller.keyspace.as_deref(),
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
    write(out, text.as_bytes())?;
    if parts.iter().any(|part| part.head.partial) {
        note!("The snapshot is partial: writes that were acknowledged after it may be missing.");
    }
    if !missing.is_empty() {
        note!("Not in the snapshot, and now empty: {}.", shard_names(&missing));
    }
    if restored.lost_users {
        note!(
            "The old cluster had users, and the new one has none: whoever reaches it may do everything.\n  \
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
            "--{name} of etcdutl is known but not implemented\n  try: leave it out"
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
