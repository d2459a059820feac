//! Runs a gRPC check by calling `Check` in version 1 of the gRPC health protocol.

use super::connect::{Attempt, Endpoint, HEADER_BYTES_MAX, drive};
use super::output::{Fallible, Report};
use bytes::Bytes;
use consul::Health;
use h2::client::SendRequest;
use http::{HeaderMap, Request, StatusCode, header};
use ingress::frame::encode;
use percent_encoding::percent_decode;
use prost::Message;
use proto::health::health_check_response::ServingStatus;
use proto::health::{HealthCheckRequest, HealthCheckResponse};

/// The size of the prefix before each message: a compression flag and the length.
const PREFIX_BYTES: usize = 5;

/// Runs the check against `target`, which is `host:port`, optionally followed by `/service`. The
/// caller must enforce a timeout.
pub(super) async fn check(attempt: &Attempt<'_>, target: &str, uses_tls: bool) -> Fallible<Report> {
    let (address, service) = target.split_once('/').unwrap_or((target, ""));
    let endpoint = Endpoint::parse(address)?;
    let scheme = if uses_tls { "https" } else { "http" };
    let Endpoint { host, port } = endpoint;
    let request = Request::post(format!("{scheme}://{host}:{port}/grpc.health.v1.Health/Check"))
        .header(header::CONTENT_TYPE, "application/grpc")
        .header(header::TE, "trailers")
        .body(())?;
    let stream = attempt.connect(endpoint, uses_tls.then_some("h2")).await?;
    let handshake = h2::client::Builder::new()
        .enable_push(false)
        .max_header_list_size(HEADER_BYTES_MAX)
        .handshake(stream);
    let (sender, connection) = handshake.await?;
    Ok(match drive(connection, call(sender, request, service)).await? {
        ServingStatus::Serving => Report::new(Health::Passing, "success"),
        other => Report::new(Health::Critical, format!("serving status: {}", other.as_str_name())),
    })
}

async fn call(
    sender: SendRequest<Bytes>,
    request: Request<()>,
    service: &str,
) -> Fallible<ServingStatus> {
    let mut sender = sender.ready().await?;
    let (response, mut output) = sender.send_request(request, false)?;
    output.send_data(encode(&HealthCheckRequest { service: service.into() }), true)?;
    let (head, mut body) = response.await?.into_parts();
    if head.status != StatusCode::OK {
        return Err(format!("unexpected HTTP status {}", head.status).into());
    }
    // Flow control capacity is never released, which bounds the amount of data that the target can
    // send.
    let mut frame = Vec::new();
    while let Some(piece) = body.data().await {
        frame.extend_from_slice(&piece?);
    }
    require_ok(&body.trailers().await?.unwrap_or(head.headers))?;
    let message = frame.get(PREFIX_BYTES..).ok_or("the response has no message")?;
    Ok(HealthCheckResponse::decode(message)?.status())
}

fn require_ok(trailers: &HeaderMap) -> Fallible<()> {
    let text = |name| Some(percent_decode(trailers.get(name)?.as_bytes()).decode_utf8_lossy());
    let code = text("grpc-status").ok_or("the response has no gRPC status")?;
    if code == "0" {
        return Ok(());
    }
    let message = text("grpc-message").unwrap_or_default();
    Err(format!("rpc error: code = {code} desc = {message}").into())
}
