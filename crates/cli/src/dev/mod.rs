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
use network::commands::{heal, partition, slow};
use std::ffi::OsString;
use std::io::stdout;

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
    runtime.block_on(run_command(command, home))
}

async fn run_command(command: &DevCommand, home: ClusterDir) -> Result<(), Failure> {
    let mut out = stdout();
    match command {
        DevCommand::Ps => actions::ps(&home, &mut out).await,
        DevCommand::Stop => stop::from_elsewhere(&home, &mut out),
        DevCommand::Rm => stop::remove(&home, &mut out),
        DevCommand::Kill { node } => actions::kill(&home, node, &mut out).await,
        DevCommand::Start { node } => actions::start(&home, node, &mut out).await,
        DevCommand::Pause { node } => actions::pause(&home, node, &mut out).await,
        DevCommand::Resume { node } => actions::resume(&home, node, &mut out).await,
        DevCommand::Slow { node, delay } => slow(&home, node, delay, &mut out).await,
        DevCommand::Partition { sides } => partition(&home, &sides.join(" "), &mut out).await,
        DevCommand::Heal => heal(&home, &mut out).await,
        DevCommand::On { node, command } => {
            let words: Vec<&str> = command.iter().map(String::as_str).collect();
            prompt::client_command(&words, Some(node), &home, &mut out).await
        }
        DevCommand::Page => page::serve(home).await,
        DevCommand::Join => members::join(&home, &mut out).await,
        DevCommand::Leave { node } => members::leave(&home, node, &mut out).await,
    }
}
