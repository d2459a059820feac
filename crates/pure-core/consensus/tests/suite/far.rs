//! Tests replication over high-latency, low-bandwidth links and slow disks, for all protocols. A
//! late message must not be treated as lost, and nothing may be sent twice on a healthy connection.

use crate::world::far::{Far, Links};
use base::{Index, NodeId, Time};
use bytes::Bytes;
use consensus::contract::Input;
use consensus::entry::EntryKind;
use consensus::protocol::ProtocolKind;
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);

fn far(kind: ProtocolKind, round_trip: u32, rate: u64, sync: u32) -> Far {
    Far::new(kind, Links { delay: MS * round_trip / 2, rate }, MS * sync)
}

/// Proposes `count` commands of `bytes` bytes each, at the given interval.
fn write(far: &mut Far, count: u32, bytes: usize, every: Duration) {
    let body = Bytes::from(vec![7; bytes]);
    for _ in 0..count {
        let id = far.world.submit();
        let body = body.clone();
        far.turn(1, Input::Propose { id, kind: EntryKind::Command, body });
        far.run(every);
    }
}

fn commit(far: &mut Far, id: u64) -> Index {
    far.world.node(id).commit
}

/// Runs until every replica has committed the whole log, and returns the time at which that
/// happened.
fn settle(far: &mut Far) -> Time {
    let last = far.world.replica(1).status().last;
    for _ in 0..1_000 {
        if (1..=3).all(|id| commit(far, id) == last) {
            return far.world.now;
        }
        far.run(MS * 100);
    }
    panic!("commit indexes {:?} did not reach {last}", [1, 2, 3].map(|id| commit(far, id)))
}

/// Regression test: writes that needed only a quarter of the link's bandwidth used to saturate it
/// with retransmissions.
#[test]
fn ordinary_writes_over_a_narrow_link_are_sent_once() {
    for kind in ProtocolKind::ALL {
        let mut far = far(*kind, 100, 12_500_000, 1);
        let count = 900;
        write(&mut far, count, 10_000, MS * 10 / 3);
        let behind = far.world.replica(1).status().last.0 - commit(&mut far, 1).0;
        assert!(behind < 100, "{kind:?}: {behind} writes are still pending");
        settle(&mut far);
        let wanted = count as usize * 10_000;
        for to in [2, 3] {
            let bytes = far.bytes(1, to);
            assert!(
                bytes < wanted + wanted / 20,
                "{kind:?}: sent {bytes} bytes to replicate {wanted}"
            );
        }
    }
}

#[test]
fn bytes_sent_per_write_do_not_depend_on_link_or_disk_latency() {
    for kind in ProtocolKind::ALL {
        let cost = |round_trip, sync| {
            let mut far = far(*kind, round_trip, 12_500_000, sync);
            write(&mut far, 200, 1_000, MS * 20);
            settle(&mut far);
            far.bytes(1, 2)
        };
        let near = cost(2, 1);
        for (round_trip, sync) in [(300, 1), (500, 1), (2, 400), (300, 900)] {
            let there = cost(round_trip, sync);
            assert!(
                there * 10 < near * 11,
                "{kind:?}: sent {there} bytes with a {round_trip} ms round trip, but {near} on \
                 a fast link"
            );
        }
    }
}

#[test]
fn lagging_follower_receives_missing_entries_once() {
    for kind in ProtocolKind::ALL {
        let mut far = far(*kind, 30, 1_000_000, 1);
        far.links.rate = 1_000_000_000;
        far.world.crash(3, 0);
        write(&mut far, 200, 100_000, MS);
        far.run(MS * 500);
        far.links.rate = 1_000_000;
        far.world.restart(3);
        far.reconnect(1, 3);
        let before = far.bytes(1, 3);
        let began = far.world.now;
        let end = settle(&mut far);
        let bytes = far.bytes(1, 3) - before;
        let wanted = 200 * 100_000;
        assert!(bytes < wanted * 23 / 20, "{kind:?}: sent {bytes} bytes to replicate {wanted}");
        let took = end.since(began);
        assert!(
            took < Duration::from_secs(23),
            "{kind:?}: took {took:?} to transfer 20 s worth of data"
        );
    }
}

