//! `recover cluster` and `import`: create a member's data directory from a backup or another store's data.

use super::fault::{failure, shard_names};
use super::member_commands;
use super::save::PROGRESS_INTERVAL;
use crate::args::RestoreArgs;
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::output::{note, write};
use crate::{print, server as node};
use config::{ServerConfig, ServerFile, ZOOKEEPER_KEYSPACE};
use data_dir::has_node;
use diagnosis::size::{counted, size};
use offline::RevisionBump;
use offline::backup::{self, Backup, Restored, Selection, Stage};
use std::path::Path;
use std::time::Instant;

/// How a restore was asked for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::command) enum Purpose {
    /// `recover cluster`, which raises the revisions by default. Without --initial-cluster it makes a cluster of one.
    Recover,
    /// The same with the defaults of etcd's tools.
    Etcd,
    /// The whole cluster is to go on here.
    Import,
}

pub(in crate::command) fn run(
    purpose: Purpose,
    args: &RestoreArgs,
    context: &ClientContext,
) -> Result<(), Failure> {
    let needs_bump = purpose == Purpose::Recover
        && args.bump_revision.is_none()
        && args.mark_compacted != Some(false);
    let listed =
        member_commands::listed_members(args.initial_cluster.as_deref().unwrap_or_default());
    if needs_bump && listed.len() > 1 {
        return member_commands::print(args);
    }
    let own = listed.iter().find(|(name, _)| Some(*name) == args.name.as_deref());
    let listed_urls = own.filter(|_| purpose != Purpose::Etcd).map(|(_, urls)| urls.join(","));
    let config = node::restored(args, listed_urls)?;
    let founds = config.server_file.as_ref().is_none_or(ServerFile::is_founder);
    if !founds && has_node(&config.data_dir) {
        let directory = config.data_dir.display();
        return Err(Failure::error(format!(
            "{directory} belongs to an earlier cluster\n  try: move it away; this server then gets the tree from the others"
        )));
    }
    if !founds {
        let name = &config.name;
        return write(format!(
            "Nothing to import for {name}: it is no founder, and gets the tree from the others at its start\n"
        ));
    }
    check_zookeeper_settings(&config)?;
    let (path, log_dir) = match (args.words.as_slice(), &config.zookeeper.directories) {
        ([path], _) => (Path::new(path), None),
        ([], Some([data, logs])) if purpose == Purpose::Import => {
            (data.as_path(), Some(logs.as_path()))
        }
        _ => return Err(Failure::arguments("snapshot restore requires exactly one argument")),
    };
    if args.wal_dir.as_ref().is_some_and(|it| !it.is_empty()) {
        return Err(Failure::feature(
            "--wal-dir is refused: the log is always in the data directory",
        ));
    }
    if needs_bump && config.initial_cluster.len() > 1 {
        return member_commands::print(args);
    }
    let bump =
        if needs_bump { offline::safe_bump() } else { args.bump_revision.unwrap_or_default() };
    let marks_compacted = args.mark_compacted.unwrap_or(purpose != Purpose::Etcd && bump.raises());
    if bump.raises() != marks_compacted {
        return Err(Failure::arguments("--bump-revision and --mark-compacted need each other"));
    }
    let selection = Selection {
        keyspace: context.keyspace.as_deref(),
        users: !args.without_users,
        allow_missing: args.allow_missing_shards,
        allow_plaintext: args.allow_plaintext,
        allow_alone: purpose != Purpose::Import
            || args.initial_cluster.is_some()
            || config.initial_cluster.len() > 1,
        bump,
        skip_hash_check: args.skip_hash_check.unwrap_or(false),
        log_dir,
        identity: args.decryption.identity.as_deref(),
    };
    let restored = backup::restore(path, selection, &config, &mut progress()).map_err(failure)?;
    print_summary(&restored, &config)?;
    advise(&restored, config.initial_cluster.len(), bump, path);
    Ok(())
}

