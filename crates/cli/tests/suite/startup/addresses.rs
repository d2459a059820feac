//! Tests members that restart at new addresses with their existing disks, without any operator
//! command.

use super::{ALL, assert_serves, members, stop_all, three_servers, wait_until_recorded};
use crate::as_etcd::called;
use crate::harness::{port, run};
use crate::lifecycle::fleet::{Attempt, Fleet};
use crate::lifecycle::{consul, etcd, trimaran, zookeeper};
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, Question, TYPE};
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

fn member_ids(fleet: &Fleet) -> BTreeSet<String> {
    members(fleet).lines().map(|line| line.split(',').next().unwrap().to_owned()).collect()
}

/// Stops all servers, changes their addresses, and asserts that the same members serve at the new
/// addresses.
fn assert_serves_after(mut fleet: Fleet, change: fn(&mut Fleet)) {
    let ids = member_ids(&fleet);
    stop_all(&mut fleet);
    change(&mut fleet);
    fleet.start_until_ready(&ALL);
    assert_serves(&fleet);
    wait_until_recorded(&fleet);
    assert_eq!(member_ids(&fleet), ids);
}

/// Regression test: writes were unavailable, and the suggested `member update` required the quorum
/// that had been lost.
#[test]
#[ignore = "long"]
fn consul_servers_serve_after_two_of_them_have_swapped_addresses() {
    assert_serves_after(three_servers("swapped", &consul::DIALECT), |fleet| {
        let first = fleet.ip(1);
        fleet.set_ip(1, &fleet.ip(2));
        fleet.set_ip(2, &first);
    });
}

/// Regression test: the server refused to start.
#[test]
#[ignore = "long"]
fn one_of_three_servers_returns_at_a_new_address_and_votes() {
    let mut fleet = three_servers("pod", &consul::DIALECT);
    let ids = member_ids(&fleet);
    fleet.change_ip(3);
    fleet.start_until_ready(&[3]);
    fleet.wait_for_data(3);
    wait_until_recorded(&fleet);
    assert_eq!(member_ids(&fleet), ids);
    fleet.kill(1);
    fleet.write();
}

/// Regression test: the ensemble had no quorum, and no message explained why.
#[test]
#[ignore = "long"]
fn an_ensemble_serves_after_all_hosts_have_changed_in_every_file() {
    assert_serves_after(three_servers("new-hosts", &zookeeper::DIALECT), |fleet| {
        for server in ALL {
            fleet.change_ip(server);
        }
    });
}

/// Regression test: DNS returned the old address.
#[test]
#[ignore = "long"]
fn dns_returns_the_new_address_of_a_single_consul_server() {
    let mut fleet = Fleet::new("lone-dns", &consul::DIALECT);
    fleet.bootstrap(1);
    fleet.change_ip(1);
    let dns_port = port();
    let mut command = consul::agent(&fleet, 1);
    command.arg("-bootstrap-expect=1").arg(format!("-dns-port={dns_port}"));
    fleet.start_with(1, command);
    assert_serves(&fleet);
    for name in ["n1.node.consul", "consul.service.consul"] {
        fleet.retry(&format!("resolve {name}"), || {
            let found = resolve(dns_port, name)?;
            if found == [fleet.ip(1)] { Ok(()) } else { Err(format!("{found:?}")) }
        });
    }
    wait_until_recorded(&fleet);
}

/// The member's entry in `--initial-cluster`. The name does not resolve, like that of a pod that is
/// not ready yet.
const POD_URL: &str = "http://etcd-0.etcd.invalid:8300";

/// Starts a member at two advertised IP addresses in turn, and checks that it keeps its host name.
fn assert_keeps_host_name(fleet: &mut Fleet) {
    for host in 1..=2 {
        fleet.change_ip(1);
        let mut command = etcd::with_identity(called("etcd", &fleet.dir), fleet, 1);
        command.arg(format!("--initial-cluster=n1={POD_URL}"));
        // Use a non-loopback address, because a loopback address never replaces a name. Nothing
        // connects to the only member, so it does not need to listen there.
        command.arg(format!("--initial-advertise-peer-urls=http://192.0.2.{host}:8300"));
        fleet.start_with(1, command);
        fleet.wait_until_ready(1);
        let list = fleet.retry("the client URL is recorded", || {
            let list = members(fleet);
            if list.contains(&fleet.client_url(1)) { Ok(list) } else { Err(list) }
        });
        assert!(list.contains(POD_URL), "{list}");
        let log = fleet.log(1);
        assert!(!log.contains("waiting for its peers to accept the move"), "{log}");
    }
}

/// Regression test: the flags that Karmada uses were rejected, because the two URLs differ.
#[test]
#[ignore = "long"]
fn a_new_member_that_advertises_its_ip_address_keeps_its_listed_host_name() {
    let mut fleet = Fleet::new("named-new", &etcd::DIALECT);
    fleet.new_voter();
    assert_keeps_host_name(&mut fleet);
}

/// Regression test: the first start replaced the host name with the address of a short-lived pod.
#[test]
#[ignore = "long"]
fn a_restored_member_that_advertises_its_ip_address_keeps_its_listed_host_name() {
    let mut fleet = Fleet::new("named-restored", &etcd::DIALECT);
    fleet.bootstrap(1);
    let [backup, data_dir] =
        [fleet.dir.join("backup"), fleet.data_dir(1)].map(|it| it.display().to_string());
    trimaran::call(&fleet, 1, &format!("snapshot save {backup}"));
    fleet.empty(1);
    let listed = format!("--initial-cluster=n1={POD_URL}");
    let advertised = format!("--initial-advertise-peer-urls={POD_URL}");
    run(&[
        "recover",
        "cluster",
        &backup,
        "--name=n1",
        "--data-dir",
        &data_dir,
        &listed,
        &advertised,
    ])
    .ok();
    assert_keeps_host_name(&mut fleet);
}

/// The addresses in the A records of a name.
fn resolve(port: u16, name: &str) -> Attempt<Vec<String>> {
    let mut query = Packet::new_query(1);
    query.questions.push(Question::new(
        Name::new(name).unwrap(),
        TYPE::A.into(),
        CLASS::IN.into(),
        false,
    ));
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
    socket.send_to(&query.build_bytes_vec().unwrap(), ("127.0.0.1", port)).unwrap();
    let mut response = [0; 512];
    let length = socket.recv(&mut response).map_err(|error| error.to_string())?;
    let mut addresses = Vec::new();
    for reply in Packet::parse(&response[..length]).unwrap().answers {
        if let RData::A(record) = reply.rdata {
            addresses.push(Ipv4Addr::from(record.address).to_string());
        }
    }
    Ok(addresses)
}
