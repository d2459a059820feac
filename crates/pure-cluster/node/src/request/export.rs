//! The requests that a rebuild uses to copy and verify shards.

use any_model::State;
use base::{Index, NodeId, record, variants};
use model::machine::rebuild::ShardReport;
use model::transfer::{TransferCursor, TransferPage};
use model::value::ValueNeeds;
use model::{Meter, Metered};

/// Requests either a shard's report or a page of its items. A shard serves this query in every
/// rebuild phase.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExportQuery {
    /// The position at which the page starts, or `None` to request the report.
    pub from: Option<TransferCursor>,
    /// The approximate maximum size of the page, in bytes.
    pub bytes_max: u64,
    /// For a shard that has lost its quorum, the node that serves the query from its entire log. If
    /// `None`, the read is linearizable.
    pub survivor: Option<NodeId>,
}

record!(ExportQuery { from, bytes_max, survivor });

/// The response to an [`ExportQuery`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub enum Exported {
    Report(ShardReport),
    Page(TransferPage),
}

variants!(Exported { 1 => Report(report), 2 => Page(page) });

/// A page of items to write to the new shards of a rebuild.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Upload {
    /// The index of the metadata entry that started the rebuild.
    pub rebuild: Index,
    /// The items to write.
    pub page: TransferPage,
}

impl ExportQuery {
    /// Runs the query against `state`. On error, returns the large values that must be loaded
    /// first.
    pub(crate) fn run(&self, state: &State) -> Result<Metered<Exported>, ValueNeeds> {
        let Some(from) = &self.from else {
            let work = state.sessions().map_or(0, |it| it.work_of_scan());
            return Ok(Metered { value: Exported::Report(state.report()), work });
        };
        let page = state.export(from, self.bytes_max)?;
        let work = page.items.iter().map(|it| Meter::WRITE + it.body.len() as u64).sum();
        Ok(Metered { value: Exported::Page(page), work })
    }
}
