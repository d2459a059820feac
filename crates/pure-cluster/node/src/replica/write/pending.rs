//! Tracks the pending writes of one group until their outcome is known.
//!
//! ```text
//!            +--this node leads---------------------------+
//!            |                                            v
//! parked ----+--sent to leader--> forwarded --position--> placed --> done
//!  ^  ^                             |                     |
//!  |  +--------not proposed---------+                     |
//!  +-----------another entry was committed at its index---+
//! ```
//!
//! A write is only retried if its previous attempt can never commit. That is certain in three
//! cases:
//!
//! - The leader reports that it did not propose the write.
//! - A different entry is committed at the write's index.
//! - The applied log reaches a later ballot without containing the write.
//!
//! In all other cases, the client gets an unknown outcome.
//!
//! An index and a ballot together identify an entry. For example, suppose that a write is placed at
//! index 8 under ballot 3, and the leader then fails. If entry 8 is applied with ballot 3, the
//! write succeeded. If it is applied with ballot 4, the new leader has overwritten the write, and
//! it is safe to propose it again.

use crate::event::{RequestError, Response};
use crate::peer::wire::{CallId, NotProposed};
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use base::time::earliest;
use base::{Ballot, Index, NodeId, RequestId, Time, mutant, sometimes};
use bytes::Bytes;
use consensus::contract::Lead;
use consensus::entry::{ENTRY_COST, Entry};
use model::UnknownOutcome;

/// The maximum number of results to cache for forwarded writes whose log position is not known yet.
const RECENT_MAX: usize = 8192;

/// The capacity that this cache keeps while it is empty. Any group may see a burst of writes, and
/// must not keep the memory for it afterwards.
const RECENT_CAPACITY: usize = 16;

/// The origin of a write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WriteOrigin {
    /// A client request.
    Client(RequestId),
    /// A housekeeping command from this node.
    Housekeeping,
    /// A command from the group's session timers, identified by its proposal number.
    Service(u64),
}

/// The outcome of a write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct WriteOutcome {
    pub(crate) owner: WriteOrigin,
    /// The index of the entry and the state machine's response, or the error.
    pub(crate) result: Result<(Index, Option<Response>), RequestError>,
}

impl WriteOutcome {
    const fn unknown(owner: WriteOrigin, why: UnknownOutcome) -> Self {
        Self { owner, result: Err(RequestError::Unknown(why)) }
    }
}

/// A write that was forwarded to the leader.
#[derive(Debug)]
struct Forwarded {
    owner: WriteOrigin,
    to: NodeId,
    /// The ballot under which the write must be proposed.
    ballot: Ballot,
    /// The command, kept in case it must be retried with another leader.
    body: Bytes,
    /// The applied index when the write was sent. The write can only be committed after this index.
    since: Index,
    /// The deadline for the former leader's response. Set when the ballot has ended and the log may
    /// contain this write, in which case only that leader knows the outcome.
    until: Option<Time>,
}

impl Forwarded {
    const fn cost(&self) -> u64 {
        (ENTRY_COST + self.body.len()) as u64
    }
}

/// A write whose log position is known.
#[derive(Debug)]
struct PlacedWrite {
    owner: WriteOrigin,
    ballot: Ballot,
    /// The command, kept for a retry in case a different entry is committed at its index.
    body: Bytes,
}

/// The pending writes of one group.
#[derive(Debug, Default)]
pub(crate) struct Writes {
    /// Writes that are not in any log, and are waiting for a leader.
    parked: VecDeque<(WriteOrigin, Bytes)>,
    /// Writes that the presumed leader rejected. They are retried after a leader change or at the
    /// given time.
    rejected: VecDeque<(Time, WriteOrigin, Bytes)>,
    /// Writes that were sent to a leader that has not reported their log position yet.
    forwarded: BTreeMap<CallId, Forwarded>,
    /// The total cost of `forwarded`, in bytes.
    forwarded_bytes: u64,
    /// A lower bound on the earliest `until` in `forwarded`.
    unknown_until: Option<Time>,
    /// Writes that have been appended to a log, by index. At most one of the writes at each index
    /// is committed.
    placed: BTreeMap<Index, Vec<PlacedWrite>>,
    /// The results of the entries applied while `forwarded` was not empty. They are needed because
    /// the leader's report of a write's position can arrive after the entry has been applied.
    recent: VecDeque<(Index, Ballot, Option<Response>)>,
    /// The latest ballot for which an entry was applied while that ballot was current.
    begun: Ballot,
    last: CallId,
}

