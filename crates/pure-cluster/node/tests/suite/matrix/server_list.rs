//! Tests that once the server list shows a change, the change is complete in every keyspace.

use super::site::{History, REPLACE_AFTER, Site};
use crate::harness::plain;
use crate::scaling::{grow, id, lane, metadata};
use base::GroupId;
use metadata::member::{Presence, Role};
use metadata::state::change::Change;
use model::servers::{Leaving, Reconfiguration, Server};
use node::event::{Body, MemberChange, MemberError, Response};
use std::time::Duration;

/// Returns the server list entry for the node at this index.
fn line(site: &Site, at: usize) -> Server {
    let metadata = metadata(&site.cluster);
    let urls = &metadata.members().get(id(&site.cluster, at)).unwrap().peer_urls;
    metadata.server_list().servers.into_iter().find(|it| urls.contains(&it.peer_url)).unwrap()
}

fn submit(site: &mut Site, change: MemberChange) -> Result<(), MemberError> {
    match site.cluster.execute(0, plain(Body::ChangeMembers(change))) {
        Response::Members(_) | Response::Joined { .. } => Ok(()),
        Response::Unchanged(why) => Err(why),
        other => panic!("{other:?}"),
    }
}

fn reconfigure(site: &mut Site, joining: Vec<Server>, leaving: Leaving) -> Result<(), MemberError> {
    submit(site, MemberChange::Reconfigure(Reconfiguration { version: None, joining, leaving }))
}

/// Waits for as long as a `reconfig` response would, and then immediately kills these nodes.
fn complete_and_kill(site: &mut Site, nodes: impl IntoIterator<Item = usize>) {
    let list = |it: &crate::harness::Cluster| {
        it.nodes[0].as_ref().unwrap().lane.metadata().unwrap().server_list()
    };
    site.cluster.run(|it| !list(it).is_shrinking && list(it).arriving.is_empty());
    for at in nodes {
        if site.cluster.nodes[at].is_some() {
            site.cluster.kill(at);
        }
    }
}

fn shrinks_to_one(history: History) {
    let mut site = Site::new(history);
    let others = site.running().split_off(1);
    let own = line(&site, 0);
    reconfigure(&mut site, vec![own.clone()], Leaving::All).unwrap();
    assert!(!metadata(&site.cluster).server_list().is_shrinking, "the reply has waited");
    complete_and_kill(&mut site, others);
    assert_eq!(metadata(&site.cluster).server_list().servers, [own]);
    site.assert_serves();
}

#[test]
fn servers_that_have_left_can_be_stopped_immediately() {
    shrinks_to_one(History::Bootstrapped);
}

#[test]
#[ignore = "long"]
fn servers_that_have_left_can_be_stopped_immediately_after_every_history() {
    [History::Grown, History::Shrunk, History::Restored].into_iter().for_each(shrinks_to_one);
}

#[test]
fn participants_become_observers_and_participants_again() {
    let mut site = Site::bootstrapped(3);
    let lines = [1, 2].map(|at| line(&site, at));
    let observers = lines.clone().map(|it| Server { is_observer: true, ..it });
    reconfigure(&mut site, observers.into(), Leaving::These(Vec::new())).unwrap();
    complete_and_kill(&mut site, []);
    assert_eq!(metadata(&site.cluster).members().with_role(Role::Learner).count(), 2);
    site.assert_serves();
    [1, 2].into_iter().for_each(|at| site.cluster.kill(at));
    site.assert_serves();
    [1, 2].into_iter().for_each(|at| site.cluster.start(at));
    site.wait(Duration::from_secs(2));
    reconfigure(&mut site, lines.into(), Leaving::These(Vec::new())).unwrap();
    complete_and_kill(&mut site, []);
    assert_eq!(metadata(&site.cluster).members().with_role(Role::Voter).count(), 3);
    assert_eq!(site.voters(super::Keyspace::ZooKeeper), 3);
}

