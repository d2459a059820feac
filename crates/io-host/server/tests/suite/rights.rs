//! Tests the permissions of every RPC of every service, for every kind of caller.

use crate::callers::{create, next};
use crate::world::http2::{Outcome, connect, connect_to, frame, header, outcome, request, send};
use crate::world::{World, put, range};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::{Bytes, BytesMut};
use h2::client::SendRequest;
use prost::Message;
use proto::authpb::{Permission, UserAddOptions};
use proto::etcdserverpb as wire;
use proto::etcdserverpb::request_op::Request as Operation;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::trimaranpb as own;
use proto::{CALLS, v3electionpb, v3lockpb};
use std::collections::BTreeSet;
use std::net::SocketAddr;

/// The callers that are allowed to make a call from the table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum For {
    /// Everyone, including unauthenticated callers.
    Everybody,
    Users,
    /// Callers who may read and write the keys from `b` onwards, which is only `root`.
    KeysFromB,
    Root,
}

/// The callers: anonymous, a user without roles, a user with full access to the keys from `a` to
/// `b`, and root.
const CALLERS: [Option<&str>; 4] = [None, Some("none"), Some("few"), Some("root")];

/// Makes a call and returns its authorization error, or `None` if it was not rejected for that
/// reason.
async fn rejection(
    client: &mut SendRequest<Bytes>,
    path: &str,
    token: Option<&str>,
    body: Bytes,
) -> Option<&'static str> {
    let request = request(path);
    let request = match token {
        Some(token) => request.header("token", token),
        None => request,
    };
    let response = send(client, request.body(()).unwrap(), body).await.await.unwrap();
    let (parts, mut stream) = response.into_parts();
    // For a streaming call, the first message shows whether it was permitted.
    let mut said = header(&parts.headers, "grpc-message");
    if said.is_empty() {
        match stream.data().await {
            Some(data) => said = String::from_utf8_lossy(&data.unwrap()).into_owned(),
            None => {
                let trailers = stream.trailers().await.unwrap().unwrap_or_default();
                said = header(&trailers, "grpc-message");
            }
        }
    }
    let said = said.replace("%20", " ");
    ["permission denied", "user name is empty"].into_iter().find(|text| said.contains(text))
}

pub(crate) async fn token(client: &mut SendRequest<Bytes>, name: &str) -> String {
    let login = wire::AuthenticateRequest { name: name.into(), password: "pw".into() };
    let done =
        crate::world::http2::call(client, "/etcdserverpb.Auth/Authenticate", frame(&login)).await;
    assert_eq!(done.code, 0, "{done:?}");
    wire::AuthenticateResponse::decode(&done.body[5..]).unwrap().token
}

async fn done(client: &mut SendRequest<Bytes>, call: &str, message: &impl Message) {
    let path = format!("/etcdserverpb.Auth/{call}");
    let done = crate::world::http2::call(client, &path, frame(message)).await;
    assert_eq!(done.code, 0, "{call}: {done:?}");
}

pub(crate) async fn prepare(client: &mut SendRequest<Bytes>) {
    for name in ["none", "few", "root"] {
        let name = name.into();
        let password = "pw".into();
        let user = wire::AuthUserAddRequest { name, password, ..Default::default() };
        done(client, "UserAdd", &user).await;
    }
    for (user, role) in [("few", "few"), ("root", "root")] {
        done(client, "RoleAdd", &wire::AuthRoleAddRequest { name: role.into() }).await;
        let granted = wire::AuthUserGrantRoleRequest { user: user.into(), role: role.into() };
        done(client, "UserGrantRole", &granted).await;
    }
    // Grant read-write access from `a` to `b`, and write-only access from `w` to `x`.
    for (perm_type, key, end) in [(2, "a", "b"), (1, "w", "x")] {
        let perm = Some(Permission { perm_type, key: key.into(), range_end: end.into() });
        let permitted = wire::AuthRoleGrantPermissionRequest { name: "few".into(), perm };
        done(client, "RoleGrantPermission", &permitted).await;
    }
    for (call, body) in [
        ("Lease/LeaseGrant", frame(&wire::LeaseGrantRequest { ttl: 600, id: 7 })),
        ("KV/Put", frame(&wire::PutRequest { lease: 7, ..put("b1", "leased") })),
    ] {
        let done = crate::world::http2::call(client, &format!("/etcdserverpb.{call}"), body).await;
        assert_eq!(done.code, 0, "{done:?}");
    }
    done(client, "AuthEnable", &wire::AuthEnableRequest {}).await;
}

