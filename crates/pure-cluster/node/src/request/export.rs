//! The requests by which a rebuild copies and verifies a shard.

use any_model::State;
use base::{Index, NodeId, record, variants};
use model::machine::rebuild::ShardReport;
use model::transfer::{TransferCursor, TransferPage};
use model::value::ValueNeeds;
use model::{Meter, Metered};

/// Asks a shard for its report or for a page of its items. It is answered in every phase.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ExportQuery {
    /// Where the page starts; `None` asks for the report.
    pub from: Option<TransferCursor>,
    /// About the most bytes of a page.
    pub bytes_max: u64,
    /// For a shard without a quorum: the node that answers from all of its log. Otherwise the read is linearizable.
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

/// Items for the new shards of a rebuild.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Upload {
    /// The metadata entry that began it.
    pub rebuild: Index,
    /// The items.
    pub page: TransferPage,
}

impl ExportQuery {
    /// Reads a state. The error names large values that must be read first.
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
