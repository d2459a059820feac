//! Tests that a cluster closed by one member's configuration stays closed on every member, across
//! all faults.

use super::driver::KEY;
use super::full_disk::{enlarge_all, fill};
use super::site::site_options;
use super::{Client, EntryPoint, History, Keyspace, Site, rows};
use crate::harness::{Cluster, NAMES, about, as_administrator, get, plain, put};
use crate::keyspaces::rescued;
use crate::scaling::{add, grow, lane, metadata};
use crate::wiped::{empty, is_ready};
use base::{KeyspaceId, NodeId};
use journal::disk::DiskOp;
use journal::memory::MemoryDisk;
use metadata::keyspace::KeyspaceChange;
use metadata::users::{UsersChange, UsersError, UsersQuery};
use node::event::{
    AccessConfig, Body, Caller, Consistency, Forbidden, Halt, MemberChange, Note, Protection,
    Request, RequestError, Response, StateQuery, WatchEvent,
};
use node::lane::boot::BootOptions;
use std::time::Duration;

rows!(closing_a_cluster_ends_its_anonymous_watches_at_all_members);

const WHY: RequestError = RequestError::Forbidden(Forbidden::Closed);
pub(super) const REFUSED: Response = Response::Error(WHY);

const CLOSING: AccessConfig =
    AccessConfig { is_open: false, has_closing_setting: true, requires_users: false };
const OPEN: AccessConfig = AccessConfig { is_open: true, ..CLOSING };

fn closing_options(name: &str, seed: u64) -> BootOptions {
    BootOptions { access: CLOSING, ..site_options(name, seed) }
}

fn restart(site: &mut Site, at: usize, access: AccessConfig) {
    let cluster = &mut site.cluster;
    if cluster.nodes[at].is_some() {
        cluster.kill(at);
    }
    cluster.notes.clear();
    cluster.boot(at, &BootOptions { access, ..(cluster.options)(NAMES[at], cluster.now.0) });
    cluster.run(|it| it.nodes[at].is_none() || it.notes.contains(&(at, Note::Ready)));
    site.wait(Duration::from_secs(2));
}

/// Restarts a member with a closing setting in a cluster that has etcd data. This requires users,
/// so authentication is enabled temporarily.
pub(super) fn close_at(site: &mut Site, at: usize) {
    change_users(site, UsersChange::Begin { password: "hash".into(), secret: "secret".into() });
    restart(site, at, CLOSING);
    change_users(site, UsersChange::Disable);
    site.wait(Duration::from_secs(1));
}

pub(super) fn backup(keyspace: KeyspaceId) -> Request {
    about(keyspace, Body::Read(StateQuery::Snapshot { partial: true }))
}

const REMOVAL: Body = Body::ChangeMembers(MemberChange::Remove(NodeId(0xdead)));

/// Returns admin requests that have no effect even if they are wrongly accepted.
fn administration() -> Vec<Request> {
    let set_quota = KeyspaceChange::SetQuota { keyspace: KeyspaceId::named("absent"), quota: None };
    vec![
        backup(KeyspaceId::METADATA),
        backup(KeyspaceId::DEFAULT),
        backup(Keyspace::Consul.id()),
        plain(REMOVAL),
        plain(Body::ChangeKeyspaces(set_quota)),
        plain(Body::ChangeUsers(UsersChange::DeleteUser("absent".into()))),
        plain(Body::Read(StateQuery::Users(UsersQuery::Users))),
        plain(Body::Read(etcd::Query::HashKv(None).into())),
    ]
}

