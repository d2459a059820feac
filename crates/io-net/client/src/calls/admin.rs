//! Implements the unary calls outside the key-value API, and specifies which of them are safe to
//! retry.

use crate::calls::send::Call;
use crate::client::Client;
use crate::error::Error;
use crate::retry::call::metadata_value;
use client_core::Repeat;
use proto::client::{
    AuthClient, BackupsClient, ClusterClient, EncryptionClient, EventsClient, KeyspacesClient,
    KvClient, LeaseClient, MaintenanceClient, UpgradesClient,
};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::metadata::{IDENTITY, PROTOCOL};
use proto::{etcdserverpb as wire, trimaranpb as own};
use tonic::Response;

/// Implements [`Call`] for each listed request. Each row starts with the call's [`Repeat`] policy:
/// `SlowRead` if the call is idempotent, and `IfDeclined` otherwise.
macro_rules! calls {
    ($($(#[$doc:meta])* $repeat:ident $stub:ident::$method:ident($request:ty) -> $response:ty;)+) => {$(
        $(#[$doc])*
        impl Call for $request {
            type Response = $response;

            async fn send(self, client: &Client) -> Result<$response, Error> {
                client.unary(Repeat::$repeat, rpc!($stub::$method(Clone::clone(&self)))).await
            }
        }
    )+};
}

/// Implements [`Call`] for membership changes, which wait until the consensus groups have applied
/// the change.
macro_rules! membership_changes {
    ($($(#[$doc:meta])* $stub:ident::$method:ident($request:ty) -> $response:ty;)+) => {$(
        $(#[$doc])*
        impl Call for $request {
            type Response = $response;

            async fn send(self, client: &Client) -> Result<$response, Error> {
                client.change_members(rpc!($stub::$method(Clone::clone(&self)))).await
            }
        }
    )+};
}

membership_changes! {
    /// Removes a member permanently.
    ClusterClient::member_remove(wire::MemberRemoveRequest) -> wire::MemberRemoveResponse;
    /// Promotes a learner to a voter.
    ClusterClient::member_promote(wire::MemberPromoteRequest) -> wire::MemberPromoteResponse;
    /// Starts or cancels draining a member. Draining moves the member's shards to other members.
    KeyspacesClient::drain(own::DrainRequest) -> own::KeyspacesResponse;
}

calls! {
    /// Lists the members. This works without a leader unless `linearizable` is set.
    SlowRead ClusterClient::member_list(wire::MemberListRequest) -> wire::MemberListResponse;
    /// Adds a member to the cluster. Start the new member afterwards.
    IfDeclined ClusterClient::member_add(wire::MemberAddRequest) -> wire::MemberAddResponse;
    /// Updates a member's peer URLs.
    IfDeclined ClusterClient::member_update(wire::MemberUpdateRequest) -> wire::MemberUpdateResponse;

    /// Grants a lease. The server picks an ID if none is given. Unlike [`Client::lease`], this does
    /// not keep the lease alive.
    IfDeclined LeaseClient::lease_grant(wire::LeaseGrantRequest) -> wire::LeaseGrantResponse;
    /// Revokes a lease and deletes its keys.
    IfDeclined LeaseClient::lease_revoke(wire::LeaseRevokeRequest) -> wire::LeaseRevokeResponse;
    /// Returns the remaining TTL of a lease and its attached keys.
    SlowRead LeaseClient::lease_time_to_live(wire::LeaseTimeToLiveRequest) -> wire::LeaseTimeToLiveResponse;
    /// Lists all leases.
    SlowRead LeaseClient::lease_leases(wire::LeaseLeasesRequest) -> wire::LeaseLeasesResponse;

    /// Discards the history before a revision.
    IfDeclined KvClient::compact(wire::CompactionRequest) -> wire::CompactionResponse;
    /// Releases unused space on the responding member.
    IfDeclined MaintenanceClient::defragment(wire::DefragmentRequest) -> wire::DefragmentResponse;
    /// Computes a hash of the responding member's history up to `revision`, or up to the latest
    /// revision if it is 0.
    SlowRead MaintenanceClient::hash_kv(wire::HashKvRequest) -> wire::HashKvResponse;
    /// Transfers leadership. The request must be sent to the leader.
    IfDeclined MaintenanceClient::move_leader(wire::MoveLeaderRequest) -> wire::MoveLeaderResponse;

    /// Enables authentication.
    IfDeclined AuthClient::auth_enable(wire::AuthEnableRequest) -> wire::AuthEnableResponse;
    /// Disables authentication.
    IfDeclined AuthClient::auth_disable(wire::AuthDisableRequest) -> wire::AuthDisableResponse;
    /// Returns whether authentication is enabled.
    SlowRead AuthClient::auth_status(wire::AuthStatusRequest) -> wire::AuthStatusResponse;
    /// Adds a user.
    IfDeclined AuthClient::user_add(wire::AuthUserAddRequest) -> wire::AuthUserAddResponse;
    /// Returns the roles of a user.
    SlowRead AuthClient::user_get(wire::AuthUserGetRequest) -> wire::AuthUserGetResponse;
    /// Lists all users.
    SlowRead AuthClient::user_list(wire::AuthUserListRequest) -> wire::AuthUserListResponse;
    /// Deletes a user.
    IfDeclined AuthClient::user_delete(wire::AuthUserDeleteRequest) -> wire::AuthUserDeleteResponse;
    /// Changes a user's password.
    IfDeclined AuthClient::user_change_password(wire::AuthUserChangePasswordRequest) -> wire::AuthUserChangePasswordResponse;
    /// Grants a role to a user.
    IfDeclined AuthClient::user_grant_role(wire::AuthUserGrantRoleRequest) -> wire::AuthUserGrantRoleResponse;
    /// Revokes a role from a user. The revocation is in effect on all members by the time the call
    /// returns.
    IfDeclined AuthClient::user_revoke_role(wire::AuthUserRevokeRoleRequest) -> wire::AuthUserRevokeRoleResponse;
    /// Adds a role.
    IfDeclined AuthClient::role_add(wire::AuthRoleAddRequest) -> wire::AuthRoleAddResponse;
    /// Returns the permissions of a role in this keyspace.
    SlowRead AuthClient::role_get(wire::AuthRoleGetRequest) -> wire::AuthRoleGetResponse;
    /// Lists all roles.
    SlowRead AuthClient::role_list(wire::AuthRoleListRequest) -> wire::AuthRoleListResponse;
    /// Deletes a role.
    IfDeclined AuthClient::role_delete(wire::AuthRoleDeleteRequest) -> wire::AuthRoleDeleteResponse;
    /// Grants a role a permission in this keyspace.
    IfDeclined AuthClient::role_grant_permission(wire::AuthRoleGrantPermissionRequest) -> wire::AuthRoleGrantPermissionResponse;
    /// Revokes a permission from a role.
    IfDeclined AuthClient::role_revoke_permission(wire::AuthRoleRevokePermissionRequest) -> wire::AuthRoleRevokePermissionResponse;

    /// Lists the keyspaces other than `default`, along with the responding member's replicas of
    /// them. If `serializable` is set, the call works without a leader but may return stale data.
    SlowRead KeyspacesClient::list(own::ListKeyspacesRequest) -> own::KeyspacesResponse;
    /// Creates a keyspace. The response lists all keyspaces.
    IfDeclined KeyspacesClient::create(own::CreateKeyspaceRequest) -> own::KeyspacesResponse;
    /// Deletes a keyspace and all of its data.
    IfDeclined KeyspacesClient::remove(own::RemoveKeyspaceRequest) -> own::KeyspacesResponse;
    /// Puts a member into maintenance, or takes it out. A member in maintenance keeps its vote and
    /// its shards no matter how long it is down.
    IfDeclined KeyspacesClient::offline(own::OfflineRequest) -> own::KeyspacesResponse;
    /// Sets the number of replicas per shard for a keyspace.
    IfDeclined KeyspacesClient::replicate(own::ReplicateRequest) -> own::KeyspacesResponse;
    /// Sets the storage quota of a keyspace in bytes, summed over its shards. 0 uses the members'
    /// `--quota-backend-bytes` setting.
    IfDeclined KeyspacesClient::set_quota(own::SetQuotaRequest) -> own::KeyspacesResponse;
    /// Assigns the shard of `group` to `members`.
    IfDeclined KeyspacesClient::place(own::PlaceRequest) -> own::KeyspacesResponse;
    /// Starts rebuilding a keyspace onto new shards. The response describes the rebuild.
    IfDeclined KeyspacesClient::begin_rebuild(own::BeginRebuildRequest) -> own::KeyspacesResponse;
    /// Performs a dry run of a rebuild. Fails if the new shards would not fit on the members.
    SlowRead KeyspacesClient::check_rebuild(own::CheckRebuildRequest) -> own::KeyspacesResponse;
    /// Uploads part of a backup to the new shards of a rebuild.
    SlowRead KeyspacesClient::upload(own::UploadRequest) -> own::UploadResponse;
    /// Marks the upload for a rebuild as complete.
    SlowRead KeyspacesClient::end_upload(own::EndUploadRequest) -> own::KeyspacesResponse;
    /// Cancels a rebuild, unless the keyspace has already switched to its new shards.
    SlowRead KeyspacesClient::cancel_rebuild(own::CancelRebuildRequest) -> own::KeyspacesResponse;
    /// Ends the lock delay that follows the restore or recovery of a keyspace.
    SlowRead KeyspacesClient::allow_locks(own::AllowLocksRequest) -> own::AllowLocksResponse;
    SlowRead KeyspacesClient::open(own::OpenClusterRequest) -> own::OpenClusterResponse;
    /// Notifies the responding member that a complete backup has been stored.
    SlowRead BackupsClient::confirm(own::ConfirmBackupRequest) -> own::ConfirmBackupResponse;
    /// Returns the cluster version, and the versions that each member supports.
    SlowRead UpgradesClient::status(own::UpgradeStatusRequest) -> own::UpgradeStatusResponse;
    /// Raises the cluster version, if every member supports the new one. This cannot be undone.
    IfDeclined UpgradesClient::finish(own::FinishUpgradeRequest) -> own::FinishUpgradeResponse;
    /// Rotates the encryption keys of the responding member's data directory.
    IfDeclined EncryptionClient::rotate(own::RotateKeysRequest) -> own::EncryptionState;
    /// Returns the recent events of the responding member.
    SlowRead EventsClient::recent(own::RecentEventsRequest) -> own::RecentEventsResponse;
}

/// Lists, raises or clears alarms.
impl Call for wire::AlarmRequest {
    type Response = wire::AlarmResponse;

    async fn send(self, client: &Client) -> Result<Self::Response, Error> {
        let is_read = self.action() == AlarmAction::Get;
        let repeat = if is_read { Repeat::SlowRead } else { Repeat::IfDeclined };
        client.unary(repeat, rpc!(MaintenanceClient::alarm(self))).await
    }
}

/// The response to a [`wire::StatusRequest`].
#[derive(Clone, Debug)]
pub struct MemberStatus {
    /// The standard etcd status response.
    pub response: wire::StatusResponse,
    /// The consensus protocol. `None` for etcd servers, which do not report it.
    pub protocol: Option<String>,
    /// The random identity of the cluster, if it has one. It distinguishes clusters that were
    /// bootstrapped with the same flags.
    pub identity: Option<String>,
}

/// Returns the status of the responding member. Works without a leader. To query a specific member,
/// create a client with only that endpoint.
impl Call for wire::StatusRequest {
    type Response = MemberStatus;

    async fn send(self, client: &Client) -> Result<MemberStatus, Error> {
        let call = |connection| async move {
            let response = MaintenanceClient::new(connection).status(self).await?;
            let protocol = metadata_value(&response, PROTOCOL);
            let identity = metadata_value(&response, IDENTITY);
            Ok(Response::new(MemberStatus { response: response.into_inner(), protocol, identity }))
        };
        client.unary(Repeat::SlowRead, call).await
    }
}

impl Client {
    /// Logs in and returns an auth token for HTTP requests. Returns `None` if no user is configured
    /// or authentication is disabled.
    #[doc(hidden)]
    pub async fn auth_token(&self) -> Result<Option<String>, Error> {
        // Every attempt logs in first, so an empty call is enough.
        self.unary(Repeat::SlowRead, |_| async { Ok(Response::new(())) }).await?;
        Ok(self.context.metadata.token().and_then(|it| Some(it.to_str().ok()?.to_owned())))
    }
}
