//! Maps gateway paths to gRPC methods, and converts their messages between JSON and protobuf.

use crate::frame;
use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::*;
use proto::v3electionpb::*;
use proto::v3lockpb::*;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tonic::Status;

/// The supported path prefixes. The last two are used by old clients.
const VERSIONS: [&str; 3] = ["/v3/", "/v3beta/", "/v3alpha/"];

/// Error messages are truncated to this many characters, because they may quote the request.
const TEXT_CHARS_MAX: usize = 200;

/// The generated decoder's error message for an invalid integer.
const NO_INTEGER: &str = "data did not match any variant of untagged enum Content";

/// A gRPC method that the gateway exposes.
#[derive(Debug)]
pub(super) struct JsonMethod {
    path: &'static str,
    pub(super) grpc_path: &'static str,
    streams: Streams,
    /// Converts a JSON request into a gRPC frame.
    pub(super) decode: fn(&[u8]) -> Result<Vec<u8>, Status>,
    /// Appends a response as JSON. Returns `None` if the response cannot be decoded.
    pub(super) encode: fn(Bytes, &mut Vec<u8>) -> Option<()>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Streams {
    None,
    Responses,
    Both,
}

macro_rules! methods {
    ($($path:literal => $grpc_path:literal, $request:ty, $response:ty, $streams:ident;)*) => {
        const METHODS: &[JsonMethod] = &[$(JsonMethod {
            path: $path,
            grpc_path: $grpc_path,
            streams: Streams::$streams,
            decode: decode::<$request>,
            encode: encode::<$response>,
        }),*];
    };
}

methods! {
    "kv/range" => "/etcdserverpb.KV/Range", RangeRequest, RangeResponse, None;
    "kv/put" => "/etcdserverpb.KV/Put", PutRequest, PutResponse, None;
    "kv/deleterange" => "/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, DeleteRangeResponse, None;
    "kv/txn" => "/etcdserverpb.KV/Txn", TxnRequest, TxnResponse, None;
    "kv/compaction" => "/etcdserverpb.KV/Compact", CompactionRequest, CompactionResponse, None;
    "watch" => "/etcdserverpb.Watch/Watch", WatchRequest, WatchResponse, Both;
    "lease/grant" => "/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, LeaseGrantResponse, None;
    "lease/revoke" => "/etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequest, LeaseRevokeResponse, None;
    "lease/keepalive" => "/etcdserverpb.Lease/LeaseKeepAlive", LeaseKeepAliveRequest, LeaseKeepAliveResponse, Both;
    "lease/timetolive" => "/etcdserverpb.Lease/LeaseTimeToLive", LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, None;
    "lease/leases" => "/etcdserverpb.Lease/LeaseLeases", LeaseLeasesRequest, LeaseLeasesResponse, None;
    "cluster/member/add" => "/etcdserverpb.Cluster/MemberAdd", MemberAddRequest, MemberAddResponse, None;
    "cluster/member/remove" => "/etcdserverpb.Cluster/MemberRemove", MemberRemoveRequest, MemberRemoveResponse, None;
    "cluster/member/update" => "/etcdserverpb.Cluster/MemberUpdate", MemberUpdateRequest, MemberUpdateResponse, None;
    "cluster/member/list" => "/etcdserverpb.Cluster/MemberList", MemberListRequest, MemberListResponse, None;
    "cluster/member/promote" => "/etcdserverpb.Cluster/MemberPromote", MemberPromoteRequest, MemberPromoteResponse, None;
    "maintenance/alarm" => "/etcdserverpb.Maintenance/Alarm", AlarmRequest, AlarmResponse, None;
    "maintenance/status" => "/etcdserverpb.Maintenance/Status", StatusRequest, StatusResponse, None;
    "maintenance/defragment" => "/etcdserverpb.Maintenance/Defragment", DefragmentRequest, DefragmentResponse, None;
    "maintenance/hash" => "/etcdserverpb.Maintenance/Hash", HashRequest, HashResponse, None;
    "maintenance/hashkv" => "/etcdserverpb.Maintenance/HashKV", HashKvRequest, HashKvResponse, None;
    "maintenance/snapshot" => "/etcdserverpb.Maintenance/Snapshot", SnapshotRequest, SnapshotResponse, Responses;
    "maintenance/downgrade" => "/etcdserverpb.Maintenance/Downgrade", DowngradeRequest, DowngradeResponse, None;
    "maintenance/transfer-leadership" => "/etcdserverpb.Maintenance/MoveLeader", MoveLeaderRequest, MoveLeaderResponse, None;
    "auth/enable" => "/etcdserverpb.Auth/AuthEnable", AuthEnableRequest, AuthEnableResponse, None;
    "auth/disable" => "/etcdserverpb.Auth/AuthDisable", AuthDisableRequest, AuthDisableResponse, None;
    "auth/status" => "/etcdserverpb.Auth/AuthStatus", AuthStatusRequest, AuthStatusResponse, None;
    "auth/authenticate" => "/etcdserverpb.Auth/Authenticate", AuthenticateRequest, AuthenticateResponse, None;
    "auth/user/add" => "/etcdserverpb.Auth/UserAdd", AuthUserAddRequest, AuthUserAddResponse, None;
    "auth/user/get" => "/etcdserverpb.Auth/UserGet", AuthUserGetRequest, AuthUserGetResponse, None;
    "auth/user/list" => "/etcdserverpb.Auth/UserList", AuthUserListRequest, AuthUserListResponse, None;
    "auth/user/delete" => "/etcdserverpb.Auth/UserDelete", AuthUserDeleteRequest, AuthUserDeleteResponse, None;
    "auth/user/changepw" => "/etcdserverpb.Auth/UserChangePassword", AuthUserChangePasswordRequest, AuthUserChangePasswordResponse, None;
    "auth/user/grant" => "/etcdserverpb.Auth/UserGrantRole", AuthUserGrantRoleRequest, AuthUserGrantRoleResponse, None;
    "auth/user/revoke" => "/etcdserverpb.Auth/UserRevokeRole", AuthUserRevokeRoleRequest, AuthUserRevokeRoleResponse, None;
    "auth/role/add" => "/etcdserverpb.Auth/RoleAdd", AuthRoleAddRequest, AuthRoleAddResponse, None;
    "auth/role/get" => "/etcdserverpb.Auth/RoleGet", AuthRoleGetRequest, AuthRoleGetResponse, None;
    "auth/role/list" => "/etcdserverpb.Auth/RoleList", AuthRoleListRequest, AuthRoleListResponse, None;
    "auth/role/delete" => "/etcdserverpb.Auth/RoleDelete", AuthRoleDeleteRequest, AuthRoleDeleteResponse, None;
    "auth/role/grant" => "/etcdserverpb.Auth/RoleGrantPermission", AuthRoleGrantPermissionRequest, AuthRoleGrantPermissionResponse, None;
    "auth/role/revoke" => "/etcdserverpb.Auth/RoleRevokePermission", AuthRoleRevokePermissionRequest, AuthRoleRevokePermissionResponse, None;
    "lock/lock" => "/v3lockpb.Lock/Lock", LockRequest, LockResponse, None;
    "lock/unlock" => "/v3lockpb.Lock/Unlock", UnlockRequest, UnlockResponse, None;
    "election/campaign" => "/v3electionpb.Election/Campaign", CampaignRequest, CampaignResponse, None;
    "election/proclaim" => "/v3electionpb.Election/Proclaim", ProclaimRequest, ProclaimResponse, None;
    "election/leader" => "/v3electionpb.Election/Leader", LeaderRequest, LeaderResponse, None;
    "election/observe" => "/v3electionpb.Election/Observe", LeaderRequest, LeaderResponse, Responses;
    "election/resign" => "/v3electionpb.Election/Resign", ResignRequest, ResignResponse, None;
}

impl JsonMethod {
    pub(super) fn has_request_stream(&self) -> bool {
        self.streams == Streams::Both
    }

