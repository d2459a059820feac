//! Tests that a member that restarts with a wiped disk is replaced under a new ID, and that the
//! cluster fully recovers.

use super::driver::KEY;
use super::{Client, EntryPoint, Keyspace, Site, rows};
use crate::scaling::{id, metadata, voters};
use crate::wiped::{empty, is_ready};
use base::NodeId;
use node::event::Consistency;

rows!(members_that_are_wiped_in_turn_vote_again_in_every_keyspace);

/// Wipes the leader of each keyspace as soon as the previous one is ready again. In total, this
/// wipes a majority of most groups.
fn members_that_are_wiped_in_turn_vote_again_in_every_keyspace(site: &mut Site) {
    let before = Keyspace::ALL.map(|keyspace| site.voters(keyspace));
    let mut retired: Vec<NodeId> = Vec::new();
    for keyspace in Keyspace::ALL {
        let group = site.group(keyspace);
        site.cluster.run(|it| voters(it, group).is_some());
        let at = site.nodes(keyspace, EntryPoint::Leader)[0];
        retired.push(id(&site.cluster, at));
        empty(&mut site.cluster, at);
        site.cluster.start_at_own_url(at);
        site.cluster.run(|it| is_ready(it, at));
        assert_eq!(
            metadata(&site.cluster).members().successor(retired[retired.len() - 1]).unwrap().id,
            id(&site.cluster, at)
        );
    }
    site.settle();
    assert_eq!(Keyspace::ALL.map(|keyspace| site.voters(keyspace)), before);
    for keyspace in Keyspace::ALL {
        let all = voters(&site.cluster, site.group(keyspace)).unwrap();
        assert!(all.iter().all(|node| !retired.contains(node)), "{keyspace:?}");
        let read = Client { keyspace, at: 0 }.read(site, KEY, Consistency::LINEARIZABLE);
        assert_eq!(read, Ok(Some("first".into())), "{keyspace:?}");
    }
    site.assert_serves();
}
