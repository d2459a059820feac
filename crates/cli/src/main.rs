//! The binary `trimaran`: a server, a dev cluster, the commands of etcdctl, the simulator and a
//! load generator.

mod args;
mod command;
mod dev;
mod failure;
mod help;
mod offline;
mod os;
mod output;
mod print;
mod server;
mod sim;

use command::concurrency::lock::guard;
use failure::Failure;
use std::ffi::OsString;
use std::process::ExitCode;

/// Several threads allocate and free requests at once, which is slow with the system allocator.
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

/// `server`, `proxy`, `dev`, `sim`, `certs`, `ring` and `unsafe-recover` have their own parsers, so that the client options do
/// not mix with theirs.
fn run(words: &[OsString]) -> Result<(), Failure> {
    match words.split_first() {
        Some((first, rest)) if first == "server" => server::run(rest, dev::network::relay::start),
        Some((first, rest)) if first == "proxy" => server::proxy::run(rest),
        Some((first, rest)) if first == "dev" => dev::run(rest),
        Some((first, rest)) if first == "sim" => sim::run(rest),
        Some((first, rest)) if first == "certs" => offline::certs::run(rest),
        Some((first, rest)) if first == "ring" => offline::ring::run(rest),
        Some((first, rest)) if first == "unsafe-recover" => offline::recover::run(rest),
        _ => client_command(words),
    }
}

fn client_command(words: &[OsString]) -> Result<(), Failure> {
    let args: args::Root = help::parse(words)?;
    // Before a password is asked for: only the holder needs it.
    if matches!(&args.command, args::RootCommand::Lock(lock) if !lock.command.is_empty())
        && !guard::is_guarded()
    {
        return os::block_on(guard::run(words));
    }
    let context = command::context::ClientContext::resolve(&args.client, &args::env::ProcessEnv)?;
    let mut stdout = std::io::stdout();
    os::block_on(command::run(&args.command, &context, &mut stdout, command::Stdin::Readable))
}
