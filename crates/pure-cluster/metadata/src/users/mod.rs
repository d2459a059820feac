//! Stores users, roles and permissions as part of the cluster metadata.
//!
//! The rules are those of etcd's Auth service. A role holds permissions, a permission covers a key range of one
//! keyspace, and the role `root` permits everything. Passwords arrive already hashed.

mod encode;

use crate::protection::Protection;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::limits::{USER_NAME_BYTES_MAX, USERS_BYTES_MAX};
use base::{KeyspaceId, invariant};
use bytes::Bytes;
pub use model::Need;

/// The user, and the role, that may do everything.
pub const ROOT: &[u8] = b"root";

/// The origin of a request. A caller from the network is [`Caller::Anonymous`] until it is authenticated.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Caller {
    /// A client that is not authenticated.
    Anonymous,
    /// A user.
    User {
        /// Its name.
        name: Bytes,
        /// The auth revision ([`UsersResponse::Status`]) at which the token was issued; `u64::MAX` for a
        /// certificate, which has none.
        since: u64,
    },
    /// The holder of a token of a data model that has its own, such as Consul's. It may only send requests of such a data
    /// model, which checks the token's rights.
    Token {
        /// What the audit log calls it. It is not a secret.
        name: Bytes,
    },
    /// A cluster node acting on its own behalf.
    Node,
    /// A caller at the Unix socket of a node. It has the rights of `root`, with or without users.
    Administrator,
}

impl Caller {
    /// How entries name [`Self::Administrator`]: as `root` with a certificate, which every release reads.
    pub const ROOT_BY_CERTIFICATE: Self =
        Self::User { name: Bytes::from_static(ROOT), since: u64::MAX };

    /// A caller whose request ZooKeeper's or Consul's API has permitted in a cluster without users. No user can have
    /// this name, so the request fails if authentication is enabled first.
    pub const PERMITTED_BY_API: Self =
        Self::User { name: Bytes::from_static(b"\0api"), since: u64::MAX };
}

/// The users and roles of the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Users {
    /// While it is set, the user `root` has the role `root` (I240).
    enabled: bool,
    /// What holds while authentication is disabled. The metadata encodes it, from cluster version 2 on.
    pub(crate) protection: Protection,
    /// The auth revision, which grows with every change.
    revision: u64,
    /// The changes that etcd counts: all except enabling authentication and no-ops.
    changes: u64,
    /// The last revision that revoked a permission. At most `revision` (I240).
    restricted: u64,
    /// The token signing key, replaced whenever authentication is enabled. After a restore or the removal of a member, it
    /// is empty until the next login.
    secret: Bytes,
    /// The users, by name. Each of their roles exists, or is `root` (I240).
    pub users: BTreeMap<Bytes, User>,
    /// The permissions of each role, by its name.
    pub roles: BTreeMap<Bytes, BTreeMap<Scope, Access>>,
    /// The total size of names, hashes and ranges. At most [`USERS_BYTES_MAX`] (I240).
    pub bytes: usize,
}

/// A user.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct User {
    /// The password hash; `None` if the user authenticates only by certificate.
    pub password: Option<Bytes>,
    /// The names of its roles.
    pub roles: BTreeSet<Bytes>,
    /// Tokens issued before this revision are invalid: they belong to an earlier password or an earlier user of that
    /// name.
    pub since: u64,
}

/// The key range that a permission covers.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Scope {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The first key.
    pub key: Bytes,
    /// The exclusive end. Empty means only `key`; a zero byte means all keys from `key` on.
    pub range_end: Bytes,
}

/// What a permission allows, with etcd's numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
#[expect(missing_docs, reason = "the names are self-explanatory")]
pub enum Access {
    Read = 0,
    Write = 1,
    ReadWrite = 2,
}

/// A permission.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Permission {
    /// The keys that it covers.
    pub scope: Scope,
    /// What is allowed.
    pub access: Access,
}

/// A change of users or roles.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum UsersChange {
    /// Enables authentication.
    Enable {
        /// The token signing key: 32 random bytes.
        secret: Bytes,
    },
    /// Creates `root` and enables authentication, unless users or roles were ever changed.
    Begin {
        /// The hash of its password.
        password: Bytes,
        /// As in `Enable`.
        secret: Bytes,
    },
    /// Sets the token signing key if authentication is enabled without one, as after a restore.
    SetSecret(Bytes),
    /// Disables authentication.
    Disable,
    /// Lowers the level of protection to [`Protection::Open`].
    Open,
    /// Raises it to [`Protection::ClosedExceptEtcd`].
    Close,
    /// Adds a user.
    AddUser {
        /// Its name.
        name: Bytes,
        /// The password hash; `None` if the user authenticates only by certificate.
        password: Option<Bytes>,
    },
    /// Deletes a user.
    DeleteUser(Bytes),
    /// Changes a user's password.
    ChangePassword {
        /// Its name.
        name: Bytes,
        /// The hash.
        password: Bytes,
    },
    /// Grants a role to a user.
    GrantRole {
        /// The user.
        user: Bytes,
        /// The role.
        role: Bytes,
    },
    /// Revokes a role from a user.
    RevokeRole {
        /// The user.
        user: Bytes,
        /// The role.
        role: Bytes,
    },
    /// Adds a role.
    AddRole(Bytes),
    /// Deletes a role and revokes it from all users.
    DeleteRole(Bytes),
    /// Grants a permission to a role, replacing any with the same scope.
    GrantPermission {
        /// The role.
        role: Bytes,
        /// The permission.
        permission: Permission,
    },
    /// Revokes a permission from a role.
    RevokePermission {
        /// The role.
        role: Bytes,
        /// The exact scope of the permission.
        scope: Scope,
    },
}

