//! Benchmarks that compare Trimaran with etcd, ZooKeeper and Consul. See `bench/README.md`.

mod harness;
mod load;
mod scenario;

use clap::{Parser, Subcommand};
use harness::setup::Setup;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use scenario::faults::{failover, grow, links, replace};
use scenario::{agents, isolation, kubernetes, proxy, restart, scale, watch, workloads};
use std::process::ExitCode;

/// Compare Trimaran with etcd, ZooKeeper and Consul. Use an otherwise idle machine.
#[derive(Parser)]
struct Cli {
    #[command(subcommand)]
    command: Command,
    #[command(flatten, next_help_heading = "Programs")]
    setup: Setup,
}

#[derive(Subcommand)]
enum Command {
    /// Compare every workload with etcd, ZooKeeper and Consul: print tables and draw a chart
    Workloads(workloads::Args),
    /// Compare the latency with etcd's under the load of a large Kubernetes cluster
    Kubernetes(kubernetes::Args),
    /// Compare the agents with Consul's, and measure thousands of idle ones (needs network namespaces)
    Agents(agents::Args),
    /// Measure the write outage after the leader is killed or frozen
    Failover(failover::Args),
    /// Measure the pause of writes while one member with 300 MB grows to three
    Grow(grow::Args),
    /// Measure the latency of an etcd client beside the costliest requests of each API
    Isolation(isolation::Args),
    /// Measure the effect of slow links and disks (needs root)
    Links(links::Args),
    /// Measure the cost of many watchers of the same keys
    Watch(watch::Args),
    /// Compare event latency at a member without the shard and at members with it
    Relay(watch::relay::Args),
    /// Measure the memory, the start and the disk writes of a large store
    Restart(restart::Args),
    /// Measure the replacement of a lost node that holds a gibibyte
    Replace(replace::Args),
    /// Measure the cost of many shards and of many nodes
    Scale(scale::Args),
    /// Compare the proxy's CPU time per call with that of etcd's
    Proxy(proxy::Args),
    /// Run the load generator against any server with etcd's API
    Load(load::plan::Plan),
    /// Kill one server of a running cluster and measure the write outage
    Gap(load::gap::Args),
}

fn main() -> ExitCode {
    let Cli { command, setup } = Cli::parse();
    // Thousands of connections need as many files, here and in the servers, which inherit the limit.
    let maximum = getrlimit(Resource::Nofile).maximum;
    if let Err(why) = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
        eprintln!("cannot raise the limit of open files: {why}");
    }
    xtask::exit_code(match &command {
        Command::Workloads(args) => workloads::run(&setup, args),
        Command::Kubernetes(args) => kubernetes::run(&setup, args),
        Command::Agents(args) => agents::run(&setup, args),
        Command::Failover(args) => failover::run(&setup, args),
        Command::Grow(args) => grow::run(&setup, args),
        Command::Isolation(args) => isolation::run(&setup, args),
        Command::Links(args) => links::run(&setup, args),
        Command::Watch(args) => watch::run(&setup, args),
        Command::Relay(args) => watch::relay::run(&setup, args),
        Command::Restart(args) => restart::run(&setup, args),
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
    fn the_command_line_is_consistent() {
        <super::Cli as clap::CommandFactory>::command().debug_assert();
    }
}
