//! The Events service, which lists recent events on this node.

use crate::auth::dispatcher::Dispatcher;
use crate::frontend::grpc::call_of;
use crate::metrics::events::RecordedEvent;
use proto::trimaranpb as wire;
use tonic::{Request, Response, Status};

pub(crate) struct EventsService {
    pub(crate) dispatcher: Dispatcher,
}

impl EventsService {
    pub(crate) async fn recent(
        &self,
        request: Request<wire::RecentEventsRequest>,
    ) -> Result<Response<wire::RecentEventsResponse>, Status> {
        let events =
            self.dispatcher.events(&call_of(&request)?).await?.into_iter().map(to_wire).collect();
        Ok(Response::new(wire::RecentEventsResponse { events }))
    }
}

pub(in crate::frontend) fn to_wire(
    RecordedEvent { at_ms, code, text }: RecordedEvent,
) -> wire::Event {
    wire::Event { at_ms, code: code.into(), text }
}
