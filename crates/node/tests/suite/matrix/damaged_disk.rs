//! A member whose log is damaged repairs it from the current members, and keeps its id.

use super::driver::KEY;
use super::{Client, History, Keyspace, Site, WayIn, rows};
use crate::emptied::is_ready;
use crate::harness::Cluster;
use crate::healing::damage_log;
use crate::scaling::{cluster_of, id, is_settled, lane, metadata, wait};
use base::{GroupId, NodeId};
use journal::disk::{Disk, DiskOp};
use metadata::member::Role;
use node::event::Consistency;
use std::time::Duration;

rows!(members_that_are_damaged_in_turn_are_repaired_in_every_keyspace);

/// The first is the founder. The last is a standby, if there is one: `default` sent it nothing, so its repair never ended.
fn members_that_are_damaged_in_turn_are_repaired_in_every_keyspace(site: &mut Site) {
    let before = Keyspace::ALL.map(|keyspace| site.voters(keyspace));
    let mut members = site.running();
    members.retain(|at| lane(&site.cluster, *at).holds(GroupId::DEFAULT));
    let standby = site.nodes(Keyspace::Default, WayIn::WithoutReplica).pop();
    for at in members.into_iter().take(3).chain(standby) {
        let node = id(&site.cluster, at);
        site.cluster.kill(at);
        damage_log(&mut site.cluster.disks[at]);
        site.cluster.notes.clear();
        site.cluster.start(at);
        assert!(lane(&site.cluster, at).is_healing());
        site.cluster.run(|it| !lane(it, at).is_healing() && is_ready(it, at));
        assert_eq!(id(&site.cluster, at), node);
        for keyspace in Keyspace::ALL {
            let read = Client { keyspace, at }.read(site, KEY, Consistency::LINEARIZABLE);
            assert_eq!(read, Ok(Some("first".into())), "{keyspace:?} at {at}");
        }
    }
    site.settle();
    assert_eq!(Keyspace::ALL.map(|keyspace| site.voters(keyspace)), before);
    site.assert_serves();
}

/// Whether the leader of `default` has this node as a learner. That is unknown while there is no leader.
fn learns_default(cluster: &Cluster, node: NodeId) -> Option<bool> {
    let leader = cluster.nodes.iter().flatten().find(|it| it.lane.leads(GroupId::DEFAULT))?;
    Some(leader.lane.members(GroupId::DEFAULT)?.learns(node))
}

#[test]
#[ignore = "long"]
fn a_former_voter_follows_default_only_for_its_repair_even_if_the_leader_changes() {
    let mut cluster = cluster_of(5);
    cluster.run(is_settled);
    let node = id(&cluster, 1);
    assert!(metadata(&cluster).has_role(node, Role::Voter));
    cluster.kill(1);
    cluster.run(|it| metadata(it).has_role(node, Role::Standby) && is_settled(it));
    cluster.start(1);
    for changes_leader in [false, true] {
        wait(&mut cluster, Duration::from_secs(3));
        cluster.kill(1);
        damage_log(&mut cluster.disks[1]);
        cluster.notes.clear();
        cluster.start(1);
        assert!(lane(&cluster, 1).is_healing());
        cluster.run(|it| is_ready(it, 1));
        assert_eq!(learns_default(&cluster, node), Some(true));
        let repaired = lane(&cluster, 1);
        assert!(!repaired.holds(GroupId::DEFAULT));
        assert!(repaired.shards_here().all(|it| !repaired.protocol_status(it).unwrap().non_voting));
        if changes_leader {
            let leader = (0..5).find(|at| lane(&cluster, *at).leads(GroupId::DEFAULT)).unwrap();
            cluster.kill(leader);
            cluster.run(|it| learns_default(it, node).is_some());
            cluster.start(leader);
        }
        cluster.run(|it| learns_default(it, node) == Some(false));
        assert!(metadata(&cluster).has_role(node, Role::Standby));
    }
}

/// The node created the shards again with itself as their only voter, and answered linearizable reads from them.
#[test]
#[ignore = "long"]
fn a_founder_that_has_lost_its_checkpoints_too_founds_no_shard_again() {
    let site = &mut Site::new(History::Grown);
    site.cluster.kill(0);
    let disk = &mut site.cluster.disks[0];
    damage_log(disk);
    for (file, _) in disk.list().unwrap() {
        if file.starts_with("state-") && !file.starts_with("state-0-") {
            disk.sync(DiskOp::remove(file)).unwrap();
        }
    }
    site.cluster.start(0);
    site.cluster.run(|it| !lane(it, 0).is_healing());
    for keyspace in Keyspace::ALL {
        let read = Client { keyspace, at: 0 }.read(site, KEY, Consistency::LINEARIZABLE);
        assert_eq!(read, Ok(Some("first".into())), "{keyspace:?}");
    }
}
