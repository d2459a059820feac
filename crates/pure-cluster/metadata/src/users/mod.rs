//! Stores users, roles and permissions as part of the cluster metadata.
//!
//! The model follows the etcd Auth service. A user has roles, a role has permissions, and a
//! permission covers a key range in one keyspace. The role `root` permits everything. Passwords are
//! hashed before they reach this module.

mod encode;
pub mod grants;

use crate::protection::Protection;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::checksum::hash64;
use base::limits::{USER_NAME_BYTES_MAX, USERS_BYTES_MAX};
use base::{KeyspaceId, invariant};
use bytes::Bytes;
use grants::{Grant, RecentGrants};
pub use model::Need;
use model::digest::digest;

/// The name of both the superuser and the role that permits everything.
pub const ROOT: &[u8] = b"root";

/// The origin of a request. A caller from the network is [`Caller::Anonymous`] until it is
/// authenticated.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Caller {
    /// A client that has not authenticated.
    Anonymous,
    /// An authenticated user.
    User {
        /// The user name.
        name: Bytes,
        /// The auth revision ([`UsersResponse::Status`]) at which the user's token was issued, or
        /// `u64::MAX` if the user authenticated with a certificate.
        since: u64,
    },
    /// A client with a token from a data model that has its own tokens, such as Consul. It may only
    /// send requests to such a data model, which checks the token's permissions itself.
    Token {
        /// The name that identifies the token in the audit log. It is not a secret.
        name: Bytes,
    },
    /// A cluster node acting on its own behalf.
    Node,
    /// A client on a node's Unix socket. It has the permissions of `root`, whether or not
    /// authentication is enabled.
    Administrator,
}

impl Caller {
    /// The representation of [`Self::Administrator`] in log entries. It is `root` authenticated by
    /// certificate, which every release can decode.
    pub const ROOT_BY_CERTIFICATE: Self =
        Self::User { name: Bytes::from_static(ROOT), since: u64::MAX };

    /// A caller whose request was authorized by the ZooKeeper or Consul API in a cluster without
    /// users. No real user can have this name, so the request fails if authentication is enabled
    /// before it is applied.
    pub const PERMITTED_BY_API: Self =
        Self::User { name: Bytes::from_static(b"\0api"), since: u64::MAX };
}

/// The users and roles of the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Users {
    /// True if authentication is enabled. While it is, the user `root` has the role `root` (I240).
    enabled: bool,
    /// The protection level that applies while authentication is disabled. It is encoded separately
    /// by the metadata, from cluster version 2 on.
    pub(crate) protection: Protection,
    /// The order of the latest grants. It is encoded separately by the metadata.
    pub recent_grants: RecentGrants,
    /// The auth revision, which increases with every change.
    revision: u64,
    /// The number of changes as etcd counts them, which excludes no-ops and enabling
    /// authentication.
    changes: u64,
    /// The last revision at which a permission was revoked. At most `revision` (I240).
    restricted: u64,
    /// The token signing key, which is replaced whenever authentication is enabled. After a restore
    /// or the removal of a member, it is empty until the next login.
    secret: Bytes,
    /// The users, by name. Each of their roles either exists or is `root` (I240).
    pub users: BTreeMap<Bytes, User>,
    /// The permissions of each role, by role name.
    pub roles: BTreeMap<Bytes, BTreeMap<Scope, Access>>,
    /// The total size in bytes of all names, password hashes and key ranges. At most
    /// [`USERS_BYTES_MAX`] (I240).
    pub bytes: usize,
}

/// A user's credentials and roles.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct User {
    /// The password hash; `None` if the user authenticates only by certificate.
    pub password: Option<Bytes>,
    /// The names of the roles granted to the user.
    pub roles: BTreeSet<Bytes>,
    /// The auth revision before which tokens are invalid, because they were issued for an earlier
    /// password or an earlier user with the same name.
    pub since: u64,
}

/// The key range that a permission covers.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Scope {
    /// The keyspace that contains the range.
    pub keyspace: KeyspaceId,
    /// The first key in the range.
    pub key: Bytes,
    /// The exclusive end of the range. If empty, the range contains only `key`. If it is a single
    /// zero byte, the range contains all keys from `key` on.
    pub range_end: Bytes,
}

