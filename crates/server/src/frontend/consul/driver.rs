//! Performs the steps of an [`Exchange`], which makes all decisions.

use super::service::ConsulService;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::service::consul::ConsulCaller;
use crate::lane::watch_queue::{WatchPayload, WatchQueue};
use api::consul::{Contact, Exchange, Reply, Served, Step, Wait, WaitEnd};
use base::WatchKey;
use model::BadRequest;
use node::event::{RequestError, WatchEvent};
use tokio::time::{Instant, sleep, sleep_until};

/// The driver of one request whose caller is confirmed.
pub(super) struct Driver<'a> {
    pub(super) service: &'a ConsulService,
    pub(super) caller: &'a ConsulCaller,
    /// The size of the request's body.
    pub(super) bytes: usize,
}

/// The end of an exchange.
pub(super) struct Ended {
    pub(super) reply: Reply,
    /// Whether a write was applied, and has used up its number.
    pub(super) has_written: bool,
}

/// A watch that is closed on drop.
struct OpenWatch<'a> {
    dispatcher: &'a Dispatcher,
    key: WatchKey,
}

impl Drop for OpenWatch<'_> {
    fn drop(&mut self) {
        self.dispatcher.metrics().counted.consul_blocking.dec();
        self.dispatcher.close(self.key);
    }
}

impl From<Reply> for Ended {
    fn from(reply: Reply) -> Self {
        Self { reply, has_written: false }
    }
}

impl Driver<'_> {
    pub(super) async fn run(&self, mut exchange: Exchange, mut step: Step) -> Ended {
        let keyspace = &self.service.keyspace;
        let deadline = Instant::now() + exchange.time_limit().unwrap_or_default();
        let mut has_written = false;
        loop {
            step = match step {
                Step::Read { query, level } => exchange
                    .on_result(self.observe(keyspace.read(self.caller, query.read, level).await)),
                Step::Write(command) => {
                    let result = keyspace.write(self.caller, *command, self.bytes).await;
                    has_written = result.is_ok();
                    exchange.on_result(self.observe(result))
                }
                // It is large, and most requests do not need it.
                Step::Wait(wait) => {
                    exchange.on_wait_ended(Box::pin(self.wait(wait, deadline)).await)
                }
                Step::DescribeCluster => exchange.on_cluster(keyspace.cluster().await),
                Step::FindContact => exchange.on_contact(self.contact().await),
                Step::Reply(reply) => return Ended { reply, has_written },
            };
        }
    }

    /// Notices that the keyspace was deleted. The next request creates it again.
    fn observe(&self, result: Result<Served, RequestError>) -> Result<Served, RequestError> {
        if matches!(result, Err(RequestError::Bad(BadRequest::NoSuchKeyspace))) {
            self.service.setup.on_deleted();
        }
        result
    }

    async fn contact(&self) -> Option<Contact> {
        let status =
            self.service.dispatcher().keyspace_status(self.caller.call().keyspace).await.ok()?;
        Some(Contact { has_leader: status.leader.is_some(), age: status.last_contact })
    }

    async fn wait(&self, wait: Wait, deadline: Instant) -> WaitEnd {
        let dispatcher = self.service.dispatcher();
        let leader_lost =
            dispatcher.leaders.leader_lost(self.caller.call().keyspace, Some(Instant::now()));
        tokio::select! {
            biased;
            () = sleep_until(deadline) => WaitEnd::Deadline,
            end = self.next_change(wait) => end,
            () = leader_lost => WaitEnd::Interrupted,
            () = dispatcher.closing() => WaitEnd::Shutdown,
        }
    }

    async fn next_change(&self, Wait { pause, filter, after }: Wait) -> WaitEnd {
        if !pause.is_zero() {
            sleep(pause).await;
        }
        let dispatcher = self.service.dispatcher();
        let watch = OpenWatch { dispatcher, key: dispatcher.watch_key() };
        let (queue, mut updates) = WatchQueue::new(None);
        dispatcher.metrics().counted.consul_blocking.inc();
        dispatcher.open(
            watch.key,
            self.caller.call().watch(filter.into(), Some(after.next()), 1),
            queue,
        );
        loop {
            match updates.recv().await.map(|it| it.payload) {
                Some(WatchPayload::Event(
                    WatchEvent::Opened { .. } | WatchEvent::Progress { .. },
                )) => {}
                Some(WatchPayload::Event(WatchEvent::Changes { revision, .. })) => {
                    return WaitEnd::Change(revision);
                }
                _ => return WaitEnd::Interrupted,
            }
        }
    }
}
