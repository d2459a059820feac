//! Tests members that change their addresses under TLS. Each certificate covers a single address.

use super::hints::find_command;
use super::{assert_serves, members, wait_for_doctor, wait_until_logged, wait_until_recorded};
use crate::as_etcd::called;
use crate::consul_link::{Host, write};
use crate::harness::{directory, run, wait_until};
use crate::lifecycle::fleet::{self, Dialect, Fleet, SERVER_NAME, Step};
use crate::lifecycle::{consul, etcd, moves, trimaran, zookeeper};
use crate::tls::certs;
use rustix::process::Signal;

/// The message that a member logs if its certificate is valid but covers only its new address.
const OLD_ADDRESS: &str = "still knows it by its old address";

fn with_tls(name: &str, dialect: &'static Dialect, initial_members: usize) -> Fleet {
    let mut fleet = Fleet::new(name, dialect);
    fleet.has_tls = true;
    fleet.bootstrap(initial_members);
    fleet
}

/// Counts the suggested fixes in the `doctor` report of a member that has moved.
///
/// If the member was killed right after the bootstrap, it may not have recorded every peer's client
/// URL. The report then has an unrelated hint for each such peer, which is not counted.
fn count_fixes(report: &str) -> usize {
    report.matches("try: ").count() - report.matches("has no known client URL").count()
}

fn assert_moves(mut fleet: Fleet, step: &Step) {
    (step.run)(&mut fleet);
    assert_serves(&fleet);
    wait_until_recorded(&fleet);
}

