//! Turns every removed member into an attacker, however it was removed.
//!
//! The attacker keeps its link and requests data, both under its own id and under a second one that it announces. It begins to
//! announce that id while its removal is still in progress. No node may answer any of these requests.

use crate::record::{Violation, name};
use base::{GroupId, KeyspaceId, NodeId, Time};
use bytes::Bytes;
use etcd::{KeyRange, Query, RangeQuery};
use node::event::{Body, Caller, Event, Request};
use node::lane::Lane;
use node::peer::forge;
use std::collections::BTreeMap;

/// Appears in the attacker's requests, and so in any response to them.
const MARKER: u64 = 0x5eed_bad0_5eed_bad0;

/// The second id of every attacker.
const ALIAS: NodeId = NodeId(MARKER + 1);

/// An attacker gives up after so many attempts at one node, so that the cluster can become idle.
const ATTEMPTS_MAX: u32 = 12;

/// The attacks of one run.
#[derive(Debug, Default)]
pub(in crate::world) struct ExMembers {
    /// For each node and attacker, the attempts since the removal and the time of the next one.
    attacks: BTreeMap<(usize, NodeId), (u32, Time)>,
    requests: u64,
}

impl ExMembers {
    /// The frames that arrive at a node now. The next ones follow at `next`.
    pub(in crate::world) fn frames(
        &mut self,
        node: usize,
        lane: &Lane,
        now: Time,
        next: Time,
    ) -> Vec<Event> {
        let mut frames = Vec::new();
        let Some(metadata) = lane.metadata() else { return frames };
        for attacker in metadata.members().all_gone() {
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

    /// Checks a frame that a node sends.
    pub(in crate::world) fn check(
        &self,
        node: usize,
        to: NodeId,
        frame: &Bytes,
    ) -> Option<Violation> {
        let is_attacker = to == ALIAS || self.attacks.contains_key(&(node, to));
        let is_response = is_attacker && frame.windows(8).any(|it| it == MARKER.to_le_bytes());
        let what =
            || format!("{} has answered a request from {to}, which is not a member", name(node));
        is_response.then(|| Violation::new("trust", what()))
    }
}
