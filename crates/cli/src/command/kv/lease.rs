//! Implements the `lease` subcommands.

use crate::args::LeaseCommand;
use crate::command::context::ClientContext;
use crate::command::number;
use crate::failure::Failure;
use crate::output::note;
use crate::output::write;
use crate::print::Lines;
use crate::print::etcdctl::{lease, users};
use client::wire::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest,
    LeaseRevokeRequest, LeaseTimeToLiveRequest,
};
use flags::Program;
use std::time::Duration;

/// Like the etcd client, renew a lease three times per TTL, which tolerates two lost renewals, but
/// at most twice per second.
const RENEWALS_PER_TTL: u32 = 3;
const RENEWAL_PAUSE_MIN: Duration = Duration::from_millis(500);

pub(crate) async fn run(command: &LeaseCommand, context: &ClientContext) -> Result<(), Failure> {
    match command {
        LeaseCommand::Grant { words } => grant(words, context).await,
        LeaseCommand::Revoke { words } => revoke(words, context).await,
        LeaseCommand::Timetolive { words, keys } => show_ttl(words, *keys, context).await,
        LeaseCommand::List => {
            let printer = context.printer()?;
            let response = context.client.send(LeaseLeasesRequest {}).await;
            write(lease::list(printer, &response.map_err(as_connection_failure)?))
        }
        LeaseCommand::KeepAlive { words, once } => keep_alive(words, *once, context).await,
    }
}

async fn grant(words: &[String], context: &ClientContext) -> Result<(), Failure> {
    let [ttl] = words else {
        return Err(Failure::arguments("lease grant command needs TTL argument"));
    };
    let bad = |why| Failure::arguments(format!("bad TTL ({why})"));
    let ttl = number::decimal(ttl).map_err(bad)?;
    let printer = context.printer()?;
    let response = context.client.send(LeaseGrantRequest { ttl, id: 0 }).await;
    let response = response.map_err(|error| Failure::from(error).while_doing("grant lease"))?;
    write(lease::grant(printer, &response))
}

async fn revoke(words: &[String], context: &ClientContext) -> Result<(), Failure> {
    let id = id_of(words, "lease revoke command needs 1 argument")?;
    let printer = context.printer()?;
    let response = context.client.send(LeaseRevokeRequest { id }).await;
    let response = response.map_err(|error| Failure::from(error).while_doing("revoke lease"))?;
    write(users::done(printer, response.header, &format!("lease {id:016x} revoked")))
}

async fn show_ttl(words: &[String], keys: bool, context: &ClientContext) -> Result<(), Failure> {
    let id = id_of(words, "lease timetolive command needs lease ID as argument")?;
    let printer = context.printer()?;
    let request = LeaseTimeToLiveRequest { id, keys };
    let response = context.client.send(request).await.map_err(as_connection_failure)?;
    write(lease::time_to_live(printer, &response, keys))
}

/// Renews a lease. As in etcdctl, `--once` exits with the connection error code if the lease does
/// not exist.
async fn keep_alive(words: &[String], once: bool, context: &ClientContext) -> Result<(), Failure> {
    let id = id_of(words, "lease keep-alive command needs lease ID as argument")?;
    let printer = context.printer()?;
    loop {
        let response = context.client.send(LeaseKeepAliveRequest { id }).await;
        let response = response.map_err(as_connection_failure)?;
        if response.ttl <= 0 && once {
            return Err(Failure::connection("etcdserver: requested lease not found"));
        }
        if response.ttl <= 0 && printer.format != Lines::Simple {
            if Program::current() != Program::Etcdctl {
                note!("lease {id:016x} expired or revoked.");
            }
            return Ok(());
        }
        if response.ttl <= 0 {
            return write(format!("lease {id:016x} expired or revoked.\n"));
        }
        write(lease::keep_alive(printer, &response))?;
        if once {
            return Ok(());
        }
        tokio::time::sleep(pause(&response)).await;
    }
}

/// Matches etcdctl, which uses the same exit code for all errors from reading or renewing leases.
fn as_connection_failure(error: client::Error) -> Failure {
    let failure = Failure::from(error);
    if Program::current() == Program::Etcdctl { Failure { code: 2, ..failure } } else { failure }
}

fn pause(response: &LeaseKeepAliveResponse) -> Duration {
    let ttl = Duration::from_secs(u64::try_from(response.ttl).unwrap_or_default());
    (ttl / RENEWALS_PER_TTL).max(RENEWAL_PAUSE_MIN)
}

fn id_of(words: &[String], count_text: &str) -> Result<i64, Failure> {
    let [id] = words else {
        return Err(Failure::arguments(count_text));
    };
    let bad = |why| Failure::arguments(format!("bad lease ID arg ({why}), expecting ID in Hex"));
    number::hex(id).map_err(bad)
}
