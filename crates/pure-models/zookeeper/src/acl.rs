//! Access control lists, and the identities that they are checked against.

use alloc::sync::Arc;
use bytes::Bytes;
use core::net::IpAddr;

/// The accounted memory of an entry of a list, beside its id.
const ENTRY_COST: usize = 48;

/// The bits of [`Acl::permissions`].
pub mod permission {
    /// Get the data and list the children.
    pub const READ: i32 = 1;
    /// Set the data.
    pub const WRITE: i32 = 2;
    /// Create a child.
    pub const CREATE: i32 = 4;
    /// Delete a child.
    pub const DELETE: i32 = 8;
    /// Set the ACL.
    pub const ADMIN: i32 = 16;
    /// All of these.
    pub const ALL: i32 = 31;
}

/// How an identity is established.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Scheme {
    /// Everybody is `anyone`.
    World,
    /// `user:base64(sha1(user:password))`.
    Digest,
    /// An address; in an ACL also `address/bits`.
    Ip,
    /// The name of a SASL user.
    Sasl,
    /// The subject of a client certificate.
    X509,
    /// Passes every check. No ACL names it.
    Super,
}

/// Who a client is, or whom an ACL means.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Identity {
    /// It decides the form of `id`.
    pub scheme: Scheme,
    /// The name within the scheme.
    pub id: Bytes,
}

/// One entry of an access control list.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Acl {
    /// Bits of [`permission`].
    pub permissions: i32,
    /// Who has them.
    pub identity: Identity,
}

/// The access control list of a znode. Children do not inherit it.
pub type Acls = Arc<[Acl]>;

/// The identities of a connection.
pub type Credentials = Arc<[Identity]>;

impl Acl {
    /// Gives these permissions to everybody.
    #[must_use]
    pub const fn world(permissions: i32) -> Self {
        Self {
            permissions,
            identity: Identity { scheme: Scheme::World, id: Bytes::from_static(b"anyone") },
        }
    }
}

impl Identity {
    /// Whether an ACL may name it.
    pub fn is_valid(&self) -> bool {
        match self.scheme {
            Scheme::World => self.id == "anyone",
            Scheme::Digest => self.id.iter().filter(|byte| **byte == b':').count() == 1,
            Scheme::Ip => network(&self.id).is_some(),
            Scheme::Sasl | Scheme::X509 => !self.id.is_empty(),
            Scheme::Super => false,
        }
    }

    fn includes(&self, caller: &Self) -> bool {
        match self.scheme {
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

/// An address as IPv6, and how many of its leading bits count.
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

/// Whether the caller has one of the `wanted` permissions.
pub(crate) fn allows(acls: &[Acl], caller: &[Identity], wanted: i32) -> bool {
    let mut granting =
        acls.iter().filter(|acl| acl.permissions & wanted != 0).map(|acl| &acl.identity);
    granting.any(|it| it.scheme == Scheme::World || caller.iter().any(|own| it.includes(own)))
        || caller.iter().any(|it| it.scheme == Scheme::Super)
}

/// The accounted memory of a list. It is the same in every build.
pub(crate) fn bytes_of(acls: &[Acl]) -> usize {
    acls.iter().map(|acl| ENTRY_COST + acl.identity.id.len()).sum()
}
