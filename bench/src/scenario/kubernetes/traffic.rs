//! Simulates the traffic of three API servers, each connected to a different member, and measures
//! its latency.

use super::resource::Resource;
use super::schedule::{Outcome, Schedule, open_loop};
use super::watch::Watch;
use crate::harness::cluster::Cluster;
use crate::load::error::CallError;
use crate::load::plan::Plan;
use crate::load::request::workload::scattered;
use crate::load::run::block_on;
use crate::load::stats::cpu;
use crate::load::stats::recorder::Latency;
use crate::load::worker::channel::Channel;
use crate::load::worker::clients::{Clients, Turn, Until};
use clap::builder::RangedU64ValueParser;
use client::wire::CompactionRequest;
use futures_util::future::try_join_all;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};
use tokio::time::sleep_until;
use xtask::Result;

const SECOND: Duration = Duration::from_secs(1);
/// How often a kubelet renews its lease.
const RENEWAL: Duration = Duration::from_secs(10);
/// How long to wait for outstanding events after the last response.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// The size and request rates of the simulated Kubernetes cluster.
#[derive(clap::Args)]
pub(super) struct Shape {
    /// Duration of each measurement, in seconds
    #[arg(long, default_value_t = 20, value_parser = positive())]
    seconds: u32,
    /// Duration of the warm-up before each measurement, in seconds
    #[arg(long, default_value_t = 3, value_parser = positive())]
    warmup: u32,
    /// Number of Kubernetes nodes. Each one renews its lease every ten seconds
    #[arg(long, default_value_t = 5000, value_parser = positive())]
    nodes: u32,
    /// Number of objects, each 5 to 15 kB in size
    #[arg(long, default_value_t = 50_000, value_parser = positive())]
    objects: u32,
    /// Number of object updates per second. Gets run at the same rate
    #[arg(long, default_value_t = 100, value_parser = positive())]
    rate: u32,
    /// Number of objects in each list. Lists are read in pages of 500
    #[arg(long, default_value_t = 2000, value_parser = positive())]
    listed: u32,
    /// Interval between lists
    #[arg(long, value_name = "SECONDS", default_value_t = 1, value_parser = positive())]
    list_every: u32,
    /// Interval between compactions. Each compaction retains one interval of history
    #[arg(long, value_name = "SECONDS", default_value_t = 10, value_parser = positive())]
    compact_every: u32,
}

fn positive() -> RangedU64ValueParser<u32> {
    (1..=10_000_000).into()
}

/// The result of a run.
pub(super) struct Measured {
    /// The combined latency of lease updates, object updates and gets.
    pub(super) small: Latency,
    pub(super) leases: Latency,
    pub(super) updates: Latency,
    pub(super) gets: Latency,
    pub(super) events: Latency,
    pub(super) lists: Latency,
    pub(super) compactions: Latency,
    pub(super) errors: BTreeMap<CallError, u64>,
    pub(super) server_cores: f64,
    pub(super) client_cores: f64,
}

/// The outcomes of the updates to one resource, and of their watch events on all members.
struct Updates {
    writes: Vec<Outcome>,
    events: Vec<Outcome>,
}

/// A connection to each member.
struct Members(Vec<Channel>);

impl Members {
    async fn dial(cluster: &Cluster) -> Result<Self> {
        let dials = cluster.nodes.iter().map(|node| Channel::dial(&node.endpoint, None));
        Ok(Self(try_join_all(dials).await?))
    }

    /// Returns the connection for a request, distributing requests round-robin across the members.
    fn channel(&self, number: u64) -> Result<&Channel, CallError> {
        self.0.get(number as usize % self.0.len()).ok_or(CallError::Connect)
    }
}

pub(super) struct Traffic<'a> {
    shape: &'a Shape,
    cluster: &'a Cluster,
    leases: Resource,
    pods: Resource,
}

