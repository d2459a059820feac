//! Runs the server until it receives a termination signal, and reports its state to systemd
//! (`sd_notify(3)`).

use super::auto_tls;
use super::join::JoinClient;
use crate::failure::Failure;
use crate::os::signals::Stop;
use config::ServerConfig;
use flags::{JoinAddresses, read_servers};
use sd_notify::NotifyState;
use server::Server;
use server::error::ServerError;
use std::convert::Infallible;
use std::io::{ErrorKind, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::timeout;

const EXPLAIN_AFTER: Duration = Duration::from_secs(10);

/// How often to check the progress of the initial data transfer.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);
/// How far to extend systemd's start timeout whenever there is progress. This equals systemd's
/// default start timeout.
const PROGRESS_TIMEOUT_USEC: u32 = 90_000_000;

/// Loads the master keys and checks that the node could start. Has no side effects.
pub(super) fn check_node(config: &mut ServerConfig) -> Result<(), Failure> {
    config.notices.check().map_err(Failure::feature)?;
    config.loaded_keys = config.master_keys().map_err(|why| Failure::error(why.to_string()))?;
    server::check(&auto_tls::without_pending(config)?).map_err(failure)
}

/// Runs the node, and prints `banner` once its ports and data directory are open.
///
/// SIGTERM and SIGINT shut it down gracefully, and SIGHUP calls `reload`. For the signals in
/// `leaves_at`, the node first leaves the cluster if that is allowed.
pub(super) fn serve(
    config: ServerConfig,
    join: JoinAddresses,
    mut banner: &str,
    leaves_at: &[SignalKind],
    reload: impl Fn(),
) -> Result<(), Failure> {
    crate::os::block_on(async {
        // Install the handlers first, so that no signal is missed.
        let mut stop = Stop::listen()?;
        let mut hangups = signal(SignalKind::hangup())
            .map_err(|why| Failure::io("install signal handlers", &why))?;
        let data_dir = config.data_dir.clone();
        let servers_kept = config.consul.servers_kept;
        let seeds = Arc::new(JoinClient::new(join, &config));
        let supervise = async |server: Option<&Server>| {
            let Some(server) = server else {
                notify(&[NotifyState::Status("discovering the cluster")]);
                return tokio::select! {
                    () = stop.requested() => {}
                    ((), never) = async { tokio::join!(feed_watchdog(async || true), std::future::pending::<Infallible>()) } => match never {},
                };
            };
            seeds.set_added_at(None);
            // A closed stdout must not stop the node.
            let _ = std::io::stdout().write_all(std::mem::take(&mut banner).as_bytes());
            notify(&[NotifyState::Status("waiting for a quorum")]);
            tokio::select! {
                kind = stop.next() => {
                    tracing::info!("stopping");
                    if let Some(kept) = servers_kept.filter(|_| leaves_at.contains(&kind)) {
                        leave(server, kept, &mut stop).await;
                    }
                }
                () = server.leave_requested() => tracing::info!("stopping at a client's request; this server remains a member"),
                (never, ..) = async { tokio::join!(report(server, &mut hangups, &reload), feed_watchdog(async || server.responds().await), extend_start(server), explain_wait(server, &data_dir)) } => match never {},
            }
            notify(&[NotifyState::Stopping, NotifyState::Status("transferring leadership")]);
        };
        let outcome = server::run(config, Some(seeds.clone()), read_servers, supervise).await;
        seeds.undo().await;
        // Exit successfully, so that a service manager does not restart a removed member.
        if let Err(error @ ServerError::Removed) = outcome {
            tracing::warn!("{error}");
            return Ok(());
        }
        outcome.map_err(failure)
    })
}

/// Runs a new node until it has created its cluster.
pub(super) fn initialize(config: ServerConfig) -> Result<(), Failure> {
    let data_dir = config.data_dir.clone();
    let mut is_ready = false;
    crate::os::block_on(async {
        let supervise = async |server: Option<&Server>| match server {
            Some(server) => is_ready = server.ready().await,
            None => std::future::pending().await,
        };
        server::run(config, None, read_servers, supervise).await.map_err(failure)
    })?;
    if !is_ready {
        return Err(Failure::error("the member stopped before its cluster was ready"));
    }
    let data_dir = data_dir.display();
    crate::output::write(format!("Initialized {data_dir}. Now start the member without --init.\n"))
}

/// Leaves the cluster. A second signal aborts the wait.
async fn leave(server: &Server, kept: usize, stop: &mut Stop) {
    notify(&[NotifyState::Stopping, NotifyState::Status("leaving the cluster")]);
    tokio::select! {
        () = server.leave(kept) => {}
        () = stop.requested() => {}
    }
}

/// Notifies systemd when the node becomes ready, and again after each reload.
async fn report(server: &Server, hangups: &mut Signal, reload: impl Fn()) -> Infallible {
    let mut is_ready = false;
    loop {
        tokio::select! {
            true = server.ready(), if !is_ready => is_ready = true,
            _ = hangups.recv() => {
                if let (true, Ok(now)) = (is_ready, NotifyState::monotonic_usec_now()) {
                    notify(&[NotifyState::Reloading, now]);
                }
                reload();
                server.reload_agent().await;
            }
        }
        if is_ready {
            notify(&[NotifyState::Ready, NotifyState::Status("serving")]);
        }
    }
}

/// Extends systemd's start timeout while the node is receiving data. A member is not ready until it
/// has the data, which can take longer than the unit allows.
async fn extend_start(server: &Server) {
    let mut reported = 0;
    while timeout(PROGRESS_INTERVAL, server.ready()).await.is_err() {
        let progress = server.copy_progress();
        if progress != reported {
            let status = NotifyState::Status("receiving data from the cluster");
            notify(&[NotifyState::ExtendTimeoutUsec(PROGRESS_TIMEOUT_USEC), status]);
        }
        reported = progress;
    }
}

/// Periodically logs why a new or restored member is not ready, since nothing else in the log
/// explains it.
async fn explain_wait(server: &Server, data_dir: &Path) {
    while timeout(EXPLAIN_AFTER, server.ready()).await.is_err() && data_dir::awaits_peers(data_dir)
    {
        if server.knows_of_cluster() {
            tracing::warn!(
                "this member has a new data directory and cannot vote until a quorum of the \
                 other members registers its disk; see `trimaran status` and `trimaran events`. \
                 If the cluster never formed because most members were started with \
                 --initial-cluster-state=existing, wipe their data directories and restart them \
                 with `new`"
            );
        } else {
            tracing::warn!(
                "this member has a new data directory and cannot vote yet. A new or restored \
                 cluster needs all of its initial members for the first start; if one is lost, \
                 start over without it. A member that lost its disk needs a quorum of the other \
                 members; see `trimaran events`. To join a running cluster instead, wipe this \
                 member's data directory and use --initial-cluster-state=existing"
            );
        }
    }
}

/// Pings the systemd watchdog as long as the event loop is responsive, so that a hung node is
/// restarted. This does not depend on having a quorum, which a restart could not restore.
async fn feed_watchdog(responds: impl AsyncFn() -> bool) {
    let Some(limit) = sd_notify::watchdog_enabled() else { return };
    while responds().await {
        notify(&[NotifyState::Watchdog]);
        tokio::time::sleep(limit / 4).await;
    }
}

/// Sends a notification to systemd. Does nothing unless systemd has requested notifications.
fn notify(states: &[NotifyState<'_>]) {
    if let Err(why) = sd_notify::notify(states) {
        tracing::warn!(%why, "failed to notify systemd");
    }
}

fn failure(error: ServerError) -> Failure {
    let help = match &error {
        ServerError::Listen { why, .. } if why.kind() == ErrorKind::AddrNotAvailable => {
            "\n  try: use one of this machine's addresses (see `ip address`)".to_owned()
        }
        ServerError::Listen { port: Some(port), why, .. } if why.kind() == ErrorKind::AddrInUse => {
            // Name the flags, because a node configured by zoo.cfg uses these ports even though the
            // operator never set them.
            let setting = match port {
                2379 => {
                    " with --listen-client-urls or TRIMARAN_LISTEN_CLIENT_URLS=http://localhost:PORT"
                }
                2380 => {
                    " with --listen-peer-urls or TRIMARAN_LISTEN_PEER_URLS=http://localhost:PORT"
                }
                _ => "",
            };
            format!(
                "\n  \
                 try: stop the process that uses the port (see `ss -ltnp 'sport = :{port}'`), \
                 or choose another port{setting}"
            )
        }
        ServerError::Directory(data_dir::DirectoryError::InUse(_)) => {
            "\n  try: use a different --data-dir".to_owned()
        }
        _ => String::new(),
    };
    Failure::error(format!("{error}{help}"))
}
