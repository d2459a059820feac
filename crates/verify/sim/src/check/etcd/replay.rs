//! Replays the log on the reference model, to compute each entry's expected state and reply.

use super::model::{EtcdModel, Unversioned};
use crate::record::applied_log::AppliedEntry;
use crate::record::history::{SequenceNumber, Timestamp};
use base::Revision;
use consensus::entry::EntryKind;
use etcd::Command;
use model::machine::entry::{Payload, decode};
use std::collections::BTreeSet;
use std::rc::Rc;

/// The keyspace after an entry.
#[derive(Clone, Debug)]
pub struct ReplayStep {
    /// When the entry was first applied.
    pub at: Timestamp,
    /// The entry's log time, in milliseconds.
    pub log_time: u64,
    /// The command and its expected reply; `None` if the entry is not a command, or is rejected for its rights or
    /// its sequence number.
    pub done: Option<AppliedCommand>,
    /// Whether it is a leader's first entry.
    pub opens: bool,
    /// The revision after it.
    pub revision: Revision,
    /// What the keyspace holds beside its pairs.
    pub unversioned: Rc<Unversioned>,
}

/// A command of the log.
#[derive(Clone, Debug)]
pub struct AppliedCommand {
    /// The history index of its request; `None` if a node proposed it on its own.
    pub asked: Option<usize>,
    /// Its number.
    pub number: SequenceNumber,
    /// The command.
    pub command: Command,
    /// The expected reply.
    pub reply: etcd::Response,
}

/// The result of replaying a log.
#[derive(Clone, Debug)]
pub struct Replay {
    /// The keyspace in the end.
    pub model: EtcdModel,
    /// The state before the first entry, then the one after each.
    pub steps: Vec<ReplayStep>,
    /// The sequence numbers that were used up by a refusal for lack of space.
    pub refused: BTreeSet<(u64, u64)>,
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
        // The least revision of the users against which a caller must have been checked.
        let mut fence = 0;
        let mut refused = BTreeSet::new();
        for AppliedEntry { entry, at } in lines {
            let done = match entry.kind {
                EntryKind::Open | EntryKind::Members | EntryKind::NoOp => None,
                EntryKind::Command => match decode::<etcd::Data>(entry.body.clone()) {
                    Err(why) => return Err(format!("{} is no command: {why}", entry.index)),
                    Ok((_, Payload::Fence(revision))) => {
                        fence = fence.max(revision);
                        None
                    }
                    Ok((envelope, _)) if envelope.auth_revision < fence => None,
                    Ok((_, Payload::ClearAlarm | Payload::Rebuild(_))) => None,
                    Ok((envelope, Payload::Refusal(refusal))) => {
                        let latched = (refusal.effect == model::quota::AlarmEffect::Latch)
                            .then(|| refusal.shortage.alarm());
                        let reply = model.refuse(envelope.sequence, entry.log_time, latched);
                        let is_refused =
                            reply.is_ok_and(|it| it.result == Err(etcd::KvError::NoSpace));
                        refused.extend(envelope.sequence.filter(|_| is_refused));
                        None
                    }
                    Ok((envelope, Payload::Command(command))) => {
                        let asked = asked(envelope.wall_ms);
                        let number = envelope.sequence;
                        let reply = model.apply(number, entry.log_time, &command).ok();
                        reply.map(|reply| AppliedCommand { asked, number, command, reply })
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
        Ok(Self { model, steps, refused })
    }

    /// Every revision at which history was ever compacted, with how many
    /// entries were applied then.
    pub fn compactions(&self) -> impl Iterator<Item = (usize, Revision)> + '_ {
        let pairs = self.steps.iter().zip(self.steps.iter().skip(1)).enumerate();
        pairs.filter_map(|(place, (before, after))| {
            let compacted = after.unversioned.compacted?;
            (before.unversioned.compacted != after.unversioned.compacted)
                .then_some((place + 1, compacted))
        })
    }

    /// The final unversioned state.
    #[must_use]
    pub fn end(&self) -> Rc<Unversioned> {
        self.model.unversioned()
    }
}

/// The tag that links a log entry to its request: the history index plus 1, used as the request's wall time. No
/// other field of an entry is free to differ between equal commands, and it is a valid clock that ticks once per
/// request. It is 0 in the nodes' own proposals.
#[must_use]
pub const fn tag(place: usize) -> u64 {
    place as u64 + 1
}

fn asked(tag: u64) -> Option<usize> {
    usize::try_from(tag).ok()?.checked_sub(1)
}
