//! Runs a lock or election recipe for as long as its caller waits. The runner sends the recipe's
//! requests and watches to the lane, and feeds the results back to the recipe.

pub(crate) mod election;
pub(crate) mod lock;

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::lane::watch_queue::{WatchPayload, WatchQueue, WatchUpdate, WatchUpdates};
use api::etcd::error::Status;
use api::etcd::header::Header;
use api::etcd::kv as etcd_api;
use api::etcd::recipe::claim::{Claim, Won};
use api::etcd::recipe::{Next, Outcome, Watch, rejected};
use base::WatchKey;
use etcd::WatchFilter;
use futures_util::FutureExt;
use ingress::task;
use model::UnknownOutcome;
use node::event::{Events, Filter, RequestError, Response, ServiceResponse, WatchEvent};
use prost::Message;
use std::sync::Arc;
use tokio::sync::oneshot;

/// Maximum number of event batches in flight to a recipe.
const CREDIT: u32 = 1;

/// Performs the steps of one recipe.
#[derive(Debug)]
pub(super) struct RecipeRunner {
    dispatcher: Dispatcher,
    call: Call,
    /// The size of the caller's request, charged to each request of the recipe.
    bytes: usize,
    /// The header of the last response.
    pub(super) header: Header,
    open: Vec<WatchKey>,
    /// The watch whose last batch was consumed, and which is owed new credit.
    taken: Option<WatchKey>,
    events: Arc<WatchQueue>,
    updates: WatchUpdates,
}

impl RecipeRunner {
    /// Creates a runner for this call.
    fn of(dispatcher: &Dispatcher, call: &Call, request: &impl Message) -> Self {
        let (events, updates) = WatchQueue::new(None);
        Self {
            dispatcher: dispatcher.clone(),
            call: call.clone(),
            bytes: request.encoded_len(),
            header: dispatcher.header(),
            open: Vec::new(),
            taken: None,
            events,
            updates,
        }
    }

    /// Performs the next step and returns its outcome, or `Err` with the final result. A cancelled
    /// step may still take effect.
    pub(super) async fn perform<T>(&mut self, next: Next<T>) -> Result<Outcome, Result<T, Status>> {
        if !matches!(next, Next::Listen) {
            self.close();
        }
        match next {
            Next::Send(request) => Ok(self.execute(request).await),
            Next::Watch(watch) => {
                self.watch(watch);
                Ok(self.listen().await)
            }
            Next::Listen => Ok(self.listen().await),
            Next::End(end) => Err(end),
        }
    }

    async fn execute(&mut self, request: etcd_api::KvRequest) -> Outcome {
        match self.dispatcher.try_request(self.call.kv(request), self.bytes).await {
            Ok((Response::Service(ServiceResponse::Etcd(response)), header)) => {
                self.header = header;
                Outcome::Response(response)
            }
            Ok(_) => Outcome::Error(RequestError::Unknown(UnknownOutcome::Stopped)),
            Err(why) => Outcome::Error(why),
        }
    }

    fn watch(&mut self, watch: Watch) {
        for range in watch.ranges {
            let key = self.dispatcher.watch_key();
            let filter =
                WatchFilter { range, no_put: watch.no_put, no_delete: false, want_previous: false };
            let open = self.call.watch(Filter::Etcd(filter), Some(watch.from), CREDIT);
            self.open.push(key);
            self.dispatcher.open(key, open, self.events.clone());
        }
    }

    async fn listen(&mut self) -> Outcome {
        self.dispatcher.credit(self.taken.take().into_iter().collect());
        loop {
            // Cannot fail: `self` holds a sender.
            let Some(WatchUpdate { key, term, payload, .. }) = self.updates.recv().await else {
                return Outcome::Lost;
            };
            // Skip updates that were in flight for a closed watch.
            if !self.open.contains(&key) {
                continue;
            }
            self.header = self.dispatcher.header_in(term);
            self.taken = Some(key);
            match payload {
                WatchPayload::Changes(_, event_batch) => {
                    return Outcome::Changes(event_batch.changes());
                }
                WatchPayload::Event(WatchEvent::Changes {
                    changes: Events::Etcd(batches), ..
                }) => {
                    return Outcome::Changes(batches);
                }
                WatchPayload::Overflow
                | WatchPayload::Event(
                    WatchEvent::NotRetained { .. } | WatchEvent::Changes { .. },
                ) => {
                    return Outcome::Lost;
                }
                WatchPayload::Event(WatchEvent::Error(why)) => return Outcome::Error(why),
                WatchPayload::Event(
                    WatchEvent::Opened { .. }
                    | WatchEvent::Progress { .. }
                    | WatchEvent::Moved { .. },
                ) => {}
            }
        }
    }

    fn close(&mut self) {
        self.taken = None;
        self.open.drain(..).for_each(|key| self.dispatcher.close(key));
    }
}

impl Drop for RecipeRunner {
    fn drop(&mut self) {
        self.close();
    }
}

/// Waits until the claim is first in its queue. If the caller cancels, the task keeps running just
/// long enough to remove the claim from the queue.
pub(super) async fn claim(runner: RecipeRunner, claim: Claim) -> Result<(Won, Header), Status> {
    let (outcome, receiver) = oneshot::channel();
    let mut task = Box::pin(queue(runner, claim, outcome));
    // Submit the first write before spawning, because spawned tasks start in any order. If a
    // cancelled claim ran after the client's next claim with the same lease, it would take over
    // that claim's key and delete it.
    if task.as_mut().now_or_never().is_none() {
        task::spawn(task);
    }
    receiver.await.unwrap_or(Err(Status::STOPPED))
}

type Claimed = Result<(Won, Header), Status>;

async fn queue(mut runner: RecipeRunner, mut claim: Claim, mut outcome: oneshot::Sender<Claimed>) {
    let dispatcher = runner.dispatcher.clone();
    let mut next = claim.begin();
    loop {
        // Never cancel a request: its response determines what must be undone.
        let must_finish = matches!(next, Next::Send(_) | Next::End(_));
        let result = tokio::select! {
            result = runner.perform(next) => result,
            () = outcome.closed(), if !must_finish => Ok(Outcome::Lost),
            () = dispatcher.closing(), if !must_finish => Ok(Outcome::Error(RequestError::Unknown(UnknownOutcome::Stopped))),
        };
        match result {
            Ok(result) => next = claim.step(result, !outcome.is_closed()),
            Err(end) => {
                // The caller may have been cancelled.
                let _ = outcome.send(end.map(|won| (won, runner.header)));
                return;
            }
        }
    }
}

/// Sends a single request.
pub(super) async fn execute(
    mut runner: RecipeRunner,
    request: etcd_api::KvRequest,
) -> Result<(etcd::Response, Header), Status> {
    match runner.execute(request).await {
        Outcome::Response(response) => Ok((response, runner.header)),
        Outcome::Error(why) => Err(rejected(why)),
        Outcome::Changes(_) | Outcome::Lost => Err(Status::WRONG_RESPONSE),
    }
}
