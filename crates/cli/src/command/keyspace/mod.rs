//! Implements `keyspace` and `shard`, which manage keyspaces and shard placement.

mod rebuild;
pub(super) mod recover;
mod reshape;
pub(super) mod restore;

use super::cluster::member::find;
use super::cluster::settle::{POLL_INTERVAL, Progress, settle};
use super::cluster::shards::{cluster_status, collect_status, require_space};
use crate::args::{
    KeyspaceCommand, KeyspaceCreateArgs, KeyspaceRemoveArgs, KeyspaceSetArgs, ShardCommand,
};
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::output::write;
use crate::print;
use client::own::{
    CreateKeyspaceRequest, Partition, PlaceRequest, RemoveKeyspaceRequest, ReplicateRequest,
    SetQuotaRequest, Shard,
};
use diagnosis::cluster_status::ClusterStatus;
use diagnosis::plan::capacity::{shortfall_of_drain, shortfall_of_move};
use diagnosis::plan::rebalance;
use diagnosis::text::size::{counted, limit};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// How long `create` waits for the next shard to elect a leader. The keyspace still exists after a
/// timeout.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) async fn run(command: &KeyspaceCommand, context: &ClientContext) -> Result<(), Failure> {
    match command {
        KeyspaceCommand::Create(args) => create(args, context).await,
        KeyspaceCommand::List => {
            let cluster_status = cluster_status(context).await?;
            rebuild::note_state(&cluster_status);
            write(print::keyspaces(context.format, &cluster_status))
        }
        KeyspaceCommand::Cancel { name } => rebuild::cancel(name, context).await,
        KeyspaceCommand::AllowLocks { name } => rebuild::allow_locks(name, context).await,
        KeyspaceCommand::Remove(args) => remove(args, context).await,
        KeyspaceCommand::Show { name } => {
            let cluster_status = only(cluster_status(context).await?, name)?;
            rebuild::note_state(&cluster_status);
            write(print::keyspaces(context.format, &cluster_status))?;
            write(print::shards(context.format, &cluster_status))
        }
        KeyspaceCommand::Set(args @ KeyspaceSetArgs { name, replicas, .. }) => {
            reshape::run(args, context).await?;
            let Some(replicas) = replicas else { return Ok(()) };
            context
                .client
                .send(ReplicateRequest { name: name.into(), replicas: *replicas })
                .await?;
            settle(context, |status| replica_progress(status, name, *replicas)).await
        }
    }
}

/// Reports how many of a keyspace's shards have reached the new replica count.
fn replica_progress(
    status: &ClusterStatus,
    name: &str,
    replicas: u32,
) -> Result<Progress, Failure> {
    let keyspace = status.keyspace(name).ok_or_else(|| vanished(name))?;
    let now = keyspace.replicas;
    if now != 0 && now != replicas {
        let text = format!("cancelled: the replica count of {name} was changed to {now}");
        return Err(Failure::error(text));
    }
    let is_done = |it: &&Shard| it.nodes.len() == replicas as usize && !it.moving;
    let done = keyspace.shards.iter().filter(is_done).count();
    Ok(Progress::in_place(name, done, keyspace.shards.len()))
}

async fn set_quota(name: &str, bytes: u64, context: &ClientContext) -> Result<(), Failure> {
    if name == "default" {
        return Err(Failure::arguments(
            "the quota of the default keyspace can only be set with the members' \
             --quota-backend-bytes",
        ));
    }
    context.client.send(SetQuotaRequest { name: name.into(), bytes }).await?;
    let quota = if bytes == 0 { "--quota-backend-bytes".into() } else { limit(bytes) };
    write(format!("{name}: quota set to {quota}\n"))
}

/// Restricts the status to one keyspace.
fn only(mut cluster_status: ClusterStatus, name: &str) -> Result<ClusterStatus, Failure> {
    cluster_status.keyspaces.retain(|it| it.name == name);
    if cluster_status.keyspaces.is_empty() {
        return Err(unknown(name));
    }
    Ok(cluster_status)
}

fn unknown(name: &str) -> Failure {
    Failure::error(format!("keyspace {name:?} does not exist\n  try: trimaran keyspace list"))
}

fn vanished(what: &str) -> Failure {
    Failure::error(format!("{what} no longer exists"))
}

