//! Benchmarks that compare Trimaran with etcd, ZooKeeper and Consul. See `bench/README.md`.

mod harness;
mod load;
mod scenario;

use clap::{Parser, Subcommand};
use harness::setup::Setup;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use scenario::faults::{failover, grow, links, replace};
use scenario::{agents, isolation, kubernetes, proxy, reshard, restart, scale, watch, workloads};
use std::process::ExitCode;

/// Benchmark Trimaran against etcd, ZooKeeper and Consul. Run on an otherwise idle machine.
#[derive(Parser)]
struct Cli {
    #[command(subcommand)]
    command: Command,
    #[command(flatten, next_help_heading = "Binaries")]
    setup: Setup,
}

#[derive(Subcommand)]
enum Command {
    /// Run all workloads against etcd, ZooKeeper and Consul, print result tables and draw a chart
    Workloads(workloads::Args),
    /// Measure throughput and p99 latency with 1 to 4,096 clients, against etcd and ZooKeeper
    Curves(workloads::curves::Args),
    /// Compare latency with etcd under the load of a large Kubernetes cluster
    Kubernetes(kubernetes::Args),
    /// Compare Trimaran and Consul agents, and measure the cost of thousands of idle agents
    /// (requires network namespaces)
    Agents(agents::Args),
    /// Measure the write outage after the leader is killed or paused
    Failover(failover::Args),
    /// Measure how long writes stall while a 300 MB cluster grows from one member to three
    Grow(grow::Args),
    /// Measure how the most expensive requests of each API affect the latency of an etcd client
    Isolation(isolation::Args),
    /// Measure the impact of slow network links and disks (requires root)
    Links(links::Args),
    /// Measure the cost of many watchers on the same keys
    Watch(watch::Args),
    /// Compare watch latency on members that host the shard and on a member that does not
    Relay(watch::relay::Args),
    /// Measure the memory usage, restart time and disk writes of a large store
    Restart(restart::Args),
    /// Measure write latency while a keyspace changes its shards or its protocol
    Reshard(reshard::Args),
    /// Measure the time to replace a failed node that holds 1 GiB of data
    Replace(replace::Args),
    /// Measure how costs scale with the number of shards and nodes
    Scale(scale::Args),
    /// Compare the CPU time per request of the Trimaran and etcd proxies
    Proxy(proxy::Args),
    /// Run the load generator against any server that implements the etcd API
    Load(load::plan::Plan),
    /// Kill one server in a running cluster and measure the write outage
    Gap(load::gap::Args),
}

fn main() -> ExitCode {
    let Cli { command, setup } = Cli::parse();
    // Raise the open file limit to allow thousands of connections. The servers inherit this limit.
    let maximum = getrlimit(Resource::Nofile).maximum;
    if let Err(why) = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
        eprintln!("failed to raise the open file limit: {why}");
    }
    xtask::exit_code(match &command {
        Command::Workloads(args) => workloads::run(&setup, args),
        Command::Curves(args) => workloads::curves::run(&setup, args),
        Command::Kubernetes(args) => kubernetes::run(&setup, args),
        Command::Agents(args) => agents::run(&setup, args),
        Command::Failover(args) => failover::run(&setup, args),
        Command::Grow(args) => grow::run(&setup, args),
        Command::Isolation(args) => isolation::run(&setup, args),
        Command::Links(args) => links::run(&setup, args),
        Command::Watch(args) => watch::run(&setup, args),
        Command::Relay(args) => watch::relay::run(&setup, args),
        Command::Restart(args) => restart::run(&setup, args),
        Command::Reshard(args) => reshard::run(&setup, args),
        Command::Replace(args) => replace::run(&setup, args),
        Command::Scale(args) => scale::run(&setup, args),
        Command::Proxy(args) => proxy::run(&setup, args),
        Command::Load(plan) => load::run::command(plan),
        Command::Gap(args) => load::gap::command(args),
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_cli_definition_is_valid() {
        <super::Cli as clap::CommandFactory>::command().debug_assert();
    }
}
