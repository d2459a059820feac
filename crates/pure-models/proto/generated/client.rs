stub!(AuthClient {
    unary auth_enable("/etcdserverpb.Auth/AuthEnable", crate::etcdserverpb::AuthEnableRequest) -> crate::etcdserverpb::AuthEnableResponse;
    unary auth_disable("/etcdserverpb.Auth/AuthDisable", crate::etcdserverpb::AuthDisableRequest) -> crate::etcdserverpb::AuthDisableResponse;
    unary auth_status("/etcdserverpb.Auth/AuthStatus", crate::etcdserverpb::AuthStatusRequest) -> crate::etcdserverpb::AuthStatusResponse;
    unary authenticate("/etcdserverpb.Auth/Authenticate", crate::etcdserverpb::AuthenticateRequest) -> crate::etcdserverpb::AuthenticateResponse;
    unary user_add("/etcdserverpb.Auth/UserAdd", crate::etcdserverpb::AuthUserAddRequest) -> crate::etcdserverpb::AuthUserAddResponse;
    unary user_get("/etcdserverpb.Auth/UserGet", crate::etcdserverpb::AuthUserGetRequest) -> crate::etcdserverpb::AuthUserGetResponse;
    unary user_list("/etcdserverpb.Auth/UserList", crate::etcdserverpb::AuthUserListRequest) -> crate::etcdserverpb::AuthUserListResponse;
    unary user_delete("/etcdserverpb.Auth/UserDelete", crate::etcdserverpb::AuthUserDeleteRequest) -> crate::etcdserverpb::AuthUserDeleteResponse;
    unary user_change_password("/etcdserverpb.Auth/UserChangePassword", crate::etcdserverpb::AuthUserChangePasswordRequest) -> crate::etcdserverpb::AuthUserChangePasswordResponse;
    unary user_grant_role("/etcdserverpb.Auth/UserGrantRole", crate::etcdserverpb::AuthUserGrantRoleRequest) -> crate::etcdserverpb::AuthUserGrantRoleResponse;
    unary user_revoke_role("/etcdserverpb.Auth/UserRevokeRole", crate::etcdserverpb::AuthUserRevokeRoleRequest) -> crate::etcdserverpb::AuthUserRevokeRoleResponse;
    unary role_add("/etcdserverpb.Auth/RoleAdd", crate::etcdserverpb::AuthRoleAddRequest) -> crate::etcdserverpb::AuthRoleAddResponse;
    unary role_get("/etcdserverpb.Auth/RoleGet", crate::etcdserverpb::AuthRoleGetRequest) -> crate::etcdserverpb::AuthRoleGetResponse;
    unary role_list("/etcdserverpb.Auth/RoleList", crate::etcdserverpb::AuthRoleListRequest) -> crate::etcdserverpb::AuthRoleListResponse;
    unary role_delete("/etcdserverpb.Auth/RoleDelete", crate::etcdserverpb::AuthRoleDeleteRequest) -> crate::etcdserverpb::AuthRoleDeleteResponse;
    unary role_grant_permission("/etcdserverpb.Auth/RoleGrantPermission", crate::etcdserverpb::AuthRoleGrantPermissionRequest) -> crate::etcdserverpb::AuthRoleGrantPermissionResponse;
    unary role_revoke_permission("/etcdserverpb.Auth/RoleRevokePermission", crate::etcdserverpb::AuthRoleRevokePermissionRequest) -> crate::etcdserverpb::AuthRoleRevokePermissionResponse;
});
stub!(ClusterClient {
    unary member_add("/etcdserverpb.Cluster/MemberAdd", crate::etcdserverpb::MemberAddRequest) -> crate::etcdserverpb::MemberAddResponse;
    unary member_remove("/etcdserverpb.Cluster/MemberRemove", crate::etcdserverpb::MemberRemoveRequest) -> crate::etcdserverpb::MemberRemoveResponse;
    unary member_update("/etcdserverpb.Cluster/MemberUpdate", crate::etcdserverpb::MemberUpdateRequest) -> crate::etcdserverpb::MemberUpdateResponse;
    unary member_list("/etcdserverpb.Cluster/MemberList", crate::etcdserverpb::MemberListRequest) -> crate::etcdserverpb::MemberListResponse;
    unary member_promote("/etcdserverpb.Cluster/MemberPromote", crate::etcdserverpb::MemberPromoteRequest) -> crate::etcdserverpb::MemberPromoteResponse;
});
stub!(ElectionClient {
    unary campaign("/v3electionpb.Election/Campaign", crate::v3electionpb::CampaignRequest) -> crate::v3electionpb::CampaignResponse;
    unary proclaim("/v3electionpb.Election/Proclaim", crate::v3electionpb::ProclaimRequest) -> crate::v3electionpb::ProclaimResponse;
    unary leader("/v3electionpb.Election/Leader", crate::v3electionpb::LeaderRequest) -> crate::v3electionpb::LeaderResponse;
    server_stream observe("/v3electionpb.Election/Observe", crate::v3electionpb::LeaderRequest) -> crate::v3electionpb::LeaderResponse;
    unary resign("/v3electionpb.Election/Resign", crate::v3electionpb::ResignRequest) -> crate::v3electionpb::ResignResponse;
});
stub!(HealthClient {
    unary check("/grpc.health.v1.Health/Check", crate::health::HealthCheckRequest) -> crate::health::HealthCheckResponse;
    server_stream watch("/grpc.health.v1.Health/Watch", crate::health::HealthCheckRequest) -> crate::health::HealthCheckResponse;
});
stub!(KvClient {
    unary range("/etcdserverpb.KV/Range", crate::etcdserverpb::RangeRequest) -> crate::etcdserverpb::RangeResponse;
    server_stream range_stream("/etcdserverpb.KV/RangeStream", crate::etcdserverpb::RangeRequest) -> crate::etcdserverpb::RangeStreamResponse;
    unary put("/etcdserverpb.KV/Put", crate::etcdserverpb::PutRequest) -> crate::etcdserverpb::PutResponse;
    unary delete_range("/etcdserverpb.KV/DeleteRange", crate::etcdserverpb::DeleteRangeRequest) -> crate::etcdserverpb::DeleteRangeResponse;
    unary txn("/etcdserverpb.KV/Txn", crate::etcdserverpb::TxnRequest) -> crate::etcdserverpb::TxnResponse;
    unary compact("/etcdserverpb.KV/Compact", crate::etcdserverpb::CompactionRequest) -> crate::etcdserverpb::CompactionResponse;
});
stub!(LeaseClient {
    unary lease_grant("/etcdserverpb.Lease/LeaseGrant", crate::etcdserverpb::LeaseGrantRequest) -> crate::etcdserverpb::LeaseGrantResponse;
    unary lease_revoke("/etcdserverpb.Lease/LeaseRevoke", crate::etcdserverpb::LeaseRevokeRequest) -> crate::etcdserverpb::LeaseRevokeResponse;
    bidi_stream lease_keep_alive("/etcdserverpb.Lease/LeaseKeepAlive", crate::etcdserverpb::LeaseKeepAliveRequest) -> crate::etcdserverpb::LeaseKeepAliveResponse;
    unary lease_time_to_live("/etcdserverpb.Lease/LeaseTimeToLive", crate::etcdserverpb::LeaseTimeToLiveRequest) -> crate::etcdserverpb::LeaseTimeToLiveResponse;
    unary lease_leases("/etcdserverpb.Lease/LeaseLeases", crate::etcdserverpb::LeaseLeasesRequest) -> crate::etcdserverpb::LeaseLeasesResponse;
});
stub!(LockClient {
    unary lock("/v3lockpb.Lock/Lock", crate::v3lockpb::LockRequest) -> crate::v3lockpb::LockResponse;
    unary unlock("/v3lockpb.Lock/Unlock", crate::v3lockpb::UnlockRequest) -> crate::v3lockpb::UnlockResponse;
});
stub!(MaintenanceClient {
    unary alarm("/etcdserverpb.Maintenance/Alarm", crate::etcdserverpb::AlarmRequest) -> crate::etcdserverpb::AlarmResponse;
    unary status("/etcdserverpb.Maintenance/Status", crate::etcdserverpb::StatusRequest) -> crate::etcdserverpb::StatusResponse;
    unary defragment("/etcdserverpb.Maintenance/Defragment", crate::etcdserverpb::DefragmentRequest) -> crate::etcdserverpb::DefragmentResponse;
    unary hash("/etcdserverpb.Maintenance/Hash", crate::etcdserverpb::HashRequest) -> crate::etcdserverpb::HashResponse;
    unary hash_kv("/etcdserverpb.Maintenance/HashKV", crate::etcdserverpb::HashKvRequest) -> crate::etcdserverpb::HashKvResponse;
    server_stream snapshot("/etcdserverpb.Maintenance/Snapshot", crate::etcdserverpb::SnapshotRequest) -> crate::etcdserverpb::SnapshotResponse;
    unary move_leader("/etcdserverpb.Maintenance/MoveLeader", crate::etcdserverpb::MoveLeaderRequest) -> crate::etcdserverpb::MoveLeaderResponse;
    unary downgrade("/etcdserverpb.Maintenance/Downgrade", crate::etcdserverpb::DowngradeRequest) -> crate::etcdserverpb::DowngradeResponse;
});
stub!(WatchClient {
    bidi_stream watch("/etcdserverpb.Watch/Watch", crate::etcdserverpb::WatchRequest) -> crate::etcdserverpb::WatchResponse;
});
stub!(BackupsClient {
    server_stream save("/trimaranpb.Backups/Save", crate::trimaranpb::SaveRequest) -> crate::etcdserverpb::SnapshotResponse;
    unary confirm("/trimaranpb.Backups/Confirm", crate::trimaranpb::ConfirmBackupRequest) -> crate::trimaranpb::ConfirmBackupResponse;
});
stub!(EncryptionClient {
    unary rotate("/trimaranpb.Encryption/Rotate", crate::trimaranpb::RotateKeysRequest) -> crate::trimaranpb::EncryptionState;
});
stub!(EventsClient {
    unary recent("/trimaranpb.Events/Recent", crate::trimaranpb::RecentEventsRequest) -> crate::trimaranpb::RecentEventsResponse;
});
stub!(KeyspacesClient {
    unary create("/trimaranpb.Keyspaces/Create", crate::trimaranpb::CreateKeyspaceRequest) -> crate::trimaranpb::KeyspacesResponse;
    unary remove("/trimaranpb.Keyspaces/Remove", crate::trimaranpb::RemoveKeyspaceRequest) -> crate::trimaranpb::KeyspacesResponse;
    unary list("/trimaranpb.Keyspaces/List", crate::trimaranpb::ListKeyspacesRequest) -> crate::trimaranpb::KeyspacesResponse;
    unary drain("/trimaranpb.Keyspaces/Drain", crate::trimaranpb::DrainRequest) -> crate::trimaranpb::KeyspacesResponse;
    unary offline("/trimaranpb.Keyspaces/Offline", crate::trimaranpb::OfflineRequest) -> crate::trimaranpb::KeyspacesResponse;
    unary replicate("/trimaranpb.Keyspaces/Replicate", crate::trimaranpb::ReplicateRequest) -> crate::trimaranpb::KeyspacesResponse;
    unary set_quota("/trimaranpb.Keyspaces/SetQuota", crate::trimaranpb::SetQuotaRequest) -> crate::trimaranpb::KeyspacesResponse;
    unary place("/trimaranpb.Keyspaces/Place", crate::trimaranpb::PlaceRequest) -> crate::trimaranpb::KeyspacesResponse;
    unary begin_rebuild("/trimaranpb.Keyspaces/BeginRebuild", crate::trimaranpb::BeginRebuildRequest) -> crate::trimaranpb::KeyspacesResponse;
    unary check_rebuild("/trimaranpb.Keyspaces/CheckRebuild", crate::trimaranpb::CheckRebuildRequest) -> crate::trimaranpb::KeyspacesResponse;
    unary upload("/trimaranpb.Keyspaces/Upload", crate::trimaranpb::UploadRequest) -> crate::trimaranpb::UploadResponse;
    unary end_upload("/trimaranpb.Keyspaces/EndUpload", crate::trimaranpb::EndUploadRequest) -> crate::trimaranpb::KeyspacesResponse;
    unary cancel_rebuild("/trimaranpb.Keyspaces/CancelRebuild", crate::trimaranpb::CancelRebuildRequest) -> crate::trimaranpb::KeyspacesResponse;
    unary allow_locks("/trimaranpb.Keyspaces/AllowLocks", crate::trimaranpb::AllowLocksRequest) -> crate::trimaranpb::AllowLocksResponse;
    unary open("/trimaranpb.Keyspaces/Open", crate::trimaranpb::OpenClusterRequest) -> crate::trimaranpb::OpenClusterResponse;
});
stub!(UpgradesClient {
    unary status("/trimaranpb.Upgrades/Status", crate::trimaranpb::UpgradeStatusRequest) -> crate::trimaranpb::UpgradeStatusResponse;
    unary finish("/trimaranpb.Upgrades/Finish", crate::trimaranpb::FinishUpgradeRequest) -> crate::trimaranpb::FinishUpgradeResponse;
});
