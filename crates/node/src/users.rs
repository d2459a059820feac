//! Users and roles, and who may do what: a part of the metadata of the cluster.
//!
//! The rules are those of etcd's Auth service. A role holds permissions, a permission is for a range of keys of
//! one keyspace, and whoever has the role `root` may do everything. Passwords come here hashed.

mod encode;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use base::KeyspaceId;
use base::limits::{USER_NAME_BYTES_MAX, USERS_BYTES_MAX};
use bytes::Bytes;
pub use service::request::Need;

/// The user, and the role, that may do everything.
pub const ROOT: &[u8] = b"root";

/// Who belongs to the cluster's users, and what their roles permit.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Users {
    enabled: bool,
    /// Grows with every change.
    revision: u64,
    /// Changes that etcd counts: all but switching on, and what changed nothing.
    changes: u64,
    /// The last revision at which somebody lost a right.
    restricted: u64,
    /// With it nodes sign tokens; a new one each time that users are switched on. Backups do not have it: it is empty
    /// after a restore, until the first login.
    secret: Bytes,
    pub(crate) users: BTreeMap<Bytes, User>,
    pub(crate) roles: BTreeMap<Bytes, BTreeMap<Scope, Access>>,
    /// What names, hashes and ranges take.
    pub(crate) bytes: usize,
}

/// A user.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct User {
    /// The hash of the password; none: it is known by its certificate alone.
    password: Option<Bytes>,
    pub(crate) roles: BTreeSet<Bytes>,
    /// Tokens that were made before this change are void: there was another user of that name, or another
    /// password.
    pub(crate) since: u64,
}

/// What a permission is for.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Scope {
    /// The keyspace.
    pub keyspace: KeyspaceId,
    /// The first key.
    pub key: Bytes,
    /// Up to where: empty is that one key, and a zero byte all from there on.
    pub range_end: Bytes,
}

/// What a permission allows, with etcd's numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Access {
    Read = 0,
    Write = 1,
    ReadWrite = 2,
}

/// A permission.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Permission {
    /// For what.
    pub scope: Scope,
    /// What is allowed.
    pub access: Access,
}

/// A change of users or roles.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum UsersChange {
    /// Enables authentication.
    Enable {
        /// With this nodes sign tokens: 32 random bytes.
        secret: Bytes,
    },
    /// If there never was a user: there is `root`, who may do everything, and authentication is enabled.
    Begin {
        /// The hash of its password.
        password: Bytes,
        /// As in `Enable`.
        secret: Bytes,
    },
    /// Everybody may do everything.
    Disable,
    /// There is a new user.
    AddUser {
        /// Its name.
        name: Bytes,
        /// The hash of its password; none: a certificate says who it is.
        password: Option<Bytes>,
    },
    /// A user is no more.
    DeleteUser(Bytes),
    /// A user has another password.
    ChangePassword {
        /// Its name.
        name: Bytes,
        /// The hash.
        password: Bytes,
    },
    /// A user has a role.
    GrantRole {
        /// The user.
        user: Bytes,
        /// The role.
        role: Bytes,
    },
    /// A user does not have a role any more.
    RevokeRole {
        /// The user.
        user: Bytes,
        /// The role.
        role: Bytes,
    },
    /// There is a new role.
    AddRole(Bytes),
    /// A role is no more, for all who had it.
    DeleteRole(Bytes),
    /// A role permits something; what it permitted there before is over.
    GrantPermission {
        /// The role.
        role: Bytes,
        /// What.
        permission: Permission,
    },
    /// A role does not permit something any more.
    RevokePermission {
        /// The role.
        role: Bytes,
        /// The permission for exactly this.
        scope: Scope,
    },
}

/// A question about users or roles.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum UsersQuery {
    /// Whether authentication is enabled.
    Status,
    /// The roles of a user.
    User(Bytes),
    /// The names of all users.
    Users,
    /// What a role permits in the keyspace that is asked about.
    Role(Bytes, KeyspaceId),
    /// The names of all roles.
    Roles,
    /// What a node needs to check a user's password. Only nodes get it.
    Login(Bytes),
    /// Nothing: whoever has this right hears that.
    Right(Need<'static>),
}

/// What is answered.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum UsersAnswer {
    /// It is so.
    Done,
    /// How things are.
    Status {
        /// Whether authentication is enabled.
        enabled: bool,
        /// 1, and 1 more for each change.
        revision: u64,
    },
    /// Names in their order.
    Names(Vec<Bytes>),
    /// What a role permits, in the order of the keys.
    Permissions(Vec<Permission>),
    /// What a node needs to check a password.
    Login {
        /// The hash; none if that user has no password.
        password: Option<Bytes>,
        /// A token says which users its maker knew.
        revision: u64,
    },
}

