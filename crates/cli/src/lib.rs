//! The program `trimaran`: a server, a dev cluster, the commands of etcdctl, the simulator and a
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
use os::program::Program;
use std::ffi::OsString;
use std::process::ExitCode;

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    let mut words: Vec<OsString> = std::env::args_os().skip(1).collect();
    if words.first().is_some_and(|word| word == "ctl") {
        words.remove(0);
    }
    if words.first().is_some_and(|word| word == "help") {
        words.remove(0);
        words.push("--help".into());
    }
    let outcome = match Program::current() {
        Program::Trimaran => run(&words),
        Program::Etcd => as_etcd(&words),
        Program::Etcdctl | Program::Etcdutl => as_etcd_tool(words),
    };
    match outcome {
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
        Some((first, rest)) if ["start", "stop", "kill", "ps"].iter().any(|it| first == it) => {
            let meant = if first == "start" && rest.is_empty() { rest } else { words };
            let meant: String =
                meant.iter().flat_map(|it| [" ".into(), it.to_string_lossy()]).collect();
            let name = first.display();
            Err(Failure::arguments(format!("unknown command `{name}`\n  try: trimaran dev{meant}")))
        }
        _ => client_command(words),
    }
}

fn as_etcd(words: &[OsString]) -> Result<(), Failure> {
    match words.first().and_then(|word| word.to_str()) {
        Some("--version" | "-version") => {
            output::write(&mut std::io::stdout(), Program::Etcd.version())
        }
        Some(name @ ("grpc-proxy" | "gateway")) => Err(Failure::feature(format!(
            "`etcd {name}` is not implemented\n  try: trimaran proxy --help"
        ))),
        _ => server::run(words, dev::network::relay::start),
    }
}

fn as_etcd_tool(mut words: Vec<OsString>) -> Result<(), Failure> {
    let has = |word: &str| {
        words.iter().any(|it| it.to_str().is_some_and(|it| it.split('=').next() == Some(word)))
    };
    let is_offline = Program::current() == Program::Etcdutl;
    let has_data_dir = has("--data-dir");
    if is_offline && has("defrag") {
        output::note!("Nothing to defragment: checkpoints hold no free space.");
        return Ok(());
    }
    if is_offline && (has("migrate") || has("hashkv")) && !has("snapshot") {
        return Err(Failure::feature(
            "of etcdutl, only snapshot, defrag and version are implemented",
        ));
    }
    // etcd's tools take the flags of a command before its name too, and Kubernetes documents a restore so.
    let position = |word: &str| words.iter().position(|it| it == word).filter(|_| has_data_dir);
    if let (Some(first), Some(second)) = (position("snapshot"), position("restore"))
        && first < second
    {
        let restore = words.remove(second);
        let snapshot = words.remove(first);
        words.splice(..0, [snapshot, restore]);
    }
    client_command(&words)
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