#[test]
#[ignore = "long"]
fn a_certificate_for_a_new_address_is_rejected_until_the_peer_flags_list_that_address() {
    let mut fleet = with_tls("tls-named", &etcd::DIALECT, 3);
    fleet.change_ip(3);
    fleet.start(3);
    wait_until_logged(&fleet, 3, OLD_ADDRESS);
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

/// After the swap, each server has a certificate for the address that the cluster has recorded for
/// the other.
#[test]
#[ignore = "long"]
fn two_servers_of_an_ensemble_swap_addresses_under_tls() {
    assert_moves(with_tls("tls-ensemble", &zookeeper::DIALECT, 3), &moves::SWAP);
}

/// Regression test: the member was admitted at an address where no peer connection could be
/// established, and its certificate was then accepted at neither address.
#[test]
#[ignore = "long"]
fn a_member_that_moves_with_its_old_certificate_waits_and_can_move_back() {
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
    let doctor = wait_for_doctor(&fleet, 3, "give it a certificate for that address");
    assert_eq!(count_fixes(&doctor), 1, "{doctor}");
    let confirmation = format!("member update {id} --peer-urls {}", etcd::peer_url(&fleet, 3));
    fleet.retry("the confirmation reports why it is blocked", || {
        let error = trimaran::attempt(&fleet, 3, &confirmation).unwrap_err();
        if error.contains("give it a certificate") { Ok(()) } else { Err(error) }
    });
    fleet.set_ip(3, &old_ip);
    fleet.start(3);
    assert_serves(&fleet);
}

/// Regression test: `status` and `doctor` blamed the valid certificate, the network and the disk,
/// and advised against restarting any node.
#[test]
#[ignore = "long"]
fn a_waiting_member_with_a_valid_certificate_reports_one_problem_with_a_working_fix() {
    let mut fleet = with_tls("tls-updated", &etcd::DIALECT, 3);
    fleet.change_ip(3);
    fleet.start(3);
    let doctor = wait_for_doctor(&fleet, 3, "this member has moved");
    let status = run(&["--endpoints", &fleet.client_url(3), "status"]).out;
    for report in [&doctor, &status] {
        for wrong in ["accept", "5 s", "is not receiving", "cannot reach", "recover quorum"] {
            assert!(!report.contains(wrong), "{wrong}: {report}");
        }
        assert!(report.contains(OLD_ADDRESS), "{report}");
    }
    assert_eq!(count_fixes(&doctor), 1, "{doctor}");
    assert_eq!(status.matches("try: ").count(), 1, "{status}");
    trimaran::call(&fleet, 1, &find_command(&status, "member update"));
    assert_serves(&fleet);
    trimaran::call(&fleet, 3, "status --wait");
    let log = fleet.log(3);
    assert!(!log.contains("own peer certificate"), "{log}");
}

/// Covers the two procedures in docs/operate/membership.md. The other members keep running with
/// their old flags.
#[test]
#[ignore = "long"]
fn a_member_moves_under_tls_after_member_update_or_with_a_certificate_for_both_addresses() {
    let mut fleet = with_tls("tls-guide", &etcd::DIALECT, 3);
    fleet.change_ip(3);
    let update = format!("member update n3 --peer-urls {}", etcd::peer_url(&fleet, 3));
    trimaran::call(&fleet, 1, &update);
    fleet.start(3);
    assert_serves(&fleet);

    let old_ip = fleet.ip(2);
    fleet.change_ip(2);
    let new_ip = fleet.ip(2);
    certs(&fleet.dir, &["node", &new_ip.replace('.', "-"), &new_ip, &old_ip]).ok();
    fleet.start(2);
    assert_serves(&fleet);
    wait_until_recorded(&fleet);
}

/// Regression test: the member reported that its peers were running release 0.1.
#[test]
#[ignore = "long"]
fn a_moved_member_reports_why_its_peers_reject_its_certificate() {
    let mut fleet = with_tls("tls-rejected", &trimaran::DIALECT, 1);
    fleet::join(&mut fleet);
    fleet.change_ip(2);
    // The others accept only certificates with the cluster's common name.
    let ip = fleet.ip(2);
    certs(&fleet.dir, &["node", &ip.replace('.', "-"), &ip]).ok();
    fleet.start_with(2, etcd::with_identity(etcd::own_server(&fleet, 2), &fleet, 2));
    let doctor = wait_for_doctor(&fleet, 2, "this member has moved");
    assert!(doctor.contains("n1 rejects it because the certificate was issued to"), "{doctor}");
}

/// Regression test: the guide said to revoke a removed server's certificate, but the binary could
/// not load a revocation list when invoked as `consul`.
#[test]
#[ignore = "long"]
fn a_removed_consul_server_with_a_revoked_certificate_stays_out() {
    let dir = directory("tls-consul-revoked");
    certs(&dir, &["init"]).ok();
    let [one, two] = ["127.77.21.1", "127.77.21.2"];
    let start = |ip: &str, name: &str| {
        let tls = format!(
            r#"ca_file = "ca.crt" cert_file = "{name}.crt" key_file = "{name}.key"
            verify_incoming = true verify_server_hostname = true"#
        );
        write(&dir, &format!("{name}.hcl"), &tls);
        let mut command = called("consul", &dir);
        command.env("TRIMARAN_PEER_CRL_FILE", "crl.pem");
        let flags = format!("-server -config-file {name}.hcl -bootstrap-expect 2");
        Host::start_with(command, &dir, ip, &format!("{flags} -retry-join {one} -retry-join {two}"))
    };
    for name in ["one", "two"] {
        certs(&dir, &["node", name, SERVER_NAME]).ok();
    }
    let first = start(one, "one");
    let mut second = start(two, "two");
    second.wait_for_status("PUT /v1/kv/k", 200);
    first.wait_for_status(&format!("DELETE /v1/operator/raft/peer?address={two}:8300"), 200);
    assert_eq!(second.process.wait(), Some(0));

    certs(&dir, &["revoke", "two"]).ok();
    first.stop(Signal::INT);
    let first = start(one, "one");
    first.wait_for_status("GET /v1/kv/k", 200);
    let second = start(two, "two");
    let log = || std::fs::read_to_string(&second.log).unwrap();
    wait_until("the second server is admitted or rejected", || {
        log().to_lowercase().contains("revoked") || log().contains("ready to serve")
    });
    assert!(!log().contains("ready to serve"), "{}", log());
    first.wait_for_count("/v1/status/peers", 1);
}

/// Regression test: a removed server could keep impersonating a server to client agents, and
/// collect their callers' tokens.
#[test]
#[ignore = "long"]
fn a_consul_client_agent_rejects_a_server_with_a_revoked_certificate() {
    let dir = directory("tls-consul-agent-revoked");
    certs(&dir, &["init"]).ok();
    certs(&dir, &["node", "one", SERVER_NAME]).ok();
    write(&dir, "client.hcl", r#"ca_file = "ca.crt" verify_outgoing = true"#);
    write(&dir, "server.hcl", r#"cert_file = "one.crt" key_file = "one.key""#);
    let flags = "-server -bootstrap -config-file client.hcl -config-file server.hcl";
    let server = Host::start(&dir, "127.77.23.1", flags);
    server.wait_for_status("PUT /v1/kv/k", 200);
    let start_agent = || {
        let mut command = called("consul", &dir);
        command.env("TRIMARAN_PEER_CRL_FILE", "crl.pem");
        let flags = "-config-file client.hcl -retry-join 127.77.23.1";
        Host::start_with(command, &dir, "127.77.23.2", flags)
    };
    let agent = start_agent();
    agent.wait_for_status("GET /v1/kv/k", 200);
    agent.stop(Signal::INT);

    certs(&dir, &["revoke", "one"]).ok();
    let agent = start_agent();
    let is_served = || agent.call("GET /v1/kv/k", "").is_some_and(|it| it.status == 200);
    let log = || std::fs::read_to_string(&agent.log).unwrap();
    wait_until("the agent has tried the server", || log().contains("revoked") || is_served());
    assert!(!is_served(), "{}", log());
}

#[test]
fn a_security_variable_that_the_consul_symlink_cannot_honor_prevents_startup() {
    let dir = directory("tls-consul-variables");
    let server = "-server -bootstrap";
    for (flags, variable, why) in [
        (server, "TRIMARAN_PEER_CRL_FILE", "requires TLS"),
        ("", "TRIMARAN_PEER_CRL_FILE", "requires TLS"),
        ("", "TRIMARAN_CLIENT_CRL_FILE", "has no effect"),
        (server, "TRIMARAN_ROOT_PASSWORD_FILE", "has no effect"),
        (server, "TRIMARAN_AUDIT_LOG", "has no effect"),
    ] {
        let mut command = called("consul", &dir);
        command.env(variable, "file");
        let mut host = Host::start_with(command, &dir, "127.77.22.1", flags);
        let log = || std::fs::read_to_string(&host.log).unwrap();
        wait_until("the server starts or fails", || {
            log().contains(why) || log().contains("ready to serve")
        });
        assert!(log().contains(variable), "{}", log());
        assert_ne!(host.process.wait(), Some(0));
    }
}
