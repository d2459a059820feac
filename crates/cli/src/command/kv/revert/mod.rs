//! `recover keys`: undoes a mistake in a range of keys, or lists the revisions of that range. `client_core` judges each key.

mod history;
mod scan;
mod writer;

use crate::args::RevertArgs;
use crate::args::key_range::KeyRange;
use crate::command::context::{CURRENT_KEYSPACES, ClientContext};
use crate::failure::Failure;
use crate::output::{note, write};
use crate::print::Printer;
use crate::print::revert::RevertCounts;
use client::Client;
use client_core::Mistake;
use diagnosis::size::counted;
use history::read_failure;
use scan::{RangeAt, RangeScan};
use std::time::{Duration, Instant};
use writer::RevertWriter;

/// The revision of a response that combines several shards (docs/reference/sharding.md).
const REVISION_OF_SEVERAL: i64 = 1 << 62;

const UNVERIFIED: &str = "it cannot be verified that the copy is at the last good revision. If it is older, changes between \
                          the backup and the mistake are lost for the keys that the mistake touched, and keys that were \
                          deleted on purpose in between come back";

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The part of the range that one shard has, as it is now.
struct ShardRange {
    /// `None` if that is the whole range.
    number: Option<usize>,
    range: RangeAt,
}

/// Where a revert reads the good state.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    /// The keyspace's own history.
    History,
    /// A restored copy, for which the user named no revision.
    Copy,
    /// The user named a compacted revision, and the source is a copy that may be from another one.
    UnverifiedCopy,
}

pub(crate) async fn run(args: &RevertArgs, context: &ClientContext) -> Result<(), Failure> {
    let printer = context.printer()?;
    let shards = shards(args, &context.client).await?;
    if args.to_revision.is_none() && args.from_keyspace.is_none() {
        return list(args, &shards, printer).await;
    }
    if shards.len() > 1 && args.to_revision.or(args.through).is_some() {
        return Err(Failure::arguments(
            "the range is in several shards, and each has its own revisions\n  \
             try: without a revision to list them, then --shard NUMBER for each shard",
        ));
    }
    let sources = match &args.from_keyspace {
        Some(name) => restored_ranges(args, name, context).await?,
        None => shards.iter().map(|it| last_good(args, &it.range)).collect::<Result<_, _>>()?,
    };
    if sources.len() != shards.len() {
        return Err(Failure::error(
            "nothing was changed: a keyspace was resharded meanwhile\n  try: the same command again",
        ));
    }
    let mut writer = RevertWriter::new(&context.client, printer, args.yes);
    let mut is_history_complete = true;
    let mut source = Source::History;
    for (now, mut before) in shards.iter().zip(sources) {
        let mut mistake = Mistake::new(args.to_revision, last_revision(args, &now.range).await?);
        if args.from_keyspace.is_some() {
            (before, source) = choose_source(args, &mistake, before, &now.range).await?;
        }
        let has_history =
            mistake.through > 0 && history::note_deletions(&mut mistake, &now.range).await?;
        if is_history_complete && !has_history {
            note!(
                "Warning: it is unknown when the missing keys were deleted. Those that were deleted on purpose come back too."
            );
        }
        is_history_complete &= has_history;
        if let Err(failure) = compare(before, now.range.clone(), &mistake, &mut writer).await {
            if args.yes {
                note!(
                    "The revert is incomplete, after {}.",
                    counted(writer.counts.reverted, "key")
                );
            }
            return Err(failure);
        }
    }
    if source != Source::History && writer.counts.reverted == 0 {
        note!(
            "Warning: the copy has no key that can be restored. Check that the backup was saved before the mistake."
        );
    }
    conclude(args, &shards, writer.counts, printer)?;
    if source == Source::UnverifiedCopy {
        return Err(Failure::interrupted(UNVERIFIED));
    }
    Ok(())
}

/// Chooses between the restored `copy` and the keyspace's own history, and rejects a copy that is provably too new.
async fn choose_source(
    args: &RevertArgs,
    mistake: &Mistake,
    copy: RangeAt,
    now: &RangeAt,
) -> Result<(RangeAt, Source), Failure> {
    if args.to_revision.is_some() {
        let own = last_good(args, now)?;
        if own.is_retained().await? {
            note!("The history still has revision {}, so the copy is not needed.", own.revision);
            return Ok((own, Source::History));
        }
    }
    // A copy does not record the revision of its backup, but its keys keep theirs.
    if let Some(revision) = mistake.first_bad_revision()
        && copy.has_write_since(revision).await?
    {
        return Err(Failure::error(format!(
            "nothing was changed: the copy has a key from revision {revision} or later, so it already contains the mistake\n  \
             try: restore it again under an unused name, with the last good revision as `recover keyspace --to-revision`"
        )));
    }
    if args.to_revision.is_none() {
        return Ok((copy, Source::Copy));
    }
    note!("Warning: {UNVERIFIED}.");
    Ok((copy, Source::UnverifiedCopy))
}

