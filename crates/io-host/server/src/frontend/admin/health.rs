//! The standard gRPC health service.

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use api::etcd::error::Status;
use api::etcd::health as etcd_api;
use ingress::task;
use proto::health::{HealthCheckRequest, HealthCheckResponse};
use tokio::sync::mpsc;

/// Always reports serving, and notifies watchers on shutdown.
pub(crate) async fn check(
    _: &Dispatcher,
    _: &Call,
    request: HealthCheckRequest,
) -> Result<HealthCheckResponse, Status> {
    etcd_api::check(&request.service, true)
}

pub(crate) async fn watch(
    dispatcher: &Dispatcher,
    _: &Call,
    request: HealthCheckRequest,
) -> Result<mpsc::Receiver<Result<HealthCheckResponse, Status>>, Status> {
    let service = request.service;
    // At most two messages are sent: the current status and the shutdown.
    let (sender, receiver) = mpsc::channel(2);
    let _ = sender.try_send(Ok(etcd_api::watch(&service, true)));
    let closing = dispatcher.closing();
    task::spawn(async move {
        tokio::select! {
            () = sender.closed() => {}
            () = closing => drop(sender.try_send(Ok(etcd_api::watch(&service, false)))),
        }
    });
    Ok(receiver)
}
