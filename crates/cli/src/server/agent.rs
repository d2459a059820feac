//! Opens an agent's files and listeners, and runs it until it is stopped by a signal or an API
//! request.

use crate::failure::Failure;
use crate::server::log;
use crate::{help, os};
use agent_config::{Config, Sources};
use agent_runtime::Store;
use agent_runtime::dns::{self, Freshness, Resolver};
use agent_runtime::{Identity, Metrics, Runtime, Setup};
use base::cipher::MasterKeys;
use config::raise_file_limit;
use config::{Address, Listen};
use flags::agent::{AgentArgs, Options, log_format, log_outputs};
use flags::env::ProcessEnv;
use futures_util::future::join_all;
use ingress::task::{self, Workers};
use proxy::{HostAgent, Order, Proxy, Tokens};
use server::{Listeners, bind_udp, listen_tcp};
use std::ffi::OsString;
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::UdpSocket;
use tokio::runtime::Handle;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{mpsc, watch};
use tracing::{info, warn};

/// How long a server's response is reused for DNS queries for the same name.
const DNS_REUSE: Duration = Duration::from_millis(100);

/// An agent that has passed its startup checks but has not yet made any changes.
pub(super) struct PreparedAgent {
    pub(super) options: Options,
    /// The agent's listen addresses that are currently in use by another process.
    pub(super) occupied: Vec<Address>,
    keys: Option<MasterKeys>,
    store: Store,
    tokens: Tokens,
}

/// A running agent with an open data directory.
struct Process {
    options: Options,
    runtime: Arc<Runtime>,
    agent: Arc<HostAgent>,
    orders: mpsc::Receiver<Order>,
    metrics: Metrics,
    /// The tokens set by flags and configuration files.
    tokens: Tokens,
    _identity: Identity,
}

/// The signals that an agent handles.
struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Signal,
}

/// The file configured by `pid_file`. It is deleted on drop.
pub(super) struct PidFile(PathBuf);

impl PidFile {
    /// Checks that [`Self::write`] would succeed, without writing anything.
    pub(super) fn check(config: &Config) -> Result<(), Failure> {
        let Some(path) = &config.pid_file else { return Ok(()) };
        let checked = match missing_folder(path) {
            Some(folder) => data_dir::can_create(folder),
            None => data_dir::can_append(path),
        };
        checked.map_err(|why| Failure::io(&format!("write {}", path.display()), &why))
    }

    /// Writes the PID file. Also creates its parent directory, which is often the data directory
    /// and may not exist yet.
    pub(super) fn write(config: &Config) -> Result<Option<Self>, Failure> {
        let Some(path) = &config.pid_file else { return Ok(None) };
        let created = missing_folder(path).map_or(Ok(()), std::fs::create_dir_all);
        let written = created.and_then(|()| std::fs::write(path, std::process::id().to_string()));
        written.map_err(|why| Failure::io(&format!("write {}", path.display()), &why))?;
        Ok(Some(Self(path.clone())))
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        _ = std::fs::remove_file(&self.0);
    }
}

fn missing_folder(file: &Path) -> Option<&Path> {
    file.parent().filter(|it| !it.as_os_str().is_empty() && !it.exists())
}

pub(crate) fn run(words: &[OsString]) -> Result<(), Failure> {
    let args = help::parse::<AgentArgs>(words)?;
    let sources = Sources::from_paths(&args.config_dir);
    prepare(args).and_then(serve).inspect_err(|why| log::report_failure(&sources, why))
}

/// Runs the side-effect-free part of `trimaran agent` startup.
pub(super) fn prepare(args: AgentArgs) -> Result<PreparedAgent, Failure> {
    let sources = Sources::from_paths(&args.config_dir);
    PreparedAgent::new(Options::resolve(args, sources).map_err(Failure::arguments)?)
}

fn cannot_start(why: impl std::fmt::Display) -> Failure {
    Failure::arguments(format!("cannot start the agent: {why}"))
}

