//! Replays the log of a keyspace, to find out what took effect and when.
//!
//! The replay uses the production state machine. The checkers judge its results by rules of their own.

use crate::record::applied_log::AppliedEntry;
use base::{Ballot, Revision, Time};
use bytes::Bytes;
use consensus::entry::EntryKind;
use model::contract::{DataModel, Response as _};
use model::machine::entry::{Payload, decode};
use std::collections::{BTreeMap, BTreeSet};
use zookeeper::{Attachment, Change, Command, Data, Event, Machine, Op, Outcome, Reply, Response};

/// What a keyspace's log has done.
#[derive(Clone, Default, Debug)]
pub struct Log {
    /// All changes, in order.
    pub changes: Vec<Change>,
    /// The transactions of clients, in order, also those that failed.
    pub transactions: Vec<Transaction>,
    /// Whenever a connection began or took up a session.
    pub attachments: Vec<Attachment>,
    /// The sessions that have ended, by id.
    pub ends: BTreeMap<i64, SessionEnd>,
    /// When the first entry of each leader was applied.
    pub leader_changes: Vec<Time>,
}

/// A transaction in the log.
#[derive(Clone, Debug)]
pub struct Transaction {
    /// The connection that sent it.
    pub session: Attachment,
    /// What it asked for.
    pub ops: Vec<Op>,
    /// Its result.
    pub reply: Reply,
}

/// The end of a session.
#[derive(Clone, Copy, Debug)]
pub struct SessionEnd {
    /// Its transaction.
    pub zxid: Revision,
    /// When the first node applied it, if the session expired; `None` if its client closed it.
    pub expired: Option<Time>,
}

impl Log {
    /// Replays a log. Fails if an entry cannot be decoded.
    pub fn replay(entries: &[AppliedEntry]) -> Result<Self, String> {
        let (mut log, mut machine) = (Self::default(), None);
        let (mut numbers, mut ballot) = (BTreeSet::new(), Ballot::ZERO);
        for AppliedEntry { entry, at } in entries {
            if core::mem::replace(&mut ballot, entry.ballot) != entry.ballot {
                log.leader_changes.push(at.time);
            }
            if entry.kind != EntryKind::Command {
                continue;
            }
            let unreadable = |why| format!("{} is no command: {why}", entry.index);
            let (envelope, payload) = decode::<Data>(entry.body.clone()).map_err(unreadable)?;
            let machine = machine.get_or_insert_with(|| Machine::new(envelope.keyspace));
            let before = machine.revision();
            let applied = machine.apply(entry.index, entry.log_time, &entry.body, &|| true);
            let Ok(Some(response)) = applied.map_err(unreadable)? else { continue };
            // A repeated number gets the cached response.
            let is_first = envelope.sequence.is_none_or(|number| numbers.insert(number));
            let Payload::Command(command) = payload else { continue };
            if is_first || machine.revision() > before {
                let changes = machine.changes_since(before.next());
                log.changes.extend(changes.map_err(|why| format!("{why:?}"))?);
                log.add(command, response, before, at.time);
            }
        }
        Ok(log)
    }

    /// Records a command that ran after the zxid `before`.
    fn add(&mut self, command: Command, response: Response, before: Revision, at: Time) {
        let zxid = response.revision();
        match command {
            Command::Write { session, transactions, .. } => {
                let all = transactions.into_iter().zip(response.replies);
                self.transactions.extend(all.map(|(ops, reply)| Transaction {
                    session,
                    ops,
                    reply,
                }));
            }
            Command::Connect { .. } => {
                if let Some(Outcome::Connected { id, .. }) = response.outcomes().next() {
                    self.attachments.push(Attachment { id: *id, owner: zxid });
                }
            }
            Command::Close { session } if response.is_ok() => {
                self.ends.insert(session.id, SessionEnd { zxid, expired: None });
            }
            Command::Expire { .. } => {
                for change in self.changes.iter().rev().take_while(|it| it.zxid > before) {
                    if let Event::Detached { id } = change.event {
                        self.ends.insert(id, SessionEnd { zxid, expired: Some(at) });
                    }
                }
            }
            _ => {}
        }
    }

    /// The changes up to and including this zxid.
    pub(super) fn until(&self, zxid: Revision) -> &[Change] {
        self.changes.split_at(self.changes.partition_point(|it| it.zxid <= zxid)).0
    }

    /// Each znode that a transaction has created: the operation, and the path that it got.
    pub(super) fn creations(&self) -> impl Iterator<Item = (&Transaction, &Op, &Bytes)> {
        self.transactions.iter().flat_map(|it| {
            it.ops.iter().zip(&it.reply.outcomes).filter_map(move |(op, outcome)| match outcome {
                Outcome::Created { path, .. } => Some((it, op, path)),
                _ => None,
            })
        })
    }
}

impl Transaction {
    pub(super) fn is_ok(&self) -> bool {
        !self.reply.outcomes.iter().any(|it| matches!(it, Outcome::Failed { .. }))
    }
}
