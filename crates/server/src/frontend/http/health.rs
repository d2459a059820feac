//! Health checks for load balancers and kubelets.

use super::response::{HttpResponse, json, text};
use crate::auth::call::CallMetadata;
use crate::auth::dispatcher::Dispatcher;
use api::etcd::error::Status as Why;
use api::etcd::kv as etcd_api;
use api::etcd::maintenance::alarm::word;
use futures_util::future::join_all;
use http::StatusCode;
use kv::command::{Alarm, AlarmKind};
use node::event::{Answer, Body, Response, Status};
use proto::etcdserverpb::RangeRequest;
use std::fmt::Write;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The time limit for all checks of a probe. Most probes give up after a second, and a read without a leader would
/// wait longer.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// One check of `/livez` or `/readyz`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum HealthCheck {
    /// No corruption alarm is active.
    DataCorruption,
    /// The node responds from its local state.
    SerializableRead,
    /// A linearizable read succeeds.
    LinearizableRead,
    /// The node is not a learner.
    NonLearner,
    /// Enough disks have space to commit writes.
    DiskSpace,
    /// The local disk responds, as do enough others to commit writes.
    DiskStall,
}

const LIVE: [HealthCheck; 1] = [HealthCheck::SerializableRead];
const READY: [HealthCheck; 6] = [
    HealthCheck::DataCorruption,
    HealthCheck::SerializableRead,
    HealthCheck::LinearizableRead,
    HealthCheck::NonLearner,
    HealthCheck::DiskSpace,
    HealthCheck::DiskStall,
];

impl HealthCheck {
    const fn name(self) -> &'static str {
        match self {
            Self::DataCorruption => "data_corruption",
            Self::SerializableRead => "serializable_read",
            Self::LinearizableRead => "linearizable_read",
            Self::NonLearner => "non_learner",
            Self::DiskSpace => "disk_space",
            Self::DiskStall => "disk_stall",
        }
    }

    async fn run(self, dispatcher: &Dispatcher) -> Result<(), String> {
        match self {
            Self::DataCorruption => check_corruption(dispatcher).await,
            Self::NonLearner => match status(dispatcher).await?.learner {
                true => Err("this member is a learner".into()),
                false => Ok(()),
            },
            Self::DiskSpace => match status(dispatcher).await?.full_disks.len() {
                0 => Ok(()),
                full => Err(format!("the disks of {full} members are full: writes are refused")),
            },
            Self::DiskStall => check_disk_stall(&status(dispatcher).await?),
            // Do not read a key: after a restart, a read waits until the state has caught up with earlier responses,
            // which may need a leader. A kubelet would kill the process meanwhile.
            Self::SerializableRead => status(dispatcher).await.map(drop),
            Self::LinearizableRead => read(dispatcher).await,
        }
    }
}

/// The checks that a path asks for.
pub(super) fn checks(path: &str) -> Option<Vec<HealthCheck>> {
    let all = |name: &str| match name {
        "livez" => Some(&LIVE[..]),
        "readyz" => Some(&READY[..]),
        _ => None,
    };
    let path = path.strip_prefix('/')?;
    match path.split_once('/') {
        None => all(path).map(<[HealthCheck]>::to_vec),
        Some((kind, name)) => {
            let check = all(kind)?.iter().find(|check| check.name() == name)?;
            Some(vec![*check])
        }
    }
}

/// Runs checks and reports their results.
pub(super) async fn answer(
    dispatcher: &Dispatcher,
    checks: &[HealthCheck],
    query: &str,
) -> HttpResponse {
    let excluded: Vec<_> = values(query, "exclude").collect();
    let (mut report, mut healthy) = (String::new(), true);
    // Run concurrently, so that a check that waits for a leader does not use up the others' time.
    let until = Instant::now() + PROBE_TIMEOUT;
    let outcomes =
        join_all(checks.iter().map(|check| in_time(dispatcher, until, check.run(dispatcher))))
            .await;
    for (check, outcome) in checks.iter().zip(outcomes) {
        let name = check.name();
        if excluded.contains(&name) {
            let _ = writeln!(report, "[+]{name} excluded: ok");
            continue;
        }
        match outcome {
            Ok(()) => drop(writeln!(report, "[+]{name} ok")),
            Err(why) => {
                healthy = false;
                let _ = writeln!(report, "[-]{name} failed: {why}");
            }
        }
    }
    let verbose = values(query, "verbose").next().is_some();
    match (healthy, verbose) {
        (false, _) => text(StatusCode::SERVICE_UNAVAILABLE, report),
        (true, true) => text(StatusCode::OK, report + "ok\n"),
        (true, false) => text(StatusCode::OK, "ok\n"),
    }
}

