//! Tests that a member that cannot serve a client fails fast enough for the client to try another
//! member.

use super::{EntryPoint, Keyspace, Site, rows};
use node::event::{Body, ClientInput, ClientOutput, ConnectionId, Event};

rows!(a_connect_right_after_quorum_loss_fails_within_a_few_election_timeouts);

/// Regression test: the connect request was retried until the frontend timed out after ten seconds.
fn a_connect_right_after_quorum_loss_fails_within_a_few_election_timeouts(site: &mut Site) {
    let keyspace = Keyspace::ZooKeeper;
    if site.voters(keyspace) == 1 {
        return println!("a lost quorum does not apply: the keyspace has one replica");
    }
    let election_timeout = crate::harness::options("", 0).timing.election;
    for (way, id) in EntryPoint::ALL.into_iter().zip((1..).map(ConnectionId)) {
        let Some(client) = site.client(keyspace, way) else { continue };
        // A member without a replica can still reach one replica.
        let leader = site.nodes(keyspace, EntryPoint::Leader)[0];
        let reached = if way == EntryPoint::WithoutReplica { leader } else { client.at };
        for other in site.running().into_iter().filter(|at| *at != client.at && *at != reached) {
            site.cluster.sever(client.at, other);
            site.cluster.sever(reached, other);
        }
        let secret = "secret".into();
        let connect =
            zookeeper::Command::Connect { id: 0, secret, timeout_ms: 30_000, seen: 0, source: 0 };
        let request = client.request(Body::Write(connect.into()));
        for input in [ClientInput::Open(keyspace.id()), ClientInput::Request(request.into())] {
            site.cluster.step(client.at, Event::Client { id, input });
        }
        site.wait(election_timeout * 3);
        let output = site.cluster.outputs.get(&id).and_then(|all| all.front());
        let has_ended =
            matches!(output, Some(ClientOutput::Closed(_) | ClientOutput::Response(Err(_))));
        assert!(has_ended, "{way:?}: {output:?}");
        site.cluster.heal();
        site.settle();
    }
}
