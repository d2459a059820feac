//! The requests that a rebuild uses to copy and verify shards.

use any_model::State;
use base::{Index, NodeId, record, variants};
use model::machine::rebuild::ShardReport;
use model::transfer::{ChangedPage, TransferCursor, TransferPage};
use model::value::ValueNeeds;
use model::{Meter, Metered};

/// Requests either a shard's report or a page of its items. A shard serves this query in every
/// rebuild phase.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExportQuery {
    /// What to export.
    pub scope: ExportScope,
    /// The approximate maximum size of the page, in bytes.
    pub bytes_max: u64,
    /// For a shard that has lost its quorum, the node that serves the query from its entire log. If
    /// `None`, the read is linearizable.
    pub survivor: Option<NodeId>,
}

record!(ExportQuery { scope, bytes_max, survivor });

/// Selects what an [`ExportQuery`] returns.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ExportScope {
    /// The shard's report.
    Report,
    /// A page of all items, starting at the given position.
    All(TransferCursor),
    /// A page of the items that changed during an online rebuild. Requires cluster version 3.
    Changed(TransferCursor),
}

variants!(ExportScope { 0 => Report, 1 => All(from), 2 => Changed(from) });

/// The response to an [`ExportQuery`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub enum Exported {
    Report(ShardReport),
    Page(TransferPage),
    Changes(ChangedPage),
}

variants!(Exported { 1 => Report(report), 2 => Page(page), 3 => Changes(changes) });

/// A page of items to write to the new shards of a rebuild.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Upload {
    /// The index of the metadata entry that started the rebuild.
    pub rebuild: Index,
    /// The catch-up round in which the items were read, or 0 if they are not from such a round.
    pub round: u64,
    /// The items to write.
    pub page: TransferPage,
}

impl ExportQuery {
    /// Runs the query against `state`. On error, returns the large values that must be loaded
    /// first.
    pub(crate) fn run(&self, state: &State) -> Result<Metered<Exported>, ValueNeeds> {
        let work_of = |page: &TransferPage| -> u64 {
            page.items.iter().map(|it| Meter::WRITE + it.body.len() as u64).sum()
        };
        Ok(match &self.scope {
            ExportScope::Report => {
                let work = state.sessions().map_or(0, |it| it.work_of_scan());
                Metered { value: Exported::Report(state.report()), work }
            }
            ExportScope::All(from) => {
                let page = state.export(from, self.bytes_max)?;
                Metered { work: work_of(&page), value: Exported::Page(page) }
            }
            ExportScope::Changed(from) => {
                let changes = state.export_changes(from, self.bytes_max)?;
                Metered { work: work_of(&changes.page), value: Exported::Changes(changes) }
            }
        })
    }
}
