//! Encodes users, roles and changes to them. See docs/internals/formats.md.

use super::{Access, Permission, ROOT, Scope, User, Users, UsersChange};
use alloc::vec::Vec;
use base::codec::{Codec, CodecError, Read, Reader, Writer};
use bytes::Bytes;

/// The tags that identify each kind of change.
mod kind {
    pub(super) const ENABLE: u8 = 1;
    pub(super) const DISABLE: u8 = 2;
    pub(super) const ADD_USER: u8 = 3;
    pub(super) const DELETE_USER: u8 = 4;
    pub(super) const CHANGE_PASSWORD: u8 = 5;
    pub(super) const GRANT_ROLE: u8 = 6;
    pub(super) const REVOKE_ROLE: u8 = 7;
    pub(super) const ADD_ROLE: u8 = 8;
    pub(super) const DELETE_ROLE: u8 = 9;
    pub(super) const GRANT_PERMISSION: u8 = 10;
    pub(super) const REVOKE_PERMISSION: u8 = 11;
    pub(super) const BEGIN: u8 = 12;
    pub(super) const SET_SECRET: u8 = 13;
    pub(super) const OPEN: u8 = 14;
    pub(super) const CLOSE: u8 = 15;
}

impl Codec for UsersChange {
    fn put(&self, bytes: &mut Vec<u8>) {
        let (kind, names): (u8, &[&Bytes]) = match self {
            Self::Enable { secret } => (kind::ENABLE, &[secret]),
            Self::Begin { password, secret } => (kind::BEGIN, &[password, secret]),
            Self::SetSecret(secret) => (kind::SET_SECRET, &[secret]),
            Self::Disable => (kind::DISABLE, &[]),
            Self::Open => (kind::OPEN, &[]),
            Self::Close => (kind::CLOSE, &[]),
            Self::AddUser { name, password: None } => (kind::ADD_USER, &[name]),
            Self::AddUser { name, password: Some(password) } => (kind::ADD_USER, &[name, password]),
            Self::DeleteUser(name) => (kind::DELETE_USER, &[name]),
            Self::ChangePassword { name, password } => (kind::CHANGE_PASSWORD, &[name, password]),
            Self::GrantRole { user, role } => (kind::GRANT_ROLE, &[user, role]),
            Self::RevokeRole { user, role } => (kind::REVOKE_ROLE, &[user, role]),
            Self::AddRole(name) => (kind::ADD_ROLE, &[name]),
            Self::DeleteRole(name) => (kind::DELETE_ROLE, &[name]),
            Self::GrantPermission { role, .. } => (kind::GRANT_PERMISSION, &[role]),
            Self::RevokePermission { role, .. } => (kind::REVOKE_PERMISSION, &[role]),
        };
        bytes.put_u8(kind);
        bytes.put_varint(names.len() as u64);
        names.iter().for_each(|name| bytes.put_bytes(name));
        match self {
            Self::GrantPermission { permission, .. } => permission.put(bytes),
            Self::RevokePermission { scope, .. } => scope.put(bytes),
            _ => {}
        }
    }

