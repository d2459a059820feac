//! A naive reference model of an etcd keyspace. It keeps a full copy of the state for every
//! revision, and shares no code with the real store.

mod draft;
mod select;
mod space;
mod unversioned;

use crate::record::history::{Batch, SequenceNumber};
use base::Revision;
use base::limits::SEQUENCE_REPLY_BYTES_MAX;
use bytes::Bytes;
use etcd::{AlarmKind, Change, Command, KeyValue, KvError, OpResult, Query};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

pub use select::inside;
pub use space::needs_space;
pub use unversioned::Unversioned;

use draft::ModelView;
use select::Pairs;
use space::size;

/// The complete history of a keyspace.
#[derive(Clone, Debug)]
pub struct EtcdModel {
    /// The state at revision 1, 2, 3 and so on.
    states: Vec<Pairs>,
    /// All watch events, starting at revision 2.
    history: Vec<Batch>,
    unversioned: Rc<Unversioned>,
    /// Each client's last sequence number and cached reply.
    last: BTreeMap<u64, (u64, Option<etcd::Response>)>,
}

impl Default for EtcdModel {
    fn default() -> Self {
        Self {
            states: vec![Pairs::new()],
            history: Vec::new(),
            unversioned: Rc::default(),
            last: BTreeMap::new(),
        }
    }
}

impl EtcdModel {
    /// Returns the current revision.
    #[must_use]
    pub fn revision(&self) -> Revision {
        Revision(self.states.len() as u64)
    }

    /// Returns the current leases, alarms and compaction revision.
    #[must_use]
    pub fn unversioned(&self) -> Rc<Unversioned> {
        Rc::clone(&self.unversioned)
    }

    /// Returns the changes of every revision after the first.
    #[must_use]
    pub fn history(&self) -> &[Batch] {
        &self.history
    }

    /// Returns the keys attached to a lease at a revision.
    #[must_use]
    pub fn attached_keys(&self, at: Revision, lease: i64) -> Vec<Bytes> {
        let pairs =
            self.view(at, &self.unversioned).state(at).into_iter().flat_map(BTreeMap::values);
        pairs.filter(|kv| kv.lease == lease).map(|kv| kv.key.clone()).collect()
    }

    /// Applies a command, unless its sequence number marks it as a duplicate.
    pub fn apply(
        &mut self,
        number: SequenceNumber,
        log_time: u64,
        command: &Command,
    ) -> Result<etcd::Response, model::BadRequest> {
        self.once(number, log_time, |model| model.run(log_time, command))
    }

    /// Applies a log entry that rejects a write for lack of space, unless its sequence number marks
    /// it as a duplicate.
    pub fn reject(
        &mut self,
        number: SequenceNumber,
        log_time: u64,
        latched: Option<etcd::Alarm>,
    ) -> Result<etcd::Response, model::BadRequest> {
        self.once(number, log_time, |model| {
            Rc::make_mut(&mut model.unversioned).alarms.extend(latched);
            etcd::Response { revision: model.revision(), result: Err(KvError::NoSpace) }
        })
    }

    fn once(
        &mut self,
        number: SequenceNumber,
        log_time: u64,
        run: impl FnOnce(&mut Self) -> etcd::Response,
    ) -> Result<etcd::Response, model::BadRequest> {
        let Some((client, number)) = number else { return Ok(run(self)) };
        let (last, kept) = self.last.get(&client).cloned().unwrap_or_default();
        if number == last + 1 {
            let reply = run(self);
            let kept = (size(&reply) <= SEQUENCE_REPLY_BYTES_MAX).then(|| reply.clone());
            self.last.insert(client, (number, kept));
            return Ok(reply);
        }
        if number == last
            && let Some(reply) = kept
        {
            if let Ok(OpResult::LeaseGrant { id, .. }) = &reply.result {
                Rc::make_mut(&mut self.unversioned).renew(*id, log_time);
            }
            return Ok(reply);
        }
        let again = number <= last && number > 0;
        Err(if again { model::BadRequest::SequenceOld } else { model::BadRequest::SequenceGap })
    }

