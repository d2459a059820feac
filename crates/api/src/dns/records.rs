//! Makes the records that answer a question. All have a TTL of 0, because health can change at any moment.

use super::message::{Answer, Query, name_bytes};
use super::subject::to_hex;
use crate::consul::Settings;
use alloc::collections::BTreeSet;
use alloc::string::ToString;
use alloc::vec::Vec;
use base::prng::Prng;
use consul::{Health, Instance, Node, Response};
use core::net::IpAddr;
use simple_dns::rdata::{CNAME, NS, PTR, RData, SOA, SRV};
use simple_dns::{CLASS, Label, Name, QTYPE, RCODE, ResourceRecord, TYPE};

/// The limits of RFC 1035, section 2.3.4.
const LABEL_BYTES_MAX: usize = 63;
const NAME_BYTES_MAX: usize = 255;

/// The members that an answer names as the domain's servers.
const NAME_SERVERS_MAX: usize = 3;

/// Makes the answers to one query.
#[derive(Clone, Copy, Debug)]
pub(super) struct Records<'a> {
    pub(super) query: &'a Query<'a>,
    pub(super) settings: &'a Settings,
    /// The Unix time in milliseconds.
    pub(super) wall_ms: u64,
    /// It decides the order of instances.
    pub(super) seed: u64,
}

impl<'a> Records<'a> {
    /// For a name in the domain that does not exist.
    pub(super) fn missing(self) -> Answer<'a> {
        Answer { code: RCODE::NameError, ..self.found(Vec::new()) }
    }

    /// For the domain itself. `members` has the instances of the service `consul`.
    pub(super) fn apex(self, members: &Response) -> Answer<'a> {
        match self.query.question.qtype {
            QTYPE::TYPE(TYPE::SOA) | QTYPE::ANY => {
                self.found(self.start_of_authority().into_iter().collect())
            }
            QTYPE::TYPE(TYPE::NS) => {
                let servers =
                    healthy(members, None, self.seed).into_iter().filter_map(|(it, _)| {
                        let (target, address) = self.node_target(it.node)?;
                        Some((RData::NS(NS(target.clone())), target, address))
                    });
                self.with_addresses(servers.take(NAME_SERVERS_MAX))
            }
            _ => self.found(Vec::new()),
        }
    }

    /// For a service, from the response to [`consul::Read::Instances`].
    pub(super) fn service(self, all: &Response, tag: Option<&str>) -> Answer<'a> {
        let instances = healthy(all, tag, self.seed);
        if instances.is_empty() {
            return self.missing();
        }
        if self.query.question.qtype != TYPE::SRV.into() {
            return self.hosts(instances.iter().map(|(it, _)| host_of(it)));
        }
        let mut seen = BTreeSet::new();
        let locations = instances.iter().filter_map(|(it, weight)| {
            let (target, address) = match it.service.address.as_str() {
                "" => self.node_target(it.node)?,
                host => self.host_target(host)?,
            };
            let port = u16::try_from(it.service.port).ok()?;
            let location = SRV { priority: 1, weight: *weight, port, target: target.clone() };
            seen.insert((target.to_string(), port)).then_some((
                RData::SRV(location),
                target,
                address,
            ))
        });
        self.with_addresses(locations.take(self.query.records_max()))
    }

    /// For a name of these hosts, each an address or a host name. An alias must be alone (RFC 1034, section 3.6.2), so
    /// a host name counts only if there is no address.
    pub(super) fn hosts<'h>(self, hosts: impl Iterator<Item = &'h str> + Clone) -> Answer<'a> {
        let mut addresses = hosts.clone().filter_map(|it| it.parse().ok()).peekable();
        if addresses.peek().is_some() {
            return self.addresses(addresses);
        }
        let aliases = hosts.filter_map(|it| name_of(&[it]));
        self.found(aliases.take(1).map(|it| self.record(RData::CNAME(CNAME(it)))).collect())
    }

    /// For a name of these addresses. `ANY` gets only one (RFC 8482).
    pub(super) fn addresses(self, addresses: impl Iterator<Item = IpAddr>) -> Answer<'a> {
        let kind = self.query.question.qtype;
        let mut seen = BTreeSet::new();
        let count = if kind == QTYPE::ANY { 1 } else { self.query.records_max() };
        let data = addresses.filter(|it| seen.insert(*it)).map(address_data);
        let data = data.filter(|it| kind == QTYPE::ANY || kind == it.type_code().into());
        self.found(data.take(count).map(|it| self.record(it)).collect())
    }

    /// For the reverse name of the address of this node. It is outside the domain, so the domain's SOA does not apply.
    pub(super) fn reverse(self, node: Option<&str>) -> Answer<'a> {
        let Some(name) = node.and_then(|it| self.name_below(it, "node")) else {
            return RCODE::NameError.into();
        };
        let is_asked = matches!(self.query.question.qtype, QTYPE::TYPE(TYPE::PTR) | QTYPE::ANY);
        let records = is_asked.then(|| self.record(RData::PTR(PTR(name)))).into_iter().collect();
        Answer { records, ..RCODE::NoError.into() }
    }

    /// An empty answer has the SOA record, which tells resolvers not to cache it (RFC 2308).
    fn found(self, records: Vec<ResourceRecord<'a>>) -> Answer<'a> {
        let authority = records.is_empty().then(|| self.start_of_authority()).flatten();
        Answer { records, authority, ..RCODE::NoError.into() }
    }

    /// Records that each point to a name, with the addresses of those names.
    fn with_addresses(
        self,
        all: impl Iterator<Item = (RData<'a>, Name<'a>, Option<IpAddr>)>,
    ) -> Answer<'a> {
        let mut records = Vec::new();
        let mut additional = Vec::new();
        let mut seen = BTreeSet::new();
        for (data, target, address) in all {
            records.push(self.record(data));
            if let Some(address) = address.filter(|_| seen.insert(target.to_string())) {
                additional.push(ResourceRecord::new(target, CLASS::IN, 0, address_data(address)));
            }
        }
        Answer { additional, ..self.found(records) }
    }

    fn record(self, data: RData<'a>) -> ResourceRecord<'a> {
        ResourceRecord::new(self.query.question.qname.clone(), CLASS::IN, 0, data)
    }

    fn start_of_authority(self) -> Option<ResourceRecord<'a>> {
        let domain = self.settings.domain.as_str();
        let data = SOA {
            mname: name_of(&["ns", domain])?,
            rname: name_of(&["hostmaster", domain])?,
            serial: (self.wall_ms / 1000) as u32,
            refresh: 3600,
            retry: 600,
            expire: 86_400,
            minimum: 0,
        };
        Some(ResourceRecord::new(name_of(&[domain])?, CLASS::IN, 0, RData::SOA(data)))
    }

    /// The name by which a record points to a node, and its address if the name is in the domain.
    fn node_target(self, node: &Node) -> Option<(Name<'a>, Option<IpAddr>)> {
        match (self.name_below(&node.name, "node"), node.address.parse()) {
            (Some(name), Ok(address)) => Some((name, Some(address))),
            _ => self.host_target(&node.address),
        }
    }

    /// The same for an address or a host name.
    fn host_target(self, host: &str) -> Option<(Name<'a>, Option<IpAddr>)> {
        let address = host.parse().ok();
        let name =
            address.map_or_else(|| name_of(&[host]), |it| self.name_below(&to_hex(it), "addr"));
        Some((name?, address))
    }

    fn name_below(self, name: &str, kind: &str) -> Option<Name<'a>> {
        name_of(&[name, kind, &self.settings.datacenter, &self.settings.domain])
    }
}

