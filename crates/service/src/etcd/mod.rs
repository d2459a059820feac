//! Adapts [`kv`] to the service interface and adds the node-local tasks that it needs.

pub(crate) mod compactor;
pub(crate) mod leases;
pub(crate) mod volatile;

use crate::request::{ALL_LEASES, Answer, Query};
use kv::machine::Machine;

/// Reads the state as it is; `None` if the query is for another service.
pub(crate) fn query(machine: &Machine, query: &Query) -> Option<Answer> {
    match query {
        Query::Kv(kv::command::Query::Range(query)) => {
            Some(machine.query_or_scan(query).map_or_else(Answer::Scan, Answer::Kv))
        }
        Query::Kv(kv::command::Query::Txn(txn)) => Some(Answer::Kv(machine.read_txn(txn))),
        Query::Leases => Some(Answer::Leases(machine.leases().map(|it| it.id).collect())),
        Query::EndedLeases(ids) => {
            let ended = ids.iter().copied().filter(|id| !machine.has_lease(*id));
            Some(Answer::Leases(ended.collect()))
        }
        Query::Alarms => Some(Answer::Alarms(machine.alarms())),
        Query::LeaseKeys(request, status) => {
            let keys = match request.id {
                ALL_LEASES => machine.leased_keys(),
                id => machine.lease(id).map(|it| it.keys).unwrap_or_default(),
            };
            Some(Answer::Lease { status: *status, keys })
        }
        Query::HashKv(at) => {
            let (revision, compacted) = (machine.revision(), machine.compacted());
            let at = at.unwrap_or(revision);
            Some(Answer::HashKv { revision, hash: machine.hash_at(at), at, compacted })
        }
        // Only the leader can answer `Lease`, and `Count` belongs to another service.
        Query::Lease(_) | Query::Count => None,
    }
}
