//! Implements `watch`, which prints changes as they happen until it is interrupted.

mod command;
mod interactive;
mod resume_file;

use crate::args::WatchArgs;
use crate::args::key_range::{KeyRange, RangeFlags};
use crate::command::Stdin;
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::output::{note, write};
use crate::print::Printer;
use client::Error;
use client::wire::{WatchCreateRequest, WatchResponse};
use flags::env::{Environment, ProcessEnv};
use std::ffi::OsString;

const KEY_VARIABLE: &str = "ETCDCTL_WATCH_KEY";
const RANGE_END_VARIABLE: &str = "ETCDCTL_WATCH_RANGE_END";

pub(crate) async fn run(
    args: &WatchArgs,
    context: &ClientContext,
    stdin: Stdin,
) -> Result<(), Failure> {
    let printer = context.printer()?;
    match (args.interactive, stdin) {
        (true, Stdin::Readable) => return interactive::run(args, context).await,
        (true, Stdin::Taken) => {
            return Err(Failure::arguments(
                "watch -i reads from stdin, so it cannot run at this prompt",
            ));
        }
        (false, _) => (),
    }
    if args.each_shard {
        return each_shard(args, context).await;
    }
    let mut watch = context.client.send_watch(request(args, &ProcessEnv)?);
    loop {
        let response = watch.next().await.map_err(ended)?;
        write(text(&response, printer))?;
        command::run_for(&response, &args.command)?;
    }
}

/// Watches each shard separately. The position is saved after each change is handled, so a change
/// may be repeated if the watch is killed in between.
async fn each_shard(args: &WatchArgs, context: &ClientContext) -> Result<(), Failure> {
    let printer = context.printer()?;
    let file = args.resume_file.as_deref();
    let request = request(args, &ProcessEnv)?;
    let token = file.map_or(Ok(None), resume_file::read)?;
    let mut watch = context.client.send_watch_each_shard(request, token).await?;
    loop {
        file.map_or(Ok(()), |file| resume_file::write(file, watch.token()))?;
        let (_, response) = watch.next_response().await.map_err(ended)?;
        if !response.events.is_empty() {
            write(printer.watch(&response))?;
            command::run_for(&response, &args.command)?;
        }
    }
}

/// Builds the request. Without KEY, the range comes from etcdctl's environment variables.
fn request(args: &WatchArgs, environment: &dyn Environment) -> Result<WatchCreateRequest, Failure> {
    let words = match (environment.get(KEY_VARIABLE), environment.get(RANGE_END_VARIABLE)) {
        (None, None) => args.words.clone(),
        (None, Some(end)) => {
            let text = format!("{KEY_VARIABLE} is empty but got {RANGE_END_VARIABLE}={end:?}");
            return Err(Failure::arguments(text));
        }
        (Some(_), _) if !args.words.is_empty() => {
            let text = "bad number of arguments (found conflicting environment key)";
            return Err(Failure::arguments(text));
        }
        (Some(key), end) => [key].into_iter().chain(end).map(OsString::from).collect(),
    };
    let reach = RangeFlags { prefix: args.prefix, from_key: false };
    let range = KeyRange::of(&words, reach, "watch")?;
    Ok(WatchCreateRequest {
        key: range.key.into(),
        range_end: range.end.into(),
        start_revision: args.rev,
        prev_kv: args.prev_kv,
        progress_notify: args.progress_notify,
        ..WatchCreateRequest::default()
    })
}

/// Formats events or a progress notification. The response that confirms the watch's creation
/// produces no output.
fn text(response: &WatchResponse, printer: Printer) -> Vec<u8> {
    if response.created && response.events.is_empty() {
        return Vec::new();
    }
    let mut out = Vec::new();
    if response.events.is_empty() {
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        out.extend(format!("progress notify: {revision}\n").into_bytes());
    }
    out.extend(printer.watch(response));
    out
}

/// Like etcdctl, prints the reason for a cancellation before the error.
fn ended(error: Error) -> Failure {
    match error {
        Error::Compacted { .. } | Error::Rejected { .. } => {
            note!("watch was canceled ({error})");
            Failure::interrupted("watch is canceled by the server")
        }
        other => other.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flags::env::FixedEnv;

    #[test]
    fn watch_key_comes_from_the_environment_if_no_argument_is_given() {
        let made = FixedEnv(&[("ETCDCTL_WATCH_KEY", "a"), ("ETCDCTL_WATCH_RANGE_END", "c")]);
        let range = |words: &[&str]| {
            let words = words.iter().map(OsString::from).collect();
            let args = WatchArgs { words, ..WatchArgs::default() };
            request(&args, &made).map(|requested| (requested.key, requested.range_end)).ok()
        };
        assert_eq!(range(&[]), Some(("a".into(), "c".into())));
        assert_eq!(range(&["k"]), None);
    }
}