impl Writes {
    /// Creates an empty tracker. `process` is the random ID of this process.
    pub(crate) fn new(process: u64) -> Self {
        Self { last: CallId { process, number: 0 }, ..Self::default() }
    }

    /// Returns the numbers of parked, forwarded and placed writes.
    pub(crate) fn waiting(&self) -> (usize, usize, usize) {
        let placed = self.placed.values().map(Vec::len).sum();
        (self.parked.len() + self.rejected.len(), self.forwarded.len(), placed)
    }

    /// Returns the size of the forwarded writes whose log position is not known yet, in bytes.
    pub(crate) const fn forwarded_bytes(&self) -> u64 {
        self.forwarded_bytes
    }

    /// Returns true if any write has been forwarded or proposed, and has no outcome yet.
    pub(crate) fn any_sent(&self) -> bool {
        !self.forwarded.is_empty() || !self.placed.is_empty()
    }

    /// Parks a write until a leader is known.
    pub(crate) fn park(&mut self, owner: WriteOrigin, body: Bytes) {
        sometimes!(RequestAwaitedLeader);
        self.parked.push_back((owner, body));
    }

    /// Removes and returns all parked writes, so that they can be retried.
    pub(crate) fn unpark(&mut self) -> VecDeque<(WriteOrigin, Bytes)> {
        core::mem::take(&mut self.parked)
    }

    /// Records a write that is forwarded to the leader `to` under `ballot`, and returns its call
    /// ID. `since` is the local applied index.
    pub(crate) fn forward(
        &mut self,
        owner: WriteOrigin,
        to: NodeId,
        ballot: Ballot,
        body: Bytes,
        since: Index,
    ) -> CallId {
        sometimes!(Forwarded);
        self.last.number += 1;
        let sent = Forwarded { owner, to, ballot, body, since, until: None };
        self.add_forwarded(self.last, sent);
        self.last
    }

    /// Returns the outstanding writes that were forwarded to `node`.
    pub(crate) fn forwarded_to(&self, node: NodeId) -> Vec<(CallId, Ballot, Bytes)> {
        let sent = self.forwarded.iter().filter(|(_, it)| it.to == node);
        sent.map(|(call_id, it)| (*call_id, it.ballot, it.body.clone())).collect()
    }

    /// Handles the leader's report of a forwarded write's position, which is `None` if the leader
    /// no longer knows whether it proposed the write. Returns the outcome if it is already decided.
    /// `lead` is the leader known to this replica.
    pub(crate) fn on_forwarded(
        &mut self,
        from: NodeId,
        call_id: CallId,
        place: Option<(Index, Ballot)>,
        applied: Index,
        lead: Lead,
    ) -> Option<WriteOutcome> {
        let it = self.responded(from, call_id)?;
        let lasts = lead == Lead { ballot: it.ballot, leader: Some(from) };
        let outcome = match place {
            None if lasts || it.until.is_some() => {
                Some(WriteOutcome::unknown(it.owner, UnknownOutcome::OutcomeLost))
            }
            None => {
                // The log will reveal the outcome once it reaches the next ballot.
                self.add_forwarded(call_id, it);
                None
            }
            Some((index, ballot)) if index <= applied => {
                self.recall(index, ballot, it.owner, it.body)
            }
            Some((index, ballot)) => {
                self.place(it.owner, index, ballot, it.body);
                None
            }
        };
        self.forget_recent();
        outcome
    }

