//! Watches a range of keys and resumes on another member after a failure.

use crate::calls::kv::RESPONSE_BYTES_MAX;
use crate::client::Client;
use crate::driver::{instant, now};
use crate::error::{Code, Error};
use crate::members::pool::MemberSlot;
use crate::retry::discovery::Following;
use client_core::{
    CallFailure, CallPlan, Placement, Repeat, ResumingWatch, Target, WatchAction, WatchInput,
};
use proto::cause::Cause;
use proto::client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tokio::sync::mpsc;
use tokio::time::sleep_until;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status, Streaming};

/// The capacity of the request queue: the create request and a few progress requests.
const REQUESTS_MAX: usize = 4;

/// A low-level watch that returns raw gRPC responses, created by [`Client::send_watch`]. Changes
/// are delivered in order, exactly once.
///
/// If a member fails, the watch resumes on another member after the last delivered revision.
#[derive(Debug)]
pub struct WatchStream {
    client: Client,
    request: WatchCreateRequest,
    open: Option<OpenStream>,
    watch: ResumingWatch,
    /// The generation of the auth token used to open the most recent stream.
    generation: AtomicU64,
    following: Option<Following>,
}

/// An open watch stream to one member.
#[derive(Debug)]
struct OpenStream {
    at: Target<MemberSlot>,
    responses: Streaming<WatchResponse>,
    /// The request side of the stream. Dropping it would close the stream.
    requests: mpsc::Sender<WatchRequest>,
}

impl Client {
    /// Creates a watch from a raw gRPC request. See [`Client::watch`] for the high-level API.
    ///
    /// No request is sent until the first call to [`WatchStream::next`].
    #[must_use]
    pub fn send_watch(&self, request: WatchCreateRequest) -> WatchStream {
        WatchStream {
            client: self.clone(),
            watch: ResumingWatch::new(request.start_revision, self.shard.is_some()),
            request,
            open: None,
            generation: AtomicU64::new(0),
            following: None,
        }
    }
}

impl WatchStream {
    /// Returns the next response. The first response confirms that the watch was created. Later
    /// responses contain events, or are progress notifications if they have none.
    pub async fn next(&mut self) -> Result<WatchResponse, Error> {
        loop {
            // Keeping the stream in `self` while waiting makes this method cancel safe.
            let Some(open) = self.open.as_mut() else {
                self.reopen().await?;
                continue;
            };
            let message = open.responses.message().await.map_err(resumable).transpose();
            let message = message.unwrap_or_else(|| Err(Cause::Transport.unavailable("")));
            let input = match &message {
                Ok(response) => WatchInput::Response(response),
                Err(status) => WatchInput::Ended(Cause::of(status)),
            };
            match self.step(input) {
                WatchAction::Deliver => return message.map_err(Error::of),
                WatchAction::Fail => return Err(message.map_or_else(Error::of, cancellation)),
                WatchAction::Skip => {}
                WatchAction::Reopen => self.open = None,
                WatchAction::Leave => {
                    if let Some(open) = self.open.take() {
                        self.client.members.lock().on_stream_broken(open.at.key);
                        open.at.disconnect().await;
                    }
                }
            }
        }
    }

    /// Returns the first revision not covered by the responses so far.
    #[must_use]
    pub const fn next_revision(&self) -> i64 {
        self.watch.cursor.next
    }

    /// Returns true if a stream to a member is currently open.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// Requests a progress notification. The request is dropped if no stream is open.
    pub fn request_progress(&self) {
        let request = RequestUnion::ProgressRequest(WatchProgressRequest {});
        if let Some(open) = &self.open {
            let _ = open.requests.try_send(WatchRequest { request_union: Some(request) });
        }
    }

    fn step(&mut self, input: WatchInput<'_>) -> WatchAction {
        let login = &self.client.context.metadata.login;
        self.watch.step(now(), input, self.generation.load(Relaxed), &mut login.lock())
    }

    /// Tries to open a stream on each member in turn. An error ends the watch.
    async fn reopen(&mut self) -> Result<(), Error> {
        if now() < self.watch.deadline() {
            sleep_until(instant(self.watch.deadline())).await;
        }
        self.request.start_revision = self.watch.cursor.next;
        let failure = match open(&self.client, &self.request, &self.generation).await {
            Ok(open) => {
                self.open = Some(open);
                self.following = self.following.take().or_else(|| self.client.follow_members());
                return Ok(());
            }
            Err(failure) => failure,
        };
        let input = match &failure {
            CallFailure::Unreachable { .. } => WatchInput::Unreachable,
            rejection => WatchInput::Ended(rejection.cause()),
        };
        if self.step(input) == WatchAction::Fail { Err(failure.into()) } else { Ok(()) }
    }
}

async fn open(
    client: &Client,
    request: &WatchCreateRequest,
    generation: &AtomicU64,
) -> Result<OpenStream, CallFailure<Status>> {
    let shard = client.shard_of(&request.key);
    let mut plan = CallPlan { shard, ..CallPlan::new(Placement::Sticky, Repeat::Stream) };
    // Any member can relay a watch and follows a leader change immediately, whereas this client
    // only notices a frozen leader when a ping fails. So only per-shard watches go to the leaders,
    // because together they would overload a single member.
    if client.shard.is_some() && client.shard_number(&request.key).await.is_ok() {
        plan.placement = Placement::Leader;
    }
    let metadata = &client.shard_metadata();
    let call = |connection| async move {
        generation.fetch_max(metadata.login.lock().generation().unwrap_or_default(), Relaxed);
        let (requests, receiver) = mpsc::channel(REQUESTS_MAX);
        let create = RequestUnion::CreateRequest(request.clone());
        // The channel is new, so it cannot be full.
        let _ = requests.try_send(WatchRequest { request_union: Some(create) });
        let mut stub = WatchClient::new(connection).max_decoding_message_size(RESPONSE_BYTES_MAX);
        let responses = stub.watch(ReceiverStream::new(receiver)).await;
        Ok(Response::new((requests, responses.map_err(resumable)?.into_inner())))
    };
    let opened = client.run(plan, metadata, &call).await?;
    let (requests, responses) = opened.value.into_inner();
    Ok(OpenStream { at: opened.member, responses, requests })
}

/// Treats a cancelled stream as a transport error, since a server that shuts down may cancel its
/// streams with an arbitrary message.
fn resumable(status: Status) -> Status {
    match status.code() {
        tonic::Code::Cancelled => Cause::Transport.unavailable(status.message()),
        _ => status,
    }
}

/// Returns the error for a watch that was cancelled by a member.
fn cancellation(response: WatchResponse) -> Error {
    if response.compact_revision != 0 {
        return Error::Compacted { oldest: response.compact_revision };
    }
    let text = match response.cancel_reason.as_str() {
        "" => "etcdserver: watch canceled".to_owned(),
        _ => response.cancel_reason,
    };
    Error::Rejected { code: Code::FailedPrecondition, cause: Cause::of_cancel_reason(&text), text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn canceled_watch_returns_the_compaction_or_cancel_reason() {
        let error = cancellation(WatchResponse { compact_revision: 9, ..Default::default() });
        assert!(matches!(error, Error::Compacted { oldest: 9 }), "{error:?}");
        let reason = "mvcc: watcher range is empty";
        let rejection = WatchResponse { cancel_reason: reason.into(), ..Default::default() };
        assert_eq!(cancellation(rejection).to_string(), reason);
    }
}