#[track_caller]
fn assert_level_at(site: &mut Site, at: usize, level: Protection) {
    for request in administration() {
        // Without users, the name `root` grants nothing.
        for caller in [Caller::Anonymous, Caller::ROOT_BY_CERTIFICATE, Caller::Administrator] {
            let is_rejected = level > Protection::Open && caller != Caller::Administrator;
            let request = Request { caller, ..request.clone() };
            let response = site.cluster.execute(at, request.clone());
            assert_eq!(response == REFUSED, is_rejected, "at {at}: {request:?}: {response:?}");
            assert!(
                !matches!(response, Response::Error(RequestError::Unavailable(_))),
                "{request:?}: {response:?}"
            );
        }
    }
    for query in [StateQuery::Members, StateQuery::Keyspaces, etcd::Query::Alarms.into()] {
        let response = site.cluster.execute(at, plain(Body::Read(query)));
        assert!(!matches!(response, Response::Error(_)), "at {at}: {response:?}");
    }
    let read = site.cluster.execute(at, get(KEY, Consistency::EVENTUAL));
    assert_eq!(read == REFUSED, level == Protection::Closed, "at {at}: {read:?}");
}

#[track_caller]
fn assert_level(site: &mut Site, level: Protection) {
    metadata(&site.cluster).validate();
    for at in site.running() {
        assert_level_at(site, at, level);
    }
}

fn closing_a_cluster_ends_its_anonymous_watches_at_all_members(site: &mut Site) {
    assert_level(site, Protection::Open);
    let clients = site.clients().into_iter().filter(|it| it.at != 0);
    let watches: Vec<_> = clients.map(|it| (it, it.watch(site, KEY))).collect();
    change_users(site, UsersChange::Close);
    site.wait(Duration::from_secs(2));
    assert_level(site, Protection::Closed);
    for (client, watch) in watches {
        let has_acls = matches!(client.keyspace, Keyspace::ZooKeeper | Keyspace::Consul);
        let mut events = site.cluster.watched.iter().filter(|(key, _)| *key == watch);
        let has_ended = events.any(|(_, it)| matches!(it, WatchEvent::Error(_)));
        assert_eq!(has_ended, !has_acls, "{client:?}");
        assert_eq!(client.write(site, KEY, "next"), if has_acls { Ok(()) } else { Err(REFUSED) });
    }
    Client { keyspace: Keyspace::Default, at: 1 }.watch(site, KEY);
    assert!(matches!(site.cluster.watched.last(), Some((_, WatchEvent::Error(WHY)))));
}

#[test]
fn a_restore_and_a_rescue_stay_closed_even_without_any_data() {
    let site = &mut Site { cluster: Cluster::started(closing_options) };
    site.wait(Duration::from_secs(3));
    let bootstrap = metadata::bootstrap::Bootstrap::new(
        "new",
        Default::default(),
        &site_options("a", 1).members,
    );
    let without_users = metadata(&site.cluster).clone().rebootstrapped(bootstrap.unwrap(), false);
    let stored = metadata::state::Metadata::decode(&without_users.encode()).unwrap();
    assert_eq!(stored.users().protection(), Protection::Closed);

    let (cluster, _) = rescued(&mut site.cluster, &[0, 1]);
    let site = &mut Site { cluster };
    assert_level(site, Protection::Closed);
    site.restore();
    assert_level(site, Protection::Closed);
}

#[test]
fn only_an_administrator_opens_a_cluster_and_only_if_no_member_would_close_it() {
    let site = &mut Site::bootstrapped(3);
    close_at(site, 0);
    restart(site, 1, CLOSING);
    restart(site, 0, OPEN);
    assert_level(site, Protection::Closed);

    let open = || Body::ChangeUsers(UsersChange::Open);
    site.cluster.kill(1);
    let response = site.cluster.execute(0, as_administrator(open()));
    assert_eq!(response, Response::Users(Err(UsersError::ClosedByMember)));
    restart(site, 1, AccessConfig::default());
    assert_eq!(site.cluster.execute(0, plain(open())), REFUSED);
    assert!(matches!(site.cluster.execute(0, as_administrator(open())), Response::Users(Ok(_))));
    site.wait(Duration::from_secs(2));
    assert_level(site, Protection::Open);
    site.assert_serves();
}