impl<'a> Traffic<'a> {
    /// Creates all objects, using one request per object. Batching would inflate etcd's memory
    /// usage, since etcd keeps its most recent log entries in memory.
    pub(super) fn fill(shape: &'a Shape, cluster: &'a Cluster) -> Result<Self> {
        let leases = Resource::leases(shape.nodes.into());
        let pods = Resource::pods(shape.objects.into());
        let plan =
            Plan::from_args(&format!("put --conns 4 --endpoints {}", cluster.leader()?.endpoint))?;
        block_on(async {
            let clients = Clients::connect(plan).await?;
            for resource in [&pods, &leases] {
                // Create the objects out of key order, so that lists do not benefit from sequential
                // disk reads.
                let create = async |turn: Turn<'_>| {
                    resource.write(turn.channel, scattered(turn.number, resource.count())).await?;
                    Ok(())
                };
                clients.run(Until::Count(resource.count()), create).await?;
            }
            Ok(())
        })?;
        Ok(Self { shape, cluster, leases, pods })
    }

    pub(super) fn measure(&self) -> Result<Measured> {
        let start = Instant::now();
        let from = start + SECOND * self.shape.warmup;
        let schedule = Schedule { start, from, end: from + SECOND * self.shape.seconds };
        let servers = self.cluster.pids();
        let client = [std::process::id()];
        thread::scope(|scope| {
            // Run lists on a separate thread. Otherwise, the time to decode a page would add to the
            // latency of other requests.
            let lister = scope.spawn(|| block_on(self.list(schedule)));
            let (leases, pods, gets, compactions, server_cores, client_cores) = block_on(async {
                tokio::try_join!(
                    self.update(&self.leases, schedule.jittered(RENEWAL / self.shape.nodes, 1)),
                    self.update(&self.pods, schedule.jittered(SECOND / self.shape.rate, 2)),
                    self.read(schedule),
                    self.compact(schedule),
                    cores_used(&servers, schedule),
                    cores_used(&client, schedule),
                )
            })?;
            let lists = lister.join().map_err(|_| "the list thread panicked")??;
            let small = [&leases.writes[..], &pods.writes, &gets].concat();
            let events = [leases.events, pods.events].concat();
            let latency = |outcomes: &[Outcome]| schedule.record(&[outcomes]).all();
            Ok(Measured {
                small: latency(&small),
                leases: latency(&leases.writes),
                updates: latency(&pods.writes),
                gets: latency(&gets),
                events: latency(&events),
                lists: latency(&lists),
                compactions: latency(&compactions),
                errors: schedule.record(&[&small, &events, &lists, &compactions]).errors().clone(),
                server_cores,
                client_cores,
            })
        })
    }

    /// Updates each object in turn, while watching the whole resource on every member.
    async fn update(
        &self,
        resource: &Resource,
        moments: impl Iterator<Item = Instant>,
    ) -> Result<Updates> {
        let members = Members::dial(self.cluster).await?;
        let nodes = self.cluster.nodes.iter();
        let watches =
            try_join_all(nodes.map(|it| Watch::open(&it.endpoint, resource.prefix))).await?;
        let write = async |number| {
            resource.write(members.channel(number)?, scattered(number, resource.count())).await
        };
        let writes = open_loop(moments, write).await?;
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        let mut events = Vec::new();
        for watch in watches {
            events.extend(watch.deliveries(&writes, deadline).await);
        }
        Ok(Updates { writes, events })
    }

    async fn read(&self, schedule: Schedule) -> Result<Vec<Outcome>> {
        let members = Members::dial(self.cluster).await?;
        let count = self.pods.count();
        // Offset the gets so that they do not read objects that were just updated.
        let read = async |number| {
            self.pods.read(members.channel(number)?, scattered(number + count / 2, count)).await
        };
        open_loop(schedule.jittered(SECOND / self.shape.rate, 3), read).await
    }

    async fn list(&self, schedule: Schedule) -> Result<Vec<Outcome>> {
        let members = Members::dial(self.cluster).await?;
        let listed = self.pods.count().min(self.shape.listed.into());
        let list = async |number: u64| {
            let first = number % (self.pods.count() / listed) * listed;
            self.pods.list(members.channel(number)?, first..first + listed).await?;
            Ok(0)
        };
        open_loop(schedule.regular(SECOND * self.shape.list_every), list).await
    }

    /// Periodically compacts to the revision that was current at the previous compaction, as
    /// Kubernetes does.
    async fn compact(&self, schedule: Schedule) -> Result<Vec<Outcome>> {
        let members = Members::dial(self.cluster).await?;
        let previous = Cell::new(self.leases.read(members.channel(0)?, 0).await?);
        let compact = async |number| {
            let channel = members.channel(number)?;
            let revision = previous.replace(self.leases.read(channel, 0).await?);
            channel.call(&CompactionRequest { revision, physical: false }).await?;
            Ok(revision)
        };
        open_loop(schedule.regular(SECOND * self.shape.compact_every), compact).await
    }
}

/// Returns the mean number of cores used by the given processes during the measurement.
async fn cores_used(pids: &[u32], schedule: Schedule) -> Result<f64> {
    sleep_until(schedule.from.into()).await;
    let before = cpu::used(pids)?;
    sleep_until(schedule.end.into()).await;
    Ok(cpu::used(pids)?.saturating_sub(before).div_duration_f64(schedule.end - schedule.from))
}
