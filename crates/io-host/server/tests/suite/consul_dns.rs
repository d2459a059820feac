//! Tests DNS over real UDP and TCP sockets: names, health, truncation, permissions and malformed
//! packets.

use crate::world::consul::{Consul, eventually};
use crate::world::http2::connect_to;
use crate::world::{LONG, World};
use base::prng::Prng;
use serde_json::{Value as Json, json};
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, QTYPE, Question, RCODE, ResourceRecord, TYPE};
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};

const SECRET: &str = "6f1d0c52-3b7e-4a90-8c11-0d5e2f7a9b34";

/// A DNS client for one node.
struct Dns(UdpSocket);

/// A response, with the records of each section as sorted strings.
#[derive(PartialEq, Debug)]
struct Reply {
    code: RCODE,
    is_truncated: bool,
    records: Vec<String>,
    authority: Vec<String>,
    additional: Vec<String>,
}

fn world(name: &str, count: usize, token: Option<&str>) -> World {
    World::with_consul(name, count, |config| {
        config.consul.listen_dns = vec![SocketAddr::from(([127, 0, 0, 1], 0))];
        config.consul.dns_token = token.map(String::from);
    })
}

/// Registers a service instance. `service` contains any fields other than the name.
fn register(
    consul: &Consul,
    node: &str,
    address: &str,
    name: &str,
    mut service: Json,
    status: &str,
) {
    service["Service"] = name.into();
    let id = service["ID"].as_str().unwrap_or(name).to_owned();
    let check = json!({"CheckID": id, "Name": "up", "ServiceID": id, "Status": status});
    let body = json!({"Node": node, "Address": address, "Service": service, "Check": check});
    consul.ok("PUT", "catalog/register", &body.to_string());
}

fn query(name: &str, kind: impl Into<QTYPE>) -> Vec<u8> {
    let mut packet = Packet::new_query(7);
    packet.questions.push(Question::new(
        Name::new_unchecked(name),
        kind.into(),
        CLASS::IN.into(),
        false,
    ));
    packet.build_bytes_vec().unwrap()
}

/// Adds an OPT record with the DNSSEC OK flag, as resolvers do.
fn with_edns(mut query: Vec<u8>, size: u16, version: u8) -> Vec<u8> {
    let [high, low] = size.to_be_bytes();
    query[11] = 1;
    query.extend([0, 0, 41, high, low, 0, version, 0x80, 0, 0, 0]);
    query
}

fn text(record: &ResourceRecord<'_>) -> String {
    assert_eq!(record.ttl, 0);
    match &record.rdata {
        RData::A(it) => Ipv4Addr::from(it.address).to_string(),
        RData::AAAA(it) => Ipv6Addr::from(it.address).to_string(),
        RData::SRV(it) => format!("{} {} {} {}", it.priority, it.weight, it.port, it.target),
        RData::CNAME(it) => format!("CNAME {}", it.0),
        RData::PTR(it) => format!("PTR {}", it.0),
        RData::NS(it) => format!("NS {}", it.0),
        RData::SOA(_) => format!("SOA {}", record.name),
        other => panic!("{other:?}"),
    }
}

fn reply(bytes: &[u8]) -> Reply {
    let packet = Packet::parse(bytes).unwrap();
    let sorted = |mut all: Vec<String>| {
        all.sort();
        all
    };
    let named = |it: &ResourceRecord<'_>| format!("{} {}", it.name, text(it));
    let is_ours = matches!(packet.rcode(), RCODE::NoError | RCODE::NameError);
    assert_eq!(packet.has_flags(PacketFlag::AUTHORITATIVE_ANSWER), is_ours);
    assert!(packet.answers.iter().all(|it| it.name == packet.questions[0].qname));
    Reply {
        code: packet.rcode(),
        is_truncated: packet.has_flags(PacketFlag::TRUNCATION),
        records: sorted(packet.answers.iter().map(text).collect()),
        authority: packet.name_servers.iter().map(text).collect(),
        additional: sorted(packet.additional_records.iter().map(named).collect()),
    }
}

fn framed(query: &[u8]) -> Vec<u8> {
    [&(query.len() as u16).to_be_bytes(), query].concat()
}

fn read_frame(socket: &mut TcpStream) -> Vec<u8> {
    let mut length = [0; 2];
    socket.read_exact(&mut length).unwrap();
    let mut response = vec![0; u16::from_be_bytes(length).into()];
    socket.read_exact(&mut response).unwrap();
    response
}