/// Rejects a `zoo.cfg` from which the data directory cannot be created safely.
fn check_zookeeper_settings(config: &ServerConfig) -> Result<(), Failure> {
    // A running node asks the others. All directories of an import must name the same members from the start.
    if let Some(ServerFile { own, .. }) =
        config.server_file.as_ref().filter(|it| it.lacks_own_address())
    {
        return Err(Failure::arguments(format!(
            "server.{} does not say at which address the other servers reach this one\n  \
             try: --initial-advertise-peer-urls {}, with the HOST that their files have",
            own.number,
            own.peer_url.replace("0.0.0.0", "HOST").replace("[::]", "HOST")
        )));
    }
    if let Some(directories) = &config.zookeeper.directories {
        let checked =
            data_dir::zookeeper::Directories::below(directories).check_volume(&config.data_dir);
        checked.map_err(|why| Failure::error(why.to_string()))?;
    }
    Ok(())
}

fn print_summary(restored: &Restored, config: &ServerConfig) -> Result<(), Failure> {
    let contents = print::restored(&restored.backup.parts);
    let directory = config.data_dir.display();
    let name = &config.name;
    let cluster = restored.cluster;
    let members = counted(config.initial_cluster.len(), "member");
    write(format!(
        "Restored {contents} to {directory}, for member {name} of the new cluster {cluster}, which has {members}\n"
    ))
}

/// Says what the operator must know before the start of a cluster of `count` members.
fn advise(restored: &Restored, count: usize, bump: RevisionBump, path: &Path) {
    let Backup { parts, missing, remarks, members, .. } = &restored.backup;
    remarks.iter().for_each(|remark| note!("{remark}"));
    if count > 1 {
        note!(
            "Restore every member from this same source. The first start needs all of them: leave \
             a lost machine out of --initial-cluster."
        );
    } else if *members > 1 {
        note!(
            "The old cluster had {members} members. Other directories that are restored like this are clusters of their own."
        );
    }
    if *members > 1 && path.is_dir() {
        note!(
            "If other members ran longer than this one, they hold acknowledged writes that it lacks.\n  \
             try: `trimaran snapshot status DIR` on each, and import the one with the highest revision"
        );
    }
    if let RevisionBump::To(revision) = bump {
        note!("Revisions continue at {revision} or above, and all earlier ones are compacted.");
    } else if bump.raises() {
        note!(
            "Revisions continue {bump} higher, and all earlier ones are compacted. They repeat if the old cluster has added \
             more since this snapshot, as any restore or recovery may have (docs/guides/backup.md)."
        );
    } else if !path.is_dir() {
        note!(
            "If the old cluster took writes after this snapshot, their revisions will be used again: watchers such as \
             Kubernetes' then miss changes without an error, and fencing tokens repeat.\n  \
             try: `trimaran recover cluster` without --bump-revision, which chooses a safe value"
        );
    }
    if !path.is_dir() && parts.iter().any(|part| part.keyspace == ZOOKEEPER_KEYSPACE) {
        match bump {
            RevisionBump::By(0) => {
                note!("Without that, a ZooKeeper client that has seen a later zxid cannot connect.")
            }
            _ => note!(
                "The sessions of ZooKeeper's clients have ended, and their ephemeral znodes go at the start."
            ),
        }
    }
    if parts.iter().any(|part| part.partial) {
        note!("The snapshot is partial: writes that were acknowledged after it may be missing.");
    }
    if !missing.is_empty() {
        note!("Not in the snapshot, and now empty: {}.", shard_names(missing));
    }
    if restored.lost_users {
        note!(
            "The old cluster had users, but the new one has none: anyone who can reach it can read and change what only they protected.\n  \
             try: --root-password-file at its first start"
        );
    }
}

/// Is silent for the first second. After that it reports once a second, and each stage that has no measure.
pub(in crate::command) fn progress() -> impl FnMut(Stage) {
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