/// Returns each call with a request that needs the permission. Destructive calls come last.
#[expect(clippy::too_many_lines, reason = "one row for each call")]
fn table() -> Vec<(&'static str, For, Bytes)> {
    let b = || Bytes::from_static(b"b1");
    let name = || String::from("few");
    let delete = wire::DeleteRangeRequest { key: "b9".into(), ..Default::default() };
    // This read only runs if the comparison fails.
    let read = Operation::RequestRange(range("b1"));
    let txn = wire::TxnRequest {
        failure: vec![wire::RequestOp { request: Some(read) }],
        ..Default::default()
    };
    let create = wire::WatchCreateRequest { key: b(), start_revision: 1, ..Default::default() };
    let watch = wire::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let leader = || v3electionpb::LeaderKey { name: b(), key: "b1/x".into(), rev: 1, lease: 7 };
    let learner = wire::MemberAddRequest {
        peer_urls: vec!["http://127.0.0.1:9".into()],
        is_learner: true,
        is_running: false,
    };
    let moved = wire::MemberUpdateRequest { id: 1, peer_urls: vec!["http://127.0.0.1:8".into()] };
    let user = wire::AuthUserAddRequest {
        name: "new".into(),
        options: Some(UserAddOptions { no_password: true }),
        ..Default::default()
    };
    let new_password = wire::AuthUserChangePasswordRequest {
        name: "new".into(),
        password: "x".into(),
        ..Default::default()
    };
    let perm = Some(Permission { perm_type: 0, key: "z".into(), range_end: Bytes::new() });
    let permission = wire::AuthRoleGrantPermissionRequest { name: "other".into(), perm };
    let revoked = wire::AuthRoleRevokePermissionRequest {
        role: "other".into(),
        key: "z".into(),
        ..Default::default()
    };
    let role = wire::AuthUserGrantRoleRequest { user: "new".into(), role: "other".into() };
    let no_role = wire::AuthUserRevokeRoleRequest { name: "new".into(), role: "other".into() };
    vec![
        ("etcdserverpb.KV/Range", For::KeysFromB, frame(&range("b1"))),
        ("etcdserverpb.KV/RangeStream", For::KeysFromB, frame(&range("b1"))),
        ("etcdserverpb.KV/Put", For::KeysFromB, frame(&put("b2", "x"))),
        ("etcdserverpb.KV/DeleteRange", For::KeysFromB, frame(&delete)),
        ("etcdserverpb.KV/Txn", For::KeysFromB, frame(&txn)),
        (
            "etcdserverpb.KV/Compact",
            For::Root,
            frame(&wire::CompactionRequest { revision: 1, physical: false }),
        ),
        ("etcdserverpb.Watch/Watch", For::KeysFromB, frame(&watch)),
        (
            "etcdserverpb.Lease/LeaseGrant",
            For::Users,
            frame(&wire::LeaseGrantRequest { ttl: 60, id: 0 }),
        ),
        (
            "etcdserverpb.Lease/LeaseKeepAlive",
            For::KeysFromB,
            frame(&wire::LeaseKeepAliveRequest { id: 7 }),
        ),
        (
            "etcdserverpb.Lease/LeaseTimeToLive",
            For::KeysFromB,
            frame(&wire::LeaseTimeToLiveRequest { id: 7, keys: true }),
        ),
        ("etcdserverpb.Lease/LeaseLeases", For::KeysFromB, frame(&wire::LeaseLeasesRequest {})),
        (
            "v3lockpb.Lock/Lock",
            For::KeysFromB,
            frame(&v3lockpb::LockRequest { name: "b2".into(), lease: 0 }),
        ),
        (
            "v3lockpb.Lock/Unlock",
            For::KeysFromB,
            frame(&v3lockpb::UnlockRequest { key: "b2/x".into() }),
        ),
        (
            "v3electionpb.Election/Campaign",
            For::KeysFromB,
            frame(&v3electionpb::CampaignRequest { name: "b3".into(), lease: 0, value: b() }),
        ),
        (
            "v3electionpb.Election/Proclaim",
            For::KeysFromB,
            frame(&v3electionpb::ProclaimRequest { leader: Some(leader()), value: b() }),
        ),
        (
            "v3electionpb.Election/Leader",
            For::KeysFromB,
            frame(&v3electionpb::LeaderRequest { name: "b3".into() }),
        ),
        (
            "v3electionpb.Election/Observe",
            For::KeysFromB,
            frame(&v3electionpb::LeaderRequest { name: "b3".into() }),
        ),
        (
            "v3electionpb.Election/Resign",
            For::KeysFromB,
            frame(&v3electionpb::ResignRequest { leader: Some(leader()) }),
        ),
        (
            "grpc.health.v1.Health/Check",
            For::Everybody,
            frame(&proto::health::HealthCheckRequest::default()),
        ),
        (
            "grpc.health.v1.Health/Watch",
            For::Everybody,
            frame(&proto::health::HealthCheckRequest::default()),
        ),
        (
            "etcdserverpb.Cluster/MemberList",
            For::Users,
            frame(&wire::MemberListRequest { linearizable: true }),
        ),
        ("etcdserverpb.Cluster/MemberAdd", For::Root, frame(&learner)),
        (
            "etcdserverpb.Cluster/MemberRemove",
            For::Root,
            frame(&wire::MemberRemoveRequest { id: 1 }),
        ),
        ("etcdserverpb.Cluster/MemberUpdate", For::Root, frame(&moved)),
        (
            "etcdserverpb.Cluster/MemberPromote",
            For::Root,
            frame(&wire::MemberPromoteRequest { id: 1 }),
        ),
        ("etcdserverpb.Maintenance/Alarm", For::Users, frame(&wire::AlarmRequest::default())),
        ("etcdserverpb.Maintenance/Status", For::Users, frame(&wire::StatusRequest {})),
        ("etcdserverpb.Maintenance/Defragment", For::Root, frame(&wire::DefragmentRequest {})),
        ("etcdserverpb.Maintenance/Hash", For::Root, frame(&wire::HashRequest {})),
        ("etcdserverpb.Maintenance/HashKV", For::Root, frame(&wire::HashKvRequest { revision: 0 })),
        ("etcdserverpb.Maintenance/Snapshot", For::Root, frame(&wire::SnapshotRequest {})),
        (
            "trimaranpb.Backups/Save",
            For::Root,
            frame(&proto::trimaranpb::SaveRequest { group: 1, ..Default::default() }),
        ),
        (
            "etcdserverpb.Maintenance/MoveLeader",
            For::Root,
            frame(&wire::MoveLeaderRequest { target_id: 1 }),
        ),
        (
            "etcdserverpb.Maintenance/Downgrade",
            For::Root,
            frame(&wire::DowngradeRequest::default()),
        ),
        ("trimaranpb.Encryption/Rotate", For::Root, frame(&own::RotateKeysRequest::default())),
        ("trimaranpb.Events/Recent", For::Users, frame(&own::RecentEventsRequest {})),
        ("trimaranpb.Upgrades/Status", For::Users, frame(&own::UpgradeStatusRequest {})),
        ("trimaranpb.Upgrades/Finish", For::Root, frame(&own::FinishUpgradeRequest::default())),
        ("trimaranpb.Keyspaces/List", For::Users, frame(&own::ListKeyspacesRequest::default())),
        (
            "trimaranpb.Keyspaces/Create",
            For::Root,
            frame(&own::CreateKeyspaceRequest {
                name: "k".into(),
                shards: 1,
                ..Default::default()
            }),
        ),
        ("trimaranpb.Keyspaces/Replicate", For::Root, frame(&own::ReplicateRequest::default())),
        ("trimaranpb.Keyspaces/SetQuota", For::Root, frame(&own::SetQuotaRequest::default())),
        (
            "trimaranpb.Keyspaces/BeginRebuild",
            For::Root,
            frame(&own::BeginRebuildRequest::default()),
        ),
        (
            "trimaranpb.Keyspaces/CheckRebuild",
            For::Root,
            frame(&own::CheckRebuildRequest::default()),
        ),
        (
            "trimaranpb.Keyspaces/Upload",
            For::Root,
            frame(&own::UploadRequest { rebuild: 0, page: vec![0; 4].into() }),
        ),
        ("trimaranpb.Keyspaces/EndUpload", For::Root, frame(&own::EndUploadRequest::default())),
        (
            "trimaranpb.Keyspaces/CancelRebuild",
            For::Root,
            frame(&own::CancelRebuildRequest::default()),
        ),
        ("trimaranpb.Keyspaces/Open", For::Root, frame(&own::OpenClusterRequest {})),
        ("trimaranpb.Keyspaces/AllowLocks", For::Root, frame(&own::AllowLocksRequest::default())),
        ("trimaranpb.Backups/Confirm", For::Root, frame(&own::ConfirmBackupRequest {})),
        ("trimaranpb.Keyspaces/Place", For::Root, frame(&own::PlaceRequest::default())),
        ("trimaranpb.Keyspaces/Offline", For::Root, frame(&own::OfflineRequest::default())),
        ("trimaranpb.Keyspaces/Drain", For::Root, frame(&own::DrainRequest::default())),
        (
            "trimaranpb.Keyspaces/Remove",
            For::Root,
            frame(&own::RemoveKeyspaceRequest { name: "k".into() }),
        ),
        (
            "etcdserverpb.Auth/Authenticate",
            For::Everybody,
            frame(&wire::AuthenticateRequest { name: name(), password: "pw".into() }),
        ),
        ("etcdserverpb.Auth/AuthStatus", For::Everybody, frame(&wire::AuthStatusRequest {})),
        ("etcdserverpb.Auth/AuthEnable", For::Root, frame(&wire::AuthEnableRequest {})),
        ("etcdserverpb.Auth/UserAdd", For::Root, frame(&user)),
        (
            "etcdserverpb.Auth/UserGet",
            For::Root,
            frame(&wire::AuthUserGetRequest { name: "new".into() }),
        ),
        ("etcdserverpb.Auth/UserList", For::Root, frame(&wire::AuthUserListRequest {})),
        ("etcdserverpb.Auth/UserChangePassword", For::Root, frame(&new_password)),
        (
            "etcdserverpb.Auth/RoleAdd",
            For::Root,
            frame(&wire::AuthRoleAddRequest { name: "other".into() }),
        ),
        (
            "etcdserverpb.Auth/RoleGet",
            For::Root,
            frame(&wire::AuthRoleGetRequest { role: "other".into() }),
        ),
        ("etcdserverpb.Auth/RoleList", For::Root, frame(&wire::AuthRoleListRequest {})),
        ("etcdserverpb.Auth/RoleGrantPermission", For::Root, frame(&permission)),
        ("etcdserverpb.Auth/RoleRevokePermission", For::Root, frame(&revoked)),
        ("etcdserverpb.Auth/UserGrantRole", For::Root, frame(&role)),
        ("etcdserverpb.Auth/UserRevokeRole", For::Root, frame(&no_role)),
        (
            "etcdserverpb.Auth/RoleDelete",
            For::Root,
            frame(&wire::AuthRoleDeleteRequest { role: "other".into() }),
        ),
        (
            "etcdserverpb.Auth/UserDelete",
            For::Root,
            frame(&wire::AuthUserDeleteRequest { name: "new".into() }),
        ),
        (
            "etcdserverpb.Lease/LeaseRevoke",
            For::KeysFromB,
            frame(&wire::LeaseRevokeRequest { id: 7 }),
        ),
        ("etcdserverpb.Auth/AuthDisable", For::Root, frame(&wire::AuthDisableRequest {})),
    ]
}

