//! Runs the client commands against a cluster. Uses `args`, `os` and `print`, and `server` for the configuration of a
//! restored member.

pub(crate) mod cluster;
pub(crate) mod concurrency;
pub(crate) mod context;
mod doctor;
mod fan_out;
mod keyspace;
pub(crate) mod kv;
mod load;
mod number;
mod snapshot;
mod users;

use crate::args::Verb;
use crate::command::context::ClientContext;
use crate::failure::Failure;
use std::io::Write;

/// The program version and the etcd API version.
const VERSION: &str =
    concat!("trimaran version: ", env!("CARGO_PKG_VERSION"), "\nAPI version: 3.5\n");

/// Whether a verb may read stdin.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Stdin {
    /// It is the command's own.
    Readable,
    /// It belongs to a prompt.
    Taken,
}

/// Runs a command and prints its response.
pub(crate) async fn run(
    verb: &Verb,
    caller: &ClientContext,
    out: &mut (dyn Write + Send),
    stdin: Stdin,
) -> Result<(), Failure> {
    match verb {
        Verb::Put(args) => kv::put::run(args, caller, out, stdin).await,
        Verb::Get(args) => kv::get::run(args, caller, out).await,
        Verb::Del(args) => kv::del::run(args, caller, out).await,
        Verb::Watch(args) => kv::watch::run(args, caller, out, stdin).await,
        Verb::Txn(args) => kv::txn::run(args, caller, out, stdin).await,
        Verb::Lease(verb) => kv::lease::run(verb, caller, out).await,
        Verb::Lock(args) => concurrency::lock::run(args, caller, out).await,
        Verb::Elect(args) => concurrency::elect::run(args, caller, out).await,
        Verb::Compaction(args) => kv::compaction::run(args, caller, out).await,
        Verb::Alarm(verb) => cluster::maintenance::alarm(verb, caller, out).await,
        Verb::MoveLeader(args) => cluster::maintenance::move_leader(args, caller, out).await,
        Verb::Defrag(args) => cluster::maintenance::defrag(args, caller, out).await,
        Verb::Status(args) => cluster::status::run(args, caller, out).await,
        Verb::Doctor(args) => doctor::run(args, caller, out).await,
        Verb::Endpoint(args) => cluster::endpoint::run(args, caller, out).await,
        Verb::Member(verb) => cluster::member::run(verb, caller, out).await,
        Verb::Auth(verb) => users::auth(verb, caller, out).await,
        Verb::User(verb) => users::user(verb, caller, out).await,
        Verb::Role(verb) => users::role(verb, caller, out).await,
        Verb::Keyspace(verb) => keyspace::run(verb, caller, out).await,
        Verb::Events(args) => cluster::events::run(args, caller, out).await,
        Verb::Node(verb) => keyspace::node(verb, caller, out).await,
        Verb::Shard(verb) => keyspace::shard(verb, caller, out).await,
        Verb::Snapshot(verb) => snapshot::run(verb, caller, out).await,
        Verb::Check(verb) => load::check::run(verb, caller, out).await,
        Verb::Bench(verb) => load::bench::run(verb, caller, out).await,
        Verb::Version(_) => write(out, VERSION.as_bytes()),
        Verb::Server(_)
        | Verb::Dev(_)
        | Verb::Sim(_)
        | Verb::Certs(_)
        | Verb::Ring(_)
        | Verb::UnsafeRecover(_) => Err(Failure::arguments(
            "`server`, `dev`, `sim`, `ring` and `unsafe-recover` stand first: trimaran server …",
        )),
    }
}

/// Writes a whole answer. A reader that has gone away is not an error of ours,
/// but there is nothing left to do for it.
fn write(out: &mut (dyn Write + Send), text: &[u8]) -> Result<(), Failure> {
    out.write_all(text).and_then(|()| out.flush()).map_err(|error| Failure::io("print", &error))
}
