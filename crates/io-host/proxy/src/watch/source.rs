//! Manages one upstream watch, which has a dedicated stream to a member.

use crate::budget::{Account, Charge};
use crate::metrics::Counted;
use crate::upstream::cluster::Cluster;
use crate::upstream::exchange::Exchange;
use crate::upstream::head::Head;
use crate::upstream::member::{Member, Traffic};
use client::driver::{Failure, now};
use client_core::{CallPlan, MemberKey, NO_LEADER, Placement, Repeat, Target, WatchCursor};
use ingress::frame::encode;
use prost::Message;
use proto::cause::Cause;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};
use tonic::Status;

/// How often a watch requests a progress notification. This keeps its resume revision recent, so
/// that it is not compacted.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// The minimum delay between progress requests. A server ignores a request that arrives within 10
/// ms of the previous one.
const PROGRESS_PAUSE: Duration = Duration::from_millis(20);

/// A watch response with all of its fragments. Only complete responses are forwarded, so resuming
/// never splits a revision.
#[derive(Debug, Default)]
pub(super) struct Update {
    pub(super) parts: Vec<WatchResponse>,
    charges: Vec<Charge>,
}

/// An upstream watch on a member.
#[derive(Debug)]
pub(super) struct Source {
    cluster: Arc<Cluster>,
    member: MemberKey,
    exchange: Exchange,
    /// The highest revision that the member has reported.
    reached: i64,
    partial: Update,
    query_at: Instant,
    requested_at: Option<Instant>,
    _counted: Counted,
}

impl Update {
    pub(super) fn last(&self) -> Option<&WatchResponse> {
        self.parts.last()
    }

    /// Returns a copy that is charged to `account`. The keys and values are shared with the
    /// original.
    pub(super) fn charged_to(&self, account: &Arc<Account>) -> Result<Self, Status> {
        let charge = account.try_charge(self.parts.iter().map(Message::encoded_len).sum())?;
        Ok(Self { parts: self.parts.clone(), charges: vec![charge] })
    }

    pub(super) fn is_canceled(&self) -> bool {
        self.last().is_some_and(|it| it.canceled)
    }

    /// Returns the revision up to which the watch is complete after this update. If the update has
    /// events, its header may be ahead of this revision.
    pub(super) fn revision(&self) -> i64 {
        self.last().map(WatchCursor::revision).unwrap_or_default()
    }
}

impl Source {
    /// Creates the watch and returns the member's first response, which may be a rejection.
    ///
    /// A watch without a start revision is sent to the leader, because a lagging follower could
    /// report writes that were acknowledged before the watch started.
    pub(super) async fn open(
        cluster: &Arc<Cluster>,
        head: &Head,
        request: &WatchCreateRequest,
    ) -> Result<(Self, Update), Status> {
        let placement =
            if request.start_revision == 0 { Placement::Leader } else { Placement::Spread };
        let plan = CallPlan::new(placement, Repeat::Read).on_key(&request.key);
        let message = &frame(RequestUnion::CreateRequest(request.clone()));
        let attempt = |member: Target<Member>| async move {
            if cluster.members.lock().is_cut_off(now(), member.key) {
                return Err(Failure::Declined(Cause::NoLeader.unavailable(NO_LEADER)));
            }
            let mut source = Self {
                exchange: member.open(Traffic::Streams, head, message.clone(), false).await?,
                cluster: Arc::clone(cluster),
                member: member.key,
                reached: 0,
                partial: Update::default(),
                query_at: Instant::now() + PROGRESS_INTERVAL,
                requested_at: None,
                _counted: Counted::new(&cluster.metrics.upstream_watches),
            };
            let created = source.next().await?;
            Ok::<_, Failure>((source, created))
        };
        Ok(cluster.run(head, plan, attempt).await?.value)
    }

    /// Returns the next update. This method is cancel safe.
    pub(super) async fn next(&mut self) -> Result<Update, Status> {
        loop {
            if self.query_at <= Instant::now() {
                let request = frame(RequestUnion::ProgressRequest(WatchProgressRequest {}));
                let _ = self.exchange.requests.send_data(request, false);
                let now = Instant::now();
                self.requested_at = Some(now);
                self.query_at = now + PROGRESS_INTERVAL;
            }
            let frame = tokio::select! {
                biased;
                frame = self.exchange.next() => frame,
                () = sleep_until(self.query_at) => continue,
            };
            if frame.as_ref().is_err_and(|status| Cause::of(status) == Cause::NoLeader) {
                self.cluster.members.lock().on_leaderless(now(), self.member);
            }
            let frame = frame?.ok_or_else(|| Status::unavailable("the member ended the watch"))?;
            let response: WatchResponse = frame.decode()?;
            let is_whole = !response.fragment;
            self.partial.parts.push(response);
            self.partial.charges.push(frame.charge);
            if is_whole {
                self.reached = self.reached.max(self.partial.revision());
                return Ok(std::mem::take(&mut self.partial));
            }
        }
    }

    /// Returns true if `next` immediately follows the last known revision of the member.
    pub(super) const fn is_at(&self, next: i64) -> bool {
        next == self.reached + 1
    }

    /// Requests a progress notification at the earliest time that the member will accept one.
    pub(super) fn request_progress(&mut self) {
        self.query_at = self.requested_at.map_or_else(Instant::now, |at| at + PROGRESS_PAUSE);
    }

    pub(super) fn charge_to(&mut self, account: &Arc<Account>) {
        self.exchange.responses.charge_to(account);
    }
}

fn frame(request: RequestUnion) -> bytes::Bytes {
    encode(&WatchRequest { request_union: Some(request) })
}
