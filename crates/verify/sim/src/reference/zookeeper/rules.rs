//! The rules for paths, ACLs and quotas.

use super::state::{Znode, ZooKeeperModel};
use core::net::Ipv4Addr;
use zookeeper::{Acl, Code, Identity, Path, Scheme};

/// Converts a path to a string. Invalid UTF-8 becomes U+FFFD, which is not allowed in a valid path.
pub(super) fn text(path: &Path) -> String {
    String::from_utf8_lossy(path.bytes()).into()
}

pub(super) fn parent_of(path: &str) -> &str {
    match path.rsplit_once('/') {
        Some(("", _)) => "/",
        Some((parent, _)) => parent,
        None => "",
    }
}

/// Returns the path prefix shared by all descendants of a znode.
pub(super) fn below(path: &str) -> String {
    if path == "/" { path.into() } else { format!("{path}/") }
}

/// Returns the sort key for path listings, which are ordered by parent and then by name.
pub(super) fn listing_order(path: &str) -> (String, String) {
    (below(parent_of(path)), path.into())
}

pub(super) fn require_legal(path: &str) -> Result<(), Code> {
    let is_forbidden =
        |it: char| it.is_control() || ('\u{e000}'..'\u{f900}').contains(&it) || it >= '\u{fff0}';
    let mut parts = path.split('/');
    let has_form = path.starts_with('/')
        && parts.next().is_some()
        && parts.all(|it| !["", ".", ".."].contains(&it));
    (path == "/" || has_form && !path.contains(is_forbidden))
        .then_some(())
        .ok_or(Code::BadArguments)
}

/// Returns true if the caller has at least one of the given permissions.
pub(super) fn allows(znode: &Znode, caller: &[Identity], permissions: i32) -> bool {
    let means = |acl: &Acl, own: &Identity| match (acl.identity.scheme, own.scheme) {
        (Scheme::Ip, Scheme::Ip) => is_in_network(&own.id, &acl.identity.id).unwrap_or(false),
        _ => acl.identity == *own,
    };
    let means_caller = |acl: &Acl| {
        acl.identity.scheme == Scheme::World || caller.iter().any(|own| means(acl, own))
    };
    caller.iter().any(|it| it.scheme == Scheme::Super)
        || znode.acls.iter().any(|acl| acl.permissions & permissions != 0 && means_caller(acl))
}

/// Checks whether an address is in a network. Only IPv4 is supported.
fn is_in_network(address: &[u8], network: &[u8]) -> Option<bool> {
    let bits = |text: &str| Some(format!("{:032b}", text.parse::<Ipv4Addr>().ok()?.to_bits()));
    let network = str::from_utf8(network).ok()?;
    let (network, width) = network.split_once('/').unwrap_or((network, "32"));
    let own = bits(str::from_utf8(address).ok()?)?;
    Some(own.starts_with(bits(network)?.get(..width.parse().ok()?)?))
}

/// The size of a subtree, or an amount added to it.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Usage {
    pub(super) count: u64,
    pub(super) bytes: u64,
}

impl ZooKeeperModel {
    /// Returns a znode if the caller has at least one of the given permissions on it.
    pub(super) fn open(
        &self,
        path: &str,
        caller: &[Identity],
        permissions: i32,
    ) -> Result<&Znode, Code> {
        match self.znodes.get(path) {
            None => Err(Code::NoNode),
            Some(znode) if allows(znode, caller, permissions) => Ok(znode),
            Some(_) => Err(Code::NoAuth),
        }
    }

    /// Returns the total size of a znode and its descendants.
    pub(super) fn usage(&self, path: &str) -> Usage {
        let Some(top) = self.znodes.get(path) else { return Usage::default() };
        let lengths: Vec<u64> = self.descendants(path).map(|(_, it)| it.length()).collect();
        Usage { count: 1 + lengths.len() as u64, bytes: top.length() + lengths.iter().sum::<u64>() }
    }

    /// Fails if adding `added` at or below an existing znode would exceed a hard quota on that
    /// znode or one of its ancestors.
    pub(super) fn require_quota(&self, path: &str, added: Usage) -> Result<(), Code> {
        if path == "/" {
            return Ok(());
        }
        let limits = self.znodes.get(&format!("/zookeeper/quota{path}/zookeeper_limits"));
        let limits =
            limits.and_then(|it| str::from_utf8(it.data.as_ref()?).ok()).unwrap_or_default();
        for (name, limit) in limits.split([',', ';']).filter_map(|it| it.split_once('=')) {
            let (used, added) = match name {
                "countHardLimit" => (self.usage(path).count, added.count),
                "byteHardLimit" => (self.usage(path).bytes, added.bytes),
                _ => continue,
            };
            if added > 0 && limit.parse().is_ok_and(|limit: u64| used + added > limit) {
                return Err(Code::QuotaExceeded);
            }
        }
        self.require_quota(parent_of(path), added)
    }
}
