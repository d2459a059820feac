//! The Events service, which lists recent events on this node.

use crate::auth::dispatcher::Dispatcher;
use crate::frontend::grpc::call_of;
use crate::metrics::events::RecordedEvent;
use metadata::users::Need;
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
        self.dispatcher.permit(&call_of(&request)?, Need::User, ("Events", "")).await?;
        let event =
            |RecordedEvent { at_ms, code, text }| wire::Event { at_ms, code: code.into(), text };
        let events = self.dispatcher.events().into_iter().map(event).collect();
        Ok(Response::new(wire::RecentEventsResponse { events }))
    }
}
