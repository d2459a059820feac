//! Implements `Observe`, which reports every leader of an election and every proclaimed value, in order. When a
//! leader's key is deleted, its successor is read at that exact revision, so short-lived leaders are not missed.

use crate::etcd::error::Status;
use crate::etcd::recipe::{self, Asked, Next, Outcome, Watch, one_of, queue, read, replies};
use alloc::vec;
use alloc::vec::Vec;
use base::Revision;
use bytes::Bytes;
use core::convert::Infallible;
use kv::command::{Changes, KeyRange, KeyValue, KvError, OpReply, RangeQuery, Reply};

/// The state machine of one `Observe` call.
#[derive(Debug)]
pub struct Observer {
    name: Bytes,
    /// The revision at which the leader is read; `None` is the newest.
    at: Option<Revision>,
    /// Whether there is a leader. If so, only its key is watched.
    led: bool,
    /// The create and mod revisions of the key that was reported last.
    told: Option<(Revision, Revision)>,
    asked: Asked,
}

/// An observed leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Seen {
    /// The leader's key and value.
    pub kv: KeyValue,
    /// The revision of the observation.
    pub revision: Revision,
}

impl Observer {
    /// Follows the election of this name.
    #[must_use]
    pub fn new(name: &[u8]) -> Self {
        let name = Bytes::copy_from_slice(name);
        Self { name, at: None, led: false, told: None, asked: Asked::default() }
    }

    /// Returns the first action.
    pub fn begin(&mut self) -> Next<Infallible> {
        self.look(None)
    }

    /// Returns the next action. The caller first sends what was appended to `seen`.
    pub fn step(&mut self, said: Outcome, seen: &mut Vec<Seen>) -> Next<Infallible> {
        match said {
            Outcome::Reply(reply) => self.on_leader(reply, seen),
            Outcome::Changes(changes) => self.on_changes(&changes, seen),
            Outcome::Lost => self.look(None),
            Outcome::Error(why) => {
                let again = self.asked.again(why);
                again.unwrap_or_else(|| Next::End(Err(recipe::refused(why))))
            }
        }
    }

    fn look(&mut self, at: Option<Revision>) -> Next<Infallible> {
        self.at = at;
        self.asked.ask(read([RangeQuery { revision: at, ..one_of(queue(&self.name), false) }]))
    }

    fn on_leader(&mut self, reply: Reply, seen: &mut Vec<Seen>) -> Next<Infallible> {
        if matches!(reply.result, Err(KvError::Compacted { .. })) && self.at.is_some() {
            return self.look(None);
        }
        let revision = self.at.unwrap_or(reply.revision);
        let found = match replies(reply).map(|(_, mut replies)| replies.pop()) {
            Ok(Some(OpReply::Range(found))) => found,
            Ok(_) => return Next::End(Err(Status::WRONG_ANSWER)),
            Err(why) => return Next::End(Err(why)),
        };
        let leader = found.kvs.into_iter().next();
        self.led = leader.is_some();
        let range = match leader {
            Some(kv) => {
                let range = KeyRange::One(kv.key.clone());
                self.tell(Seen { kv, revision }, seen);
                range
            }
            None => queue(&self.name),
        };
        Next::Watch(Watch { ranges: vec![range], from: revision.next(), no_put: false })
    }

    fn on_changes(&mut self, all: &[Changes], seen: &mut Vec<Seen>) -> Next<Infallible> {
        for Changes { revision, changes } in all {
            for change in changes.iter() {
                if !self.led || change.deleted {
                    return self.look(Some(*revision));
                }
                self.tell(Seen { kv: change.kv.clone().into(), revision: *revision }, seen);
            }
        }
        Next::Listen
    }

    fn tell(&mut self, now: Seen, seen: &mut Vec<Seen>) {
        let this = Some((now.kv.create, now.kv.modified));
        if self.told != this {
            self.told = this;
            seen.push(now);
        }
    }
}