#[test]
fn every_rpc_enforces_the_permission_matrix() {
    let known: BTreeSet<String> = table().iter().map(|(path, ..)| (*path).to_owned()).collect();
    let all = CALLS.iter().map(|(service, method, _)| format!("{service}/{method}")).collect();
    assert_eq!(known, all, "each call needs a line in the table");
    let world = World::new("matrix", 1);
    check_matrix(&world, world.nodes[0].config.listen_client[0].address.tcp().unwrap());
}

#[test]
#[ignore = "long"]
fn permission_matrix_is_the_same_through_the_proxy() {
    let world = World::new("matrix-proxy", 1);
    check_matrix(&world, world.proxy(&world.proxy_config()).0);
}

fn check_matrix(world: &World, address: SocketAddr) {
    world.ready();
    world.run(async {
        let mut client = connect_to(address).await;
        prepare(&mut client).await;
        let mut tokens = Vec::new();
        for name in CALLERS {
            tokens.push(match name {
                Some(name) => Some(token(&mut client, name).await),
                None => None,
            });
        }
        for (path, who, body) in table() {
            for (caller, token) in CALLERS.iter().zip(&tokens) {
                let wanted = match (who, caller) {
                    (For::Everybody, _) | (_, Some("root")) | (For::Users, Some(_)) => None,
                    (_, None) => Some("user name is empty"),
                    (For::KeysFromB | For::Root, Some(_)) => Some("permission denied"),
                };
                let path = format!("/{path}");
                let got = rejection(&mut client, &path, token.as_deref(), body.clone()).await;
                assert_eq!(got, wanted, "{path} by {caller:?}");
            }
        }
    });
}

