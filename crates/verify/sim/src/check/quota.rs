//! Checks that a shard stops growing at its quota, whatever its data model.

use crate::record::applied_log::AppliedEntry;
use consensus::entry::EntryKind;
use model::contract::DataModel;
use model::machine::Machine;
use model::machine::entry::{Payload, decode};

/// Replays the log of a shard, and returns how many refusals it has. Each of the `nodes` decides by its own state, which
/// may be stale, so each may have admitted up to a quota of writes that take effect when the shard is full already.
pub fn check<M: DataModel>(
    entries: &[AppliedEntry],
    quota: u64,
    nodes: u64,
) -> Result<u64, String> {
    let mut machine = None;
    let mut refusals = 0;
    let mut added_while_full = 0;
    for AppliedEntry { entry, .. } in
        entries.iter().filter(|it| it.entry.kind == EntryKind::Command)
    {
        let unreadable = |why| format!("{} is no command: {why}", entry.index);
        let (envelope, payload) = decode::<M>(entry.body.clone()).map_err(unreadable)?;
        let machine = machine.get_or_insert_with(|| Machine::<M>::new(envelope.keyspace));
        let before = machine.stored_bytes();
        let grows = matches!(&payload, Payload::Command(command) if machine.growth(command) > 0);
        refusals += u64::from(matches!(payload, Payload::Refusal(_)));
        _ = machine
            .apply(entry.index, entry.log_time, &entry.body, &|| false)
            .map_err(unreadable)?;
        if before < quota {
            added_while_full = 0;
        } else if grows {
            added_while_full += machine.stored_bytes().saturating_sub(before);
        }
        if added_while_full > nodes * quota {
            return Err(format!(
                "up to {}, writes added {added_while_full} bytes beyond the quota of {quota}",
                entry.index
            ));
        }
    }
    Ok(refusals)
}
