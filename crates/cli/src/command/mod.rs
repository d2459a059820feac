//! Runs the client commands against a cluster. Uses `args`, `help`, `os` and `print`. Also uses
//! `server` to configure a restored member, look up SRV records, and validate the command line
//! passed to `doctor`.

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
    AuthCommand, CtlCommand, CtlMemberCommand, CtlSnapshotCommand, EndpointCommand, KeyCommand,
    KeyspaceCommand, MemberCommand, RecoverCommand, Root, RootCommand, SnapshotCommand,
};
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::help;
use crate::output::write;
use flags::Program;
use snapshot::restore::Purpose;

/// Whether stdin is available to a command.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Stdin {
    /// The command may read from stdin.
    Readable,
    /// Stdin is already in use, for example by the dev prompt.
    Taken,
}

/// Returns true if the command should look for a local node's administration socket.
pub(crate) fn is_administrative(command: &RootCommand) -> bool {
    match command {
        RootCommand::Doctor(args) => args.data_dir.is_none() && args.command_line.is_empty(),
        RootCommand::Snapshot(command) => {
            matches!(command, SnapshotCommand::Save(_) | SnapshotCommand::Schedule(_))
        }
        RootCommand::Recover(command) => {
            matches!(command, RecoverCommand::Keyspace(_) | RecoverCommand::Shards(_))
        }
        // `endpoint health` must probe the client port, not the socket.
        RootCommand::Ctl(CtlCommand::Endpoint(args)) => {
            !matches!(args.command, EndpointCommand::Health)
        }
        RootCommand::Ctl(
            CtlCommand::Snapshot(CtlSnapshotCommand::Save(_))
            | CtlCommand::Alarm(_)
            | CtlCommand::MoveLeader(_)
            | CtlCommand::Defrag(_)
            | CtlCommand::Member(_)
            | CtlCommand::Auth(_)
            | CtlCommand::User(_)
            | CtlCommand::Role(_),
        )
        | RootCommand::Status(_)
        | RootCommand::Member(_)
        | RootCommand::Auth(_)
        | RootCommand::Keyspace(_)
        | RootCommand::Events(_)
        | RootCommand::Shard(_)
        | RootCommand::Upgrade(_)
        | RootCommand::Encryption(_) => true,
        _ => false,
    }
}

