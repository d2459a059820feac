//! Access control lists (ACLs), and the identities that they are checked against.

use alloc::sync::Arc;
use base::checksum::content_id;
use bytes::Bytes;
use core::net::IpAddr;

/// The accounted memory of an ACL entry in bytes, excluding its ID.
const ENTRY_COST: usize = 48;
/// The length of the salt in a [`Scheme::SaltedDigest`].
const SALT_BYTES: usize = 16;

/// The permission bits in [`Acl::permissions`].
pub mod permission {
    /// Allows reading a znode's data and listing its children.
    pub const READ: i32 = 1;
    /// Allows setting a znode's data.
    pub const WRITE: i32 = 2;
    /// Allows creating children.
    pub const CREATE: i32 = 4;
    /// Allows deleting children.
    pub const DELETE: i32 = 8;
    /// Allows setting the ACL.
    pub const ADMIN: i32 = 16;
    /// All permissions.
    pub const ALL: i32 = 31;
}

/// An authentication scheme.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Scheme {
    /// Matches every client. Its only ID is `anyone`.
    World,
    /// A user name and password hash, in the form `user:base64(sha1(user:password))`.
    Digest,
    /// An IP address. ACLs may also specify a network as `address/bits`.
    Ip,
    /// A SASL user name.
    Sasl,
    /// The subject of a client certificate.
    X509,
    /// A [`Scheme::Digest`] that is not revealed. See [`Identity::salted`].
    SaltedDigest,
    /// The superuser, which passes every check. It cannot be used in an ACL.
    Super,
}

/// An identity that a client has authenticated as, or that an ACL entry applies to.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Identity {
    /// The authentication scheme, which determines the format of `id`.
    pub scheme: Scheme,
    /// The ID within the scheme.
    pub id: Bytes,
}

/// An entry in an access control list.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Acl {
    /// The granted permissions, as a combination of [`permission`] bits.
    pub permissions: i32,
    /// The identity that the permissions are granted to.
    pub identity: Identity,
}

/// The access control list of a znode. It is not inherited by children.
pub type Acls = Arc<[Acl]>;

/// The identities that a connection has authenticated as.
pub type Credentials = Arc<[Identity]>;

impl Acl {
    /// Creates an entry that grants the given permissions to everyone.
    #[must_use]
    pub const fn world(permissions: i32) -> Self {
        Self {
            permissions,
            identity: Identity { scheme: Scheme::World, id: Bytes::from_static(b"anyone") },
        }
    }
}

impl Identity {
    /// Returns true if this identity can be used in an ACL.
    pub fn is_valid(&self) -> bool {
        match self.scheme {
            Scheme::World => self.id == "anyone",
            Scheme::Digest => self.id.iter().filter(|byte| **byte == b':').count() == 1,
            Scheme::Ip => network(&self.id).is_some(),
            Scheme::Sasl | Scheme::X509 => !self.id.is_empty(),
            Scheme::SaltedDigest | Scheme::Super => false,
        }
    }

    /// Returns an identity that matches the same ACL entries as this digest, and can be written to
    /// the log in its place. It cannot be used in an ACL.
    ///
    /// Its ID is the user name, a colon, the salt, and a hash of the salt and the digest.
    #[must_use]
    pub fn salted(&self, salt: &[u8; SALT_BYTES]) -> Self {
        let hash = content_id(&[salt, &self.id[..]].concat());
        Self { scheme: Scheme::SaltedDigest, id: [self.user(), salt, &hash.0].concat().into() }
    }

    /// Returns the user name of a digest, including the colon.
    fn user(&self) -> &[u8] {
        self.id.split_inclusive(|byte| *byte == b':').next().unwrap_or_default()
    }

    fn includes(&self, caller: &Self) -> bool {
        match self.scheme {
            Scheme::Digest if caller.scheme == Scheme::SaltedDigest => {
                let salt = caller.id.strip_prefix(self.user()).and_then(<[u8]>::first_chunk);
                salt.is_some_and(|it| self.salted(it) == *caller)
            }
            _ if self.scheme != caller.scheme => false,
            Scheme::Ip => {
                network(&self.id).zip(network(&caller.id)).is_some_and(|((net, bits), (own, _))| {
                    bits == 0 || (net ^ own) >> (128 - bits) == 0
                })
            }
            _ => self.id == caller.id,
        }
    }
}

/// Parses an address or CIDR range into an IPv6 address and a prefix length.
fn network(text: &[u8]) -> Option<(u128, u32)> {
    let text = str::from_utf8(text).ok()?;
    let (address, bits) = text.split_once('/').map_or((text, None), |(it, bits)| (it, Some(bits)));
    let (address, width) = match address.parse().ok()? {
        IpAddr::V4(address) => (address.to_ipv6_mapped(), 32),
        IpAddr::V6(address) => (address, 128),
    };
    let bits = bits.map_or(Some(width), |it| it.parse().ok()).filter(|bits| *bits <= width)?;
    Some((address.to_bits(), bits + 128 - width))
}

/// Returns true if the caller has any of the `wanted` permissions.
pub(crate) fn allows(acls: &[Acl], caller: &[Identity], wanted: i32) -> bool {
    let mut granting =
        acls.iter().filter(|acl| acl.permissions & wanted != 0).map(|acl| &acl.identity);
    granting.any(|it| it.scheme == Scheme::World || caller.iter().any(|own| it.includes(own)))
        || caller.iter().any(|it| it.scheme == Scheme::Super)
}

/// Returns the accounted memory of an ACL in bytes. The result is the same in every build.
pub(crate) fn bytes_of(acls: &[Acl]) -> usize {
    acls.iter().map(|acl| ENTRY_COST + acl.identity.id.len()).sum()
}
