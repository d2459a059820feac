//! Implements `recover keys`, which undoes a mistake in a key range or lists the range's recent
//! revisions. `client_core` decides what to do with each key.

mod history;
mod scan;
mod writer;

use crate::args::RevertArgs;
use crate::args::Revisions;
use crate::args::key_range::KeyRange;
use crate::command::context::{CURRENT_KEYSPACES, ClientContext};
use crate::failure::Failure;
use crate::output::{note, write};
use crate::print::Printer;
use crate::print::revert::RevertCounts;
use client::Client;
use client_core::Mistake;
use diagnosis::text::size::counted;
use history::read_failure;
use scan::{RangeAt, RangeScan};
use std::time::{Duration, Instant};
use writer::RevertWriter;

/// The revision reported in a response that spans multiple shards (see docs/reference/sharding.md).
const REVISION_OF_SEVERAL: i64 = 1 << 62;

const UNVERIFIED: &str = "cannot verify that the copy is at the last good revision. If it is older, the affected \
     keys lose any changes made between the backup and the mistake, and keys that were \
     intentionally deleted in that period are restored";

const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The current state of the part of the range that is stored in one shard.
struct ShardRange {
    /// The shard number, or `None` if this is the whole range.
    number: Option<usize>,
    range: RangeAt,
    /// The value of `--to-revision` for this shard.
    last_good: Option<i64>,
    /// The value of `--through` for this shard.
    through: Option<i64>,
}

impl ShardRange {
    fn new(number: Option<usize>, range: RangeAt, args: &RevertArgs) -> Self {
        let last_good = args.to_revision.as_ref().and_then(|it| it.of(number));
        let through = args.through.as_ref().and_then(|it| it.of(number));
        Self { number, range, last_good, through }
    }

    /// Returns the range as of `--to-revision`.
    fn at_last_good(&self) -> RangeAt {
        RangeAt { revision: self.last_good.unwrap_or(self.range.revision), ..self.range.clone() }
    }

    /// Returns text such as " in shard 2" for a message, or nothing if this is the whole range.
    fn location(&self) -> String {
        self.number.map(|it| format!(" in shard {it}")).unwrap_or_default()
    }

    /// Rejects revisions that are in the future or in the wrong order.
    fn check_revisions(&self) -> Result<(), Failure> {
        let newest = self.range.revision;
        let location = self.location();
        let start = self.last_good.unwrap_or(0);
        if start > newest {
            return Err(Failure::arguments(format!(
                "--to-revision {start} is in the future: the keyspace's latest \
                 revision{location} is {newest}"
            )));
        }
        if self.through.is_some_and(|through| through <= start || through > newest) {
            return Err(Failure::arguments(format!(
                "--through must be greater than {start} and no greater than the latest \
                 revision{location}, {newest}"
            )));
        }
        Ok(())
    }
}

/// The source of the correct values for a revert, from most to least reliable.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    /// The keyspace's own history.
    History,
    /// A restored copy, used without `--to-revision`.
    Copy,
    /// A restored copy, used because `--to-revision` has been compacted. The copy may be from a
    /// different revision.
    UnverifiedCopy,
}

pub(crate) async fn run(args: &RevertArgs, context: &ClientContext) -> Result<(), Failure> {
    let printer = context.printer()?;
    let shards = shards(args, &context.client).await?;
    if args.to_revision.is_none() && args.from_keyspace.is_none() {
        return list(args, &shards, printer).await;
    }
    let has_revision = args.to_revision.is_some() || args.through.is_some();
    if shards.len() > 1 && has_revision && selected_shards(args)?.is_none() {
        return Err(Failure::arguments(
            "the range spans multiple shards, and each shard has its own revisions\n  \
             try: omit the revision to list them, then pass one for each shard, as in \
             --to-revision 0:41,2:17",
        ));
    }
    for shard in &shards {
        shard.check_revisions()?;
    }
    let sources = match &args.from_keyspace {
        Some(name) => restored_ranges(args, name, context).await?,
        None => shards.iter().map(ShardRange::at_last_good).collect(),
    };
    if sources.len() != shards.len() {
        return Err(Failure::error(
            "nothing was changed: a keyspace was resharded while this command was running\n  \
             try: run the command again",
        ));
    }
    // Check the source of every shard before the first write, so that a bad one changes nothing.
    let mut plans = Vec::new();
    let mut source = Source::History;
    for (now, mut before) in shards.iter().zip(sources) {
        let mistake = Mistake::new(now.last_good, last_revision(now).await?);
        if args.from_keyspace.is_some() {
            let chosen;
            (before, chosen) = choose_source(&mistake, before, now).await?;
            source = source.max(chosen);
        }
        before.check_retained().await.map_err(read_failure)?;
        plans.push((now, before, mistake));
    }
    let mut writer = RevertWriter::new(&context.client, printer, args.yes);
    if let Err(failure) = revert(plans, &mut writer).await {
        if args.yes {
            let reverted = counted(writer.counts.reverted, "key");
            note!("The revert is incomplete; it stopped after {reverted}.");
        }
        return Err(failure);
    }
    if source != Source::History && writer.counts.reverted == 0 {
        note!(
            "Warning: the copy has no keys to restore. Check that the backup was taken before \
             the mistake."
        );
    }
    conclude(args, &shards, writer.counts, printer)?;
    if source == Source::UnverifiedCopy {
        return Err(Failure::interrupted(UNVERIFIED));
    }
    Ok(())
}

