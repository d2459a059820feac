//! Tests the plaintext loopback peer port of the only member of a closed cluster.

use crate::harness::zookeeper::Client;
use crate::harness::{directory, port, run};
use base::{ClusterId, Incarnation, NodeId};
use node::event::Class;
use node::peer::hello::Hello;
use prost::Message;
use std::io::{Read, Write};
use std::net::TcpStream;

const QUESTION: Hello = Hello {
    cluster: ClusterId(0),
    node: NodeId(0),
    incarnation: Incarnation(0),
    to: NodeId(0),
    class: Class::Urgent,
    registered: None,
    introduces: false,
};

/// Sends `bytes` to the peer port. Returns the node's hello, or `None` if it closes the connection.
fn call(port: u16, bytes: &[u8]) -> Option<Hello> {
    let mut socket = TcpStream::connect(("127.0.0.1", port)).expect("the node runs");
    socket.write_all(bytes).ok()?;
    let mut hello = [0; Hello::BYTES];
    socket.read_exact(&mut hello).ok()?;
    Hello::decode(&hello).ok()
}

fn with_message(hello: Hello, message: &impl Message) -> Vec<u8> {
    let length = (message.encoded_len() as u32).to_le_bytes();
    [hello.encode(), length.into(), message.encode_to_vec()].concat()
}

/// Regression test: a local user could pose as a member on a peer connection. A single hello could
/// also permanently stop a new server.
#[test]
fn a_local_non_member_gets_no_link_report_or_tunnel_and_cannot_stop_the_node() {
    assert_rejects_strangers("standalone-stranger", "127.0.0.1");
}

/// Regression test: the node based the decision on its advertised URL, although only local
/// processes could reach its listener.
#[test]
#[ignore = "long"]
fn a_local_non_member_is_also_rejected_if_the_member_advertises_a_host_name() {
    assert_rejects_strangers("standalone-named", "zk1.invalid");
}

fn assert_rejects_strangers(name: &str, advertised_host: &str) {
    let [client, peer, etcd] = [port(), port(), port()];
    let [peer_url, endpoint] = [peer, etcd].map(|it| format!("http://127.0.0.1:{it}"));
    let lines = format!("clientPort={client}\nclientPortAddress=127.0.0.1\n");
    let advertised = format!("--initial-advertise-peer-urls=http://{advertised_host}:{peer}");
    let flags = ["--listen-peer-urls", &peer_url, "--listen-client-urls", &endpoint, &advertised];
    let _node = crate::zoo_cfg::start(&directory(name), 1, &lines, &flags);
    Client::connect(client, 0, None).set("/kept", "old").unwrap();

    let own = call(peer, &with_message(QUESTION, &())).expect("IDs are public");
    for node in [NodeId(7), own.node] {
        for disk in [None, Some(own.incarnation), Some(Incarnation(!own.incarnation.0))] {
            let link = Hello {
                node,
                to: own.node,
                registered: disk.map(Into::into),
                introduces: false,
                ..own
            };
            let report = with_message(Hello { cluster: ClusterId(0), ..link }, &own.cluster.0);
            let tunnel = [QUESTION, link].map(|it| Hello { class: Class::Bulk, ..it }.encode());
            for bytes in [link.encode(), report, tunnel.concat()] {
                assert_eq!(call(peer, &bytes), None, "{link:?}");
            }
        }
    }
    Client::connect(client, 0, None).set("/kept", "new").unwrap();
    // The members of a cluster that this data directory has lost track of connect in the same way.
    let status = run(&["--endpoints", &endpoint, "status"]);
    assert!(status.out.contains("a node of another cluster"), "{status:?}");
}
