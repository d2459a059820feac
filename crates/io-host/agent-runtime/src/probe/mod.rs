//! Makes one attempt of a health check (docs/decisions/0082-probes.md). Scheduling and thresholds do not belong here.
//!
//! `http`, `grpc` and `script` are the kinds of checks. Every connection comes from `connect`, which uses `lookup` and
//! `address`. This folder uses no other one.

mod address;
mod connect;
mod grpc;
mod http;
mod lookup;
mod output;
mod script;
mod write_first;

use agent::{Outcome, Probe, ProbeTarget};
use connect::{Attempt, Connector, Endpoint};
use consul::Health;
use output::{Fallible, Report};

/// Makes attempts of health checks. It starts no thread and loads no certificate until an attempt needs one.
#[derive(Default)]
pub struct Prober {
    connector: Connector,
}

impl Prober {
    /// Makes one attempt, which ends within the probe's time limit. `owner` stands for the token that has registered the
    /// check: the name lookups of one owner cannot use up the threads of the others.
    ///
    /// Dropping the future closes the attempt's connections and kills its processes.
    pub async fn run(&self, probe: &Probe, owner: u64) -> Outcome {
        let attempt = Attempt::new(&self.connector, probe, owner);
        // The boxes keep the future of an idle check, or of a TCP check, small.
        let report = match &probe.target {
            ProbeTarget::Http { url, method, headers, body, follows_redirects } => {
                let follows_redirects = *follows_redirects;
                let check = http::Check { url, method, headers, body, follows_redirects };
                Box::pin(check.run(&attempt)).await
            }
            ProbeTarget::Tcp { address, uses_tls } => {
                let result = Box::pin(attempt.in_time(tcp(&attempt, address, *uses_tls))).await;
                Report::titled(&format!("TCP connect {address}"), result)
            }
            ProbeTarget::Grpc { address, uses_tls } => {
                let call = Box::pin(attempt.in_time(grpc::check(&attempt, address, *uses_tls)));
                Report::titled(&format!("gRPC check {address}"), call.await)
            }
            ProbeTarget::Script { args } => Box::pin(script::run(probe, args)).await,
        };
        report.into_outcome(probe)
    }
}

async fn tcp(attempt: &Attempt<'_>, address: &str, uses_tls: bool) -> Fallible<Report> {
    attempt.connect(Endpoint::parse(address)?, uses_tls.then_some("")).await?;
    Ok(Report::new(Health::Passing, "Success"))
}