    fn take(reader: &mut Reader) -> Read<Self> {
        let kind = reader.u8()?;
        let count = reader.varint()?;
        let mut names = (0..count.min(2)).map(|_| reader.bytes()).collect::<Read<Vec<Bytes>>>()?;
        let invalid = CodecError::Invalid { what: "change of users", got: kind.into() };
        let (second, first) = match (count, names.pop()) {
            (2, second) => (second, names.pop()),
            (0 | 1, first) => (None, first),
            _ => return Err(invalid),
        };
        Ok(match (kind, first, second) {
            (kind::ENABLE, Some(secret), None) => Self::Enable { secret },
            (kind::BEGIN, Some(password), Some(secret)) => Self::Begin { password, secret },
            (kind::SET_SECRET, Some(secret), None) => Self::SetSecret(secret),
            (kind::DISABLE, None, None) => Self::Disable,
            (kind::OPEN, None, None) => Self::Open,
            (kind::CLOSE, None, None) => Self::Close,
            (kind::ADD_USER, Some(name), password) => Self::AddUser { name, password },
            (kind::DELETE_USER, Some(name), None) => Self::DeleteUser(name),
            (kind::CHANGE_PASSWORD, Some(name), Some(password)) => {
                Self::ChangePassword { name, password }
            }
            (kind::GRANT_ROLE, Some(user), Some(role)) => Self::GrantRole { user, role },
            (kind::REVOKE_ROLE, Some(user), Some(role)) => Self::RevokeRole { user, role },
            (kind::ADD_ROLE, Some(name), None) => Self::AddRole(name),
            (kind::DELETE_ROLE, Some(name), None) => Self::DeleteRole(name),
            (kind::GRANT_PERMISSION, Some(role), None) => {
                Self::GrantPermission { role, permission: Permission::take(reader)? }
            }
            (kind::REVOKE_PERMISSION, Some(role), None) => {
                Self::RevokePermission { role, scope: Scope::take(reader)? }
            }
            _ => return Err(invalid),
        })
    }
}

base::record!(Scope { keyspace, key, range_end });
base::record!(Permission { scope, access });
base::variants!(Access { 0 => Read, 1 => Write, 2 => ReadWrite });

impl Users {
    /// Encodes all users and roles.
    pub fn put(&self, bytes: &mut Vec<u8>) {
        bytes.put_u8(u8::from(self.enabled));
        [self.revision, self.changes, self.restricted].iter().for_each(|it| bytes.put_varint(*it));
        bytes.put_bytes(&self.secret);
        self.roles.put(bytes);
        bytes.put_varint(self.users.len() as u64);
        for (name, user) in &self.users {
            bytes.put_bytes(name);
            bytes.put_varint(user.since);
            user.password.put(bytes);
            bytes.put_varint(user.roles.len() as u64);
            user.roles.iter().for_each(|role| bytes.put_bytes(role));
        }
    }

    /// Decodes the output of [`Self::put`]. The decoded bytes are copied, because a slice would
    /// keep the whole chunk in memory.
    pub fn take(reader: &mut Reader) -> Read<Self> {
        let mut users = Self { enabled: reader.u8()? != 0, ..Self::default() };
        users.revision = reader.varint()?;
        users.changes = reader.varint()?;
        users.restricted = reader.varint()?;
        users.secret = copied(reader)?;
        for _ in 0..reader.varint()? {
            let name = copied(reader)?;
            users.bytes += super::cost(&name);
            let role = users.roles.entry(name).or_default();
            for _ in 0..reader.varint()? {
                let Scope { keyspace, key, range_end } = Scope::take(reader)?;
                let own = |bytes: Bytes| Bytes::copy_from_slice(&bytes);
                let scope = Scope { keyspace, key: own(key), range_end: own(range_end) };
                users.bytes += scope.cost();
                role.insert(scope, Access::take(reader)?);
            }
        }
        for _ in 0..reader.varint()? {
            let name = copied(reader)?;
            let since = reader.varint()?;
            let password = if reader.u8()? != 0 { Some(copied(reader)?) } else { None };
            let mut user = User { password, since, ..User::default() };
            for _ in 0..reader.varint()? {
                user.roles.insert(copied(reader)?);
            }
            let known = |role: &Bytes| **role == *ROOT || users.roles.contains_key(role);
            if !user.roles.iter().all(known) {
                return Err(CodecError::Invalid { what: "role of a user", got: 0 });
            }
            users.bytes += user.bytes(&name);
            users.users.insert(name, user);
        }
        Ok(users)
    }
}

fn copied(reader: &mut Reader) -> Read<Bytes> {
    reader.bytes().map(|bytes| Bytes::copy_from_slice(&bytes))
}
