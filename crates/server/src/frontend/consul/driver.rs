//! Performs the steps of an [`Exchange`], which makes all decisions.

use super::service::ConsulService;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::service::consul::ConsulCaller;
use crate::lane::watch_queue::{WatchPayload, WatchQueue};
use crate::transport::budget::pool::Charge;
use crate::transport::budget::share::Share;
use api::consul::{Contact, Exchange, Reply, Served, Step, Wait, WaitEnd};
use base::WatchKey;
use model::{BadRequest, Unavailable, UnknownOutcome};
use node::event::{RequestError, WatchEvent};
use tokio::time::{Instant, sleep, sleep_until};

/// More than this is converted to or from JSON on a thread of low priority. The threads of the sockets also carry the
/// heartbeats between nodes.
pub(super) const INLINE_BYTES_MAX: usize = 32 << 10;

/// The driver of one request whose caller is confirmed.
pub(super) struct Driver<'a> {
    pub(super) service: &'a ConsulService,
    pub(super) caller: &'a ConsulCaller,
    pub(super) share: &'a Share,
    /// The size of the request's body.
    pub(super) bytes: usize,
}

/// The end of an exchange.
pub(super) struct Ended {
    pub(super) reply: Reply,
    /// Whether a write was applied, and has used up its number.
    pub(super) has_written: bool,
    /// The memory of the reply, unless that is a short error.
    pub(super) charge: Option<Charge>,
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
        Self { reply, has_written: false, charge: None }
    }
}

impl Driver<'_> {
    pub(super) async fn run(&self, exchange: Exchange, step: Step) -> Ended {
        let mut has_written = false;
        match self.perform(exchange, step, &mut has_written).await {
            Some((reply, charge)) => Ended { reply, has_written, charge: Some(charge) },
            // A write cannot be taken back.
            None if has_written => {
                let lost = RequestError::from(UnknownOutcome::OutcomeLost);
                Ended { has_written, ..Reply::from(lost).into() }
            }
            None => Reply::from(RequestError::from(Unavailable::TooManyRequests)).into(),
        }
    }

    /// `None` if the caller's share has no room for a result or for the reply.
    async fn perform(
        &self,
        mut exchange: Exchange,
        mut step: Step,
        has_written: &mut bool,
    ) -> Option<(Reply, Charge)> {
        let keyspace = &self.service.keyspace;
        let deadline = Instant::now() + exchange.time_limit().unwrap_or_default();
        loop {
            let charge = self.charge(exchange.reply_bytes(&step))?;
            step = match step {
                Step::Read { query, level } => {
                    let result = keyspace.read(self.caller, query.read, level).await;
                    self.pass_result(&mut exchange, result).await?
                }
                Step::Write(command) => {
                    let result = keyspace.write(self.caller, *command, self.bytes).await;
                    *has_written = result.is_ok();
                    self.pass_result(&mut exchange, result).await?
                }
                // It is large, and most requests do not need it.
                Step::Wait(wait) => {
                    exchange.on_wait_ended(Box::pin(self.wait(wait, deadline)).await)
                }
                Step::DescribeCluster => exchange.on_cluster(keyspace.cluster().await),
                Step::FindContact => exchange.on_contact(self.contact().await),
                Step::Reply(reply) => return Some((reply, charge)),
            };
        }
    }

    fn charge(&self, bytes: usize) -> Option<Charge> {
        let mut charge = self.share.output.try_charge_item(bytes).ok()?;
        charge.resize(bytes);
        Some(charge)
    }

    async fn pass_result(
        &self,
        exchange: &mut Exchange,
        result: Result<Served, RequestError>,
    ) -> Option<Step> {
        let result = self.observe(result);
        let response = result.as_ref().ok().map(|it| &it.response);
        let Some(large) = response.filter(|it| it.exceeds(INLINE_BYTES_MAX as u64)) else {
            return Some(exchange.on_result(result));
        };
        let charge = self.charge(large.unshared_bytes() as usize)?;
        let mut moved = std::mem::take(exchange);
        let convert = move || {
            let step = moved.on_result(result);
            drop(charge);
            (moved, step)
        };
        let step;
        (*exchange, step) = self.service.converters.run(convert).await?;
        Some(step)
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