#[test]
fn lagging_wiped_and_new_members_do_not_serve_as_if_the_cluster_were_open() {
    let site = &mut Site::bootstrapped(3);
    site.cluster.cut = Some(2);
    site.wait(Duration::from_secs(3));
    close_at(site, 0);
    let add_role = plain(Body::ChangeUsers(UsersChange::AddRole("intruder".into())));
    let requests = [put("late", "value"), get(KEY, Consistency::LINEARIZABLE), add_role];
    let requested = requests.map(|it| site.cluster.submit(2, it));
    site.cluster.cut = None;
    (0..2).for_each(|at| site.cluster.sever(at, 2));
    site.cluster.heal();
    site.cluster.run(|it| requested.iter().all(|id| it.responses.contains_key(id)));
    let fenced = || Response::Error(model::Unavailable::RightsChanged.into());
    assert_eq!(
        requested.map(|id| site.cluster.responses[&id].clone()),
        [fenced(), fenced(), REFUSED]
    );

    let Response::Joined { node, members } = site.cluster.execute(0, add(3, false)) else {
        panic!()
    };
    let at = site.cluster.join(node, members);
    assert_eq!(site.cluster.execute(at, backup(KeyspaceId::DEFAULT)), REFUSED);

    site.settle();
    site.cluster.kill(2);
    site.cluster.disks[2] = MemoryDisk::new();
    site.cluster.start(2);
    let response = site.cluster.execute(2, get(KEY, Consistency::EVENTUAL));
    assert!(matches!(response, Response::Error(_)), "{response:?}");
    site.settle();
    assert_level(site, Protection::Closed);
}

#[test]
fn in_a_closed_cluster_an_api_permits_only_its_own_calls_and_only_without_users() {
    let site = &mut Site { cluster: Cluster::started(closing_options) };
    site.wait(Duration::from_secs(3));
    let create = |it: Keyspace| {
        plain(Body::ChangeKeyspaces(KeyspaceChange::Create(it.definition().unwrap())))
    };
    let permitted = |request| Request { is_permitted_by_api: true, ..request };
    let cluster = &mut site.cluster;
    assert_eq!(cluster.execute(0, create(Keyspace::Consul)), REFUSED);
    assert!(matches!(
        cluster.execute(0, permitted(create(Keyspace::Consul))),
        Response::Keyspaces(_)
    ));
    for request in administration().into_iter().chain([create(Keyspace::OneShard), put(KEY, "")]) {
        let is_own = request.body == REMOVAL;
        assert_eq!(cluster.execute(0, permitted(request)) != REFUSED, is_own);
    }

    let begin = UsersChange::Begin { password: "hash".into(), secret: "secret".into() };
    cluster.execute(0, as_administrator(Body::ChangeUsers(begin)));
    let response = cluster.execute(0, permitted(plain(REMOVAL)));
    assert_eq!(response, Response::Error(Forbidden::Unauthenticated.into()));
    cluster.execute(0, as_administrator(Body::ChangeUsers(UsersChange::Disable)));
    assert_level_at(site, 0, Protection::Closed);
}

/// A replica outlives its keyspace while it is writing a checkpoint.
#[test]
fn an_anonymous_caller_gets_no_backup_of_a_keyspace_during_its_removal() {
    let site = &mut Site::bootstrapped(1);
    close_at(site, 0);
    let group = site.group(Keyspace::Consul);
    let client = site.client(Keyspace::Consul, EntryPoint::Leader).unwrap();
    site.cluster.pauses_job_at =
        Some(|op| matches!(op, DiskOp::Replace { file, .. } if file.starts_with("state-")));
    while site.cluster.pauses_job_at.is_some() {
        client.write(site, "key", &"secret".repeat(100)).unwrap();
    }
    let removal = Body::ChangeKeyspaces(KeyspaceChange::Remove(Keyspace::Consul.id()));
    assert!(matches!(site.cluster.execute(0, as_administrator(removal)), Response::Keyspaces(_)));
    for keyspace in [KeyspaceId(group.0), Keyspace::Consul.id()] {
        let response = site.cluster.execute(0, backup(keyspace));
        assert!(matches!(response, Response::Error(_)), "it has got the backup of {keyspace:?}");
    }
    assert!(lane(&site.cluster, 0).applied(group).is_some(), "the replica was gone too early");
}

