//! What ACLs in the data have protected at cluster version 1 stays closed.

use super::closed::{OPEN, REFUSED, assert_level, assert_level_at, backup, close_at, restart};
use super::site::site_options;
use super::{Client, Keyspace, Site, WayIn};
use crate::harness::as_administrator;
use crate::scaling::{add, lane, metadata};
use base::KeyspaceId;
use journal::disk::DiskOp;
use metadata::keyspace::KeyspaceChange;
use metadata::users::{UsersChange, UsersError};
use node::event::{Body, MemberChange, Protection, Response, Supported, Version};
use node::lane::boot::BootOptions;
use std::time::Duration;
use zookeeper::{Acl, permission};

pub(super) fn at_version_1(members: usize) -> Site {
    let mut site = Site::founded_with(members, |name, seed| BootOptions {
        supported: Supported { oldest: Version::V1, newest: Version::V1 },
        ..site_options(name, seed)
    });
    site.cluster.options = site_options;
    (0..members).for_each(|at| restart(&mut site, at, OPEN));
    site
}

pub(super) fn set_acls(site: &mut Site, keyspace: Keyspace) -> Client {
    let client = site.client(keyspace, WayIn::Leader).unwrap();
    let command = if keyspace == Keyspace::Consul {
        let token = Box::new(consul::Token { accessor: consul::Uuid(7), ..Default::default() });
        let default_policy = consul::DefaultPolicy::Deny;
        consul::Command::from(consul::Action::Bootstrap { token, default_policy }).into()
    } else {
        let acls = [Acl::world(permission::ADMIN)].into();
        let op = zookeeper::Op::SetAcl { path: "/".into(), acls, version: -1 };
        super::driver::on_znode(client.connect(site).unwrap(), op)
    };
    client.run(site, command).unwrap();
    client
}

pub(super) fn raise(site: &mut Site) {
    let raise = Body::ChangeMembers(MemberChange::RaiseVersion(Version::V2));
    assert!(matches!(site.cluster.answer(0, as_administrator(raise)), Response::Members(_)));
}

fn remove(site: &mut Site, keyspace: Keyspace) {
    let removal = Body::ChangeKeyspaces(KeyspaceChange::Remove(keyspace.id()));
    assert!(matches!(site.cluster.answer(0, as_administrator(removal)), Response::Keyspaces(_)));
}

#[test]
fn acls_close_every_member_and_a_raised_version_or_a_restore_records_that() {
    for (keyspace, leave_version_1) in
        [(Keyspace::ZooKeeper, raise as fn(&mut Site)), (Keyspace::Consul, Site::restore)]
    {
        let site = &mut at_version_1(3);
        set_acls(site, keyspace);
        // A learner gets no replica of the keyspace.
        let Response::Joined { node, members } = site.cluster.answer(0, add(3, true)) else {
            panic!()
        };
        let at = site.cluster.join(node, members);
        assert_eq!(site.cluster.answer(at, backup(keyspace.id())), REFUSED);
        site.wait(Duration::from_secs(2));
        assert_level(site, Protection::Closed);
        assert_eq!(metadata(&site.cluster).users().protection(), Protection::Open);

        leave_version_1(site);
        assert_level(site, Protection::Closed);
        site.wait(Duration::from_secs(2));
        remove(site, keyspace);
        assert_level(site, Protection::Closed);
    }
}

#[test]
fn without_acls_it_stays_open_and_later_data_does_not_close_it() {
    let site = &mut at_version_1(4);
    assert_level(site, Protection::Open);
    raise(site);
    site.wait(Duration::from_secs(2));
    set_acls(site, Keyspace::ZooKeeper);
    assert_level(site, Protection::Open);
}

#[test]
fn a_configuration_closes_only_its_own_node_until_the_version_is_raised() {
    let site = &mut at_version_1(3);
    close_at(site, 1);
    assert_level_at(site, 0, Protection::Open);
    assert_level_at(site, 1, Protection::Closed);
    raise(site);
    site.wait(Duration::from_secs(1));
    assert_level(site, Protection::Closed);
}

/// After a restart without a quorum, a replica has not applied the end of its log.
#[test]
fn acls_that_cannot_be_checked_count_as_in_use() {
    let site = &mut at_version_1(3);
    let request = backup(KeyspaceId(site.group(Keyspace::Consul).0));
    let client = set_acls(site, Keyspace::Consul);
    site.running().into_iter().for_each(|node| site.cluster.kill(node));
    site.cluster.start(client.at);
    site.wait(Duration::from_secs(2));
    assert_eq!(site.cluster.answer(client.at, request), REFUSED);
}

/// A replica outlasts its keyspace while it writes a checkpoint. Its group was then in no keyspace, and so seemed to have no ACLs.
#[test]
fn an_anonymous_caller_gets_no_backup_of_a_keyspace_with_acls_during_its_removal() {
    assert_no_backup_during_removal(&mut at_version_1(1));
    let site = &mut Site::founded(1);
    close_at(site, 0);
    assert_no_backup_during_removal(site);
}

fn assert_no_backup_during_removal(site: &mut Site) {
    let group = site.group(Keyspace::Consul);
    let client = set_acls(site, Keyspace::Consul);
    site.cluster.pauses_job_at =
        Some(|op| matches!(op, DiskOp::Replace { file, .. } if file.starts_with("state-")));
    while site.cluster.pauses_job_at.is_some() {
        client.write(site, "key", &"secret".repeat(100)).unwrap();
    }
    remove(site, Keyspace::Consul);
    for keyspace in [KeyspaceId(group.0), Keyspace::Consul.id()] {
        let response = site.cluster.answer(0, backup(keyspace));
        assert!(matches!(response, Response::Error(_)), "it has got the backup of {keyspace:?}");
    }
    assert!(lane(&site.cluster, 0).applied(group).is_some(), "the replica was gone too early");
}

/// The cluster was opened, and the member closed it again at its return.
#[test]
fn a_cluster_is_not_opened_while_a_member_has_not_reported_its_level() {
    let site = &mut at_version_1(3);
    set_acls(site, Keyspace::Consul);
    close_at(site, 2);
    site.cluster.kill(2);
    site.wait(Duration::from_secs(3));
    raise(site);
    site.wait(Duration::from_secs(2));
    let open = || as_administrator(Body::ChangeUsers(UsersChange::Open));
    assert_eq!(site.cluster.answer(0, open()), Response::Users(Err(UsersError::ClosedByMember)));
    restart(site, 2, OPEN);
    assert!(matches!(site.cluster.answer(0, open()), Response::Users(Ok(_))));
}
