//! Translates requests and responses for the Election service. The oldest key in a queue is the
//! leader, and publishes a value.

use crate::etcd::error::Status;
use crate::etcd::header::{Header, pair, signed};
use crate::etcd::kv::KvRequest;
use crate::etcd::recipe::claim::{Claim, Won};
use crate::etcd::recipe::observer::ObservedLeader;
use crate::etcd::recipe::{check_size, found_key, oldest_or_newest, queue, read, txn_result};
use alloc::vec;
use alloc::vec::Vec;
use bytes::Bytes;
use etcd::{Command, Compare, CompareHow, CompareWith, DeleteRange, KeyRange, Put, Txn, TxnOp};
use proto::v3electionpb as wire;

/// Starts a `Campaign`. If the caller is already queued or is the leader, its value is updated.
pub fn campaign(request: &wire::CampaignRequest) -> Result<Claim, Status> {
    Claim::new(&request.name, &request.value, request.lease, Status::CAMPAIGN_LOST)
}

/// Builds the response to `Campaign`.
#[must_use]
pub fn elected(won: Won, header: Header) -> wire::CampaignResponse {
    let Won { name, key, created, lease, revision } = won;
    let leader = wire::LeaderKey { name, key, rev: signed(created.0), lease };
    wire::CampaignResponse { header: Some(header.at(revision).wire()), leader: Some(leader) }
}

/// Translates a `Proclaim` request.
pub fn proclaim(request: &wire::ProclaimRequest) -> Result<KvRequest, Status> {
    let leader = request.leader.as_ref().ok_or(Status::LEADER_MISSING)?;
    check_size(&[&leader.key, &request.value])?;
    let value = Some(Bytes::copy_from_slice(&request.value));
    // The key keeps its lease.
    let put = |key| TxnOp::Put(Put { key, value, lease: None, want_previous: false });
    Ok(if_leader(leader, put))
}

/// Builds the response to `Proclaim`.
pub fn proclaimed(
    response: etcd::Response,
    header: Header,
) -> Result<wire::ProclaimResponse, Status> {
    let header = header.at(response.revision).wire();
    if !txn_result(response)?.succeeded {
        return Err(Status::NOT_ELECTED);
    }
    Ok(wire::ProclaimResponse { header: Some(header) })
}

/// Translates a `Resign` request.
pub fn resign(request: &wire::ResignRequest) -> Result<KvRequest, Status> {
    let leader = request.leader.as_ref().ok_or(Status::LEADER_MISSING)?;
    let delete =
        |key| TxnOp::DeleteRange(DeleteRange { range: KeyRange::One(key), want_previous: false });
    Ok(if_leader(leader, delete))
}

/// Builds the response to `Resign`, which succeeds even if the caller is no longer the leader.
pub fn resigned(response: etcd::Response, header: Header) -> Result<wire::ResignResponse, Status> {
    let header = header.at(response.revision).wire();
    txn_result(response).map(|_| wire::ResignResponse { header: Some(header) })
}

/// Translates a `Leader` request.
#[must_use]
pub fn leader(request: &wire::LeaderRequest) -> KvRequest {
    read([oldest_or_newest(queue(&request.name), false)])
}

/// Builds the response to `Leader`.
pub fn leads(response: etcd::Response, header: Header) -> Result<wire::LeaderResponse, Status> {
    let revision = response.revision;
    let kv = found_key(response)?.ok_or(Status::NO_ELECTION_LEADER)?;
    Ok(seen(ObservedLeader { kv, revision }, header))
}

/// Builds a response in an `Observe` stream.
#[must_use]
pub fn seen(seen: ObservedLeader, header: Header) -> wire::LeaderResponse {
    let header = header.at(seen.revision).wire();
    wire::LeaderResponse { header: Some(header), kv: Some(pair(seen.kv)) }
}

/// Builds a transaction that applies an operation to the leader's key if its create revision still
/// matches.
fn if_leader(leader: &wire::LeaderKey, what: impl FnOnce(Bytes) -> TxnOp) -> KvRequest {
    let key = Bytes::copy_from_slice(&leader.key);
    let range = KeyRange::One(key.clone());
    let compare = Compare { range, how: CompareHow::Equal, with: CompareWith::Create(leader.rev) };
    let txn = Txn { compare: vec![compare], success: vec![what(key)], failure: Vec::new() };
    KvRequest::Write(Command::Txn(txn))
}
