//! Tests DNS on the state machine: aliases, tagged addresses and reverse lookups.

use super::Site;
use api::dns::{Findings, LOOKUPS_MAX, Lookup, LookupError, Outcome, Resolution, Transport};
use model::contract::DataModel;
use serde_json::{Value as Json, json};
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, Question, ResourceRecord, TYPE};
use std::net::{Ipv4Addr, Ipv6Addr};

/// A response. Each record consists of its owner name without the domain, and its data.
#[derive(Debug)]
struct Answer {
    code: &'static str,
    records: Vec<String>,
    additional: Vec<String>,
    lookups: usize,
}

fn text_of(record: &ResourceRecord) -> String {
    let data = match &record.rdata {
        RData::A(it) => Ipv4Addr::from(it.address).to_string(),
        RData::AAAA(it) => Ipv6Addr::from(it.address).to_string(),
        RData::CNAME(it) => it.0.to_string(),
        RData::PTR(it) => it.0.to_string(),
        RData::SRV(it) => it.target.to_string(),
        other => panic!("{other:?}"),
    };
    format!("{} {data}", record.name).replace(".consul", "")
}

/// Resolves a name. If `failing` is set, that lookup fails.
fn resolve(site: &Site, name: &str, kind: TYPE, seed: u64, failing: Option<&Lookup>) -> Answer {
    let mut query = Packet::new_query(1);
    let name = if name.ends_with("arpa") { name.into() } else { format!("{name}.consul") };
    let question = Question::new(Name::new_unchecked(&name), kind.into(), CLASS::IN.into(), false);
    query.questions.push(question);
    let mut packet = query.build_bytes_vec().unwrap();
    let resolution =
        Resolution::begin(&mut packet, Transport::Tcp, &site.context.settings).unwrap();
    let mut findings = Findings::new(seed);
    let mut lookups = 0;
    while let Some(lookup) = resolution.next_lookup(&findings) {
        lookups += 1;
        assert!(lookups <= LOOKUPS_MAX);
        let found = lookup.found(Ok(site.machine.query(&lookup.read().into())));
        let found = if failing == Some(&lookup) { Err(LookupError::Unknown) } else { found };
        findings.add(lookup, found);
    }
    let Outcome::Response { bytes, code, .. } = resolution.respond(&findings, 0) else { panic!() };
    let response = Packet::parse(&bytes).unwrap();
    let records = response.answers.iter().map(text_of).collect();
    let additional = response.additional_records.iter().map(text_of).collect();
    Answer { code, records, additional, lookups }
}

fn query(site: &Site, name: &str, kind: TYPE) -> Answer {
    resolve(site, name, kind, 1, None)
}

/// Returns the number of addresses that DNS has for a service.
pub(super) fn address_count(site: &Site, service: &str) -> usize {
    query(site, &format!("{service}.service"), TYPE::A).records.len()
}

/// Returns a site in which the node `a` has an IPv4 and an IPv6 address, and `h` is an alias for
/// it.
fn nodes() -> Site {
    let mut site = Site::new();
    let tagged = json!({ "lan_ipv4": "10.9.0.1", "lan_ipv6": "fd00::1" });
    let invalid = json!({ "lan_ipv4": "fd00::9", "lan_ipv6": "10.9.9.9" });
    for body in [
        json!({ "Node": "a", "Address": "10.0.0.1", "TaggedAddresses": tagged }),
        json!({ "Node": "b", "Address": "10.0.0.2", "TaggedAddresses": invalid }),
        json!({ "Node": "h", "Address": "A.Node.consul." }),
    ] {
        site.put("catalog/register", &body.to_string());
    }
    site
}

fn register(site: &mut Site, service: &Json) {
    let body = json!({ "Node": "a", "SkipNodeUpdate": true, "Service": service });
    site.put("catalog/register", &body.to_string());
}

fn register_at(site: &mut Site, name: &str, address: &str) {
    register(
        site,
        &json!({ "ID": format!("{name} {address}"), "Service": name, "Address": address }),
    );
}

#[test]
fn a_tagged_address_replaces_the_address_of_its_family() {
    let mut site = nodes();
    let tagged = json!({ "lan_ipv6": { "Address": "fd00::2" } });
    register(
        &mut site,
        &json!({ "Service": "t", "Address": "10.2.0.1", "TaggedAddresses": tagged }),
    );
    register(&mut site, &json!({ "Service": "u", "TaggedAddresses": tagged }));
    register_at(&mut site, "own", "10.2.0.5");
    register_at(&mut site, "on", "");
    for (name, ipv4, ipv6) in [
        ("a.node", "10.9.0.1", Some("fd00::1")),
        ("b.node", "10.0.0.2", None),
        ("t.service", "10.2.0.1", Some("fd00::2")),
        ("u.service", "10.9.0.1", Some("fd00::2")),
        ("own.service", "10.2.0.5", None),
        ("on.service", "10.9.0.1", Some("fd00::1")),
    ] {
        assert_eq!(query(&site, name, TYPE::A).records, [format!("{name} {ipv4}")]);
        let expected = Vec::from_iter(ipv6.map(|it| format!("{name} {it}")));
        assert_eq!(query(&site, name, TYPE::AAAA).records, expected);
    }
    let located = query(&site, "on.service", TYPE::SRV);
    assert_eq!(located.additional, ["a.node.dc1 10.9.0.1", "a.node.dc1 fd00::1"]);
    assert_eq!(located.lookups, 1);
}

