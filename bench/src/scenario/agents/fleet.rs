//! Runs the servers and agents of one system, and injects faults into them.

use crate::harness::cluster::{Cluster, Node, System, client, query};
use crate::harness::consul::{self, FOR_LOAD};
use crate::harness::setup::{Setup, Subject};
use crate::load::plain::dns;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::process::Command;
use std::time::Instant;
use xtask::{Result, shell};

pub(super) const HOSTS: usize = 3;
pub(super) const SERVICES: usize = 50;
/// The roles of the hosts. The observer receives the DNS queries, the caching host has the Consul
/// DNS cache enabled, and the victim is the one that fails.
pub(super) const OBSERVER: usize = 1;
pub(super) const CACHING: usize = 2;
pub(super) const VICTIM: usize = 3;
pub(super) const DNS_PORT: u16 = 8600;

pub(super) struct Fleet {
    subject: Subject,
    program: PathBuf,
    pub(super) agents: Cluster,
    pub(super) servers: Cluster,
}

impl Fleet {
    /// Starts the servers and agents, and waits until every service is in the catalog.
    pub(super) fn start(setup: &Setup, subject: Subject) -> Result<Self> {
        let (program, servers) = match subject {
            Subject::Trimaran => (setup.trimaran()?, start_servers(setup)?),
            Subject::Peer => (setup.consul()?, consul::start(setup, FOR_LOAD)?),
        };
        let mut fleet = Self { subject, program, agents: Cluster::empty("agents")?, servers };
        for host in 1..=HOSTS {
            let agent = fleet.start_agent(host)?;
            fleet.agents.nodes.push(agent);
        }
        fleet.agents.wait("list every service", || {
            let passing = fleet.at_server("/v1/health/state/passing").ok()?;
            let all =
                passing.as_array()?.iter().filter(|it| it.get("ServiceID") != Some(&json!("")));
            (all.count() == HOSTS * SERVICES).then_some(())
        })?;
        Ok(fleet)
    }

    /// Starts the agent on one host. Both systems use the same service definitions, each with a TCP
    /// check that runs every ten seconds.
    fn start_agent(&self, host: usize) -> Result<Node> {
        let data = self.agents.dir.join(format!("h{host}"));
        let address = ip(host);
        let check = json!({ "tcp": format!("{address}:8500"), "interval": "10s" });
        let service = |it| json!({ "name": format!("s{it:08}"), "port": 8080, "check": check });
        let file = data.with_extension("json");
        fs::write(
            &file,
            json!({ "services": Value::from_iter((0..SERVICES).map(service)) }).to_string(),
        )?;
        let flags = match self.subject {
            Subject::Trimaran => format!(
                "--name h{host} --join {} --insecure --log-level warn --listen-consul-urls http://{address}:8500 \
                 --listen-dns-urls dns://0.0.0.0:{DNS_PORT} --config-file {} --data-dir {}",
                self.servers.endpoints().join(","),
                file.display(),
                data.display(),
            ),
            Subject::Peer => format!(
                "-node h{host} -retry-join {} -retry-interval 200ms -bind {address} -client 0.0.0.0 -log-level warn \
                 -hcl disable_update_check=true -hcl dns_config={{use_cache={}}} -config-file {} -data-dir {}",
                self.server()?.address(consul::GOSSIP),
                host == CACHING,
                file.display(),
                data.display(),
            ),
        };
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/run/netns/n{host}")).arg(&self.program).arg("agent");
        command.args(flags.split(' '));
        Node::start(command, format!("{address}:8500"), Vec::new(), data)
    }

    fn server(&self) -> Result<&Node> {
        Ok(self.servers.nodes.first().ok_or("no servers are running")?)
    }

    fn at_server(&self, path: &str) -> Result<Value> {
        get(&self.server()?.address(0), path)
    }

