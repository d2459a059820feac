//! Builds the resource records that answer a DNS question.

use super::host::{Host, Wanted, own_address};
use super::lookup::{AddressIndex, Findings, Found, LOOKUPS_MAX, Lookup, LookupError};
use super::message::{Answer, Query, name_bytes};
use super::subject::{Subject, may_be_in_domain, to_hex};
use crate::consul::Settings;
use alloc::collections::BTreeSet;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::prng::Prng;
use consul::{Health, Instance, Node, Response};
use core::cell::RefCell;
use core::net::IpAddr;
use simple_dns::rdata::{CNAME, NS, PTR, RData, SOA, SRV};
use simple_dns::{CLASS, Label, Name, QTYPE, RCODE, ResourceRecord, TYPE};

/// The size limits from RFC 1035, section 2.3.4.
const LABEL_BYTES_MAX: usize = 63;
const NAME_BYTES_MAX: usize = 255;

/// The maximum number of members to list as the domain's name servers.
const NAME_SERVERS_MAX: usize = 3;

/// Builds the records for one query.
#[derive(Clone, Copy, Debug)]
pub(super) struct Records<'a> {
    pub(super) query: &'a Query<'a>,
    pub(super) settings: &'a Settings,
    pub(super) findings: &'a Findings,
    pub(super) trail: &'a RefCell<Trail>,
    /// The current Unix time in milliseconds.
    pub(super) wall_ms: u64,
    /// The TTL of the generated records, in seconds.
    pub(super) ttl: u32,
}

/// Tracks the other names in the domain that were followed while building an answer.
#[derive(Default, Debug)]
pub(super) struct Trail {
    /// The names resolved so far, in lowercase. Each name is only resolved once, which breaks alias
    /// loops.
    names: BTreeSet<String>,
    /// The first lookup that was missing from the findings.
    pub(super) needed: Option<Lookup>,
}

/// The name that an SRV or NS record points to.
struct Target<'a> {
    name: Name<'a>,
    location: Location<'a>,
}

