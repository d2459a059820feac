//! The Lease service.

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use api::etcd::error::Status;
use api::etcd::header::{Header, signed};
use api::etcd::lease as etcd_api;
use base::KeyspaceId;
use bytes::Bytes;
use etcd::{KvError, LeaseQuery, LeaseStatus, OpResult, Query};
use node::event;
use node::event::StateQuery;
use proto::etcdserverpb as wire;
use std::time::Duration;
use tokio::time::timeout;

/// Maximum number of other keyspaces that are searched for a missing lease.
const SEARCHED_MAX: usize = 64;

/// Timeout for the search for a missing lease. A keyspace may have no leader, and the search delays
/// the responses for other leases.
const SEARCH_TIME: Duration = Duration::from_millis(500);

pub(super) type Renewed = Result<wire::LeaseKeepAliveResponse, Status>;

pub(crate) async fn lease_grant(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::LeaseGrantRequest,
) -> Result<wire::LeaseGrantResponse, Status> {
    let lease_request = etcd_api::grant(request)?;
    let (response, header) = dispatcher.kv(call, lease_request).await?;
    let granted = etcd_api::granted(response, header)?;
    dispatcher.metrics().counted.leases_granted.inc();
    Ok(granted)
}

pub(crate) async fn lease_revoke(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::LeaseRevokeRequest,
) -> Result<wire::LeaseRevokeResponse, Status> {
    let id = request.id;
    let lease_request = etcd_api::revoke(request);
    let (response, header) = dispatcher.kv(call, lease_request).await?;
    if response.result == Err(KvError::LeaseNotFound) {
        check_not_elsewhere(dispatcher, call, &[id]).await?;
    }
    etcd_api::revoked(response, header)
}

pub(crate) async fn lease_time_to_live(
    dispatcher: &Dispatcher,
    call: &Call,
    request: wire::LeaseTimeToLiveRequest,
) -> Result<wire::LeaseTimeToLiveResponse, Status> {
    let id = request.id;
    let query = if request.keys { with_keys(id) } else { Query::LeaseTtl(id) };
    let (status, keys, header) = lease_request(dispatcher, call, id, query).await?;
    Ok(etcd_api::time_to_live(request, status, keys, header))
}

pub(crate) async fn lease_leases(
    dispatcher: &Dispatcher,
    call: &Call,
    _: wire::LeaseLeasesRequest,
) -> Result<wire::LeaseLeasesResponse, Status> {
    match dispatcher.etcd(call.read(Query::Leases)).await? {
        (etcd::Response { result: Ok(OpResult::Leases(ids)), .. }, header) => {
            Ok(etcd_api::leases(ids, call.header(header)))
        }
        _ => Err(Status::WRONG_RESPONSE),
    }
}

pub(super) async fn renew(dispatcher: &Dispatcher, call: &Call, id: i64) -> Renewed {
    let query = Query::Lease(LeaseQuery { id, renew: true });
    let (status, _, header) = lease_request(dispatcher, call, id, query).await?;
    dispatcher.metrics().counted.leases_renewed.inc_by((status.ttl_s > 0).into());
    Ok(etcd_api::kept_alive(id, signed(status.ttl_s), header))
}

const fn with_keys(id: i64) -> Query {
    Query::Lease(LeaseQuery { id, renew: false })
}

async fn lease_request(
    dispatcher: &Dispatcher,
    call: &Call,
    id: i64,
    query: Query,
) -> Result<(LeaseStatus, Vec<Bytes>, Header), Status> {
    let (status, keys, header) = execute(dispatcher, call, query).await?;
    if status.ttl_s == 0 {
        Box::pin(check_not_elsewhere(dispatcher, call, &[id])).await?;
    }
    Ok((status, keys, call.header(header)))
}

async fn execute(
    dispatcher: &Dispatcher,
    call: &Call,
    query: Query,
) -> Result<(LeaseStatus, Vec<Bytes>, Header), Status> {
    match dispatcher.etcd(call.read(query)).await? {
        (etcd::Response { result: Ok(OpResult::Lease { status, keys }), .. }, header) => {
            Ok((status, keys, header))
        }
        _ => Err(Status::WRONG_RESPONSE),
    }
}

/// Returns an error if one of these missing leases exists in another keyspace. Without this check,
/// a client that omits the keyspace from some calls would silently lose its lease.
///
/// The check is skipped if another search is running. When many leases expire together, few of them
/// will be in another keyspace.
pub(crate) async fn check_not_elsewhere(
    dispatcher: &Dispatcher,
    call: &Call,
    ids: &[i64],
) -> Result<(), Status> {
    let Ok(_search) = dispatcher.settings.searches.try_acquire() else { return Ok(()) };
    let search = async {
        for id in ids {
            if let Some(name) = keyspace_of(dispatcher, call, *id).await {
                return Err(etcd_api::elsewhere(&name));
            }
        }
        Ok(())
    };
    timeout(SEARCH_TIME, search).await.unwrap_or(Ok(()))
}

/// Returns the name of another keyspace that contains the lease, if any.
async fn keyspace_of(dispatcher: &Dispatcher, call: &Call, id: i64) -> Option<String> {
    let all = call.read(StateQuery::Keyspaces);
    let Ok((event::Response::Keyspaces(all), _)) = dispatcher.request(all).await else {
        return None;
    };
    let default = (KeyspaceId::DEFAULT, "default".to_owned());
    let all = [default].into_iter().chain(all.into_iter().map(|it| (it.id, it.name)));
    for (keyspace, name) in all.filter(|it| it.0 != call.keyspace).take(SEARCHED_MAX) {
        // Request the keys, so that only a caller who may read them learns the keyspace's name.
        let found = execute(dispatcher, &call.about(keyspace), with_keys(id)).await;
        if found.is_ok_and(|(status, ..)| status.ttl_s > 0) {
            return Some(name);
        }
    }
    None
}
