//! One side of a comparison, that is, a running cluster of one of the two systems.

use crate::harness::cluster::{Cluster, Node, mean_mib, memory, peak_memory};
use crate::harness::sample::{Sample, Unit};
use crate::load::gap::send_signal;
use crate::load::plain::call::Call;
use crate::load::plain::{closed, outage};
use crate::load::plan::Plan;
use rustix::process::Signal;
use xtask::Result;

pub(super) struct Side {
    pub(super) name: &'static str,
    pub(super) cluster: Cluster,
    /// Finds the leader responsible for the benchmark data.
    pub(super) find_leader: fn(&Cluster) -> Result<&Node>,
}

impl Side {
    /// Runs a workload. If it reports CPU time but not memory, the peak memory during the run is
    /// filled in.
    pub(super) fn measure(
        &mut self,
        row: impl FnOnce(&mut Self) -> Result<Sample>,
    ) -> Result<Sample> {
        let (sample, peaks) = peak_memory(&self.cluster.pids(), || row(self));
        let explain = |error| format!("{}: {error}\n{}", self.name, self.cluster.log_tails());
        let mut sample = sample.map_err(explain)?;
        if sample.memory_mib.is_nan() && !sample.cpu_us.is_nan() {
            sample.memory_mib = mean_mib(&peaks);
        }
        Ok(sample)
    }

    /// Returns the mean resident memory of the nodes, in MiB.
    pub(super) fn memory_mib(&self) -> f64 {
        mean_mib(&self.cluster.pids().into_iter().map(memory).collect::<Vec<_>>())
    }

    /// Waits until `probe` succeeds on every member. The probe must be a request that only succeeds
    /// if the member has a leader.
    pub(super) fn wait_until_serving(&self, probe: &Call) -> Result {
        let mut plan = Plan::from_args("put --clients 3 --conns 3 --keys 3")?;
        plan.endpoints = self.addresses(0);
        self.cluster.wait("serve", || closed::for_each_key(&plan, probe).ok())
    }

    /// Returns the address of the given listener on each member.
    pub(super) fn addresses(&self, listener: usize) -> Vec<String> {
        self.cluster.nodes.iter().map(|node| node.address(listener)).collect()
    }

    pub(super) fn leader(&self) -> Result<&Node> {
        self.cluster.wait("elect a leader", || (self.find_leader)(&self.cluster).ok())
    }

    /// Sends a signal to the leader, measures the write outage, and then restarts or resumes that
    /// member.
    pub(super) fn outage(&mut self, probe: &Call, write: &Call, signal: Signal) -> Result<Sample> {
        self.wait_until_serving(probe)?;
        let mut pid = None;
        let leader = || Ok(*pid.insert(self.leader()?.pid()));
        let outage = outage::measure(&self.addresses(0), write, leader, signal);
        match pid {
            Some(pid) if signal == Signal::KILL => _ = self.cluster.restart(pid)?,
            Some(pid) => send_signal(pid, Signal::CONT)?,
            None => {}
        }
        Ok(outage_sample(signal, outage?.as_secs_f64() * 1e3))
    }
}

pub(super) fn outage_sample(signal: Signal, millis: f64) -> Sample {
    let fault = if signal == Signal::KILL { "kill -9" } else { "SIGSTOP" };
    Sample::new(format!("no writes after {fault} of the leader"), Unit::Millis, millis)
}
