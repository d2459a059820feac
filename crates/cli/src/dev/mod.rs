//! `dev`: runs a local cluster of real processes and injects faults into it. Uses `args`, `os`, `command` for its
//! prompt, and `offline` for certificates.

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

use crate::failure::Failure;
use crate::help;
use args::{DevArgs, DevCommand};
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
    runtime.block_on(run_command(command, home).boxed_local())
}

async fn run_command(command: &DevCommand, home: ClusterDir) -> Result<(), Failure> {
    match command {
        DevCommand::Ps => actions::ps(&home).await,
        DevCommand::Stop => stop::from_elsewhere(&home),
        DevCommand::Rm => stop::remove(&home),
        DevCommand::Kill { node } => actions::kill(&home, node).await,
        DevCommand::Start { node } => actions::start(&home, node).await,
        DevCommand::Pause { node } => actions::pause(&home, node).await,
        DevCommand::Resume { node } => actions::resume(&home, node).await,
        DevCommand::Slow { node, delay } => slow(&home, node, delay).await,
        DevCommand::Partition { sides } => partition(&home, &sides.join(" ")).await,
        DevCommand::Heal => heal(&home).await,
        DevCommand::On { node, command } => {
            let words: Vec<&str> = command.iter().map(String::as_str).collect();
            prompt::client_command(&words, Some(node), &home).await
        }
        DevCommand::Page => page::serve(home).await,
        DevCommand::Join => members::join(&home).await,
        DevCommand::Leave { node } => members::leave(&home, node).await,
    }
}
