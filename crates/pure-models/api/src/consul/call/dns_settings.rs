//! The settings that shape DNS answers.

use alloc::collections::BTreeMap;
use alloc::string::String;

/// Consul's `dns_config`. All times are in seconds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DnsSettings {
    /// Whether instances with a warning are left out too.
    pub only_passing: bool,
    /// The most A or AAAA records for one name.
    pub addresses_max: usize,
    /// The TTL of the records of nodes, addresses and name servers.
    pub node_ttl: u32,
    /// The TTLs by the name of a service, in lower case. A key that ends with `*` is a prefix.
    pub service_ttls: BTreeMap<String, u32>,
    /// For how long resolvers may remember that a name or a record does not exist (RFC 2308).
    pub negative_ttl: u32,
    /// The SOA record's `REFRESH`.
    pub soa_refresh: i32,
    /// Its `RETRY`.
    pub soa_retry: i32,
    /// Its `EXPIRE`.
    pub soa_expire: i32,
}

impl Default for DnsSettings {
    /// Nothing may be cached, because health can change at any moment.
    fn default() -> Self {
        Self {
            only_passing: false,
            addresses_max: usize::MAX,
            node_ttl: 0,
            service_ttls: BTreeMap::new(),
            negative_ttl: 0,
            soa_refresh: 3600,
            soa_retry: 600,
            soa_expire: 86_400,
        }
    }
}

impl DnsSettings {
    /// The TTL for exactly this name, or else for its longest prefix.
    pub(crate) fn service_ttl(&self, name: &str) -> u32 {
        if let Some(ttl) = self.service_ttls.get(name) {
            return *ttl;
        }
        let covers = |key: &str| key.strip_suffix('*').is_some_and(|it| name.starts_with(it));
        let covering = self.service_ttls.iter().filter(|(key, _)| covers(key));
        covering.max_by_key(|(key, _)| key.len()).map_or(0, |(_, ttl)| *ttl)
    }
}
