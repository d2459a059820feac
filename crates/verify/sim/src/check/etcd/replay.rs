//! Replays the log on the reference model, to compute the expected state and response for each
//! entry.

use core::fmt;

use super::model::{EtcdModel, Unversioned};
use crate::record::applied_log::AppliedEntry;
use crate::record::history::{SequenceNumber, Timestamp, command_words};
use base::Revision;
use consensus::entry::EntryKind;
use etcd::Command;
use model::machine::entry::{Payload, decode};
use std::collections::BTreeSet;
use std::rc::Rc;

/// The state of the keyspace after one log entry.
#[derive(Clone, Debug)]
pub struct ReplayStep {
    /// The time when the entry was first applied.
    pub at: Timestamp,
    /// The entry's log time, in milliseconds.
    pub log_time: u64,
    /// The command and its expected response. `None` if the entry is not a command, or was rejected
    /// because of its permissions or sequence number.
    pub done: Option<AppliedCommand>,
    /// Whether this is the first entry of a new leader.
    pub opens: bool,
    /// The revision after the entry.
    pub revision: Revision,
    /// The leases, alarms and compaction revision after the entry.
    pub unversioned: Rc<Unversioned>,
}

/// A command in the log, and its expected response.
#[derive(Clone, Debug)]
pub struct AppliedCommand {
    /// The history index of the request, or `None` if a node proposed the command without a client
    /// request.
    pub requested: Option<usize>,
    /// The client ID and sequence number, if the write is idempotent.
    pub number: SequenceNumber,
    /// The decoded command.
    pub command: Command,
    /// The expected response.
    pub reply: etcd::Response,
}

/// The result of replaying a log.
#[derive(Clone, Debug)]
pub struct Replay {
    /// The final state of the keyspace.
    pub model: EtcdModel,
    /// The initial state, followed by the state after each entry.
    pub steps: Vec<ReplayStep>,
    /// The sequence numbers consumed by writes that were rejected for lack of space.
    pub rejected: BTreeSet<(u64, u64)>,
}

impl Replay {
    /// Replays the log. Fails if an entry cannot be decoded.
    pub fn new(lines: &[AppliedEntry]) -> Result<Self, String> {
        let mut model = EtcdModel::default();
        let first = ReplayStep {
            at: Timestamp::default(),
            log_time: 0,
            done: None,
            opens: false,
            revision: model.revision(),
            unversioned: model.unversioned(),
        };
        let mut steps = vec![first];
        // Commands that were authorized against an auth revision below the fence are rejected.
        let mut fence = 0;
        let mut rejected = BTreeSet::new();
        for AppliedEntry { entry, at } in lines {
            let done = match entry.kind {
                EntryKind::Open | EntryKind::Members | EntryKind::NoOp => None,
                EntryKind::Command => match decode::<etcd::Data>(entry.body.clone()) {
                    Err(why) => {
                        return Err(format!(
                            "cannot decode the command in entry {}: {why}",
                            entry.index
                        ));
                    }
                    Ok((_, Payload::Fence(revision))) => {
                        fence = fence.max(revision);
                        None
                    }
                    Ok((envelope, _)) if envelope.auth_revision < fence => None,
                    Ok((_, Payload::ClearAlarm | Payload::Rebuild(_))) => None,
                    Ok((_, Payload::EvictClients(_))) => {
                        return Err(crate::reference::log::EVICTION.into());
                    }
                    Ok((envelope, Payload::Rejection(rejection))) => {
                        let latched = (rejection.effect == model::quota::AlarmEffect::Latch)
                            .then(|| rejection.shortage.alarm());
                        let reply = model.reject(envelope.sequence, entry.log_time, latched);
                        let is_rejected =
                            reply.is_ok_and(|it| it.result == Err(etcd::KvError::NoSpace));
                        rejected.extend(envelope.sequence.filter(|_| is_rejected));
                        None
                    }
                    Ok((envelope, Payload::Command(command))) => {
                        let requested = requested(envelope.wall_ms);
                        let number = envelope.sequence;
                        let reply = model.apply(number, entry.log_time, &command).ok();
                        reply.map(|reply| AppliedCommand { requested, number, command, reply })
                    }
                },
            };
            let revision = model.revision();
            let unversioned = model.unversioned();
            let opens = entry.kind == EntryKind::Open;
            steps.push(ReplayStep {
                at: *at,
                log_time: entry.log_time,
                done,
                opens,
                revision,
                unversioned,
            });
        }
        Ok(Self { model, steps, rejected })
    }

    /// Returns every compaction as the number of entries applied at that point and the compaction
    /// revision.
    pub fn compactions(&self) -> impl Iterator<Item = (usize, Revision)> + '_ {
        let pairs = self.steps.iter().zip(self.steps.iter().skip(1)).enumerate();
        pairs.filter_map(|(place, (before, after))| {
            let compacted = after.unversioned.compacted?;
            (before.unversioned.compacted != after.unversioned.compacted)
                .then_some((place + 1, compacted))
        })
    }

    /// Returns the final unversioned state.
    #[must_use]
    pub fn end(&self) -> Rc<Unversioned> {
        self.model.unversioned()
    }
}

/// Returns the tag that links a log entry to its request, which is the history index plus 1.
///
/// The tag is sent as the request's wall-clock time, because that is the only field that may differ
/// between otherwise equal commands. It acts as a valid clock that ticks once per request. Commands
/// that nodes propose themselves have a tag of 0.
#[must_use]
pub const fn tag(place: usize) -> u64 {
    place as u64 + 1
}

fn requested(tag: u64) -> Option<usize> {
    usize::try_from(tag).ok()?.checked_sub(1)
}

impl fmt::Display for AppliedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        command_words(f, &self.command)
    }
}