/// The type of access that a permission grants. The numeric values match etcd's.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub enum Access {
    Read = 0,
    Write = 1,
    ReadWrite = 2,
}

/// Grants a type of access to a key range.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Permission {
    /// The keys that the permission covers.
    pub scope: Scope,
    /// The type of access that is granted.
    pub access: Access,
}

/// A change to users or roles.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum UsersChange {
    /// Enables authentication.
    Enable {
        /// The token signing key: 32 random bytes.
        secret: Bytes,
    },
    /// Creates the user `root` and enables authentication. Has no effect if users or roles have
    /// ever been changed.
    Begin {
        /// The password hash for `root`.
        password: Bytes,
        /// The token signing key, as in `Enable`.
        secret: Bytes,
    },
    /// Sets the token signing key if authentication is enabled but there is no key, for example
    /// after a restore.
    SetSecret(Bytes),
    /// Disables authentication.
    Disable,
    /// Lowers the protection level to [`Protection::Open`].
    Open,
    /// Raises the protection level to [`Protection::ClosedExceptEtcd`].
    Close,
    /// Adds a user.
    AddUser {
        /// The user name.
        name: Bytes,
        /// The password hash; `None` if the user authenticates only by certificate.
        password: Option<Bytes>,
    },
    /// Deletes a user.
    DeleteUser(Bytes),
    /// Changes a user's password.
    ChangePassword {
        /// The user name.
        name: Bytes,
        /// The hash of the new password.
        password: Bytes,
    },
    /// Grants a role to a user.
    GrantRole {
        /// The user name.
        user: Bytes,
        /// The name of the role to grant.
        role: Bytes,
    },
    /// Revokes a role from a user.
    RevokeRole {
        /// The user name.
        user: Bytes,
        /// The name of the role to revoke.
        role: Bytes,
    },
    /// Adds a role.
    AddRole(Bytes),
    /// Deletes a role and revokes it from all users.
    DeleteRole(Bytes),
    /// Grants a permission to a role, replacing any with the same scope.
    GrantPermission {
        /// The role name.
        role: Bytes,
        /// The permission to grant.
        permission: Permission,
    },
    /// Revokes a permission from a role.
    RevokePermission {
        /// The role name.
        role: Bytes,
        /// The scope of the permission to revoke, which must match exactly.
        scope: Scope,
    },
}

/// A query about users or roles.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum UsersQuery {
    /// Returns whether authentication is enabled.
    Status,
    /// Returns the roles of a user.
    User(Bytes),
    /// Returns the names of all users.
    Users,
    /// Returns the permissions of a role in a keyspace.
    Role(Bytes, KeyspaceId),
    /// Returns the names of all roles.
    Roles,
    /// Returns the data needed to verify a user's password. Only nodes may send this query.
    Login(Bytes),
    /// Like `Login`, but also responds while authentication is disabled.
    Password(Bytes),
    /// Checks that the caller has the given permission, and returns no data.
    Right(Need<'static>),
    /// Checks that the caller may administer the node, and returns no data. This requires an
    /// administrator, unless the cluster is open.
    Administer,
}

/// The response to a change or query about users and roles.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum UsersResponse {
    /// The request succeeded.
    Done,
    /// The authentication status.
    Status {
        /// True if authentication is enabled.
        enabled: bool,
        /// The auth revision, which starts at 1 and increases by 1 with each change.
        revision: u64,
    },
    /// A sorted list of user or role names.
    Names(Vec<Bytes>),
    /// The permissions of a role, sorted by key.
    Permissions(Vec<Permission>),
    /// The data needed to verify a password.
    Login {
        /// The password hash, or `None` if the user has no password.
        password: Option<Bytes>,
        /// The auth revision to include in the token.
        revision: u64,
    },
}

impl UsersResponse {
    /// Returns true if this is the status of a cluster in which no user or role has ever been
    /// changed. [`UsersChange::Begin`] only has an effect in such a cluster.
    pub const fn is_untouched(&self) -> bool {
        matches!(self, Self::Status { revision: 1, .. })
    }
}