/// Why users and roles are what they were, or a question has no answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UsersError {
    /// Nobody could administrate: there is no user `root`.
    NoRoot,
    /// Nor may `root` do so: it does not have the role `root`.
    RootWithoutRole,
    /// A user has no name.
    UserUnnamed,
    /// There is such a user.
    UserExists,
    /// There is no such user.
    UserUnknown,
    /// A role has no name.
    RoleUnnamed,
    /// There is such a role.
    RoleExists,
    /// There is no such role.
    RoleUnknown,
    /// The user does not have that role.
    RoleNotGranted,
    /// The role does not permit that.
    PermissionNotGranted,
    /// The range is none, or nobody could administrate any more.
    Invalid,
    /// Authentication is disabled, so nobody can log in.
    Disabled,
    /// There are as many, or a name is as long, as can be kept.
    TooMany,
}

/// How callers are known: what a node must have at hand to read their tokens.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Identity {
    /// Whether authentication is enabled.
    pub enabled: bool,
    /// With this nodes sign tokens.
    pub secret: Bytes,
}

type Done = Result<(), UsersError>;

/// What a change does to somebody's rights.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Effect {
    /// All is as it was.
    Nothing,
    /// Nobody has less.
    Gives,
    /// Somebody may have less.
    Takes,
}

impl Users {
    /// Whether authentication is enabled.
    pub(crate) const fn enabled(&self) -> bool {
        self.enabled
    }

    /// Grows with every change.
    pub(crate) const fn revision(&self) -> u64 {
        self.revision
    }

    /// The last revision at which somebody lost a right.
    pub(crate) const fn restricted(&self) -> u64 {
        self.restricted
    }

    /// Whether there never was any change.
    pub(crate) const fn is_untouched(&self) -> bool {
        self.revision == 0
    }

    /// What a node needs to know callers by.
    pub(crate) fn identity(&self) -> Identity {
        Identity { enabled: self.enabled, secret: self.secret.clone() }
    }

    /// Makes a change. One that is refused, or was made before, changes nothing.
    pub(crate) fn apply(&mut self, change: UsersChange) -> Done {
        let switches = matches!(change, UsersChange::Enable { .. });
        let effect = self.make(change)?;
        if effect != Effect::Nothing {
            self.revision += 1;
            self.changes += u64::from(!switches);
        }
        if effect == Effect::Takes {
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
            UsersChange::Disable => {
                let before = core::mem::replace(&mut self.enabled, false);
                Ok(if before { Effect::Gives } else { Effect::Nothing })
            }
            UsersChange::AddUser { name, password } => self.add_user(name, password),
            UsersChange::DeleteUser(name) => {
                self.keep_root(&name)?;
                let user = self.users.remove(&name).ok_or(UsersError::UserUnknown)?;
                self.bytes -= user.bytes(&name);
                Ok(Effect::Takes)
            }
            UsersChange::ChangePassword { name, password } => {
                let since = self.next();
                let user = self.users.get_mut(&name).ok_or(UsersError::UserUnknown)?;
                if let Some(before) = &mut user.password {
                    self.bytes = self.bytes + password.len() - before.len();
                    *before = password;
                }
                user.since = since;
                Ok(Effect::Takes)
            }
            UsersChange::GrantRole { user, role } => self.grant_role(&user, role),
            UsersChange::RevokeRole { user, role } => {
                if *role == *ROOT {
                    self.keep_root(&user)?;
                }
                let roles = &mut self.users.get_mut(&user).ok_or(UsersError::UserUnknown)?.roles;
                roles.remove(&role).then_some(()).ok_or(UsersError::RoleNotGranted)?;
                self.bytes -= cost(&role);
                Ok(Effect::Takes)
            }
            UsersChange::AddRole(name) => self.add_role(name),
            UsersChange::DeleteRole(name) => {
                self.keep_root(&name)?;
                let role = self.roles.remove(&name).ok_or(UsersError::RoleUnknown)?;
                self.bytes -= cost(&name) + role.keys().map(Scope::cost).sum::<usize>();
                let had = self.users.values_mut().filter_map(|user| user.roles.take(&name));
                self.bytes -= had.count() * cost(&name);
                Ok(Effect::Takes)
            }
            UsersChange::GrantPermission { role, permission } => {
                self.grant_permission(&role, permission)
            }
            UsersChange::RevokePermission { role, scope } => {
                let role = self.roles.get_mut(&role).ok_or(UsersError::RoleUnknown)?;
                role.remove(&scope).ok_or(UsersError::PermissionNotGranted)?;
                self.bytes -= scope.cost();
                Ok(Effect::Takes)
            }
        }
    }

