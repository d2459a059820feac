//! Extracts the commands in a log that reach the data model, which are those that pass the auth
//! fence and the duplicate filter.

use crate::record::applied_log::AppliedEntry;
use base::Time;
use consensus::entry::EntryKind;
use model::contract::DataModel;
use model::machine::entry::{Payload, decode};
use std::collections::BTreeMap;

/// A command in the log.
#[derive(Clone, Debug)]
pub struct Logged<C> {
    /// The decoded command.
    pub command: C,
    /// The log time of the entry, in milliseconds.
    pub log_time: u64,
    /// The time when the entry was first applied.
    pub at: Time,
    /// The index of an earlier command with the same sequence number. If set, this command is a
    /// retry and only returns the earlier response.
    pub repeats: Option<usize>,
}

/// The violation for an eviction of idle clients. No run has enough clients to justify one.
pub(crate) const EVICTION: &str = "the leader evicted clients although they used little memory";

/// A client's last idempotent write.
#[derive(Default)]
struct LastWrite {
    sequence: u64,
    /// The write's index among the commands, or `None` if it was rejected for lack of space.
    place: Option<usize>,
}

/// Returns the commands in a log, in order. Fails if an entry cannot be decoded.
pub fn commands<M: DataModel>(entries: &[AppliedEntry]) -> Result<Vec<Logged<M::Command>>, String> {
    let mut all = Vec::new();
    let mut clients: BTreeMap<_, LastWrite> = BTreeMap::new();
    let mut fence = 0;
    for AppliedEntry { entry, at } in
        entries.iter().filter(|it| it.entry.kind == EntryKind::Command)
    {
        let unreadable = |why| format!("cannot decode the command in entry {}: {why}", entry.index);
        let (envelope, payload) = decode::<M>(entry.body.clone()).map_err(unreadable)?;
        let command = match payload {
            Payload::Fence(revision) => {
                fence = fence.max(revision);
                continue;
            }
            _ if envelope.auth_revision < fence => continue,
            Payload::ClearAlarm | Payload::Rebuild(_) => continue,
            Payload::EvictClients(_) => return Err(EVICTION.into()),
            Payload::Rejection(_) => None,
            Payload::Command(command) => Some(command),
        };
        let mut repeats = None;
        if let Some((client, sequence)) = envelope.sequence {
            let last = clients.entry((envelope.caller, client)).or_default();
            if sequence == last.sequence + 1 {
                *last = LastWrite { sequence, place: command.is_some().then_some(all.len()) };
            } else if sequence == last.sequence && last.place.is_some() {
                repeats = last.place;
            } else {
                continue;
            }
        }
        let log_time = entry.log_time;
        all.extend(command.map(|command| Logged { command, log_time, at: at.time, repeats }));
    }
    Ok(all)
}