impl Dns {
    fn of(world: &World, node: usize) -> Self {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.connect(world.nodes[node].config.consul.listen_dns[0]).unwrap();
        socket.set_read_timeout(Some(LONG)).unwrap();
        Self(socket)
    }

    fn exchange(&self, packet: &[u8]) -> Vec<u8> {
        self.0.send(packet).unwrap();
        let mut buffer = [0; 8192];
        let length = self.0.recv(&mut buffer).unwrap();
        assert_eq!(buffer[..2], packet[..2], "the response is to another packet");
        buffer[..length].into()
    }

    fn lookup(&self, name: &str, kind: impl Into<QTYPE>) -> Reply {
        reply(&self.exchange(&query(name, kind)))
    }

    fn connect(&self) -> TcpStream {
        let socket = TcpStream::connect(self.0.peer_addr().unwrap()).unwrap();
        socket.set_read_timeout(Some(LONG)).unwrap();
        socket
    }
}

fn register_web(consul: &Consul) {
    let weights = json!({"Passing": 5, "Warning": 2});
    let first = json!({"Port": 80, "Tags": ["Blue", "v1.2"], "Weights": weights});
    register(consul, "a", "10.0.0.1", "web", first, "passing");
    let second = json!({"Port": 81, "Address": "10.0.1.2", "Weights": weights});
    register(consul, "b", "10.0.0.2", "web", second, "warning");
    register(consul, "c", "10.0.0.3", "web", json!({"Port": 82, "Tags": ["red"]}), "critical");
}

#[test]
fn service_node_address_and_reverse_lookups_return_their_records() {
    let world = world("dns-names", 1, None);
    let consul = world.consul(0);
    let dns = Dns::of(&world, 0);
    register_web(&consul);
    register(
        &consul,
        "a",
        "10.0.0.1",
        "db",
        json!({"Port": 5432, "Address": "db.example.org"}),
        "passing",
    );
    register(&consul, "six", "2001:db8::6", "cache", json!({"Port": 1}), "passing");
    let reverse_six = format!("6.{}8.b.d.0.1.0.0.2.ip6.arpa", "0.".repeat(23));
    let located = ["1 2 81 0a000102.addr.dc1.consul", "1 5 80 a.node.dc1.consul"];
    for (name, kind, records) in [
        ("web.service.consul", TYPE::A, &["10.0.0.1", "10.0.1.2"][..]),
        ("bLUE.WeB.Service.DC1.consuL", TYPE::A, &["10.0.0.1"]),
        ("v1.2.web.service.consul", TYPE::A, &["10.0.0.1"]),
        ("web.service.consul", TYPE::AAAA, &[]),
        ("web.service.consul", TYPE::SRV, &located),
        ("_web._tcp.service.consul", TYPE::SRV, &located),
        ("_web._tcp.consul", TYPE::SRV, &located),
        ("_web._blue.dc1.consul", TYPE::SRV, &located[1..]),
        ("_web._blue.service.dc1.consul", TYPE::SRV, &located[1..]),
        ("cache.service.consul", TYPE::AAAA, &["2001:db8::6"]),
        ("db.service.consul", TYPE::A, &["CNAME db.example.org"]),
        ("db.service.consul", TYPE::SRV, &["1 1 5432 db.example.org"]),
        ("c.node.consul", TYPE::A, &["10.0.0.3"]),
        ("0a000102.addr.dc1.consul", TYPE::A, &["10.0.1.2"]),
        ("20010db8000000000000000000000006.addr.dc1.consul", TYPE::AAAA, &["2001:db8::6"]),
        ("2.0.0.10.in-addr.arpa", TYPE::PTR, &["PTR b.node.dc1.consul"]),
        (&reverse_six, TYPE::PTR, &["PTR six.node.dc1.consul"]),
        ("consul", TYPE::SOA, &["SOA consul"]),
    ] {
        let reply = dns.lookup(name, kind);
        assert_eq!(
            (reply.code, reply.authority.len()),
            (RCODE::NoError, records.is_empty().into()),
            "{name}"
        );
        assert_eq!(reply.records, records, "{name}");
    }
    let additional = dns.lookup("web.service.consul", TYPE::SRV).additional;
    assert_eq!(additional, ["0a000102.addr.dc1.consul 10.0.1.2", "a.node.dc1.consul 10.0.0.1"]);
    eventually("the member is listed", || {
        dns.lookup("consul", TYPE::NS).records == ["NS n1.node.dc1.consul"]
    });
}

