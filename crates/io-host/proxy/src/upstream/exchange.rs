//! Sends one attempt of a call to one member, and classifies a failure by whether the call may have
//! taken effect.

use super::head::{Head, KEYSPACE};
use super::member::{Connection, Member, Traffic};
use crate::grpc::message::{Body, Frame, Messages, broken};
use crate::grpc::output::GRPC_STATUS;
use bytes::Bytes;
use client::driver::Failure;
use client_core::Link;
use h2::client::ResponseFuture;
use h2::{Reason, SendStream};
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode};
use proto::cause::Cause;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tonic::{Code, Status};

/// A call whose response headers have been received. Dropping it cancels the call.
#[derive(Debug)]
pub(crate) struct Exchange {
    pub(crate) requests: SendStream<Bytes>,
    pub(crate) headers: HeaderMap,
    pub(crate) responses: Messages,
    _connection: Arc<Connection>,
}

/// The response to a successful unary call or to an HTTP request.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) frame: Frame,
}

/// Classifies an HTTP/2 error. Per RFC 9113 section 8.7, a stream was not processed if it was
/// refused or came after a graceful GOAWAY.
pub(super) fn failure(why: h2::Error) -> Failure {
    // The member rejected the call as malformed. Retrying it would let a single caller get every
    // member ejected.
    if why.is_reset() && why.is_remote() && why.reason() == Some(Reason::PROTOCOL_ERROR) {
        return Failure::Final(Cause::Failed.status(
            tonic::Code::Internal,
            "trimaran proxy: the member rejected the call as malformed",
        ));
    }
    let unprocessed = if why.is_go_away() { Reason::NO_ERROR } else { Reason::REFUSED_STREAM };
    match why.is_remote() && why.reason() == Some(unprocessed) {
        true => Failure::Unsent(why.to_string()),
        false => Failure::Unknown(broken(&why)),
    }
}

impl Member {
    /// Sends the headers of a request. Set `is_last` if the request has no body.
    pub(super) async fn begin(
        &self,
        traffic: Traffic,
        method: Method,
        path: PathAndQuery,
        headers: &HeaderMap,
        is_last: bool,
    ) -> Result<(Arc<Connection>, ResponseFuture, SendStream<Bytes>), Failure> {
        let request = || {
            let mut request = Request::new(());
            *request.method_mut() = method.clone();
            *request.uri_mut() = self.uri(path.clone());
            *request.headers_mut() = headers.clone();
            request
        };
        let mut is_retry = false;
        loop {
            let connection = self.connection(traffic).await.map_err(Failure::Unsent)?;
            match connection.sender.clone().send_request(request(), is_last) {
                Ok((response, stream)) => return Ok((connection, response, stream)),
                // The member is closing the connection, or the connection has run out of stream
                // IDs.
                Err(why) => {
                    connection.is_closed.store(true, Relaxed);
                    if std::mem::replace(&mut is_retry, true) {
                        return Err(Failure::Unsent(why.to_string()));
                    }
                }
            }
        }
    }

    /// Sends the headers and the first message. Set `is_last` if there are no more request
    /// messages.
    pub(crate) async fn open(
        &self,
        traffic: Traffic,
        head: &Head,
        message: Bytes,
        is_last: bool,
    ) -> Result<Exchange, Failure> {
        let (connection, response, mut requests) =
            self.begin(traffic, Method::POST, head.path.clone(), &head.headers, false).await?;
        // If sending fails, the response reports the error.
        let _ = requests.send_data(message, is_last);
        let (parts, body) = response.await.map_err(failure)?.into_parts();
        match Status::from_header_map(&parts.headers) {
            Some(status) if status.code() != Code::Ok => return Err(status.into()),
            _ if parts.status != StatusCode::OK => {
                let text =
                    format!("trimaran proxy: {} responded with {}", self.url(), parts.status);
                return Err(Failure::Unknown(Cause::OutcomeUnknown.unavailable(text)));
            }
            _ => {}
        }
        let responses = Messages::new(Body::Responses(body), u32::MAX as usize, &head.account);
        Ok(Exchange { requests, headers: parts.headers, responses, _connection: connection })
    }

    /// Makes a unary call and buffers the entire response. This allows a retry if the response
    /// fails partway, and keeps a slow client from tying up resources on the member.
    pub(crate) async fn unary(&self, head: &Head, message: Bytes) -> Result<Reply, Failure> {
        let mut exchange = self.open(Traffic::Calls, head, message, true).await?;
        match (exchange.next().await?, exchange.next().await?) {
            (Some(frame), None) => {
                Ok(Reply { status: StatusCode::OK, headers: exchange.headers, frame })
            }
            _ => Err(Failure::Unknown(Cause::OutcomeUnknown.unavailable(
                "trimaran proxy: expected exactly one response message from the member",
            ))),
        }
    }

    /// Returns `Some` if the member's `/health` page reports success for `keyspace`, or for the
    /// port's default keyspace if none is given.
    pub(crate) async fn check_health(&self, keyspace: Option<&HeaderValue>) -> Option<()> {
        let connection = self.connection(Traffic::Calls).await.ok()?;
        let mut request = Request::get(self.uri("/health".parse().ok()?)).body(()).ok()?;
        request.headers_mut().extend(keyspace.map(|name| (KEYSPACE, name.clone())));
        let (response, _) = connection.sender.clone().send_request(request, true).ok()?;
        response.await.ok()?.status().is_success().then_some(())
    }
}

impl Exchange {
    /// Returns the next response, or `None` if the call has ended successfully. This method is
    /// cancel safe.
    pub(crate) async fn next(&mut self) -> Result<Option<Frame>, Status> {
        if let Some(frame) = self.responses.next().await? {
            return Ok(Some(frame));
        }
        let trailers = self.responses.trailers().await?;
        let trailers = trailers.as_ref().unwrap_or(&self.headers);
        if trailers.get(GRPC_STATUS).is_some_and(|code| code == "0") {
            return Ok(None);
        }
        let missing = || {
            Cause::OutcomeUnknown
                .unavailable("trimaran proxy: the member's response has no gRPC status")
        };
        Err(Status::from_header_map(trailers).unwrap_or_else(missing))
    }
}
