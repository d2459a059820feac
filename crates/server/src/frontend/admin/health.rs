//! The standard gRPC health service.

use crate::auth::dispatcher::Dispatcher;
use crate::auth::status::refusal;
use api::etcd::health as etcd_api;
use proto::health::{HealthCheckRequest, HealthCheckResponse};
use proto::server::health_server::Health;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

pub(crate) struct HealthService {
    pub(crate) dispatcher: Dispatcher,
}

/// Always reports serving, and notifies watchers on shutdown.
#[tonic::async_trait]
impl Health for HealthService {
    type WatchStream = ReceiverStream<Result<HealthCheckResponse, Status>>;

    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        etcd_api::check(&request.get_ref().service, true).map(Response::new).map_err(refusal)
    }

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let service = request.into_inner().service;
        // At most two messages are sent: the current status and the shutdown.
        let (sender, receiver) = mpsc::channel(2);
        let _ = sender.try_send(Ok(etcd_api::watch(&service, true)));
        let closing = self.dispatcher.closing();
        tokio::spawn(async move {
            tokio::select! {
                () = sender.closed() => {}
                () = closing => drop(sender.try_send(Ok(etcd_api::watch(&service, false)))),
            }
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }
}