#[test]
fn a_name_without_healthy_instances_or_outside_the_domain_gets_an_error() {
    let world = world("dns-errors", 1, None);
    let consul = world.consul(0);
    let dns = Dns::of(&world, 0);
    assert_eq!(
        dns.lookup("consul.service.consul", TYPE::A).code,
        RCODE::NameError,
        "there is no keyspace yet"
    );
    register_web(&consul);
    for name in [
        "red.web.service.consul",
        "no.service.consul",
        "no.node.consul",
        "zz.addr.consul",
        "x.consul",
    ] {
        let reply = dns.lookup(name, TYPE::A);
        assert_eq!(
            (reply.code, reply.authority),
            (RCODE::NameError, vec!["SOA consul".into()]),
            "{name}"
        );
    }
    for (name, code) in [
        ("example.org", RCODE::ServerFailure),
        ("web.service.dc2.consul", RCODE::ServerFailure),
        ("web.query.consul", RCODE::NotImplemented),
        ("9.0.0.10.in-addr.arpa", RCODE::NameError),
    ] {
        assert_eq!(dns.lookup(name, TYPE::A).code, code, "{name}");
    }
    register(&consul, "a", "10.0.0.1", "web", json!({"Port": 80}), "critical");
    assert_eq!(dns.lookup("web.service.consul", TYPE::A).records, ["10.0.1.2"]);
}

#[test]
fn an_instance_comes_first_in_proportion_to_its_weight() {
    let world = world("dns-weights", 1, None);
    let consul = world.consul(0);
    let dns = Dns::of(&world, 0);
    for (node, address, weight) in [("a", "10.0.0.1", 4), ("b", "10.0.0.2", 1)] {
        register(
            &consul,
            node,
            address,
            "web",
            json!({"Weights": {"Passing": weight, "Warning": 1}}),
            "passing",
        );
    }
    let first = || {
        text(
            &Packet::parse(&dns.exchange(&query("web.service.consul", TYPE::A))).unwrap().answers
                [0],
        )
    };
    let heavy = (0..500).filter(|_| first() == "10.0.0.1").count();
    // Allow eight standard deviations on either side of 400.
    assert!((328..=472).contains(&heavy), "{heavy}");
}

#[test]
fn udp_response_is_marked_truncated_and_tcp_returns_all_records() {
    let world = world("dns-truncation", 1, None);
    let consul = world.consul(0);
    let dns = Dns::of(&world, 0);
    for n in 0..100 {
        let tags = if n < 10 { json!(["few"]) } else { json!([]) };
        let service = json!({"ID": format!("web-{n}"), "Address": format!("10.0.1.{n}"), "Port": 80, "Tags": tags});
        register(&consul, "a", "10.0.0.1", "web", service, "passing");
    }
    let all = query("web.service.consul", TYPE::A);
    for (query, bytes_max, count) in [
        (all.clone(), 512, 29),
        (with_edns(all.clone(), 1, 0), 512, 29),
        (with_edns(all.clone(), 800, 0), 800, 47),
        (with_edns(all.clone(), 4096, 0), 1232, 74),
    ] {
        let response = dns.exchange(&query);
        let Reply { is_truncated, records, .. } = reply(&response);
        assert_eq!((is_truncated, records.len(), response.len() <= bytes_max), (true, count, true));
        assert_eq!(Packet::parse(&response).unwrap().opt().is_some(), query != all);
    }
    // Additional records are optional.
    let few = dns.lookup("few.web.service.consul", TYPE::SRV);
    assert_eq!((few.is_truncated, few.records.len(), few.additional.len() < 10), (false, 10, true));
    let any = dns.lookup("web.service.consul", QTYPE::ANY);
    assert_eq!((any.is_truncated, any.records.len()), (false, 1));

    let mut socket = dns.connect();
    socket
        .write_all(&[framed(&all), framed(&query("web.service.consul", TYPE::SRV))].concat())
        .unwrap();
    for additional in [0, 100] {
        let reply = reply(&read_frame(&mut socket));
        let different = BTreeSet::from_iter(reply.records).len();
        assert_eq!(
            (reply.is_truncated, different, reply.additional.len()),
            (false, 100, additional)
        );
    }
    assert_eq!(consul.metric("trimaran_dns_truncated_total{reason=\"size\"}"), 4);
    assert_eq!(consul.metric("trimaran_dns_answers_total{code=\"NOERROR\"}"), 8);
}

