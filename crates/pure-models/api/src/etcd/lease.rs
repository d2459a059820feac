//! Translates requests and responses for the Lease service.
//!
//! Grants and revocations go through the log. All other requests are served by the leader, because
//! the remaining TTL is determined by its clock.

use crate::etcd::error::Status;
use crate::etcd::header::{Header, signed};
use crate::etcd::kv::KvRequest;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::limits::LEASE_TTL_S_MAX;
use bytes::Bytes;
use etcd::{Command, LeaseGrant, LeaseStatus, OpResult};
use proto::etcdserverpb as wire;
use proto::metadata::KEYSPACE;

/// The TTL that `LeaseTimeToLive` reports for a missing lease.
const GONE: i64 = -1;

const MILLIS: u64 = 1000;

/// Translates a `LeaseGrant` request. The TTL is raised to at least one second here, and the node
/// raises it further so that the lease survives an election. If the ID is 0, the node picks one.
pub fn grant(request: wire::LeaseGrantRequest) -> Result<KvRequest, Status> {
    let ttl_s = u64::try_from(request.ttl).unwrap_or(0);
    if ttl_s > LEASE_TTL_S_MAX {
        return Err(Status::LEASE_TTL_TOO_LARGE);
    }
    let grant = LeaseGrant { id: request.id, ttl_s: ttl_s.max(1) };
    Ok(KvRequest::Write(Command::LeaseGrant(grant)))
}

/// Translates a `LeaseRevoke` request.
#[must_use]
pub const fn revoke(request: wire::LeaseRevokeRequest) -> KvRequest {
    KvRequest::Write(Command::LeaseRevoke { id: request.id })
}

/// Builds the response to `LeaseGrant`.
pub fn granted(
    response: etcd::Response,
    header: Header,
) -> Result<wire::LeaseGrantResponse, Status> {
    let OpResult::LeaseGrant { id, ttl_s } = response.result? else {
        return Err(Status::WRONG_RESPONSE);
    };
    let header = Some(header.at(response.revision).wire());
    Ok(wire::LeaseGrantResponse { header, id, ttl: signed(ttl_s), error: String::new() })
}

/// Builds the response to `LeaseRevoke`.
pub fn revoked(
    response: etcd::Response,
    header: Header,
) -> Result<wire::LeaseRevokeResponse, Status> {
    let OpResult::LeaseRevoke = response.result? else { return Err(Status::WRONG_RESPONSE) };
    Ok(wire::LeaseRevokeResponse { header: Some(header.at(response.revision).wire()) })
}

/// Builds the response to a `LeaseKeepAlive` request. A missing lease is not an error, and is
/// reported with a TTL of zero.
#[must_use]
pub fn kept_alive(id: i64, ttl_s: i64, header: Header) -> wire::LeaseKeepAliveResponse {
    wire::LeaseKeepAliveResponse { header: Some(header.wire()), id, ttl: ttl_s.max(0) }
}

/// Returns the error for a lease that belongs to a different keyspace.
#[must_use]
pub fn elsewhere(keyspace: &str) -> Status {
    let why = format!(
        "{}: it belongs to the keyspace {keyspace}; specify that keyspace in the metadata of \
         every request ({})",
        Status::LEASE_NOT_FOUND.text,
        KEYSPACE
    );
    Status::new(Status::LEASE_NOT_FOUND.code, why)
}

/// Builds the response to `LeaseTimeToLive`, including the attached keys if requested. A missing
/// lease is reported with its ID and a TTL of -1.
#[must_use]
pub fn time_to_live(
    request: wire::LeaseTimeToLiveRequest,
    status: LeaseStatus,
    keys: Vec<Bytes>,
    header: Header,
) -> wire::LeaseTimeToLiveResponse {
    let gone = wire::LeaseTimeToLiveResponse {
        header: Some(header.wire()),
        id: request.id,
        ttl: GONE,
        ..Default::default()
    };
    if status.ttl_s == 0 {
        return gone;
    }
    wire::LeaseTimeToLiveResponse {
        ttl: signed(status.remaining_ms / MILLIS),
        granted_ttl: signed(status.ttl_s),
        keys: if request.keys { keys } else { Vec::new() },
        ..gone
    }
}

/// Builds the response to `LeaseLeases`, preserving the order of `ids`.
#[must_use]
pub fn leases(ids: Vec<i64>, header: Header) -> wire::LeaseLeasesResponse {
    let leases = ids.into_iter().map(|id| wire::LeaseStatus { id }).collect();
    wire::LeaseLeasesResponse { header: Some(header.wire()), leases }
}