fn assert_start_refused(site: &mut Site, at: usize) {
    assert_eq!(std::mem::take(&mut site.cluster.halts), [(at, Halt::EtcdInUse)]);
    assert!(!site.cluster.notes.contains(&(at, Note::Ready)));
    assert_level(site, Protection::Open);
}

#[test]
fn a_restart_does_not_close_a_cluster_while_default_has_keys() {
    let site = &mut Site { cluster: Cluster::started(crate::checkpoints::three_voters) };
    site.cluster.put(0, KEY, "value");
    grow(&mut site.cluster, 4, false);
    for way in EntryPoint::ALL {
        let at = site.nodes(Keyspace::Default, way)[0];
        restart(site, at, CLOSING);
        assert_start_refused(site, at);
        restart(site, at, OPEN);
    }
    site.cluster.execute(0, crate::harness::delete(KEY));
    restart(site, 3, CLOSING);
    assert_level(site, Protection::Closed);
}

#[test]
fn a_restart_does_not_close_a_cluster_while_it_has_etcd_keyspaces() {
    let site = &mut Site::new(History::Bootstrapped);
    site.cluster.execute(0, crate::harness::delete(KEY));
    restart(site, 0, CLOSING);
    assert_start_refused(site, 0);
    restart(site, 0, OPEN);
    close_at(site, 0);
    restart(site, 1, CLOSING);
    assert_eq!(site.cluster.halts, [], "it raises no level");
}

/// Release 0.2 serves etcd keys at this level, which `--anonymous-etcd` left behind in upgraded
/// clusters.
#[test]
fn the_legacy_level_that_exempted_etcd_is_enforced_as_closed() {
    let site = &mut Site::bootstrapped(3);
    change_users(site, UsersChange::Close);
    site.wait(Duration::from_secs(1));
    assert_eq!(metadata(&site.cluster).users().protection(), Protection::ClosedExceptEtcd);
    assert_level(site, Protection::Closed);
    restart(site, 1, CLOSING);
    assert_eq!(site.cluster.halts, []);
}

const WITH_ROOT_PASSWORD: AccessConfig = AccessConfig { requires_users: true, ..OPEN };

fn change_users(site: &mut Site, change: UsersChange) {
    let response = site.cluster.execute(0, as_administrator(Body::ChangeUsers(change)));
    assert!(matches!(response, Response::Users(Ok(_))), "{response:?}");
}

/// The restarted node's local state still shows authentication as enabled.
#[test]
fn a_node_that_requires_users_stops_if_they_were_disabled_while_it_was_down() {
    let site = &mut Site::bootstrapped(3);
    change_users(site, UsersChange::Begin { password: "hash".into(), secret: "secret".into() });
    restart(site, 2, WITH_ROOT_PASSWORD);
    assert_eq!(site.cluster.halts, []);
    site.cluster.kill(2);
    site.wait(Duration::from_secs(3));
    change_users(site, UsersChange::Disable);
    restart(site, 2, WITH_ROOT_PASSWORD);
    assert_eq!(std::mem::take(&mut site.cluster.halts), [(2, Halt::AuthDisabled)]);
    assert!(!site.cluster.notes.contains(&(2, Note::Ready)));
}

#[test]
fn a_joining_node_that_requires_users_gets_no_vote_without_them() {
    let site = &mut Site { cluster: Cluster::bootstrapped(1, site_options) };
    site.cluster.put(0, KEY, "value");
    change_users(site, UsersChange::AddRole("app".into()));
    site.cluster.options =
        |name, seed| BootOptions { access: WITH_ROOT_PASSWORD, ..site_options(name, seed) };
    let Response::Joined { node, members } = site.cluster.execute(0, add(1, false)) else {
        panic!()
    };
    let at = site.cluster.join(node, members);
    site.wait(Duration::from_secs(3));
    assert_eq!(metadata(&site.cluster).members().incarnation(node), None);
    assert_eq!(std::mem::take(&mut site.cluster.halts), [(at, Halt::AuthDisabled)]);
}

