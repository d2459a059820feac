//! Stops a node whose committed entries a quorum contradicts ([`crate::state::timeline`]). It may hold the only copy of
//! acknowledged writes, so it neither takes the others' data nor serves its own. It still reports its status.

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

/// The error for clients. It says that nothing was done, and makes them try another member.
pub(super) const REFUSAL: RequestError = RequestError::Unavailable(Unavailable::NoLeader);

impl Lane {
    /// Whether this node has diverged, or is treated alike until it is admitted at a new address.
    pub(super) fn is_isolated(&self) -> bool {
        self.has_diverged() || self.host.start_status.is_fenced
    }

    /// Cuts this node off from its peers, and ends all requests and watches.
    pub(super) fn on_diverged(&mut self, now: Time, why: String, out: &mut Vec<Action>) {
        self.control.repair.on_diverged(why, out);
        for peer in self.host.net.peers.ids().collect::<Vec<NodeId>>() {
            on_link(&mut self.host, now, peer, false, out);
        }
        for group in self.host.groups.iter().map(|(group, _)| group).collect::<Vec<GroupId>>() {
            let waiting = self.host.requests.of(group).into_iter().collect();
            self.expire(now, group, &waiting, out);
        }
        self.watches.fail(|_| true, NO_TERM, REFUSAL, out);
        self.clients.stop(out);
    }
}

/// Refuses a new watch or connection.
pub(super) fn refuse_opening(event: &Event, why: RequestError, out: &mut Vec<Action>) {
    if let Event::Watch { key, .. } = event {
        out.push(Action::Watch { key: *key, term: NO_TERM, event: WatchEvent::Error(why) });
    }
    if let Event::Client { id, input: ClientInput::Open(_) } = *event {
        out.push(Action::Client { id, output: ClientOutput::Closed(CloseReason::Stopped) });
    }
}

/// Whether a node that has diverged does not handle this event. Refuses a new watch or connection.
pub(super) fn ignores(event: &Event, out: &mut Vec<Action>) -> bool {
    refuse_opening(event, REFUSAL, out);
    matches!(
        event,
        Event::Client { .. } | Event::Watch { .. } | Event::Frame { .. } | Event::Link { .. }
    )
}

/// Whether such a node serves this request: it does what an operator needs to log in and see its status.
pub(super) fn serves(request: &Request) -> bool {
    match &request.body {
        Body::Status | Body::Shards { .. } | Body::Load => true,
        Body::Read(StateQuery::Service(_) | StateQuery::Snapshot { .. }) => false,
        Body::Read(_) => request.consistency == Consistency::EVENTUAL,
        _ => false,
    }
}
