//! Implements `dev`, which runs a local cluster of real processes and injects faults into it. Uses
//! `args`, `os`, `command` for its prompt, and `offline` for certificates.

mod actions;
pub(crate) mod args;
mod banner;
pub(crate) mod cluster;
mod downtime;
mod members;
pub(crate) mod network;
mod page;
mod prompt;
mod stop;
mod up;

use crate::command::context::CURRENT_KEYSPACES;
use crate::failure::Failure;
use crate::help;
use crate::output::write;
use args::{DevArgs, DevCommand};
use cluster::logs;
use cluster::state::ClusterDir;
use futures_util::FutureExt;
use network::commands::{heal, partition, slow};
use std::ffi::OsString;

pub(crate) fn run(words: &[OsString]) -> Result<(), Failure> {
    let args = help::parse::<DevArgs>(words)?;
    let home = ClusterDir::new(args.dir.as_deref())?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(|error| Failure::io("start the runtime", &error))?;
    let Some(command) = &args.command else {
        return up::run(&args, &home, &runtime);
    };
    runtime.block_on(run_command(command, &home).boxed_local())
}

async fn run_command(command: &DevCommand, home: &ClusterDir) -> Result<(), Failure> {
    let name = async |node: &str| actions::resolve_name(home, node).await;
    match command {
        DevCommand::List => actions::list(home).await,
        DevCommand::Stop => stop::from_elsewhere(home),
        DevCommand::Remove => stop::remove(home),
        DevCommand::Logs { node: Some(node), follow } => {
            logs::print(home, Some(&name(node).await?), *follow).await
        }
        DevCommand::Logs { node: None, follow } => logs::print(home, None, *follow).await,
        DevCommand::Demo => demo(home).await,
        DevCommand::Kill { node } => actions::kill(home, &name(node).await?).await,
        DevCommand::Start { node } => actions::start(home, &name(node).await?).await,
        DevCommand::Restart { node } => actions::restart(home, &name(node).await?).await,
        DevCommand::Pause { node } => actions::pause(home, &name(node).await?).await,
        DevCommand::Resume { node } => actions::resume(home, &name(node).await?).await,
        DevCommand::Slow { node, delay } => slow(home, &name(node).await?, delay).await,
        DevCommand::Partition { sides } => {
            let mut words = Vec::new();
            for word in sides.join(" ").replace('/', " / ").split_whitespace() {
                words.push(name(word).await?);
            }
            partition(home, &words.join(" ")).await
        }
        DevCommand::Heal => heal(home).await,
        DevCommand::On { node, command } => {
            let words: Vec<&str> = command.iter().map(String::as_str).collect();
            prompt::client_command(&words, Some(&name(node).await?), home).await
        }
        DevCommand::Page => page::serve(home.clone()).await,
        DevCommand::Join => members::join(home).await,
        DevCommand::Leave { node } => members::leave(home, &name(node).await?).await,
    }
}

/// Runs the demo. Each command is printed before it runs, so that the user can repeat it.
async fn demo(home: &ClusterDir) -> Result<(), Failure> {
    let context = actions::connect(&actions::running(&home.load_existing()?))?;
    let keyspaces = context.client.send(CURRENT_KEYSPACES).await?.keyspaces;
    let exists = keyspaces.iter().any(|it| it.name == "demo");
    let steps = [
        "keyspace create demo --shards 12",
        "bench put --keyspace demo --keys 1200 --rate 1200 --seconds 1 --val-size 32",
        "shard list demo",
    ];
    for line in steps.into_iter().skip(usize::from(exists)) {
        write(format!("> trimaran {line}\n"))?;
        prompt::client_command(&Vec::from_iter(line.split(' ')), None, home).await?;
    }
    write(format!(
        "Next, run `{}` or `{}`, then list the shards again.\n",
        home.command("kill leader"),
        home.command("join")
    ))
}

/// The address that a client command uses if it has no `--endpoints`.
const DEFAULT_ENDPOINT: &str = "127.0.0.1:2379";

/// Returns the endpoints of the default dev cluster's running nodes, if nothing responds at the
/// default endpoint.
///
/// Without this fallback, a client command that has no `--endpoints` would fail even though the
/// cluster is available. It does not apply to a cluster on other ports, because the user probably
/// chose those to avoid a real server. If that server is down, a backup or a write must fail rather
/// than reach the dev cluster.
pub(crate) fn surviving_endpoints() -> Option<String> {
    let state = ClusterDir::new(None).ok()?.load().ok()??;
    let running = actions::running(&state);
    let owns_endpoint = state.nodes.iter().any(|it| it.node.client() == DEFAULT_ENDPOINT);
    let has_default_ports =
        state.nodes.iter().all(|it| cluster::ports::is_default(it.node.client_port));
    let is_needed = (owns_endpoint || has_default_ports)
        && !running.is_empty()
        && running.iter().all(|node| node.client() != DEFAULT_ENDPOINT)
        && !has_unrelated_server(&state);
    // The user may have meant another server, which is down right now.
    if is_needed && !owns_endpoint {
        crate::output::note!(
            "Using the dev cluster, since nothing is listening on {DEFAULT_ENDPOINT}."
        );
    }
    is_needed.then(|| cluster::plan::endpoints(&running))
}

/// Returns true if a server outside this cluster is listening on the default endpoint.
fn has_unrelated_server(state: &cluster::state::DevState) -> bool {
    let mut alive = state.nodes.iter().filter(|it| it.alive().is_some());
    alive.all(|it| it.node.client() != DEFAULT_ENDPOINT)
        && std::net::TcpStream::connect(DEFAULT_ENDPOINT).is_ok()
}
