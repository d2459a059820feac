//! Tests three nodes over real sockets, including forwarding by followers and node restarts.

use crate::world::World;
use base::checksum::crc32c;
use base::{ClusterId, Incarnation, NodeId};
use config::PeerNames;
use node::event::Class;
use node::peer::hello::Hello;
use proto::client::ClusterClient;
use proto::client::MaintenanceClient;
use proto::etcdserverpb as wire;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use tls::issue::{Authority, Days, Purpose};
use tls::{Files, KeyPair, Options, Role, Rules, Security};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Returns the leader, as reported by a running node.
fn leader(world: &World) -> usize {
    let running: Vec<usize> =
        (0..world.nodes.len()).filter(|n| world.nodes[*n].server.is_some()).collect();
    world.run(async {
        loop {
            for &node in &running {
                let mut requested = MaintenanceClient::new(world.channel(node));
                let Ok(status) = requested.status(wire::StatusRequest::default()).await else {
                    continue;
                };
                let status = status.into_inner();
                if status.leader == status.header.expect("a header").member_id {
                    return node;
                }
            }
        }
    })
}

#[test]
fn every_node_accepts_writes_and_every_node_reads_them() {
    let world = World::new("forward", 3);
    world.ready();
    for node in 0..3 {
        world.put(node, &format!("from{node}"), "v");
    }
    for node in 0..3 {
        for from in 0..3 {
            assert_eq!(world.get(node, &format!("from{from}")).as_deref(), Some("v"));
        }
    }
}

#[test]
fn leader_crash_loses_no_acknowledged_write() {
    let mut world = World::new("leader", 3);
    world.ready();
    for n in 0..50 {
        world.put(n % 3, &format!("k{n}"), &n.to_string());
    }
    for round in 0..2 {
        let dead = leader(&world);
        world.nodes[dead].kill();
        let alive = (dead + 1) % 3;
        world.put(alive, &format!("after{round}"), "v");
        for n in 0..50 {
            assert_eq!(world.get(alive, &format!("k{n}")), Some(n.to_string()));
        }
        world.nodes[dead].start();
        assert_eq!(world.get(dead, &format!("after{round}")).as_deref(), Some("v"));
    }
}

#[test]
fn restarted_follower_catches_up() {
    let mut world = World::new("follower", 3);
    world.ready();
    let away = (leader(&world) + 1) % 3;
    world.nodes[away].stop();
    let large = "v".repeat(100_000);
    for n in 0..60 {
        world.put((away + 1) % 3, &format!("k{n}"), &large);
    }
    world.nodes[away].start();
    assert_eq!(world.get(away, "k59").as_deref(), Some(large.as_str()));
}

#[test]
fn write_survives_a_crash_of_all_nodes() {
    let mut world = World::new("all", 3);
    world.ready();
    world.put(0, "k", "v");
    world.nodes.iter_mut().for_each(crate::world::Node::kill);
    world.nodes.iter_mut().for_each(crate::world::Node::start);
    world.ready();
    assert_eq!(world.get(2, "k").as_deref(), Some("v"));
}

#[test]
fn peer_port_closes_connections_without_a_valid_handshake() {
    let world = World::new("peer-handshake", 3);
    world.ready();
    for words in
        [&b"GET / HTTP/1.1\r\nHost: here, and then some more to make it long\r\n\r\n"[..], b""]
    {
        let mut line =
            TcpStream::connect(world.nodes[0].config.listen_peer[0].address.tcp().unwrap())
                .unwrap();
        line.set_read_timeout(Some(crate::world::LONG)).unwrap();
        line.write_all(words).unwrap();
        let mut said = Vec::new();
        // The connection is closed or reset, without a response.
        match line.read_to_end(&mut said) {
            Ok(count) => assert_eq!(count, 0),
            Err(error) => assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset),
        }
    }
    world.put(1, "k", "v");
}

/// Returns the removal notices that the leader of groups 0 and 1 sends to a removed node.
fn removal_notices() -> Vec<u8> {
    let mut frame = vec![1, 0];
    for group in [0, 1] {
        let body = [&[group, 1][..], &[0; 16]].concat();
        frame.push(19);
        frame.extend(u32::try_from(body.len()).unwrap().to_le_bytes());
        frame.extend(body);
    }
    let length = u32::try_from(frame.len()).unwrap().to_le_bytes();
    [&length[..], &crc32c(&frame).to_le_bytes(), &frame].concat()
}

