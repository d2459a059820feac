//! Implements `doctor`, which reports current and potential problems and suggests a fix for each.

mod cluster;
mod lost_keys;
mod machine;
pub(super) mod page;

use crate::args::DoctorArgs;
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::output::{note, write};
use crate::print;
use crate::server::rehearsal;
use diagnosis::doctor::{checks, command_line};
use diagnosis::text::{escape, escape_lines};
use std::time::Duration;
use tokio::time::sleep;

/// How long to wait before telling the user that some members are slow to respond.
const QUIET: Duration = Duration::from_secs(1);

pub(super) async fn run(args: &DoctorArgs, context: &ClientContext) -> Result<(), Failure> {
    if args.lost_keys {
        return lost_keys::run(context).await;
    }
    let report = match &args.data_dir {
        Some(dir) => checks::machine(&machine::collect_facts(dir)),
        None if !args.command_line.is_empty() => {
            let client = context.security();
            command_line::report(&rehearsal::collect_facts(&args.command_line, client.as_deref())?)
        }
        None => checks::cluster(&with_wait_notice(cluster::collect_facts(context)).await?),
    };
    // Errors in the user's own command line may span several lines.
    let escape_finding = if args.command_line.is_empty() { escape } else { escape_lines };
    write(print::report(context.format, &report, escape_finding))?;
    if report.has_urgent_finding() { Err(Failure::unhealthy()) } else { Ok(()) }
}

async fn with_wait_notice<T>(work: impl Future<Output = T>) -> T {
    let mut work = std::pin::pin!(work);
    tokio::select! {
        done = &mut work => return done,
        () = sleep(QUIET) => note!("waiting for slow members"),
    }
    work.await
}
