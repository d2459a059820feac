//! Watches a range of keys and resumes on another member after a failure.

use crate::call::Goal;
use crate::caller::Client;
use crate::error::Error;
use crate::error::try_elsewhere;
use crate::stub::watch_client::WatchClient;
use api::etcd::wire::etcdserverpb::watch_request::RequestUnion;
use api::etcd::wire::etcdserverpb::{
    WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

/// The pause after every member has failed to open the watch.
const REOPEN_PAUSE: Duration = Duration::from_millis(50);

/// Consecutive logins after which a rejected watch fails.
const LOGINS_MAX: u32 = 3;

/// The capacity of the request queue: the create request and a few progress requests.
const ASKS: usize = 4;

/// The changes of a range of keys, in order, each exactly once.
///
/// If a member fails, the watch resumes on another one after the last delivered revision.
#[derive(Debug)]
pub struct Watch {
    client: Client,
    /// The request to resume with. Its start revision advances with each delivery.
    request: WatchCreateRequest,
    open: Option<Open>,
    /// Whether the watch was ever created. From then on a lost connection is not an error.
    created: bool,
    /// Logins since the last successful response.
    logins: u32,
}

/// A stream at one member.
#[derive(Debug)]
struct Open {
    at: Goal,
    answers: Streaming<WatchResponse>,
    /// Dropping it would end the stream.
    asks: mpsc::Sender<WatchRequest>,
}

impl Client {
    /// Watches a range. Nothing is sent before the first [`Watch::next`].
    #[must_use]
    pub fn watch(&self, request: WatchCreateRequest) -> Watch {
        Watch { client: self.clone(), request, open: None, created: false, logins: 0 }
    }
}

impl Watch {
    /// Returns the next response: first the confirmation of creation, then events. Later responses without events
    /// report progress.
    pub async fn next(&mut self) -> Result<WatchResponse, Error> {
        loop {
            // The stream stays in `self` during the wait, which makes this cancel safe.
            let Some(open) = self.open.as_mut() else {
                self.open = Some(self.reopen().await?);
                continue;
            };
            match open.answers.message().await {
                Ok(Some(answer)) if answer.canceled && self.log_in_again(&answer).await => {
                    self.open = None;
                    continue;
                }
                Ok(Some(answer)) => {
                    let first = !self.created;
                    self.take_note(&answer)?;
                    if !answer.created || first {
                        return Ok(answer);
                    }
                    continue;
                }
                Ok(None) => (),
                Err(status) if goes_on(&status) => (),
                Err(status) => return Err(status.into()),
            }
            if let Some(open) = self.open.take() {
                self.leave(&open.at).await;
            }
        }
    }

    /// Requests a progress notification. The request is dropped if no stream is open.
    pub fn ask_progress(&self) {
        let ask = RequestUnion::ProgressRequest(WatchProgressRequest {});
        if let Some(open) = &self.open {
            let _ = open.asks.try_send(WatchRequest { request_union: Some(ask) });
        }
    }

    /// Renews the token, which may have expired while the watch was idle. Returns whether to reopen the watch.
    async fn log_in_again(&mut self, answer: &WatchResponse) -> bool {
        let Some(open) = self.open.as_ref().filter(|_| self.logins < LOGINS_MAX) else {
            return false;
        };
        let reason = answer.cancel_reason.as_str();
        let denied = reason.ends_with("permission denied");
        let code = if denied { Code::PermissionDenied } else { Code::Unauthenticated };
        let Ok(channel) = open.at.slot.channel().await else { return false };
        self.logins += 1;
        self.client.about.said.log_in_again(&channel, &Status::new(code, reason)).await
    }

    /// Advances the resume revision, or returns the error that ended the watch.
    fn take_note(&mut self, answer: &WatchResponse) -> Result<(), Error> {
        if answer.compact_revision != 0 {
            return Err(Error::Compacted { oldest: answer.compact_revision });
        }
        if answer.canceled {
            let text = match answer.cancel_reason.as_str() {
                "" => "etcdserver: watch canceled".to_owned(),
                reason => reason.to_owned(),
            };
            return Err(Error::Rejected { code: Code::FailedPrecondition, text });
        }
        self.created |= answer.created;
        self.logins = 0;
        let revision = answer.header.as_ref().map_or(0, |header| header.revision);
        let told = answer.events.iter().filter_map(|event| event.kv.as_ref());
        if let Some(newest) = told.map(|kv| kv.mod_revision).max() {
            self.request.start_revision = newest.saturating_add(1);
        } else if self.request.start_revision == 0 || !answer.created {
            // Pin "from now on" to a revision, so that resuming does not skip events.
            let next = revision.saturating_add(1);
            self.request.start_revision = self.request.start_revision.max(next);
        }
        Ok(())
    }

    /// Drops the connection to a member whose stream failed, and avoids that member.
    async fn leave(&self, at: &Goal) {
        at.slot.forget().await;
        self.client.avoid(at);
    }

    /// Opens the stream on the first member that accepts it.
    async fn reopen(&mut self) -> Result<Open, Error> {
        loop {
            let way = match self.client.sure_way(&self.request.key).await {
                Err(error) if !self.created => return Err(error),
                way => way.unwrap_or_default(),
            };
            let mut tried = Vec::new();
            for goal in self.client.goals(way.leader) {
                match self.open_at(goal).await? {
                    Ok(open) => return Ok(open),
                    Err(why) => tried.push(why),
                }
            }
            if !self.created {
                return Err(Error::Unreachable { tried: tried.join("; ") });
            }
            sleep(REOPEN_PAUSE).await;
        }
    }

    /// The inner error is retryable on another member.
    async fn open_at(&self, at: Goal) -> Result<Result<Open, String>, Error> {
        let channel = match at.slot.channel().await {
            Ok(channel) => channel,
            Err(why) => {
                self.client.avoid(&at);
                return Ok(Err(format!("{}: {why}", at.slot.name)));
            }
        };
        let (asks, receiver) = mpsc::channel(ASKS);
        let create = RequestUnion::CreateRequest(self.request.clone());
        // The channel is new, so it cannot be full.
        let _ = asks.try_send(WatchRequest { request_union: Some(create) });
        let said = &self.client.about.said;
        if let Err(status) = said.log_in(&channel).await {
            return if goes_on(&status) {
                Ok(Err(status.message().to_owned()))
            } else {
                Err(status.into())
            };
        }
        match WatchClient::new(said.on(channel)).watch(ReceiverStream::new(receiver)).await {
            Ok(answers) => Ok(Ok(Open { at, answers: answers.into_inner(), asks })),
            Err(status) if goes_on(&status) => {
                let refusal = at.slot.refusal();
                self.leave(&at).await;
                let why = refusal.unwrap_or_else(|| status.message().to_owned());
                Ok(Err(format!("{}: {why}", at.slot.name)))
            }
            Err(status) => Err(status.into()),
        }
    }
}

/// Whether the watch can resume on another member.
fn goes_on(status: &Status) -> bool {
    try_elsewhere(status) || status.code() == Code::Cancelled
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::timeouts::Timeouts;
    use api::etcd::wire::etcdserverpb::ResponseHeader;
    use api::etcd::wire::mvccpb::{Event, KeyValue};

    async fn watch(start_revision: i64) -> Watch {
        let client = Client::connect(&["127.0.0.1:1"], Timeouts::default()).expect("a client");
        client.watch(WatchCreateRequest { start_revision, ..WatchCreateRequest::default() })
    }

    fn answer(revision: i64, created: bool, events: &[i64]) -> WatchResponse {
        let header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
        let kv = |mod_revision| KeyValue { mod_revision, ..KeyValue::default() };
        let event = |revision: &i64| Event { kv: Some(kv(*revision)), ..Event::default() };
        let events = events.iter().map(event).collect();
        WatchResponse { header, created, events, ..WatchResponse::default() }
    }

    #[tokio::test]
    async fn it_goes_on_with_the_revision_after_the_last_that_was_told() {
        let mut watch = watch(0).await;
        let mut next = |answer| {
            watch.take_note(&answer).expect("nothing is wrong");
            watch.request.start_revision
        };
        assert_eq!(next(answer(7, true, &[])), 8, "from now on has become a number");
        assert_eq!(next(answer(9, false, &[8, 9])), 10);
        // Opened again at a member that is ahead: nothing between is skipped.
        assert_eq!(next(answer(20, true, &[])), 10);
        assert_eq!(next(answer(20, false, &[12])), 13, "the header may be ahead of the events");
        assert_eq!(next(answer(25, false, &[])), 26, "a notice of progress counts");
    }

    #[tokio::test]
    async fn a_start_that_was_named_stays_until_something_is_told() {
        let mut watch = watch(3).await;
        watch.take_note(&answer(20, true, &[])).expect("nothing is wrong");
        assert_eq!(watch.request.start_revision, 3);
    }

    #[tokio::test]
    async fn its_end_says_why() {
        let gone = WatchResponse { canceled: true, compact_revision: 9, ..answer(0, false, &[]) };
        let error = watch(1).await.take_note(&gone).expect_err("history is gone");
        assert!(matches!(error, Error::Compacted { oldest: 9 }), "{error:?}");
        let reason = "mvcc: watcher range is empty";
        let refused = WatchResponse { canceled: true, ..answer(0, true, &[]) };
        let refused = WatchResponse { cancel_reason: reason.into(), ..refused };
        let error = watch(1).await.take_note(&refused).expect_err("it was refused");
        assert_eq!(error.to_string(), reason);
    }
}
