//! Reads the data of a shard that has lost its quorum from this node's surviving replica.
//!
//! A follower can learn of a commit later than the client does, so its applied state may be missing
//! acknowledged writes. The salvaged state therefore includes every entry in the replica's log.
//! Some of those entries may never have been committed, so they are applied to a copy of the state
//! and never to the replica itself.

use crate::disk::values::{Suspended, ValueLoad};
use crate::host::ReplicaHost;
use crate::host::groups::survivor::SurvivingLog;
use crate::pipeline::execute::ExecuteResult;
use crate::request::StateQuery;
use crate::request::export::ExportQuery;
use crate::state::budget::WorkKind;
use crate::state::machine::GroupMachine;
use crate::state::read::read;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use base::GroupId;
use consensus::entry::Place;
use model::{Metered, Unavailable};

/// The salvaged states that a running recovery has requested.
#[derive(Default, Debug)]
pub(crate) struct Salvages(BTreeMap<GroupId, Salvage>);

#[derive(Debug)]
struct Salvage {
    /// The end of the log that this state was built from.
    last: Place,
    machine: GroupMachine,
    /// The pending load of large values for the next entry.
    load: Option<ValueLoad>,
}

impl Salvages {
    /// Serves an export query from the salvaged state. Fails if the shard has a leader or an entry
    /// is waiting for large values, in which case the coordinator retries.
    pub(crate) fn read(
        &mut self,
        host: &mut ReplicaHost,
        group: GroupId,
        query: Box<ExportQuery>,
    ) -> ExecuteResult {
        let is_survivor = query.survivor == Some(host.own.me);
        let replica = host
            .groups
            .get(group)
            .filter(|it| is_survivor && it.machine().is_loaded())
            .filter(|it| !host.groups.quarantined.may_have_unread_entries(it))
            .ok_or(Unavailable::Elsewhere)?;
        let log = SurvivingLog::of(&host.groups, replica).ok_or(Unavailable::Elsewhere)?;
        let last = log.rank;
        self.0.retain(|known, it| *known != group || it.last == last);
        let Salvage { machine, load, .. } = self.0.entry(group).or_insert_with(|| Salvage {
            last,
            machine: replica.machine().clone(),
            load: None,
        });
        if machine.applied() < replica.machine().applied() {
            *machine = replica.machine().clone();
        }
        let applied = machine.applied();
        for entry in log.entries.into_iter().skip_while(|it| it.index <= applied) {
            let needs = machine.needs(entry, &|| false);
            if !needs.is_met() {
                load.take_if(|it| host.disk.values.has_ended(it));
                let load = load
                    .get_or_insert_with(|| host.disk.values.load(needs, Suspended::Replica(group)));
                host.disk.values.outcome(load).transpose()?;
                return Err(Unavailable::Elsewhere.into());
            }
            machine.apply(entry, &|| false).map_err(|_| Unavailable::Elsewhere)?;
        }
        let state = machine.service().ok_or(Unavailable::Elsewhere)?;
        let Metered { value, work } = read(state, &StateQuery::Export(query), None);
        host.budget.charge(group, WorkKind::Reads, work);
        Ok(Some(value))
    }
}
