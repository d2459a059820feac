//! Tests the health checks that a member's built-in agent runs against real sockets.

use crate::world::World;
use crate::world::consul::{Consul, eventually};
use serde_json::{Value as Json, json};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering::Relaxed};

/// Starts a web server that responds with this status and an endless body.
fn target(status: Arc<AtomicU16>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut socket in listener.incoming().flatten() {
            let _ = socket.read(&mut [0; 1024]);
            let _ = write!(
                socket,
                "HTTP/1.1 {} X\r\nlocation: http://{address}/\r\n\r\n",
                status.load(Relaxed)
            );
            while socket.write_all(&[b'x'; 4096]).is_ok() {}
        }
    });
    address
}

fn register(consul: &Consul, name: &str, mut check: Json) {
    check["Name"] = name.into();
    check["Interval"] = "1s".into();
    consul.ok("PUT", "agent/check/register", &check.to_string());
}

fn has(consul: &Consul, id: &str, status: &str, text: &str) -> bool {
    let check = &consul.ok("GET", "agent/checks", "")[id];
    check["Status"] == status
        && check["Output"].as_str().is_some_and(|it| it.contains(text) && it.len() <= 4096)
}

#[test]
fn each_kind_of_check_gets_its_status_from_a_real_target() {
    let world = World::with_consul("consul-probes", 1, |_| {});
    let consul = world.consul(0);
    let http = |status| format!("http://{}/", target(Arc::new(AtomicU16::new(status))));
    let unresponsive = TcpListener::bind("127.0.0.1:0").unwrap();
    let unresponsive = unresponsive.local_addr().unwrap();
    let own = consul.address;
    let cases = [
        (json!({ "HTTP": http(200) }), "passing", ": 200 "),
        (json!({ "HTTP": http(429) }), "warning", "429"),
        (json!({ "HTTP": http(302) }), "critical", "redirects"),
        (json!({ "HTTP": http(302), "DisableRedirects": true }), "critical", "302"),
        (
            json!({ "HTTP": format!("http://{unresponsive}/"), "Timeout": "100ms" }),
            "critical",
            "no response",
        ),
        (json!({ "HTTP": "file://x/etc/passwd" }), "critical", "must begin with"),
        (json!({ "TCP": format!("localhost:{}", unresponsive.port()) }), "passing", "Success"),
        (json!({ "TCP": "127.0.0.1:1" }), "critical", "refused"),
        (json!({ "GRPC": own.to_string() }), "passing", "success"),
        (json!({ "GRPC": format!("{own}/no.such.Service") }), "critical", "code = 5"),
    ];
    cases
        .iter()
        .enumerate()
        .for_each(|(at, case)| register(&consul, &at.to_string(), case.0.clone()));
    for (at, (check, status, text)) in cases.iter().enumerate() {
        eventually(&format!("{check} is {status}"), || has(&consul, &at.to_string(), status, text));
    }
}

/// Regression test: a remote caller behind a trusted proxy on the member's host was treated as
/// local.
#[test]
fn a_check_from_a_remote_caller_cannot_reach_loopback_or_link_local_addresses() {
    let world = World::with_consul("consul-remote", 1, |config| {
        config.trusted_proxies = vec!["127.0.0.1".into()]
    });
    let consul = world.consul(0);
    let mut ids = Vec::new();
    for header in ["trimaran-caller-address", "trimaran-via"] {
        for target in [consul.address.to_string(), "169.254.169.254:80".into()] {
            let id = format!("{header} {target}");
            register(&consul.with(header, "192.0.2.1"), &id, json!({ "TCP": target }));
            ids.push(id);
        }
    }
    for id in ids {
        eventually(&id, || has(&consul, &id, "critical", "may not reach"));
    }
}

#[test]
#[ignore = "long"]
fn a_member_runs_its_registered_checks_and_its_services_fail_when_it_does() {
    let mut world = World::with_consul("consul-runners", 3, |_| {});
    let other = world.consul(0);
    let status = Arc::new(AtomicU16::new(200));
    let check =
        json!({ "HTTP": format!("http://{}/", target(Arc::clone(&status))), "Interval": "1s" });
    for id in 0..40 {
        let service = json!({ "Name": "web", "ID": id.to_string(), "Check": check });
        world.consul(2).ok("PUT", "agent/service/register", &service.to_string());
    }
    let passing = || other.ok("GET", "health/service/web?passing", "").as_array().unwrap().len();
    eventually("all pass", || passing() == 40);
    let shares = [0, 1, 2].map(|node| world.consul(node).metric("trimaran_agent_checks"));
    assert_eq!(shares, [0, 0, 40]);
    assert_eq!(other.ok("GET", "agent/services", ""), json!({}));
    status.store(500, Relaxed);
    eventually("all are critical", || passing() == 0);
    status.store(200, Relaxed);
    eventually("all pass again", || passing() == 40);

    world.nodes[2].kill();
    eventually("they have failed with their member", || passing() == 0);
    world.nodes[2].start();
    eventually("they are back with it", || passing() == 40);
}