/// Returns true for one-shot, read-only commands, which may guess which node to use. Commands that
/// modify state, wait or repeat could do harm on the wrong node.
pub(crate) const fn reads_once(command: &RootCommand) -> bool {
    match command {
        RootCommand::Status(args) => !args.wait,
        RootCommand::Doctor(_)
        | RootCommand::Snapshot(SnapshotCommand::Save(_))
        | RootCommand::Member(MemberCommand::List)
        | RootCommand::Keyspace(KeyspaceCommand::List)
        | RootCommand::Ctl(
            CtlCommand::Snapshot(CtlSnapshotCommand::Save(_))
            | CtlCommand::Member(CtlMemberCommand::List(_)),
        ) => true,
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
    // Save the session even if the command failed, since it may have completed some writes.
    outcome.and(merge_session(merged.as_ref()).map(drop))
}

async fn dispatch(
    command: &RootCommand,
    context: &ClientContext,
    stdin: Stdin,
) -> Result<(), Failure> {
    match command {
        RootCommand::Key(command) => key(command, context, stdin).await,
        RootCommand::Service(args) => consul::service::run(args, context).await,
        RootCommand::Status(args) => cluster::status::run(args, context).await,
        RootCommand::Doctor(args) => doctor::run(args, context).await,
        RootCommand::Events(args) => cluster::events::run(args, context).await,
        RootCommand::Member(command) => cluster::member::run(command, context).await,
        RootCommand::Keyspace(command) => keyspace::run(command, context).await,
        RootCommand::Shard(command) => keyspace::shard(command, context).await,
        RootCommand::Upgrade(command) => cluster::upgrade::run(command, context).await,
        RootCommand::Snapshot(command) => snapshot::run(command, context).await,
        RootCommand::Recover(command) => recover(command, context).await,
        RootCommand::Auth(AuthCommand::Switch(command)) => users::auth(command, context).await,
        RootCommand::Auth(AuthCommand::Open) => users::open(context).await,
        RootCommand::Auth(AuthCommand::User(command)) => users::user(command, context).await,
        RootCommand::Auth(AuthCommand::Role(command)) => users::role(command, context).await,
        RootCommand::Encryption(command) => cluster::encryption::run(command, context).await,
        RootCommand::Bench(command) => load::bench::run(command, context).await,
        RootCommand::Ctl(command) => ctl(command, context, stdin).await,
        RootCommand::Server(_)
        | RootCommand::Agent(_)
        | RootCommand::Proxy(_)
        | RootCommand::Dev(_)
        | RootCommand::Sim(_)
        | RootCommand::Certs(_) => Err(Failure::arguments(
            "this command does not accept client options, and its full name must be the first \
             argument",
        )),
    }
}

async fn key(command: &KeyCommand, context: &ClientContext, stdin: Stdin) -> Result<(), Failure> {
    match command {
        KeyCommand::Put(args) => kv::put::run(args, context, stdin).await,
        KeyCommand::Get(args) => kv::get::run(args, context).await,
        KeyCommand::Del(args) => kv::del::run(args, context).await,
        KeyCommand::Watch(args) => kv::watch::run(args, context, stdin).await,
        KeyCommand::Lock(args) => concurrency::lock::run(args, context).await,
    }
}

async fn recover(command: &RecoverCommand, context: &ClientContext) -> Result<(), Failure> {
    match command {
        RecoverCommand::Keys(args) => kv::revert::run(args, context).await,
        RecoverCommand::Keyspace(args) => keyspace::restore::run(args, context).await,
        RecoverCommand::Shards(args) => keyspace::recover::run(args, context).await,
        RecoverCommand::Quorum(args) => crate::offline::recover::run(args, context.format),
        RecoverCommand::Cluster(args) => snapshot::restore::run(Purpose::Recover, args, context),
    }
}

async fn ctl(command: &CtlCommand, context: &ClientContext, stdin: Stdin) -> Result<(), Failure> {
    match command {
        CtlCommand::Key(KeyCommand::Get(args)) => kv::get::run_ctl(args, context).await,
        CtlCommand::Key(command) => key(command, context, stdin).await,
        CtlCommand::Txn(args) => kv::txn::run(args, context, stdin).await,
        CtlCommand::Lease(command) => kv::lease::run(command, context).await,
        CtlCommand::Elect(args) => concurrency::elect::run(args, context).await,
        CtlCommand::Compaction(args) => kv::compaction::run(args, context).await,
        CtlCommand::Alarm(command) => cluster::maintenance::alarm(command, context).await,
        CtlCommand::MoveLeader(args) => cluster::maintenance::move_leader(args, context).await,
        CtlCommand::Defrag(args) => cluster::maintenance::defrag(args, context).await,
        CtlCommand::Endpoint(args) => cluster::endpoint::run(args, context).await,
        CtlCommand::Member(command) => cluster::member::run_ctl(command, context).await,
        CtlCommand::Auth(command) => users::auth(command, context).await,
        CtlCommand::User(command) => users::user(command, context).await,
        CtlCommand::Role(command) => users::role(command, context).await,
        CtlCommand::Snapshot(command) => snapshot::run_ctl(command, context).await,
        CtlCommand::Check(command) => load::check::run(command, context).await,
        CtlCommand::Version(_) => write(Program::current().version()),
        CtlCommand::Completion(args) if Program::current() == Program::Etcdctl => {
            write(help::etcdctl_completion(args.shell))
        }
        CtlCommand::Completion(args) => write(help::completion::<Root>(args.shell, "trimaran")),
        CtlCommand::Options(_) => write(help::options::<Root>()),
        CtlCommand::MakeMirror(_) => Err(Failure::unsupported(
            "make-mirror",
            "use the original etcdctl, or make a one-time copy with `trimaran snapshot save`",
        )),
        CtlCommand::Downgrade(_) => {
            Err(Failure::unsupported("downgrade", "trimaran upgrade --help"))
        }
    }
}
