//! `compaction`: drop the history before a revision.

use crate::args::CompactionArgs;
use crate::command::context::ClientContext;
use crate::command::{number, write};
use crate::failure::Failure;
use client::wire::CompactionRequest;
use std::io::Write;

pub(crate) async fn run(
    args: &CompactionArgs,
    caller: &ClientContext,
    out: &mut (dyn Write + Send),
) -> Result<(), Failure> {
    let [revision] = args.words.as_slice() else {
        return Err(Failure::arguments("compaction command needs 1 argument"));
    };
    let revision = number::decimal(revision).map_err(Failure::error)?;
    caller.client.compact(CompactionRequest { revision, physical: args.physical }).await?;
    write(out, format!("compacted revision {revision}\n").as_bytes())
}
