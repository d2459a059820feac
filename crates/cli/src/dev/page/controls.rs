//! Implements the dashboard's fault controls. Each button runs exactly the command line that the
//! page displays, in a separate process.

use super::forward;
use crate::args::TlsArgs;
use crate::dev::actions::client_args;
use crate::dev::cluster::node::CLIENT;
use crate::dev::cluster::state::{ClusterDir, DevMember, DevState};
use crate::os::process::Condition;
use bytes::Bytes;
use dashboard::site::{self, CALL_HEADER};
use http::header::AUTHORIZATION;
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Either, Full, Limited};
use hyper::body::Incoming;
use parking_lot::{Mutex, MutexGuard};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::io;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// The `dev` commands that have a button.
const VERBS: [&str; 7] = ["kill", "start", "pause", "resume", "slow", "partition", "heal"];

/// A light background load that stops automatically after 15 minutes.
const LOAD: &str =
    "bench put --rate 300 --seconds 900 --keys 500 --val-size 32 --policy round-robin";

/// Size and time limits for request bodies and node responses.
const BODY_BYTES_MAX: usize = 4 << 10;
const TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum number of concurrent commands. A command can block for a long time, such as when `start`
/// waits for a quorum.
const COMMANDS_MAX: usize = 8;

pub(super) struct Controls {
    pub(super) home: ClusterDir,
    load: Mutex<Option<Child>>,
    commands: Arc<Semaphore>,
    access: Mutex<Access>,
}

/// The authentication state most recently reported by a node. Caching it allows root to start a
/// node when none is running.
#[derive(Default)]
struct Access {
    has_users: bool,
    root_token: Option<HeaderValue>,
}

/// A node's response to `api/session`.
#[derive(Deserialize)]
struct Session {
    has_users: bool,
    user: Option<String>,
    is_confirmed: bool,
}

impl Controls {
    pub(super) fn new(home: ClusterDir) -> Self {
        let commands = Arc::new(Semaphore::new(COMMANDS_MAX));
        Self { home, load: Mutex::default(), commands, access: Mutex::default() }
    }