/// The instances with this tag that are not critical, with their weights. The order is random: the chance to come first
/// is proportional to the weight (Efraimidis and Spirakis, 2006), and weight 0 comes last.
fn healthy<'r>(all: &'r Response, tag: Option<&str>, seed: u64) -> Vec<(Instance<'r>, u16)> {
    let mut prng = Prng::new(seed);
    let tagged = all.instances().filter(|it| tag.is_none_or(|tag| it.service.has_tag(tag)));
    let ranked = tagged.filter_map(|it| {
        let weight = match it.status() {
            Health::Passing => it.service.weight_passing,
            Health::Warning => it.service.weight_warning,
            Health::Critical => return None,
        };
        let weight = u16::try_from(weight).unwrap_or(u16::MAX);
        let rank = (negative_log(prng.next() as u32) << 32).checked_div(weight.into());
        Some((rank.unwrap_or(u64::MAX), (it, weight)))
    });
    let mut ranked: Vec<_> = ranked.collect();
    ranked.sort_unstable_by_key(|it| it.0);
    ranked.into_iter().map(|(_, instance)| instance).collect()
}

/// `-log2((draw + 0.5) / 2^32)`, with 20 binary places. Squaring a number doubles its logarithm, which gives the next one.
fn negative_log(draw: u32) -> u64 {
    const PLACES: u32 = 20;
    let number = 2 * u64::from(draw) + 1;
    let mut log = u64::from(number.ilog2());
    // From 1 up to 2, with 31 binary places.
    let mut mantissa = (number << 31) >> log;
    for _ in 0..PLACES {
        mantissa = (mantissa * mantissa) >> 31;
        let digit = mantissa >> 32;
        mantissa >>= digit;
        log = 2 * log + digit;
    }
    (33 << PLACES) - log
}

fn host_of<'r>(instance: &Instance<'r>) -> &'r str {
    if instance.service.address.is_empty() {
        &instance.node.address
    } else {
        &instance.service.address
    }
}

fn address_data(address: IpAddr) -> RData<'static> {
    match address {
        IpAddr::V4(address) => RData::A(address.into()),
        IpAddr::V6(address) => RData::AAAA(address.into()),
    }
}

/// Joins texts, each of one or more labels. `None` if DNS cannot express the result: clients register any text.
fn name_of(parts: &[&str]) -> Option<Name<'static>> {
    let labels = parts.iter().flat_map(|it| it.strip_suffix('.').unwrap_or(it).split('.'));
    let labels = labels.map(|it| {
        (1..=LABEL_BYTES_MAX).contains(&it.len()).then(|| Label::new_unchecked(it.as_bytes()))
    });
    let name = Name::new_with_labels(&labels.collect::<Option<Vec<_>>>()?);
    (name_bytes(&name) <= NAME_BYTES_MAX).then(|| name.into_owned())
}

#[cfg(test)]
mod tests {
    use super::negative_log;

    #[test]
    fn the_logarithm_is_right_to_its_last_place() {
        // The third is log2(4 / 3).
        assert_eq!(
            [0, 1 << 31, 3 << 30, u32::MAX].map(negative_log),
            [33 << 20, 1 << 20, 435_199, 1]
        );
    }
}
