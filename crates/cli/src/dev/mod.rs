//! `dev`: runs a local cluster of real processes and injects faults into it. Uses `args`, `os`, `command` for its
//! prompt, and `offline` for certificates.

mod actions;
mod args;
mod banner;
pub(crate) mod cluster;
mod downtime;
mod members;
mod prompt;
mod stop;
mod up;

use crate::failure::Failure;
use args::{DevArgs, DevVerb};
use clap::Parser;
use cluster::state::ClusterDir;
use std::ffi::OsString;
use std::io::stdout;

pub(crate) fn run(words: &[OsString]) -> Result<(), Failure> {
    let words = std::iter::once(OsString::from("trimaran dev")).chain(words.iter().cloned());
    let args = DevArgs::try_parse_from(words)?;
    let home = ClusterDir::new(args.dir.as_deref())?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(|error| Failure::io("start the runtime", &error))?;
    let Some(verb) = &args.verb else {
        return up::run(&args, &home, &runtime);
    };
    let mut out = stdout();
    match verb {
        DevVerb::Ps => runtime.block_on(actions::ps(&home, &mut out)),
        DevVerb::Stop => stop::from_elsewhere(&home, &mut out),
        DevVerb::Rm => stop::remove(&home, &mut out),
        DevVerb::Kill { node } => runtime.block_on(actions::kill(&home, node, &mut out)),
        DevVerb::Start { node } => runtime.block_on(actions::start(&home, node, &mut out)),
        DevVerb::Pause { node } => runtime.block_on(actions::pause(&home, node, &mut out)),
        DevVerb::Resume { node } => runtime.block_on(actions::resume(&home, node, &mut out)),
        DevVerb::Join => runtime.block_on(members::join(&home, &mut out)),
        DevVerb::Leave { node } => runtime.block_on(members::leave(&home, node, &mut out)),
    }
}
