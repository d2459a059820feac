//! Tests request headers by decoding them as a server would.

use super::super::request::{Method, Requests};
use loona_hpack::Decoder;

const ALL: [Method; 4] = [Method::Put, Method::Range, Method::Txn, Method::Status];

fn path(method: Method) -> &'static str {
    match method {
        Method::Put => "/etcdserverpb.KV/Put",
        Method::Range => "/etcdserverpb.KV/Range",
        Method::Txn => "/etcdserverpb.KV/Txn",
        Method::Status => "/etcdserverpb.Maintenance/Status",
        other => panic!("{other:?} is not tested"),
    }
}

/// Decodes the next block and returns its length.
fn read(requests: &mut Requests, server: &mut Decoder<'_>, method: Method) -> usize {
    let block = requests.block(method);
    let fields = server.decode(block).expect("invalid header block");
    let wanted = [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", path(method)),
        (":authority", "localhost:2379"),
        ("te", "trailers"),
        ("content-type", "application/grpc"),
    ];
    let bytes = |(name, value): (&str, &str)| (name.as_bytes().to_vec(), value.as_bytes().to_vec());
    assert_eq!(fields, wanted.map(bytes));
    block.len()
}

#[test]
fn fields_are_sent_as_literals_once() {
    let mut requests = Requests::new("localhost:2379", None);
    let mut server = Decoder::new();
    for round in 0..3 {
        for method in [ALL, [Method::Txn, Method::Put, Method::Status, Method::Range]].concat() {
            let length = read(&mut requests, &mut server, method);
            assert!(round == 0 || length == 6);
        }
    }
}

#[test]
fn keyspace_header_is_sent_last_and_then_indexed() {
    let mut requests = Requests::new("localhost:2379", Some("orders"));
    let mut server = Decoder::new();
    for length in [true, false] {
        let block = requests.block(Method::Put);
        assert_eq!(block.len() > 60, length, "the name should be sent as a literal only once");
        let fields = server.decode(block).expect("invalid header block");
        let last = fields.last().map(|(name, value)| (name.as_slice(), value.as_slice()));
        assert_eq!(last, Some((&b"trimaran-keyspace"[..], &b"orders"[..])));
    }
}

#[test]
fn server_without_an_hpack_table_gets_only_literals() {
    for known in [0, 3] {
        let mut requests = Requests::new("localhost:2379", None);
        let mut server = Decoder::new();
        for method in ALL.into_iter().take(known) {
            let _ = read(&mut requests, &mut server, method);
        }
        requests.fit(0);
        server.set_max_allowed_table_size(0);
        // The first block sets the table size to 0.
        assert_eq!(requests.block(Method::Put).first(), Some(&0x20));
        assert_ne!(requests.block(Method::Put).first(), Some(&0x20));
        server.set_max_table_size(0);
        for method in [ALL, ALL].concat() {
            assert!(read(&mut requests, &mut server, method) > 60);
        }
        // The table stays unused even if the server offers it again.
        requests.fit(4096);
        assert!(read(&mut requests, &mut server, Method::Put) > 60);
    }
}