/// The HTTP pages report a node's health, but nothing about its data.
#[test]
fn health_and_metrics_pages_need_no_auth_and_expose_no_keys() {
    let world = World::new("pages", 1);
    world.ready();
    world.run(async {
        let mut client = connect(&world).await;
        prepare(&mut client).await;
    });
    for page in ["/health", "/livez", "/readyz", "/version", "/metrics"] {
        let (head, body) = world.get_page(page);
        assert!(head.contains("200"), "{page}: {head}");
        // Compare whole words, because an ID or a commit hash may contain the key as a substring.
        let mut words = body.split(|it: char| !it.is_ascii_alphanumeric());
        let secret = words.find(|word| ["b1", "leased", "few"].contains(word));
        assert_eq!(secret, None, "{page}: {body}");
    }
    for page in ["/", "/v2/keys", "/debug/pprof/"] {
        assert!(world.get_page(page).0.contains("404"), "{page}");
    }
}

/// Returns a transaction whose only operation is in the failure branch of a nested transaction.
fn nested(request: Operation) -> Bytes {
    let only = |request| vec![wire::RequestOp { request: Some(request) }];
    let inner = wire::TxnRequest { failure: only(request), ..Default::default() };
    frame(&wire::TxnRequest { success: only(Operation::RequestTxn(inner)), ..Default::default() })
}

