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
    let mut out = stdout();
    match command {
        DevCommand::Ps => runtime.block_on(actions::ps(&home, &mut out)),
        DevCommand::Stop => stop::from_elsewhere(&home, &mut out),
        DevCommand::Rm => stop::remove(&home, &mut out),
        DevCommand::Kill { node } => runtime.block_on(actions::kill(&home, node, &mut out)),
        DevCommand::Start { node } => runtime.block_on(actions::start(&home, node, &mut out)),
        DevCommand::Pause { node } => runtime.block_on(actions::pause(&home, node, &mut out)),
        DevCommand::Resume { node } => runtime.block_on(actions::resume(&home, node, &mut out)),
        DevCommand::Slow { node, delay } => runtime.block_on(slow(&home, (node, delay), &mut out)),
        DevCommand::Partition { sides } => {
            runtime.block_on(partition(&home, &sides.join(" "), &mut out))
        }
        DevCommand::Heal => runtime.block_on(heal(&home, &mut out)),
        DevCommand::On { node, command } => {
            let words: Vec<&str> = command.iter().map(String::as_str).collect();
            runtime.block_on(prompt::client_command(&words, Some(node), &home, &mut out))
        }
        DevCommand::Page => runtime.block_on(page::serve(home)),
        DevCommand::Join => runtime.block_on(members::join(&home, &mut out)),
        DevCommand::Leave { node } => runtime.block_on(members::leave(&home, node, &mut out)),
    }
}