/// Entries that are waiting for a slow link stay in the log instead of in a send buffer, so little
/// is lost when the connection breaks.
#[test]
fn reconnect_resends_only_the_entries_in_flight() {
    for kind in ProtocolKind::ALL {
        let mut far = far(*kind, 100, 2_000_000, 1);
        write(&mut far, 100, 100_000, MS);
        far.run(MS * 1_000);
        far.reconnect(1, 3);
        settle(&mut far);
        let bytes = far.bytes(1, 3);
        let wanted = 100 * 100_000;
        assert!(bytes < wanted + (10 << 20), "{kind:?}: sent {bytes} bytes to replicate {wanted}");
    }
}

/// Late responses to earlier messages must not cause the entries in flight to be resent.
#[test]
fn lost_entries_are_resent_once_with_slow_disks() {
    for kind in ProtocolKind::ALL {
        let mut far = far(*kind, 300, 12_500_000, 900);
        write(&mut far, 10, 10_000, MS * 100);
        far.reconnect(1, 3);
        write(&mut far, 10, 10_000, MS * 100);
        settle(&mut far);
        let bytes = far.bytes(1, 3);
        let wanted = 20 * 10_000;
        assert!(bytes < wanted + 100_000, "{kind:?}: sent {bytes} bytes to replicate {wanted}");
    }
}

/// The node reports the reconnection, so the leader does not need to wait for a heartbeat.
#[test]
fn entries_lost_with_a_connection_are_resent_immediately() {
    for kind in ProtocolKind::ALL {
        let mut far = far(*kind, 20, 12_500_000, 1);
        write(&mut far, 3, 1_000, MS);
        far.reconnect(1, 3);
        far.run(MS * 150);
        assert_eq!(commit(&mut far, 3), commit(&mut far, 1), "{kind:?}");
    }
}

/// A real connection never drops individual messages. If one did, the loss would not be reported,
/// so the leader has to detect it.
#[test]
fn dropped_message_is_detected_by_the_next_append_or_probe() {
    for kind in ProtocolKind::ALL {
        let mut far = far(*kind, 20, 12_500_000, 1);
        far.lose(1, 3, 1);
        write(&mut far, 1, 1_000, MS * 50);
        write(&mut far, 1, 1_000, MS * 150);
        assert_eq!(
            commit(&mut far, 3),
            commit(&mut far, 1),
            "{kind:?}: the next append should reveal the loss"
        );
        far.lose(1, 3, 2);
        write(&mut far, 1, 1_000, MS * 50);
        far.run(MS * 2_000);
        assert_eq!(
            commit(&mut far, 3),
            commit(&mut far, 1),
            "{kind:?}: a probe should reveal the loss"
        );
    }
}

/// A commit index can arrive before the entries that it covers.
#[test]
fn commit_index_is_not_delayed_behind_queued_entries() {
    for kind in ProtocolKind::ALL {
        let mut far = far(*kind, 20, 1_000_000, 1);
        write(&mut far, 1, 10, MS * 100);
        // Each follower has its own link, so n2's acknowledgements commit entries long before n3
        // receives them.
        write(&mut far, 5, 100_000, MS);
        let held = |far: &mut Far| far.world.replica(3).status().last;
        let mut behind = 0;
        for _ in 0..100 {
            far.run(MS * 10);
            let commit = commit(&mut far, 3);
            let last = held(&mut far);
            behind = behind.max(last.0 - commit.0);
        }
        assert!(behind <= 1, "{kind:?}: {behind} entries were received but not committed");
        settle(&mut far);
    }
}

/// Entries stay in the leader's log until the connection has capacity for them.
#[test]
fn peer_with_a_full_send_queue_gets_no_entries_until_it_drains() {
    for kind in ProtocolKind::ALL {
        let mut far = far(*kind, 20, 12_500_000, 1);
        far.world.node(1).full.push(NodeId(3));
        let before = far.bytes(1, 3);
        write(&mut far, 10, 10_000, MS * 20);
        far.run(MS * 100);
        assert!(far.bytes(1, 3) - before < 10_000, "{kind:?}: only heartbeats should be sent");
        assert_eq!(
            commit(&mut far, 1),
            far.world.replica(1).status().last,
            "the other replicas should keep committing"
        );
        far.world.node(1).full.clear();
        far.turn(1, Input::Flush);
        far.run(MS * 100);
        assert_eq!(commit(&mut far, 3), commit(&mut far, 1), "{kind:?}");
    }
}
