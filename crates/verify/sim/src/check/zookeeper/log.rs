//! Replays the log of a ZooKeeper keyspace on the reference model, to determine what took effect
//! and when.

use crate::record::applied_log::AppliedEntry;
use crate::record::describe::zk;
use crate::reference::log::{Logged, commands};
use crate::reference::zookeeper::ZooKeeperModel;
use base::{Ballot, Revision, Time};
use bytes::Bytes;
use core::fmt;
use model::contract::DataModel as _;
use std::collections::BTreeMap;
use zookeeper::{Attachment, Change, Command, Data, Event, Op, Outcome, Reply, Response};

/// The effects of a keyspace's log.
#[derive(Clone, Default, Debug)]
pub struct Log {
    /// The commands that were executed, in order.
    pub commands: Vec<Logged<Command>>,
    /// All changes, in order.
    pub changes: Vec<Change>,
    /// The client transactions in log order, including those that failed.
    pub transactions: Vec<Transaction>,
    /// Every attachment of a new or resumed session to a connection.
    pub attachments: Vec<Attachment>,
    /// The sessions that have ended, keyed by session ID.
    pub ends: BTreeMap<i64, SessionEnd>,
    /// The times when each leader's first entry was applied.
    pub leader_changes: Vec<Time>,
}

/// A transaction in the log.
#[derive(Clone, Debug)]
pub struct Transaction {
    /// The session and connection that sent the transaction.
    pub session: Attachment,
    /// The requested operations.
    pub ops: Vec<Op>,
    /// The result of the transaction.
    pub reply: Reply,
}

impl fmt::Display for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { session, ops, reply } = self;
        write!(f, "{} in {}: {}", zk::ops(ops), zk::session(*session), zk::reply(reply))
    }
}

/// The end of a session.
#[derive(Clone, Copy, Debug)]
pub struct SessionEnd {
    /// The zxid of the transaction that ended the session.
    pub zxid: Revision,
    /// The time when the expiry was first applied, or `None` if the client closed the session.
    pub expired: Option<Time>,
}

impl Log {
    /// Replays a log. Fails if an entry cannot be decoded, or if the production state machine and
    /// the model disagree.
    pub fn replay(entries: &[AppliedEntry]) -> Result<Self, String> {
        let mut log = Self::default();
        let mut ballot = Ballot::ZERO;
        for AppliedEntry { entry, at } in entries {
            if core::mem::replace(&mut ballot, entry.ballot) != entry.ballot {
                log.leader_changes.push(at.time);
            }
        }
        let mut model = ZooKeeperModel::default();
        let mut data = Data::default();
        for logged in commands::<Data>(entries)?.into_iter().filter(|it| it.repeats.is_none()) {
            let before = model.zxid();
            let response = model.apply(&logged.command, logged.log_time);
            log.changes.extend_from_slice(model.changes_after(before));
            // The checkers use the model's results, so verify that the production code produces the
            // same ones.
            data.sessions_mut().into_iter().for_each(model::session::Sessions::begin_entry);
            let real =
                data.apply(&logged.command, logged.log_time, &|| true, &mut data.meter()).response;
            let changes = data.changes_since(before.next()).map_err(|why| {
                format!("the state machine cannot list its changes before zxid {}", why.oldest.0)
            })?;
            if real != response || !changes.eq(model.changes_after(before).iter().cloned()) {
                return Err(format!(
                    "the state machine and the reference model produced different responses or \
                     changes\n    command: {}\n    state machine: {}\n    model: {}",
                    zk::command(&logged.command),
                    zk::response(&real),
                    zk::response(&response)
                ));
            }
            log.add(logged.command.clone(), response, before, logged.at);
            log.commands.push(logged);
        }
        Ok(log)
    }

    /// Records a command that was executed after zxid `before`.
    fn add(&mut self, command: Command, response: Response, before: Revision, at: Time) {
        let zxid = response.replies.last().map_or(before, |it| it.zxid);
        match command {
            Command::Write { session, transactions, .. }
            | Command::WriteQuotas { session, transactions, .. }
            | Command::WriteQuotasV4 { session, transactions, .. } => {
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
            Command::Close { session } if response.failure().is_none() => {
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

    /// Returns the changes up to and including `zxid`.
    pub(super) fn until(&self, zxid: Revision) -> &[Change] {
        self.changes.split_at(self.changes.partition_point(|it| it.zxid <= zxid)).0
    }

    /// Returns every znode creation as its transaction, its operation and the resulting path.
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