impl PreparedAgent {
    /// Validates the options. A port or directory that is already in use is not an error, because a
    /// dry run may happen while the agent is running.
    pub(super) fn new(options: Options) -> Result<Self, Failure> {
        let Options { config, data_dir, upstream, .. } = &options;
        let format = log_format(config, options.args.is_consul);
        log::check(options.log_level(), &log_outputs(config), format)?;
        PidFile::check(config)?;
        let keys = options.args.keys.load(&ProcessEnv).map_err(cannot_start)?;
        data_dir::can_create(data_dir)
            .map_err(|why| cannot_start(format!("{}: {why}", data_dir.display())))?;
        let store = Store::open(data_dir.clone(), keys.clone()).map_err(cannot_start)?;
        store.check().map_err(cannot_start)?;
        Identity::find(data_dir, config.node_id.as_deref()).map_err(cannot_start)?;
        let tokens = options.tokens(config).map_err(cannot_start)?;

        let http = options.http.iter().map(|it| it.address);
        // Validate the server addresses even if there are no HTTP listeners.
        for address in http.clone().chain([(Ipv4Addr::LOCALHOST, 0).into()]) {
            Proxy::check(upstream, address).map_err(cannot_start)?;
        }
        let listeners: Vec<Listen> =
            http.chain(options.dns.iter().copied()).map(Listen::from).collect();
        let occupied = Listeners::occupied_among(&listeners).map_err(cannot_start)?;
        Ok(Self { options, occupied, keys, store, tokens })
    }
}

pub(super) fn serve(prepared: PreparedAgent) -> Result<(), Failure> {
    let options = &prepared.options;
    let format = log_format(&options.config, options.args.is_consul);
    let _log = log::start(options.log_level(), &log_outputs(&options.config), format)?;
    options.config.notices.log();
    for address in options.open_listeners() {
        warn!(%address, "this listener is reachable from other machines and is protected only by ACLs");
    }
    os::block_on(async {
        let signals =
            Signals::listen().map_err(|why| Failure::io("install signal handlers", &why))?;
        let mut process = Process::open(prepared).map_err(cannot_start)?;
        let closing = watch::Sender::new(false);
        let listeners = process.listen(&closing).await?;
        let _pid_file = PidFile::write(&process.options.config)?;
        _ = sd_notify::notify(&[sd_notify::NotifyState::Ready]);
        let agent = Arc::clone(&process.agent);
        let outcome = tokio::select! {
            never = agent.run() => match never {},
            outcome = process.supervise(signals) => outcome,
        };
        process.runtime.close();
        closing.send_replace(true);
        join_all(listeners).await;
        outcome
    })
}

impl Signals {
    fn listen() -> std::io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: signal(SignalKind::hangup())?,
        })
    }
}

impl Process {
    fn open(prepared: PreparedAgent) -> Result<Self, String> {
        let PreparedAgent { mut options, keys, store, tokens, occupied: _ } = prepared;
        let identity = Identity::open(&options.data_dir, options.config.node_id.as_deref())
            .map_err(|why| why.to_string())?;
        keys.iter().try_for_each(|it| store.seal_under(it)).map_err(|why| why.to_string())?;
        let metrics = Metrics::default();
        let runtime = Runtime::open(Setup {
            node: identity.node(&options.name, options.address),
            address_source: options.address_source.clone(),
            store,
            files: Some(options.files.clone()),
            files_max: raise_file_limit(),
            metrics: metrics.clone(),
        })?;
        let (order, orders) = mpsc::channel(1);
        if options.upstream.endpoints.is_empty() {
            let joined = runtime.learned(|it| it.join.clone());
            if joined.is_empty() {
                warn!("no servers are configured; set retry_join, or run `consul join SERVER`");
            }
            options.upstream.endpoints = joined.iter().map(|it| options.server_url(it)).collect();
        }
        let settings = options.settings.clone().into();
        let agent = HostAgent::new(
            &options.upstream,
            Arc::clone(&runtime),
            settings,
            tokens.clone(),
            order,
        );
        let agent = Arc::new(agent.map_err(|why| why.to_string())?);
        Ok(Self { options, runtime, agent, orders, metrics, tokens, _identity: identity })
    }