    /// Serves `api/dev`.
    pub(super) async fn respond(&self, parts: &Parts, body: Incoming) -> Response<Bytes> {
        let state = match self.home.load_existing() {
            Ok(state) => state,
            Err(failure) => return site::error(StatusCode::SERVICE_UNAVAILABLE, &failure.words()),
        };
        if parts.method == Method::GET {
            return site::json(self.describe(&state).to_string());
        }
        if state.ui() == "read-only" {
            return site::error(StatusCode::FORBIDDEN, "this cluster's dashboard is read-only");
        }
        if !self.is_allowed(&state, parts.headers.get(AUTHORIZATION)).await {
            return site::error(StatusCode::FORBIDDEN, "only root can use the fault controls");
        }
        let words: Vec<String> = json_of(body).await.unwrap_or_default();
        let is_plain = |word: &String| {
            !word.is_empty() && word.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'/')
        };
        let (command, outcome) = match Vec::from_iter(words.iter().map(String::as_str))[..] {
            ["load", "on"] => (
                load_line(&state),
                self.start_load(&state).map(|()| (true, "load started\n".into())),
            ),
            ["load", "off"] => {
                self.stop_load();
                (load_line(&state), Ok((true, "load stopped\n".into())))
            }
            [verb, ..] if VERBS.contains(&verb) && words.iter().all(is_plain) => {
                (self.home.command(&words.join(" ")), self.run(&words).await)
            }
            _ => {
                return site::error(
                    StatusCode::BAD_REQUEST,
                    "expected a command as a JSON array, such as [\"kill\", \"n1\"]",
                );
            }
        };
        let (is_done, output) = outcome.unwrap_or_else(|why| (false, why.to_string()));
        site::json(json!({ "command": command, "output": output, "is_done": is_done }).to_string())
    }

    fn describe(&self, state: &DevState) -> Value {
        let node = |DevMember { node, process }: &DevMember| {
            let condition = match process.map(|it| it.condition()) {
                Some(Condition::Running) => "running",
                Some(Condition::Paused) => "paused",
                Some(Condition::Gone) | None => "down",
            };
            let delay_ms = state.faults.slow.get(&node.name).map_or(0, |it| it.as_millis() as u64);
            json!({ "name": node.name, "state": condition, "delay_ms": delay_ms })
        };
        json!({
            "nodes": Value::from_iter(state.nodes.iter().map(node)),
            "sides": state.faults.sides,
            "can_disturb": state.is_relayed(),
            "has_load": self.load().is_some(),
            "command": self.home.command("").trim_end(),
            "load_command": load_line(state),
        })
    }

    /// Returns true if the cluster has no users or the token belongs to root. If no node can
    /// confirm this, uses the last known state.
    async fn is_allowed(&self, state: &DevState, token: Option<&HeaderValue>) -> bool {
        let session = self.session(token).await.filter(|it| it.is_confirmed);
        let mut known = self.access.lock();
        if let Some(Session { has_users, user, .. }) = session {
            known.has_users = has_users;
            if user.as_deref() == Some(CLIENT) {
                known.root_token = token.cloned();
            } else {
                known.root_token.take_if(|root| Some(&*root) == token);
            }
        }
        !(state.secure || known.has_users) || token.is_some() && known.root_token.as_ref() == token
    }

    async fn session(&self, token: Option<&HeaderValue>) -> Option<Session> {
        let request = Request::get("/ui/api/session").header(CALL_HEADER, "1");
        let request = token.into_iter().fold(request, |it, token| it.header(AUTHORIZATION, token));
        let request = request.body(Either::Left(Full::default())).ok()?;
        let response = timeout(TIMEOUT, forward::to_node(&self.home, request)).await.ok()?.ok()?;
        json_of(response.into_body()).await
    }

    /// Runs a `dev` command, and returns whether it succeeded along with its output.
    async fn run(&self, words: &[String]) -> io::Result<(bool, String)> {
        let slot = Arc::clone(&self.commands).try_acquire_owned();
        let slot = slot.map_err(|_| io::Error::other("too many commands are running"))?;
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["dev", "--dir"]).arg(&self.home.dir).args(words).stdin(Stdio::null());
        let output = spawn_blocking(move || (command.output(), slot).0).await??;
        Ok((
            output.status.success(),
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into(),
        ))
    }

    /// Returns the load generator process if it is still running.
    fn load(&self) -> MutexGuard<'_, Option<Child>> {
        let mut load = self.load.lock();
        load.take_if(|child| !matches!(child.try_wait(), Ok(None)));
        load
    }

    fn start_load(&self, state: &DevState) -> io::Result<()> {
        let mut load = self.load();
        if load.is_none() {
            let mut command = Command::new(std::env::current_exe()?);
            *load = Some(command.args(load_words(state)).stdin(Stdio::null()).spawn()?);
        }
        Ok(())
    }

    pub(super) fn stop_load(&self) {
        if let Some(mut child) = self.load().take() {
            let _ = (child.kill(), child.wait());
        }
    }
}

async fn json_of<T: DeserializeOwned>(body: Incoming) -> Option<T> {
    let body = timeout(TIMEOUT, Limited::new(body, BODY_BYTES_MAX).collect()).await.ok()?.ok()?;
    serde_json::from_slice(&body.to_bytes()).ok()
}

fn load_words(state: &DevState) -> Vec<String> {
    let client = client_args(&state.plan());
    let TlsArgs { cacert, cert, key, .. } = client.tls;
    let options = [
        ("--endpoints", Some(client.endpoints.join(","))),
        ("--cacert", cacert),
        ("--cert", cert),
        ("--key", key),
    ];
    let options = options.into_iter().filter_map(|(flag, value)| Some([flag.to_owned(), value?]));
    LOAD.split(' ').map(str::to_owned).chain(options.flatten()).collect()
}

fn load_line(state: &DevState) -> String {
    format!(
        "trimaran {}",
        shlex::try_join(load_words(state).iter().map(String::as_str)).unwrap_or_default()
    )
}
