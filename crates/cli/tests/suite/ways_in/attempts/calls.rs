//! Attempts for the gRPC methods, and for the same calls through the JSON gateway and the
//! dashboard.

use super::Class::{self, Administration, Description, Harmless, Keys, Probe, Unserved};
use super::complete::{dashboard_calls, gateway_paths};
use super::{Api, Attempt, Ids, frame};
use bytes::Bytes;
use proto::etcdserverpb::*;
use proto::health::HealthCheckRequest;
use proto::trimaranpb::*;
use proto::v3electionpb::*;
use proto::v3lockpb::*;

struct EtcdCall {
    class: Class,
    method: &'static str,
    json: &'static str,
    encode: fn(&str) -> Bytes,
    late_error: &'static [&'static str],
}

macro_rules! etcd_calls {
    ($($class:ident $method:literal $request:ident $json:literal $(or $error:literal)?;)*) => {
        const ETCD_CALLS: &[EtcdCall] = &[$(EtcdCall {
            class: $class,
            method: $method,
            json: $json,
            encode: |json| frame(&serde_json::from_str::<$request>(json).expect(json)),
            late_error: &[$($error)?],
        }),*];
    };
}

// The key `vault/key` contains the secret, and lease 7 exists.
etcd_calls! {
    Keys "KV/Range" RangeRequest r#"{"key":"<vault/key>"}"#;
    Keys "KV/Range" RangeRequest r#"{"key":"<vault/key>","serializable":true}"#;
    Keys "KV/RangeStream" RangeRequest r#"{"key":"<vault/key>"}"#;
    Keys "KV/Put" PutRequest r#"{"key":"<scratch>"}"#;
    Keys "KV/DeleteRange" DeleteRangeRequest r#"{"key":"<scratch>"}"#;
    Keys "KV/Txn" TxnRequest r#"{"success":[{"request_range":{"key":"<vault/key>"}}]}"#;
    Keys "KV/Txn" TxnRequest r#"{"success":[{"request_put":{"key":"<scratch>"}}]}"#;
    Keys "KV/Compact" CompactionRequest r#"{"revision":1}"# or "has been compacted";
    Keys "Watch/Watch" WatchRequest r#"{"create_request":{"key":"<vault/key>"}}"#;
    Keys "Lease/LeaseGrant" LeaseGrantRequest r#"{"ID":8,"TTL":600}"#;
    Keys "Lease/LeaseKeepAlive" LeaseKeepAliveRequest r#"{"ID":7}"#;
    Keys "Lease/LeaseTimeToLive" LeaseTimeToLiveRequest r#"{"ID":7,"keys":true}"#;
    Keys "Lease/LeaseLeases" LeaseLeasesRequest "{}";
    Keys "Lock/Lock" LockRequest r#"{"name":"<lock>","lease":8}"#;
    Keys "Lock/Unlock" UnlockRequest r#"{"key":"<lock/8>"}"#;
    Keys "Election/Campaign" CampaignRequest r#"{"name":"<office>","lease":8}"#;
    Keys "Election/Proclaim" ProclaimRequest r#"{"leader":{"name":"<office>","key":"<office/8>","rev":1,"lease":8}}"# or "not leader";
    Keys "Election/Leader" LeaderRequest r#"{"name":"<vault>"}"#;
    Keys "Election/Observe" LeaderRequest r#"{"name":"<vault>"}"#;
    Keys "Election/Resign" ResignRequest r#"{"leader":{"name":"<office>","key":"<office/8>","rev":1,"lease":8}}"#;
    Keys "Lease/LeaseRevoke" LeaseRevokeRequest r#"{"ID":8}"# or "lease not found";
    Description "Cluster/MemberList" MemberListRequest "{}";
    Administration "Cluster/MemberAdd" MemberAddRequest r#"{"peerURLs":["$PEER"],"isLearner":true}"# or "already exists";
    Administration "Cluster/MemberUpdate" MemberUpdateRequest r#"{"ID":99,"peerURLs":["https://127.0.0.1:9"]}"# or "member not found";
    Administration "Cluster/MemberPromote" MemberPromoteRequest r#"{"ID":99}"# or "member not found";
    Administration "Cluster/MemberRemove" MemberRemoveRequest r#"{"ID":99}"# or "member not found";
    Description "Maintenance/Status" StatusRequest "{}";
    Description "Maintenance/Alarm" AlarmRequest "{}";
    Administration "Maintenance/Alarm" AlarmRequest r#"{"action":1,"memberID":99,"alarm":1}"#;
    Administration "Maintenance/Alarm" AlarmRequest r#"{"action":2,"memberID":99,"alarm":1}"#;
    Administration "Maintenance/Defragment" DefragmentRequest "{}";
    Administration "Maintenance/Hash" HashRequest "{}";
    Administration "Maintenance/HashKV" HashKvRequest "{}";
    Administration "Maintenance/Snapshot" SnapshotRequest "{}";
    Administration "Maintenance/MoveLeader" MoveLeaderRequest r#"{"targetID":99}"# or "leader";
    Administration "Maintenance/Downgrade" DowngradeRequest r#"{"version":"3.6"}"# or "not capable";
    Probe "Auth/AuthStatus" AuthStatusRequest "{}";
    Harmless "Auth/Authenticate" AuthenticateRequest r#"{"name":"$NEW","password":"guess"}"# or "not enabled";
    Administration "Auth/AuthEnable" AuthEnableRequest "{}" or "root user does not exist";
    Administration "Auth/AuthDisable" AuthDisableRequest "{}";
    Administration "Auth/UserAdd" AuthUserAddRequest r#"{"name":"eve","password":"old"}"#;
    Administration "Auth/UserGet" AuthUserGetRequest r#"{"name":"eve"}"# or "user name not found";
    Administration "Auth/UserGet" AuthUserGetRequest r#"{"name":"root"}"# or "user name not found";
    Administration "Auth/UserList" AuthUserListRequest "{}";
    Administration "Auth/UserChangePassword" AuthUserChangePasswordRequest r#"{"name":"eve","password":"new"}"#;
    Administration "Auth/RoleAdd" AuthRoleAddRequest r#"{"name":"spy"}"#;
    Administration "Auth/RoleGet" AuthRoleGetRequest r#"{"role":"spy"}"# or "role name not found";
    Administration "Auth/RoleList" AuthRoleListRequest "{}";
    Administration "Auth/RoleGrantPermission" AuthRoleGrantPermissionRequest r#"{"name":"spy","perm":{"key":"<a>"}}"#;
    Administration "Auth/RoleRevokePermission" AuthRoleRevokePermissionRequest r#"{"role":"spy","key":"<a>"}"#;
    Administration "Auth/UserGrantRole" AuthUserGrantRoleRequest r#"{"user":"eve","role":"spy"}"#;
    Administration "Auth/UserRevokeRole" AuthUserRevokeRoleRequest r#"{"name":"eve","role":"spy"}"#;
    Administration "Auth/RoleDelete" AuthRoleDeleteRequest r#"{"role":"spy"}"#;
    Administration "Auth/UserDelete" AuthUserDeleteRequest r#"{"name":"eve"}"#;
}

