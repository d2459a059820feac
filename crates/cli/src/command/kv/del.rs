//! Implements `del`, which deletes a key or a range of keys.

use crate::args::DelArgs;
use crate::args::key_range::KeyRange;
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::output::{note, write};
use crate::print;
use client::wire::DeleteRangeRequest;
use flags::Program;
use std::time::Duration;

/// How long etcdctl waits before a two-argument deletion, so that the user can cancel it. The
/// arguments may have been meant as a single key containing a space.
const RANGE_DELAY: Duration = Duration::from_secs(2);

pub(crate) async fn run(args: &DelArgs, context: &ClientContext) -> Result<(), Failure> {
    if args.each_shard {
        return each_shard(request(args)?, context).await;
    }
    let printer = context.printer()?;
    let request = request(args)?;
    context.limits.check_request(&request)?;
    if args.words.len() == 2 && !args.range && Program::current() == Program::Etcdctl {
        note!(
            "Warning: every key from {} up to {} will be deleted in 2 s. Press Ctrl-C to \
             cancel, or use --range to skip this delay.",
            print::quoted(&request.key),
            print::quoted(&request.range_end)
        );
        tokio::time::sleep(RANGE_DELAY).await;
    }
    let response = context.client.send(request).await?;
    context.limits.check_response(&response)?;
    write(printer.delete(&response))
}

/// Deletes the range from each shard and reports the results. Fails unless every shard succeeds.
async fn each_shard(
    DeleteRangeRequest { key, range_end, .. }: DeleteRangeRequest,
    context: &ClientContext,
) -> Result<(), Failure> {
    let delete = context.client.delete(key);
    let delete = if range_end.is_empty() { delete } else { delete.up_to(range_end) };
    let done = delete.each_shard().await?;
    write(print::deletions(context.format, &done))?;
    let failed = done.shards.iter().filter(|it| it.is_err()).count();
    let all = done.shards.len();
    if failed == 0 {
        return Ok(());
    }
    Err(Failure::error(format!(
        "the deletion failed in {failed} of {all} shards, which may still contain matching \
         keys; keys deleted in the other shards: {}\n  \
         try: fix the cause, then run the command again",
        done.deleted()
    )))
}

/// Builds the request.
pub(crate) fn request(args: &DelArgs) -> Result<DeleteRangeRequest, Failure> {
    let range = KeyRange::of(&args.words, args.reach, "del")?;
    Ok(DeleteRangeRequest {
        key: range.key.into(),
        range_end: range.end.into(),
        prev_kv: args.prev_kv,
    })
}