    /// Handles a definite rejection of a forwarded write. A client write that reached a non-leader
    /// is retried at `after`, or when the leader changes. Any other write fails, and its outcome is
    /// returned. The node reissues its own writes if it still needs them.
    pub(crate) fn on_not_proposed(
        &mut self,
        from: NodeId,
        call_id: CallId,
        why: NotProposed,
        after: Time,
    ) -> Option<WriteOutcome> {
        let Forwarded { owner, body, .. } = self.responded(from, call_id)?;
        self.forget_recent();
        let result = match (why, owner) {
            (NotProposed::NotLeader, WriteOrigin::Client(_)) => {
                self.rejected.push_back((after, owner, body));
                return None;
            }
            (why, _) => Err(why.into()),
        };
        Some(WriteOutcome { owner, result })
    }

    fn responded(&mut self, from: NodeId, call_id: CallId) -> Option<Forwarded> {
        let waits = self.forwarded.get(&call_id).is_some_and(|it| it.to == from);
        let removed = waits.then(|| self.forwarded.remove(&call_id))??;
        self.forwarded_bytes -= removed.cost();
        Some(removed)
    }

    fn add_forwarded(&mut self, call_id: CallId, write: Forwarded) {
        self.forwarded_bytes += write.cost();
        self.forwarded.insert(call_id, write);
    }

    fn retain_forwarded(&mut self, mut keeps: impl FnMut(&mut Forwarded) -> bool) {
        self.forwarded.retain(|_, it| keeps(it));
        self.forwarded_bytes = self.forwarded.values().map(Forwarded::cost).sum();
    }

    /// Clears the cached results once no forwarded write is waiting for its position.
    fn forget_recent(&mut self) {
        if self.forwarded.is_empty() {
            self.recent.clear();
            self.recent.shrink_to(RECENT_CAPACITY);
        }
    }

    fn recall(
        &mut self,
        index: Index,
        ballot: Ballot,
        owner: WriteOrigin,
        body: Bytes,
    ) -> Option<WriteOutcome> {
        let here = || self.recent.iter().filter(|(at, ..)| *at == index);
        let found = here().find(|(_, by, _)| *by == ballot);
        let result = match found {
            Some((.., response)) => Ok((index, response.clone())),
            None if here().next().is_some() => return self.retry_or_fail(owner, body),
            None => Err(RequestError::Unknown(UnknownOutcome::OutcomeLost)),
        };
        Some(WriteOutcome { owner, result })
    }

    /// Handles a write that can never be committed. A client write is retried with the next leader.
    /// The node's own writes fail, and are reissued if they are still needed.
    fn retry_or_fail(&mut self, owner: WriteOrigin, body: Bytes) -> Option<WriteOutcome> {
        if let WriteOrigin::Client(_) = owner {
            sometimes!(WriteRetried);
            self.parked.push_back((owner, body));
            return None;
        }
        Some(WriteOutcome::unknown(owner, UnknownOutcome::LeaderChanged))
    }

    /// Records a write's log position.
    pub(crate) fn place(&mut self, owner: WriteOrigin, index: Index, ballot: Ballot, body: Bytes) {
        self.placed.entry(index).or_default().push(PlacedWrite { owner, ballot, body });
    }

    /// Returns true if this entry may belong to one of the pending writes.
    pub(crate) fn awaits(&self, entry: &Entry) -> bool {
        self.placed.contains_key(&entry.index)
            || self.forwarded.values().any(|it| it.body == entry.body)
    }

    /// Resolves the writes that were waiting for this index to be applied.
    pub(crate) fn on_applied(
        &mut self,
        index: Index,
        ballot: Ballot,
        response: Option<Response>,
        outcomes: &mut Vec<WriteOutcome>,
    ) {
        if !self.forwarded.is_empty() {
            self.recent.push_back((index, ballot, response.clone()));
            if self.recent.len() > RECENT_MAX {
                self.recent.pop_front();
            }
        }
        let Some(waiting) = self.placed.remove(&index) else { return };
        for PlacedWrite { owner, ballot: by, body } in waiting {
            let won = mutant!(WriteMatchedByIndexAlone, by == ballot, true);
            if won {
                outcomes.push(WriteOutcome { owner, result: Ok((index, response.clone())) });
            } else {
                outcomes.extend(self.retry_or_fail(owner, body));
            }
        }
    }

