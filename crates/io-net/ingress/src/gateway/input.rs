//! Reads a sequence of JSON messages from a request body, within the caller's memory allowance.

use super::allowance::{Allowance, Reserved};
use super::methods::JsonMethod;
use crate::budget::guarded;
use crate::http2::Inflow;
use bytes::{Buf, Bytes};
use futures_util::stream::{BoxStream, StreamExt};
use http_body_util::BodyExt;
use proto::cause::Cause;
use std::time::Duration;
use tokio::time::timeout;
use tonic::Status;

/// How long a client may take to send a message.
pub(super) const MESSAGE_TIMEOUT: Duration = Duration::from_secs(60);

/// The estimated memory of a decoded object or list entry, which may take only three bytes of JSON.
const VALUE_BYTES: usize = 256;

/// Maximum number of objects, fields and list entries in one message.
const VALUES_MAX: usize = 1 << 19;

/// A request body as a stream of chunks. A `None` item means that the connection was lost.
pub struct RequestBody(BoxStream<'static, Option<Bytes>>);

impl RequestBody {
    /// Wraps the body of an HTTP/1 request.
    pub fn of_http1(body: impl http_body::Body<Data = Bytes> + Send + 'static) -> Self {
        Self(body.into_data_stream().map(Result::ok).boxed())
    }

    /// Wraps the body of an HTTP/2 request.
    #[must_use]
    pub fn of_http2(body: Inflow) -> Self {
        Self(body.map(Result::ok).boxed())
    }

    /// Returns the next chunk, `None` at the end of the body, or `Some(None)` if the body was
    /// truncated.
    pub async fn next_piece(&mut self) -> Option<Option<Bytes>> {
        self.0.next().await
    }
}

/// Reads the request messages of one call.
pub(super) struct JsonRequests {
    body: RequestBody,
    /// Data received after the end of the last message.
    unread: Bytes,
    method: &'static JsonMethod,
    allowance: Allowance,
}

impl JsonRequests {
    pub(super) const fn new(
        body: RequestBody,
        method: &'static JsonMethod,
        allowance: Allowance,
    ) -> Self {
        Self { body, unread: Bytes::new(), method, allowance }
    }

    /// Returns the next message as a gRPC frame, or `None` at the end of the body.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            self.unread.advance(self.unread.len() - self.unread.trim_ascii_start().len());
            match self.unread.first() {
                Some(b'{') => break,
                Some(_) => {
                    return Err(Status::invalid_argument(
                        "invalid JSON request: expected an object",
                    ));
                }
                None => {}
            }
            if !self.receive().await? {
                return Ok(None);
            }
        }
        let (json, values, _reserved) =
            timeout(MESSAGE_TIMEOUT, self.object()).await.map_err(|_| late())??;
        let _decoded = self.reserve(2 * json.len() + values * VALUE_BYTES)?;
        let frame = (self.method.decode)(&json)?;
        let reserved = self.reserve(frame.len())?;
        Ok(Some(guarded(frame.into(), reserved)))
    }

    /// Reads to the end of the current JSON object. Returns its text, its number of values, and its
    /// memory reservation.
    async fn object(&mut self) -> Result<(Vec<u8>, usize, Reserved), Status> {
        let mut json = Vec::new();
        let mut scanner = Scanner::default();
        let bytes_max = self.allowance.message_bytes_max / 2 * 3;
        loop {
            let end =
                self.unread.iter().position(|byte| scanner.ends_with(*byte)).map(|last| last + 1);
            let piece = self.unread.split_to(end.unwrap_or(self.unread.len()));
            if json.len() + piece.len() > bytes_max || scanner.values > VALUES_MAX {
                let text = format!(
                    "the JSON request exceeds the limit of {bytes_max} bytes or {VALUES_MAX} values"
                );
                return Err(self
                    .allowance
                    .too_large
                    .as_ref()
                    .map_or_else(|| Status::resource_exhausted(text), |reject| reject()));
            }
            json.extend_from_slice(&piece);
            let reserved = self.reserve(json.capacity())?;
            if end.is_some() {
                return Ok((json, scanner.values, reserved));
            }
            if !self.receive().await? {
                return Err(Status::invalid_argument(
                    "invalid JSON request: unexpected end of input",
                ));
            }
        }
    }

    /// Receives the next chunk. Returns false at the end of the body.
    async fn receive(&mut self) -> Result<bool, Status> {
        let Some(piece) = self.body.0.next().await else { return Ok(false) };
        self.unread = piece.ok_or_else(|| Status::cancelled("the request body was truncated"))?;
        Ok(true)
    }

    fn reserve(&self, bytes: usize) -> Result<Reserved, Status> {
        self.allowance.try_reserve(bytes).ok_or_else(|| {
            Cause::TooManyRequests
                .status(tonic::Code::ResourceExhausted, "etcdserver: too many requests")
        })
    }
}

pub(super) fn late() -> Status {
    Status::deadline_exceeded("timed out reading the request")
}

/// Finds the end of a JSON object and counts its values. Syntax checking is left to the decoder.
#[derive(Default)]
struct Scanner {
    depth: usize,
    values: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl Scanner {
    fn ends_with(&mut self, byte: u8) -> bool {
        match byte {
            _ if self.is_escaped => self.is_escaped = false,
            b'"' => self.is_in_string = !self.is_in_string,
            _ if self.is_in_string => self.is_escaped = byte == b'\\',
            b'{' | b'[' => (self.depth, self.values) = (self.depth + 1, self.values + 1),
            b'}' | b']' => self.depth = self.depth.saturating_sub(1),
            b',' => self.values += 1,
            _ => {}
        }
        self.depth == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gateway::methods::find;
    use futures_util::stream::{iter, pending};
    use std::sync::Arc;
    use tonic::Code;

    fn requests(
        pieces: impl futures_util::Stream<Item = Vec<u8>> + Send + 'static,
    ) -> JsonRequests {
        let reserve = Arc::new(|bytes| (bytes < 100_000).then(|| Box::new(()) as Reserved));
        let allowance = Allowance { reserve, message_bytes_max: 10_000, too_large: None };
        let body = RequestBody(pieces.map(|it| Some(it.into())).boxed());
        JsonRequests::new(body, find("/v3/lease/keepalive").unwrap(), allowance)
    }

    #[tokio::test]
    async fn json_messages_are_parsed_across_any_chunk_boundary() {
        let text = br#" {"ID":1,"x":"}\"\\"}{"ID":"2"}
            {"y":[{}]} "#;
        for size in 1..text.len() {
            let mut requests = requests(iter(text.chunks(size).map(<[u8]>::to_vec)));
            for message in [&[8, 1][..], &[8, 2], &[]] {
                assert_eq!(requests.next().await.unwrap().unwrap()[5..], *message);
            }
            assert_eq!(requests.next().await.unwrap(), None);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_message_is_bounded_in_size_cost_and_time() {
        let begun = || iter([b"{\"x\":[".to_vec()]);
        let expensive = [b"0,".repeat(1_000), b"0]}".to_vec()];
        for (mut requests, code) in [
            (
                requests(begun().chain(iter(std::iter::repeat(vec![b' '; 99])))),
                Code::ResourceExhausted,
            ),
            (requests(begun().chain(iter(expensive))), Code::ResourceExhausted),
            (requests(begun().chain(pending())), Code::DeadlineExceeded),
            (requests(begun()), Code::InvalidArgument),
        ] {
            assert_eq!(requests.next().await.unwrap_err().code(), code);
        }
    }
}
