//! Collects reports from all members to build the cluster overview. A survey only runs when a page
//! requests the overview and the cached one has expired. All open pages share the result, and
//! nothing runs while no page is open.

use super::report::report;
use crate::auth::probe::Probe;
use crate::frontend::admin::rebuild_messages;
use crate::os::clock;
use crate::peer::PeerConnections;
use crate::peer::report::{REPORT_TIMEOUT, query};
use base::NodeId;
use bytes::Bytes;
use dashboard::view::Survey;
use diagnosis::summary::sort_members;
use futures_util::future::join_all;
use ingress::task;
use metadata::keyspace::Keyspace;
use recovery::messages::{member_to_wire, to_wire};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

/// The cache expires this much early, so that a page polling once per interval gets a fresh view
/// even if its timer fires slightly early.
const TOLERANCE: Duration = Duration::from_millis(100);

/// How long an error is cached before the survey is retried.
const RETRY_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Surveyor {
    probe: Probe,
    peers: Arc<PeerConnections>,
    /// The cached view. The lock is held during a survey.
    last: Arc<Mutex<Option<CachedView>>>,
}

#[derive(Debug)]
struct CachedView {
    view: Result<Bytes, String>,
    valid_until: Instant,
    /// The revision at which the next survey compares hashes, or 0 to skip the comparison.
    hash_revision: u64,
}

impl Surveyor {
    pub(super) fn new(probe: Probe, peers: Arc<PeerConnections>) -> Self {
        Self { probe, peers, last: Arc::default() }
    }

    /// Returns the cluster overview as JSON.
    pub(super) async fn view(self: Arc<Self>) -> Result<Bytes, String> {
        let mut last = Arc::clone(&self.last).lock_owned().await;
        if let Some(cached) = last.as_ref().filter(|it| Instant::now() < it.valid_until) {
            return cached.view.clone();
        }
        // Run the survey in its own task, so that a caller cannot trigger back-to-back surveys by
        // disconnecting.
        let refresh = task::uncancelled(async move {
            let refreshed = self.refresh(last.as_ref().map_or(0, |it| it.hash_revision)).await;
            let failed = |why| CachedView {
                view: Err(why),
                valid_until: Instant::now() + RETRY_AFTER,
                hash_revision: 0,
            };
            last.insert(refreshed.unwrap_or_else(failed)).view.clone()
        });
        refresh.await.ok_or("this member is shutting down")?
    }

    async fn refresh(&self, hash_revision: u64) -> Result<CachedView, String> {
        let mut survey = timeout(REPORT_TIMEOUT, self.local_survey())
            .await
            .map_err(|_| "this member is too busy to respond")??;
        let report_of = async |id: u64| {
            let report = match id == survey.me {
                true => timeout(REPORT_TIMEOUT, report(&self.probe, hash_revision)).await.ok()?,
                false => query(&self.peers, NodeId(id), hash_revision).await,
            };
            Some((id, (clock::wall_ms(), report?)))
        };
        let reports =
            join_all(Vec::from_iter(survey.members.iter().map(|it| report_of(it.id)))).await;
        survey.reports.extend(reports.into_iter().flatten());
        let hash_revision = survey.common_revision().map_or(0, i64::unsigned_abs);
        let interval = survey.interval();
        // With thousands of shards this takes milliseconds, which must not delay other clients.
        let view =
            task::blocking(move || survey.view()).await.ok_or("this member is shutting down")?;
        Ok(CachedView {
            view: Ok(view.into()),
            valid_until: Instant::now() + interval - TOLERANCE,
            hash_revision,
        })
    }

    async fn local_survey(&self) -> Result<Survey, String> {
        let (_, members) = self.probe.members().await?;
        let (keyspaces, drained) = self.probe.placement().await?;
        let mut members: Vec<_> = members.into_iter().map(member_to_wire).collect();
        sort_members(&mut members);
        let model = |it: &Keyspace| (it.name.clone(), it.service.name().to_owned());
        Ok(Survey {
            models: keyspaces.iter().map(model).collect(),
            me: self.probe.dispatcher.header().member_id.0,
            at_ms: clock::wall_ms(),
            members,
            keyspaces: keyspaces.into_iter().map(to_wire).collect(),
            rebuild: self.probe.rebuild().await?.map(rebuild_messages::to_wire),
            drained: drained.into_iter().map(|node| node.0).collect(),
            has_users: self.probe.dispatcher.gate.requires_users(),
            ..Survey::default()
        })
    }
}
