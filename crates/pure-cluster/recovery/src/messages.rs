//! Converts keyspaces, replicas and members to the protobuf messages used in client responses and
//! backups.
//!
//! The server and the simulator share these conversions, so `status` gets the same reports from
//! both.

use alloc::string::ToString;
use alloc::vec::Vec;
use base::{Ballot, Index, NodeId};
use metadata::keyspace::{Keyspace, Partition};
use metadata::member::{Presence, Role};
use node::event::{self, ShardStatus, Voters};
use proto::trimaranpb as wire;

/// Builds the message that describes the position of the last log entry.
pub const fn log_end(ballot: Ballot, index: Index) -> wire::LogEnd {
    wire::LogEnd { round: ballot.round, proposer: ballot.node.0, index: index.0 }
}

/// Converts a partitioning scheme from its wire format. Returns `None` if the delimiter or the
/// depth does not fit in a byte.
pub fn from_wire(partition: wire::Partition) -> Option<Partition> {
    let delimiter = partition.delimiter.try_into().ok()?;
    Some(Partition {
        delimiter,
        depth: partition.depth.try_into().ok()?,
        skips_leading_delimiter: partition.skips_leading_delimiter,
    })
}

/// Converts a keyspace and its shards to the wire format.
pub fn to_wire(keyspace: Keyspace) -> wire::Keyspace {
    let Partition { delimiter, depth, skips_leading_delimiter } = keyspace.partition;
    let partition = wire::Partition {
        delimiter: delimiter.into(),
        depth: depth.into(),
        skips_leading_delimiter,
    };
    let shard = |shard: metadata::keyspace::Shard| wire::Shard {
        group: shard.group.0,
        nodes: shard.nodes.iter().map(|node| node.0).collect(),
        leader: shard.leader.0,
        moving: shard.moving,
    };
    let shards = keyspace.shards.into_iter().map(shard).collect();
    let protocol = keyspace.protocol.name().into();
    let replicas = u32::try_from(keyspace.replicas).unwrap_or(u32::MAX);
    let quota = keyspace.quota.unwrap_or(0);
    wire::Keyspace {
        name: keyspace.name,
        partition: Some(partition),
        shards,
        protocol,
        replicas,
        quota,
    }
}

/// Converts a voter set to the wire format. The thresholds and weights are included because the 0.2
/// CLI reads them.
fn quorums_to_wire(voters: &Voters) -> wire::Quorums {
    let size = voters.quorum_size() as u32;
    let members = voters.ids().map(|node| node.0).collect();
    wire::Quorums { elect: size, commit: size, members, weights: alloc::vec![1; voters.len()] }
}

/// Converts the status of a replica to the wire format.
pub fn held_to_wire(held: ShardStatus) -> wire::Held {
    let ShardStatus { group, leader, term, revision, keys, bytes, non_voting, read_only, .. } =
        held;
    let ids = |nodes: Vec<NodeId>| nodes.into_iter().map(|node| node.0).collect();
    let event::Load { reads, writes, written_bytes } = held.load;
    let joint = match held.voter_sets.as_slice() {
        [_] => Vec::new(),
        sets => sets.iter().map(quorums_to_wire).collect(),
    };
    wire::Held {
        group: group.0,
        leader: leader.map_or(0, |leader| leader.0),
        term,
        revision: i64::try_from(revision.0).unwrap_or(i64::MAX),
        keys,
        bytes,
        voters: ids(held.voters),
        reached: ids(held.reached),
        reaches_quorum: held.reaches_quorum,
        non_voting,
        read_only,
        quota: held.quota,
        stored: held.stored,
        live: Some(wire::DataSize { small: held.live.small, large: held.live.large }),
        copy: Some(wire::CopySize { disk: held.copy.disk, memory: held.copy.memory }),
        out_of_memory: held.out_of_memory.map_or(0, |node| node.0),
        has_acls: held.protection.is_some_and(|it| it.has_acls),
        anonymous_administers: held.protection.is_some_and(|it| it.anonymous_administers),
        anonymous_reads: held.protection.is_some_and(|it| it.anonymous.read),
        anonymous_writes: held.protection.is_some_and(|it| it.anonymous.write),
        log_end: leader.is_none().then_some(log_end(held.last.ballot, held.last.index)),
        survivor: leader.is_none().then_some(wire::Survivor {
            entries: held.survivor.entries,
            unconfirmed_entries: held.survivor.unconfirmed_entries,
            quarantined: held.survivor.is_quarantined,
            awaits_repair: held.survivor.awaits_repair,
            has_unread_log: held.survivor.has_unread_log,
        }),
        lock_delay_ms: held.lock_delay_ms,
        lock_lifetime_ms: held.lock_lifetime_ms,
        paused: held.is_paused,
        stalled: ids(held.stalled),
        behind: ids(held.behind),
        full: ids(held.full),
        quorums: None,
        joint,
        intended_voters: held.intended_voters.and_then(|it| it.try_into().ok()).unwrap_or(0),
        load: (reads + writes > 0).then_some(wire::Load { reads, writes, written_bytes }),
        stalled_move: held.stalled_move.map(|it| wire::StalledMove {
            seconds: it.waited.as_secs(),
            obstacle: it.obstacle.to_string(),
        }),
    }
}

/// Converts a member to the wire format.
pub fn member_to_wire(member: event::Member) -> proto::etcdserverpb::Member {
    let event::Member { id, name, peer_urls, client_urls, role, presence, site, .. } = member;
    proto::etcdserverpb::Member {
        id: id.0,
        name,
        peer_urls,
        client_urls,
        is_learner: role == Role::Learner,
        is_standby: role == Role::Standby,
        is_offline: presence == Presence::Offline,
        is_dead: presence == Presence::Dead,
        zone: site.zone,
        weight: if site.weight == 1 { 0 } else { site.weight },
    }
}
