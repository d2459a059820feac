//! Checks that a shard stops growing when it reaches its quota, for any data model.

use crate::record::applied_log::AppliedEntry;
use consensus::entry::EntryKind;
use model::contract::DataModel;
use model::machine::Machine;
use model::machine::entry::{Payload, decode};

/// Replays a shard's log, and returns the number of writes that were rejected for lack of space.
///
/// Each of the `nodes` admits writes based on its own state, which may be stale. Each node may
/// therefore have admitted up to one quota's worth of writes that are applied after the shard is
/// already full.
pub fn check<M: DataModel>(
    entries: &[AppliedEntry],
    quota: u64,
    nodes: u64,
) -> Result<u64, String> {
    let mut machine = None;
    let mut rejections = 0;
    let mut added_while_full = 0;
    for AppliedEntry { entry, .. } in
        entries.iter().filter(|it| it.entry.kind == EntryKind::Command)
    {
        let unreadable = |why| format!("cannot decode the command in entry {}: {why}", entry.index);
        let (envelope, payload) = decode::<M>(entry.body.clone()).map_err(unreadable)?;
        let machine = machine.get_or_insert_with(|| Machine::<M>::new(envelope.keyspace));
        let before = machine.stored_bytes();
        let grows = matches!(&payload, Payload::Command(command) if machine.growth(command) > 0);
        rejections += u64::from(matches!(payload, Payload::Rejection(_)));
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
                "by entry {}, writes had exceeded the quota of {quota} bytes by \
                 {added_while_full} bytes",
                entry.index
            ));
        }
    }
    Ok(rejections)
}