    fn run(&mut self, log_time: u64, command: &Command) -> etcd::Response {
        let result = self.rejected(command).map_or_else(|| self.act(log_time, command), Err);
        etcd::Response { revision: self.revision(), result }
    }

    fn rejected(&self, command: &Command) -> Option<KvError> {
        (self.has_alarm(AlarmKind::NoSpace) && needs_space(command)).then_some(KvError::NoSpace)
    }

    fn has_alarm(&self, kind: AlarmKind) -> bool {
        self.unversioned.alarms.iter().any(|alarm| alarm.kind == kind)
    }

    fn act(&mut self, log_time: u64, command: &Command) -> Result<OpResult, KvError> {
        let now = self.revision();
        match command {
            Command::Put(_) | Command::DeleteRange(_) | Command::Txn(_) => {
                let (changes, reply) = self.view(now, &self.unversioned).run(command)?;
                self.push(changes);
                Ok(reply)
            }
            Command::Compact(it)
                if it.revision == now
                    && self.unversioned.compacted == Some(now)
                    && self.has_alarm(AlarmKind::NoSpace) =>
            {
                Ok(OpResult::Compact)
            }
            Command::Compact(it) => {
                if self.unversioned.compacted.is_some_and(|last| it.revision <= last) {
                    return Err(KvError::Compacted { oldest: self.unversioned.oldest() });
                }
                if it.revision > now {
                    return Err(KvError::FutureRevision);
                }
                Rc::make_mut(&mut self.unversioned).compacted = Some(it.revision);
                Ok(OpResult::Compact)
            }
            Command::LeaseGrant(it) => {
                if it.id == 0 || self.unversioned.leases.contains_key(&it.id) {
                    return Err(KvError::LeaseExists);
                }
                let unversioned = Rc::make_mut(&mut self.unversioned);
                unversioned.leases.insert(it.id, it.ttl_s);
                unversioned.renew(it.id, log_time);
                Ok(OpResult::LeaseGrant { id: it.id, ttl_s: it.ttl_s })
            }
            Command::LeaseRevoke { id } => {
                self.end(*id).then_some(OpResult::LeaseRevoke).ok_or(KvError::LeaseNotFound)
            }
            Command::LeaseExpire { ids } => {
                let over = |model: &Self, id| {
                    model.unversioned.over.get(&id).is_some_and(|at| *at <= log_time)
                };
                let mut ended = ids.clone();
                ended.retain(|id| over(self, *id) && self.end(*id));
                Ok(OpResult::LeaseExpire { ended })
            }
            Command::LeaseRenew { new_leader, ids } => {
                let unversioned = Rc::make_mut(&mut self.unversioned);
                if *new_leader {
                    let all: BTreeSet<i64> = unversioned.leases.keys().copied().collect();
                    all.difference(&unversioned.fixed.clone())
                        .for_each(|id| unversioned.renew(*id, log_time));
                    unversioned.fixed = all;
                }
                ids.iter().for_each(|id| unversioned.renew(*id, log_time));
                Ok(OpResult::LeaseRenew)
            }
            Command::Alarm(it) => {
                let alarms = &mut Rc::make_mut(&mut self.unversioned).alarms;
                let done = if it.raise {
                    alarms.insert(it.alarm);
                    true
                } else {
                    alarms.remove(&it.alarm)
                };
                Ok(OpResult::Alarm(done.then_some(it.alarm).into_iter().collect()))
            }
        }
    }

    /// Removes a lease and its keys. Returns false if the lease does not exist.
    fn end(&mut self, id: i64) -> bool {
        let now = self.revision();
        if Rc::make_mut(&mut self.unversioned).leases.remove(&id).is_none() {
            return false;
        }
        let mut draft = self.view(now, &self.unversioned).draft();
        self.attached_keys(now, id).into_iter().for_each(|key| draft.remove(&key));
        self.push(draft.changes);
        true
    }

