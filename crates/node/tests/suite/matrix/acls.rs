//! The ACLs of one API are not void at another port.

use super::{Client, Keyspace, Site, WayIn, rows};
use crate::harness::plain;
use base::KeyspaceId;
use journal::disk::DiskOp;
use metadata::keyspace::KeyspaceChange;
use metadata::users::UsersChange;
use model::{Forbidden, RequestError};
use node::event::{Body, Caller, MemberChange, Request, Response, StateQuery};
use std::time::Duration;
use zookeeper::{Acl, permission};

rows!(
    acls_of_zookeeper_leave_administration_to_the_owner,
    acls_of_consul_leave_administration_to_the_owner,
    acls_that_cannot_be_checked_count_as_in_use
);

fn acls_of_zookeeper_leave_administration_to_the_owner(site: &mut Site) {
    check(site, Keyspace::ZooKeeper, |site, client| {
        let acls = [Acl::world(permission::ADMIN)].into();
        let op = zookeeper::Op::SetAcl { path: "/".into(), acls, version: -1 };
        super::driver::on_znode(client.connect(site).unwrap(), op)
    });
}

fn bootstrap_of_consul() -> consul::Command {
    let token = Box::new(consul::Token { accessor: consul::Uuid(7), ..Default::default() });
    consul::Action::Bootstrap { token, default_policy: consul::DefaultPolicy::Deny }.into()
}

fn acls_of_consul_leave_administration_to_the_owner(site: &mut Site) {
    check(site, Keyspace::Consul, |_, _| bootstrap_of_consul().into());
}

/// After a restart without a quorum, a replica has not applied the end of its log.
fn acls_that_cannot_be_checked_count_as_in_use(site: &mut Site) {
    let client = site.client(Keyspace::Consul, WayIn::Leader).unwrap();
    client.write(site, "key", "value").unwrap();
    let backup = Request::new(
        Caller::Anonymous,
        KeyspaceId(site.group(Keyspace::Consul).0),
        Body::Read(StateQuery::Snapshot { partial: true }),
    );
    client.run(site, bootstrap_of_consul().into()).unwrap();
    site.running().into_iter().for_each(|node| site.cluster.kill(node));
    site.cluster.start(client.at);
    site.wait(Duration::from_secs(2));
    let response = site.cluster.answer(client.at, Request { is_unprivileged: true, ..backup });
    assert!(matches!(response, Response::Error(_)), "{response:?}");
}

/// A replica outlasts its keyspace while it writes a checkpoint. Its group was then in no keyspace, and so seemed to have no ACLs.
#[test]
fn an_anonymous_caller_gets_no_backup_of_a_keyspace_with_acls_during_its_removal() {
    let site = &mut Site::founded(1);
    let client = Client { keyspace: Keyspace::Consul, at: 0 };
    let group = site.group(Keyspace::Consul);
    client.run(site, bootstrap_of_consul().into()).unwrap();
    site.cluster.pauses_job_at =
        Some(|op| matches!(op, DiskOp::Replace { file, .. } if file.starts_with("state-")));
    while site.cluster.pauses_job_at.is_some() {
        client.write(site, "key", &"secret".repeat(100)).unwrap();
    }
    let removal = KeyspaceChange::Remove(Keyspace::Consul.id());
    let removed = site.cluster.answer(0, plain(Body::ChangeKeyspaces(removal)));
    assert!(matches!(removed, Response::Keyspaces(_)), "{removed:?}");

    for keyspace in [KeyspaceId(group.0), Keyspace::Consul.id()] {
        let backup = Body::Read(StateQuery::Snapshot { partial: true });
        let backup = Request::new(Caller::Anonymous, keyspace, backup);
        let response = site.cluster.answer(0, Request { is_unprivileged: true, ..backup });
        assert!(matches!(response, Response::Error(_)), "it has got the backup of {keyspace:?}");
    }
    let lane = &site.cluster.nodes[0].as_ref().unwrap().lane;
    assert!(lane.applied(group).is_some(), "the replica was gone too early");
}

fn is_refused(site: &mut Site, at: usize, request: &Request, is_unprivileged: bool) -> bool {
    let response = site.cluster.answer(at, Request { is_unprivileged, ..request.clone() });
    assert!(
        !matches!(response, Response::Error(RequestError::Unavailable(_))),
        "at {at}: {response:?}"
    );
    matches!(response, Response::Error(RequestError::Forbidden(Forbidden::NotOwner)))
}

/// None of the requests changes anything if it is let through.
fn check(site: &mut Site, keyspace: Keyspace, protect: fn(&mut Site, Client) -> service::Command) {
    let request = |keyspace, body| Request::new(Caller::Anonymous, keyspace, body);
    let of_cluster = |body| request(KeyspaceId::DEFAULT, body);
    let backup = |of| request(of, Body::Read(StateQuery::Snapshot { partial: true }));
    let set_quota = |keyspace| {
        of_cluster(Body::ChangeKeyspaces(KeyspaceChange::SetQuota { keyspace, quota: None }))
    };
    let guarded = [
        backup(KeyspaceId(site.group(keyspace).0)),
        backup(keyspace.id()),
        set_quota(keyspace.id()),
        of_cluster(Body::ChangeMembers(MemberChange::Remove(base::NodeId(0xdead)))),
        of_cluster(Body::ChangeUsers(UsersChange::DeleteUser("absent".into()))),
        of_cluster(Body::Read(StateQuery::Users(metadata::users::UsersQuery::Administer))),
    ];
    for at in site.running() {
        guarded.iter().for_each(|it| assert!(!is_refused(site, at, it, true), "at {at}: {it:?}"));
    }

    let client = site.client(keyspace, WayIn::Leader).unwrap();
    let command = protect(site, client);
    client.run(site, command).unwrap();
    site.wait(Duration::from_secs(2));
    let removal = of_cluster(Body::ChangeKeyspaces(KeyspaceChange::Remove(keyspace.id())));
    for at in site.running() {
        assert!(is_refused(site, at, &removal, true), "at {at}");
        for it in &guarded {
            let refusals =
                [true, false].map(|is_unprivileged| is_refused(site, at, it, is_unprivileged));
            assert_eq!(refusals, [true, false], "at {at}: {it:?}");
        }
        for other in [backup(KeyspaceId::METADATA), set_quota(Keyspace::OneShard.id())] {
            assert!(!is_refused(site, at, &other, true), "at {at}: {other:?}");
        }
    }
}