/// The older `/health` endpoint: no alarm is active, a leader is known and a read succeeds.
pub(super) async fn health(dispatcher: &Dispatcher, query: &str) -> HttpResponse {
    let until = Instant::now() + PROBE_TIMEOUT;
    let failure = unhealthy(dispatcher, query, until).await.err();
    dispatcher.metrics().checked(failure.is_none());
    match failure {
        None => json(StatusCode::OK, r#"{"health":"true","reason":""}"#.into()),
        Some(why) => {
            let body = format!(r#"{{"health":"false","reason":"{}"}}"#, why.escape_default());
            json(StatusCode::SERVICE_UNAVAILABLE, body)
        }
    }
}

/// Checks in the same order as etcd. Excluding an alarm does not skip the other checks.
async fn unhealthy(dispatcher: &Dispatcher, query: &str, until: Instant) -> Result<(), String> {
    let serializable = values(query, "serializable").any(|value| value == "true");
    let status = in_time(dispatcher, until, status(dispatcher)).await?;
    let excluded = |name: &str| values(query, "exclude").any(|excluded| excluded == name);
    let alarms = status.state.alarms_with_disks(&status.full_disks);
    let mut alarms = alarms.iter().map(|alarm| word(alarm.kind));
    if let Some(alarm) = alarms.find(|name| !excluded(name)) {
        return Err(format!("ALARM {alarm}"));
    }
    if serializable {
        return Ok(());
    }
    if status.leader.is_none() {
        return Err("RAFT NO LEADER".into());
    }
    in_time(dispatcher, until, read(dispatcher)).await.map_err(|why| format!("RANGE ERROR:{why}"))
}

/// Runs a check with a deadline.
async fn in_time<T>(
    dispatcher: &Dispatcher,
    until: Instant,
    check: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    timeout_at(until, check).await.unwrap_or_else(|_| {
        let why = if dispatcher.has_leader() { Why::TIMED_OUT } else { Why::NO_LEADER };
        Err(why.text.into_owned())
    })
}

async fn check_corruption(dispatcher: &Dispatcher) -> Result<(), String> {
    let corrupt = |alarm: &Alarm| alarm.kind == AlarmKind::Corrupt;
    match status(dispatcher).await?.state.alarms.iter().any(corrupt) {
        true => Err(format!("alarm activated: {}", word(AlarmKind::Corrupt))),
        false => Ok(()),
    }
}

/// Checks that this member's disk responds, and enough others for a write.
fn check_disk_stall(status: &Status) -> Result<(), String> {
    if let Some(silent) = status.disk_stalled {
        return Err(format!("the disk has not answered for {} s", silent.as_secs()));
    }
    if status.stalled_disks.is_empty() {
        return Ok(());
    }
    let stalled: Vec<String> = status.stalled_disks.iter().map(ToString::to_string).collect();
    Err(format!("the disks of {} do not answer: writes wait for them", stalled.join(", ")))
}

async fn status(dispatcher: &Dispatcher) -> Result<Status, String> {
    match dispatcher.request(CallMetadata::of_node().request(Body::Status), 0).await {
        Ok((Response::Status(status), _)) => Ok(*status),
        Ok(_) => Err("no answer to how this node is".into()),
        Err(why) => Err(why.message().into()),
    }
}

/// Performs a linearizable read of a key that need not exist.
async fn read(dispatcher: &Dispatcher) -> Result<(), String> {
    let request = RangeRequest { key: "health".into(), count_only: true, ..Default::default() };
    let ask = etcd_api::range(request).map_err(|why| why.text.into_owned())?;
    match dispatcher.request(CallMetadata::of_node().kv(ask), 0).await {
        Ok((Response::Service(Answer::Kv(reply)), _)) => reply
            .result
            .map(|_| ())
            .map_err(|why| api::etcd::error::Status::from(why).text.into_owned()),
        Ok(_) => Err("no answer to a read".into()),
        Err(why) => Err(why.message().into()),
    }
}

/// The values of a query parameter. None of the known values needs percent-decoding.
fn values<'a>(query: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    query.split('&').filter_map(move |pair| {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        (key == name).then_some(value)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::dispatcher::auth_disabled;
    use crate::lane::inbox::Inbox;
    use crate::lane::node_view::NodeView;
    use crate::metrics::Metrics;
    use base::{ClusterId, NodeId};
    use std::sync::Arc;
    use tokio::sync::watch;
    use tokio::time::timeout;

    /// Regression: without a leader the response took 6.8 s, longer than probes wait.
    #[tokio::test(start_paused = true)]
    async fn a_probe_has_its_answer_before_it_gives_up() {
        let (_open, closing) = watch::channel(false);
        let node_view = Arc::new(NodeView::new(ClusterId(7), NodeId(1)));
        let metrics = Arc::new(Metrics::new(NodeId(1), ".".as_ref(), Vec::new()));
        // No lane serves this inbox.
        let dispatcher =
            Dispatcher::new(Arc::new(Inbox::new()), node_view, metrics, closing, auth_disabled());
        let second = Duration::from_secs(1);
        for checks in [&READY[..], &LIVE, &[HealthCheck::LinearizableRead]] {
            let page = timeout(second, answer(&dispatcher, checks, "")).await.unwrap();
            assert_eq!(page.status(), StatusCode::SERVICE_UNAVAILABLE);
        }
        for query in ["", "serializable=true"] {
            let page = timeout(second, health(&dispatcher, query)).await.unwrap();
            assert_eq!(page.status(), StatusCode::SERVICE_UNAVAILABLE);
        }
    }

    #[test]
    fn a_path_asks_for_all_checks_or_for_one() {
        assert_eq!(checks("/livez"), Some(LIVE.to_vec()));
        assert_eq!(checks("/readyz"), Some(READY.to_vec()));
        assert_eq!(checks("/readyz/linearizable_read"), Some(vec![HealthCheck::LinearizableRead]));
        for unknown in ["/livez/linearizable_read", "/readyz/", "/", "", "/health/x"] {
            assert_eq!(checks(unknown), None, "{unknown}");
        }
    }

    #[test]
    fn a_name_may_come_more_than_once_in_a_query() {
        let query = "verbose&exclude=a&x=exclude&exclude=b";
        assert_eq!(values(query, "exclude").collect::<Vec<_>>(), ["a", "b"]);
        assert_eq!(values(query, "verbose").collect::<Vec<_>>(), [""]);
        assert_eq!(values("", "verbose").count(), 0);
    }
}
