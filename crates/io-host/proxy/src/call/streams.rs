//! Forwards all streams other than watches: lease renewals, observers, backups and streamed ranges.

use crate::bounds::{CALL_BYTES, RENEWALS_MAX};
use crate::grpc::message::{Frame, Messages};
use crate::grpc::output::Output;
use crate::grpc::peek;
use crate::upstream::cluster::Cluster;
use crate::upstream::exchange::Exchange;
use crate::upstream::head::Head;
use crate::upstream::member::{Member, Traffic};
use crate::watch::watcher::RESUME_PAUSE;
use client::driver::Failure;
use client_core::{CallPlan, Placement, Repeat, Target};
use futures_util::stream::{FuturesOrdered, StreamExt};
use http::HeaderMap;
use std::sync::Arc;
use tokio::time::sleep;
use tonic::Status;

/// Forwards each lease renewal as a separate call, so that it can be retried and hedged like a
/// read.
pub(super) async fn keep_alive(
    cluster: &Arc<Cluster>,
    head: &Head,
    mut requests: Messages,
    output: &mut Output,
) -> Result<(), Status> {
    output.begin(HeaderMap::new());
    let renew = |request: Frame| async move {
        // Move all of the request, so that its charge lasts as long as the call.
        let Frame { bytes, charge: _charge } = request;
        cluster
            .unary(head, CallPlan::new(Placement::Leader, Repeat::Read), bytes)
            .await
            .map(|reply| reply.frame)
    };
    let mut renewals = FuturesOrdered::new();
    let mut is_open = true;
    while is_open || !renewals.is_empty() {
        // While the budget is exhausted, leases are renewed one at a time, because ending the
        // stream would let them expire.
        let has_capacity =
            renewals.is_empty() || renewals.len() < RENEWALS_MAX && !head.account.account.is_full();
        tokio::select! {
            status = output.gone() => return Err(status),
            Some(reply) = renewals.next() => {
                output.send(reply?).await?;
                cluster.maybe_refresh(head);
            }
            request = requests.next(), if is_open && has_capacity => match request? {
                Some(mut request) => {
                    request.charge.resize(request.charge.bytes() + CALL_BYTES);
                    renewals.push_back(renew(request));
                }
                None => is_open = false,
            },
        }
    }
    Ok(())
}

/// Forwards a stream that starts with the current state, and reopens it if the member fails. The
/// first message after reopening is dropped if it equals the last message delivered. If `field` is
/// given, only that field is compared.
pub(super) async fn observe(
    cluster: &Cluster,
    head: &Head,
    field: Option<u64>,
    requests: Messages,
    output: &mut Output,
) -> Result<(), Status> {
    let request = requests.only().await?;
    let mut last = None;
    loop {
        let mut exchange =
            output.unless_gone(open(cluster, head, Traffic::Streams, &request)).await?;
        output.begin(exchange.headers.clone());
        let mut repeated = last.clone();
        let status = loop {
            let frame = match output.unless_gone(exchange.next()).await {
                Ok(Some(frame)) => frame,
                Ok(None) => break Status::unavailable("the member is shutting down"),
                Err(status) => break status,
            };
            let message = frame.message()?;
            let state = field.and_then(|number| peek::field(&message, number));
            last = Some(state.map_or_else(|| message.clone(), |it| message.slice_ref(it)));
            if repeated.take() != last {
                output.send(frame).await?;
            }
        };
        if let Failure::Final(status) = status.into() {
            return Err(status);
        }
        sleep(RESUME_PAUSE).await;
    }
}

/// Forwards a backup or a streamed range. The stream is not resumed after a failure, because
/// another member would send different bytes.
pub(super) async fn parts(
    cluster: &Cluster,
    head: &Head,
    requests: Messages,
    output: &mut Output,
) -> Result<(), Status> {
    let request = requests.only().await?;
    let mut exchange = output.unless_gone(open(cluster, head, Traffic::Calls, &request)).await?;
    output.begin(exchange.headers.clone());
    while let Some(frame) = output.unless_gone(exchange.next()).await? {
        output.send(frame).await?;
    }
    Ok(())
}

async fn open(
    cluster: &Cluster,
    head: &Head,
    traffic: Traffic,
    request: &Frame,
) -> Result<Exchange, Status> {
    let plan = CallPlan::new(Placement::Leader, Repeat::SlowRead);
    let attempt = |member: Target<Member>| async move {
        member.open(traffic, head, request.bytes.clone(), true).await
    };
    Ok(cluster.run(head, plan, attempt).await?.value)
}