/// Prints the summary. It succeeds only if no key of the range differs from the source.
fn conclude(
    args: &RevertArgs,
    shards: &[ShardRange],
    counts: RevertCounts,
    printer: Printer,
) -> Result<(), Failure> {
    write(printer.revert_summary(counts, args.yes))?;
    if let [only] = shards
        && counts.changed_later > 0
    {
        note!(
            "If later changes belong to the mistake, give its last revision as --through. The newest was {}.",
            only.range.revision
        );
    }
    if counts.leased > 0 {
        note!(
            "If the leased keys belong to the mistake, give the revision before it as --to-revision."
        );
    }
    if args.dry_run {
        return Ok(());
    }
    if !args.yes && counts.reverted > 0 {
        return Err(Failure::error("nothing was changed\n  try: the same command with --yes"));
    }
    if counts.left() > 0 {
        let left = counted(counts.left(), "key");
        return Err(Failure::interrupted(format!(
            "the range still differs in {left}, listed above"
        )));
    }
    Ok(())
}

/// The selected shards of a client's keyspace.
async fn shards(args: &RevertArgs, client: &Client) -> Result<Vec<ShardRange>, Failure> {
    let KeyRange { key, end } = KeyRange::of(&args.words, args.reach, "revert")?;
    let whole = RangeAt { client: client.clone(), key: key.into(), end: end.into(), revision: 0 };
    if args.shard.is_none() {
        let range = whole.clone().newest().await?;
        if range.revision != REVISION_OF_SEVERAL {
            return Ok(vec![ShardRange { number: None, range }]);
        }
    }
    let mut shards = Vec::new();
    for (number, client) in client.shard_clients().await?.into_iter().enumerate() {
        if args.shard.is_none_or(|only| only == number) {
            let range = RangeAt { client, ..whole.clone() }.newest().await?;
            shards.push(ShardRange { number: Some(number), range });
        }
    }
    if shards.is_empty() {
        return Err(Failure::arguments(
            "the keyspace has no such shard\n  try: trimaran shard list",
        ));
    }
    Ok(shards)
}

/// The range in the same shards of `--from-keyspace`, as it was when that keyspace was restored. The copy is a live
/// keyspace, in which leases expire and clients may write, so its newest revision says nothing about the backup.
async fn restored_ranges(
    args: &RevertArgs,
    name: &str,
    context: &ClientContext,
) -> Result<Vec<RangeAt>, Failure> {
    let mut ranges = Vec::new();
    for ShardRange { number, range } in source_shards(args, name, context).await? {
        // A range within one partition does not name its shard, but a restore gives all shards the same revision. If
        // only the range's own shard was compacted, the first read at that revision fails.
        let shard = match number {
            Some(_) => None,
            None => range.client.shard_clients().await?.into_iter().next(),
        };
        let shard = shard.as_ref().unwrap_or(&range.client);
        let Some(revision) = history::restore_revision(shard).await? else {
            return Err(Failure::error(format!(
                "nothing was changed: {name} does not have the state of a backup, because it was never restored or was compacted since\n  \
                 try: `trimaran recover keyspace KEYSPACE --from BACKUP --as NEW` with an unused name, and then --from-keyspace NEW"
            )));
        };
        ranges.push(RangeAt { revision, ..range });
    }
    Ok(ranges)
}

/// The same shards of `--from-keyspace`, as they are now.
async fn source_shards(
    args: &RevertArgs,
    name: &str,
    context: &ClientContext,
) -> Result<Vec<ShardRange>, Failure> {
    let listed = match context.client.send(CURRENT_KEYSPACES).await {
        // etcd ignores the name of a keyspace, so the range would be compared with itself.
        Err(error) if error.unimplemented() => {
            return Err(Failure::feature("--from-keyspace needs Trimaran: etcd has no keyspaces"));
        }
        listed => listed?,
    };
    if listed.current == name {
        return Err(Failure::arguments(format!(
            "{name} is the keyspace that is to be changed\n  try: --from-keyspace with the name after `recover keyspace --as`"
        )));
    }
    let shards = shards(args, &context.client.in_keyspace(name)?).await?;
    let sharded =
        |name: &str| listed.keyspaces.iter().find(|it| it.name == name && it.shards.len() > 1);
    match (sharded(name), sharded(&listed.current)) {
        (None, None) => Ok(shards),
        (Some(from), Some(to))
            if from.shards.len() == to.shards.len() && from.partition == to.partition =>
        {
            Ok(shards)
        }
        _ => Err(Failure::error(format!(
            "{name} and {0} are divided differently\n  try: `trimaran keyspace set {name}` with the --shards and --partition of {0}",
            listed.current
        ))),
    }
}

async fn list(args: &RevertArgs, shards: &[ShardRange], printer: Printer) -> Result<(), Failure> {
    write(printer.revisions_head(shards.iter().any(|it| it.number.is_some())))?;
    let mut compactions = Vec::new();
    for shard in shards {
        let recent = history::recent(&shard.range, args.limit.into(), args.min_keys).await?;
        for summary in &recent.revisions {
            write(printer.revision(shard.number, summary))?;
        }
        if let Some(compacted) = recent.compacted {
            let of = shard.number.map(|it| format!(" in shard {it}")).unwrap_or_default();
            compactions.push(format!("{compacted}{of}"));
        }
    }
    if !compactions.is_empty() {
        note!(
            "The history is compacted up to revision {}. Earlier changes need --from-keyspace.",
            compactions.join(", ")
        );
    }
    Ok(())
}

