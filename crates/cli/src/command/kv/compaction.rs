//! Implements `compaction`, which discards the history before a revision.

use crate::args::CompactionArgs;
use crate::command::context::ClientContext;
use crate::command::number;
use crate::failure::Failure;
use crate::output::write;
use client::wire::CompactionRequest;

pub(crate) async fn run(args: &CompactionArgs, context: &ClientContext) -> Result<(), Failure> {
    let [revision] = args.words.as_slice() else {
        return Err(Failure::arguments("compaction command needs 1 argument"));
    };
    let revision = number::decimal(revision).map_err(Failure::error)?;
    context.client.send(CompactionRequest { revision, physical: args.physical }).await?;
    write(format!("compacted revision {revision}\n"))
}
