//! The Lease service.

use crate::auth::call::Call;
use crate::auth::dispatcher::Dispatcher;
use crate::auth::status::{mismatch, refusal};
use crate::frontend::grpc::call_of;
use api::etcd::error;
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
use tonic::{Request, Response, Status};

/// How many other keyspaces are searched for a missing lease.
const SEARCHED_MAX: usize = 64;

/// The time limit for that search. A keyspace may have no leader, and responses for other leases wait meanwhile.
const SEARCH_TIME: Duration = Duration::from_millis(500);

/// No minimum TTL here: the node enforces one based on its election timeout.
const NO_FLOOR_S: u64 = 0;

pub(crate) struct LeaseService {
    pub(crate) dispatcher: Dispatcher,
}

pub(super) type Renewed = Result<wire::LeaseKeepAliveResponse, Status>;

impl LeaseService {
    pub(crate) async fn lease_grant(
        &self,
        request: Request<wire::LeaseGrantRequest>,
    ) -> Result<Response<wire::LeaseGrantResponse>, Status> {
        let call = call_of(&request)?;
        let ask = etcd_api::grant(request.into_inner(), NO_FLOOR_S).map_err(refusal)?;
        let (response, header) = self.dispatcher.kv(&call, ask).await?;
        etcd_api::granted(response, header).map(Response::new).map_err(refusal)
    }

    pub(crate) async fn lease_revoke(
        &self,
        request: Request<wire::LeaseRevokeRequest>,
    ) -> Result<Response<wire::LeaseRevokeResponse>, Status> {
        let call = call_of(&request)?;
        let request = request.into_inner();
        let id = request.id;
        let ask = etcd_api::revoke(request);
        let (response, header) = self.dispatcher.kv(&call, ask).await?;
        if response.result == Err(KvError::LeaseNotFound) {
            check_not_elsewhere(&self.dispatcher, &call, id).await?;
        }
        etcd_api::revoked(response, header).map(Response::new).map_err(refusal)
    }

    pub(crate) async fn lease_time_to_live(
        &self,
        request: Request<wire::LeaseTimeToLiveRequest>,
    ) -> Result<Response<wire::LeaseTimeToLiveResponse>, Status> {
        let call = call_of(&request)?;
        let request = request.into_inner();
        let query = LeaseQuery { id: request.id, renew: false };
        let (status, keys, header) = ask(&self.dispatcher, &call, query).await?;
        Ok(Response::new(etcd_api::time_to_live(request, status, keys, header)))
    }

    pub(crate) async fn lease_leases(
        &self,
        request: Request<wire::LeaseLeasesRequest>,
    ) -> Result<Response<wire::LeaseLeasesResponse>, Status> {
        let call = call_of(&request)?;
        match self.dispatcher.etcd(call.read(Query::Leases)).await? {
            (etcd::Response { result: Ok(OpResult::Leases(ids)), .. }, header) => {
                Ok(Response::new(etcd_api::leases(ids, call.header(header))))
            }
            _ => Err(mismatch()),
        }
    }
}

pub(super) async fn renew(dispatcher: &Dispatcher, call: &Call, id: i64) -> Renewed {
    let (status, _, header) = ask(dispatcher, call, LeaseQuery { id, renew: true }).await?;
    Ok(etcd_api::kept_alive(id, signed(status.ttl_s), header))
}

async fn ask(
    dispatcher: &Dispatcher,
    call: &Call,
    ask: LeaseQuery,
) -> Result<(LeaseStatus, Vec<Bytes>, Header), Status> {
    let (status, keys, header) = query(dispatcher, call, ask).await?;
    if status.ttl_s == 0 {
        Box::pin(check_not_elsewhere(dispatcher, call, ask.id)).await?;
    }
    Ok((status, keys, call.header(header)))
}

async fn query(
    dispatcher: &Dispatcher,
    call: &Call,
    ask: LeaseQuery,
) -> Result<(LeaseStatus, Vec<Bytes>, Header), Status> {
    let request = call.read(Query::Lease(ask));
    match dispatcher.etcd(request).await? {
        (etcd::Response { result: Ok(OpResult::Lease { status, keys }), .. }, header) => {
            Ok((status, keys, header))
        }
        _ => Err(mismatch()),
    }
}

/// Refuses a lease that is not in this keyspace and is found in another one.
async fn check_not_elsewhere(dispatcher: &Dispatcher, call: &Call, id: i64) -> Result<(), Status> {
    wrong_keyspace_error(dispatcher, call, &[id]).await.map_or(Ok(()), |why| Err(refusal(why)))
}

/// Returns an error if another keyspace has one of these missing leases. Otherwise a client that omits the keyspace
/// from some calls would silently lose its lease. One search at a time is enough: when many leases expire together,
/// few are in another keyspace.
pub(crate) async fn wrong_keyspace_error(
    dispatcher: &Dispatcher,
    call: &Call,
    ids: &[i64],
) -> Option<error::Status> {
    let _search = dispatcher.settings.try_search_permit()?;
    let search = async {
        for id in ids {
            if let Some(name) = keyspace_of(dispatcher, call, *id).await {
                return Some(name);
            }
        }
        None
    };
    timeout(SEARCH_TIME, search).await.ok()?.map(|name| etcd_api::elsewhere(&name))
}

/// The name of the other keyspace that has a lease.
async fn keyspace_of(dispatcher: &Dispatcher, call: &Call, id: i64) -> Option<String> {
    let all = call.read(StateQuery::Keyspaces);
    let Ok((event::Response::Keyspaces(all), _)) = dispatcher.request(all).await else {
        return None;
    };
    let default = (KeyspaceId::DEFAULT, "default".to_owned());
    let all = [default].into_iter().chain(all.into_iter().map(|it| (it.id, it.name)));
    for (keyspace, name) in all.filter(|it| it.0 != call.keyspace).take(SEARCHED_MAX) {
        let found = query(dispatcher, &call.about(keyspace), LeaseQuery { id, renew: false }).await;
        if found.is_ok_and(|(status, ..)| status.ttl_s > 0) {
            return Some(name);
        }
    }
    None
}
