//! The results of a run, which can be formatted as text or JSON.

use super::recorder::{Kind, Latency, Recorder};
use crate::load::plan::{Plan, Verb};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;
use std::fs::read_to_string;
use std::time::Duration;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

#[derive(Serialize, Clone, Debug)]
pub(crate) struct Report {
    load: Plan,
    /// The members that received requests.
    endpoints: Vec<String>,
    /// The number of successful operations.
    pub(crate) operations: u64,
    pub(crate) per_second: f64,
    pub(crate) errors: u64,
    errors_by_kind: BTreeMap<String, u64>,
    /// The number of transactions whose comparison failed.
    conflicts: u64,
    pub(crate) latency_us: Latency,
    latency_us_by_kind: BTreeMap<Kind, Latency>,
    /// The servers' user and system CPU time per operation, in microseconds. NaN unless `--pids`
    /// was given.
    pub(crate) server_cpu_us: f64,
    pub(crate) client_cpu_us: f64,
    machine: String,
    date: String,
}

impl Report {
    /// Builds a report. `servers` and `client` are the CPU time that each side used during the
    /// measurement.
    pub(crate) fn new(
        plan: &Plan,
        endpoints: &[String],
        recorder: &Recorder,
        servers: Duration,
        client: Duration,
    ) -> Self {
        let latency_us = recorder.all();
        let errors = recorder.errors();
        let operations = latency_us.count;
        let per_operation = |cpu: Duration| cpu.as_secs_f64() * 1e6 / operations as f64;
        Self {
            load: plan.clone(),
            endpoints: endpoints.to_vec(),
            operations,
            per_second: operations as f64 / plan.seconds as f64,
            errors: errors.values().sum(),
            errors_by_kind: errors.iter().map(|(kind, count)| (kind.to_string(), *count)).collect(),
            conflicts: recorder.conflicts(),
            latency_us,
            latency_us_by_kind: recorder.by_kind(),
            server_cpu_us: if plan.pids.is_empty() { f64::NAN } else { per_operation(servers) },
            client_cpu_us: per_operation(client),
            machine: machine().unwrap_or_else(|| "unknown".into()),
            date: OffsetDateTime::now_utc().format(&Rfc3339).unwrap_or_default(),
        }
    }
}

pub(crate) fn machine() -> Option<String> {
    let cpuinfo = read_to_string("/proc/cpuinfo").ok()?;
    let (_, model) =
        cpuinfo.lines().find(|line| line.starts_with("model name"))?.split_once(':')?;
    let cores = std::thread::available_parallelism().ok()?;
    let kernel = read_to_string("/proc/sys/kernel/osrelease").ok()?;
    Some(format!("{}, {cores} cores, Linux {}", model.trim(), kernel.trim()))
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Plan { verb, clients, rate, seconds, .. } = &self.load;
        let pace = rate.map_or_else(|| "closed loop".into(), |rate| format!("{rate}/s"));
        let conns = self.load.conns();
        let to = self.endpoints.join(" ");
        writeln!(
            f,
            "{verb:?}: {clients} clients, {conns} connections to {to}, {pace}, {seconds} s"
        )?;
        let mut row = |name: &str, value: &dyn fmt::Display| writeln!(f, "  {name:<12} {value}");
        row("throughput", &format!("{:.0}/s", self.per_second))?;
        for (kind, latency) in &self.latency_us_by_kind {
            let name = format!("{kind:?}").to_lowercase();
            row(&name, &format!("{} samples  {latency}", latency.count))?;
        }
        if *verb == Verb::Txn {
            row("conflicts", &self.conflicts)?;
        }
        row("errors", &self.errors)?;
        for (kind, count) in &self.errors_by_kind {
            row("", &format!("{count} {kind}"))?;
        }
        if !self.server_cpu_us.is_nan() {
            row("server CPU", &format!("{:.1} µs per operation", self.server_cpu_us))?;
        }
        row("client CPU", &format!("{:.1} µs per operation", self.client_cpu_us))?;
        row("machine", &format!("{}, {}", self.machine, self.date))
    }
}