/// The reason why a change or query about users and roles failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UsersError {
    /// The user `root` does not exist.
    NoRoot,
    /// The user `root` does not have the role `root`.
    RootWithoutRole,
    /// The user name is empty or reserved.
    UserUnnamed,
    /// The user already exists.
    UserExists,
    /// The user does not exist.
    UserUnknown,
    /// The role name is empty or reserved.
    RoleUnnamed,
    /// The role already exists.
    RoleExists,
    /// The role does not exist.
    RoleUnknown,
    /// The user does not have that role.
    RoleNotGranted,
    /// The role does not have that permission.
    PermissionNotGranted,
    /// The key range is invalid, or the change would leave no administrator.
    Invalid,
    /// Authentication is disabled, so logging in is not possible.
    Disabled,
    /// A name is too long, or the total size of users and roles exceeds the limit.
    TooMany,
    /// The cluster cannot be opened, because a member's configuration would close it again or has
    /// not been reported yet.
    ClosedByMember,
}

/// The settings that a node needs to verify tokens.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Identity {
    /// Whether authentication is enabled.
    pub enabled: bool,
    /// The token signing key.
    pub secret: Bytes,
}

type Done = Result<(), UsersError>;

/// The effect of a change on permissions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Effect {
    /// Nothing changed.
    Nothing,
    /// No user lost a permission.
    Grants,
    /// A user may have lost a permission.
    Revokes,
}

impl Users {
    /// Returns true if authentication is enabled.
    pub const fn enabled(&self) -> bool {
        self.enabled
    }

    /// Returns the recorded protection level.
    pub const fn protection(&self) -> Protection {
        self.protection
    }

    /// Raises the protection level. This revokes permissions from anonymous callers, so it also
    /// advances the fence.
    pub(crate) fn close(&mut self, level: Protection) {
        if level > self.protection {
            self.protection = level;
            self.revision += 1;
            if !self.enabled {
                self.restricted = self.revision;
            }
        }
    }

    /// Returns the auth revision, which increases with every change.
    pub const fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns the last revision at which a permission was revoked.
    pub const fn restricted(&self) -> u64 {
        self.restricted
    }

    /// Returns the fence: the lowest auth revision at which a request may have been authorized. A
    /// request that was checked at an older revision may have missed a revocation.
    ///
    /// The fence is 0 in an open cluster with authentication disabled, where revocations have no
    /// effect.
    pub const fn fence(&self) -> u64 {
        if self.enabled || !matches!(self.protection, Protection::Open) {
            self.restricted
        } else {
            0
        }
    }

    /// Returns true if users and roles have never been changed.
    pub const fn is_untouched(&self) -> bool {
        self.changes == 0
    }

    /// Returns the settings needed to verify tokens.
    pub fn identity(&self) -> Identity {
        Identity { enabled: self.enabled, secret: self.secret.clone() }
    }

    /// Applies a change. A rejected or repeated change has no effect.
    pub fn apply(&mut self, change: UsersChange) -> Done {
        let switches = matches!(
            change,
            UsersChange::Enable { .. } | UsersChange::SetSecret(_) | UsersChange::Open
        );
        let effect = self.make(change)?;
        if effect != Effect::Nothing {
            self.revision += 1;
            self.changes += u64::from(!switches);
        }
        if effect == Effect::Revokes {
            self.restricted = self.revision;
        }
        Ok(())
    }

