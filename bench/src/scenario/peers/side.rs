//! One side of a comparison with ZooKeeper or Consul, and the flags that both comparisons have.

use crate::harness::cluster::{Cluster, Node};
use crate::harness::setup::LoadFlags;
use crate::load::gap::send_signal;
use crate::load::plain::call::Call;
use crate::load::plain::{closed, outage};
use crate::load::plan::{Plan, To};
use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};
use xtask::Result;

pub(super) const TRIMARAN: &str = "trimaran";

#[derive(clap::Args)]
pub(super) struct Flags {
    /// Number of runs of each system for a row
    #[arg(long, default_value_t = 3)]
    pub(super) pairs: usize,
    /// Measure only one system
    #[arg(long, value_enum, value_name = "SYSTEM")]
    only: Option<Only>,
    /// The members that receive requests
    #[arg(long, value_enum, default_value = "leader")]
    to: To,
    /// Seconds of load before each run
    #[arg(long, default_value_t = 1)]
    warmup: u64,
    #[command(flatten)]
    load: LoadFlags,
}

#[derive(clap::ValueEnum, Clone, Copy, PartialEq, Eq)]
enum Only {
    Trimaran,
    Peer,
}

impl Flags {
    /// Starts the sides that are wanted.
    pub(super) fn start(
        &self,
        trimaran: impl FnOnce() -> Result<Side>,
        peer: impl FnOnce() -> Result<Side>,
    ) -> Result<Vec<Side>> {
        // Thousands of connections need as many files, here and in the servers, which inherit the limit.
        let maximum = getrlimit(Resource::Nofile).maximum;
        setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
        let trimaran = (self.only != Some(Only::Peer)).then(trimaran).transpose()?;
        let peer = (self.only != Some(Only::Trimaran)).then(peer).transpose()?;
        Ok(trimaran.into_iter().chain(peer).collect())
    }

    /// The plan for a side's listener, with the user's flags and then those of the row.
    ///
    /// Each client has its own connection unless one of them has `--conns`.
    pub(super) fn plan(&self, side: &Side, listener: usize, row: &str) -> Result<Plan> {
        let flags = self.load.over(&format!("put --seconds 4 --warmup {}", self.warmup));
        let mut plan = Plan::from_args(&format!("{flags} {row}"))?;
        plan.conns.get_or_insert(plan.clients);
        plan.pids = side.cluster.pids();
        plan.endpoints = match self.to {
            To::All => side.addresses(listener),
            To::Leader => side.leader()?.listeners.get(listener).cloned().into_iter().collect(),
        };
        Ok(plan)
    }
}

pub(super) struct Side {
    pub(super) name: &'static str,
    pub(super) cluster: Cluster,
    /// The leader of the data that is measured.
    pub(super) find_leader: fn(&Cluster) -> Result<&Node>,
    /// A request that succeeds only at a member that follows a leader.
    pub(super) probe: Call,
}

impl Side {
    /// Waits until every member serves requests.
    pub(super) fn ready(self) -> Result<Self> {
        self.wait_until_serving()?;
        Ok(self)
    }

    fn wait_until_serving(&self) -> Result {
        let mut plan = Plan::from_args("put --clients 3 --conns 3 --keys 3")?;
        plan.endpoints = self.addresses(0);
        self.cluster.wait("serve", || closed::for_each_key(&plan, &self.probe).ok())
    }

    /// The addresses of a listener at all members.
    pub(super) fn addresses(&self, listener: usize) -> Vec<String> {
        self.cluster.nodes.iter().filter_map(|node| node.listeners.get(listener).cloned()).collect()
    }

    fn leader(&self) -> Result<&Node> {
        self.cluster.wait("have a leader", || (self.find_leader)(&self.cluster).ok())
    }

    /// Signals the leader, measures the time without writes, and brings the member back.
    pub(super) fn outage_ms(&mut self, write: &Call, signal: Signal) -> Result<f64> {
        self.wait_until_serving()?;
        let mut pid = None;
        let leader = || Ok(*pid.insert(self.leader()?.pid()));
        let outage = outage::measure(&self.addresses(0), write, leader, signal);
        match pid {
            Some(pid) if signal == Signal::KILL => _ = self.cluster.restart(pid)?,
            Some(pid) => send_signal(pid, Signal::CONT)?,
            None => {}
        }
        Ok(outage?.as_secs_f64() * 1e3)
    }
}
