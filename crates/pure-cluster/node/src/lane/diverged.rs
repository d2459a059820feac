//! Isolates a node whose committed entries conflict with those of a quorum (see
//! [`crate::state::timeline`]).
//!
//! Such a node may have the only copy of some acknowledged writes, so it must not overwrite its
//! data with that of its peers. It must not serve its data either. It only reports its status.

use super::Lane;
use crate::control::failure_detector::on_link;
use crate::event::{
    Action, Body, ClientInput, ClientOutput, CloseReason, Consistency, Event, NO_TERM, Request,
    RequestError, StateQuery, WatchEvent,
};
use alloc::string::String;
use alloc::vec::Vec;
use base::{GroupId, NodeId, Time};
use model::Unavailable;

/// The error returned to clients. It indicates that the request had no effect, so clients retry on
/// another member.
pub(super) const REJECTION: RequestError = RequestError::Unavailable(Unavailable::NoLeader);

impl Lane {
    /// Returns true if this node has diverged, or is fenced until the cluster accepts its new
    /// address.
    pub(super) fn is_isolated(&self) -> bool {
        self.has_diverged() || self.host.start_status.is_fenced
    }

    /// Disconnects this node from its peers, and fails all pending requests and watches.
    pub(super) fn on_diverged(&mut self, now: Time, why: String, out: &mut Vec<Action>) {
        self.control.repair.on_diverged(why, out);
        for peer in self.host.net.peers.ids().collect::<Vec<NodeId>>() {
            on_link(&mut self.host, now, peer, false, out);
        }
        for group in self.host.groups.iter().map(|(group, _)| group).collect::<Vec<GroupId>>() {
            let waiting = self.host.requests.of(group).into_iter().collect();
            self.expire(now, group, &waiting, out);
        }
        self.watches.fail_all(REJECTION, out);
        self.clients.stop(out);
    }
}

/// Rejects the event if it opens a watch or a client connection, and returns whether it did.
pub(super) fn reject_opening(event: &Event, why: RequestError, out: &mut Vec<Action>) -> bool {
    out.push(match *event {
        Event::Watch { key, .. } => {
            Action::Watch { key, term: NO_TERM, event: WatchEvent::Error(why) }
        }
        Event::Client { id, input: ClientInput::Open(_) } => {
            Action::Client { id, output: ClientOutput::Closed(CloseReason::Stopped) }
        }
        _ => return false,
    });
    true
}

/// Returns true if an isolated node must ignore this event. New watches and connections are
/// rejected with an error.
pub(super) fn ignores(event: &Event, out: &mut Vec<Action>) -> bool {
    reject_opening(event, REJECTION, out);
    matches!(
        event,
        Event::Client { .. } | Event::Watch { .. } | Event::Frame { .. } | Event::Link { .. }
    )
}

/// Returns true if an isolated or migrating node serves this request. It serves only the requests
/// that an operator needs to log in and check its status.
pub(super) fn serves(request: &Request) -> bool {
    match &request.body {
        Body::Status | Body::Shards { .. } | Body::Load => true,
        Body::Read(StateQuery::Service(_) | StateQuery::Snapshot { .. }) => false,
        Body::Read(_) => request.consistency == Consistency::EVENTUAL,
        _ => false,
    }
}