macro_rules! own_calls {
    ($($class:ident $method:literal $request:ident { $($field:ident: $value:expr),* } $(or $error:literal)?;)*) => {
        #[allow(clippy::needless_update, reason = "some rows name every field")]
        fn own_calls() -> Vec<Attempt> {
            vec![$(Attempt {
                $(late_error: Some($error),)?
                ..grpc($class, $method, frame(&$request { $($field: $value,)* ..Default::default() }))
            }),*]
        }
    };
}

own_calls! {
    Probe "Health/Check" HealthCheckRequest {};
    Probe "Health/Watch" HealthCheckRequest {};
    Description "Events/Recent" RecentEventsRequest {};
    Description "Upgrades/Status" UpgradeStatusRequest {};
    Description "Keyspaces/List" ListKeyspacesRequest {};
    Administration "Keyspaces/Open" OpenClusterRequest {};
    Administration "Upgrades/Finish" FinishUpgradeRequest { cluster_version: 2 };
    Administration "Encryption/Rotate" RotateKeysRequest {} or "encrypt";
    Administration "Backups/Save" SaveRequest { etcd_format: true };
    Administration "Backups/Confirm" ConfirmBackupRequest {};
    Administration "Keyspaces/Create" CreateKeyspaceRequest { name: "spare".into(), shards: 1 };
    Administration "Keyspaces/Create" CreateKeyspaceRequest { name: "consul".into(), shards: 1 } or "with this name";
    Administration "Keyspaces/Create" CreateKeyspaceRequest { name: "zookeeper".into(), shards: 1 } or "with this name";
    Administration "Keyspaces/Remove" RemoveKeyspaceRequest { name: "spare".into() };
    Administration "Keyspaces/Replicate" ReplicateRequest { name: "orders".into(), replicas: 2 };
    Administration "Keyspaces/SetQuota" SetQuotaRequest { name: "orders".into(), bytes: 1 << 30 };
    Administration "Keyspaces/AllowLocks" AllowLocksRequest { name: "orders".into() };
    Administration "Keyspaces/CheckRebuild" CheckRebuildRequest { keyspace: Some(missing()) } or "keyspace";
    Administration "Keyspaces/BeginRebuild" BeginRebuildRequest { keyspace: Some(missing()) } or "keyspace";
    Administration "Keyspaces/Upload" UploadRequest { page: vec![0; 4].into() } or "uploaded data";
    Administration "Keyspaces/EndUpload" EndUploadRequest {} or "rebuild";
    Administration "Keyspaces/CancelRebuild" CancelRebuildRequest {} or "rebuild";
    Administration "Keyspaces/Place" PlaceRequest { group: 99, members: vec![99] } or "is unresponsive";
    Administration "Keyspaces/Offline" OfflineRequest { member: 99 } or "no such member";
    Administration "Keyspaces/Drain" DrainRequest { member: 99 } or "no such member";
}

