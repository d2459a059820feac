//! Health checks that the nodes run, against real sockets.

use crate::world::World;
use crate::world::consul::{Consul, eventually};
use serde_json::{Value as Json, json};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering::Relaxed};

/// A web server that answers with this status, and then with a body that has no end.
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

#[test]
fn each_kind_of_check_gets_its_status_from_a_real_target() {
    let world = World::with_consul("consul-probes", 1, |config| {
        config.trusted_proxies = vec!["127.0.0.1".into()]
    });
    let consul = world.consul(0);
    let http = |status| format!("http://{}/", target(Arc::new(AtomicU16::new(status))));
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let silent = silent.local_addr().unwrap();
    let own = consul.address;
    let cases = [
        (json!({ "HTTP": http(200) }), "passing", "200 OK"),
        (json!({ "HTTP": http(429) }), "warning", "429"),
        (json!({ "HTTP": http(302) }), "critical", "302"),
        (
            json!({ "HTTP": format!("http://{silent}/"), "Timeout": "100ms" }),
            "critical",
            "no answer",
        ),
        (json!({ "HTTP": "http://169.254.169.254/" }), "critical", "no check may reach"),
        (json!({ "HTTP": "file://x/etc/passwd" }), "critical", "must begin with"),
        (json!({ "TCP": format!("localhost:{}", silent.port()) }), "passing", "Success"),
        (json!({ "TCP": "127.0.0.1:1" }), "critical", "refused"),
        (json!({ "GRPC": own.to_string() }), "passing", "success"),
        (json!({ "GRPC": format!("{own}/no.such.Service") }), "critical", "status 5"),
    ];
    cases
        .iter()
        .enumerate()
        .for_each(|(at, case)| register(&consul, &at.to_string(), case.0.clone()));
    let remote = consul.with("trimaran-caller-address", "192.0.2.1");
    register(&remote, "other", json!({ "TCP": "192.0.2.2:80" }));
    let has = |consul: &Consul, id: &str, status: &str, text: &str| {
        let check = &consul.ok("GET", "agent/checks", "")[id];
        check["Status"] == status
            && check["Output"].as_str().is_some_and(|it| it.contains(text) && it.len() <= 4096)
    };
    for (at, (check, status, text)) in cases.iter().enumerate() {
        eventually(&format!("{check} is {status}"), || has(&consul, &at.to_string(), status, text));
    }
    eventually("it is refused", || has(&remote, "other", "critical", "may not reach"));
}

#[test]
#[ignore = "long"]
fn checks_are_spread_over_the_nodes_and_move_when_one_dies() {
    let mut world = World::with_consul("consul-runners", 3, |_| {});
    let consul = world.consul(0);
    let status = Arc::new(AtomicU16::new(200));
    let url = format!("http://{}/", target(Arc::clone(&status)));
    (0..40).for_each(|at| {
        register(&consul, &format!("c{at}"), json!({ "HTTP": url, "OutputMaxSize": 64 }))
    });
    let all_are = |wanted: &str| {
        consul
            .ok("GET", "agent/checks", "")
            .as_object()
            .unwrap()
            .values()
            .all(|it| it["Status"] == wanted)
    };
    let shares = || [0, 1, 2].map(|node| world.consul(node).metric("trimaran_consul_checks"));
    eventually("each runs a part", || {
        all_are("passing") && shares().iter().sum::<u64>() == 40 && !shares().contains(&0)
    });
    world.nodes[2].kill();
    status.store(500, Relaxed);
    eventually("all are critical", || all_are("critical"));
    status.store(200, Relaxed);
    eventually("all pass again", || all_are("passing"));
}