    pub(super) fn has_response_stream(&self) -> bool {
        self.streams != Streams::None
    }
}

pub(super) fn without_version(path: &str) -> Option<&str> {
    VERSIONS.iter().find_map(|version| path.strip_prefix(version))
}

pub(super) fn find(path: &str) -> Option<&'static JsonMethod> {
    let path = without_version(path)?;
    // Some lease calls also have a legacy path.
    let path = path.strip_prefix("kv/").filter(|rest| rest.starts_with("lease/")).unwrap_or(path);
    METHODS.iter().find(|method| method.path == path)
}

fn decode<M: Message + DeserializeOwned>(json: &[u8]) -> Result<Vec<u8>, Status> {
    decode_leniently(json, |json| Ok(frame::encode(&serde_json::from_slice::<M>(json)?).into()))
}

fn decode_leniently(
    json: &[u8],
    decode: fn(&[u8]) -> serde_json::Result<Vec<u8>>,
) -> Result<Vec<u8>, Status> {
    decode(json).or_else(|why| {
        if let Some(Ok(frame)) = normalized(json).as_deref().map(decode) {
            return Ok(frame);
        }
        let text = why.to_string().replace(NO_INTEGER, "expected a 64-bit integer");
        Err(Status::invalid_argument(format!("invalid JSON request: {text:.TEXT_CHARS_MAX$}")))
    })
}

