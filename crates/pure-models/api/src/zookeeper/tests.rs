//! Tests a connection directly against a state machine, without a node.

use super::wire::{Output, frame};
use super::{Connection, Disconnect, Peer, Settings, Step};
use base::KeyspaceId;
use base::prng::Prng;
use bytes::Bytes;
use model::contract::DataModel;
use std::sync::Arc;
use zookeeper::{Code, Command, Machine, Query, Response};

fn body(write: impl FnOnce(&mut Output<'_>)) -> Vec<u8> {
    let mut out = Vec::new();
    frame(&mut out, write);
    out.split_off(4)
}

fn call(
    connection: &mut Connection,
    machine: &mut Machine,
    request: Vec<u8>,
) -> (Vec<u8>, Result<(), Disconnect>) {
    let mut out = Vec::new();
    let result = connection.on_frame(Bytes::from(request), 0).and_then(|(step, _)| {
        let response = match step {
            Step::Write(command) => {
                let index = machine.applied().next();
                let body = machine.encode_own(&command);
                machine.apply(index, 0, &body, &|| true).unwrap().unwrap().unwrap()
            }
            Step::Read(query) | Step::Sync(query) => machine.query(&query),
            Step::Ping => return Ok(()),
        };
        connection.on_response(Ok(response), &mut out)
    });
    (out, result)
}

fn connection() -> Connection {
    connection_with(Settings::default())
}

fn connection_with(settings: Settings) -> Connection {
    let peer = Peer {
        address: [127, 0, 0, 1].into(),
        subjects: Vec::new(),
        random: [[7; 16]; 2],
        needs_user: false,
    };
    Connection::new(Arc::new(settings), peer)
}

fn connect(session: i64) -> Vec<u8> {
    body(|out| _ = out.int(0).long(0).int(1).long(session).string(&[0; 16]))
}

#[test]
fn connect_supports_old_clients_and_reports_a_wrong_password_as_expiry() {
    let mut machine = Machine::new(KeyspaceId(2));
    let (old, _) = call(&mut connection(), &mut machine, connect(0));
    assert_eq!(
        old.get(4..).unwrap(),
        body(|out| _ = out.int(0).int(4000).long(1).string(&[7; 16]))
    );
    let (new, result) = call(&mut connection(), &mut machine, [connect(1), vec![0]].concat());
    assert_eq!(
        new.get(4..).unwrap(),
        body(|out| _ = out.int(0).int(0).long(0).string(&[0; 16]).boolean(false))
    );
    assert!(result.is_err());
}

/// Fuzzes valid requests by changing their opcode, corrupting bytes or truncating them.
#[test]
fn malformed_request_gets_a_response_or_a_disconnect() {
    let create = |out: &mut Output<'_>| {
        out.string(b"/a").string(b"data").int(1).int(31).string(b"world").string(b"anyone").int(2);
    };
    let samples = [
        body(|out| create(out.int(5).int(1))),
        body(|out| {
            create(out.int(5).int(14).int(1).boolean(false).int(-1));
            out.int(2)
                .boolean(false)
                .int(-1)
                .string(b"/a0000000000")
                .int(-1)
                .int(-1)
                .boolean(true)
                .int(-1);
        }),
        body(|out| _ = out.int(5).int(4).string(b"/zookeeper").int(1).int(1)),
        body(|out| _ = out.int(5).int(101).long(0).int(1).string(b"/").int(0).int(1).string(b"/x")),
        body(|out| _ = out.int(5).int(100).int(0).string(b"digest").string(b"a:b")),
    ];
    let mut prng = Prng::new(1);
    let mut machine = Machine::new(KeyspaceId(2));
    let mut open = None;
    let mut succeeded = 0;
    let mut below = |end: usize| prng.next() as usize % end;
    for sample in samples.iter().cycle().take(20_000) {
        let connection = open.get_or_insert_with(|| {
            let mut new = connection();
            call(&mut new, &mut machine, connect(0)).1.unwrap();
            new
        });
        let mut request = sample.clone();
        match below(4) {
            0 => request.truncate(below(sample.len())),
            1 => *request.get_mut(7).unwrap() = below(108) as u8,
            _ => (0..below(3)).for_each(|_| {
                *request.get_mut(8 + below(sample.len() - 8)).unwrap() = below(256) as u8
            }),
        }
        let is_ping = request.get(7) == Some(&11);
        let (reply, result) = call(connection, &mut machine, request);
        assert!(result.is_err() || is_ping || reply.windows(4).any(|it| it == [0, 0, 0, 5]));
        succeeded += usize::from(reply.get(16..20) == Some(&[0; 4]));
        open.take_if(|_| result.is_err());
    }
    assert!(succeeded > 2000 && machine.summary().keys > 100);
}