/// The source of a [`Target`]'s addresses.
enum Location<'a> {
    Node(&'a Node),
    Address(IpAddr),
    HostName(&'a str),
}

type Section<'a> = Vec<ResourceRecord<'a>>;

impl<'a> Records<'a> {
    /// Builds the answer to the question, whose name refers to `subject`.
    pub(super) fn answer(self, subject: &Subject) -> Answer<'a> {
        self.with_ttl_of(subject).try_respond(subject).unwrap_or_else(|why| match why {
            LookupError::Refused => RCODE::Refused.into(),
            LookupError::Unknown => RCODE::ServerFailure.into(),
        })
    }

    /// Selects the TTL for a subject. As in Consul, addresses that accompany SRV records use the
    /// service's TTL, and reverse lookups use 0.
    fn with_ttl_of(self, subject: &Subject) -> Self {
        let ttl = match subject {
            Subject::Service { name, .. } => self.settings.dns.service_ttl(name),
            Subject::Apex | Subject::Node(_) | Subject::Address(_) => self.settings.dns.node_ttl,
            Subject::Reverse(_) | Subject::Missing | Subject::Unsupported | Subject::Foreign => 0,
        };
        Self { ttl, ..self }
    }

    fn try_respond(self, subject: &Subject) -> Result<Answer<'a>, LookupError> {
        let question = &self.query.question;
        Ok(match subject {
            Subject::Apex => self.apex(self.rows(subject)?),
            Subject::Service { tag, .. } if question.qtype == TYPE::SRV.into() => {
                self.locations(self.rows(subject)?, tag.as_deref())
            }
            Subject::Service { .. } | Subject::Node(_) | Subject::Address(_) => self
                .resolve(&question.qname, subject, Wanted::by(question.qtype))?
                .map_or_else(|| self.missing(), |records| self.found(records)),
            Subject::Reverse(address) => match self.look_up(subject)? {
                Found::Addresses(index) => self.reverse(index, *address),
                Found::Rows(_) => return Err(LookupError::Unknown),
            },
            Subject::Missing => self.missing(),
            Subject::Unsupported => RCODE::NotImplemented.into(),
            // Respond like Consul does without recursors. Stub resolvers then try their next
            // server.
            Subject::Foreign => RCODE::ServerFailure.into(),
        })
    }

    fn look_up(self, subject: &Subject) -> Result<&'a Found, LookupError> {
        let lookup = subject.lookup().ok_or(LookupError::Unknown)?;
        self.findings.get(&lookup).unwrap_or_else(|| {
            self.trail.borrow_mut().needed.get_or_insert(lookup);
            Err(LookupError::Unknown)
        })
    }

    fn rows(self, subject: &Subject) -> Result<&'a Response, LookupError> {
        match self.look_up(subject)? {
            Found::Rows(response) => Ok(response),
            Found::Addresses(_) => Err(LookupError::Unknown),
        }
    }

    /// Builds the answer for a name in the domain that does not exist.
    fn missing(self) -> Answer<'a> {
        Answer { code: RCODE::NameError, ..self.found(Vec::new()) }
    }

    /// Builds the answer for the domain itself. `members` contains the instances of the `consul`
    /// service.
    fn apex(self, members: &'a Response) -> Answer<'a> {
        match self.query.question.qtype {
            QTYPE::TYPE(TYPE::SOA) | QTYPE::ANY => {
                self.found(self.start_of_authority().into_iter().collect())
            }
            QTYPE::TYPE(TYPE::NS) => {
                let members = self.healthy(members, None);
                let targets = members.iter().filter_map(|it| self.node_target(it.0.node));
                let servers = targets.map(|it| (RData::NS(NS(it.name.clone())), it));
                self.with_addresses(servers.take(NAME_SERVERS_MAX))
            }
            _ => self.found(Vec::new()),
        }
    }

    /// Builds the SRV records for a service.
    fn locations(self, all: &'a Response, tag: Option<&str>) -> Answer<'a> {
        let instances = self.healthy(all, tag);
        if instances.is_empty() {
            return self.missing();
        }
        let mut seen = BTreeSet::new();
        let locations = instances.iter().filter_map(|(it, weight)| {
            let target = match own_address(it, &self.query.question.qname) {
                None => self.node_target(it.node)?,
                Some(host) => self.host_target(host)?,
            };
            let port = u16::try_from(it.service.port).ok()?;
            let location = SRV { priority: 1, weight: *weight, port, target: target.name.clone() };
            seen.insert((target.name.to_string(), port)).then_some((RData::SRV(location), target))
        });
        self.with_addresses(locations.take(self.query.records_max()))
    }

    /// Resolves a name to its addresses or its alias. Returns `None` if the name does not exist.
    fn resolve(
        self,
        name: &Name<'a>,
        subject: &Subject,
        wanted: Wanted,
    ) -> Result<Option<Section<'a>>, LookupError> {
        match subject {
            Subject::Service { tag, .. } => {
                let instances = self.healthy(self.rows(subject)?, tag.as_deref());
                let hosts = instances.iter().map(|it| Host::of_instance(&it.0, name));
                (!instances.is_empty()).then(|| self.hosts(name, hosts, wanted)).transpose()
            }
            Subject::Node(_) => {
                let node = self.rows(subject)?.rows.first().and_then(|row| row.node());
                let hosts = node.into_iter().map(Host::of_node);
                node.map(|_| self.hosts(name, hosts, wanted)).transpose()
            }
            Subject::Address(address) => {
                let record = wanted.includes(*address).then(|| self.address_record(name, *address));
                Ok(Some(record.into_iter().collect()))
            }
            _ => Ok(None),
        }
    }

    /// Builds the records for a name that refers to the given hosts. A CNAME cannot coexist with
    /// other records (RFC 1034, section 3.6.2), so hostnames are only used if there are no IP
    /// addresses.
    fn hosts(
        self,
        name: &Name<'a>,
        hosts: impl Iterator<Item = Host<'a>> + Clone,
        wanted: Wanted,
    ) -> Result<Section<'a>, LookupError> {
        let mut seen = BTreeSet::new();
        let count = if wanted == Wanted::One { 1 } else { self.query.records_max() };
        let count = count.min(self.settings.dns.addresses_max);
        let addresses = hosts.clone().flat_map(|it| it.addresses(wanted));
        let addresses = addresses.filter(|it| seen.insert(*it)).take(count);
        let mut records: Section = addresses.map(|it| self.address_record(name, it)).collect();
        let mut hosts = hosts.map(|it| it.address);
        if records.is_empty()
            && hosts.clone().all(|it| it.parse::<IpAddr>().is_err())
            && let Some((host, alias)) = hosts.find_map(|it| Some((it, name_of(&[it])?)))
        {
            let data = RData::CNAME(CNAME(alias.clone()));
            records.push(ResourceRecord::new(name.clone(), CLASS::IN, self.ttl, data));
            records.extend(self.follow(host, &alias, wanted)?);
        }
        Ok(records)
    }

    /// Resolves a hostname that a record points to. Names outside the domain, and names beyond the
    /// lookup limit, are left for the client to resolve.
    fn follow(
        self,
        host: &str,
        name: &Name<'a>,
        wanted: Wanted,
    ) -> Result<Section<'a>, LookupError> {
        let is_followed = wanted != Wanted::None && may_be_in_domain(host, self.settings) && {
            let names = &mut self.trail.borrow_mut().names;
            let key = name.to_string().to_ascii_lowercase();
            // The answer already contains the alias for the queried name.
            let is_own = wanted != Wanted::Both
                && key.eq_ignore_ascii_case(&self.query.question.qname.to_string());
            !is_own && names.len() + 1 < LOOKUPS_MAX && names.insert(key)
        };
        if !is_followed {
            return Ok(Vec::new());
        }
        let subject = Subject::of(name, self.settings);
        Ok(self.with_ttl_of(&subject).resolve(name, &subject, wanted)?.unwrap_or_default())
    }

    /// Builds the answer for a reverse lookup. The name is outside the domain, so the domain's SOA
    /// record is not included.
    fn reverse(self, index: &AddressIndex, address: IpAddr) -> Answer<'a> {
        let name = index.get(&address).and_then(|row| match row.node() {
            Some(node) => self.name_below(&node.name, "node"),
            None => self.name_below(&row.service()?.name, "service"),
        });
        let Some(name) = name else { return RCODE::NameError.into() };
        let is_requested = matches!(self.query.question.qtype, QTYPE::TYPE(TYPE::PTR) | QTYPE::ANY);
        let records =
            is_requested.then(|| self.record(RData::PTR(PTR(name)))).into_iter().collect();
        Answer { records, ..RCODE::NoError.into() }
    }

    /// Builds a successful answer. An empty answer includes the SOA record, which tells resolvers
    /// how long to cache it (RFC 2308).
    fn found(self, records: Vec<ResourceRecord<'a>>) -> Answer<'a> {
        let authority = records.is_empty().then(|| self.start_of_authority()).flatten();
        Answer { records, authority, ..RCODE::NoError.into() }
    }

    /// Builds an answer from records that point to other names, adding the addresses of those names
    /// to the additional section.
    fn with_addresses(self, all: impl Iterator<Item = (RData<'a>, Target<'a>)>) -> Answer<'a> {
        let mut records = Vec::new();
        let mut additional = Vec::new();
        let mut seen = BTreeSet::new();
        for (data, Target { name, location }) in all {
            records.push(self.record(data));
            if !seen.insert(name.to_string()) {
                continue;
            }
            match location {
                Location::Node(node) => {
                    let addresses = Host::of_node(node).addresses(Wanted::Both);
                    additional.extend(addresses.map(|it| self.address_record(&name, it)));
                }
                Location::Address(address) => additional.push(self.address_record(&name, address)),
                // Additional records are optional, so they are simply omitted if the lookup fails.
                Location::HostName(host) => {
                    additional.extend(self.follow(host, &name, Wanted::Both).unwrap_or_default());
                }
            }
        }
        Answer { additional, ..self.found(records) }
    }

    fn record(self, data: RData<'a>) -> ResourceRecord<'a> {
        ResourceRecord::new(self.query.question.qname.clone(), CLASS::IN, self.ttl, data)
    }

    fn address_record(self, name: &Name<'a>, address: IpAddr) -> ResourceRecord<'a> {
        let data = match address {
            IpAddr::V4(address) => RData::A(address.into()),
            IpAddr::V6(address) => RData::AAAA(address.into()),
        };
        ResourceRecord::new(name.clone(), CLASS::IN, self.ttl, data)
    }

    fn start_of_authority(self) -> Option<ResourceRecord<'a>> {
        let domain = self.settings.domain.as_str();
        let dns = &self.settings.dns;
        let data = SOA {
            mname: name_of(&["ns", domain])?,
            rname: name_of(&["hostmaster", domain])?,
            serial: (self.wall_ms / 1000) as u32,
            refresh: dns.soa_refresh,
            retry: dns.soa_retry,
            expire: dns.soa_expire,
            minimum: dns.negative_ttl,
        };
        Some(ResourceRecord::new(
            name_of(&[domain])?,
            CLASS::IN,
            dns.negative_ttl,
            RData::SOA(data),
        ))
    }

    /// Returns the target name for a record that points to a node.
    fn node_target(self, node: &'a Node) -> Option<Target<'a>> {
        match (self.name_below(&node.name, "node"), node.address.parse::<IpAddr>()) {
            (Some(name), Ok(_)) => Some(Target { name, location: Location::Node(node) }),
            _ => self.host_target(&node.address),
        }
    }

    /// Returns the target name for a record that points to an IP address or hostname.
    fn host_target(self, host: &'a str) -> Option<Target<'a>> {
        Some(match host.parse() {
            Ok(address) => Target {
                name: self.name_below(&to_hex(address), "addr")?,
                location: Location::Address(address),
            },
            Err(_) => Target { name: name_of(&[host])?, location: Location::HostName(host) },
        })
    }

    fn name_below(self, name: &str, kind: &str) -> Option<Name<'a>> {
        name_of(&[name, kind, &self.settings.datacenter, &self.settings.domain])
    }

    /// Returns the healthy instances with the given tag, along with their weights. The order is a
    /// weighted random shuffle (Efraimidis and Spirakis, 2006): an instance's chance of coming
    /// first is proportional to its weight, and instances with weight 0 come last.
    fn healthy(self, all: &'a Response, tag: Option<&str>) -> Vec<(Instance<'a>, u16)> {
        let mut prng = Prng::new(self.findings.seed);
        let tagged = all.instances().filter(|it| tag.is_none_or(|tag| it.service.has_tag(tag)));
        let ranked = tagged.filter_map(|it| {
            let weight = match it.status() {
                Health::Passing => it.service.weight_passing,
                Health::Warning if !self.settings.dns.only_passing => it.service.weight_warning,
                Health::Warning | Health::Critical => return None,
            };
            let weight = u16::try_from(weight).unwrap_or(u16::MAX);
            let rank = (negative_log(prng.next() as u32) << 32).checked_div(weight.into());
            Some((rank.unwrap_or(u64::MAX), (it, weight)))
        });
        let mut ranked: Vec<_> = ranked.collect();
        // Instances without weight have the same rank. An unstable sort could order them
        // differently on another platform.
        ranked.sort_by_key(|it| it.0);
        ranked.into_iter().map(|(_, instance)| instance).collect()
    }
}

/// Computes `-log2((draw + 0.5) / 2^32)` in fixed point, with 20 fractional bits. Squaring a number
/// doubles its logarithm, so each squaring yields one more bit.
fn negative_log(draw: u32) -> u64 {
    const PLACES: u32 = 20;
    let number = 2 * u64::from(draw) + 1;
    let mut log = u64::from(number.ilog2());
    // The mantissa is between 1 and 2, with 31 fractional bits.
    let mut mantissa = (number << 31) >> log;
    for _ in 0..PLACES {
        mantissa = (mantissa * mantissa) >> 31;
        let digit = mantissa >> 32;
        mantissa >>= digit;
        log = 2 * log + digit;
    }
    (33 << PLACES) - log
}

/// Joins parts of one or more labels each into a name. Returns `None` if the result is not a valid
/// DNS name, which can happen because clients may register arbitrary strings.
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
    fn negative_log_is_accurate_to_the_last_bit() {
        // The third expected value is log2(4 / 3).
        assert_eq!(
            [0, 1 << 31, 3 << 30, u32::MAX].map(negative_log),
            [33 << 20, 1 << 20, 435_199, 1]
        );
    }
}