fn encode<M: Message + Default + Serialize>(message: Bytes, out: &mut Vec<u8>) -> Option<()> {
    serde_json::to_writer(out, &M::decode(message).ok()?).ok()
}

/// Rewrites JSON that etcd accepts but the generated decoder does not: `null` for an unset field,
/// `30.0` for an integer, and the line breaks that the `base64` tool inserts in a key or value.
/// Returns `None` if there is nothing to rewrite.
fn normalized(json: &[u8]) -> Option<Vec<u8>> {
    /// Returns true if the value was changed.
    fn normalize(value: &mut Value) -> bool {
        match value {
            Value::Object(fields) => {
                let count = fields.len();
                fields.retain(|_, field| !field.is_null());
                let mut has_changed = fields.len() < count;
                for name in ["key", "value", "range_end", "rangeEnd"] {
                    if let Some(Value::String(text)) = fields.get_mut(name) {
                        has_changed |= text.contains(['\r', '\n']);
                        text.retain(|it| it != '\r' && it != '\n');
                    }
                }
                fields.values_mut().fold(has_changed, |any, it| normalize(it) | any)
            }
            Value::Array(items) => items.iter_mut().fold(false, |any, it| normalize(it) | any),
            Value::Number(number) if number.is_f64() => {
                // Larger numbers may already have been rounded.
                let exact = number.as_f64().filter(|it| it.fract() == 0.0 && it.abs() < 9e15);
                exact.map(|it| *value = (it as i64).into()).is_some()
            }
            _ => false,
        }
    }
    let mut value = serde_json::from_slice(json).ok()?;
    normalize(&mut value).then(|| value.to_string().into_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(json: &str) -> Result<PutRequest, Status> {
        decode::<PutRequest>(json.as_bytes()).map(|frame| PutRequest::decode(&frame[5..]).unwrap())
    }

    #[test]
    fn every_etcd_rpc_except_range_stream_has_a_route_of_its_stream_kind() {
        for (service, name, kind) in proto::CALLS {
            let method = METHODS.iter().find(|it| it.grpc_path == format!("/{service}/{name}"));
            let is_own = service.starts_with("trimaranpb") || service.starts_with("grpc.");
            let streams = match *kind {
                _ if is_own || *name == "RangeStream" => None,
                "unary" => Some(Streams::None),
                "server_stream" => Some(Streams::Responses),
                _ => Some(Streams::Both),
            };
            assert_eq!(method.map(|it| it.streams), streams, "{name}");
        }
        assert_eq!(find("/v3beta/kv/lease/revoke").unwrap().path, "lease/revoke");
    }

    #[test]
    fn all_protobuf_json_forms_of_names_and_numbers_are_accepted() {
        let expected =
            PutRequest { key: "a".into(), lease: 30, prev_kv: true, ..Default::default() };
        for json in [
            r#"{"key":"YQ==","lease":"30","prev_kv":true}"#,
            r#"{"key":"YQ","lease":30,"prevKv":true,"unknown":[{}]}"#,
            r#"{"key":"YQ==","lease":3e1,"prev_kv":true,"value":null}"#,
        ] {
            assert_eq!(put(json).unwrap(), expected, "{json}");
        }
    }

    #[test]
    fn invalid_json_fields_and_inexact_numbers_are_rejected() {
        for json in [
            r#"{"key":"?"}"#,
            r#"{"key":5}"#,
            r#"{"lease":9223372036854775808}"#,
            r#"{"lease":"99999999999999999999"}"#,
            r#"{"lease":9007199254740993.0}"#,
            r#"{"lease":1.5}"#,
            r#"{"key":"YQ==","key":"Yg=="}"#,
            &"[".repeat(1_000),
        ] {
            assert_eq!(put(json).unwrap_err().code(), tonic::Code::InvalidArgument, "{json}");
        }
    }
}
