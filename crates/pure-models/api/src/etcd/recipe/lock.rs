//! Translates requests and responses for the Lock service. The oldest key in a queue holds the
//! lock.

use crate::etcd::error::Status;
use crate::etcd::header::Header;
use crate::etcd::kv::{KvRequest, RequestLimits, delete_range};
use crate::etcd::recipe::claim::{Claim, Won};
use crate::etcd::recipe::{failed, plain};
use proto::etcdserverpb::DeleteRangeRequest;
use proto::v3lockpb as wire;

/// Starts a `Lock` request. It succeeds immediately if the caller already holds the lock.
pub fn lock(request: &wire::LockRequest) -> Result<Claim, Status> {
    Claim::new(&request.name, b"", request.lease, Status::LOCK_LOST)
}

/// Builds the response to `Lock`.
#[must_use]
pub fn locked(won: Won, header: Header) -> wire::LockResponse {
    wire::LockResponse { header: Some(header.at(won.revision).wire()), key: won.key }
}

/// Translates an `Unlock` request. This does not check who owns the key, or whether it exists.
pub fn unlock(request: wire::UnlockRequest) -> Result<KvRequest, Status> {
    let key = DeleteRangeRequest { key: request.key, ..DeleteRangeRequest::default() };
    delete_range(key, RequestLimits::DEFAULT).map_err(plain)
}

/// Builds the response to `Unlock`.
pub fn unlocked(response: etcd::Response, header: Header) -> Result<wire::UnlockResponse, Status> {
    response.result.map_err(failed)?;
    Ok(wire::UnlockResponse { header: Some(header.at(response.revision).wire()) })
}