/// The range as it was at `--to-revision`.
fn last_good(args: &RevertArgs, now: &RangeAt) -> Result<RangeAt, Failure> {
    let newest = now.revision;
    let revision = args.to_revision.unwrap_or(newest);
    if revision > newest {
        return Err(Failure::arguments(format!(
            "--to-revision {revision} is in the future: the newest revision of the keyspace is {newest}"
        )));
    }
    Ok(RangeAt { revision, ..now.clone() })
}

/// The last revision of the mistake, or 0 if that is unknown. Later writes never move it, so the plan, the revert and
/// each repetition undo the same changes.
async fn last_revision(args: &RevertArgs, now: &RangeAt) -> Result<i64, Failure> {
    let start = if args.to_revision.is_some() { last_good(args, now)?.revision } else { 0 };
    let through = match args.through {
        Some(through) if through <= start || through > now.revision => {
            return Err(Failure::arguments(format!(
                "--through must be above {start}, and at most the newest revision, {}",
                now.revision
            )));
        }
        Some(through) => through,
        None if args.to_revision.is_none() => return Ok(0),
        None => history::first_change(start, now).await?,
    };
    note!("Changes after revision {through} are kept.");
    if args.to_revision.is_none() {
        note!(
            "All changes from the backup up to that revision count as the mistake. To keep those before the mistake, give the last good revision as --to-revision."
        );
    }
    Ok(through)
}

/// Passes each key that differs to the writer.
async fn compare(
    before: RangeAt,
    now: RangeAt,
    mistake: &Mistake,
    writer: &mut RevertWriter<'_>,
) -> Result<(), Failure> {
    let mut before = RangeScan::new(before);
    let mut now = RangeScan::new(now);
    let mut compared = 0_u64;
    let mut reported_at = Instant::now();
    loop {
        let next =
            [before.peek().await.map_err(read_failure)?, now.peek().await.map_err(read_failure)?];
        let Some(key) = next.into_iter().flatten().min() else { return writer.flush().await };
        if let Some(revert) = mistake.judge(before.take(&key).as_ref(), now.take(&key).as_ref()) {
            writer.add(revert).await?;
        }
        compared += 1;
        if reported_at.elapsed() >= PROGRESS_INTERVAL {
            reported_at = Instant::now();
            note!("{} compared", counted(compared, "key"));
        }
    }
}

#[cfg(test)]
mod tests {
    use client::mvccpb::KeyValue;
    use client::wire::compare::TargetUnion;
    use client::wire::request_op::Request;
    use client::wire::{DeleteRangeRequest, PutRequest};
    use client_core::{KeyOutcome, KeyRevert, Mistake};

    fn written(value: &'static str, mod_revision: i64) -> KeyValue {
        KeyValue {
            key: "k".into(),
            value: value.into(),
            create_revision: mod_revision,
            mod_revision,
            lease: 7,
            ..KeyValue::default()
        }
    }

    #[test]
    fn only_the_changes_of_the_mistake_are_undone() {
        let mut mistake = Mistake::new(Some(3), 5);
        let good = written("good", 2);
        let outcome = |now| mistake.judge(Some(&good), Some(&now)).map(|it| it.outcome);
        assert_eq!(outcome(written("good", 6)), None);
        assert_eq!(outcome(written("bad", 5)), Some(KeyOutcome::Replace));
        assert_eq!(outcome(KeyValue { lease: 0, ..written("good", 5) }), Some(KeyOutcome::Replace));
        assert_eq!(outcome(written("new", 6)), Some(KeyOutcome::WrittenLater));
        assert!(mistake.maybe_note_deletion(b"k"));
        assert_eq!(mistake.judge(Some(&good), None).unwrap().outcome, KeyOutcome::DeletedLater);
    }

    #[test]
    fn each_write_requires_the_revision_that_was_judged() {
        let mistake = Mistake::new(Some(3), 5);
        let deleted = mistake.judge(Some(&written("good", 2)), None).unwrap();
        let created = mistake.judge(None, Some(&written("bad", 4))).unwrap();
        let txn = KeyRevert::transaction(&[deleted, created]);
        let guards: Vec<_> = txn.compare.into_iter().filter_map(|it| it.target_union).collect();
        assert_eq!(guards, [0, 4].map(TargetUnion::ModRevision));
        let put =
            PutRequest { key: "k".into(), value: "good".into(), lease: 7, ..PutRequest::default() };
        let delete = DeleteRangeRequest { key: "k".into(), ..DeleteRangeRequest::default() };
        let writes: Vec<_> = txn.success.into_iter().filter_map(|it| it.request).collect();
        assert_eq!(writes, [Request::RequestPut(put), Request::RequestDeleteRange(delete)]);
        assert!(txn.failure.is_empty());
    }
}