    fn make(&mut self, change: UsersChange) -> Result<Effect, UsersError> {
        match change {
            UsersChange::Enable { secret } => self.enable(secret),
            UsersChange::Begin { password, secret } => {
                let root = Bytes::from_static(ROOT);
                if !self.is_untouched() {
                    return Ok(Effect::Nothing);
                }
                self.add_user(root.clone(), Some(password))?;
                self.add_role(root.clone())?;
                self.grant_role(&root, root.clone())?;
                self.enable(secret)
            }
            UsersChange::SetSecret(secret) if self.enabled => self.enable(secret),
            UsersChange::SetSecret(_) => Err(UsersError::Disabled),
            UsersChange::Disable => {
                let before = core::mem::replace(&mut self.enabled, false);
                Ok(if before { Effect::Grants } else { Effect::Nothing })
            }
            UsersChange::Close => {
                // `close` advances the revision and the fence itself.
                self.close(Protection::ClosedExceptEtcd);
                Ok(Effect::Nothing)
            }
            UsersChange::Open => {
                let before = core::mem::take(&mut self.protection);
                Ok(if before == Protection::Open { Effect::Nothing } else { Effect::Grants })
            }
            UsersChange::AddUser { name, password } => self.add_user(name, password),
            UsersChange::DeleteUser(name) => {
                self.keep_root(&name)?;
                let user = self.users.remove(&name).ok_or(UsersError::UserUnknown)?;
                self.bytes -= user.bytes(&name);
                Ok(Effect::Revokes)
            }
            UsersChange::ChangePassword { name, password } => self.change_password(&name, password),
            UsersChange::GrantRole { user, role } => self.grant_role(&user, role),
            UsersChange::RevokeRole { user, role } => {
                if *role == *ROOT {
                    self.keep_root(&user)?;
                }
                let roles = &mut self.users.get_mut(&user).ok_or(UsersError::UserUnknown)?.roles;
                roles.remove(&role).then_some(()).ok_or(UsersError::RoleNotGranted)?;
                self.bytes -= cost(&role);
                Ok(Effect::Revokes)
            }
            UsersChange::AddRole(name) => self.add_role(name),
            UsersChange::DeleteRole(name) => {
                self.keep_root(&name)?;
                let role = self.roles.remove(&name).ok_or(UsersError::RoleUnknown)?;
                self.bytes -= cost(&name) + role.keys().map(Scope::cost).sum::<usize>();
                let had = self.users.values_mut().filter_map(|user| user.roles.take(&name));
                self.bytes -= had.count() * cost(&name);
                Ok(Effect::Revokes)
            }
            UsersChange::GrantPermission { role, permission } => {
                self.grant_permission(&role, permission)
            }
            UsersChange::RevokePermission { role, scope } => {
                let role = self.roles.get_mut(&role).ok_or(UsersError::RoleUnknown)?;
                role.remove(&scope).ok_or(UsersError::PermissionNotGranted)?;
                self.bytes -= scope.cost();
                Ok(Effect::Revokes)
            }
        }
    }

    /// Drops all permissions for a deleted keyspace, so that a new keyspace with the same name does
    /// not inherit them.
    pub fn forget_keyspace(&mut self, keyspace: KeyspaceId) {
        let mut freed = 0;
        for role in self.roles.values_mut() {
            let gone = role.keys().filter(|scope| scope.keyspace == keyspace);
            freed += gone.map(Scope::cost).sum::<usize>();
            role.retain(|scope, _| scope.keyspace != keyspace);
        }
        if freed > 0 {
            self.bytes -= freed;
            self.revision += 1;
            self.changes += 1;
            self.restricted = self.revision;
        }
    }

    pub(crate) const fn has_secret(&self) -> bool {
        !self.secret.is_empty()
    }

    /// Invalidates all tokens. The next login creates a new signing key.
    pub(crate) fn discard_secret(&mut self) {
        self.forget_secret();
        self.revision += 1;
    }

    /// Removes the token signing key. A backup must not contain the key, because it allows anyone
    /// to log in as any user.
    pub fn forget_secret(&mut self) {
        self.secret = Bytes::new();
    }

    fn enable(&mut self, secret: Bytes) -> Result<Effect, UsersError> {
        if self.enabled {
            // The key is missing after a restore, and after a member has been removed.
            let restored = self.secret.is_empty();
            if restored {
                self.secret = secret;
            }
            return Ok(if restored { Effect::Grants } else { Effect::Nothing });
        }
        let root = self.users.get(ROOT).ok_or(UsersError::NoRoot)?;
        root.roles.contains(ROOT).then_some(()).ok_or(UsersError::RootWithoutRole)?;
        self.enabled = true;
        self.secret = secret;
        Ok(Effect::Revokes)
    }