    /// Starts the HTTP and DNS listeners. Returns the HTTP listener tasks, which finish once
    /// `closing` is set.
    async fn listen(
        &self,
        closing: &watch::Sender<bool>,
    ) -> Result<Vec<tokio::task::JoinHandle<()>>, Failure> {
        let Options { upstream, name, address, .. } = &self.options;
        let cannot_listen =
            |address: SocketAddr| move |why| Failure::io(&format!("listen on {address}"), &why);
        for security in upstream.client_tls.iter().chain(&upstream.upstream_tls) {
            task::spawn(Arc::clone(security).keep_fresh());
        }
        let dns_metrics = dns::Metrics::default();
        let resolver = Arc::new(Resolver::new(
            self.agent.dns_source(),
            Freshness { usual: DNS_REUSE, stale_max: self.options.dns_max_stale() },
            upstream.memory_bytes / 4,
            self.options.settings.clone().into(),
            dns_metrics.clone(),
            || Workers::new(Handle::current(), 1),
        ));
        let mut urls = Vec::new();
        let mut listeners = Vec::new();
        for listen in &self.options.http {
            let listener = listen_tcp(listen.address).map_err(cannot_listen(listen.address))?;
            let scheme = if listen.is_secure { "https" } else { "http" };
            urls.push(format!("{scheme}://{}", listener.local_addr().unwrap_or(listen.address)));
            let config = proxy::Config {
                client_tls: upstream.client_tls.clone().filter(|_| listen.is_secure),
                ..upstream.clone()
            };
            let proxy =
                Proxy::of_agent(&config, listener, &self.agent, &self.metrics, &dns_metrics);
            let proxy = proxy.map_err(|why| Failure::arguments(why.to_string()))?;
            let mut closed = closing.subscribe();
            let stop = async move { _ = closed.wait_for(|it| *it).await };
            listeners.push(task::spawn(proxy.serve(Box::pin(stop))));
        }
        for &wanted in &self.options.dns {
            let tcp = listen_tcp(wanted).map_err(cannot_listen(wanted))?;
            let bound = tcp.local_addr().unwrap_or(wanted);
            let udp =
                bind_udp(bound).and_then(UdpSocket::from_std).map_err(cannot_listen(bound))?;
            urls.push(format!("dns://{bound}"));
            task::spawn(dns::udp::serve(udp, Arc::clone(&resolver)));
            task::spawn(dns::tcp::accept(tcp, Arc::clone(&resolver)));
        }
        // A closed stdout must not stop the agent.
        _ = writeln!(
            std::io::stdout(),
            "agent {name} at {address} is listening on {}",
            urls.join(" ")
        );
        Ok(listeners)
    }

    /// Handles signals and API requests until the agent is told to stop. If it stops without
    /// leaving the cluster, the host's sessions survive as long as it restarts in time.
    async fn supervise(&mut self, mut signals: Signals) -> Result<(), Failure> {
        let on_terminate = self.options.leaves_on_terminate();
        let on_interrupt = self.options.leaves_on_interrupt();
        let (leaves, requester) = loop {
            tokio::select! {
                _ = signals.terminate.recv() => break (on_terminate, None),
                _ = signals.interrupt.recv() => break (on_interrupt, None),
                _ = signals.hangup.recv() => drop(self.reload().await),
                Some(order) = self.orders.recv() => match order {
                    Order::Reload(done) => _ = done.send(self.reload().await.err()),
                    Order::Join { address, done } => _ = done.send(self.join(&address).await.err()),
                    Order::Leave(done) => break (true, Some(done)),
                },
            }
        };
        info!(leaves, "stopping");
        let outcome = if leaves { self.agent.leave().await } else { Ok(()) };
        let outcome = outcome.map_err(|why| {
            format!(
                "the servers did not acknowledge the leave request, and will mark this agent as \
                 failed: {why}"
            )
        });
        if let Some(done) = requester {
            _ = done.send(outcome.clone().err());
            return outcome.map_err(Failure::connection);
        }
        // Exit successfully anyway, because a service manager would treat any other exit code as a
        // failed stop.
        if let Err(why) = outcome {
            warn!("{why}");
        }
        Ok(())
    }

    async fn join(&self, address: &str) -> Result<(), String> {
        let joined = self.agent.join(self.options.server_url(address)).await;
        joined.map_err(|why| {
            format!(
                "failed to join: {why}. The address must belong to a server, not a client agent"
            )
        })
    }

    /// Reloads the configuration files. A token that was set through the API is kept unless its
    /// value in the files has changed.
    async fn reload(&mut self) -> Result<(), String> {
        let config = self.runtime.reload().await?;
        let new = self
            .options
            .tokens(&config)
            .inspect_err(|why| warn!(why, "failed to reload tokens; keeping the previous ones"))?;
        let old = std::mem::replace(&mut self.tokens, new.clone());
        self.agent.set_tokens(|tokens| {
            for (own, old, new) in [
                (&mut tokens.default, old.default, new.default),
                (&mut tokens.agent, old.agent, new.agent),
                (&mut tokens.dns, old.dns, new.dns),
            ] {
                if old != new {
                    *own = new;
                }
            }
        });
        Ok(())
    }
}
