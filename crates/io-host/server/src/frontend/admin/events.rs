//! The Events service, which lists recent events on this node.

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use api::etcd::error::Status;
use proto::trimaranpb as wire;

pub(crate) async fn recent(
    dispatcher: &Dispatcher,
    call: &Call,
    _: wire::RecentEventsRequest,
) -> Result<wire::RecentEventsResponse, Status> {
    dispatcher.permit(call, model::Need::User, "Events", "").await?;
    let events = dispatcher.node_view().events.newest(usize::MAX);
    Ok(wire::RecentEventsResponse { events })
}
