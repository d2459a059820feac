//! The Events service, which lists recent events on this node.

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::metrics::events::RecordedEvent;
use api::etcd::error::Status;
use proto::trimaranpb as wire;

pub(crate) async fn recent(
    dispatcher: &Dispatcher,
    call: &Call,
    _: wire::RecentEventsRequest,
) -> Result<wire::RecentEventsResponse, Status> {
    let events = dispatcher.events(call).await?.into_iter().map(to_wire).collect();
    Ok(wire::RecentEventsResponse { events })
}

pub(in crate::frontend) fn to_wire(
    RecordedEvent { at_ms, code, text }: RecordedEvent,
) -> wire::Event {
    wire::Event { at_ms, code: code.into(), text }
}