/// Sends each request that once bypassed authorization in etcd, after a similar request that is
/// permitted.
#[test]
fn published_authorization_bypasses_are_rejected() {
    let put_in_txn = |key: &str, prev_kv, lease| {
        nested(Operation::RequestPut(wire::PutRequest { prev_kv, lease, ..put(key, "x") }))
    };
    let watch = |range_end: &'static str| {
        let key = "a".into();
        let range_end = range_end.into();
        let create = wire::WatchCreateRequest { key, range_end, ..Default::default() };
        frame(&wire::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) })
    };
    let alarm = |action| frame(&wire::AlarmRequest { action, member_id: 1, alarm: 1 });
    let cases = [
        ("CVE-2026-33413", "Maintenance/Alarm", alarm(0), alarm(1)),
        ("CVE-2026-33413", "Maintenance/Alarm", alarm(0), alarm(2)),
        ("CVE-2026-33343", "KV/Txn", put_in_txn("a", false, 0), put_in_txn("b", false, 0)),
        ("CVE-2026-44283", "KV/Txn", put_in_txn("w", false, 0), put_in_txn("w", true, 0)),
        ("CVE-2026-44283", "KV/Txn", put_in_txn("a", true, 0), put_in_txn("a", true, 7)),
        ("GHSA-xg4h-6gfc-h4m8", "Watch/Watch", watch("b"), watch("\0")),
    ];
    let world = World::new("bypasses", 1);
    world.ready();
    world.run(async {
        let mut client = connect(&world).await;
        prepare(&mut client).await;
        let token = token(&mut client, "few").await;
        for (advisory, call, permitted, bypass) in cases {
            for (body, wanted) in [(permitted, None), (bypass, Some("permission denied"))] {
                let path = format!("/etcdserverpb.{call}");
                assert_eq!(
                    rejection(&mut client, &path, Some(&token), body).await,
                    wanted,
                    "{advisory}"
                );
            }
        }
    });
}