#[test]
fn a_change_needs_its_version_and_a_quorum_and_a_dead_server_can_leave() {
    let mut site = Site::bootstrapped(3);
    let [live, dead] = [1, 2].map(|at| line(&site, at));
    site.cluster.kill(2);
    site.wait(2 * REPLACE_AFTER);
    assert!(metadata(&site.cluster).members().all().any(|it| it.presence == Presence::Dead));
    let before = metadata(&site.cluster).server_list();
    let remove = |version, server: &Server| {
        let leaving = Leaving::These(vec![server.number]);
        MemberChange::Reconfigure(Reconfiguration {
            version: Some(version),
            joining: Vec::new(),
            leaving,
        })
    };
    assert_eq!(submit(&mut site, remove(before.version - 1, &dead)), Err(MemberError::ListChanged));
    assert_eq!(
        submit(&mut site, remove(before.version, &live)),
        Err(MemberError::ListWithoutQuorum)
    );
    assert_eq!(reconfigure(&mut site, Vec::new(), Leaving::All), Err(MemberError::LastVoter));
    assert_eq!(metadata(&site.cluster).server_list(), before);
    submit(&mut site, remove(before.version, &dead)).unwrap();
    let recorded = metadata(&site.cluster).server_list().version;
    complete_and_kill(&mut site, []);
    assert_eq!(
        metadata(&site.cluster).server_list().version,
        recorded,
        "the client may use it for its next change"
    );
    assert_eq!(metadata(&site.cluster).members().all().count(), 2);
    site.assert_serves();

    // A stale configuration file can neither readmit the server nor take another server's number.
    let admit = |number, url: &str| {
        MemberChange::Admit(Server { number, peer_url: url.into(), ..dead.clone() })
    };
    assert_eq!(submit(&mut site, admit(dead.number, &dead.peer_url)), Err(MemberError::IdTaken));
    assert_eq!(submit(&mut site, admit(live.number, "http://new:2380")), Err(MemberError::IdTaken));
    submit(&mut site, admit(77, "http://new:2380")).unwrap();
    let list = metadata(&site.cluster).server_list();
    assert!(list.version > recorded && list.servers.len() == 3, "{list:?}");
}

/// Regression test: the new participants were counted toward the quorum, although none of them can
/// get a vote once the old voters are unreachable.
#[test]
fn a_majority_of_voters_cannot_be_replaced_at_once() {
    let mut site = Site::bootstrapped(3);
    let first = [1, 2].map(|at| line(&site, at));
    grow(&mut site.cluster, 6, false);
    let observers =
        |site: &Site, is_observer| [3, 4, 5].map(|at| Server { is_observer, ..line(site, at) });
    let demoted = observers(&site, true).into();
    reconfigure(&mut site, demoted, Leaving::These(Vec::new())).unwrap();
    complete_and_kill(&mut site, []);
    let moved = first.map(|it| Server { peer_url: format!("{}0", it.peer_url), ..it });
    let joining = [&moved[..], &observers(&site, false)].concat();
    let rejected = reconfigure(&mut site, joining, Leaving::These(Vec::new()));
    assert_eq!(rejected, Err(MemberError::ListWithoutQuorum));
}

/// Regression test: a drain of another member was accepted right after the change, and the
/// departing server was never removed.
#[test]
fn a_server_is_drained_by_the_same_entry_that_records_its_departure() {
    let site = Site::bootstrapped(3);
    let mut metadata = metadata(&site.cluster).clone();
    let leaving = Leaving::These(vec![line(&site, 2).number]);
    let change = Reconfiguration { version: None, joining: Vec::new(), leaving };
    metadata.apply(metadata.applied().next(), Some(Change::Reconfigure { change, seed: 1 }));
    assert!(metadata.members().is_drained(id(&site.cluster, 2)));
}

fn unlist(numbers: Vec<u64>) -> MemberChange {
    let leaving = Leaving::These(numbers);
    MemberChange::Reconfigure(Reconfiguration { version: None, joining: Vec::new(), leaving })
}