async fn create(args: &KeyspaceCreateArgs, context: &ClientContext) -> Result<(), Failure> {
    let begun = Instant::now();
    let partition = args.partition.as_deref().map(partition).transpose()?;
    let KeyspaceCreateArgs { name, shards, replicas, protocol, .. } = args;
    let request = CreateKeyspaceRequest {
        name: name.clone(),
        shards: *shards,
        replicas: replicas.unwrap_or_default(),
        partition,
        protocol: protocol.clone().unwrap_or_default(),
    };
    if *replicas == Some(0) {
        return Err(Failure::arguments("--replicas 0: a keyspace needs at least one replica"));
    }
    context.client.send(request).await?;
    if let Some(bytes) = args.quota {
        context.client.send(SetQuotaRequest { name: name.into(), bytes }).await.map_err(|why| {
            Failure::error(format!(
                "{name} was created, but setting its quota may have failed: {why}\n  \
                 try: trimaran keyspace set {name} --quota {bytes}"
            ))
        })?;
    }
    let count = *shards as usize;
    let mut most_led = MostLed { led: 0, since: begun };
    loop {
        let cluster_status = cluster_status(context).await?;
        let led = cluster_status.keyspace(name).map_or(0, |keyspace| cluster_status.led(keyspace));
        let took = begun.elapsed();
        if led == count {
            let shards = counted(count, "shard");
            let seconds = took.as_secs_f64();
            return write(format!("{name}: {shards}, ready in {seconds:.2} s\n"));
        }
        if most_led.is_stuck(led, Instant::now()) {
            return Err(Failure::error(format!(
                "{name} was created, but only {led} of its {count} shards have elected a leader \
                 so far\n  \
                 try: trimaran shard list {name}"
            )));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// The highest number of shards seen with a leader, and when that number was first reached.
struct MostLed {
    led: usize,
    since: Instant,
}

impl MostLed {
    /// Records the current count, and returns true if it has not increased within the stall
    /// timeout.
    fn is_stuck(&mut self, led: usize, now: Instant) -> bool {
        if led > self.led {
            *self = Self { led, since: now };
        }
        now - self.since > STALL_TIMEOUT
    }
}

async fn remove(args: &KeyspaceRemoveArgs, context: &ClientContext) -> Result<(), Failure> {
    let cluster_status = cluster_status(context).await?;
    let keys =
        cluster_status.keyspace(&args.name).map_or(0, |keyspace| cluster_status.keys(keyspace));
    if args.consent.dry_run {
        let keyspace = cluster_status.keyspace(&args.name).ok_or_else(|| unknown(&args.name))?;
        let shards = counted(keyspace.shards.len(), "shard");
        return write(format!(
            "would remove {}: {} in {shards}\n",
            args.name,
            counted(keys, "key")
        ));
    }
    let is_confirmed = args.consent.yes;
    if keys > 0 && !is_confirmed {
        let name = &args.name;
        let them = if keys == 1 { "it" } else { "them" };
        let keys = counted(keys, "key");
        return Err(Failure::error(format!(
            "{name} contains {keys}\n  try: add --yes to delete {them} permanently"
        )));
    }
    let shards = cluster_status.keyspace(&args.name).into_iter().flat_map(|it| &it.shards);
    let unknown = shards.filter(|shard| cluster_status.of(shard.group).is_none()).count();
    if unknown > 0 && !is_confirmed {
        return Err(Failure::error(format!(
            "{} may contain keys, because the status of {unknown} of its shards is unknown\n  \
             try: add --yes to delete it permanently",
            args.name
        )));
    }
    context.client.send(RemoveKeyspaceRequest { name: args.name.clone() }).await?;
    write(format!("deleted {}\n", args.name))
}

/// Runs a `shard` subcommand.
pub(super) async fn shard(command: &ShardCommand, context: &ClientContext) -> Result<(), Failure> {
    let all = cluster_status(context).await?;
    match command {
        ShardCommand::List { keyspace, top } => {
            let shown = match keyspace {
                Some(name) => only(all, name)?,
                None => all,
            };
            match top {
                Some(count) => {
                    write(print::busiest(context.format, &shown, keyspace.is_none(), *count))
                }
                None => write(print::shards(context.format, &shown)),
            }
        }
        ShardCommand::Plan { without } => {
            let mut drained = all.drained.clone();
            for it in without {
                drained.push(find(it, &all.members)?);
            }
            write(rebalance::describe_plan(&all, &drained).map_err(Failure::error)?)?;
            require_space(&all, shortfall_of_drain(&all, &drained))
        }
        ShardCommand::Move { keyspace: name, shard: number, members } => {
            let shards = &all.keyspace(name).ok_or_else(|| unknown(name))?.shards;
            let Some(shard) = shards.get(*number) else {
                let last = shards.len().saturating_sub(1);
                return Err(Failure::error(format!(
                    "{name} has no shard {number}; its shards are 0 to {last}"
                )));
            };
            let mut to = Vec::with_capacity(members.len());
            for it in members {
                to.push(find(it, &all.members)?);
            }
            require_space(&all, shortfall_of_move(&all, shard, &to))?;
            if rebalance::would_undo(&all, shard.group, &to) {
                return Err(Failure::error(format!(
                    "nothing was moved: the cluster would immediately move shard {number} of \
                     {name} again to balance members or zones\n  \
                     try: choose members with fewer shards (see `trimaran member list`), or \
                     change their --weight or --zone"
                )));
            }
            context.client.send(PlaceRequest { group: shard.group, members: to.clone() }).await?;
            let what = format!("{name} {number}");
            let progress = |status: &ClusterStatus| {
                let shard = status.keyspace(name).and_then(|it| it.shards.get(*number));
                let shard = shard.ok_or_else(|| vanished(&what))?;
                if !to.iter().all(|id| shard.nodes.contains(id)) {
                    let text = format!("cancelled: {what} was assigned to other members");
                    return Err(Failure::error(text));
                }
                let holds = |id: &&u64| !shard.moving && status.holds(**id, shard.group);
                Ok(Progress::in_place(&what, to.iter().filter(holds).count(), to.len()))
            };
            settle(context, progress).await
        }
    }
}

/// Parses a `--partition` value, such as `/` or `/:2`.
fn partition(text: &str) -> Result<Partition, Failure> {
    let bad = || {
        Failure::arguments(format!(
            "--partition {text:?}: expected a single character, optionally followed by a count \
             from 1 to 255, such as / or /:2"
        ))
    };
    let (sign, depth) = match text.as_bytes() {
        [sign] => (*sign, 1),
        [sign, b':', ..] => (*sign, text.get(2..).and_then(|it| it.parse().ok()).ok_or_else(bad)?),
        _ => return Err(bad()),
    };
    if !(1..=255).contains(&depth) {
        return Err(bad());
    }
    Ok(Partition { delimiter: sign.into(), depth, skips_leading_delimiter: true })
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::own::Keyspace;

    #[test]
    fn waiting_ends_if_the_keyspace_is_deleted() {
        let mut status = ClusterStatus::default();
        assert!(replica_progress(&status, "orders", 1).is_err());
        let shards = vec![Shard { nodes: vec![1], ..Shard::default() }; 2];
        status.keyspaces.push(Keyspace { name: "orders".into(), shards, ..Keyspace::default() });
        let progress = replica_progress(&status, "orders", 1).expect("it is there");
        assert_eq!((progress.line.as_str(), progress.done), ("orders: 2 of 2 in place", true));
    }

    /// Regression test: on a busy machine, creating a thousand shards used to time out after 30
    /// seconds even though it was making progress.
    #[test]
    fn create_waits_as_long_as_shards_make_progress() {
        let begun = Instant::now();
        let mut most_led = MostLed { led: 0, since: begun };
        for more in 1..10 {
            assert!(!most_led.is_stuck(more, begun + STALL_TIMEOUT * more as u32), "{more}");
        }
        assert!(!most_led.is_stuck(9, begun + STALL_TIMEOUT * 10));
        assert!(most_led.is_stuck(9, begun + STALL_TIMEOUT * 11));
    }

    #[test]
    fn partition_flag_is_parsed_as_delimiter_and_depth() {
        let delimiter = u32::from(b'/');
        assert_eq!(
            partition("/").ok(),
            Some(Partition { delimiter, depth: 1, skips_leading_delimiter: true })
        );
        assert_eq!(
            partition("/:2").ok(),
            Some(Partition { delimiter, depth: 2, skips_leading_delimiter: true })
        );
        for text in ["", "ab", "/:", "/:0", "/:256", "/:x"] {
            assert!(partition(text).is_err(), "{text:?}");
        }
    }
}
