//! Tests that every member serves requests based on the actual placement of shards, not the planned
//! one.

use super::driver::KEY;
use super::{Client, EntryPoint, Keyspace, Site, rows};
use node::event::{Consistency, WatchEvent};
use std::time::Duration;

rows!(
    every_entry_point_writes_reads_and_watches,
    writes_reach_the_new_leader_when_the_old_one_loses_its_followers,
    weak_reads_on_one_node_are_monotonic,
    watches_resume_soon_after_the_leader_becomes_unresponsive,
);

/// Enough time for a leader to notice that it has lost its quorum, and for its followers to elect a
/// new leader.
const FAILOVER: Duration = Duration::from_secs(3);

fn every_entry_point_writes_reads_and_watches(site: &mut Site) {
    for client in site.clients() {
        let watch = client.watch(site, KEY);
        let value = format!("{client:?}");
        assert_eq!(client.write(site, KEY, &value), Ok(()), "{client:?}");
        assert_eq!(client.read(site, KEY, Consistency::LINEARIZABLE), Ok(Some(value.into())));
        site.cluster.run(|it| {
            let mut events = it.watched.iter().filter(|(key, _)| *key == watch);
            events.any(|(_, event)| matches!(event, WatchEvent::Changes { .. }))
        });
    }
}

fn writes_reach_the_new_leader_when_the_old_one_loses_its_followers(site: &mut Site) {
    for keyspace in Keyspace::ALL {
        let Some(client) = site.client(keyspace, EntryPoint::WithoutReplica) else { continue };
        let leader = site.nodes(keyspace, EntryPoint::Leader)[0];
        for follower in site.nodes(keyspace, EntryPoint::Follower) {
            site.cluster.sever(leader, follower);
        }
        site.wait(FAILOVER);
        assert_eq!(client.write(site, KEY, "after the cut"), Ok(()), "{client:?}");
        site.cluster.heal();
        site.settle();
    }
}

/// The client is cut off from the replicas with the new value, and can only reach one with the old
/// value.
fn weak_reads_on_one_node_are_monotonic(site: &mut Site) {
    for keyspace in Keyspace::ALL {
        let Some(client) = site.client(keyspace, EntryPoint::WithoutReplica) else { continue };
        let mut current = site.nodes(keyspace, EntryPoint::Follower);
        let behind = current.remove(0);
        let writer = Client { keyspace, at: site.nodes(keyspace, EntryPoint::Leader)[0] };
        current.push(writer.at);
        current.iter().for_each(|at| site.cluster.sever(behind, *at));
        assert_eq!(writer.write(site, KEY, "new"), Ok(()), "{writer:?}");
        assert_eq!(
            client.read(site, KEY, Consistency::EVENTUAL),
            Ok(Some("new".into())),
            "{client:?}"
        );

        current.iter().for_each(|at| site.cluster.sever(client.at, *at));
        site.wait(Duration::from_secs(1));
        if let Ok(value) = client.read(site, KEY, Consistency::EVENTUAL) {
            assert_eq!(value, Some("new".into()), "{client:?}");
        }
        site.cluster.heal();
        site.settle();
        assert_eq!(client.read(site, KEY, Consistency::EVENTUAL), Ok(Some("new".into())));
    }
}

fn watches_resume_soon_after_the_leader_becomes_unresponsive(site: &mut Site) {
    for keyspace in Keyspace::ALL {
        let leader = site.nodes(keyspace, EntryPoint::Leader)[0];
        let writer = site.client(keyspace, EntryPoint::Follower).unwrap();
        let others = site.running().into_iter().filter(|at| *at != leader);
        let watches: Vec<_> =
            others.map(|at| (at, Client { keyspace, at }.watch(site, KEY))).collect();
        site.wait(Duration::from_secs(1));
        site.cluster.cut = Some(leader);
        site.wait(Duration::from_secs(2));
        assert_eq!(writer.write(site, KEY, "after the cut"), Ok(()), "{writer:?}");
        site.wait(Duration::from_secs(1));
        for (at, watch) in watches {
            let mut events = site.cluster.watched.iter().filter(|(key, _)| *key == watch);
            let has_change = events.any(|(_, event)| matches!(event, WatchEvent::Changes { .. }));
            assert!(has_change, "{keyspace:?} at {at}");
        }
        site.cluster.cut = None;
        site.settle();
    }
}
