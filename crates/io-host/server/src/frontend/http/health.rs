//! Health checks for load balancers and kubelets.

use crate::auth::probe::{NOT_VOTING, OUT_OF_SPACE, Probe};
use crate::auth::service::{CONSUL, ZOOKEEPER};
use api::etcd::error::Status as Why;
use api::etcd::maintenance::alarm::word;
use base::KeyspaceId;
use etcd::AlarmKind;
use futures_util::future::join_all;
use http::StatusCode;
use node::event::KeyspaceStatus;
use node::event::Status;
use std::fmt::Write;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Timeout for all checks of one probe. Most probes give up after a second, and a read without a
/// leader would block for longer than that.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// One check of `/livez` or `/readyz`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum HealthCheck {
    /// No corruption alarm is active.
    DataCorruption,
    /// The node can respond from its local state.
    SerializableRead,
    /// A linearizable read succeeds.
    LinearizableRead,
    /// The node is not a learner.
    NonLearner,
    /// The node can vote in every group in which it is supposed to.
    Voting,
    /// Enough disks have space to commit writes.
    DiskSpace,
    /// The local disk is responsive, and so are enough other disks to commit writes.
    DiskStall,
    /// The client certificate revocation list is loaded. Only applies if the node verifies client
    /// certificates.
    RevocationList,
    /// The ZooKeeper API can serve requests. Only applies if the node has a ZooKeeper listener.
    ZooKeeper,
    /// The Consul HTTP API can serve requests. Only applies if the node has a Consul listener.
    Consul,
}

pub(super) const LIVE: &[HealthCheck] = &[HealthCheck::SerializableRead];
pub(super) const READY: &[HealthCheck] = &[
    HealthCheck::DataCorruption,
    HealthCheck::SerializableRead,
    HealthCheck::LinearizableRead,
    HealthCheck::NonLearner,
    HealthCheck::Voting,
    HealthCheck::DiskSpace,
    HealthCheck::DiskStall,
    HealthCheck::RevocationList,
    HealthCheck::ZooKeeper,
    HealthCheck::Consul,
];

impl HealthCheck {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::DataCorruption => "data_corruption",
            Self::SerializableRead => "serializable_read",
            Self::LinearizableRead => "linearizable_read",
            Self::NonLearner => "non_learner",
            Self::Voting => "voting",
            Self::DiskSpace => "disk_space",
            Self::DiskStall => "disk_stall",
            Self::RevocationList => "revocation_list",
            Self::ZooKeeper => "zookeeper",
            Self::Consul => "consul",
        }
    }

    /// Returns true if this check applies to the probe's listener. A listener that is dedicated to
    /// a keyspace only reports on that keyspace.
    fn applies(self, probe: &Probe) -> bool {
        let is_served = match self {
            Self::ZooKeeper => probe.dispatcher.metrics().zookeeper.is_served,
            Self::Consul => probe.dispatcher.metrics().serves_consul,
            Self::RevocationList => return probe.dispatcher.peer_tls.clients.is_some(),
            _ => return true,
        };
        is_served && probe.keyspace == KeyspaceId::DEFAULT
    }

    async fn run(self, probe: &Probe) -> Result<(), String> {
        match self {
            Self::DataCorruption => check_corruption(probe).await,
            Self::NonLearner => match probe.status().await?.learner {
                true => Err("this member is a learner".into()),
                false => Ok(()),
            },
            Self::Voting => check_vote(&probe.keyspace_status().await?),
            Self::DiskSpace => check_disk_space(&probe.status().await?),
            Self::DiskStall => check_disk_stall(&probe.status().await?),
            // Do not read a key here. After a restart, a read waits until the state has caught up
            // with earlier responses, which may need a leader, and a kubelet would kill the process
            // in the meantime.
            Self::SerializableRead => probe.node_status().await.map(drop),
            Self::LinearizableRead => probe.read().await,
            Self::RevocationList => match &probe.dispatcher.peer_tls.clients {
                Some(tls) if tls.rejects_all() => {
                    Err("the revocation list cannot be loaded, so all client certificates are \
                         rejected"
                        .into())
                }
                _ => Ok(()),
            },
            Self::ZooKeeper => ZOOKEEPER.check_ready(&probe.dispatcher).await,
            Self::Consul => CONSUL.check_ready(&probe.dispatcher).await,
        }
    }
}

/// Runs `checks` and returns the HTTP status and report. `kind` is the probe's label in the
/// metrics.
pub(super) async fn report(
    probe: &Probe,
    kind: &'static str,
    checks: &[HealthCheck],
    query: &str,
) -> (StatusCode, String) {
    let excluded: Vec<_> = values(query, "exclude").collect();
    let checks: Vec<_> = checks.iter().filter(|check| check.applies(probe)).collect();
    let mut report = String::new();
    let mut healthy = true;
    // Run the checks concurrently, so that one that waits for a leader does not make the others
    // time out.
    let until = Instant::now() + PROBE_TIMEOUT;
    let outcomes =
        join_all(checks.iter().map(|check| in_time(probe, until, check.run(probe)))).await;
    for (check, outcome) in checks.iter().zip(outcomes) {
        let name = check.name();
        if excluded.contains(&name) {
            let _ = writeln!(report, "[+]{name} excluded: ok");
            continue;
        }
        probe.dispatcher.metrics().counted.ran_check(kind, name, outcome.is_ok());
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
        (false, _) => (StatusCode::SERVICE_UNAVAILABLE, report),
        (true, true) => (StatusCode::OK, report + "ok\n"),
        (true, false) => (StatusCode::OK, "ok\n".into()),
    }
}

