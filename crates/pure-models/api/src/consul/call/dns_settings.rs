//! Settings for DNS responses.

use alloc::collections::BTreeMap;
use alloc::string::String;

/// The equivalent of Consul's `dns_config`. All times are in seconds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DnsSettings {
    /// Whether to exclude instances with a warning status, in addition to critical ones.
    pub only_passing: bool,
    /// The maximum number of A or AAAA records returned for one name.
    pub addresses_max: usize,
    /// The TTL for node, address and name server records.
    pub node_ttl: u32,
    /// The TTLs for services, by lowercase service name. A key that ends with `*` matches by
    /// prefix.
    pub service_ttls: BTreeMap<String, u32>,
    /// How long resolvers may cache the absence of a name or record (RFC 2308).
    pub negative_ttl: u32,
    /// The `REFRESH` field of the SOA record.
    pub soa_refresh: i32,
    /// The `RETRY` field of the SOA record.
    pub soa_retry: i32,
    /// The `EXPIRE` field of the SOA record.
    pub soa_expire: i32,
}

impl Default for DnsSettings {
    /// Caching is disabled by default, because health can change at any time.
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
    /// Returns the TTL for a service, using an exact match if there is one and the longest matching
    /// prefix otherwise.
    pub(crate) fn service_ttl(&self, name: &str) -> u32 {
        if let Some(ttl) = self.service_ttls.get(name) {
            return *ttl;
        }
        let covers = |key: &str| key.strip_suffix('*').is_some_and(|it| name.starts_with(it));
        let covering = self.service_ttls.iter().filter(|(key, _)| covers(key));
        covering.max_by_key(|(key, _)| key.len()).map_or(0, |(_, ttl)| *ttl)
    }
}
