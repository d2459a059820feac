//! Members change their addresses under TLS. Each certificate covers one address.

use super::remedies::find_command;
use super::{assert_serves, members, wait_until_logged, wait_until_recorded};
use crate::lifecycle::fleet::{self, Dialect, Fleet, Step};
use crate::lifecycle::{consul, etcd, moves, trimaran, zookeeper};
use rustix::process::Signal;

fn with_tls(name: &str, dialect: &'static Dialect, founders: usize) -> Fleet {
    let mut fleet = Fleet::new(name, dialect);
    fleet.has_tls = true;
    fleet.found(founders);
    fleet
}

fn assert_moves(mut fleet: Fleet, step: &Step) {
    (step.run)(&mut fleet);
    assert_serves(&fleet);
    wait_until_recorded(&fleet);
}

#[test]
#[ignore = "long"]
fn a_certificate_for_a_new_address_is_refused_until_the_receivers_flags_name_that_address() {
    let mut fleet = with_tls("tls-named", &etcd::DIALECT, 3);
    fleet.change_ip(3);
    fleet.start(3);
    wait_until_logged(&fleet, 3, "does not accept the certificate");
    assert!((fleet.dialect.probe)(&fleet, 3).is_err());
    assert!(!members(&fleet).contains(&fleet.ip(3)));

    for server in [1, 2] {
        fleet.stop(server, Signal::TERM);
        fleet.start_until_ready(&[server]);
    }
    assert_serves(&fleet);
    wait_until_recorded(&fleet);
}

#[test]
#[ignore = "long"]
fn a_certificate_with_an_allowed_name_is_accepted_at_a_new_address() {
    let mut fleet = with_tls("tls-allowed", &trimaran::DIALECT, 1);
    fleet::join(&mut fleet);
    fleet::join(&mut fleet);
    assert_moves(fleet, &moves::ONE);
}

#[test]
#[ignore = "long"]
fn all_consul_servers_move_at_once_under_tls() {
    let mut fleet = with_tls("tls-consul", &consul::DIALECT, 3);
    (moves::ALL.run)(&mut fleet);
    assert_serves(&fleet);
}

/// Each then has a certificate for the address at which the cluster knows the other.
#[test]
#[ignore = "long"]
fn two_servers_of_an_ensemble_swap_addresses_under_tls() {
    assert_moves(with_tls("tls-ensemble", &zookeeper::DIALECT, 3), &moves::SWAP);
}

/// It was admitted where no link could open, and its certificate then counted at neither address.
#[test]
#[ignore = "long"]
fn a_member_that_moves_with_its_old_certificate_waits_and_can_go_back() {
    let mut fleet = with_tls("tls-old", &etcd::DIALECT, 3);
    let list = members(&fleet);
    let (id, _) = list.lines().find(|it| it.contains(", n3, ")).unwrap().split_once(',').unwrap();
    let old_ip = fleet.ip(3);
    let old = fleet.certificate(3);
    fleet.change_ip(3);
    let new = fleet.certificate(3);
    for kind in ["crt", "key"] {
        std::fs::copy(format!("{old}.{kind}"), format!("{new}.{kind}")).unwrap();
    }
    fleet.start(3);
    wait_until_logged(&fleet, 3, "give it a certificate for that address");
    let confirmation = format!("member update {id} --peer-urls {}", etcd::peer_url(&fleet, 3));
    fleet.retry("the confirmation names its obstacle", || {
        let error = trimaran::attempt(&fleet, 3, &confirmation).unwrap_err();
        if error.contains("give it a certificate") { Ok(()) } else { Err(error) }
    });
    fleet.set_ip(3, &old_ip);
    fleet.start(3);
    assert_serves(&fleet);
}

#[test]
#[ignore = "long"]
fn a_certificate_for_a_new_address_counts_after_the_member_update_that_its_node_prints() {
    let mut fleet = with_tls("tls-updated", &etcd::DIALECT, 3);
    fleet.change_ip(3);
    fleet.start(3);
    wait_until_logged(&fleet, 3, "does not accept the certificate");
    let log = fleet.log(3);
    let (_, advice) = log.split_once("does not accept the certificate").unwrap();
    trimaran::call(&fleet, 1, &find_command(advice, "member update"));
    assert_serves(&fleet);
}