#[test]
#[ignore = "long"]
fn the_dns_token_filters_results_even_without_a_leader() {
    let mut world = world("dns-token", 3, Some(SECRET));
    let consul = world.consul(0);
    let dns = Dns::of(&world, 0);
    register_web(&consul);
    register(&consul, "a", "10.0.0.1", "db", json!({}), "passing");
    let becomes = |name, code| eventually(name, || dns.lookup(name, TYPE::A).code == code);
    becomes("db.service.consul", RCODE::NoError);
    let management = consul.ok("PUT", "acl/bootstrap", "")["SecretID"].as_str().unwrap().to_owned();
    becomes("web.service.consul", RCODE::Refused);

    let root = consul.with("x-consul-token", &management);
    let rules = r#"service "web" { policy = "read" } node_prefix "" { policy = "read" }"#;
    root.ok("PUT", "acl/policy", &json!({"Name": "dns", "Rules": rules}).to_string());
    root.ok(
        "PUT",
        "acl/token",
        &json!({"SecretID": SECRET, "Policies": [{"Name": "dns"}]}).to_string(),
    );
    becomes("web.service.consul", RCODE::NoError);
    becomes("db.service.consul", RCODE::NameError);

    // With authentication enabled, a partitioned node rejects weak HTTP reads after a few seconds.
    world.run(async { crate::rights::prepare(&mut connect_to(consul.address).await).await });
    let stale = || root.call("GET", "catalog/nodes?stale", "").status;
    eventually("the node has confirmed its users", || stale() == 200);
    world.nodes[1..].iter_mut().for_each(|node| node.kill());
    eventually("it no longer trusts them", || stale() != 200);
    assert_eq!(dns.lookup("web.service.consul", TYPE::A).records, ["10.0.0.1", "10.0.1.2"]);
    assert_eq!(dns.lookup("db.service.consul", TYPE::A).code, RCODE::NameError);
}

