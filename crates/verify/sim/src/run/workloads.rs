//! Selects the workloads for a run. This is the only place where a new workload has to be
//! registered.

use crate::faults::playback::Playback;
use crate::faults::random::RandomFaults;
use crate::faults::scenario::Scenario;
use crate::faults::scenario_runner::ScenarioRunner;
use crate::params::Theme;
use crate::workload::Workload;
use crate::workload::consistency::ConsistencyWorkload;
use crate::workload::consul::ConsulWorkload;
use crate::workload::etcd::EtcdWorkload;
use crate::workload::etcd::settle::StabilityCheck;
use crate::workload::members::MembershipWorkload;
use crate::workload::operator::Operator;
use crate::workload::permissions::PermissionWorkload;
use crate::workload::progress::ProgressMonitor;
use crate::workload::shards::ShardWorkload;
use crate::workload::shards::churn::ChurnWorkload;
use crate::workload::shards::rebuild_writers::RebuildWriters;
use crate::workload::shards::settled::SettledWorkload;
use crate::workload::shards::watchers::ShardWatchWorkload;
use crate::workload::shards::{rebuilds::RebuildOperator, rebuilt::RebuiltClients};
use crate::workload::zookeeper::ZooKeeperWorkload;
use crate::world::World;
use crate::world::script::Step;
use base::Time;
use base::prng::Prng;

/// Creates the workloads of a run.
///
/// Each workload forks its random generator from `prng`, so the order matters. To keep stored seeds
/// reproducible, add new workloads at the end, and only for runs that explicitly enable them.
pub(super) fn create(
    scenario: Option<Scenario>,
    script: Option<Vec<Step>>,
    mut prng: Prng,
    world: &mut World,
) -> Vec<Box<dyn Workload>> {
    let params = world.params.clone();
    let scripted = script.is_some();
    let mut etcd = EtcdWorkload::new(&mut prng, scripted, world);
    let faults = RandomFaults::new(prng.fork(), scripted || scenario.is_some(), world);
    let operator = Operator::new(prng.fork(), scripted, world);
    let is_scenario = scenario.is_some();
    let scenario = scenario.unwrap_or_default();
    if let Some((cut, elections)) = scenario.last_cut().zip(scenario.settle) {
        etcd.stability = Some(StabilityCheck::new(Time::ZERO + cut, elections, world));
    }
    etcd.failover_delay = scenario.leases.map(|elections| params.election * elections);
    let runner = ScenarioRunner::new(scenario, world);
    let mut all: Vec<Box<dyn Workload>> =
        vec![Box::new(etcd), Box::new(faults), Box::new(operator), Box::new(runner)];
    // The `consistency` theme needs this workload too, because its moves and drains also affect the
    // shards that the sessions read.
    if matches!(params.theme, Theme::Shards | Theme::Repair | Theme::Large | Theme::ShardDamage)
        || params.theme == Theme::Consistency && !is_scenario
    {
        all.push(Box::new(ShardWorkload::new(prng.fork(), world)));
    }
    all.push(Box::new(MembershipWorkload::new(prng.fork(), world)));
    if params.churn > 0 {
        all.push(Box::new(ChurnWorkload::new(prng.fork(), world)));
    }
    if params.has_users() {
        all.push(Box::new(PermissionWorkload::new(prng.fork(), world)));
    }
    if params.is_far() {
        all.push(Box::new(ProgressMonitor::new(world)));
    }
    if params.theme == Theme::Consistency {
        all.push(Box::new(ConsistencyWorkload::new(prng.fork(), is_scenario, world)));
    }
    if matches!(params.theme, Theme::Shards | Theme::Repair | Theme::Large) {
        all.push(Box::new(ShardWatchWorkload::new(prng.fork(), world)));
    }
    if matches!(params.theme, Theme::ZooKeeper | Theme::Apis | Theme::Large | Theme::ShardDamage) {
        all.push(Box::new(ZooKeeperWorkload::new(prng.fork(), world)));
    }
    if matches!(params.theme, Theme::Consul | Theme::Apis | Theme::Large) {
        all.push(Box::new(ConsulWorkload::new(prng.fork(), world)));
    }
    if params.theme == Theme::Rebuilds {
        all.push(Box::new(RebuildOperator::new(prng.fork(), world)));
        all.push(Box::new(RebuiltClients::new(prng.fork(), world)));
        all.push(Box::new(RebuildWriters::new(prng.fork(), world)));
    }
    if let Some(steps) = script {
        all.push(Box::new(Playback::new(steps, world)));
    }
    // This workload comes last, because it writes after the others have checked their histories.
    all.push(Box::new(SettledWorkload::default()));
    all
}