/// Reverts one shard after another. Each plan has a shard, its source and the mistake to undo.
async fn revert(
    plans: Vec<(&ShardRange, RangeAt, Mistake)>,
    writer: &mut RevertWriter<'_>,
) -> Result<(), Failure> {
    let mut is_history_complete = true;
    for (now, before, mut mistake) in plans {
        let has_history =
            mistake.through > 0 && history::note_deletions(&mut mistake, &now.range).await?;
        if is_history_complete && !has_history {
            note!(
                "Warning: cannot determine when the missing keys were deleted, so intentionally \
                 deleted keys will also be restored."
            );
        }
        is_history_complete &= has_history;
        compare(before, now.range.clone(), &mistake, writer).await?;
    }
    Ok(())
}

/// Chooses between the restored `copy` and the keyspace's own history, and rejects a copy that is provably too new.
async fn choose_source(
    mistake: &Mistake,
    copy: RangeAt,
    now: &ShardRange,
) -> Result<(RangeAt, Source), Failure> {
    if now.last_good.is_some() {
        let own = now.at_last_good();
        if own.is_retained().await? {
            note!("Revision {} is still in the history, so the copy is not needed.", own.revision);
            return Ok((own, Source::History));
        }
    }
    // The copy does not record the backup's revision, but its keys retain their modification
    // revisions.
    if let Some(revision) = mistake.first_bad_revision()
        && copy.has_write_since(revision).await?
    {
        return Err(Failure::error(format!(
            "nothing was changed: the copy has a key from revision {revision} or later, so it \
             already contains the mistake\n  \
             try: restore the backup again under a new name, passing the last good revision to \
             `recover keyspace --to-revision`"
        )));
    }
    if now.last_good.is_none() {
        return Ok((copy, Source::Copy));
    }
    note!("Warning: {UNVERIFIED}.");
    Ok((copy, Source::UnverifiedCopy))
}

/// Prints the summary. Succeeds only if every key in the range matches the source.
fn conclude(
    args: &RevertArgs,
    shards: &[ShardRange],
    counts: RevertCounts,
    printer: Printer,
) -> Result<(), Failure> {
    write(printer.revert_summary(counts, args.yes))?;
    if counts.changed_later > 0 {
        // Use the same form as --to-revision, because both flags must list the same shards.
        let has_shard_numbers = args.shard.is_none();
        let latest = shards.iter().map(|it| match it.number.filter(|_| has_shard_numbers) {
            Some(number) => format!("{number}:{}", it.range.revision),
            None => it.range.revision.to_string(),
        });
        note!(
            "If the later changes are part of the mistake, pass its last revision with \
             --through. The latest revision is {}.",
            Vec::from_iter(latest).join(",")
        );
    }
    if counts.leased > 0 {
        note!(
            "If the leased keys are part of the mistake, pass the last good revision with \
             --to-revision."
        );
    }
    if args.dry_run {
        return Ok(());
    }
    if !args.yes && counts.reverted > 0 {
        return Err(Failure::error("nothing was changed\n  try: add --yes to apply these changes"));
    }
    if counts.left() > 0 {
        let left = counted(counts.left(), "key");
        return Err(Failure::interrupted(format!(
            "{left} could not be reverted; see the list above"
        )));
    }
    Ok(())
}

/// Returns the shards that the flags select, or `None` if they select the whole range.
fn selected_shards(args: &RevertArgs) -> Result<Option<Vec<usize>>, Failure> {
    let [last_good, through] =
        [&args.to_revision, &args.through].map(|it| it.as_ref().map(Revisions::shards));
    if last_good.is_some() && through.is_some() && last_good != through {
        return Err(Failure::arguments("--to-revision and --through must list the same shards"));
    }
    match (last_good.or(through).flatten(), args.shard) {
        (Some(_), Some(_)) => {
            Err(Failure::arguments("--shard cannot be combined with SHARD:REVISION"))
        }
        (listed, shard) => Ok(listed.or(shard.map(|it| vec![it]))),
    }
}

/// Splits the range by shard, keeping only the selected shards.
async fn shards(args: &RevertArgs, client: &Client) -> Result<Vec<ShardRange>, Failure> {
    let KeyRange { key, end } = KeyRange::of(&args.words, args.reach, "revert")?;
    let whole = RangeAt { client: client.clone(), key: key.into(), end: end.into(), revision: 0 };
    let selected = selected_shards(args)?;
    if selected.is_none() {
        let range = whole.clone().newest().await?;
        if range.revision != REVISION_OF_SEVERAL {
            return Ok(vec![ShardRange::new(None, range, args)]);
        }
    }
    let clients = client.shard_clients().await?;
    let mut shards = Vec::new();
    for number in selected.unwrap_or_else(|| (0..clients.len()).collect()) {
        let Some(client) = clients.get(number).cloned() else {
            return Err(Failure::arguments(format!(
                "the keyspace has no shard {number}\n  try: trimaran shard list"
            )));
        };
        let range = RangeAt { client, ..whole.clone() }.newest().await?;
        shards.push(ShardRange::new(Some(number), range, args));
    }
    Ok(shards)
}