#[test]
fn an_alias_inside_the_domain_is_returned_with_its_addresses() {
    let mut site = nodes();
    register_at(&mut site, "db", "h.node.consul");
    register_at(&mut site, "hex", "0a000007.addr.dc1.consul");
    register_at(&mut site, "gone", "no.node.consul");
    register_at(&mut site, "far", "db.example.org");
    register_at(&mut site, "self", "self.service.consul");
    for (name, kind, records) in [
        ("db.service", TYPE::A, &["db.service h.node", "h.node A.Node", "A.Node 10.9.0.1"][..]),
        ("h.node", TYPE::AAAA, &["h.node A.Node", "A.Node fd00::1"]),
        ("db.service", TYPE::CNAME, &["db.service h.node"]),
        ("hex.service", TYPE::A, &["hex.service 0a000007.addr.dc1", "0a000007.addr.dc1 10.0.0.7"]),
        ("far.service.dc1.dc", TYPE::A, &["far.service.dc1.dc db.example.org"]),
        ("a.node.dc1.dc", TYPE::A, &["a.node.dc1.dc 10.9.0.1"]),
        ("gone.service", TYPE::A, &["gone.service no.node"]),
        ("far.service", TYPE::A, &["far.service db.example.org"]),
        ("self.service", TYPE::A, &["self.service 10.9.0.1"]),
    ] {
        let answer = query(&site, name, kind);
        assert_eq!(answer.code, "NOERROR", "{name}");
        assert_eq!(answer.records, records);
    }
    let located = query(&site, "db.service", TYPE::SRV);
    assert_eq!(located.records, ["db.service h.node"]);
    assert_eq!(located.additional, ["h.node A.Node", "A.Node 10.9.0.1", "A.Node fd00::1"]);
}

#[test]
fn a_failed_alias_lookup_fails_the_response_except_for_srv_records() {
    let mut site = nodes();
    register_at(&mut site, "db", "a.node.consul");
    let failing = Lookup::Node("a".into());
    assert_eq!(resolve(&site, "db.service", TYPE::A, 1, Some(&failing)).code, "SERVFAIL");
    let located = resolve(&site, "db.service", TYPE::SRV, 1, Some(&failing));
    assert_eq!((located.code, located.records.len(), located.additional.len()), ("NOERROR", 1, 0));
}

#[test]
fn loops_long_chains_and_many_aliases_take_few_lookups() {
    let mut site = nodes();
    register_at(&mut site, "ping", "pong.service.consul");
    register_at(&mut site, "pong", "ping.service.consul");
    for number in 0..30 {
        register_at(&mut site, &format!("s{number}"), &format!("s{}.service.consul", number + 1));
        register_at(&mut site, &format!("t{number}"), "10.3.0.1");
        register_at(&mut site, "many", &format!("t{number}.service.consul"));
    }
    let looped = query(&site, "ping.service", TYPE::A);
    assert_eq!(looped.records, ["ping.service pong.service", "pong.service ping.service"]);
    assert_eq!(query(&site, "ping.service", TYPE::SRV).lookups, 2);
    assert_eq!(query(&site, "s0.service", TYPE::A).records.len(), LOOKUPS_MAX);
    let located = query(&site, "many.service", TYPE::SRV);
    assert_eq!((located.records.len(), located.additional.len()), (30, LOOKUPS_MAX - 1));
    for seed in 0..20 {
        let chosen = resolve(&site, "many.service", TYPE::A, seed, None);
        assert_eq!((chosen.records.len(), chosen.lookups), (2, 2), "{chosen:?}");
    }
}

#[test]
fn a_reverse_name_points_to_a_node_or_else_to_a_service() {
    let mut site = nodes();
    register_at(&mut site, "web", "10.1.0.2");
    register_at(&mut site, "same", "10.0.0.2");
    for (name, owner) in [("2.0.1.10", "web.service.dc1"), ("2.0.0.10", "b.node.dc1")] {
        let name = format!("{name}.in-addr.arpa");
        assert_eq!(query(&site, &name, TYPE::PTR).records, [format!("{name} {owner}")]);
    }
    assert_eq!(query(&site, "3.0.1.10.in-addr.arpa", TYPE::PTR).code, "NXDOMAIN");
}
