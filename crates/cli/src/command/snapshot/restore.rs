//! Implements `recover cluster` and `snapshot import`, which create a member's data directory from
//! a backup or from another system's data.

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
use diagnosis::text::size::{counted, size};
use offline::RevisionBump;
use offline::backup::{self, Backup, Restored, Selection, Stage};
use std::path::Path;
use std::time::Instant;

/// The command that requested the restore.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::command) enum Purpose {
    /// `recover cluster`, which raises revisions by default. Without --initial-cluster, it creates
    /// a single-member cluster.
    Recover,
    /// `ctl snapshot restore` or `etcdutl snapshot restore`, which use etcd's defaults.
    Etcd,
    /// `snapshot import`, which migrates an entire existing cluster.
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
    let bootstraps = config.server_file.as_ref().is_none_or(ServerFile::is_initial_member);
    if !bootstraps && has_node(&config.data_dir) {
        let directory = config.data_dir.display();
        return Err(Failure::error(format!(
            "{directory} belongs to a previous cluster\n  \
             try: move it aside; this server will then get the data from the other members"
        )));
    }
    if !bootstraps {
        let name = &config.name;
        return write(format!(
            "Nothing to import for {name}: it is not an initial member, and will get the data \
             from the other members when it starts\n"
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
            "--wal-dir is not supported, because the log is always stored in the data directory",
        ));
    }
    if needs_bump && config.initial_cluster.len() > 1 {
        return member_commands::print(args);
    }
    let bump =
        if needs_bump { offline::safe_bump() } else { args.bump_revision.unwrap_or_default() };
    let marks_compacted = args.mark_compacted.unwrap_or(purpose != Purpose::Etcd && bump.raises());
    if bump.raises() != marks_compacted {
        return Err(Failure::arguments(
            "--bump-revision and --mark-compacted must be used together",
        ));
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
    // A running node could get this address from its peers, but every imported directory must list
    // the same members from the start.
    if let Some(ServerFile { own, .. }) =
        config.server_file.as_ref().filter(|it| it.needs_own_address())
    {
        return Err(Failure::arguments(format!(
            "server.{} does not specify an address at which the other servers can reach this \
             one\n  \
             try: pass --initial-advertise-peer-urls {}, where HOST is the address in the other \
             servers' configuration",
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

/// Prints what the operator needs to know before starting the restored cluster of `count` members.
fn advise(restored: &Restored, count: usize, bump: RevisionBump, path: &Path) {
    let Backup { parts, missing, remarks, members, .. } = &restored.backup;
    remarks.iter().for_each(|remark| note!("{remark}"));
    if count > 1 {
        note!(
            "Restore every member from this same source. All members are required for the first \
             start, so leave any lost machine out of --initial-cluster."
        );
    } else if *members > 1 {
        note!(
            "The old cluster had {members} members, but this one has only one. Restoring other \
             directories the same way would create separate clusters."
        );
    }
    if *members > 1 && path.is_dir() {
        note!(
            "If other members kept running after this one stopped, they may have acknowledged \
             writes that it is missing.\n  \
             try: run `trimaran snapshot status DIR` on each member, and import the one with \
             the highest revision"
        );
    }
    if let RevisionBump::To(revision) = bump {
        note!(
            "Revisions continue from {revision} or higher, and all earlier revisions are \
             compacted."
        );
    } else if bump.raises() {
        note!(
            "Revisions were raised by {bump}, and all earlier revisions are compacted. \
             Revisions will still be reused if the old cluster advanced by more than that after \
             this snapshot, which any restore or recovery can cause (see docs/operate/backup.md)."
        );
    } else if !path.is_dir() {
        note!(
            "If the old cluster accepted writes after this snapshot, their revisions will be \
             reused. Watchers such as Kubernetes will then silently miss changes, and fencing \
             tokens will repeat.\n  \
             try: before you start the new cluster, restore the snapshot again with \
             --mark-compacted and a large --bump-revision (see docs/operate/backup.md)"
        );
    }
    if !path.is_dir() && parts.iter().any(|part| part.keyspace == ZOOKEEPER_KEYSPACE) {
        match bump {
            RevisionBump::By(0) => {
                note!(
                    "Unless revisions are raised, ZooKeeper clients that have seen a later zxid \
                     cannot connect."
                )
            }
            _ => note!(
                "All ZooKeeper sessions have expired, and their ephemeral znodes will be \
                 deleted at startup."
            ),
        }
    }
    if parts.iter().any(|part| part.partial) {
        note!("The snapshot is partial, so some acknowledged writes may be missing.");
    }
    if !missing.is_empty() {
        note!("Missing from the snapshot, and restored as empty: {}.", shard_names(missing));
    }
    if restored.lost_users {
        advise_on_users(restored.is_closed);
    }
}

/// Prints who can use a restored cluster that lacks the users of the old one.
fn advise_on_users(is_closed: bool) {
    if is_closed {
        note!(
            "The old cluster had users or was closed. The new one has no users, so it is closed.\n  \
             try: pass --root-password-file when you first start it, or run `trimaran auth open`"
        );
    } else {
        note!(
            "The old cluster had users, but the new one has none. Anyone who can reach it can \
             read and modify data that was only protected by authentication.\n  \
             try: pass --root-password-file when you first start it"
        );
    }
}

/// Returns a progress callback. It prints nothing for the first second, and then prints once per
/// second and at the start of each stage that has no byte count.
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
            Stage::Verifying => note!("verifying the data directory"),
        }
    }
}
