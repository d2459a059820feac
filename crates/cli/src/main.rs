//! The binary `trimaran`: a server, a dev cluster, the commands of etcdctl, the simulator and a
//! load generator.

mod args;
mod command;
mod dev;
mod failure;
mod offline;
mod os;
mod outage;
mod output;
mod print;
mod server;
mod sim;

use clap::Parser;
use command::concurrency::lock::guard;
use failure::Failure;
use std::ffi::OsString;
use std::process::ExitCode;

/// Requests are made and dropped by several threads at once, which the system's allocator is slow at.
/// `.cargo/config.toml` configures it.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    let mut words: Vec<OsString> = std::env::args_os().skip(1).collect();
    if words.first().is_some_and(|word| word == "ctl") {
        words.remove(0);
    }
    match run(&words) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

/// `server`, `dev`, `sim`, `certs`, `ring` and `unsafe-recover` have their own parsers, so that the client options do
/// not mix with theirs.
fn run(words: &[OsString]) -> Result<(), Failure> {
    match words.split_first() {
        Some((first, rest)) if first == "server" => server::run(rest),
        Some((first, rest)) if first == "dev" => dev::run(rest),
        Some((first, rest)) if first == "sim" => sim::run(rest),
        Some((first, rest)) if first == "certs" => offline::certs::run(rest),
        Some((first, rest)) if first == "ring" => offline::ring::run(rest),
        Some((first, rest)) if first == "unsafe-recover" => offline::recover::run(rest),
        _ => verb(words),
    }
}

fn verb(words: &[OsString]) -> Result<(), Failure> {
    let all = std::iter::once(OsString::from("trimaran")).chain(words.iter().cloned());
    let args = args::Root::try_parse_from(all)?;
    // Before a password is asked for: only the holder needs it.
    if matches!(&args.verb, args::Verb::Lock(lock) if !lock.command.is_empty())
        && !guard::is_guarded()
    {
        return async_run(guard::run(words));
    }
    let caller = command::context::ClientContext::resolve(&args.caller, &args::env::ProcessEnv)?;
    let mut stdout = std::io::stdout();
    async_run(command::run(&args.verb, &caller, &mut stdout, command::Stdin::Readable))
}

/// A client verb needs one thread.
fn async_run<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::io("start the runtime", &error))?
        .block_on(work)
}
