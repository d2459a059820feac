//! Fuzzes ZooKeeper client connections. Each part of the input is a frame without its length
//! prefix. An empty part opens a new connection to the same data tree.

use crate::input::parts;
use crate::shard::{self, KEYSPACE};
use any_model::{Change, ServiceKind, ServiceResponse, State};
use api::zookeeper::{Connection, Peer, Settings, Step};
use bytes::Bytes;
use std::sync::Arc;

pub(crate) fn run(input: &[u8]) -> Option<()> {
    let sasl_users = [("ann".into(), "secret".into())].into();
    let settings = Arc::new(Settings { sasl_users, ..Settings::default() });
    let address = [127, 0, 0, 1].into();
    let peer = Peer { address, subjects: Vec::new(), random: [[7; 16]; 2], needs_user: false };
    let connect = || Connection::new(Arc::clone(&settings), peer.clone());
    let mut state = State::new(ServiceKind::ZooKeeper, KEYSPACE);
    let mut connection = connect();
    let mut is_accepted = true;
    for frame in parts(input) {
        let mut out = Vec::new();
        let is_open =
            !frame.is_empty() && serve(&mut connection, &mut state, frame, &mut out).is_some();
        assert_whole_frames(&out);
        is_accepted &= is_open || frame.is_empty();
        if !is_open || !connection.is_reading() {
            connection = connect();
        }
    }
    shard::assert_valid(&state, KEYSPACE);
    is_accepted.then_some(())
}

/// Processes a frame, and appends the reply and any triggered watch events to `out`. Returns `None`
/// if the connection is closed.
fn serve(
    connection: &mut Connection,
    state: &mut State,
    frame: &[u8],
    out: &mut Vec<u8>,
) -> Option<()> {
    let before = state.revision();
    let (first, _login) = connection.on_frame(Bytes::copy_from_slice(frame), 0).ok()?;
    let mut next = Some(first);
    while let Some(step) = next {
        let response = match step {
            Step::Write(command) => shard::write(state, &command.into()),
            Step::Read(query) | Step::Sync(query) => shard::read(state, &query.into()),
            Step::Ping => {
                connection.on_pong(out);
                break;
            }
        };
        let Some(ServiceResponse::ZooKeeper(response)) = response else {
            panic!("unexpected response: {response:?}");
        };
        connection.on_response(Ok(response), out).ok()?;
        next = connection.next_step();
    }
    assert!(!out.is_empty(), "request did not produce a reply");
    let send = |change| {
        shard::assert_round_trip(&change);
        if let Change::ZooKeeper(change) = change {
            connection.on_event(&change, out);
        }
    };
    state.each_change(before.next(), send).ok()
}

fn assert_whole_frames(mut output: &[u8]) {
    while let Some((length, rest)) = output.split_first_chunk()
        && let Some(rest) = rest.get(u32::from_be_bytes(*length) as usize..)
    {
        output = rest;
    }
    assert!(output.is_empty(), "output ends with a partial frame");
}