/// If the rejected node got a vote, a single-member cluster would lose its quorum.
#[test]
fn a_joining_node_that_would_have_closed_the_cluster_gets_no_vote() {
    let site = &mut Site { cluster: Cluster::bootstrapped(1, site_options) };
    site.cluster.put(0, KEY, "value");
    site.cluster.options = closing_options;
    let Response::Joined { node, members } = site.cluster.execute(0, add(1, false)) else {
        panic!()
    };
    let at = site.cluster.join(node, members);
    site.wait(Duration::from_secs(3));
    assert_eq!(metadata(&site.cluster).members().incarnation(node), None);
    assert_start_refused(site, at);
    site.cluster.execute(0, crate::harness::delete(KEY));
    restart(site, at, CLOSING);
    assert_level(site, Protection::Closed);
}

#[test]
fn a_closed_cluster_grows_and_replaces_a_wiped_member() {
    let site = &mut Site { cluster: Cluster::bootstrapped(1, closing_options) };
    grow(&mut site.cluster, 3, false);
    site.settle();
    site.cluster.kill(2);
    site.cluster.disks[2] = MemoryDisk::new();
    site.cluster.notes.clear();
    site.cluster.start_at_own_url(2);
    site.cluster.run(|it| it.notes.contains(&(2, Note::Ready)));
    assert_level(site, Protection::Closed);
}

/// Returns an open cluster in which every later start must run the closing check.
fn about_to_close(members: usize) -> Site {
    let mut site = Site { cluster: Cluster::bootstrapped(members, site_options) };
    site.cluster.run(|it| (0..members).all(|at| is_ready(it, at)));
    site.settle();
    site.cluster.options = closing_options;
    site
}

fn start_again(site: &mut Site, at: usize) {
    site.cluster.notes.retain(|(node, _)| *node != at);
    site.cluster.start(at);
}

fn await_closed(site: &mut Site, at: usize) {
    println!("{at} of {}, {:?}", site.cluster.nodes.len(), metadata(&site.cluster).version());
    site.cluster.run(|it| is_ready(it, at));
    assert_eq!(site.cluster.execute(at, get(KEY, Consistency::EVENTUAL)), REFUSED);
}

#[test]
fn the_closing_check_completes_on_joining_members() {
    for members in 1..=3 {
        for (more, is_learner) in [(1, false), (2, false), (1, true)] {
            let site = &mut about_to_close(members);
            grow(&mut site.cluster, members + more, is_learner);
            await_closed(site, members);
        }
    }
}

/// A sole member bootstraps a new cluster. One of two voters is never replaced, because the other
/// has no quorum.
#[test]
fn the_closing_check_completes_on_wiped_members() {
    let start: fn(&mut Cluster, usize) = Cluster::start;
    for (members, start) in [(1, start), (3, start), (3, Cluster::start_at_own_url)] {
        let site = &mut about_to_close(members);
        for at in 0..members {
            empty(&mut site.cluster, at);
            start(&mut site.cluster, at);
            await_closed(site, at);
        }
    }
    let site = &mut about_to_close(1);
    grow(&mut site.cluster, 2, true);
    empty(&mut site.cluster, 1);
    site.cluster.start_at_own_url(1);
    await_closed(site, 1);
}

#[test]
fn the_closing_check_completes_when_the_quorum_returns() {
    for members in 1..=3 {
        let site = &mut about_to_close(members);
        let Response::Joined { node, members: list } = site.cluster.execute(0, add(members, false))
        else {
            panic!()
        };
        site.cluster.join(node, list);
        (0..members).for_each(|at| site.cluster.kill(at));
        for at in 0..members {
            // Wait until the reads on the running nodes have timed out.
            site.wait(Duration::from_secs(9));
            start_again(site, at);
        }
        (0..=members).for_each(|at| await_closed(site, at));
    }
}

#[test]
fn the_closing_check_completes_on_full_disks() {
    for members in 1..=3 {
        let site = &mut about_to_close(members);
        enlarge_all(site);
        fill(site, &site.running());
        for at in 0..members {
            site.cluster.kill(at);
            start_again(site, at);
            await_closed(site, at);
        }
    }
}