/// Returns the corresponding ranges in `--from-keyspace`, at the revision when that keyspace was
/// restored.
///
/// The copy is a live keyspace, in which leases expire and clients may write, so its latest
/// revision does not reflect the backup.
async fn restored_ranges(
    args: &RevertArgs,
    name: &str,
    context: &ClientContext,
) -> Result<Vec<RangeAt>, Failure> {
    let mut ranges = Vec::new();
    for ShardRange { number, range, .. } in source_shards(args, name, context).await? {
        // If the range is within one partition, its shard number is unknown. Any shard will do,
        // because a restore gives all shards the same revision. If only the range's own shard was
        // compacted, the first read at that revision will fail.
        let shard = match number {
            Some(_) => None,
            None => range.client.shard_clients().await?.into_iter().next(),
        };
        let shard = shard.as_ref().unwrap_or(&range.client);
        let Some(revision) = history::restore_revision(shard).await? else {
            return Err(Failure::error(format!(
                "nothing was changed: {name} was not restored from a backup, or has been \
                 compacted since\n  \
                 try: run `trimaran recover keyspace KEYSPACE --from BACKUP --as NEW` with an \
                 unused name, then pass --from-keyspace NEW"
            )));
        };
        ranges.push(RangeAt { revision, ..range });
    }
    Ok(ranges)
}

/// Returns the corresponding ranges in `--from-keyspace`, at their latest revision.
async fn source_shards(
    args: &RevertArgs,
    name: &str,
    context: &ClientContext,
) -> Result<Vec<ShardRange>, Failure> {
    let listed = match context.client.send(CURRENT_KEYSPACES).await {
        // etcd ignores the keyspace name, so the range would be compared with itself.
        Err(error) if error.unimplemented() => {
            return Err(Failure::feature(
                "--from-keyspace requires a Trimaran cluster, because etcd has no keyspaces",
            ));
        }
        listed => listed?,
    };
    if listed.current == name {
        return Err(Failure::arguments(format!(
            "{name} is the keyspace being repaired, so it cannot also be the source\n  \
             try: set --from-keyspace to the name you passed to `recover keyspace --as`"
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
            "{name} and {0} are sharded differently\n  \
             try: restore {name} again, and immediately run `trimaran keyspace set {name}` with \
             the same --shards and --partition as {0}, before any of its leases expire",
            listed.current
        ))),
    }
}

async fn list(args: &RevertArgs, shards: &[ShardRange], printer: Printer) -> Result<(), Failure> {
    write(printer.revisions_head(shards.iter().any(|it| it.number.is_some())))?;
    let mut compactions = Vec::new();
    let mut latest_changes = Vec::new();
    for shard in shards {
        let recent = history::recent(&shard.range, args.limit.into(), args.min_keys).await?;
        for summary in &recent.revisions {
            write(printer.revision(shard.number, summary))?;
        }
        if let (Some(number), Some(latest)) = (shard.number, recent.revisions.back()) {
            latest_changes.push(format!("{number}:{}", latest.revision - 1));
        }
        if let Some(compacted) = recent.compacted {
            compactions.push(format!("{compacted}{}", shard.location()));
        }
    }
    if latest_changes.len() > 1 {
        note!(
            "Shards can be reverted together. To preview undoing the last change listed for each \
             shard, use --dry-run --to-revision {}\n\
             Leave out any shard that the mistake did not affect.",
            latest_changes.join(",")
        );
    }
    if !compactions.is_empty() {
        note!(
            "The history is compacted up to revision {}. To undo earlier changes, use \
             --from-keyspace.",
            compactions.join(", ")
        );
    }
    Ok(())
}

/// Returns the last revision of the mistake, or 0 if it is unknown. Later writes do not affect the
/// result, so the preview, the revert and any reruns all undo the same changes.
async fn last_revision(shard: &ShardRange) -> Result<i64, Failure> {
    let through = match (shard.through, shard.last_good) {
        (Some(through), _) => through,
        (None, Some(start)) => history::first_change(start, &shard.range).await?,
        (None, None) => return Ok(0),
    };
    note!("Undoing changes up to revision {through}{}; later ones are kept.", shard.location());
    if shard.last_good.is_none() {
        note!(
            "All changes from the backup up to that revision will be undone. To keep changes \
             made before the mistake, pass the last good revision with --to-revision."
        );
    }
    Ok(through)
}

/// Compares the two ranges, and passes each key that differs to the writer.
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
    fn each_write_is_guarded_by_the_observed_revision() {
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
