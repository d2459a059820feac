//! Tests that the cluster repairs itself automatically, and that every shard move finishes.

use super::site::REPLACE_AFTER;
use super::{EntryPoint, Keyspace, Site, rows};
use crate::harness::plain;
use crate::scaling::{id, lane, metadata, voters};
use base::GroupId;
use base::limits::REPLICAS_DEFAULT;
use metadata::keyspace::KeyspaceChange;
use metadata::member::Presence;
use node::event::{Body, Response};
use std::time::Duration;

rows!(
    replicas_follow_the_size_of_the_cluster,
    dead_replicas_are_replaced_while_spare_members_remain,
    a_member_unreachable_only_from_the_metadata_leader_is_not_dead,
    a_member_can_be_drained_while_three_remain,
);

fn replicas_follow_the_size_of_the_cluster(site: &mut Site) {
    for keyspace in Keyspace::ALL {
        let wanted = match keyspace {
            Keyspace::Default | Keyspace::ZooKeeper | Keyspace::Consul => {
                site.running().len().min(7)
            }
            Keyspace::OneShard | Keyspace::ManyShards => REPLICAS_DEFAULT,
        };
        assert_eq!(site.voters(keyspace), wanted, "{keyspace:?}");
    }
}

/// The largest cluster loses one member, and then two at once while it has only one spare.
fn dead_replicas_are_replaced_while_spare_members_remain(site: &mut Site) {
    let rounds: &[usize] = if site.running().len() == 9 { &[1, 2] } else { &[1] };
    let wanted = Keyspace::ALL.map(|keyspace| site.voters(keyspace));
    for deaths in rounds {
        // The single-shard keyspace always has a spare member.
        let holders = site.nodes(Keyspace::Consul, EntryPoint::Follower);
        let of_one_shard = site.nodes(Keyspace::OneShard, EntryPoint::Follower)[0];
        let others = holders
            .into_iter()
            .filter(|at| !lane(&site.cluster, *at).holds(site.group(Keyspace::OneShard)));
        let victims: Vec<_> = [of_one_shard].into_iter().chain(others).take(*deaths).collect();
        victims.into_iter().for_each(|at| site.cluster.kill(at));
        site.wait(REPLACE_AFTER + Duration::from_secs(2));
        site.settle();
        let running: Vec<_> = site.running().into_iter().map(|at| id(&site.cluster, at)).collect();
        for (keyspace, wanted) in Keyspace::ALL.into_iter().zip(wanted) {
            let all = voters(&site.cluster, site.group(keyspace)).unwrap();
            let alive = all.iter().filter(|node| running.contains(node)).count();
            assert_eq!(alive, wanted.min(running.len()), "{keyspace:?}");
        }
    }
    site.assert_serves();
}

fn a_member_unreachable_only_from_the_metadata_leader_is_not_dead(site: &mut Site) {
    let leads =
        |at: &usize| site.cluster.nodes[*at].as_ref().unwrap().lane.leads(GroupId::METADATA);
    let (leaders, others): (Vec<_>, Vec<_>) = site.running().into_iter().partition(leads);
    site.cluster.sever(leaders[0], others[others.len() - 1]);
    site.wait(2 * REPLACE_AFTER);
    assert!(metadata(&site.cluster).members().all().all(|it| it.presence == Presence::Up));
}

/// Automatic replica counts decrease with the number of members that may hold shards.
fn a_member_can_be_drained_while_three_remain(site: &mut Site) {
    let node = id(&site.cluster, 1);
    let drain = Body::ChangeKeyspaces(KeyspaceChange::Drain { node, on: true });
    let response = site.cluster.execute(0, plain(drain));
    assert!(!matches!(response, Response::KeyspaceUnchanged(_)), "{response:?}");
    site.cluster.run(|it| !metadata(it).keyspaces().has_holder(node));
    site.settle();
    site.assert_serves();
}
