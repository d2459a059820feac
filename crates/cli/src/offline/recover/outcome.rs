//! Describes, for each keyspace, what a recovery keeps, what it may lose, and what may never have been committed.

use diagnosis::text::size::counted;
use offline::rescue::{Chosen, CopySummary, LostValues, RescuePlan, Survivor};

/// Returns the lines to print after the shard table.
pub(super) fn describe(survivors: &[Survivor], plan: &RescuePlan) -> Vec<String> {
    let mut lines = Vec::new();
    for survivor in survivors {
        let name = survivor.name();
        if let Some(damage) = survivor.damage() {
            lines.push(format!(
                "{name} is damaged, so only its readable entries are used: {damage}"
            ));
        }
        lines.extend(survivor.ignored().iter().map(|why| format!("{name}: not used: {why}")));
    }
    for shards in plan.shards.chunk_by(|one, next| one.keyspace == next.keyspace) {
        lines.extend(describe_keyspace(shards));
        let is_own = |lost: &&LostValues| shards.iter().any(|it| it.keyspace == lost.keyspace);
        lines.extend(plan.lost_values.iter().filter(is_own).flat_map(describe_lost_values));
        for (keyspace, node) in &plan.older_copies {
            if shards.iter().any(|it| it.keyspace == *keyspace) {
                lines.push(format!(
                    "  {node} still has data from before this keyspace was resharded or restored. To \
                     recover it, run this command on that directory alone."
                ));
            }
        }
    }
    if plan.drops_newer_shards {
        lines.push(
            "A stale keyspace above also has newer shards, but not all of them. To keep those \
             instead, leave out the directories that have the earlier ones."
                .into(),
        );
    }
    for name in &plan.lost_keyspaces {
        lines.push(format!("Keyspace {name}:"));
        lines.push("  Lost: all keys. It was created after the last recoverable change.".into());
    }
    lines.extend(describe_metadata(plan));
    lines
}

fn describe_keyspace(shards: &[Chosen]) -> Vec<String> {
    let Some(first) = shards.first() else { return Vec::new() };
    let held: Vec<&CopySummary> = shards.iter().filter_map(|it| it.held.as_ref()).collect();
    let mut lines = vec![format!("Keyspace {}:", first.keyspace)];
    if held.is_empty() {
        lines.push(
            "  Lost: all keys. No directory has a usable copy, so it would start empty.".into(),
        );
        return lines;
    }
    let keys = counted(held.iter().map(|it| it.keys).sum::<u64>(), "key");
    // With multiple shards, each has its own revision, which is shown in the table.
    let only = held.first().filter(|_| shards.len() == 1);
    let is_replaced = shards.iter().any(|it| it.is_replaced);
    let label = if is_replaced { "Stale" } else { "Kept" };
    let mut kept = match only {
        Some(it) => {
            format!("  {label}: {keys}, up to revision {}, from {}", it.revision.0, it.node)
        }
        None => format!("  {label}: {keys} in {}", counted(held.len(), "shard")),
    };
    if held.iter().any(|it| it.is_quarantined) {
        kept += ", using a quarantined log";
    }
    lines.push(format!("{kept}."));
    if is_replaced {
        lines.push(
            "  Lost: every write since the keyspace was resharded, restored or recreated. Only its \
             earlier shards are usable."
                .into(),
        );
    }
    if held.iter().any(|it| it.is_emptied) {
        let shards = counted(held.iter().filter(|it| it.is_emptied).count(), "shard");
        lines.push(format!("  Lost: any keys in {shards}, whose readable entries leave none."));
    }
    if held.len() < shards.len() {
        let missing = counted(shards.len() - held.len(), "shard");
        lines.push(format!(
            "  Lost: all keys in {missing}, for which no directory has a usable copy."
        ));
    }
    for Chosen { shard, held, .. } in shards.iter().filter(|it| it.is_outdated) {
        let node = held.as_ref().map_or("", |it| &it.node);
        lines.push(format!(
            "  Shard {shard}: this copy may be very old, because the shard had already moved \
             off {node}. A backup may be more recent."
        ));
    }
    lines.extend(describe_uncertainty(&held, "write"));
    if let Some(it) = only.filter(|it| it.committed_revision < it.revision) {
        lines.push(format!("  Check the changes after revision {}.", it.committed_revision.0));
    }
    lines
}

fn describe_lost_values(LostValues { keys, skipped_writes, .. }: &LostValues) -> Vec<String> {
    let line = |key| format!("  Lost: the key {key}, because no directory has its value.");
    let mut lines: Vec<String> = keys.iter().map(line).collect();
    if *skipped_writes > 0 {
        lines.push(format!(
            "  Lost: {} that depended on a lost value. Later conditional writes may have different \
             outcomes.",
            counted(*skipped_writes, "write")
        ));
    }
    lines
}

fn describe_metadata(plan: &RescuePlan) -> Vec<String> {
    let CopySummary { node, index, .. } = &plan.metadata;
    let mut lines = vec![
        "Keyspace definitions, users and roles:".into(),
        format!("  Kept: up to log index {}, from {node}.", index.0),
    ];
    if !plan.unknown_groups.is_empty() {
        let shards = counted(plan.unknown_groups.len(), "shard");
        lines.push(format!(
            "  Lost: {shards} created after that, including all their data. If a keyspace's name \
             was lost with them, it is missing above. One that is marked as kept may be stale if \
             they had replaced its shards."
        ));
    }
    lines.extend(describe_uncertainty(&[&plan.metadata], "change"));
    if plan.lost_protection {
        lines.push(
            "  Lost: the changes that protected this cluster, so the new one will be closed. Set up \
             its users again, or run `trimaran auth open`, on the member's machine."
                .into(),
        );
    }
    lines
}

/// Describes the entries that may be lost or uncommitted. `what` is the user-facing word for a log
/// entry in these groups.
fn describe_uncertainty(copies: &[&CopySummary], what: &str) -> Vec<String> {
    let lost: u64 = copies.iter().map(|it| it.lost_entries).sum();
    let unconfirmed: u64 = copies.iter().map(|it| it.unconfirmed_entries).sum();
    let mut may_be_lost = format!("  May be lost: any later {what}, even if it was acknowledged.");
    if lost > 0 {
        let lost = counted(lost, "log record");
        may_be_lost += &format!(
            " At least {lost} will not be recovered. Some may still be readable, so keep the old directories."
        );
    }
    let mut lines = vec![may_be_lost];
    if unconfirmed > 0 {
        let last = counted(unconfirmed, "log record");
        lines.push(format!(
            "  Kept, but may never have been committed: {last} at the end of the log."
        ));
    }
    lines
}
