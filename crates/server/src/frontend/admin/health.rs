//! The standard gRPC health service.

use crate::auth::dispatcher::Dispatcher;
use crate::auth::status::refusal;
use api::etcd::health as etcd_api;
use ingress::task;
use proto::health::{HealthCheckRequest, HealthCheckResponse};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

pub(crate) struct HealthService {
    pub(crate) dispatcher: Dispatcher,
}

/// Always reports serving, and notifies watchers on shutdown.
impl HealthService {
    pub(crate) async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        etcd_api::check(&request.get_ref().service, true).map(Response::new).map_err(refusal)
    }

    pub(crate) async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<ReceiverStream<Result<HealthCheckResponse, Status>>>, Status> {
        let service = request.into_inner().service;
        // At most two messages are sent: the current status and the shutdown.
        let (sender, receiver) = mpsc::channel(2);
        let _ = sender.try_send(Ok(etcd_api::watch(&service, true)));
        let closing = self.dispatcher.closing();
        task::spawn(async move {
            tokio::select! {
                () = sender.closed() => {}
                () = closing => drop(sender.try_send(Ok(etcd_api::watch(&service, false)))),
            }
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }
}