    /// A keyspace is deleted: the next one of that name is another one, to which nobody has a right yet.
    pub(crate) fn forget_keyspace(&mut self, keyspace: KeyspaceId) {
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

    /// Removes the key that signs tokens. A backup must not contain it, because whoever reads it could log in as any user.
    pub(crate) fn forget_secret(&mut self) {
        self.secret = Bytes::new();
    }

    fn enable(&mut self, secret: Bytes) -> Result<Effect, UsersError> {
        if self.enabled {
            // Only users that were restored from a backup have none.
            let restored = self.secret.is_empty();
            if restored {
                self.secret = secret;
            }
            return Ok(if restored { Effect::Gives } else { Effect::Nothing });
        }
        let root = self.users.get(ROOT).ok_or(UsersError::NoRoot)?;
        root.roles.contains(ROOT).then_some(()).ok_or(UsersError::RootWithoutRole)?;
        (self.enabled, self.secret) = (true, secret);
        Ok(Effect::Takes)
    }

    fn add_user(&mut self, name: Bytes, password: Option<Bytes>) -> Result<Effect, UsersError> {
        check_name(&name, UsersError::UserUnnamed)?;
        if self.users.contains_key(&name) {
            return Err(UsersError::UserExists);
        }
        let user = User { password, roles: BTreeSet::new(), since: self.next() };
        self.take_room(user.bytes(&name))?;
        self.users.insert(name, user);
        Ok(Effect::Gives)
    }

    fn grant_role(&mut self, name: &Bytes, role: Bytes) -> Result<Effect, UsersError> {
        let user = self.users.get(name).ok_or(UsersError::UserUnknown)?;
        if *role != *ROOT && !self.roles.contains_key(&role) {
            return Err(UsersError::RoleUnknown);
        }
        if user.roles.contains(&role) {
            return Ok(Effect::Nothing);
        }
        self.take_room(cost(&role))?;
        self.users.entry(name.clone()).or_default().roles.insert(role);
        Ok(Effect::Gives)
    }

    fn add_role(&mut self, name: Bytes) -> Result<Effect, UsersError> {
        check_name(&name, UsersError::RoleUnnamed)?;
        if self.roles.contains_key(&name) {
            return Err(UsersError::RoleExists);
        }
        self.take_room(cost(&name))?;
        self.roles.insert(name, BTreeMap::new());
        Ok(Effect::Gives)
    }

    fn grant_permission(&mut self, name: &Bytes, new: Permission) -> Result<Effect, UsersError> {
        let Permission { scope, access } = new;
        if !scope.is_range() {
            return Err(UsersError::Invalid);
        }
        let before = self.roles.get(name).ok_or(UsersError::RoleUnknown)?.get(&scope).copied();
        if before.is_none() {
            self.take_room(scope.cost())?;
        }
        self.roles.entry(name.clone()).or_default().insert(scope, access);
        Ok(match before {
            None => Effect::Gives,
            Some(before) if before == access => Effect::Nothing,
            // What it allowed there before is over.
            Some(_) => Effect::Takes,
        })
    }

    fn take_room(&mut self, bytes: usize) -> Done {
        if self.bytes + bytes > USERS_BYTES_MAX {
            return Err(UsersError::TooMany);
        }
        self.bytes += bytes;
        Ok(())
    }

    /// What [`UsersAnswer::Status`] will say after the change that is being made.
    const fn next(&self) -> u64 {
        self.shown() + 1
    }

    const fn shown(&self) -> u64 {
        self.changes + 1
    }

    /// While authentication is enabled, somebody can administrate.
    fn keep_root(&self, name: &[u8]) -> Done {
        if self.enabled && name == ROOT { Err(UsersError::Invalid) } else { Ok(()) }
    }

    /// Answers a question.
    pub(crate) fn query(&self, query: &UsersQuery) -> Result<UsersAnswer, UsersError> {
        let names =
            |names: &mut dyn Iterator<Item = &Bytes>| UsersAnswer::Names(names.cloned().collect());
        Ok(match query {
            UsersQuery::Status => {
                UsersAnswer::Status { enabled: self.enabled, revision: self.shown() }
            }
            UsersQuery::User(name) => {
                names(&mut self.users.get(name).ok_or(UsersError::UserUnknown)?.roles.iter())
            }
            UsersQuery::Users => names(&mut self.users.keys()),
            UsersQuery::Role(name, keyspace)
                if **name == *ROOT && self.roles.contains_key(name) =>
            {
                let (key, range_end) = (Bytes::new(), Bytes::from_static(&[0]));
                let scope = Scope { keyspace: *keyspace, key, range_end };
                UsersAnswer::Permissions([Permission { scope, access: Access::ReadWrite }].into())
            }
            UsersQuery::Role(name, keyspace) => {
                let role = self.roles.get(name).ok_or(UsersError::RoleUnknown)?.iter();
                let there = role.filter(|(scope, _)| scope.keyspace == *keyspace);
                let permission = |(scope, access): (&Scope, &Access)| Permission {
                    scope: scope.clone(),
                    access: *access,
                };
                UsersAnswer::Permissions(there.map(permission).collect())
            }
            UsersQuery::Roles => names(&mut self.roles.keys()),
            UsersQuery::Right(_) => UsersAnswer::Done,
            UsersQuery::Login(_) if !self.enabled => return Err(UsersError::Disabled),
            UsersQuery::Login(name) => {
                let user = self.users.get(name).ok_or(UsersError::UserUnknown)?;
                UsersAnswer::Login { password: user.password.clone(), revision: self.shown() }
            }
        })
    }
}

/// What a name or hash takes, with what stands beside it.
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
        // Nodes are called so among themselves.
        _ if name.starts_with(&[0]) => Err(unnamed),
        0 => Err(unnamed),
        1..=USER_NAME_BYTES_MAX => Ok(()),
        _ => Err(UsersError::TooMany),
    }
}