    fn add_user(&mut self, name: Bytes, password: Option<Bytes>) -> Result<Effect, UsersError> {
        check_name(&name, UsersError::UserUnnamed)?;
        if self.users.contains_key(&name) {
            return Err(UsersError::UserExists);
        }
        let user = User { password, roles: BTreeSet::new(), since: self.next() };
        self.reserve_bytes(user.bytes(&name))?;
        self.users.insert(name, user);
        Ok(Effect::Grants)
    }

    fn change_password(&mut self, name: &Bytes, password: Bytes) -> Result<Effect, UsersError> {
        let since = self.next();
        let user = self.users.get_mut(name).ok_or(UsersError::UserUnknown)?;
        if let Some(before) = &mut user.password {
            let bytes = self.bytes + password.len() - before.len();
            if bytes > USERS_BYTES_MAX {
                return Err(UsersError::TooMany);
            }
            self.bytes = bytes;
            *before = password;
        }
        user.since = since;
        Ok(Effect::Revokes)
    }

    fn grant_role(&mut self, name: &Bytes, role: Bytes) -> Result<Effect, UsersError> {
        let user = self.users.get(name).ok_or(UsersError::UserUnknown)?;
        if *role != *ROOT && !self.roles.contains_key(&role) {
            return Err(UsersError::RoleUnknown);
        }
        if user.roles.contains(&role) {
            return Ok(Effect::Nothing);
        }
        self.reserve_bytes(cost(&role))?;
        self.users.entry(name.clone()).or_default().roles.insert(role);
        Ok(Effect::Grants)
    }

    fn add_role(&mut self, name: Bytes) -> Result<Effect, UsersError> {
        check_name(&name, UsersError::RoleUnnamed)?;
        if self.roles.contains_key(&name) {
            return Err(UsersError::RoleExists);
        }
        self.reserve_bytes(cost(&name))?;
        self.roles.insert(name, BTreeMap::new());
        Ok(Effect::Grants)
    }

    fn grant_permission(&mut self, name: &Bytes, new: Permission) -> Result<Effect, UsersError> {
        let Permission { scope, access } = new;
        if !scope.is_range() {
            return Err(UsersError::Invalid);
        }
        let before = self.roles.get(name).ok_or(UsersError::RoleUnknown)?.get(&scope).copied();
        if before.is_none() {
            self.reserve_bytes(scope.cost())?;
        }
        self.roles.entry(name.clone()).or_default().insert(scope, access);
        Ok(match before {
            None => Effect::Grants,
            Some(before) if before == access => Effect::Nothing,
            // The new access type replaces the old one, and may be narrower.
            Some(_) => Effect::Revokes,
        })
    }

    fn reserve_bytes(&mut self, bytes: usize) -> Done {
        if self.bytes + bytes > USERS_BYTES_MAX {
            return Err(UsersError::TooMany);
        }
        self.bytes += bytes;
        Ok(())
    }

    /// Returns the revision that [`UsersResponse::Status`] will report after the current change.
    const fn next(&self) -> u64 {
        self.shown() + 1
    }

    const fn shown(&self) -> u64 {
        self.changes + 1
    }

    /// Rejects the removal of the user or role `root` while authentication is enabled.
    fn keep_root(&self, name: &[u8]) -> Done {
        if self.enabled && name == ROOT { Err(UsersError::Invalid) } else { Ok(()) }
    }

    /// Checks the invariants, and panics if one is violated.
    pub(crate) fn validate(&self) {
        let users: usize = self.users.iter().map(|(name, user)| user.bytes(name)).sum();
        let roles: usize = self.roles.keys().map(cost).sum();
        let scopes: usize = self.roles.values().flat_map(BTreeMap::keys).map(Scope::cost).sum();
        invariant!(I240, self.bytes == users + roles + scopes && self.bytes <= USERS_BYTES_MAX);
        invariant!(I240, self.restricted <= self.revision && self.changes <= self.revision);
        invariant!(
            I240,
            !self.enabled || self.users.get(ROOT).is_some_and(|it| it.roles.contains(ROOT))
        );
        for user in self.users.values() {
            invariant!(I240, user.since <= self.shown());
            invariant!(
                I240,
                user.roles.iter().all(|it| **it == *ROOT || self.roles.contains_key(it))
            );
        }
    }

