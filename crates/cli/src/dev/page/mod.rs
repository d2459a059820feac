//! Serves the dashboard with fault controls. It runs in a separate process so that it survives node
//! failures. Uses `cluster` and `actions`.

mod controls;
mod forward;

use super::cluster::ports;
use super::cluster::state::{ClusterDir, DevState};
use crate::failure::Failure;
use crate::os::process::Process;
use bytes::Bytes;
use controls::Controls;
use dashboard::site::{self, Route, Site};
use http::header::LOCATION;
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use ingress::guard::{Guard, Target};
use ingress::task;
use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::os::fd::{AsFd, OwnedFd};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::sleep;

/// The preferred dashboard port if the cluster uses the default ports. It is just below the first
/// node's client port.
const DEFAULT_PORT: u16 = 2378;

/// Maximum number of open connections. Additional connections wait until one closes. Idle
/// connections are closed after 30 seconds.
const CONNECTIONS_MAX: usize = 256;

/// How often the dashboard process checks that its cluster still exists.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

type PageResponse = Response<Either<Full<Bytes>, Incoming>>;

/// Starts the dashboard process and returns it along with its port. The caller must hold the state
/// lock and record both in the state.
pub(super) fn start(home: &ClusterDir, state: &DevState) -> Result<(Process, u16), Failure> {
    let first = state.nodes.first().map(|it| (it.node.client_port, it.node.peer_port));
    let wanted = if ports::usual(1).first() == first.as_ref() { DEFAULT_PORT } else { 0 };
    let spawn = || {
        let bind = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
        let listener = bind(wanted).or_else(|_| bind(0))?;
        let port = listener.local_addr()?.port();
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["dev", "--dir"]).arg(&home.dir).arg("page");
        let mut child = command
            .stdin(OwnedFd::from(listener))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        let process = Process::of(child.id()).ok_or(io::ErrorKind::NotFound)?;
        std::thread::spawn(move || child.wait());
        Ok((process, port))
    };
    spawn().map_err(|error| Failure::io("start the dashboard", &error))
}

/// Serves the dashboard until the cluster is stopped or deleted.
pub(super) async fn serve(home: ClusterDir) -> Result<(), Failure> {
    // Start a new session, so that Ctrl-C only reaches the foreground process.
    let _ = rustix::process::setsid();
    let listener =
        inherited_listener().map_err(|error| Failure::io("serve the dashboard", &error))?;
    // Wait for the parent to release the lock. By then, it has recorded this process in the state.
    drop(home.lock()?);
    let controls = Arc::new(Controls::new(home.clone()));
    task::spawn(accept(listener, Arc::clone(&controls)));
    let is_wanted = |state: DevState| {
        state.page.map(|(process, _)| process) == Process::own()
            && state.foreground == state.foreground()
    };
    while home.load_existing().is_ok_and(is_wanted) {
        sleep(POLL_INTERVAL).await;
    }
    controls.stop_load();
    Ok(())
}

fn inherited_listener() -> io::Result<tokio::net::TcpListener> {
    let listener = TcpListener::from(io::stdin().as_fd().try_clone_to_owned()?);
    listener.local_addr()?;
    listener.set_nonblocking(true)?;
    tokio::net::TcpListener::from_std(listener)
}

async fn accept(listener: tokio::net::TcpListener, controls: Arc<Controls>) {
    let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(slot) = Arc::clone(&slots).acquire_owned().await {
        let Ok((socket, _)) = listener.accept().await else {
            sleep(POLL_INTERVAL).await;
            continue;
        };
        let _ = socket.set_nodelay(true);
        let controls = Arc::clone(&controls);
        let service = service_fn(move |request| respond(request, Arc::clone(&controls)));
        let connection =
            Builder::new().timer(TokioTimer::new()).serve_connection(TokioIo::new(socket), service);
        task::spawn(async move { drop((connection.await, slot)) });
    }
}

async fn respond(
    request: Request<Incoming>,
    controls: Arc<Controls>,
) -> Result<PageResponse, Infallible> {
    let whole = |response: Response<Bytes>| response.map(|body| Either::Left(Full::new(body)));
    let (parts, body) = request.into_parts();
    let route = match Guard::default().check(&parts, Target::Dashboard, false) {
        Ok(_) => Site { is_dev: true, ..Site::default() }.route(&parts),
        Err(rejected) => Route::Done(
            site::error(rejected.status(), "open the dashboard using an IP address or localhost")
                .into(),
        ),
    };
    let mut response = match route {
        _ if !site::has_path(parts.uri.path()) => whole(redirect()),
        Route::Done(response) => whole(*response),
        Route::Dev => whole(controls.respond(&parts, body).await),
        Route::Session | Route::Cluster | Route::View | Route::Gateway(_) => {
            match forward::to_node(&controls.home, Request::from_parts(parts, Either::Right(body)))
                .await
            {
                Ok(response) => response.map(Either::Right),
                Err(why) => whole(site::error(StatusCode::BAD_GATEWAY, &why)),
            }
        }
    };
    site::protect(response.headers_mut());
    Ok(response)
}

fn redirect() -> Response<Bytes> {
    let mut response = site::error(StatusCode::FOUND, "the dashboard is at /ui/");
    response.headers_mut().insert(LOCATION, HeaderValue::from_static("/ui/"));
    response
}