#[test]
fn forged_member_removed_notices_do_not_remove_a_member() {
    let world = World::new("forged", 3);
    world.ready();
    world.put(0, "k", "v");
    let members = world.run(async {
        let request = wire::MemberListRequest { linearizable: true };
        ClusterClient::new(world.channel(0)).member_list(request).await.unwrap().into_inner()
    });
    let id = |name: &str| {
        let named = members.members.iter().find(|member| member.name == name);
        NodeId(named.unwrap().id)
    };
    let cluster = ClusterId(members.header.unwrap().cluster_id);
    let node = id("n1");
    let to = id("n3");
    let incarnation = Incarnation(1);
    let hello = Hello {
        cluster,
        node,
        incarnation,
        to,
        class: Class::Urgent,
        registered: None,
        introduces: false,
    };
    let mut line =
        TcpStream::connect(world.nodes[2].config.listen_peer[0].address.tcp().unwrap()).unwrap();
    line.set_read_timeout(Some(crate::world::LONG)).unwrap();
    line.write_all(&hello.encode()).unwrap();
    line.write_all(&removal_notices().repeat(10)).unwrap();
    // The forged connection stays open until the real member reconnects.
    drop(line.read_to_end(&mut Vec::new()));
    world.put(2, "k", "again");
    assert_eq!(world.get(2, "k").as_deref(), Some("again"));
}

/// Connects to the peer port with the certificate in `own`, and returns true if the node responds.
async fn responded(world: &World, hello: &Hello, own: &Options) -> bool {
    let url = format!("https://{}", world.nodes[0].config.listen_peer[0].address.tcp().unwrap());
    let mut line = tls::dial(Some(&Security::new(own.clone()).unwrap()), &url).await.unwrap();
    line.write_all(&hello.encode()).await.unwrap();
    line.read_exact(&mut [0; Hello::BYTES]).await.is_ok()
}

/// Some deployments sign client and node certificates with the same CA.
#[test]
fn peer_port_accepts_only_member_certificates_or_allowed_names() {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("peer-certificates");
    fs::create_dir_all(&dir).unwrap();
    let year = Days { from: 0, until: 365 };
    let authority = Authority::create("all", year).unwrap();
    fs::write(dir.join("ca.crt"), &authority.certificate).unwrap();
    let authority = Authority::load(&authority).unwrap();
    let options = |name: &str, purpose| {
        let issued = authority.issue(name, purpose, year).unwrap();
        let [certificate, key] = ["crt", "key"].map(|end| dir.join(format!("{name}.{end}")));
        fs::write(&certificate, issued.certificate).unwrap();
        fs::write(&key, issued.key).unwrap();
        let own = Some(KeyPair { certificate, key });
        let files = Files { own, authorities: Some(dir.join("ca.crt")), ..Files::default() };
        Options { files, rules: Rules::default(), role: Role::Peer }
    };
    let hosts = ["127.0.0.1", "10.0.0.9"].map(String::from);
    let (here, there) = hosts.split_at(1);
    let member = options("member", Purpose::Node(here));
    let client = options("client", Purpose::Client);
    let elsewhere = options("elsewhere", Purpose::Node(there));
    let named = PeerNames {
        common_names: ["member", "client", "elsewhere"].map(String::from).into(),
        hosts: vec![],
    };
    for (name, names, heard) in [
        ("secure", PeerNames::default(), [true, false, false]),
        ("secure-named", named, [true, true, true]),
    ] {
        let world = World::secure(name, 3, &member, &names);
        world.ready();
        world.put(0, "k", "v");
        assert_eq!(world.get(2, "k").as_deref(), Some("v"));
        world.run(async {
            let request = wire::MemberListRequest { linearizable: true };
            let list = ClusterClient::new(world.channel(0)).member_list(request).await;
            let list = list.unwrap().into_inner();
            let id = |name: &str| {
                NodeId(list.members.iter().find(|member| member.name == name).unwrap().id)
            };
            let cluster = ClusterId(list.header.as_ref().unwrap().cluster_id);
            let node = id("n2");
            let to = id("n1");
            let incarnation = Incarnation(1);
            let known = Hello {
                cluster,
                node,
                incarnation,
                to,
                class: Class::Checkpoints,
                registered: None,
                introduces: false,
            };
            let unknown = Hello { node: NodeId(4711), ..known };
            for hello in [known, unknown] {
                for (own, heard) in [&member, &client, &elsewhere].into_iter().zip(heard) {
                    let own_name = own.files.own.as_ref().unwrap().certificate.display();
                    assert_eq!(responded(&world, &hello, own).await, heard, "{name}: {own_name}");
                }
            }
        });
    }
}