    /// Records the changes as a new revision, unless there are none.
    fn push(&mut self, changes: Vec<Change>) {
        if changes.is_empty() {
            return;
        }
        let mut pairs = self.states.last().cloned().unwrap_or_default();
        for Change { kv, deleted, .. } in &changes {
            if *deleted {
                pairs.remove(kv.key());
            } else {
                let kv = KeyValue::from(kv.clone());
                pairs.insert(kv.key.clone(), kv.into());
            }
        }
        self.history.push((self.revision().next(), changes));
        self.states.push(pairs);
    }

    /// Evaluates a query at revision `at`, with the given unversioned state.
    #[must_use]
    pub fn read(&self, at: Revision, unversioned: &Unversioned, query: &Query) -> etcd::Response {
        let view = self.view(at, unversioned);
        let result = match query {
            Query::Range(query) => view
                .outside(query)
                .map_or_else(|| Ok(OpResult::Range(view.draft().range(query))), Err),
            Query::Txn(txn) => view.run(&Command::Txn(txn.clone())).map(|(_, reply)| reply),
            other => unreachable!("not a key-value query: {other:?}"),
        };
        etcd::Response { revision: at, result }
    }

    fn view<'a>(&'a self, at: Revision, unversioned: &'a Unversioned) -> ModelView<'a> {
        ModelView { states: &self.states, at, unversioned }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::generate;
    use ::model::contract::DataModel;
    use base::prng::Prng;
    use base::{Index, KeyspaceId};
    use etcd::{Alarm, AlarmChange, Compact, LeaseGrant};
    use model::Envelope;

    /// Generates a random command of any kind, using only a few lease IDs.
    fn command(prng: &mut Prng, value: &str, known: Revision) -> Command {
        let id = prng.between(1, 4).cast_signed();
        let alarm = Alarm { member: 1, kind: AlarmKind::NoSpace };
        match prng.below(21) {
            0 => Command::LeaseGrant(LeaseGrant { id, ttl_s: id.cast_unsigned() }),
            1 => Command::LeaseRevoke { id },
            2 => Command::LeaseExpire { ids: vec![id, 3] },
            3 => {
                let revision = Revision(prng.between(known.0.saturating_sub(9), known.0 + 1));
                Command::Compact(Compact { revision, physical: false })
            }
            5 => Command::LeaseRenew { new_leader: prng.chance(1, 2), ids: vec![id] },
            4 => Command::Alarm(AlarmChange { alarm, raise: prng.chance(1, 4) }),
            _ => generate::command(prng, 3, value, &[1, 2, 3, 4]),
        }
    }

    /// Compares the reference model with the real state machine after every command.
    #[test]
    fn reference_model_agrees_with_the_state_machine() {
        let mut prng = Prng::new(1);
        let mut machine = etcd::Machine::new(KeyspaceId(1));
        let mut model = EtcdModel::default();
        for index in 1..4_000 {
            let command = command(&mut prng, &format!("v{index}"), model.revision());
            let number =
                prng.chance(1, 4).then(|| (prng.below(2), prng.between(1, 1 + index / 20)));
            let envelope =
                Envelope { keyspace: KeyspaceId(1), sequence: number, ..Envelope::default() };
            let body = ::model::machine::entry::encode::<etcd::Data>(&envelope, &command);
            let log_time = index * 100;
            let reply = machine.apply(Index(index), log_time, &body, &|| true).unwrap();
            assert_eq!(
                reply,
                model.apply(number, log_time, &command).map(Some).map_err(Into::into),
                "{command:?}"
            );
            assert_eq!(machine.store.compacted(), model.unversioned.compacted);
            let query = Query::Range(generate::range(&mut prng, 3, model.revision()));
            let wanted = model.read(model.revision(), &model.unversioned, &query);
            assert_eq!(machine.query(&query), wanted, "{query:?}");
        }
        assert!(model.revision() > Revision(1_000));
    }
}
