//! Performs the gRPC call for a JSON request.

use super::allowance::Allowance;
use super::input::{JsonRequests, MESSAGE_TIMEOUT, RequestBody, late};
use super::methods::JsonMethod;
use super::output::{self, JsonResponses, ResponseBody, broken};
use crate::frame::HEAD_BYTES;
use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt};
use futures_util::stream::unfold;
use h2::SendStream;
use h2::client::SendRequest;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use std::future::{pending, poll_fn};
use tokio::time::timeout;
use tonic::Status;

/// As in etcd, headers with this prefix become gRPC metadata. Trimaran's own keys do not need the
/// prefix.
const METADATA_PREFIX: &str = "grpc-metadata-";
const OWN_PREFIX: &str = "trimaran-";

/// The frame of an empty message, which is sent if the request body is empty.
const EMPTY_FRAME: Bytes = Bytes::from_static(&[0; HEAD_BYTES]);

/// A future that sends the remaining requests of a stream. It only completes on an error.
type Sending = BoxFuture<'static, Status>;

/// Runs the call until its first response arrives. An error before then determines the HTTP status.
pub(super) async fn run(
    connection: impl Future<Output = Result<SendRequest<Bytes>, h2::Error>>,
    method: &'static JsonMethod,
    headers: &HeaderMap,
    body: RequestBody,
    allowance: Allowance,
) -> Result<Response<ResponseBody>, Status> {
    let mut requests = JsonRequests::new(body, method, allowance.clone());
    let first = timeout(MESSAGE_TIMEOUT, requests.next()).await.map_err(|_| late())??;
    let mut request =
        Request::post(format!("http://gateway{}", method.grpc_path)).body(()).map_err(broken)?;
    *request.headers_mut() = metadata(headers);
    let (response, mut stream) =
        connection.await.and_then(|mut it| it.send_request(request, false)).map_err(broken)?;
    // Ignore errors. If the host has rejected the call based on its headers, the response contains
    // the reason.
    let _ = stream.send_data(first.unwrap_or(EMPTY_FRAME), !method.has_request_stream());
    let mut sending: Sending = match method.has_request_stream() {
        true => send_rest(requests, stream).boxed(),
        false => pending().boxed(),
    };
    let (head, body) =
        unless_failed(&mut sending, response.map(|it| it.map_err(broken))).await?.into_parts();
    output::failure(&head.headers).map_or(Ok(()), Err)?;
    let mut responses = JsonResponses::new(body, method, allowance);
    let first = unless_failed(&mut sending, responses.next()).await?;
    let body = if method.has_response_stream() {
        lines(first, responses, sending)
    } else {
        // Read the call's status, which follows the response.
        responses.next().await?;
        output::whole(first.unwrap_or_default())
    };
    let mut response = output::response(body);
    let own = head.headers.iter().filter(|(name, _)| name.as_str().starts_with(OWN_PREFIX));
    response.headers_mut().extend(own.map(|(name, value)| (name.clone(), value.clone())));
    Ok(response)
}

/// Renames prefixed metadata headers to their gRPC names. The host calls this before it looks for a
/// token.
pub fn strip_metadata_prefix(headers: &mut HeaderMap) {
    let stripped = |(name, value): (&HeaderName, &HeaderValue)| {
        let key = HeaderName::try_from(name.as_str().strip_prefix(METADATA_PREFIX)?)
            .ok()
            .filter(is_metadata)?;
        Some((name.clone(), key, value.clone()))
    };
    for (name, key, value) in headers.iter().filter_map(stripped).collect::<Vec<_>>() {
        headers.remove(name);
        headers.append(key, value);
    }
}

fn is_metadata(name: &HeaderName) -> bool {
    name == AUTHORIZATION
        || name.as_str().starts_with(OWN_PREFIX)
        || ["token", "hasleader", "grpc-timeout"].contains(&name.as_str())
}

/// Builds the headers of the gRPC call.
fn metadata(headers: &HeaderMap) -> HeaderMap {
    let known = headers.iter().filter(|(name, _)| is_metadata(name));
    let mut metadata: HeaderMap =
        known.map(|(name, value)| (name.clone(), value.clone())).collect();
    metadata.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    metadata
}

async fn send_rest(mut requests: JsonRequests, mut stream: SendStream<Bytes>) -> Status {
    loop {
        // Do not read the next request until the host has consumed the previous one.
        stream.reserve_capacity(1);
        if stream.capacity() == 0
            && !matches!(poll_fn(|context| stream.poll_capacity(context)).await, Some(Ok(_)))
        {
            return pending().await;
        }
        let sent = match requests.next().await {
            Ok(Some(frame)) => stream.send_data(frame, false),
            Ok(None) => break,
            Err(why) => return why,
        };
        if sent.is_err() {
            break;
        }
    }
    let _ = stream.send_data(Bytes::new(), true);
    pending().await
}

async fn unless_failed<T>(
    sending: &mut Sending,
    work: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    tokio::select! {
        biased;
        why = sending => Err(why),
        outcome = work => outcome,
    }
}

/// Builds the body of a streaming response, with one message per line. An error is sent as the last
/// line.
fn lines(first: Option<Bytes>, responses: JsonResponses, sending: Sending) -> ResponseBody {
    let lines = unfold(first.map(|first| (Some(first), responses, sending)), async |call| {
        let (mut first, mut responses, mut sending) = call?;
        let next = match first.take() {
            Some(line) => Ok(Some(line)),
            None => unless_failed(&mut sending, responses.next()).await,
        };
        Some(match next.transpose()? {
            Ok(line) => (Ok(Frame::data(line)), Some((first, responses, sending))),
            Err(why) => (Ok(Frame::data(output::error_json(&why, true))), None),
        })
    });
    StreamBody::new(lines).boxed_unsync()
}
