//! The `trimaran` binary: the server, the dev cluster, the etcdctl-compatible client, the simulator
//! and a load generator.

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

use args::{
    CtlCommand, CtlSnapshotCommand, EtcdutlCommand, KeyCommand, RecoverCommand, RootCommand,
};
use command::concurrency::lock::guard;
use command::context::ClientContext;
use failure::{Failure, FailureText};
use flags::Program;
use std::ffi::OsString;
use std::process::ExitCode;

// Cargo unifies features across a build, so a flag such as `--all-features` would enable the
// playground's deliberate bugs here too.
const _: () = assert!(!base::mutant::ARE_COMPILED_IN, "trimaran must not be built with mutants");

/// Parses the process arguments and runs the selected command.
pub fn main() -> ExitCode {
    let mut words: Vec<OsString> = std::env::args_os().skip(1).collect();
    let program = Program::current();
    let has_ctl = words.first().is_some_and(|word| word == "ctl");
    if has_ctl {
        words.remove(0);
    }
    if words.first().is_some_and(|word| word == "help") {
        words.remove(0);
        words.push("--help".into());
    }
    let wants_version = words == ["--version"] || words == ["-V"];
    if (has_ctl && program == Program::Trimaran || program == Program::Etcdctl) && !wants_version {
        words.insert(0, "ctl".into());
    }
    let outcome = match program {
        Program::Trimaran => run(&words),
        Program::ZooKeeperScript => Err(server::replaced_zookeeper_script()),
        Program::Etcd => as_etcd(&words),
        Program::Etcdctl => client_command(&words),
        Program::Etcdutl => as_etcdutl(&words),
        Program::Consul => as_consul(&words),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

/// Dispatches a `trimaran` command. `server`, `agent`, `proxy`, `dev`, `sim` and `certs` have
/// separate parsers, so that their options do not clash with the client options.
fn run(words: &[OsString]) -> Result<(), Failure> {
    match words.split_first() {
        Some((first, rest)) if first == "server" => server::run(rest, dev::network::relay::start),
        Some((first, rest)) if first == "agent" => server::agent::run(rest),
        Some((first, rest)) if first == "proxy" => server::proxy::run(rest),
        Some((first, rest)) if first == "dev" => dev::run(rest),
        Some((first, rest)) if first == "sim" => sim::run(rest),
        Some((first, rest)) if first == "certs" => offline::certs::run(rest),
        Some((first, rest)) if ["start", "stop", "kill"].iter().any(|it| first == it) => {
            let meant = if first == "start" && rest.is_empty() { rest } else { words };
            let meant: String =
                meant.iter().flat_map(|it| [" ".into(), it.to_string_lossy()]).collect();
            let name = first.display();
            Err(Failure::arguments(format!("unknown command `{name}`\n  try: trimaran dev{meant}")))
        }
        _ if flags::is_java_line(words) => server::run(words, dev::network::relay::start),
        _ => client_command(words),
    }
}

fn as_etcd(words: &[OsString]) -> Result<(), Failure> {
    match words.first().and_then(|word| word.to_str()) {
        Some("--version" | "-version") => output::write(Program::Etcd.version()),
        _ => server::run(words, dev::network::relay::start),
    }
}

fn as_consul(words: &[OsString]) -> Result<(), Failure> {
    let requests_help = words.iter().any(|it| it == "-h" || it == "-help" || it == "--help");
    let Some((first, rest)) = words.split_first().filter(|_| !requests_help) else {
        return output::write(help::CONSUL);
    };
    match &*first.to_string_lossy() {
        "agent" => server::consul::run(rest),
        "validate" => server::consul::validate(rest),
        "keygen" if rest.is_empty() => server::consul::keygen(),
        "members" | "join" | "reload" | "leave" => command::consul::control::run(words),
        "snapshot" => Err(Failure::unsupported(
            "consul snapshot",
            "run `trimaran --endpoints SERVER:8301 snapshot save FILE` on a server. Inspect the \
             file with `trimaran snapshot status`, and see docs/operate/backup.md for how to \
             restore it",
        )),
        "version" | "-v" | "-version" | "--version" if rest.is_empty() => {
            output::write(Program::Consul.version())
        }
        name => Err(Failure::feature(format!(
            "this `consul` binary is Trimaran, which only supports `agent`, `members`, `join`, \
             `reload`, `leave`, `validate`, `keygen` and `version` (without flags)\n  \
             try: run `{name}` with the original Consul binary, which works with this agent"
        ))),
    }
}

fn as_etcdutl(words: &[OsString]) -> Result<(), Failure> {
    let args::Etcdutl { write_out, command, .. } = help::parse(words)?;
    match command {
        EtcdutlCommand::Snapshot(command) => {
            // etcdutl does not read environment variables.
            let client = args::ClientArgs { write_out, ..args::ClientArgs::default() };
            let context = ClientContext::resolve(&client, &flags::env::FixedEnv(&[]))?;
            let command = RootCommand::Ctl(CtlCommand::Snapshot(CtlSnapshotCommand::File(command)));
            os::block_on(command::run(&command, &context, command::Stdin::Readable))
        }
        EtcdutlCommand::Defrag { data_dir } => offline::defrag::run(&data_dir),
        EtcdutlCommand::Version(_) => output::write(Program::Etcdutl.version()),
        EtcdutlCommand::Completion(args) => {
            output::write(help::completion::<args::Etcdutl>(args.shell, "etcdutl"))
        }
        EtcdutlCommand::Hashkv(_) => {
            Err(Failure::unsupported("hashkv", "etcdctl endpoint hashkv --cluster"))
        }
        EtcdutlCommand::Migrate(_) => {
            Err(Failure::unsupported("migrate", "trimaran upgrade --help"))
        }
    }
}

fn client_command(words: &[OsString]) -> Result<(), Failure> {
    let mut args: args::Root = help::parse(words)?;
    // This command may run on a rescue machine, where the client environment variables can point to
    // missing files. Run it before they are resolved.
    if let RootCommand::Recover(RecoverCommand::Quorum(quorum)) = &args.command {
        let format = print::Format::parse(args.client.write_out.as_deref())?;
        format.check(&args.command)?;
        return offline::recover::run(quorum, format);
    }
    // Start the guard before prompting for a password, because only the child process that holds
    // the lock needs it.
    if let RootCommand::Key(KeyCommand::Lock(lock))
    | RootCommand::Ctl(CtlCommand::Key(KeyCommand::Lock(lock))) = &args.command
        && !lock.command.is_empty()
        && !guard::is_guarded()
    {
        return os::block_on(guard::run(words));
    }
    if Program::current() == Program::Trimaran
        && !args.client.has_endpoints(&flags::env::ProcessEnv)
    {
        args.client.endpoints.extend(dev::surviving_endpoints());
    }
    let mut context = ClientContext::resolve(&args.client, &flags::env::ProcessEnv)?;
    if Program::current() == Program::Trimaran && command::is_administrative(&args.command) {
        let reads_once = command::reads_once(&args.command);
        context.allow_search(&args.client, &flags::env::ProcessEnv, reads_once);
    }
    os::block_on(async {
        let hints = context.find_socket().await?;
        let mut outcome = command::run(&args.command, &context, command::Stdin::Readable).await;
        if let Err(Failure { text: FailureText::Plain(text), .. }) = &mut outcome {
            *text += &hints;
        }
        outcome
    })
}