/// A query about users or roles.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum UsersQuery {
    /// Whether authentication is enabled.
    Status,
    /// The roles of a user.
    User(Bytes),
    /// The names of all users.
    Users,
    /// The permissions of a role in a keyspace.
    Role(Bytes, KeyspaceId),
    /// The names of all roles.
    Roles,
    /// What a node needs to check a user's password. Only nodes get it.
    Login(Bytes),
    /// Only checks that the caller has this permission.
    Right(Need<'static>),
    /// Only checks that the caller may administer the whole node: it is an administrator, or the cluster is open.
    Administer,
}

/// The response to a change or query of users and roles.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum UsersResponse {
    /// The request succeeded.
    Done,
    /// The authentication status.
    Status {
        /// Whether authentication is enabled.
        enabled: bool,
        /// 1, and 1 more for each change.
        revision: u64,
    },
    /// Sorted names.
    Names(Vec<Bytes>),
    /// What a role permits, in the order of the keys.
    Permissions(Vec<Permission>),
    /// What a node needs to check a password.
    Login {
        /// The hash; none if that user has no password.
        password: Option<Bytes>,
        /// The auth revision to put into the token.
        revision: u64,
    },
}

impl UsersResponse {
    /// Whether this is the status of a cluster in which no user or role was ever changed. Only there does
    /// [`UsersChange::Begin`] have an effect.
    pub const fn is_untouched(&self) -> bool {
        matches!(self, Self::Status { revision: 1, .. })
    }
}

/// Why a change or query of users and roles failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UsersError {
    /// The user `root` does not exist.
    NoRoot,
    /// The user `root` lacks the role `root`.
    RootWithoutRole,
    /// A user has no name.
    UserUnnamed,
    /// The user already exists.
    UserExists,
    /// There is no such user.
    UserUnknown,
    /// A role has no name.
    RoleUnnamed,
    /// The role already exists.
    RoleExists,
    /// There is no such role.
    RoleUnknown,
    /// The user does not have that role.
    RoleNotGranted,
    /// The role does not permit that.
    PermissionNotGranted,
    /// The key range is invalid, or the change would leave no administrator.
    Invalid,
    /// Authentication is disabled, so nobody can log in.
    Disabled,
    /// A name or the total size of users and roles exceeds its limit.
    TooMany,
    /// The configuration of a member would close the cluster again, or is not known.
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
    /// Whether authentication is enabled.
    pub const fn enabled(&self) -> bool {
        self.enabled
    }

    /// The recorded level of protection.
    pub const fn protection(&self) -> Protection {
        self.protection
    }

    /// Raises the level of protection. That revokes rights of anonymous callers, so it moves the fence.
    pub(crate) fn close(&mut self, level: Protection) {
        if level > self.protection {
            self.protection = level;
            self.revision += 1;
            if !self.enabled {
                self.restricted = self.revision;
            }
        }
    }

    /// Grows with every change.
    pub const fn revision(&self) -> u64 {
        self.revision
    }

    /// The last revision that revoked a permission.
    pub const fn restricted(&self) -> u64 {
        self.restricted
    }

    /// The lowest revision at which a request may have been authorized. In an open cluster without users, a
    /// revocation forbids nothing.
    pub const fn fence(&self) -> u64 {
        if self.enabled || !matches!(self.protection, Protection::Open) {
            self.restricted
        } else {
            0
        }
    }

    /// Whether there never was any change of users or roles.
    pub const fn is_untouched(&self) -> bool {
        self.changes == 0
    }

    /// The settings for verifying tokens.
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
                // It moves the revision and the fence itself.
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

    /// Drops all permissions for a deleted keyspace, so that a new one of that name does not inherit them.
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

    /// Removes the token signing key. A backup must not contain it, because it allows logging in as any user.
    pub fn forget_secret(&mut self) {
        self.secret = Bytes::new();
    }

    fn enable(&mut self, secret: Bytes) -> Result<Effect, UsersError> {
        if self.enabled {
            // There is none after a restore, or after the removal of a member.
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
            // The new access replaces the old one.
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

    /// The revision that [`UsersResponse::Status`] will report after the current change.
    const fn next(&self) -> u64 {
        self.shown() + 1
    }

    const fn shown(&self) -> u64 {
        self.changes + 1
    }

    /// Protects `root` while authentication is enabled.
    fn keep_root(&self, name: &[u8]) -> Done {
        if self.enabled && name == ROOT { Err(UsersError::Invalid) } else { Ok(()) }
    }

    /// Stops the process on a violation.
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

    /// Answers a query. The caller's right to it is checked elsewhere.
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
            UsersQuery::Login(name) => {
                let user = self.users.get(name).ok_or(UsersError::UserUnknown)?;
                UsersResponse::Login { password: user.password.clone(), revision: self.shown() }
            }
        })
    }
}

/// The accounted size of a name or hash, including overhead.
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
    const fn cost(&self) -> usize {
        cost(&self.key) + self.range_end.len()
    }

    /// Whether there can be a key in it.
    fn is_range(&self) -> bool {
        let ends = self.range_end.is_empty() || *self.range_end == [0] || self.key < self.range_end;
        !self.key.is_empty() && ends
    }
}

fn check_name(name: &Bytes, unnamed: UsersError) -> Done {
    match name.len() {
        // Reserved for the nodes' own requests.
        _ if name.starts_with(&[0]) => Err(unnamed),
        0 => Err(unnamed),
        1..=USER_NAME_BYTES_MAX => Ok(()),
        _ => Err(UsersError::TooMany),
    }
}

impl UsersChange {
    /// Whether taking rights away is its purpose. A grant may do that too, by narrowing an earlier one.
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