fn missing() -> CreateKeyspaceRequest {
    CreateKeyspaceRequest { name: "missing".into(), shards: 1, ..Default::default() }
}

/// Returns a gRPC attempt. `method` does not include the service's package name.
fn grpc(class: Class, method: &str, body: Bytes) -> Attempt {
    let (service, name) = method.split_once('/').unwrap();
    let call = proto::CALLS.iter().find(|it| it.1 == name && it.0.ends_with(service));
    Attempt::new(Api::Grpc, class, &format!("POST /{}/{name}", call.expect(method).0), body)
}

pub(super) fn all(ids: &Ids) -> Vec<Attempt> {
    let gateway_paths = gateway_paths();
    let dashboard_calls = dashboard_calls();
    let peer = ids.members.keys().next().map_or("", String::as_str);
    let [mut direct, mut elsewhere, mut gateway, mut dashboard] = [const { Vec::new() }; 4];
    for EtcdCall { class, method, json, encode, late_error } in ETCD_CALLS {
        let json = ids.fill(&json.replace("$PEER", peer));
        let late_error = late_error.first().copied();
        let call = Attempt { late_error, ..grpc(*class, method, encode(&json)) };
        if call.mentions(&["KV/Range", "KV/Put", "Watch", "Snapshot"]) {
            elsewhere.push(Attempt { keyspace: "orders", ..call.clone() });
            for keyspace in ["consul", "zookeeper"] {
                elsewhere.push(Attempt { keyspace, class: Unserved, ..call.clone() });
            }
        }
        if let Some(path) = gateway_paths.get(call.line.trim_start_matches("POST ")) {
            let as_json = |api, prefix| {
                let line = format!("POST {prefix}{path}");
                Attempt { api, line, body: json.clone().into(), ..call.clone() }
            };
            gateway.push(as_json(Api::Gateway, ""));
            if dashboard_calls.contains(&path.as_str()) {
                dashboard.push(as_json(Api::Dashboard, "/ui/api"));
            }
        }
        direct.push(call);
    }
    // A closed cluster has a special case for the key of the etcdctl health check.
    let health = RangeRequest { key: "health".into(), range_end: "z".into(), ..Default::default() };
    direct.push(grpc(Keys, "KV/Range", frame(&health)));
    for &group in &ids.groups {
        for partial in [false, true] {
            let save = SaveRequest { group, partial, ..SaveRequest::default() };
            direct.push(grpc(Administration, "Backups/Save", frame(&save)));
        }
    }
    [direct, elsewhere, own_calls(), gateway, dashboard].concat()
}
