//! `snapshot restore` and `import`: create a member's data directory from a backup or from etcd's data.

use super::save::PROGRESS_INTERVAL;
use super::{failure, shard_names};
use crate::args::{RestoreArgs, env};
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::output::{Out, note, write};
use crate::{print, server as node};
use diagnosis::size::size;
use server::backup::{self, Backup, Selection, Stage};
use std::path::Path;
use std::time::Instant;

pub(in crate::command) fn run(
    args: &RestoreArgs,
    context: &ClientContext,
    out: Out<'_>,
) -> Result<(), Failure> {
    let [path] = args.words.as_slice() else {
        return Err(Failure::arguments("snapshot restore requires exactly one argument"));
    };
    if args.wal_dir.as_ref().is_some_and(|it| !it.is_empty()) {
        return Err(Failure::feature(
            "--wal-dir is refused: the log is always in the data directory",
        ));
    }
    if (args.bump_revision > 0) != args.mark_compacted.unwrap_or(false) {
        return Err(Failure::arguments("--bump-revision and --mark-compacted need each other"));
    }
    let (path, config) = (Path::new(path), node::restored(args, &env::ProcessEnv)?);
    let selection = Selection {
        keyspace: context.keyspace.as_deref(),
        users: !args.without_users,
        allow_missing: args.allow_missing_shards,
        bump: args.bump_revision,
        skip_hash_check: args.skip_hash_check.unwrap_or(false),
    };
    let restored = backup::restore(path, selection, &config, &mut progress()).map_err(failure)?;
    let (Backup { parts, missing, remarks, .. }, cluster) = (restored.backup, restored.cluster);
    let (contents, directory) = (print::restored(&parts), config.data_dir.display());
    write(
        out,
        format!(
            "Restored {contents} to {directory}, of member {} in the new cluster {cluster}\n",
            config.name
        ),
    )?;
    remarks.iter().for_each(|remark| note!("{remark}"));
    if args.bump_revision > 0 {
        note!(
            "Revisions continue {} higher, and all earlier ones are compacted.",
            args.bump_revision
        );
    } else if !path.is_dir() {
        note!(
            "If the old cluster took writes after this snapshot, their revisions will be used again: watchers such as \
             Kubernetes' then miss changes without an error, and fencing tokens repeat.\n  \
             try: --bump-revision 1000000000 --mark-compacted"
        );
    }
    if parts.iter().any(|part| part.partial) {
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

/// Is silent for the first second. After that it reports once a second, and each stage that has no measure.
fn progress() -> impl FnMut(Stage) {
    let began = Instant::now();
    let mut reported_at = began;
    move |stage| {
        let is_measured = matches!(stage, Stage::Hashing { .. } | Stage::Reading { .. });
        if (if is_measured { reported_at } else { began }).elapsed() < PROGRESS_INTERVAL {
            return;
        }
        reported_at = Instant::now();
        match stage {
            Stage::Hashing { done, total } => note!("checking: {} of {}", size(done), size(total)),
            Stage::Reading { done, total } => note!("reading: {} of {}", size(done), size(total)),
            Stage::Writing => note!("writing the data directory"),
            Stage::Verifying => note!("reading it back"),
        }
    }
}
