//! A member whose log is damaged repairs it from the current members, and keeps its id.

use super::driver::KEY;
use super::{Client, History, Keyspace, Site, rows};
use crate::healing::damage_log;
use crate::scaling::{id, lane};
use base::GroupId;
use journal::disk::{Disk, DiskOp};
use node::event::Consistency;

rows!(members_that_are_damaged_in_turn_are_repaired_in_every_keyspace);

/// The first is the founder. A standby is left out: `default` sends it nothing, so its repair does not end.
fn members_that_are_damaged_in_turn_are_repaired_in_every_keyspace(site: &mut Site) {
    let before = Keyspace::ALL.map(|keyspace| site.voters(keyspace));
    let mut members = site.running();
    members.retain(|at| lane(&site.cluster, *at).holds(GroupId::DEFAULT));
    for at in members.into_iter().take(3) {
        let node = id(&site.cluster, at);
        site.cluster.kill(at);
        damage_log(&mut site.cluster.disks[at]);
        site.cluster.start(at);
        assert!(lane(&site.cluster, at).is_healing());
        site.cluster.run(|it| !lane(it, at).is_healing());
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
