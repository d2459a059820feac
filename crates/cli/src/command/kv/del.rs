//! `del`: delete a key or a range of keys.

use crate::args::DelArgs;
use crate::args::key_range::{KeyRange, RangeFlags};
use crate::command::context::ClientContext;
use crate::failure::Failure;
use crate::output::{Out, write};
use client::wire::DeleteRangeRequest;

pub(crate) async fn run(
    args: &DelArgs,
    context: &ClientContext,
    out: Out<'_>,
) -> Result<(), Failure> {
    let printer = context.printer()?;
    let response = context.client.send_delete(request(args)?).await?;
    write(out, printer.delete(&response))
}

/// Builds the request.
pub(crate) fn request(args: &DelArgs) -> Result<DeleteRangeRequest, Failure> {
    let reach = RangeFlags { prefix: args.prefix, from_key: args.from_key };
    let range = KeyRange::of(&args.words, reach, "del")?;
    Ok(DeleteRangeRequest {
        key: range.key.into(),
        range_end: range.end.into(),
        prev_kv: args.prev_kv,
    })
}