/// A small request must not cause a lot of work on every replica.
#[test]
fn oversized_multi_and_too_deep_path_are_rejected() {
    let mut connection = connection();
    let mut machine = Machine::new(KeyspaceId(2));
    call(&mut connection, &mut machine, connect(0)).1.unwrap();
    let mut error_of = |request| {
        let (reply, _) = call(&mut connection, &mut machine, request);
        i32::from_be_bytes(reply.get(16..20).unwrap().try_into().unwrap())
    };
    let checks = |count: usize| {
        body(|out| {
            out.int(5).int(14);
            (0..count).for_each(|_| _ = out.int(13).boolean(false).int(-1).string(b"/").int(-1));
            out.int(-1).boolean(true).int(-1);
        })
    };
    assert_eq!([65_536, 65_537].map(checks).map(&mut error_of), [0, -5]);
    let create = |depth: usize| {
        body(|out| {
            out.int(5).int(1).string("/a".repeat(depth).as_bytes()).string(b"");
            out.int(1).int(31).string(b"world").string(b"anyone").int(0);
        })
    };
    assert!((1..=256).all(|depth| error_of(create(depth)) == 0));
    assert_eq!(error_of(create(257)), -8);
}

/// Regression test: one such request blocked the node from serving other clients for a second.
#[test]
fn large_set_watches_runs_in_batches_with_one_response() {
    let mut connection = connection();
    let mut machine = Machine::new(KeyspaceId(2));
    call(&mut connection, &mut machine, connect(0)).1.unwrap();
    let request = body(|out| {
        out.int(5).int(101).long(0).int(1).string(b"/gone").int(0).int(5000);
        (0..5000).for_each(|_| _ = out.string(b"/"));
    });
    let (first, _) = connection.on_frame(request.into(), 0).unwrap();
    assert!(!connection.is_reading());
    let steps: Vec<Step> = std::iter::successors(Some(first), |_| connection.next_step()).collect();
    let mut sizes = Vec::new();
    let mut out = Vec::new();
    for step in steps {
        let Step::Read(query @ Query::Read { reads, .. }) = &step else { panic!() };
        sizes.push(reads.len());
        connection.on_response(Ok(machine.query(query)), &mut out).unwrap();
    }
    assert_eq!(sizes, [1024, 1024, 1024, 1024, 905]);
    let mut expected = Vec::new();
    frame(&mut expected, |out| _ = out.int(-1).long(-1).int(0).int(2).int(3).string(b"/gone"));
    frame(&mut expected, |out| _ = out.int(5).long(0).int(0));
    assert!(out == expected && connection.is_reading());
}

#[test]
fn a_client_learns_no_zxid_before_its_watches_are_set() {
    let mut old = connection();
    let mut machine = Machine::new(KeyspaceId(2));
    call(&mut old, &mut machine, connect(0)).1.unwrap();
    let log_in = body(|out| _ = out.int(-4).int(100).int(0).string(b"digest").string(b"a:b"));
    let (reply, _) = call(&mut old, &mut machine, log_in);
    assert_eq!(reply.get(4..).unwrap(), body(|out| _ = out.int(-4).long(0).int(0)));

    let resume = body(|out| _ = out.int(0).long(0).int(1).long(1).string(&[7; 16]));
    call(&mut connection(), &mut machine, resume).1.unwrap();
    let set_watches = body(|out| _ = out.int(5).int(101).long(0).int(1).string(b"/").int(0).int(0));
    let (reply, _) = call(&mut old, &mut machine, set_watches);
    let moved = body(|out| _ = out.int(5).long(0).int(Code::SessionMoved as i32));
    assert_eq!(reply.get(4..).unwrap(), moved);
}

/// A ping can overtake earlier requests, and a client may remember the zxid from any reply.
#[test]
fn a_pong_reveals_no_zxid_before_the_watches_are_set() {
    let mut connection = connection();
    let mut machine = Machine::new(KeyspaceId(2));
    let set_watches = body(|out| _ = out.int(5).int(101).long(0).int(1).string(b"/").int(0).int(0));
    for request in [connect(0), set_watches] {
        call(&mut connection, &mut machine, request).1.unwrap();
        let mut pong = Vec::new();
        connection.on_pong(&mut pong);
        assert_eq!(pong.get(4..).unwrap(), body(|out| _ = out.int(-2).long(0).int(0)));
    }
}