async fn call_as(
    client: &mut SendRequest<Bytes>,
    headers: &[(&str, &str)],
    call: &str,
    message: &impl Message,
) -> Outcome {
    let head = request(&format!("/etcdserverpb.{call}"));
    let head = headers.iter().fold(head, |head, (name, value)| head.header(*name, *value));
    outcome(send(client, head.body(()).unwrap(), frame(message)).await).await
}

/// Changes a user's password by sending only this hash. Returns the status code, and which of the
/// passwords "", "\0", "pw" (the old one) and "hashed" work afterwards.
fn change_password(name: &str, hash: &str) -> (i32, Vec<&'static str>) {
    let world = World::new(name, 1);
    world.ready();
    world.run(async {
        let mut client = connect(&world).await;
        prepare(&mut client).await;
        let root = token(&mut client, "root").await;
        let change = wire::AuthUserChangePasswordRequest {
            name: "few".into(),
            password: String::new(),
            hashed_password: BASE64_STANDARD.encode(hash),
        };
        let changed =
            call_as(&mut client, &[("token", &root)], "Auth/UserChangePassword", &change).await;
        let mut valid = Vec::new();
        for password in ["", "\0", "pw", "hashed"] {
            let login = wire::AuthenticateRequest { name: "few".into(), password: password.into() };
            if call_as(&mut client, &[], "Auth/Authenticate", &login).await.code == 0 {
                valid.push(password);
            }
        }
        (changed.code, valid)
    })
}

/// Regression test: a change without a password stored the hash of the empty password, which let
/// anyone log in.
#[test]
fn changing_to_an_empty_password_disables_password_login() {
    assert_eq!(change_password("empty-password", ""), (0, vec![]));
}

/// Regression test: the hash was ignored, so this also set the empty password.
#[test]
fn a_password_can_be_given_as_its_hash() {
    let hash = bcrypt::hash("hashed", 4).unwrap();
    assert_eq!(change_password("hashed-password", &hash), (0, vec!["hashed"]));
}

#[test]
fn a_malformed_or_overly_expensive_hash_changes_nothing() {
    let slow = bcrypt::hash("hashed", 4).unwrap().replacen("$04$", "$31$", 1);
    assert_eq!(change_password("malformed-hash", "no hash"), (3, vec!["pw"]));
    assert_eq!(change_password("slow-hash", &slow), (3, vec!["pw"]));
}

/// Regression test: an empty nested transaction with another client's ID and sequence number
/// returned that client's cached response.
#[test]
fn a_cached_response_is_only_returned_to_its_user() {
    let world = World::new("cached-response", 1);
    world.ready();
    world.run(async {
        let mut client = connect(&world).await;
        prepare(&mut client).await;
        let root = token(&mut client, "root").await;
        let none = token(&mut client, "none").await;
        let only = |request| wire::TxnRequest {
            success: vec![wire::RequestOp { request: Some(request) }],
            ..Default::default()
        };
        let replace =
            only(Operation::RequestPut(wire::PutRequest { prev_kv: true, ..put("b1", "x") }));
        let empty = only(Operation::RequestTxn(wire::TxnRequest::default()));
        let number = ("trimaran-number", "7.1");
        for (headers, txn, code, has_secret) in [
            (&[number, ("token", &root)][..], &replace, 0, true),
            (&[number], &empty, 3, false),
            (&[number, ("token", &none)], &empty, 0, false),
            (&[number, ("token", &root)], &replace, 0, true),
        ] {
            let done = call_as(&mut client, headers, "KV/Txn", txn).await;
            let found = String::from_utf8_lossy(&done.body).contains("leased");
            assert_eq!((done.code, found), (code, has_secret), "{done:?}");
        }
    });
}