    /// Returns the status and modify index of each node's `serfHealth` check.
    pub(super) fn node_checks(&self) -> Result<BTreeMap<String, String>> {
        let all = self.at_server("/v1/health/state/any?filter=CheckID==serfHealth")?;
        let text = |check: &Value, name| check.get(name).map(Value::to_string).unwrap_or_default();
        let describe = |it| {
            (text(it, "Node"), format!("{} at {}", text(it, "Status"), text(it, "ModifyIndex")))
        };
        Ok(all.as_array().into_iter().flatten().map(describe).collect())
    }

    /// Waits until a DNS lookup on the observer returns `hosts` addresses for a service. Returns
    /// the seconds elapsed since `start`.
    pub(super) fn seconds_until_dns_has(&self, hosts: usize, start: Instant) -> Result<f64> {
        let has_them = || dns::count(&dns_address(OBSERVER), 0).ok().filter(|it| *it == hosts);
        self.agents.wait(&format!("return {hosts} hosts in DNS"), has_them)?;
        Ok(start.elapsed().as_secs_f64())
    }

    /// Restores a backup that is missing a service, and returns the seconds until the service is
    /// back in the catalog. Timing starts when the restore completes, so for Trimaran it includes
    /// server startup.
    pub(super) fn seconds_to_repair_restore(&mut self, round: usize) -> Result<f64> {
        let backup = self.agents.dir.join("backup");
        let http = self.server()?.address(0);
        let consul = |verb| {
            let mut command = Command::new(&self.program);
            shell::capture(command.args(["snapshot", verb, "-http-addr", &http]).arg(&backup))
        };
        match self.subject {
            Subject::Trimaran => {
                let args = format!("snapshot save {}", backup.display());
                client(&self.program, &self.server()?.endpoint, &args)?
            }
            Subject::Peer => consul("save")?,
        };
        let name = format!("later{round}");
        let body = json!({ "Name": name }).to_string();
        let head = "PUT /v1/agent/service/register HTTP/1.0";
        let request = format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        query(&format!("{}:8500", ip(VICTIM)), &request)?;
        let is_listed = || get(&http, "/v1/catalog/services").ok()?.get(&name).map(drop);
        self.agents.wait("list a new service", is_listed)?;
        match self.subject {
            Subject::Trimaran => self.servers.restore(&backup)?,
            Subject::Peer => _ = consul("restore")?,
        }
        let start = Instant::now();
        self.agents.wait("repair its catalog", is_listed)?;
        Ok(start.elapsed().as_secs_f64())
    }
}

pub(super) fn start_servers(setup: &Setup) -> Result<Cluster> {
    Cluster::launch(setup, System::Trimaran, "--insecure", &["--listen-consul-urls=http"])
}

/// Sends a GET request and parses the response body as JSON.
pub(super) fn get(address: &str, path: &str) -> Result<Value> {
    let response = query(address, &format!("GET {path} HTTP/1.0\r\n\r\n"))?;
    let (_, body) = response.split_once("\r\n\r\n").ok_or("response has no body")?;
    Ok(serde_json::from_str(body).map_err(|_| format!("{path}: {response:.300}"))?)
}

fn ip(host: usize) -> String {
    format!("10.0.0.{host}")
}

fn dns_address(host: usize) -> String {
    format!("{}:{DNS_PORT}", ip(host))
}

/// Runs `work` on a new thread in the given host's network namespace.
pub(super) fn on_host(host: usize, work: impl FnOnce() -> Result<f64> + Send) -> Result<f64> {
    let network = fs::File::open(format!("/run/netns/n{host}"))?;
    let there = || {
        move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network))
            .map_err(|why| why.to_string())?;
        work().map_err(|why| why.to_string())
    };
    Ok(std::thread::scope(|scope| scope.spawn(there).join())
        .map_err(|_| "the load thread panicked")??)
}

/// Drops all packets to and from a host. To the other hosts, this looks like a power failure.
pub(super) fn cut_off(host: usize) -> Result {
    shell::capture(&mut shell::command(&format!("bridge link set dev n{host} state 0"))).map(drop)
}

pub(super) fn reconnect(host: usize) -> Result {
    shell::capture(&mut shell::command(&format!("bridge link set dev n{host} state 3"))).map(drop)
}