/// The rows of a response are cached, and reused as long as the state shows that they are current.
#[test]
fn the_next_response_reflects_each_change_to_an_instance_node_or_policy() {
    let world = world("dns-changes", 1, Some(SECRET));
    let consul = world.consul(0);
    let dns = Dns::of(&world, 0);
    let management = consul.ok("PUT", "acl/bootstrap", "")["SecretID"].as_str().unwrap().to_owned();
    let root = consul.with("x-consul-token", &management);
    let policy = |service: &str| {
        let rules = format!(
            r#"service "{service}" {{ policy = "read" }} node_prefix "" {{ policy = "read" }}"#
        );
        json!({"Name": "dns", "Rules": rules}).to_string()
    };
    let id = root.ok("PUT", "acl/policy", &policy("web"))["ID"].as_str().unwrap().to_owned();
    let token = json!({"SecretID": SECRET, "Policies": [{"Name": "dns"}]});
    root.ok("PUT", "acl/token", &token.to_string());
    let shows = |addresses: &[&str]| {
        (0..2)
            .for_each(|_| assert_eq!(dns.lookup("web.service.consul", TYPE::A).records, addresses));
    };
    register(&root, "a", "10.0.0.1", "web", json!({}), "passing");
    shows(&["10.0.0.1"]);
    root.ok("PUT", "catalog/register", r#"{"Node": "a", "Address": "10.0.0.2"}"#);
    shows(&["10.0.0.2"]);
    for (service, addresses) in [("db", &[][..]), ("web", &["10.0.0.2"])] {
        root.ok("PUT", &format!("acl/policy/{id}"), &policy(service));
        shows(addresses);
    }
    root.ok("PUT", "catalog/deregister", r#"{"Node": "a"}"#);
    shows(&[]);
}

#[test]
fn queries_are_rejected_if_users_are_enabled_but_acls_are_not() {
    let world = world("dns-users", 1, None);
    let consul = world.consul(0);
    let dns = Dns::of(&world, 0);
    register_web(&consul);
    assert_eq!(dns.lookup("web.service.consul", TYPE::A).code, RCODE::NoError);
    world.run(async { crate::rights::prepare(&mut connect_to(consul.address).await).await });
    eventually("DNS refuses", || dns.lookup("web.service.consul", TYPE::A).code == RCODE::Refused);
    assert_eq!(dns.lookup("1.0.0.10.in-addr.arpa", TYPE::PTR).code, RCODE::Refused);
}

#[test]
fn malformed_packet_gets_an_error_or_is_dropped() {
    let world = world("dns-bad", 1, None);
    let consul = world.consul(0);
    let dns = Dns::of(&world, 0);
    register_web(&consul);
    let good = query("web.service.consul", TYPE::A);
    let changed = |at: usize, byte| [&good[..at], &[byte], &good[at + 1..]].concat();
    let looping = [&good[..12], &[0xc0, 12, 0, 1, 0, 1]].concat();
    for (packet, code) in
        [(changed(5, 2), 1), (good[..20].into(), 1), (looping, 1), (changed(2, 0x28), 4)]
    {
        let response = dns.exchange(&packet);
        assert_eq!((response.len(), response[3]), (12, code));
    }
    assert_eq!(reply(&dns.exchange(&changed(good.len() - 1, 3))).code, RCODE::Refused);
    assert_eq!(dns.lookup("consul", QTYPE::AXFR).code, RCODE::NotImplemented);
    let bad_version = dns.exchange(&with_edns(good.clone(), 512, 1));
    assert_eq!(bad_version[good.len()..], [0, 0, 41, 4, 208, 1, 0, 0, 0, 0, 0]);
    let unknown_type = query("web.service.consul", TYPE::Unknown(65_280));
    let response = dns.exchange(&unknown_type);
    assert_eq!((response[3], response[7], &response[12..good.len()]), (0, 0, &unknown_type[12..]));

    let mut padded = good.clone();
    padded.resize(4000, 0);
    for (packet, reason) in
        [(good[..11].into(), "malformed"), (changed(2, 0x80), "response"), (padded, "oversized")]
    {
        dns.0.send(&packet).unwrap();
        // The packet must be dropped, so the next response belongs to the next query.
        dns.exchange(&changed(0, 99));
        assert_eq!(consul.metric(&format!("trimaran_dns_dropped_total{{reason=\"{reason}\"}}")), 1);
    }
    let mut socket = dns.connect();
    socket.write_all(&[0xff, 0xff]).unwrap();
    assert_eq!(socket.read(&mut [0]).unwrap(), 0);
}

#[test]
fn mutated_queries_get_bounded_well_formed_responses() {
    let world = world("dns-fuzz", 1, None);
    let consul = world.consul(0);
    let dns = Dns::of(&world, 0);
    register_web(&consul);
    // Strings that are not valid DNS names must not corrupt a response.
    let long = "n".repeat(70);
    register(&consul, &long, "10.0.0.4", "web", json!({}), "passing");
    register(&consul, "d", "10.0.0.5", "web", json!({"Address": "a..b"}), "passing");
    let names = [
        "_web._tcp.service.consul",
        "a.node.dc1.consul",
        "0a000001.addr.consul",
        "4.0.0.10.in-addr.arpa",
        "consul",
    ];
    let kinds = [TYPE::A, TYPE::SRV, TYPE::PTR, TYPE::NS, TYPE::SOA];
    let mut prng = Prng::new(1);
    let mut codes = BTreeSet::new();
    let mut below = |bound: usize| prng.below(bound as u64) as usize;
    for round in 0..5000_u16 {
        let mut packet = query(names[below(names.len())], kinds[below(kinds.len())]);
        if below(2) == 0 {
            packet = with_edns(packet, below(5000) as u16, 0);
        }
        for _ in 0..below(4) {
            let at = below(packet.len());
            let byte = [0, 1, 63, 0xc0, below(256) as u8][below(5)];
            match below(6) {
                0 => packet.truncate(at.max(12)),
                1 => packet.insert(at, byte),
                _ => packet[at] = byte,
            }
        }
        packet[..2].copy_from_slice(&round.to_be_bytes());
        packet[2] &= 0x7f;
        let response = dns.exchange(&packet);
        let code = response[3] & 15;
        assert!(
            response.len() <= if matches!(code, 0 | 3) { 1232 } else { packet.len() },
            "{packet:?}"
        );
        let parsed = Packet::parse(&response).map(|it| it.has_flags(PacketFlag::RESPONSE));
        assert!(matches!(parsed, Ok(true)), "{packet:?}");
        codes.insert(code);
    }
    assert!(codes.is_superset(&[0, 1, 2, 3, 4].into()), "{codes:?}");
}