/// Regression test: all but the first deletion failed with "revision of auth store is old".
#[test]
fn concurrent_role_deletions_all_succeed() {
    let world = World::new("roles-at-once", 1);
    world.ready();
    world.run(async {
        let mut client = connect(&world).await;
        let roles = (0..20).map(|number| format!("role-{number}"));
        for name in roles.clone() {
            done(&mut client, "RoleAdd", &wire::AuthRoleAddRequest { name }).await;
        }
        let mut responses = Vec::new();
        for role in roles {
            let delete = ("Auth/RoleDelete", frame(&wire::AuthRoleDeleteRequest { role }));
            for (call, body) in [delete, ("KV/Put", frame(&put("k", "v")))] {
                let head = request(&format!("/etcdserverpb.{call}")).body(()).unwrap();
                responses.push(send(&mut client, head, body).await);
            }
        }
        for response in responses {
            let done = outcome(response).await;
            assert_eq!(done.code, 0, "{done:?}");
        }
    });
}

/// A watch outlives its token, so this is the only way to end it.
#[test]
fn a_watch_ends_when_its_user_loses_the_permission_or_is_deleted() {
    let name = String::from("few");
    let role = String::from("few");
    let revoke = frame(&wire::AuthUserRevokeRoleRequest { name: name.clone(), role });
    let delete = frame(&wire::AuthUserDeleteRequest { name });
    for (call, change) in [("UserRevokeRole", revoke), ("UserDelete", delete)] {
        let world = World::new(call, 1);
        world.ready();
        world.run(async {
            let mut client = connect(&world).await;
            prepare(&mut client).await;
            let few = token(&mut client, "few").await;
            let root = token(&mut client, "root").await;
            let head = |path: &str, token| request(path).header("token", token).body(()).unwrap();
            let watch = head("/etcdserverpb.Watch/Watch", &few);
            let watch = send(&mut client, watch, frame(&create("a"))).await;
            let mut watch = watch.await.unwrap().into_body();
            let mut read = BytesMut::new();
            assert!(!next::<wire::WatchResponse>(&mut watch, &mut read).await.canceled);
            let change_path = format!("/etcdserverpb.Auth/{call}");
            let write = frame(&put("a", "secret"));
            for (path, body) in [(&*change_path, change), ("/etcdserverpb.KV/Put", write)] {
                assert_eq!(outcome(send(&mut client, head(path, &root), body).await).await.code, 0);
            }
            if call == "UserDelete" {
                // The token is no longer valid, so the whole stream ends.
                assert!(watch.data().await.is_none());
                assert_eq!(watch.trailers().await.unwrap().unwrap()["grpc-status"], "14");
                return;
            }
            let last: wire::WatchResponse = next(&mut watch, &mut read).await;
            assert!(last.canceled && last.events.is_empty(), "{call}: {last:?}");
        });
    }
}

#[test]
fn proxy_shares_a_watch_per_caller_and_cancels_it_on_role_revocation() {
    let world = World::new("shared-rights", 1);
    world.ready();
    let front = world.proxy(&world.proxy_config());
    world.run(async {
        let mut client = connect_to(front.0).await;
        prepare(&mut client).await;
        let few = token(&mut client, "few").await;
        let root = token(&mut client, "root").await;
        let mut watches = Vec::new();
        for token in [&root, &few, &few] {
            let head =
                request("/etcdserverpb.Watch/Watch").header("token", token).body(()).unwrap();
            let watch = send(&mut client, head, frame(&create("a"))).await;
            let mut watch = watch.await.unwrap().into_body();
            let mut read = BytesMut::new();
            assert!(!next::<wire::WatchResponse>(&mut watch, &mut read).await.canceled);
            watches.push((token == &few, watch, read));
        }
        front.until("upstream_watches", |it| it == [2]).await;
        let revoke = wire::AuthUserRevokeRoleRequest { name: "few".into(), role: "few".into() };
        let as_root = [("token", &*root)];
        assert_eq!(call_as(&mut client, &as_root, "Auth/UserRevokeRole", &revoke).await.code, 0);
        assert_eq!(call_as(&mut client, &as_root, "KV/Put", &put("a", "secret")).await.code, 0);
        for (is_revoked, mut watch, mut read) in watches {
            let last: wire::WatchResponse = next(&mut watch, &mut read).await;
            assert_eq!(
                (last.canceled, last.events.is_empty()),
                (is_revoked, is_revoked),
                "{last:?}"
            );
        }
    });
}