    /// Resolves the writes that were forwarded to earlier leaders, once an entry from the current
    /// `ballot` has been applied.
    ///
    /// Everything committed under earlier ballots precedes the first entry of a later ballot. A
    /// write that is not in the log up to `applied` has therefore failed, and can be retried. The
    /// reverse does not hold, because entries do not identify their client. An entry with the same
    /// body may belong to another client, and only the earlier leader can tell.
    pub(crate) fn on_ballot_started<'a>(
        &mut self,
        ballot: Ballot,
        applied: Index,
        entry: impl Fn(Index) -> Option<&'a Entry>,
        until: Time,
        outcomes: &mut Vec<WriteOutcome>,
    ) {
        if ballot <= self.begun {
            return;
        }
        self.begun = ballot;
        let over = |it: &Forwarded| it.ballot < ballot && it.until.is_none();
        let sent = self.forwarded.values().filter(|it| over(it));
        let Some(first) = sent.map(|it| it.since).min() else { return };
        let mut known = applied;
        let mut bodies = BTreeSet::new();
        while known > first
            && let Some(entry) = entry(known)
        {
            bodies.insert(&entry.body);
            known = known.prev();
        }
        let mut never = Vec::new();
        self.retain_forwarded(|it| {
            if !over(it) {
                return true;
            }
            let found = mutant!(LoggedWriteRetried, bodies.contains(&it.body), false);
            let may_be = it.since < known || found;
            if may_be {
                it.until = Some(until);
            } else {
                never.push((it.owner, it.body.clone()));
            }
            may_be
        });
        for (owner, body) in never {
            outcomes.extend(self.retry_or_fail(owner, body));
        }
        self.unknown_until = self.forwarded.values().filter_map(|it| it.until).min();
        self.forget_recent();
    }

    /// Handles the installation of a checkpoint at `index`. Writes that were placed at or before
    /// that index get an unknown outcome.
    pub(crate) fn on_skipped(&mut self, index: Index, outcomes: &mut Vec<WriteOutcome>) {
        let behind = self.placed.split_off(&index.next());
        for it in core::mem::replace(&mut self.placed, behind).into_values().flatten() {
            outcomes.push(WriteOutcome::unknown(it.owner, UnknownOutcome::OutcomeLost));
        }
        self.recent.clear();
    }

    /// Retries the rejected writes after a leader change.
    pub(crate) fn on_lead(&mut self) {
        self.retry_rejected(|_| true);
    }

    /// Handles possible message loss to or from `peer`. Writes that only that peer could have
    /// resolved get an unknown outcome.
    pub(crate) fn on_lost(&mut self, peer: NodeId, outcomes: &mut Vec<WriteOutcome>) {
        if self.unknown_until.is_some() {
            self.give_up(|it| it.to == peer && it.until.is_some(), outcomes);
        }
    }

    /// Expires unresolved writes and retries rejected ones. As long as the former leader is still
    /// sending heartbeats, the deadline for its writes is extended to `again`.
    pub(crate) fn on_timeout(
        &mut self,
        group_time: Time,
        again: Time,
        heard: impl Fn(NodeId) -> bool,
        outcomes: &mut Vec<WriteOutcome>,
    ) {
        if self.unknown_until.is_some_and(|unknown_until| unknown_until <= group_time) {
            for it in self.forwarded.values_mut().filter(|it| heard(it.to)) {
                it.until = it.until.map(|until| until.max(again));
            }
            self.give_up(|it| it.until.is_some_and(|until| until <= group_time), outcomes);
        }
        self.retry_rejected(|after| after <= group_time);
    }

    /// Returns the time at which [`Writes::on_timeout`] must next be called.
    pub(crate) fn deadline(&self) -> Option<Time> {
        earliest(self.unknown_until, self.rejected.iter().map(|(after, ..)| *after).min())
    }

    fn give_up(&mut self, gone: impl Fn(&Forwarded) -> bool, outcomes: &mut Vec<WriteOutcome>) {
        let mut parked = core::mem::take(&mut self.parked);
        self.retain_forwarded(|it| {
            let gone = gone(it);
            if gone {
                sometimes!(OutcomeUnknown);
                let lost = WriteOutcome::unknown(it.owner, UnknownOutcome::LeaderChanged);
                let again = (it.owner, it.body.clone());
                mutant!(UnknownOutcomeRetried, outcomes.push(lost), parked.push_back(again));
            }
            !gone
        });
        self.parked = parked;
        self.unknown_until = self.forwarded.values().filter_map(|it| it.until).min();
        self.forget_recent();
    }

    fn retry_rejected(&mut self, due: impl Fn(Time) -> bool) {
        for (after, owner, body) in core::mem::take(&mut self.rejected) {
            if due(after) {
                sometimes!(WriteRetried);
                self.parked.push_back((owner, body));
            } else {
                self.rejected.push_back((after, owner, body));
            }
        }
    }

    /// Drops the writes that belong to the given requests, and returns those that were never
    /// proposed.
    pub(crate) fn forget(&mut self, requests: &BTreeSet<RequestId>) -> BTreeSet<RequestId> {
        let gone =
            |owner: &WriteOrigin| matches!(owner, WriteOrigin::Client(id) if requests.contains(id));
        let mut never = BTreeSet::new();
        let mut keeps = |owner: &WriteOrigin| match owner {
            WriteOrigin::Client(id) if requests.contains(id) => !never.insert(*id),
            _ => true,
        };
        self.parked.retain(|(owner, _)| keeps(owner));
        self.rejected.retain(|(_, owner, _)| keeps(owner));
        self.retain_forwarded(|it| !gone(&it.owner));
        self.placed.retain(|_, waiting| {
            waiting.retain(|it| !gone(&it.owner));
            !waiting.is_empty()
        });
        never
    }

    /// Returns true if any write is waiting for a leader.
    pub(crate) fn any_parked(&self) -> bool {
        !self.parked.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::Unavailable;

    const LEADER: NodeId = NodeId(1);
    const BALLOT: Ballot = Ballot::new(3, LEADER);
    const CLIENT: WriteOrigin = WriteOrigin::Client(RequestId(7));

    fn applied(writes: &mut Writes, index: u64, ballot: Ballot) -> Vec<WriteOutcome> {
        let mut outcomes = Vec::new();
        writes.on_applied(Index(index), ballot, None, &mut outcomes);
        outcomes
    }

    const BODY: Bytes = Bytes::from_static(b"put");
    /// The original leader. `NEXT` is the ballot of its successor.
    const LEAD: Lead = Lead { ballot: BALLOT, leader: Some(LEADER) };
    const NEXT: Ballot = Ballot::new(4, NodeId(2));

    #[test]
    fn only_the_write_whose_ballot_is_applied_at_its_index_succeeds() {
        let mut writes = Writes::new(1);
        writes.place(CLIENT, Index(5), BALLOT, BODY);
        writes.place(WriteOrigin::Housekeeping, Index(5), Ballot::new(2, NodeId(2)), BODY);
        assert_eq!(
            applied(&mut writes, 5, BALLOT),
            [
                WriteOutcome { owner: CLIENT, result: Ok((Index(5), None)) },
                WriteOutcome {
                    owner: WriteOrigin::Housekeeping,
                    result: Err(RequestError::Unknown(UnknownOutcome::LeaderChanged))
                },
            ]
        );
        assert_eq!(applied(&mut writes, 5, BALLOT), []);
        assert!(!writes.any_parked());
    }

    #[test]
    fn a_write_whose_entry_was_overwritten_is_parked_for_a_retry() {
        let mut writes = Writes::new(1);
        writes.place(CLIENT, Index(5), BALLOT, BODY);
        assert_eq!(applied(&mut writes, 5, NEXT), []);
        assert_eq!(writes.unpark(), [(CLIENT, BODY)]);
        // The same applies if the position is reported after the index was applied.
        let id = writes.forward(CLIENT, LEADER, BALLOT, BODY, Index(5));
        assert_eq!(applied(&mut writes, 6, NEXT), []);
        let place = Some((Index(6), BALLOT));
        assert_eq!(writes.on_forwarded(LEADER, id, place, Index(6), LEAD), None);
        assert_eq!(writes.unpark(), [(CLIENT, BODY)]);
    }

    #[test]
    fn a_forwarded_write_completes_if_its_position_arrives_after_it_is_applied() {
        let mut writes = Writes::new(1);
        let id = writes.forward(CLIENT, LEADER, BALLOT, BODY, Index(3));
        assert_eq!(applied(&mut writes, 4, BALLOT), []);
        let place = Some((Index(4), BALLOT));
        let outcome = writes.on_forwarded(LEADER, id, place, Index(4), LEAD);
        assert_eq!(outcome, Some(WriteOutcome { owner: CLIENT, result: Ok((Index(4), None)) }));
    }

    /// Starts the next ballot with a fully applied log that contains these bodies after index
    /// `base`.
    fn begin(writes: &mut Writes, base: u64, bodies: &[&'static [u8]]) -> Vec<WriteOutcome> {
        let entry = |(index, body): (u64, &&'static [u8])| Entry {
            index: Index(index),
            ballot: BALLOT,
            kind: consensus::entry::EntryKind::Command,
            log_time: 0,
            body: Bytes::from_static(body),
        };
        let log: Vec<Entry> = (base + 1..).zip(bodies).map(entry).collect();
        let applied = Index(base + log.len() as u64);
        let at = |index| log.iter().find(|entry| entry.index == index);
        let mut outcomes = Vec::new();
        writes.on_ballot_started(NEXT, applied, at, Time(5), &mut outcomes);
        outcomes
    }

    #[test]
    fn a_forwarded_write_missing_from_the_log_at_a_leader_change_is_retried() {
        let mut writes = Writes::new(1);
        let id = writes.forward(CLIENT, LEADER, BALLOT, BODY, Index(3));
        writes.forward(WriteOrigin::Housekeeping, LEADER, BALLOT, BODY, Index(3));
        let mut outcomes = Vec::new();
        writes.on_lost(LEADER, &mut outcomes);
        assert_eq!((outcomes, writes.deadline()), (Vec::new(), None), "the outcome is still open");
        let next = Lead { ballot: NEXT, leader: None };
        assert_eq!(writes.on_forwarded(LEADER, id, None, Index(3), next), None, "still open");
        // An entry that was applied before the write was sent belongs to a different write.
        let outcomes = begin(&mut writes, 2, &[b"put", b"else", b""]);
        assert_eq!(
            outcomes,
            [WriteOutcome {
                owner: WriteOrigin::Housekeeping,
                result: Err(RequestError::Unknown(UnknownOutcome::LeaderChanged))
            }]
        );
        assert_eq!(writes.unpark(), [(CLIENT, BODY)]);
        let late = writes.on_forwarded(LEADER, id, Some((Index(9), BALLOT)), Index(5), LEAD);
        assert_eq!((late, writes.waiting()), (None, (0, 0, 0)));
    }

    #[test]
    fn a_write_that_may_be_in_the_log_has_an_unknown_outcome_once_its_leader_is_lost() {
        let lost = [WriteOutcome {
            owner: CLIENT,
            result: Err(RequestError::Unknown(UnknownOutcome::LeaderChanged)),
        }];
        let outcomes =
            |base, bodies: &[&'static [u8]], end: fn(&mut Writes, &mut Vec<WriteOutcome>)| {
                let mut writes = Writes::new(1);
                let id = writes.forward(CLIENT, LEADER, BALLOT, BODY, Index(3));
                assert_eq!(begin(&mut writes, base, bodies), []);
                assert_eq!((writes.deadline(), writes.any_parked()), (Some(Time(5)), false));
                let mut outcomes = Vec::new();
                end(&mut writes, &mut outcomes);
                let late = writes.on_forwarded(LEADER, id, None, Index(0), LEAD);
                assert_eq!(late.is_none(), !outcomes.is_empty());
                assert!(!writes.any_parked());
                assert_eq!(writes.forwarded_bytes(), 0);
                outcomes
            };
        let same: &[&[u8]] = &[b"put", b""];
        assert_eq!(
            outcomes(3, same, |writes, outcomes| writes.on_timeout(
                Time(4),
                Time(9),
                |_| false,
                outcomes
            )),
            []
        );
        assert_eq!(
            outcomes(3, same, |writes, outcomes| writes.on_timeout(
                Time(5),
                Time(9),
                |_| false,
                outcomes
            )),
            lost
        );
        let forgotten: &[&[u8]] = &[b""];
        let late = outcomes(4, forgotten, |writes, outcomes| {
            writes.on_timeout(Time(5), Time(9), |node| node == LEADER, outcomes);
            writes.on_timeout(Time(9), Time(13), |node| node == LEADER, outcomes);
            assert_eq!(writes.deadline(), Some(Time(13)));
        });
        assert_eq!(late, [], "the former leader is still alive");
        assert_eq!(outcomes(3, same, |writes, outcomes| writes.on_lost(NodeId(2), outcomes)), []);
        assert_eq!(
            outcomes(4, forgotten, |writes, outcomes| writes.on_lost(LEADER, outcomes)),
            lost
        );
    }

    #[test]
    fn a_not_leader_rejection_is_retried_after_a_delay_or_a_leader_change() {
        let mut writes = Writes::new(1);
        let id = writes.forward(CLIENT, LEADER, BALLOT, BODY, Index(3));
        let why = NotProposed::NotLeader;
        assert_eq!(writes.on_not_proposed(NodeId(3), id, why, Time(5)), None, "wrong sender");
        assert_eq!(writes.deadline(), None);
        assert_eq!(writes.on_not_proposed(LEADER, id, why, Time(5)), None);
        assert_eq!((writes.deadline(), writes.any_parked()), (Some(Time(5)), false));
        let mut outcomes = Vec::new();
        writes.on_timeout(Time(5), Time(9), |_| false, &mut outcomes);
        assert_eq!((outcomes, writes.unpark()), (Vec::new(), VecDeque::from([(CLIENT, BODY)])));

        let id = writes.forward(CLIENT, LEADER, BALLOT, BODY, Index(3));
        assert_eq!(writes.on_not_proposed(LEADER, id, why, Time(9)), None);
        writes.on_lead();
        assert_eq!(writes.unpark(), [(CLIENT, BODY)], "the write is retried immediately");
    }

    #[test]
    fn a_busy_or_no_space_rejection_fails_the_write_without_a_retry() {
        let mut writes = Writes::new(1);
        for (why, rejected) in [
            (NotProposed::Busy, RequestError::Unavailable(Unavailable::TooManyRequests)),
            (NotProposed::NoSpace, RequestError::Unavailable(Unavailable::NoSpace)),
        ] {
            let id = writes.forward(CLIENT, LEADER, BALLOT, BODY, Index(3));
            let outcome = writes.on_not_proposed(LEADER, id, why, Time(5));
            assert_eq!(outcome, Some(WriteOutcome { owner: CLIENT, result: Err(rejected) }));
        }
        assert_eq!(writes.waiting(), (0, 0, 0));
    }

    #[test]
    fn dropping_writes_returns_those_that_were_never_proposed() {
        let mut writes = Writes::new(1);
        writes.park(CLIENT, Bytes::new());
        writes.place(WriteOrigin::Client(RequestId(8)), Index(1), BALLOT, BODY);
        let id = writes.forward(WriteOrigin::Client(RequestId(9)), LEADER, BALLOT, BODY, Index(3));
        assert_eq!(writes.on_not_proposed(LEADER, id, NotProposed::NotLeader, Time(5)), None);
        writes.forward(WriteOrigin::Client(RequestId(10)), LEADER, BALLOT, BODY, Index(3));
        let requests: BTreeSet<RequestId> = (7..=10).map(RequestId).collect();
        assert_eq!(writes.forget(&requests), BTreeSet::from([RequestId(7), RequestId(9)]));
        assert!(!writes.any_parked());
        assert_eq!(writes.deadline(), None);
        assert_eq!(applied(&mut writes, 1, BALLOT), []);
    }
}
