//! Runs the server until a termination signal arrives, and reports its state to systemd (`sd_notify(3)`).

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

/// How often the progress of a copy is looked at.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);
/// How long systemd is asked to wait for the next progress. It is systemd's default for a whole start.
const PROGRESS_TIMEOUT_USEC: u32 = 90_000_000;

/// Reads the master keys, and fails if the node would not start. It has no effect.
pub(super) fn check_node(config: &mut ServerConfig) -> Result<(), Failure> {
    config.notices.check().map_err(Failure::feature)?;
    config.loaded_keys = config.master_keys().map_err(|why| Failure::error(why.to_string()))?;
    server::check(&auto_tls::without_pending(config)?).map_err(failure)
}

/// Runs the node, and prints `banner` once it has its ports and its data. SIGTERM and SIGINT stop it cleanly, and
/// SIGHUP calls `reload`. At the signals in `leaves_at` it first leaves the cluster, if it may.
pub(super) fn serve(
    config: ServerConfig,
    join: JoinAddresses,
    mut banner: &str,
    leaves_at: &[SignalKind],
    reload: impl Fn(),
) -> Result<(), Failure> {
    crate::os::block_on(async {
        // Before anything runs, so that no signal is missed.
        let mut stop = Stop::listen()?;
        let mut hangups = signal(SignalKind::hangup())
            .map_err(|why| Failure::io("install signal handlers", &why))?;
        let data_dir = config.data_dir.clone();
        let servers_kept = config.consul.servers_kept;
        let seeds = Arc::new(JoinClient::new(join, &config));
        let supervise = async |server: Option<&Server>| {
            let Some(server) = server else {
                notify(&[NotifyState::Status("looking for its cluster")]);
                return tokio::select! {
                    () = stop.asked() => {}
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
                () = server.leave_asked() => tracing::info!("stopping at a client's request; the node stays a member"),
                (never, ..) = async { tokio::join!(report(server, &mut hangups, &reload), feed_watchdog(async || server.responds().await), extend_start(server), explain_wait(server, &data_dir)) } => match never {},
            }
            notify(&[NotifyState::Stopping, NotifyState::Status("handing over leadership")]);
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

/// A second signal ends the wait.
async fn leave(server: &Server, kept: usize, stop: &mut Stop) {
    notify(&[NotifyState::Stopping, NotifyState::Status("leaving the cluster")]);
    tokio::select! {
        () = server.leave(kept) => {}
        () = stop.asked() => {}
    }
}

/// Says that the node is ready once it is, and again after each reload.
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

/// A member is ready only once it has the data, which may take longer than a unit allows for its start.
async fn extend_start(server: &Server) {
    let mut reported = 0;
    while timeout(PROGRESS_INTERVAL, server.ready()).await.is_err() {
        let progress = server.copy_progress();
        if progress != reported {
            let status = NotifyState::Status("copying the data of the cluster");
            notify(&[NotifyState::ExtendTimeoutUsec(PROGRESS_TIMEOUT_USEC), status]);
        }
        reported = progress;
    }
}

/// Says again and again why a new or restored member does not serve, because no other line does.
async fn explain_wait(server: &Server, data_dir: &Path) {
    while timeout(EXPLAIN_AFTER, server.ready()).await.is_err() && data_dir::awaits_peers(data_dir)
    {
        if server.knows_of_cluster() {
            tracing::warn!(
                "this member has a new data directory, and does not vote yet. It needs a quorum of the other members to \
                 register its disk: see `trimaran status` and `trimaran events`. If the cluster has never formed, because most of \
                 its members were started with --initial-cluster-state=existing, empty their directories and start them with `new`"
            );
        } else {
            tracing::warn!(
                "this member has a new data directory, and does not vote yet. A new or restored cluster needs all its initial \
                 members once: if one is lost, begin again without it. A member that has lost its disk needs a quorum of the \
                 others: see `trimaran events`. If this member should join a running cluster, empty its directory and use \
                 --initial-cluster-state=existing"
            );
        }
    }
}

/// The watchdog restarts a node whose event loop hangs. A restart cannot bring back a quorum, so none is needed.
async fn feed_watchdog(responds: impl AsyncFn() -> bool) {
    let Some(limit) = sd_notify::watchdog_enabled() else { return };
    while responds().await {
        notify(&[NotifyState::Watchdog]);
        tokio::time::sleep(limit / 4).await;
    }
}

/// Does nothing unless systemd has asked for notifications.
fn notify(states: &[NotifyState<'_>]) {
    if let Err(why) = sd_notify::notify(states) {
        tracing::warn!(%why, "cannot notify systemd");
    }
}

fn failure(error: ServerError) -> Failure {
    let help = match &error {
        ServerError::Listen { why, .. } if why.kind() == ErrorKind::AddrNotAvailable => {
            "\n  try: an address of this machine (see `ip address`)".to_owned()
        }
        ServerError::Listen { port: Some(port), why, .. } if why.kind() == ErrorKind::AddrInUse => {
            // A node with a zoo.cfg has these two ports although its owner has never named them.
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
                "\n  try: stop the process that uses the port (see `ss -ltnp 'sport = :{port}'`), or give this node \
                 another port{setting}"
            )
        }
        ServerError::Directory(data_dir::DirectoryError::InUse(_)) => {
            "\n  try: another --data-dir".to_owned()
        }
        _ => String::new(),
    };
    Failure::error(format!("{error}{help}"))
}
