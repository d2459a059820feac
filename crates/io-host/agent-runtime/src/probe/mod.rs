//! Runs a single attempt of a health check (docs/design/apis.md). Scheduling and
//! thresholds are handled elsewhere.
//!
//! `http`, `grpc` and `script` implement the check types. All connections are opened by `connect`,
//! which uses `lookup` and `address`. Uses no other folder.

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

/// Runs health check attempts. Threads and certificates are set up lazily, when an attempt first
/// needs them.
#[derive(Default)]
pub struct Prober {
    connector: Connector,
}

impl Prober {
    /// Runs one attempt, which completes within the probe's timeout. `owner` identifies the token
    /// that registered the check, so that one owner's DNS lookups cannot exhaust the threads
    /// available to others.
    ///
    /// Dropping the future closes the attempt's connections and kills its processes.
    pub async fn run(&self, probe: &Probe, owner: u64) -> Outcome {
        let attempt = Attempt::new(&self.connector, probe, owner);
        // Boxing keeps the future small for idle checks and TCP checks.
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
