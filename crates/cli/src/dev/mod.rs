//! `dev`: runs a local cluster of real processes and injects faults into it. Uses `args`, `os`, `command` for its
//! prompt, and `offline` for certificates.

mod actions;
pub(crate) mod args;
mod banner;
pub(crate) mod cluster;
mod downtime;
mod members;
mod outage;
mod prompt;
mod stop;
mod up;

use crate::failure::Failure;
use crate::help;
use args::{DevArgs, DevCommand};
use cluster::state::ClusterDir;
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
        DevCommand::Join => runtime.block_on(members::join(&home, &mut out)),
        DevCommand::Leave { node } => runtime.block_on(members::leave(&home, node, &mut out)),
    }
}