/// Regression test: the change was recorded but could not finish, which blocked all later changes.
#[test]
fn no_live_server_starts_to_leave_right_after_another_server_hangs() {
    let mut site = Site::bootstrapped(3);
    let node = id(&site.cluster, 1);
    let changes = [
        unlist(vec![line(&site, 1).number]),
        MemberChange::Retire { node, kept: 2 },
        MemberChange::Remove(node),
    ];
    for change in changes {
        site.cluster.kill_unheard(2);
        site.wait(Duration::from_millis(10));
        let response = site.cluster.execute(0, plain(Body::ChangeMembers(change)));
        assert!(!metadata(&site.cluster).members().is_drained(node), "{response:?}");
        site.assert_serves();
        site.cluster.start(2);
        site.wait(REPLACE_AFTER / 4);
    }
}

/// Three servers, one of which hangs as soon as another's departure is recorded.
struct StalledDeparture {
    site: Site,
    leader: usize,
    hanging: usize,
    leaving: usize,
}

impl StalledDeparture {
    fn new() -> Self {
        Self::of(Site::bootstrapped(3))
    }

    fn of(mut site: Site) -> Self {
        let leader = site.cluster.leader();
        let hanging = (leader + 1) % 3;
        let leaving = (leader + 2) % 3;
        let node = id(&site.cluster, leaving);
        let mut this = Self { site, leader, hanging, leaving };
        this.submit(MemberChange::Retire { node, kept: 2 });
        this.site.cluster.kill_unheard(hanging);
        this.site.wait(REPLACE_AFTER / 4);
        this.site.assert_serves();
        let response = this.submit(unlist(Vec::new()));
        let is_blocked =
            matches!(&response, Response::Blocked(it) if it.why == MemberError::ListChanging);
        assert!(is_blocked, "{response:?}");
        this
    }

    fn submit(&mut self, change: MemberChange) -> Response {
        self.site.cluster.execute(self.leader, plain(Body::ChangeMembers(change)))
    }

    fn remove_hanging(&mut self) {
        let unresponsive =
            metadata(&self.site.cluster).members().all().find(|it| it.is_unresponsive).unwrap().id;
        self.submit(MemberChange::Remove(unresponsive));
    }

    fn assert_ends(mut self) {
        self.site.cluster.run(|it| it.removed.contains(&self.leaving));
        self.site.assert_serves();
    }
}

/// Regression test: every group entered a joint configuration that needed the hung voter.
#[test]
fn a_leaving_server_keeps_its_votes_until_a_hung_server_returns() {
    let mut stalled = StalledDeparture::new();
    stalled.site.cluster.start(stalled.hanging);
    stalled.assert_ends();
}

/// Regression test: the removal waited for a vote change that could not finish without the removal.
#[test]
fn a_hung_server_can_be_removed_while_a_departure_waits_for_it() {
    let mut stalled = StalledDeparture::new();
    stalled.remove_hanging();
    stalled.assert_ends();
}

/// Regression test: the server's replica of `default` was dormant, so it never learned which votes
/// were moving and rejected all removals.
#[test]
fn a_leaving_server_that_leads_only_the_metadata_group_can_remove_a_hung_server() {
    let mut site = Site::bootstrapped(3);
    site.settle();
    let leader = site.cluster.leader();
    let leaving = (leader + 2) % 3;
    // `default` keeps its leader, because the target does not acknowledge its last entry.
    site.cluster.severed.insert((leaving, leader));
    site.cluster.put(leader, "k", "v");
    site.cluster.submit(leader, plain(Body::MoveLeader(id(&site.cluster, leaving))));
    site.wait(REPLACE_AFTER / 4);
    site.cluster.heal();
    site.settle();
    assert!(lane(&site.cluster, leaving).leads(GroupId::METADATA));
    assert!(lane(&site.cluster, leader).leads(GroupId::DEFAULT));
    let mut stalled = StalledDeparture::of(site);
    // Another role change invalidates the state that the leader saw before it became a standby.
    stalled.submit(MemberChange::Add { peer_urls: vec!["http://new:2380".into()], learner: true });
    stalled.remove_hanging();
    stalled.assert_ends();
}

#[test]
fn a_new_server_replaces_a_hung_server_while_a_departure_waits_for_it() {
    let mut stalled = StalledDeparture::new();
    super::transitions::start(&mut stalled.site, stalled.leader, super::transitions::join);
    stalled.assert_ends();
}