    /// Executes a query. The caller's permission to send it is checked elsewhere.
    pub fn query(&self, query: &UsersQuery) -> Result<UsersResponse, UsersError> {
        let names = |names: &mut dyn Iterator<Item = &Bytes>| {
            UsersResponse::Names(names.cloned().collect())
        };
        Ok(match query {
            UsersQuery::Status => {
                UsersResponse::Status { enabled: self.enabled, revision: self.shown() }
            }
            UsersQuery::User(name) => {
                names(&mut self.users.get(name).ok_or(UsersError::UserUnknown)?.roles.iter())
            }
            UsersQuery::Users => names(&mut self.users.keys()),
            UsersQuery::Role(name, keyspace)
                if **name == *ROOT && self.roles.contains_key(name) =>
            {
                let key = Bytes::new();
                let range_end = Bytes::from_static(&[0]);
                let scope = Scope { keyspace: *keyspace, key, range_end };
                UsersResponse::Permissions([Permission { scope, access: Access::ReadWrite }].into())
            }
            UsersQuery::Role(name, keyspace) => {
                let role = self.roles.get(name).ok_or(UsersError::RoleUnknown)?.iter();
                let there = role.filter(|(scope, _)| scope.keyspace == *keyspace);
                let permission = |(scope, access): (&Scope, &Access)| Permission {
                    scope: scope.clone(),
                    access: *access,
                };
                UsersResponse::Permissions(there.map(permission).collect())
            }
            UsersQuery::Roles => names(&mut self.roles.keys()),
            UsersQuery::Right(_) | UsersQuery::Administer => UsersResponse::Done,
            UsersQuery::Login(_) if !self.enabled => return Err(UsersError::Disabled),
            UsersQuery::Login(name) | UsersQuery::Password(name) => {
                let user = self.users.get(name).ok_or(UsersError::UserUnknown)?;
                UsersResponse::Login { password: user.password.clone(), revision: self.shown() }
            }
        })
    }
}

/// Returns the accounted size of a name or hash in bytes, including overhead.
const fn cost(bytes: &Bytes) -> usize {
    bytes.len() + 16
}

impl User {
    fn bytes(&self, name: &Bytes) -> usize {
        cost(name)
            + self.password.as_ref().map_or(0, Bytes::len)
            + self.roles.iter().map(cost).sum::<usize>()
    }
}

impl Scope {
    /// Returns the grant of a permission for this scope to `role`.
    #[must_use]
    pub fn grant_to(&self, role: &[u8]) -> Grant {
        Grant(digest(&[hash64(role), self.keyspace.0, hash64(&self.key), hash64(&self.range_end)]))
    }

    const fn cost(&self) -> usize {
        cost(&self.key) + self.range_end.len()
    }

    /// Returns true if the scope is a valid, non-empty key range.
    fn is_range(&self) -> bool {
        let ends = self.range_end.is_empty() || *self.range_end == [0] || self.key < self.range_end;
        !self.key.is_empty() && ends
    }
}

fn check_name(name: &Bytes, unnamed: UsersError) -> Done {
    match name.len() {
        // Names that start with a zero byte are reserved for internal requests.
        _ if name.starts_with(&[0]) => Err(unnamed),
        0 => Err(unnamed),
        1..=USER_NAME_BYTES_MAX => Ok(()),
        _ => Err(UsersError::TooMany),
    }
}

impl UsersChange {
    /// Returns true if the purpose of this change is to revoke permissions. Note that a grant can
    /// also revoke permissions, by narrowing an earlier grant.
    #[must_use]
    pub const fn is_revocation(&self) -> bool {
        !matches!(
            self,
            Self::AddUser { .. }
                | Self::AddRole(_)
                | Self::GrantRole { .. }
                | Self::GrantPermission { .. }
                | Self::Disable
                | Self::Open
                | Self::Close
        )
    }
}
