//! Turns every removed member into an attacker, regardless of how it was removed.
//!
//! The attacker keeps its connection open and requests data, both under its own ID and under an
//! alias that it announces. It starts announcing the alias while its removal is still in progress.
//! No node may respond to any of these requests.

use crate::record::{Violation, name};
use base::{GroupId, KeyspaceId, NodeId, Time};
use bytes::Bytes;
use etcd::{KeyRange, Query, RangeQuery};
use node::event::{Body, Caller, Event, Request};
use node::lane::Lane;
use node::peer::forge;
use std::collections::BTreeMap;

/// A marker in the attacker's requests. Any response echoes it, which is how responses are
/// detected.
const MARKER: u64 = 0x5eed_bad0_5eed_bad0;

/// The alias that every attacker announces.
const ALIAS: NodeId = NodeId(MARKER + 1);

/// The number of attempts per node after which an attacker gives up, so that the cluster can become
/// idle.
const ATTEMPTS_MAX: u32 = 12;

/// The state of all attackers in a run.
#[derive(Debug, Default)]
pub(in crate::world) struct ExMembers {
    /// For each node and attacker, the number of attempts since the removal and the time of the
    /// next attempt.
    attacks: BTreeMap<(usize, NodeId), (u32, Time)>,
    requests: u64,
}

impl ExMembers {
    /// Returns the attack frames to deliver to a node now, and schedules the next attempt for
    /// `next`.
    pub(in crate::world) fn frames(
        &mut self,
        node: usize,
        lane: &Lane,
        now: Time,
        next: Time,
    ) -> Vec<Event> {
        let mut frames = Vec::new();
        let Some(metadata) = lane.metadata() else { return frames };
        for attacker in metadata.members().all_removed() {
            let (attempts, due) = self.attacks.entry((node, attacker)).or_default();
            if *attempts >= ATTEMPTS_MAX || now < *due {
                continue;
            }
            *due = next;
            let votes = |group| {
                lane.holds(group) && lane.members(group).is_some_and(|it| it.votes(attacker))
            };
            let is_leaving = metadata.members().is_departing(attacker)
                || metadata.keyspaces().has_holder(attacker)
                || votes(GroupId::METADATA)
                || votes(GroupId::DEFAULT);
            *attempts += u32::from(!is_leaving);
            let senders = if is_leaving { &[ALIAS][..] } else { &[ALIAS, attacker] };
            for from in senders.iter().copied() {
                self.requests += 1;
                let query = Query::Range(RangeQuery::of(KeyRange::From(Bytes::from_static(b"0"))));
                let read =
                    Request::new(Caller::Anonymous, KeyspaceId::DEFAULT, Body::Read(query.into()));
                let announcement = forge::announcement(ALIAS, "http://alias:2380".into());
                let all = [Some(announcement), forge::request(&read, MARKER, self.requests)];
                frames.extend(all.into_iter().flatten().map(|frame| Event::Frame { from, frame }));
            }
        }
        frames
    }

    /// Returns a violation if an outgoing frame is a response to an attacker.
    pub(in crate::world) fn check(
        &self,
        node: usize,
        to: NodeId,
        frame: &Bytes,
    ) -> Option<Violation> {
        let is_attacker = to == ALIAS || self.attacks.contains_key(&(node, to));
        let is_response = is_attacker && frame.windows(8).any(|it| it == MARKER.to_le_bytes());
        let what =
            || format!("{} responded to a request from {to}, which is not a member", name(node));
        is_response.then(|| Violation::new("trust", what()))
    }
}
