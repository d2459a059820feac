//! Implements `watch -i`, which reads `watch` and `progress` commands from stdin, one per line.

use super::{KEY_VARIABLE, command, ended, request, text};
use crate::args::WatchArgs;
use crate::command::context::ClientContext;
use crate::command::kv::txn::split;
use crate::failure::Failure;
use crate::help;
use crate::output::{note, write};
use crate::print::Printer;
use clap::Parser;
use client::WatchStream;
use client::wire::WatchResponse;
use flags::env::{Environment, ProcessEnv};
use ingress::task;
use std::ffi::OsString;
use std::io::BufRead;
use tokio::sync::{broadcast, mpsc};

#[derive(Parser, Debug)]
#[command(no_binary_name = true, args_override_self = true, disable_help_flag = true)]
struct WatchLine {
    #[command(flatten)]
    args: WatchArgs,
}

/// A watch response and the command to run for it.
type WatchUpdate = Result<(WatchResponse, Vec<OsString>), client::Error>;

/// Runs until a watch fails or the input ends.
pub(super) async fn run(first: &WatchArgs, context: &ClientContext) -> Result<(), Failure> {
    let printer = context.printer()?;
    let mut lines = lines();
    let (updates, mut receiver) = mpsc::channel(16);
    let progress = broadcast::Sender::new(16);
    if !first.words.is_empty() {
        start(first, context, &progress, &updates).await?;
    }
    loop {
        tokio::select! {
            // Print pending responses before handling the end of the input.
            biased;
            Some(response) = receiver.recv() => show(response, printer)?,
            line = lines.recv() => match line {
                Some(line) => execute_line(&line, context, &progress, &updates).await?,
                None => return Err(Failure::input("error reading watch request line: EOF")),
            },
        }
    }
}

/// Reads stdin on a separate thread, because a blocking read cannot take part in `select!`.
fn lines() -> mpsc::Receiver<String> {
    let (sender, receiver) = mpsc::channel(1);
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().lines().map_while(Result::ok) {
            if sender.blocking_send(line).is_err() {
                return;
            }
        }
    });
    receiver
}

async fn execute_line(
    line: &str,
    context: &ClientContext,
    progress: &broadcast::Sender<()>,
    updates: &mpsc::Sender<WatchUpdate>,
) -> Result<(), Failure> {
    let words = split(line).unwrap_or_default();
    let Some((verb, rest)) = words.split_first() else { return Ok(()) };
    match verb.to_str() {
        // Ignore the send error, which just means that there are no watches yet.
        Some("progress") => drop(progress.send(())),
        Some("watch") if rest.is_empty() && ProcessEnv.get(KEY_VARIABLE).is_none() => {
            note!("Invalid command {line} (command type or key is not provided)");
        }
        Some("watch") => match help::parse_line::<WatchLine>(rest) {
            Ok(line) => return start(&line.args, context, progress, updates).await,
            Err(error) => note!("Invalid command {line} ({})", error.kind()),
        },
        _ => note!("Invalid command {line} (only support watch)"),
    }
    Ok(())
}

/// Starts a watch and waits until it is created, so that a subsequent `progress` command applies to
/// it.
async fn start(
    args: &WatchArgs,
    context: &ClientContext,
    progress: &broadcast::Sender<()>,
    updates: &mpsc::Sender<WatchUpdate>,
) -> Result<(), Failure> {
    if args.each_shard {
        return Err(Failure::arguments("--each-shard cannot be used with watch -i"));
    }
    let mut watch = context.client.send_watch(request(args, &ProcessEnv)?);
    watch.next().await.map_err(ended)?;
    task::spawn(follow(watch, args.command.clone(), progress.subscribe(), updates.clone()));
    Ok(())
}

/// Forwards a watch's responses, and requests progress notifications on demand.
async fn follow(
    mut watch: WatchStream,
    command: Vec<OsString>,
    mut progress: broadcast::Receiver<()>,
    updates: mpsc::Sender<WatchUpdate>,
) {
    loop {
        let response = tokio::select! {
            response = watch.next() => response,
            Ok(()) = progress.recv() => {
                watch.request_progress();
                continue;
            }
        };
        let over = response.is_err();
        let sent = updates.send(response.map(|response| (response, command.clone()))).await;
        if over || sent.is_err() {
            return;
        }
    }
}

fn show(update: WatchUpdate, printer: Printer) -> Result<(), Failure> {
    let (response, words) = update.map_err(ended)?;
    write(text(&response, printer))?;
    command::run_for(&response, &words)
}
