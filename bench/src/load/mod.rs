//! `bench`: load against any server that speaks etcd's API, and what it costs.
//!
//! The load shares the machine with the servers more often than not, so it must
//! be cheap: HTTP/2 of its own with header blocks that never change (`wire`),
//! requests that are patched and not encoded, answers that are looked at and not
//! decoded, and one task for each of a few connections, all on one thread.

mod answer;
mod args;
pub(crate) mod cpu;
mod fault;
mod gap;
mod heard;
mod json;
mod lane;
mod link;
mod listen;
mod machine;
mod pace;
mod plan;
mod progress;
mod random;
mod report;
mod run;
mod tally;
mod targets;
mod template;
mod timer;
pub(crate) mod watch;
mod wire;
mod workload;

use crate::failure::Failure;
use args::{BenchArgs, BenchVerb};
use clap::Parser;
use plan::Plan;
use std::io::Write;
use tokio::task::LocalSet;

pub(crate) fn run(words: &[&str]) -> Result<(), Failure> {
    let words = std::iter::once("bench load").chain(words.iter().copied());
    let verb = match BenchArgs::try_parse_from(words)?.verb {
        BenchVerb::Gap(args) => return gap::run(&args),
        verb => verb,
    };
    let plan = Plan::resolve(&verb)?;
    if let BenchVerb::Listen(_) = verb {
        return listen::run(&plan);
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::io("start the runtime", &error))?;
    let report = LocalSet::new().block_on(&runtime, run::run(&plan))?;
    let mut text = if plan.json { report.json() } else { report.to_string() };
    text.truncate(text.trim_end().len());
    writeln!(std::io::stdout(), "{text}").map_err(|error| Failure::io("print", &error))?;
    if report.operations() > 0 {
        return Ok(());
    }
    Err(Failure::error("not one operation ended well, see the errors above"))
}
