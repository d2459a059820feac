//! Runs the client commands against a cluster. Uses `args`, `help`, `os` and `print`, and `server` for the configuration of a
//! restored member, SRV records, and the start line that `doctor` checks.

pub(crate) mod cluster;
pub(crate) mod concurrency;
pub(crate) mod consul;
pub(crate) mod context;
mod doctor;
mod keyspace;
pub(crate) mod kv;
mod load;
mod number;
mod snapshot;
mod users;

use crate::args::{
    EndpointCommand, KeyspaceCommand, MemberCommand, Root, RootCommand, SnapshotCommand,
};
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::help;
use crate::output::write;
use flags::Program;
use snapshot::restore::Purpose;

/// Whether a command may read stdin.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Stdin {
    /// The command may read it.
    Readable,
    /// It belongs to a prompt.
    Taken,
}

/// Whether a command looks for the administration socket of a node.
pub(crate) fn is_administrative(command: &RootCommand) -> bool {
    match command {
        RootCommand::Doctor(args) => args.data_dir.is_none() && args.start_line.is_empty(),
        // It is a probe of the port itself.
        RootCommand::Endpoint(args) => !matches!(args.command, EndpointCommand::Health),
        RootCommand::Snapshot(command) => !matches!(command, SnapshotCommand::File(_)),
        RootCommand::Alarm(_)
        | RootCommand::MoveLeader(_)
        | RootCommand::Defrag(_)
        | RootCommand::Status(_)
        | RootCommand::Member(_)
        | RootCommand::Auth(_)
        | RootCommand::User(_)
        | RootCommand::Role(_)
        | RootCommand::Keyspace(_)
        | RootCommand::Events(_)
        | RootCommand::Node(_)
        | RootCommand::Shard(_)
        | RootCommand::Upgrade(_)
        | RootCommand::Encryption(_) => true,
        _ => false,
    }
}

/// Whether a command may guess its node. One that changes something, waits or repeats would do harm at a wrong one.
pub(crate) const fn reads_once(command: &RootCommand) -> bool {
    match command {
        RootCommand::Status(args) => !args.wait,
        RootCommand::Doctor(_)
        | RootCommand::Snapshot(SnapshotCommand::Save(_))
        | RootCommand::Member(MemberCommand::List(_))
        | RootCommand::Keyspace(KeyspaceCommand::Ls) => true,
        _ => false,
    }
}

/// Runs a command and prints its response.
pub(crate) async fn run(
    command: &RootCommand,
    context: &ClientContext,
    stdin: Stdin,
) -> Result<(), Failure> {
    context.format.check(command)?;
    let merge_session = |merged| match &context.session_file {
        Some(path) => kv::session_file::merge(path, &context.client, merged),
        None => Ok(None),
    };
    let merged = merge_session(None)?;
    let outcome = dispatch(command, context, stdin).await;
    // A command that has failed may have written before.
    outcome.and(merge_session(merged.as_ref()).map(drop))
}

async fn dispatch(
    command: &RootCommand,
    context: &ClientContext,
    stdin: Stdin,
) -> Result<(), Failure> {
    match command {
        RootCommand::Put(args) => kv::put::run(args, context, stdin).await,
        RootCommand::Get(args) => kv::get::run(args, context).await,
        RootCommand::Del(args) => kv::del::run(args, context).await,
        RootCommand::Revert(args) => kv::revert::run(args, context).await,
        RootCommand::Watch(args) => kv::watch::run(args, context, stdin).await,
        RootCommand::Txn(args) => kv::txn::run(args, context, stdin).await,
        RootCommand::Lease(command) => kv::lease::run(command, context).await,
        RootCommand::Lock(args) => concurrency::lock::run(args, context).await,
        RootCommand::Elect(args) => concurrency::elect::run(args, context).await,
        RootCommand::Service(args) => consul::service::run(args, context).await,
        RootCommand::Compaction(args) => kv::compaction::run(args, context).await,
        RootCommand::Alarm(command) => cluster::maintenance::alarm(command, context).await,
        RootCommand::MoveLeader(args) => cluster::maintenance::move_leader(args, context).await,
        RootCommand::Defrag(args) => cluster::maintenance::defrag(args, context).await,
        RootCommand::Status(args) => cluster::status::run(args, context).await,
        RootCommand::Doctor(args) => doctor::run(args, context).await,
        RootCommand::Endpoint(args) => cluster::endpoint::run(args, context).await,
        RootCommand::Member(command) => cluster::member::run(command, context).await,
        RootCommand::Auth(command) => users::auth(command, context).await,
        RootCommand::User(command) => users::user(command, context).await,
        RootCommand::Role(command) => users::role(command, context).await,
        RootCommand::Keyspace(command) => keyspace::run(command, context).await,
        RootCommand::Events(args) => cluster::events::run(args, context).await,
        RootCommand::Node(command) => keyspace::node(command, context).await,
        RootCommand::Shard(command) => keyspace::shard(command, context).await,
        RootCommand::Upgrade(command) => cluster::upgrade::run(command, context).await,
        RootCommand::Encryption(command) => cluster::encryption::run(command, context).await,
        RootCommand::Snapshot(command) => snapshot::run(command, context).await,
        RootCommand::Import(args) => match consul::import::source(args)? {
            Some(export) => consul::import::run(export, args, context).await,
            None => snapshot::restore::run(Purpose::Import, &args.restore, context),
        },
        RootCommand::Export(args) => snapshot::export::run(args),
        RootCommand::Check(command) => load::check::run(command, context).await,
        RootCommand::Bench(command) => load::bench::run(command, context).await,
        RootCommand::Version(_) => write(Program::current().version()),
        RootCommand::Completion(args) => {
            let name = if Program::current() == Program::Etcdctl { "etcdctl" } else { "trimaran" };
            write(help::completion::<Root>(args.shell, name))
        }
        RootCommand::Options(_) => write(help::options::<Root>()),
        RootCommand::MakeMirror(_) => Err(Failure::unsupported(
            "make-mirror",
            "etcd's own etcdctl, or `trimaran snapshot save` for one copy",
        )),
        RootCommand::Downgrade(_) => {
            Err(Failure::unsupported("downgrade", "trimaran upgrade --help"))
        }
        RootCommand::Server(_)
        | RootCommand::Agent(_)
        | RootCommand::Proxy(_)
        | RootCommand::Dev(_)
        | RootCommand::Sim(_)
        | RootCommand::Certs(_)
        | RootCommand::Ring(_)
        | RootCommand::UnsafeRecover(_) => Err(Failure::arguments(
            "this command takes no client options, and its full name must be the first argument",
        )),
    }
}
