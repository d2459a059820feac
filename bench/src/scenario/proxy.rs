//! Runs `trimaran proxy` and `etcd grpc-proxy` in front of a cluster, and compares their CPU time
//! per call.

use crate::harness::cluster::{Cluster, System, client};
use crate::harness::setup::Setup;
use crate::load::plan::Plan;
use crate::load::run::measure;
use crate::load::stats::report::Report;
use std::fs::{File, read_to_string};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use xtask::Result;

/// The workloads to run. The gets are linearizable because the etcd proxy serves serializable reads
/// from its cache.
const LOADS: [(&str, &str); 3] =
    [("get", "get"), ("put", "put"), ("get, 1000/s", "get --rate 1000")];

const START_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Duration of each run, in seconds
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
}

/// A proxy process, which is killed on drop.
struct Proxy {
    child: Child,
    endpoint: String,
}

impl Proxy {
    fn start(setup: &Setup, cluster: &Cluster, program: &Path, args: &str) -> Result<Self> {
        let endpoint = TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
        let path = cluster.dir.join("proxy.log");
        let log = File::create(&path)?;
        let mut command = Command::new(program);
        command.args(args.split(' ')).args([
            &endpoint,
            "--endpoints",
            &cluster.endpoints().join(","),
        ]);
        command.current_dir(&cluster.dir).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let mut proxy = Self { child: command.spawn()?, endpoint };
        let begun = Instant::now();
        while client(&setup.trimaran()?, &proxy.endpoint, "get ready").is_err() {
            if proxy.child.try_wait()?.is_some() || begun.elapsed() > START_TIMEOUT {
                return Err(format!(
                    "{command:?} failed to start serving:\n{}",
                    read_to_string(path)?
                )
                .into());
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(proxy)
    }

    /// Runs the load generator against the proxy, without client-side load balancing. The report
    /// contains the proxy's CPU time.
    fn load(&self, args: &str) -> Result<Report> {
        let endpoint = &self.endpoint;
        let pid = self.child.id();
        measure(&Plan::from_args(&format!(
            "{args} --endpoints {endpoint} --pids {pid} --keys 1000 --preload"
        ))?)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

pub(crate) fn run(setup: &Setup, args: &Args) -> Result {
    let cluster = Cluster::start(setup, System::Trimaran)?;
    println!(
        "\nProxy CPU time per request in µs, with both proxies in front of the same Trimaran \
         cluster"
    );
    println!("{:<14}{:>10}{:>10}{:>8}", "", "trimaran", "etcd", "errors");
    for (name, load) in LOADS {
        let load = format!("{load} --seconds {}", args.seconds);
        let ours =
            Proxy::start(setup, &cluster, &setup.trimaran()?, "proxy --listen")?.load(&load)?;
        let etcd = Proxy::start(setup, &cluster, &setup.etcd()?, "grpc-proxy start --listen-addr");
        let etcd = etcd?.load(&load)?;
        let errors = ours.errors + etcd.errors;
        let ours = ours.server_cpu_us;
        let etcd = etcd.server_cpu_us;
        let ratio = ours / etcd;
        println!("{name:<14}{ours:>10.1}{etcd:>10.1}{errors:>8}  ratio {ratio:.2}");
    }
    Ok(())
}