/// Implements the legacy `/health` endpoint, which passes if no alarm is active, a leader is known
/// and a read succeeds. The checks run in the same order as in etcd. Excluding an alarm does not
/// skip the other checks.
pub(super) async fn check_all(probe: &Probe, query: &str) -> Result<(), String> {
    let until = Instant::now() + PROBE_TIMEOUT;
    let serializable = values(query, "serializable").any(|value| value == "true");
    let status = in_time(probe, until, probe.status()).await?;
    let excluded = |name: &str| values(query, "exclude").any(|excluded| excluded == name);
    let alarms = status.state.alarms_with_disks(&status.full_disks);
    let mut alarms = alarms.iter().map(|alarm| word(alarm.kind));
    if let Some(alarm) = alarms.find(|name| !excluded(name)) {
        return Err(format!("ALARM {alarm}"));
    }
    if serializable {
        return Ok(());
    }
    let status = in_time(probe, until, probe.keyspace_status()).await?;
    // The shard with the alarm may be on other nodes.
    if let Some(alarm) = status.alarm.map(word).filter(|name| !excluded(name)) {
        return Err(format!("ALARM {alarm}"));
    }
    if status.leader.is_none() {
        return Err("RAFT NO LEADER".into());
    }
    // Check disk space first. A full replica may give up its vote to free space, in which case the
    // full disk is the root cause.
    if status.is_out_of_space && !excluded(word(AlarmKind::NoSpace)) {
        return Err(OUT_OF_SPACE.into());
    }
    check_vote(&status)?;
    in_time(probe, until, probe.read()).await.map_err(|why| format!("RANGE ERROR:{why}"))?;
    for check in [HealthCheck::RevocationList, HealthCheck::ZooKeeper, HealthCheck::Consul] {
        if check.applies(probe) && !excluded(check.name()) {
            let outcome = in_time(probe, until, check.run(probe)).await;
            outcome.map_err(|why| format!("{} ERROR:{why}", check.name().to_uppercase()))?;
        }
    }
    Ok(())
}

/// Runs a check with a deadline.
async fn in_time<T>(
    probe: &Probe,
    until: Instant,
    check: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    timeout_at(until, check).await.unwrap_or_else(|_| {
        let why = if probe.dispatcher.leaders.has_leader(probe.keyspace) {
            Why::TIMED_OUT
        } else {
            Why::NO_LEADER
        };
        Err(why.text.into_owned())
    })
}

/// Fails if this member cannot vote yet. A rolling restart stops the next member as soon as this
/// one is healthy, and then depends on its vote.
fn check_vote(status: &KeyspaceStatus) -> Result<(), String> {
    if status.cannot_vote { Err(NOT_VOTING.into()) } else { Ok(()) }
}

async fn check_corruption(probe: &Probe) -> Result<(), String> {
    match probe.keyspace_status().await?.alarm == Some(AlarmKind::Corrupt) {
        true => Err(format!("alarm activated: {}", word(AlarmKind::Corrupt))),
        false => Ok(()),
    }
}

/// Checks that enough disks have space to commit writes, and that the local disk has space to catch
/// up.
fn check_disk_space(status: &Status) -> Result<(), String> {
    if status.disk_missing > 0 {
        return Err(format!(
            "this member needs {} more bytes of disk space to catch up",
            status.disk_missing
        ));
    }
    match status.full_disks.len() {
        0 => Ok(()),
        1 => Err("writes are rejected because the disk of 1 member is full".into()),
        full => Err(format!("writes are rejected because the disks of {full} members are full")),
    }
}

/// Checks that the local disk is responsive, and that enough other disks are responsive to commit
/// writes.
fn check_disk_stall(status: &Status) -> Result<(), String> {
    if let Some(unresponsive) = status.disk_stalled {
        return Err(format!("the disk has been unresponsive for {} s", unresponsive.as_secs()));
    }
    if status.stalled_disks.is_empty() {
        return Ok(());
    }
    let stalled: Vec<String> = status.stalled_disks.iter().map(ToString::to_string).collect();
    Err(format!("writes may be delayed by unresponsive disks on {}", stalled.join(", ")))
}

/// Returns all values of a query parameter. They are not percent-decoded, because no supported
/// value needs it.
fn values<'a>(query: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    query.split('&').filter_map(move |pair| {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        (key == name).then_some(value)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::dispatcher::tests::without_lane;
    use tokio::time::timeout;

    /// Regression test: without a leader, the response took 6.8 s, which is longer than probes
    /// wait.
    #[tokio::test(start_paused = true)]
    async fn health_probes_fail_within_a_second_if_the_lane_does_not_respond() {
        let (dispatcher, _open) = without_lane(&crate::ServerConfig::new("", ""));
        let probe = Probe { dispatcher, keyspace: KeyspaceId::DEFAULT };
        let second = Duration::from_secs(1);
        for checks in [READY, LIVE, &[HealthCheck::LinearizableRead]] {
            let (status, _) = timeout(second, report(&probe, "readyz", checks, "")).await.unwrap();
            assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
        }
        for query in ["", "serializable=true"] {
            assert!(timeout(second, check_all(&probe, query)).await.unwrap().is_err());
        }
    }

    #[test]
    fn repeated_query_parameter_yields_all_values() {
        let query = "verbose&exclude=a&x=exclude&exclude=b";
        assert_eq!(values(query, "exclude").collect::<Vec<_>>(), ["a", "b"]);
        assert_eq!(values(query, "verbose").collect::<Vec<_>>(), [""]);
        assert_eq!(values("", "verbose").count(), 0);
    }
}
