//! Converts users and roles to and from etcd's records. Only permissions for the `default` keyspace
//! are exported, because etcd has no keyspaces.

use super::error::BoltError;
use super::schema::{StoredRole, StoredUser};
use super::write::Element;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;
use base::KeyspaceId;
use base::limits::{USER_NAME_BYTES_MAX, USERS_BYTES_MAX};
use bytes::Bytes;
use metadata::users::{Access, Permission, Scope, User, Users, UsersChange, UsersError};
use prost::Message;
use proto::authpb::{self, UserAddOptions};

pub(super) fn user_records(users: &Users) -> Vec<Element> {
    let record = |(name, user): (&Bytes, &User)| {
        let stored = StoredUser {
            name: name.clone(),
            password: user.password.clone().unwrap_or_default(),
            roles: user.roles.iter().cloned().collect(),
            options: Some(UserAddOptions { no_password: user.password.is_none() }),
        };
        (name.to_vec(), stored.encode_to_vec())
    };
    users.users.iter().map(record).collect()
}

pub(super) fn role_records(users: &Users) -> Vec<Element> {
    let permission = |(Scope { keyspace, key, range_end }, access): (&Scope, &Access)| {
        let key = key.clone();
        let range_end = range_end.clone();
        let permission = authpb::Permission { perm_type: *access as i32, key, range_end };
        (*keyspace == KeyspaceId::DEFAULT).then_some(permission)
    };
    let record = |(name, role): (&Bytes, &BTreeMap<Scope, Access>)| {
        let permissions = role.iter().filter_map(permission).collect();
        (name.to_vec(), StoredRole { name: name.clone(), permissions }.encode_to_vec())
    };
    users.roles.iter().map(record).collect()
}

/// Rebuilds the users and roles by applying one change for each etcd record.
pub(super) fn from_records(
    stored_users: Vec<StoredUser>,
    roles: Vec<StoredRole>,
    is_enabled: bool,
) -> Result<Users, BoltError> {
    let mut changes = Vec::new();
    for StoredRole { name, permissions } in roles {
        changes.push(UsersChange::AddRole(name.clone()));
        for (scope, access) in merged(permissions)? {
            let permission = Permission { scope, access };
            changes.push(UsersChange::GrantPermission { role: name.clone(), permission });
        }
    }
    for StoredUser { name, password, roles, options } in stored_users {
        let has_password = !password.is_empty() && !options.is_some_and(|it| it.no_password);
        let password = has_password.then_some(password);
        changes.push(UsersChange::AddUser { name: name.clone(), password });
        changes.extend(
            roles.into_iter().map(|role| UsersChange::GrantRole { user: name.clone(), role }),
        );
    }
    // As after any restore, the token secret is generated on the first login.
    changes.extend(is_enabled.then(|| UsersChange::Enable { secret: Bytes::new() }));
    let mut users = Users::default();
    for change in changes {
        match users.apply(change) {
            // Empty ranges and nonexistent roles grant no permissions, so it is safe to skip them.
            Ok(()) | Err(UsersError::Invalid | UsersError::RoleUnknown) => {}
            Err(UsersError::TooMany) => {
                return Err(BoltError::TooLarge(format!(
                    "the users and roles exceed {USERS_BYTES_MAX} bytes in total, or a name is \
                     longer than {USER_NAME_BYTES_MAX} bytes\n  \
                     try: skip them with --without-users"
                )));
            }
            Err(_) => return Err(BoltError::Damaged("a user or a role")),
        }
    }
    Ok(users)
}

/// Merges the permissions of a role. etcd may list the same range twice, in which case it grants
/// both kinds of access.
fn merged(permissions: Vec<authpb::Permission>) -> Result<BTreeMap<Scope, Access>, BoltError> {
    let mut all = BTreeMap::new();
    for authpb::Permission { perm_type, key, range_end } in permissions {
        let known = [Access::Read, Access::Write, Access::ReadWrite];
        let access = known.into_iter().find(|it| *it as i32 == perm_type);
        let access = access.ok_or(BoltError::Damaged("a permission"))?;
        // Older etcd versions may start a range at the empty key. Keys are never empty, so start at
        // the lowest possible key instead.
        let key =
            if key.is_empty() && !range_end.is_empty() { Bytes::from_static(&[0]) } else { key };
        let merged =
            all.entry(Scope { keyspace: KeyspaceId::DEFAULT, key, range_end }).or_insert(access);
        if *merged != access {
            *merged = Access::ReadWrite;
        }
    }
    Ok(all)
}