/// Regression test: the reply had a single result regardless of the number of operations in the
/// request.
#[test]
fn a_multi_that_does_not_fit_in_the_quota_fails_as_a_whole() {
    let mut connection = connection();
    let mut machine = Machine::new(KeyspaceId(2));
    call(&mut connection, &mut machine, connect(0)).1.unwrap();
    let multi = body(|out| {
        out.int(5).int(14);
        (0..2)
            .for_each(|_| _ = out.int(5).boolean(false).int(-1).string(b"/").string(b"x").int(-1));
        out.int(-1).boolean(true).int(-1);
    });
    connection.on_frame(multi.into(), 0).unwrap();
    let mut reply = Vec::new();
    connection.on_response(Ok(machine.no_space()), &mut reply).unwrap();
    assert_eq!(reply.get(4..).unwrap(), body(|out| _ = out.int(5).long(1).int(-125)));
}

#[test]
fn sessions_are_throttled_per_ipv4_address_or_ipv6_network() {
    let source = |address: &str| {
        let peer = Peer {
            address: address.parse().unwrap(),
            subjects: Vec::new(),
            random: [[7; 16]; 2],
            needs_user: false,
        };
        let mut connection = Connection::new(Arc::default(), peer);
        let (step, _) = connection.on_frame(connect(0).into(), 0).unwrap();
        let Step::Write(Command::Connect { source, .. }) = step else { panic!() };
        let rejection = Response::of(base::Revision(1), vec![Code::Throttled.into()]);
        let result = connection.on_response(Ok(rejection), &mut Vec::new());
        assert_eq!(result, Err(Disconnect::TOO_MANY_SESSIONS));
        source
    };
    assert_eq!(
        ["10.0.0.1", "2001:db8::1"].map(source),
        ["::ffff:10.0.0.1", "2001:db8::2"].map(source)
    );
    assert!(source("10.0.0.1") != source("10.0.0.2") && source("1::") != source("2::"));
}

fn session_that_needs(schemes: &str, mut settings: Settings, machine: &mut Machine) -> Connection {
    for scheme in schemes.split_whitespace() {
        settings.require(scheme).unwrap();
    }
    let mut connection = connection_with(settings);
    call(&mut connection, machine, connect(0)).1.unwrap();
    connection
}

#[test]
fn request_before_required_login_disconnects_without_revealing_zxid() {
    let mut machine = Machine::new(KeyspaceId(2));
    for opcode in (-11..110).filter(|it| ![100, 102].contains(it)) {
        let settings = Settings { skips_acls: true, ..Settings::default() };
        let mut connection = session_that_needs("sasl x509", settings, &mut machine);
        let digest = body(|out| _ = out.int(-4).int(100).int(0).string(b"digest").string(b"a:b"));
        call(&mut connection, &mut machine, digest).1.unwrap();
        let request = body(|out| _ = out.int(5).int(opcode).string(b"/").int(1));
        let (reply, result) = call(&mut connection, &mut machine, request);
        assert_eq!(reply.get(4..).unwrap(), body(|out| _ = out.int(5).long(0).int(-124)));
        assert_eq!(result, Err(Disconnect::LOGIN_REQUIRED));
        assert!(!connection.is_reading());
    }
}

/// Regression test: the reply had no token, so the Java client reconnected forever without
/// reporting the failure.
#[test]
fn failed_sasl_login_gets_a_null_token_and_the_configured_error() {
    let mut machine = Machine::new(KeyspaceId(2));
    for (schemes, allows_failed_sasl, error) in
        [("", false, -115), ("", true, 0), ("x509", true, 0), ("sasl", true, -124)]
    {
        let settings = Settings { allows_failed_sasl, ..Settings::default() };
        let mut connection = session_that_needs(schemes, settings, &mut machine);
        let token = body(|out| _ = out.int(5).int(102).string(b"username=eve"));
        call(&mut connection, &mut machine, token.clone()).1.unwrap();
        let (reply, result) = call(&mut connection, &mut machine, token);
        assert_eq!(reply.get(4..).unwrap(), body(|out| _ = out.int(5).long(0).int(error).int(-1)));
        assert_eq!([result.is_ok(), connection.is_reading()], [error == 0; 2]);
    }
}
