//! The Events service, which lists recent events on this node.

use crate::auth::dispatcher::Dispatcher;
use crate::frontend::grpc::call_of;
use crate::metrics::events::RecordedEvent;
use proto::server::events_server::Events;
use proto::trimaranpb as wire;
use tonic::{Request, Response, Status};

pub(crate) struct EventsService {
    pub(crate) dispatcher: Dispatcher,
}

#[tonic::async_trait]
impl Events for EventsService {
    async fn recent(
        &self,
        request: Request<wire::RecentEventsRequest>,
    ) -> Result<Response<wire::RecentEventsResponse>, Status> {
        let event =
            |RecordedEvent { at_ms, code, text }| wire::Event { at_ms, code: code.into(), text };
        let events =
            self.dispatcher.events(&call_of(&request)?).await?.into_iter().map(event).collect();
        Ok(Response::new(wire::RecentEventsResponse { events }))
    }
}
