//! Samples the cluster for the progress checker while faults are injected.

use super::{Signal, Workload};
use crate::check::progress::{ClusterSample, ProgressChecker};
use crate::hardware::host::Host;
use crate::hardware::net::Links;
use crate::hardware::tcp::ConnectionKey;
use crate::params::ProgressDeadlines;
use crate::world::{Message, World};
use base::GroupId;
use core::time::Duration;
use node::event::Class;
use node::lane::Lane;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);

/// The number of sequential syncs needed to write a log segment: one each for the file, its header
/// and its records.
const SEGMENT_SYNCS: u32 = 3;

/// The timer for the next sample.
struct SampleDue;

/// Feeds samples to the progress checker until the faults end.
pub(crate) struct ProgressMonitor(Option<ProgressChecker>);

impl ProgressMonitor {
    pub(crate) fn new(world: &mut World) -> Self {
        world.set_timer(SAMPLE_INTERVAL, SampleDue);
        Self(Some(ProgressChecker::new(
            world.params.protocol_limits(),
            world.params.voters.clone(),
        )))
    }
}

impl Workload for ProgressMonitor {
    fn on_message(&mut self, message: &Message, world: &mut World) {
        if let (Some(SampleDue), Some(checker)) = (message.get(), &mut self.0) {
            world.violations.extend(checker.on_sample(world.now(), &sample(world)));
            world.set_timer(SAMPLE_INTERVAL, SampleDue);
            world.signal(Signal::ProgressSampled);
        }
    }

    fn stop(&mut self, _world: &mut World) {
        self.0 = None;
    }
}

/// Samples the cluster for the progress checker.
fn sample(world: &World) -> ClusterSample {
    let runs = |host: &Host| host.lane.is_some() && !host.halted && host.paused <= world.now();
    let votes = |host: &Host| host.lane.as_ref().is_some_and(Lane::may_vote);
    let healthy = |host: &Host| runs(host) && votes(host) && !host.disk.is_degraded(world.now());
    let all = || (0..world.size()).flat_map(|one| (0..world.size()).map(move |it| (one, it)));
    let passes = |one, other| {
        let carries = world.network.tcp.as_ref().is_none_or(|tcp| tcp.carries(one, other));
        carries && world.network.net.passes(world.now(), one, other)
    };
    let joined = all().filter(|(one, other)| one != other && passes(*one, *other));
    let leads = |host: &Host| host.lane.as_ref().is_some_and(|it| it.leads(GroupId::DEFAULT));
    let leads = world.hosts.iter().enumerate().filter(|(_, host)| leads(host));
    let late = all().filter_map(|(one, other)| world.network.net.late_max(one, other)).max();
    ClusterSample {
        runs: world.hosts.iter().map(runs).collect(),
        healthy: world.hosts.iter().map(healthy).collect(),
        joined: joined.fold(Links::default(), |links, (one, other)| links.and(one, other)),
        leads: leads.map(|(node, _)| node).collect(),
        committed: world.invariants.logs.last(GroupId::DEFAULT),
        transfer: catch_up_time(world)
            + silence(world)
            + late.unwrap_or_default() * 2 * ProgressDeadlines::TRIPS_MAX,
    }
}

/// Returns the time that the links and disks need for all nodes to catch up.
fn catch_up_time(world: &World) -> Duration {
    if is_behind_a_log(world) {
        return world.transfer_time();
    }
    let lanes = world.hosts.iter().filter_map(|host| host.lane.as_ref());
    let ends = lanes.filter_map(|lane| Some(lane.protocol_status(GroupId::DEFAULT)?.last));
    let least = ends.min().map_or(usize::MAX, |last| usize::try_from(last.0).unwrap_or(usize::MAX));
    let missing = world.invariants.logs.of(GroupId::DEFAULT).iter().skip(least);
    let bytes: u64 = missing.map(|it| it.entry.body.len() as u64).sum();
    // Entries that have arrived may still be waiting for the disk.
    let pending =
        world.hosts.iter().filter_map(|host| Some(host.lane.as_ref()?.pending_bytes())).max();
    let segments =
        u32::try_from((bytes + pending.unwrap_or(0) as u64) / world.params.segment_bytes)
            .unwrap_or(u32::MAX);
    let sync = world.hosts.iter().map(|host| host.disk.sync()).max().unwrap_or_default();
    world.network.tcp.as_ref().map_or(Duration::ZERO, |tcp| tcp.takes(bytes))
        + sync * SEGMENT_SYNCS * segments
}

/// Returns how long a bulk connection that a firewall has dropped can go undetected, while
/// heartbeats still arrive on their own connection.
fn silence(world: &World) -> Duration {
    let Some(tcp) = &world.network.tcp else { return Duration::ZERO };
    let dead = tcp.dead();
    let half = |key: &&ConnectionKey| {
        key.2 == Class::Bulk && !dead.contains(&(key.0, key.1, Class::Urgent))
    };
    dead.iter().find(half).map_or(Duration::ZERO, |_| tcp.timeout())
}

/// Returns true if a replica of the keyspace needs entries that another node only has in a
/// checkpoint.
fn is_behind_a_log(world: &World) -> bool {
    let lanes = || world.hosts.iter().filter_map(|host| host.lane.as_ref());
    let status = |lane: &Lane| lane.protocol_status(GroupId::DEFAULT);
    let is_missing = |lane: &Lane, other: &Lane| {
        let (Some(mine), Some(applied)) = (status(lane), other.applied(GroupId::DEFAULT)) else {
            return false;
        };
        mine.last < applied && other.entry(GroupId::DEFAULT, mine.last.next()).is_none()
    };
    lanes().any(|lane| lanes().any(|other| is_missing(lane, other)))
}
